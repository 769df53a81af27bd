//! Tokens and keys with which simulated programs log in.

use std::sync::Arc;

use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _,
};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use strongroom_wire::message::{AddBinding, Role, SetIssuer, WorkloadProof};

const ISSUER_NAME: &str = "platform";
const ISSUER_URL: &str = "https://issuer.example";
const AUDIENCE: &str = "simulation";
const TOKEN_LIFE_SECONDS: u64 = 600;

/// A platform that signs tokens with ES256.
pub(crate) struct TokenIssuer(EcdsaKeyPair);

impl TokenIssuer {
    pub(crate) fn generate() -> Self {
        let key = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING);
        Self(key.expect("the backend makes keys"))
    }

    pub(crate) fn trust_request(&self) -> SetIssuer {
        let (x, y) = self.0.public_key().as_ref()[1..].split_at(32);
        let [x, y] = [x, y].map(|coordinate| URL_SAFE_NO_PAD.encode(coordinate));
        let keys = format!(r#"{{"keys":[{{"kty":"EC","crv":"P-256","x":"{x}","y":"{y}"}}]}}"#);
        SetIssuer {
            name: ISSUER_NAME.to_owned(),
            url: ISSUER_URL.to_owned(),
            audience: AUDIENCE.to_owned(),
            keys: keys.into_bytes(),
            ..SetIssuer::default()
        }
    }

    fn token(&self, subject: &str, issued_ms: u64) -> String {
        let expiry = issued_ms / 1000 + TOKEN_LIFE_SECONDS;
        let claims = format!(
            r#"{{"iss":"{ISSUER_URL}","aud":"{AUDIENCE}","sub":"{subject}","exp":{expiry}}}"#
        );
        let signed =
            [r#"{"alg":"ES256"}"#, &claims].map(|part| URL_SAFE_NO_PAD.encode(part)).join(".");
        let signature =
            self.0.sign(&SystemRandom::new(), signed.as_bytes()).expect("the backend signs");
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}

/// What a program presents instead of a password.
pub(crate) enum Credential {
    Token { issuer: Arc<TokenIssuer>, subject: String },
    Key(Ed25519KeyPair),
}

impl Credential {
    pub(crate) fn generate_key() -> Self {
        Self::Key(Ed25519KeyPair::generate().expect("the backend makes keys"))
    }

    pub(crate) fn binding_request(&self, user: &str, max_age_seconds: u64) -> AddBinding {
        let (user, role) = (user.to_owned(), Role::CryptoUser.into());
        let request = AddBinding { user, role, max_age_seconds, ..AddBinding::default() };
        match self {
            Self::Token { subject, .. } => {
                AddBinding { issuer: ISSUER_NAME.to_owned(), subject: subject.clone(), ..request }
            }
            Self::Key(key) => AddBinding { public_key: public_key_der(key), ..request },
        }
    }

    /// A token that was issued at `issued_ms`, or the key's signature of `statement`.
    pub(crate) fn proof(&self, issued_ms: u64, statement: &[u8]) -> WorkloadProof {
        let mut proof = WorkloadProof::default();
        match self {
            Self::Token { issuer, subject } => {
                proof.token = issuer.token(subject, issued_ms).into_bytes();
            }
            Self::Key(key) => {
                proof.public_key = public_key_der(key);
                proof.signature = key.sign(statement).as_ref().to_vec();
            }
        }
        proof
    }
}

pub(crate) fn public_key_der(key: &Ed25519KeyPair) -> Vec<u8> {
    key.public_key().as_der().expect("the backend encodes its keys").as_ref().to_vec()
}
