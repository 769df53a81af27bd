//! Files of certificates, PKCS#7 bundles among them.

use strongroom_files::pem;

use crate::fixed;

const BUNDLE: &str = "-----BEGIN PKCS7-----
MIHpBgkqhkiG9w0BBwKggdswgdgCAQExADALBgkqhkiG9w0BBwGggcEwgb4wcgIB
ATAFBgMrZXAwDDEKMAgGA1UEAwwBYTAeFw0yNjEyMjgwNTA0NDlaFw0yNzAxMjcw
NTA0NDlaMAwxCjAIBgNVBAMMAWEwKjAFBgMrZXADIQASw81x68dZuBcNO2L3I846
QF9hSuL7jYJjunOuIT8Z5jAFBgMrZXADQQALokhkDxs4KoAVNpzDeOy5jWmuKA+M
yEyENZJ8mrTzf6MhpUprzlRCUqxG6BNQgIj7BCE+o7Q/zTDcPY1twYYAMQA=
-----END PKCS7-----
";

pub(super) fn read(data: &[u8]) -> bool {
    let request = pem::one(data, &["CERTIFICATE REQUEST"]);
    assert!(!request.is_ok_and(|request| request.len() > data.len()));
    let Ok(certificates) = pem::certificates(data, usize::MAX) else { return false };
    assert!(!certificates.is_empty() && certificates.concat().len() <= data.len());
    true
}

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let der = pem::binary(BUNDLE.as_bytes()).expect("the bundle is PEM");
    vec![
        BUNDLE.into(),
        format!("{BUNDLE:?}").into(),
        der.to_vec(),
        // From `openssl crl2pkcs7`, out of order: CA, leaf, cluster.
        include_bytes!("../fixed/chain.p7b").to_vec(),
        fixed::CA.to_vec(),
        // Files that people mistake for certificates.
        fixed::CA_KEY.to_vec(),
        include_bytes!("../fixed/request.der").to_vec(),
        include_bytes!("../fixed/plain.p12").to_vec(),
        include_bytes!("../fixed/store.jks").to_vec(),
    ]
}
