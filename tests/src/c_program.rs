//! C programs of `tests/clients`, compiled when a test needs them, as an application's author would.

use std::path::{Path, PathBuf};

use crate::{Scratch, client, debian_file, program};

/// Where Debian's libp11-kit-dev keeps a `pkcs11.h` that we did not write.
const PKCS11_H: &str = "/usr/include/p11-kit-1/p11-kit";

/// Compiles `tests/clients/NAME.c` for Windows, a program or (`.dll`) a library.
///
/// # Panics
/// If it does not compile, with the compiler's output.
#[must_use]
pub fn compile_for_windows(name: &str, end: &str, scratch: &Scratch) -> PathBuf {
    let source = client(name);
    let target = scratch.file(&format!("{name}{end}"));
    program("x86_64-w64-mingw32-gcc")
        // Debian's MinGW is GCC 12, which has this name for C23.
        .args(["-std=c2x", "-O1", "-Wall", "-Wextra", "-Werror"])
        .args((end == ".dll").then_some("-shared"))
        .arg("-o")
        .arg(&target)
        .arg(source.with_extension("c"))
        .args(["-lbcrypt", "-lncrypt", "-ladvapi32"])
        .ok();
    target
}

/// Compiles `tests/clients/NAME.c` with all warnings as errors; gives the program's path.
///
/// # Panics
/// If it does not compile, with the compiler's output.
#[must_use]
pub fn compile(name: &str, scratch: &Scratch) -> PathBuf {
    compile_with(name, &[], scratch)
}

/// The same for a program with further source files in that folder.
///
/// # Panics
/// As [`compile`].
#[must_use]
pub fn compile_with(name: &str, others: &[&str], scratch: &Scratch) -> PathBuf {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    let clients = tests.join("clients");
    let source = |name: &&str| clients.join(name).with_extension("c");
    let target = scratch.file(name);
    program("cc")
        .args(["-std=c23", "-D_GNU_SOURCE", "-O1", "-g", "-pthread"])
        .args(["-Wall", "-Wextra", "-Werror"])
        .arg("-I")
        .arg(tests.join("../include"))
        .arg("-I")
        .arg(debian_file(PKCS11_H))
        .arg("-I")
        .arg(clients.join("ncrypt"))
        .arg("-I")
        .arg(scratch.path())
        .arg("-o")
        .arg(&target)
        .args([name].iter().chain(others).map(source))
        .arg("-ldl")
        .ok();
    target
}

/// Compiles the library that gives a program another clock by `LD_PRELOAD`.
#[must_use]
pub fn clock_library(scratch: &Scratch) -> PathBuf {
    let library = scratch.file("clock.so");
    let compiler = program("cc").args(["-D_GNU_SOURCE", "-shared", "-fPIC"]);
    compiler.arg(client("control/clock.c")).arg("-o").arg(&library).ok();
    library
}

/// Compiles `tests/clients/NAME.c` as a PKCS#11 module.
#[must_use]
pub fn compile_module(name: &str, scratch: &Scratch) -> PathBuf {
    let source = client(name).with_extension("c");
    let module = scratch.file(&format!("{name}.so"));
    program("cc")
        .args(["-shared", "-fPIC", "-Wall", "-Wextra", "-Werror", "-I"])
        .args([&debian_file(PKCS11_H), &source])
        .arg("-o")
        .arg(&module)
        .ok();
    module
}
