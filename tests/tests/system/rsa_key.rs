//! RSA key files for approvers and key holders.

use std::path::Path;

use strongroom_crypto::generate_rsa;
use strongroom_files::pem;
use strongroom_tests::program;

/// Writes a new RSA-2048 key, and has `openssl` write its public half. `openssl genrsa` takes several times as long.
pub(crate) fn write_rsa_pair(private: &Path, public: &Path) {
    let key = generate_rsa(2048, &[1, 0, 1]).and_then(|key| key.to_pkcs8()).expect("a key");
    std::fs::write(private, pem::encode("PRIVATE KEY", key.as_bytes())).expect("a key file");
    program("openssl").args(["rsa", "-pubout", "-in"]).arg(private).arg("-out").arg(public).ok();
}
