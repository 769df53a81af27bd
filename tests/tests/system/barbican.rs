//! OpenStack Barbican's PKCS#11 plugin, set up as the manual says. Its KMIP store is in `kmip.rs`.

use strongroom_tests::{Token, client, kept, on_every_token, path_with, python_with};

const SECRET: &str = "correct horse battery staple";

on_every_token!(
    #[ignore = "a long form: cargo xtask test --full"]
    barbican_stores_and_reads_a_secret
);

fn barbican_stores_and_reads_a_secret(token: &dyn Token) {
    // The KMIP test installs the same release, which takes a minute.
    let python = python_with(&kept("kmip-barbican"), &["barbican==23.0.0"]);
    let path = path_with(&[python]);
    // Barbican looks in the home directory before /etc/barbican.
    let home = token.scratch().path();
    token.scratch().write("barbican.conf", token.manual("ini", "[p11_crypto_plugin]"));
    let script = client("barbican_secret.py");
    let shell = |commands: &str| {
        token.shell(commands).env("HOME", home).env("PATH", &path).env("SCRIPT", &script)
    };

    shell(&token.manual("sh", "barbican-manage")).ok();
    shell("python \"$SCRIPT\" store").input(SECRET).ok();
    // A new process has no cached project key, so it must verify and unwrap the stored one.
    assert_eq!(shell("python \"$SCRIPT\" read").ok(), SECRET.as_bytes());
}
