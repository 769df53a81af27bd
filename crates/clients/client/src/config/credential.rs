//! The token or key with which a program logs in, in place of a password.

use std::fmt;
use std::path::{Path, PathBuf};

use rustls::SignatureScheme;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::PrivateKeyDer;
use strongroom_files::{key, text};
use strongroom_wire::limits::LOGIN_TOKEN_BYTES_MAX;
use strongroom_wire::message::WorkloadProof;
use zeroize::Zeroizing;

use super::read_secret;
use crate::{Error, pkcs11::CKR_PIN_INCORRECT};

/// One for each type of key, as the HSM verifies them.
const SCHEMES: [SignatureScheme; 5] = [
    SignatureScheme::ED25519,
    SignatureScheme::ECDSA_NISTP256_SHA256,
    SignatureScheme::ECDSA_NISTP384_SHA384,
    SignatureScheme::ECDSA_NISTP521_SHA512,
    SignatureScheme::RSA_PKCS1_SHA256,
];

/// A credential that replaces a crypto user's or an auditor's password. Its file is read for each login and renewal.
#[derive(Clone, PartialEq, Eq)]
pub enum WorkloadCredential {
    /// `login_token_file`: a JWT.
    TokenFile(PathBuf),
    /// `login_key_file`: a private key.
    KeyFile(PathBuf),
    /// The content of such a file.
    Key(Zeroizing<Vec<u8>>),
}

impl WorkloadCredential {
    /// The credential's file.
    #[must_use]
    pub fn path(&self) -> Option<&Path> {
        match self {
            Self::TokenFile(path) | Self::KeyFile(path) => Some(path),
            Self::Key(_) => None,
        }
    }

    /// The token, or the key's signature of `statement`.
    pub(crate) fn proof(&self, statement: &[u8]) -> Result<WorkloadProof, Error> {
        let read = |path| read_secret(path).map_err(|e| e.to_string());
        let proof = match self {
            Self::TokenFile(path) => read(path).and_then(|file| token_proof(&file)),
            Self::KeyFile(path) => read(path).and_then(|file| key_proof(&file, statement)),
            Self::Key(file) => key_proof(file, statement),
        };
        proof.map_err(|cause| {
            Error::caller(CKR_PIN_INCORRECT, format!("cannot use {self}: {cause}"))
        })
    }
}

impl fmt::Display for WorkloadCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TokenFile(path) => write!(f, "the token in {}", path.display()),
            Self::KeyFile(path) => write!(f, "the key in {}", path.display()),
            Self::Key(_) => f.write_str("the login key"),
        }
    }
}

/// Without the key.
impl fmt::Debug for WorkloadCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The credential of a pair of settings, which `names` describes.
///
/// # Errors
/// If both are set, or if one has the secret in place of a path: messages quote the path.
pub(super) fn choose(
    token: Option<PathBuf>,
    key: Option<PathBuf>,
    names: &str,
) -> Result<Option<WorkloadCredential>, String> {
    let is_secret = |path: &PathBuf| {
        [".eyJ", "PRIVATE KEY"].iter().any(|mark| path.to_string_lossy().contains(mark))
    };
    if token.iter().chain(&key).any(is_secret) {
        return Err(format!("{names} take a file's name, not the token or key itself"));
    }
    if token.is_some() && key.is_some() {
        return Err(format!("{names} are both set: remove one of them"));
    }
    // A daemon changes its directory before it renews its login.
    let [token, key] =
        [token, key].map(|file| file.map(|path| std::path::absolute(&path).unwrap_or(path)));
    Ok(token.map(WorkloadCredential::TokenFile).or(key.map(WorkloadCredential::KeyFile)))
}

/// Anything but a token stays here: the file may be a key or a password.
fn token_proof(file: &[u8]) -> Result<WorkloadProof, String> {
    let text = text::decode(file).map_err(|e| e.to_string())?;
    let token = text.trim();
    let is_url_safe = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if token.is_empty() {
        Err("the file is empty".to_owned())
    } else if token.len() > LOGIN_TOKEN_BYTES_MAX {
        Err(format!("it has {} bytes, and the limit is {LOGIN_TOKEN_BYTES_MAX}", token.len()))
    } else if token.matches('.').count() != 2 || !token.bytes().all(is_url_safe) {
        Err("the file must have one JWT on one line, without quotation marks, JSON or \"Bearer\""
            .to_owned())
    } else {
        Ok(WorkloadProof { token: token.into(), public_key: Vec::new(), signature: Vec::new() })
    }
}

fn key_proof(file: &[u8], statement: &[u8]) -> Result<WorkloadProof, String> {
    let unsupported =
        "the key must be Ed25519, ECDSA on P-256, P-384 or P-521, or RSA of 2048 bits or more";
    let der = key::private(file).map_err(|e| e.to_string())?;
    let key = any_supported_type(&PrivateKeyDer::Pkcs8(der[..].into())).map_err(|_| unsupported)?;
    let (public_key, signer) =
        key.public_key().zip(key.choose_scheme(&SCHEMES)).ok_or(unsupported)?;
    let signature = signer.sign(statement).map_err(|e| e.to_string())?;
    Ok(WorkloadProof { token: Vec::new(), public_key: public_key.to_vec(), signature })
}
