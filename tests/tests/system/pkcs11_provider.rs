//! TLS 1.3 through latchset's pkcs11-provider and the PKCS#11 module, with the OpenSSL of Debian 13.

use std::path::PathBuf;
use std::process::Stdio;

use strongroom_tests::{
    LocalToken, Region, TlsServer, Token, alone_in, free_port, kept, manual_blocks, program,
    release,
};

#[test]
#[ignore = "a long form that needs root for debootstrap: cargo xtask test --full --system"]
fn a_server_has_its_key_in_a_cluster() {
    serves_tls(&Region::cluster("latchset", 3), &[&[]]);
}

#[test]
#[ignore = "a long form that needs root for debootstrap: cargo xtask test --full --system"]
fn a_server_has_its_key_and_its_key_schedule_in_a_token() {
    serves_tls(&LocalToken::initialised("latchset"), &[&[], &["-propquery", "?provider=pkcs11"]]);
}

fn serves_tls(token: &dyn Token, variants: &[&[&str]]) {
    let (root, scratch) = (debian_13(), token.scratch());
    let libraries = root.join(format!("usr/lib/{}-linux-gnu", std::env::consts::ARCH));
    let blocks = manual_blocks("use/openssl.md", "ini");
    let block = blocks
        .iter()
        .find(|block| block.contains("pkcs11-module-path"))
        .expect("its configuration");
    let configuration = block
        .replace("/path/to", &release().display().to_string())
        .replace("/etc/strongroom/pin", &scratch.write("pin", token.pin()).display().to_string());
    let configuration = scratch.write("openssl.cnf", configuration);
    let openssl = |line: &str| {
        token
            .program(root.join("usr/bin/ld.so").to_str().expect("a path"))
            .env("OPENSSL_CONF", &configuration)
            .env("OPENSSL_MODULES", libraries.join("ossl-modules"))
            .dir(scratch.path())
            .arg("--library-path")
            .args([&libraries, &root.join("usr/bin/openssl")])
            .args(line.split(' '))
    };
    for (id, kind) in [("71", "EC:prime256v1"), ("72", "rsa:2048")] {
        token.tool().args(["--keypairgen", "--key-type", kind, "--id", id, "--label", id]).ok();
        let key = format!("-key pkcs11:object={id};type=private");
        openssl(&format!("req -x509 -new {key} -subj /CN=localhost -out web.crt")).ok();
        for variant in variants {
            let (port, log) = (free_port(), scratch.file("server.log"));
            let server = openssl(&format!(
                "s_server -tls1_3 -www -accept 127.0.0.1:{port} {key} -cert web.crt"
            ));
            let _server = TlsServer::listening(
                server.args(*variant).into_command().stdout(Stdio::null()),
                port,
                &log,
            );
            let client = format!(
                "s_client -quiet -verify_return_error -CAfile web.crt -connect 127.0.0.1:{port}"
            );
            let output = program("openssl")
                .args(client.split(' '))
                .dir(scratch.path())
                .input("GET / HTTP/1.0\r\n\r\n")
                .output();
            assert!(
                String::from_utf8_lossy(&output.stdout).contains("New, TLSv1.3"),
                "{kind} {variant:?}: {output:?}\n{}",
                std::fs::read_to_string(&log).expect("its log")
            );
        }
    }
}

/// The root of a small Debian 13. Debian 12 has no pkcs11-provider.
fn debian_13() -> PathBuf {
    let folder = kept("debian-13");
    let _alone = alone_in(&folder);
    let (root, ready) = (folder.join("root"), folder.join("ready"));
    if !ready.exists() {
        program("debootstrap")
            .args(["--variant=minbase", "--include=pkcs11-provider,openssl", "trixie"])
            .arg(&root)
            .ok();
        std::fs::write(ready, "").expect("a mark");
    }
    root
}
