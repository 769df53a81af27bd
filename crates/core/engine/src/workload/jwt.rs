//! Tokens (RFC 7519). The stored key fixes the algorithm, or at least that it is RSA, and nothing in a token leads to another key (RFC 8725).

use std::collections::BTreeMap;

use jsonwebtoken::dangerous::insecure_decode_claims;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, Header};
use serde::Deserialize;
use serde::de::IgnoredAny;
use strongroom_pki::calendar;
use strongroom_vault::guard::{AttackGuard, is_enforced};
use strongroom_vault::trust::{ANY_RSA_ALGORITHM, IssuerKey};
use strongroom_wire::limits::LOGIN_TOKEN_BYTES_MAX;

use super::verification::{ProofError, quoted};

/// FIPS 186-5 approves all of them, so FIPS mode needs no list of its own.
pub(super) const ALGORITHMS: [Algorithm; 8] = [
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
    Algorithm::ES256,
    Algorithm::ES384,
];
/// How far the issuer's clock may be ahead of this HSM's.
const CLOCK_SKEW_SECONDS: f64 = 60.0;
/// The end of the year 9999.
const DATE_SECONDS_MAX: f64 = 253_402_300_799.0;

/// A token that is well-formed. Its claims mean nothing until [`Self::is_signed_by`] has returned true.
pub(crate) struct ParsedToken<'a> {
    signed: &'a str,
    signature: &'a str,
    header: Header,
    pub(crate) claims: TokenClaims,
}

/// The claims that count. A token that repeats one is malformed.
#[derive(Deserialize)]
pub(crate) struct TokenClaims {
    pub(crate) iss: String,
    pub(crate) sub: String,
    aud: Option<AudienceClaim>,
    exp: Option<f64>,
    nbf: Option<f64>,
    iat: Option<f64>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum AudienceClaim {
    One(String),
    Several(Vec<String>),
}

impl<'a> ParsedToken<'a> {
    pub(crate) fn parse(token: &'a [u8]) -> Result<Self, ProofError> {
        let malformed = ProofError::Malformed;
        if token.len() > LOGIN_TOKEN_BYTES_MAX {
            return Err(malformed("it is longer than 16 KiB"));
        }
        let parts = str::from_utf8(token)
            .ok()
            .filter(|it| it.matches('.').count() == 2)
            .and_then(|it| it.rsplit_once('.'));
        let (signed, signature) = parts
            .ok_or(malformed("it is not a JWT, which has three parts with dots between them"))?;
        let header =
            jsonwebtoken::decode_header(token).ok().filter(|it| ALGORITHMS.contains(&it.alg));
        let header =
            header.ok_or(malformed("its header does not name the algorithm RS256, RS384, RS512, PS256, PS384, PS512, ES256 or ES384"))?;
        // A key that the header has or points to (jwk, jku, x5c, x5u) is never used: only the issuer's stored keys count.
        if header.crit.is_some() {
            return Err(malformed("its header has critical extensions"));
        }
        // serde would also fill the claims from an array, by position.
        insecure_decode_claims::<BTreeMap<String, IgnoredAny>>(token)
            .map_err(|_| malformed("its claims are not a JSON object"))?;
        let claims = insecure_decode_claims(token).map_err(|_| {
            malformed("its claims lack iss or sub, or one is repeated or has the wrong type")
        })?;
        Ok(Self { signed, signature, header, claims })
    }

    /// The `kid`; empty if it has none.
    pub(crate) fn key_id(&self) -> &str {
        self.header.kid.as_deref().unwrap_or_default()
    }

    pub(crate) fn algorithm(&self) -> Algorithm {
        self.header.alg
    }

    pub(crate) fn is_signed_by(&self, key: &IssuerKey) -> bool {
        let public_key = if key.point.is_empty() {
            DecodingKey::from_rsa_raw_components(&key.modulus, &key.exponent)
        } else {
            DecodingKey::from_ec_der(&key.point)
        };
        let algorithm = self.algorithm();
        let is_allowed = match key.algorithm_name() {
            ANY_RSA_ALGORITHM => algorithm.family() == AlgorithmFamily::Rsa,
            name => name.parse().ok() == Some(algorithm),
        };
        is_allowed
            && (key.id.is_empty() || self.key_id().is_empty() || key.id == self.key_id())
            && jsonwebtoken::crypto::verify(
                self.signature,
                self.signed.as_bytes(),
                &public_key,
                algorithm,
            )
            .unwrap_or(false)
    }
}

impl TokenClaims {
    /// The library would check the times by the system's clock, and the engine has its own.
    pub(crate) fn check(&self, audience: &str, now_ms: u64) -> Result<(), ProofError> {
        let now = now_ms as f64 / 1000.0;
        let date =
            |seconds: f64| calendar::extended_time(seconds.clamp(0.0, DATE_SECONDS_MAX) as u64);
        let expires = self.exp.ok_or(ProofError::Malformed(
            "it has no expiry (exp): in Kubernetes, use a projected token",
        ))?;
        if now >= expires && is_enforced(AttackGuard::TokenExpiry) {
            return Err(ProofError::Expired { at: date(expires), now: date(now) });
        }
        if let Some(start) =
            self.nbf.into_iter().chain(self.iat).find(|it| *it > now + CLOCK_SKEW_SECONDS)
        {
            return Err(ProofError::NotYetValid { at: date(start), now: date(now) });
        }
        let audiences = match &self.aud {
            Some(AudienceClaim::One(one)) => std::slice::from_ref(one),
            Some(AudienceClaim::Several(several)) => several,
            None => &[],
        };
        if audiences.iter().any(|it| it == audience) {
            return Ok(());
        }
        Err(ProofError::WrongAudience {
            found: quoted(&audiences.join(", ")),
            expected: quoted(audience),
        })
    }
}
