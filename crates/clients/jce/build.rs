//! How the library is linked.

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    // Thread-local destructors would run after the JVM has unloaded the library with its class loader,
    // in threads that once called it. So it stays mapped.
    println!("cargo:rustc-cdylib-link-arg=-Wl,-z,nodelete");
    // Each program unpacks it from the jar: debug information would be most of what it copies.
    println!("cargo:rustc-cdylib-link-arg=-Wl,--strip-debug");
}
