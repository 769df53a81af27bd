//! Finds a dependency's shared library from the same build, and embeds it in the program, compressed.
//!
//! These are macros because only the caller's own compilation is certain to follow the library's build. Cargo may run a
//! build script before that.

#![forbid(unsafe_code)]

use std::path::PathBuf;

use proc_macro::{Literal, TokenStream, TokenTree};

/// Higher levels take several times as long, and save one percent.
const COMPRESSION_LEVEL: u8 = 5;

/// `compressed_library!(CRATE)`: that dependency's shared library, as a byte string in zlib's format.
///
/// # Panics
/// If the crate is no dependency, or the file can't be read.
#[proc_macro]
pub fn compressed_library(input: TokenStream) -> TokenStream {
    let library = shared_library(&input).map_or_else(Vec::new, |path| {
        std::fs::read(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
    });
    let compressed = miniz_oxide::deflate::compress_to_vec_zlib(&library, COMPRESSION_LEVEL);
    TokenTree::from(Literal::byte_string(&compressed)).into()
}

/// `library_path!(CRATE)`: the path of that dependency's shared library, as a string.
///
/// # Panics
/// If the crate is no dependency.
#[proc_macro]
pub fn library_path(input: TokenStream) -> TokenStream {
    let path = shared_library(&input).unwrap_or_default();
    TokenTree::from(Literal::string(&path.to_string_lossy())).into()
}

/// The file lies beside the `.rlib` that cargo names to the compiler, whatever the layout of cargo's directory.
/// `cargo check`, clippy and rustdoc build no library, and name only its metadata.
fn shared_library(name: &TokenStream) -> Option<PathBuf> {
    // rust-analyzer runs macros outside the compiler.
    if std::env::current_exe().is_ok_and(|it| it.ends_with("rust-analyzer-proc-macro-srv")) {
        return None;
    }
    let prefix = format!("{name}=");
    let files: Vec<_> = std::env::args_os()
        .filter_map(|argument| argument.to_str()?.strip_prefix(&prefix).map(PathBuf::from))
        .collect();
    assert!(!files.is_empty(), "the compiler's arguments have no `--extern {prefix}`");
    let rlib = files.iter().find(|file| file.extension().is_some_and(|it| it == "rlib"))?;
    Some(rlib.with_extension("so"))
}
