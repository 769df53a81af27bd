//! How the provider is linked.

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    // Thread-local destructors of the standard library would run after dlclose() has unmapped
    // their code, in threads of the host that once called us. So the provider stays mapped.
    println!("cargo:rustc-cdylib-link-arg=-Wl,-z,nodelete");
    // The host has an OpenSSL of its own: its symbols and ours must never mix.
    println!("cargo:rustc-cdylib-link-arg=-Wl,-Bsymbolic");
}
