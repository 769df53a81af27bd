//! Tokens for logins, and their issuers' keys.

use std::sync::{Arc, OnceLock};

use strongroom_crypto::{Curve, Key};
use strongroom_engine::Engine;
use strongroom_engine::fuzzing::{check_token, issuer_keys};
use strongroom_files::pem;
use strongroom_vault::Personality;
use strongroom_vault::limits::{CLAIM_BYTES_MAX, ISSUER_KEYS_MAX};
use strongroom_wire::supervision::FetchedIssuerKeys;

use crate::{certificates, fixed, hsm};

pub(super) const KEY_SET: &str = r#"{"keys":[{"kty":"EC","crv":"P-256","kid":"1",
"x":"mhiXFgjA58NeyoDOKCNpOtuUYvbUTZ3osxj8NTx0Y3g","y":"iHs4B1ZJBGtGavDMQ_o7AkdraPzbDMH--ZewU1c0lcI"}]}"#;
const PUBLIC_KEY: &str = "-----BEGIN PUBLIC KEY-----
MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEmhiXFgjA58NeyoDOKCNpOtuUYvbU
TZ3osxj8NTx0Y3iIezgHVkkEa0Zq8MxD+jsCR2to/NsMwf75l7BTVzSVwg==
-----END PUBLIC KEY-----
";
/// Signed by the key above, for the audience `hsm`.
pub(super) const TOKEN: &str = "eyJhbGciOiJFUzI1NiIsImtpZCI6IjEifQ.\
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

/// A file of keys, as an admin gives it, and as a server fetches it for a cluster that still has an older HSM.
pub(super) fn key_set(data: &[u8]) -> bool {
    let fetched = FetchedIssuerKeys { document: data.to_vec(), ..FetchedIssuerKeys::default() };
    engine_at_level_0().finish_issuer_fetch(fetched);
    let Some(keys) = issuer_keys(data) else { return false };
    assert!(
        keys.iter().all(|key| key.point.is_empty() != key.modulus.is_empty()),
        "a key without one algorithm"
    );
    check_token(TOKEN.as_bytes(), &keys, "hsm", 0).is_some()
}

/// It has no issuer, so it parses what is fetched and stores nothing: all cases can share it.
fn engine_at_level_0() -> &'static Engine {
    static ENGINE: OnceLock<Arc<Engine>> = OnceLock::new();
    ENGINE.get_or_init(|| hsm::created(Personality::CloudHsm).engine)
}

pub(super) fn key_set_seeds() -> Vec<Vec<u8>> {
    let rsa = |members: &str| format!(r#"{{"kty":"RSA",{members},"n":"{}"}}"#, "x".repeat(344));
    let list = |count: usize, key: &dyn Fn(usize) -> String| {
        format!("[{}]", (0..count).map(key).collect::<Vec<_>>().join(","))
    };
    let coordinate = "A".repeat(43);
    let ec = |id| {
        format!(
            r#"{{"kty":"EC","crv":"P-256","kid":"{id}","x":"{coordinate}","y":"{coordinate}"}}"#
        )
    };
    let p384 = Key::from_ec_private(Curve::P384, &[1; 48]).expect("a good key");
    let seeds = [
        KEY_SET.to_owned(),
        PUBLIC_KEY.to_owned(),
        rsa(r#""alg":"RS256","use":"sig","e":"AQAB""#),
        rsa(r#""alg":"PS384","key_ops":["verify"],"e":"AQAB""#),
        rsa(r#""key_ops":["encrypt"],"e":"AQAB""#),
        rsa(r#""e":"AA""#),
        list(ISSUER_KEYS_MAX + 1, &ec),
        list(ISSUER_KEYS_MAX + 1, &|id| format!(r#"{{"kid":{id}}}"#)),
        format!(r#"{{"kid":"{}"}}"#, "a".repeat(CLAIM_BYTES_MAX + 1)),
        r#"{"jwks_uri":"https://issuer.example/keys"}"#.to_owned(),
        r#"{"kty":"oct","k":"AAAA"}"#.to_owned(),
        certificates::pem(fixed::RSA_CA),
        pem::encode("PUBLIC KEY", &p384.to_spki().expect("a public key")),
        pem::encode("PRIVATE KEY", fixed::CA_KEY),
    ];
    seeds.map(String::into_bytes).into()
}
