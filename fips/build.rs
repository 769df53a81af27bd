//! Passes the module's header folder on to aws-lc-rs, whose build script requires it.

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    let headers = std::env::var("DEP_AWS_LC_FIPS_0_13_11_INCLUDE").expect("the module sets it");
    println!("cargo:include={headers}");
}
