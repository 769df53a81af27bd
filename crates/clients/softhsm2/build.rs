//! How the module is linked: as `libstrongroom_pkcs11.so`, whose `build.rs` gives the reasons.

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    // `softhsm2-util --module` recognises the file by its soname.
    println!(
        "cargo:rustc-cdylib-link-arg=-Wl,-z,nodelete,-Bsymbolic,-soname,libstrongroom_softhsm2.so"
    );
}
