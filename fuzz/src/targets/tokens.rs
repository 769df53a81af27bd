//! Tokens for logins, and their issuers' keys.

use strongroom_engine::fuzzing::{check_token, issuer_keys};

const KEY_SET: &str = r#"{"keys":[{"kty":"EC","crv":"P-256","kid":"1",
"x":"mhiXFgjA58NeyoDOKCNpOtuUYvbUTZ3osxj8NTx0Y3g","y":"iHs4B1ZJBGtGavDMQ_o7AkdraPzbDMH--ZewU1c0lcI"}]}"#;
const PUBLIC_KEY: &str = "-----BEGIN PUBLIC KEY-----
MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEmhiXFgjA58NeyoDOKCNpOtuUYvbU
TZ3osxj8NTx0Y3iIezgHVkkEa0Zq8MxD+jsCR2to/NsMwf75l7BTVzSVwg==
-----END PUBLIC KEY-----
";
/// Signed by the key above, for the audience `hsm`.
const TOKEN: &str = "eyJhbGciOiJFUzI1NiIsImtpZCI6IjEifQ.\
    eyJpc3MiOiJpIiwic3ViIjoicyIsImF1ZCI6WyJoc20iXSwiZXhwIjoyZTMsIm5iZiI6MX0.\
    y414bMjqACJ-nySMmOEkC_xSaO6x5h1jW6cWUueWTOL6XGaUfe1Wd61kZijhx-3Orl4qh2Xp_6q7jXcdjsivYQ";

pub(super) fn token(data: &[u8]) -> bool {
    let keys = issuer_keys(KEY_SET.as_bytes()).expect("the key set is valid");
    let [is_signed, is_valid] = check_token(data, &keys, "hsm", 1_000_000).unwrap_or_default();
    let signed_part = TOKEN.trim_end_matches(|c| c != '.');
    assert!(!is_signed || data.starts_with(signed_part.as_bytes()), "a forged token");
    is_signed && is_valid
}

pub(super) fn token_seeds() -> Vec<Vec<u8>> {
    vec![TOKEN.into()]
}

pub(super) fn key_set(data: &[u8]) -> bool {
    let Some(keys) = issuer_keys(data) else { return false };
    assert!(
        keys.iter().all(|key| key.point.is_empty() != key.modulus.is_empty()),
        "a key without one algorithm"
    );
    check_token(TOKEN.as_bytes(), &keys, "hsm", 0).is_some()
}

pub(super) fn key_set_seeds() -> Vec<Vec<u8>> {
    let rsa = format!(
        r#"{{"kty":"RSA","alg":"RS256","use":"sig","e":"AQAB","n":"{}"}}"#,
        "x".repeat(344)
    );
    vec![KEY_SET.into(), PUBLIC_KEY.into(), rsa.into()]
}
