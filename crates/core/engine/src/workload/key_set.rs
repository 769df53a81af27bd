//! Reads an issuer's keys: a JWK Set (RFC 7517), one JWK, or public keys and certificates.

use jsonwebtoken::{DecodingKey, DecodingKeyKind};
use serde_json::Value;
use strongroom_files::{json, key, pem, text};
use strongroom_pki::{Certificate, p256_point, rsa_numbers};
use strongroom_vault::limits::{CLAIM_BYTES_MAX, ISSUER_KEYS_MAX};
use strongroom_vault::trust::IssuerKey;
use strongroom_wire::limits::ISSUER_KEYS_BYTES_MAX;

use super::verification::quoted;

const SUPPORTED: &str = "RSA of 2048 to 8192 bits for RS256, or P-256 for ES256";
const PRIVATE: &str = "it has a private key: give only the issuer's public keys";
const POINT_BYTES: usize = 65;

/// The keys in a file, sorted, so that the same set always compares equal.
///
/// # Errors
/// What is wrong with the file.
pub(crate) fn parse(file: &[u8]) -> Result<Vec<IssuerKey>, String> {
    if file.len() > ISSUER_KEYS_BYTES_MAX {
        return Err(format!("it is longer than {ISSUER_KEYS_BYTES_MAX} bytes"));
    }
    let is_json = text::decode(file).is_ok_and(|text| text.trim_start().starts_with(['{', '[']));
    let mut keys = if is_json { from_json(file)? } else { from_pem(file)? };
    keys.sort_by(|a, b| (&a.id, &a.modulus, &a.point).cmp(&(&b.id, &b.modulus, &b.point)));
    keys.dedup();
    match keys.len() {
        0 => Err(format!("it has no signing key that is {SUPPORTED}")),
        count if count > ISSUER_KEYS_MAX => {
            Err(format!("it has {count} keys, and the limit is {ISSUER_KEYS_MAX}"))
        }
        _ => Ok(keys),
    }
}

fn from_json(file: &[u8]) -> Result<Vec<IssuerKey>, String> {
    let document = json::value(file).map_err(|e| e.to_string())?;
    if let Some(url) = document["jwks_uri"].as_str() {
        return Err(format!(
            "it is the issuer's discovery document: the keys are at {}",
            quoted(url)
        ));
    }
    let list = document["keys"].as_array().or(document.as_array());
    let keys = list.map_or(std::slice::from_ref(&document), Vec::as_slice);
    if keys.iter().any(|key| key.get("d").or(key.get("k")).is_some()) {
        return Err(PRIVATE.to_owned());
    }
    // RFC 7517, 5: keys that are not understood "SHOULD" be ignored. A set may have keys for other purposes.
    Ok(keys.iter().filter_map(from_jwk).collect())
}

fn from_jwk(jwk: &Value) -> Option<IssuerKey> {
    let member = |name: &str| jwk[name].as_str();
    let number = |name: &str| member(name).map(|it| it.trim_end_matches('='));
    let id = member("kid").unwrap_or_default().to_owned();
    // `jwt-svid` is the use in a SPIFFE bundle.
    if !matches!(member("use"), None | Some("sig" | "jwt-svid")) || id.len() > CLAIM_BYTES_MAX {
        return None;
    }
    let key = match (member("kty")?, member("crv"), member("alg")) {
        ("RSA", _, None | Some("RS256")) => {
            DecodingKey::from_rsa_components(number("n")?, number("e")?)
        }
        ("EC", Some("P-256"), None | Some("ES256")) => {
            DecodingKey::from_ec_components(number("x")?, number("y")?)
        }
        _ => return None,
    };
    match key.ok()?.kind() {
        DecodingKeyKind::RsaModulusExponent { n, e } => rsa_key(id, n, e),
        DecodingKeyKind::SecretOrDer(point) => ec_key(id, point.clone()),
    }
}

fn from_pem(file: &[u8]) -> Result<Vec<IssuerKey>, String> {
    let unknown = |cause: String| format!("it is no JWK Set, public key or certificate: {cause}");
    let parts = pem::parts(file).map_err(|e| unknown(e.to_string()))?;
    if parts.is_empty() {
        return Err(unknown("it is neither JSON nor PEM".to_owned()));
    }
    let read = |part: &pem::FilePart| {
        if part.label.contains("PRIVATE") {
            return Err(PRIVATE.to_owned());
        }
        let info = match Certificate::from_der(&part.content) {
            Ok(certificate) => certificate.public_key,
            Err(_) => key::public(&part.content).map_err(|e| unknown(e.to_string()))?,
        };
        let key = match rsa_numbers(&info) {
            Some((modulus, exponent)) => rsa_key(String::new(), modulus, exponent),
            None => p256_point(&info).and_then(|point| ec_key(String::new(), point)),
        };
        key.ok_or_else(|| format!("it has a key that is not {SUPPORTED}"))
    };
    parts.iter().map(read).collect()
}

fn rsa_key(id: String, modulus: &[u8], exponent: &[u8]) -> Option<IssuerKey> {
    // Some issuers write a sign byte.
    let [modulus, exponent] = [modulus, exponent]
        .map(|it| it.iter().copied().skip_while(|byte| *byte == 0).collect::<Vec<_>>());
    let is_supported = (256..=1024).contains(&modulus.len()) && (1..=4).contains(&exponent.len());
    is_supported.then(|| IssuerKey { id, modulus, exponent, point: Vec::new() })
}

fn ec_key(id: String, point: Vec<u8>) -> Option<IssuerKey> {
    (point.len() == POINT_BYTES).then(|| IssuerKey { id, point, ..IssuerKey::default() })
}
