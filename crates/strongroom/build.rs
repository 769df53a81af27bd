//! A place for the client libraries that the program carries (`src/commands/up.rs`).
//!
//! Cargo has built them by the time that this package is compiled, but `cargo check` and clippy make no
//! libraries: for these an empty file stands in.

use std::fs::OpenOptions;
use std::path::PathBuf;

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    let out = PathBuf::from(std::env::var_os("OUT_DIR").expect("cargo sets it"));
    for library in ["libstrongroom_pkcs11.so", "libstrongroom_ossl.so"] {
        // Leave an existing file alone: another process may be writing it.
        let _ = OpenOptions::new()
            .write(true)
            .create_new(true)
            .open(out.join("../../../deps").join(library));
    }
}
