//! Files of certificates, PKCS#7 bundles among them.

use strongroom_files::pem;

const BUNDLE: &str = "-----BEGIN PKCS7-----
MIHpBgkqhkiG9w0BBwKggdswgdgCAQExADALBgkqhkiG9w0BBwGggcEwgb4wcgIB
ATAFBgMrZXAwDDEKMAgGA1UEAwwBYTAeFw0yNjEyMjgwNTA0NDlaFw0yNzAxMjcw
NTA0NDlaMAwxCjAIBgNVBAMMAWEwKjAFBgMrZXADIQASw81x68dZuBcNO2L3I846
QF9hSuL7jYJjunOuIT8Z5jAFBgMrZXADQQALokhkDxs4KoAVNpzDeOy5jWmuKA+M
yEyENZJ8mrTzf6MhpUprzlRCUqxG6BNQgIj7BCE+o7Q/zTDcPY1twYYAMQA=
-----END PKCS7-----
";

pub(super) fn read(data: &[u8]) -> bool {
    let Ok(certificates) = pem::certificates(data, usize::MAX) else { return false };
    assert!(!certificates.is_empty() && certificates.concat().len() <= data.len());
    true
}

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let der = pem::binary(BUNDLE.as_bytes()).expect("the bundle is PEM");
    vec![BUNDLE.into(), format!("{BUNDLE:?}").into(), der.to_vec()]
}
