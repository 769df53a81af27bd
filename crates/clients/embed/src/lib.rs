//! Embeds a built client library in the program, compressed.
//!
//! It is a macro because only the program's own compilation is certain to follow the libraries' build. Cargo may run a
//! build script before that.

#![forbid(unsafe_code)]

use std::path::Path;

use proc_macro::{Literal, TokenStream, TokenTree};

/// Higher levels take several times as long, and save one percent.
const COMPRESSION_LEVEL: u8 = 5;

/// `compressed_library!("libNAME.so")`: that file of the same build, as a byte string in zlib's format.
///
/// # Panics
/// If the calling package has no build script, or the file can't be read.
#[proc_macro]
pub fn compressed_library(input: TokenStream) -> TokenStream {
    let out_dir =
        std::env::var_os("OUT_DIR").expect("cargo sets OUT_DIR for a package with a build script");
    let path = Path::new(&out_dir).join("../../../deps").join(input.to_string().trim_matches('"'));
    let library = std::fs::read(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    let compressed = miniz_oxide::deflate::compress_to_vec_zlib(&library, COMPRESSION_LEVEL);
    TokenTree::from(Literal::byte_string(&compressed)).into()
}
