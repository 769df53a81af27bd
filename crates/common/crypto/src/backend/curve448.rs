//! Ed448 (RFC 8032) and X448 (RFC 7748) by RustCrypto, because aws-lc has neither.
//!
//! Nobody has audited those crates, so only personality `softhsm2` has such keys.

use ed448_goldilocks::{Signature, SigningKey, VerifyingKey};

use super::BackendError;
use crate::{Scheme, SecretBytes};

/// A key of [`Scheme::Ed448`] or [`Scheme::X448`].
pub(crate) struct Curve448Key {
    pub(super) scheme: Scheme,
    private: Option<SecretBytes>,
    pub(super) public: Vec<u8>,
}

impl Curve448Key {
    pub(super) fn from_private(scheme: Scheme, private: &[u8]) -> Result<Self, BackendError> {
        let public = match scheme {
            Scheme::Ed448 => signing_key(private)?.verifying_key().to_bytes().to_vec(),
            _ => agree(private, &x448::X448_BASEPOINT_BYTES)?.into_plain(),
        };
        Ok(Self { scheme, private: Some(SecretBytes::copied(private)), public })
    }

    /// The point is checked at its use.
    pub(super) fn from_public(scheme: Scheme, public: &[u8]) -> Result<Self, BackendError> {
        let fits = public.len() == scheme.public_bytes();
        fits.then(|| Self { scheme, private: None, public: public.to_vec() }).ok_or(BackendError)
    }

    pub(super) fn from_pkcs8(der: &[u8]) -> Option<Self> {
        let parse =
            |scheme| Self::from_private(scheme, der.strip_prefix(&*pkcs8_prefix(scheme))?).ok();
        Scheme::SOFTHSM2_ONLY.into_iter().find_map(parse)
    }

    pub(super) fn from_spki(der: &[u8]) -> Option<Self> {
        let parse =
            |scheme| Self::from_public(scheme, der.strip_prefix(&*spki_prefix(scheme))?).ok();
        Scheme::SOFTHSM2_ONLY.into_iter().find_map(parse)
    }

    pub(super) fn private(&self) -> Result<&[u8], BackendError> {
        self.private.as_ref().map(SecretBytes::as_bytes).ok_or(BackendError)
    }

    pub(super) fn to_pkcs8(&self) -> Result<SecretBytes, BackendError> {
        Ok(SecretBytes::new([&pkcs8_prefix(self.scheme), self.private()?].concat()))
    }

    pub(super) fn to_spki(&self) -> Vec<u8> {
        [&spki_prefix(self.scheme)[..], &self.public].concat()
    }
}

/// Ed448 of a message, in a context of at most 255 bytes.
pub(crate) fn sign(
    private: &[u8],
    context: &[u8],
    message: &[u8],
) -> Result<Vec<u8>, BackendError> {
    let signature = signing_key(private)?.sign_ctx(context, message).map_err(|_| BackendError)?;
    Ok(signature.to_bytes().to_vec())
}

/// Whether an Ed448 signature verifies.
pub(crate) fn verify(
    public: &[u8],
    context: &[u8],
    message: &[u8],
    signature: &[u8],
) -> Result<(), BackendError> {
    let signature = Signature::try_from(signature).map_err(|_| BackendError)?;
    VerifyingKey::from_bytes(&array(public)?)
        .and_then(|key| key.verify_ctx(&signature, context, message))
        .map_err(|_| BackendError)
}

/// X448. A peer of small order is refused, in any encoding (RFC 7748, 6.2).
pub(crate) fn agree(private: &[u8], peer: &[u8]) -> Result<SecretBytes, BackendError> {
    let secret = SecretBytes::copied(&x448::x448_unchecked(array(private)?, array(peer)?));
    if secret.ct_eq(&[0; 56]) { Err(BackendError) } else { Ok(secret) }
}

fn signing_key(private: &[u8]) -> Result<SigningKey, BackendError> {
    SigningKey::try_from(private).map_err(|_| BackendError)
}

fn array<const N: usize>(bytes: &[u8]) -> Result<[u8; N], BackendError> {
    bytes.try_into().map_err(|_| BackendError)
}

/// The DER before a private key that has neither attributes nor its public key (RFC 8410, section 7).
fn pkcs8_prefix(scheme: Scheme) -> Vec<u8> {
    let (length, identifier) = (scheme.seed_bytes() as u8, scheme.params().unwrap_or_default());
    [&[0x30, 14 + length, 0x02, 1, 0, 0x30, 5], identifier, &[0x04, 2 + length, 0x04, length]]
        .concat()
}

/// The DER before a public key (RFC 8410, section 4).
fn spki_prefix(scheme: Scheme) -> Vec<u8> {
    let (length, identifier) = (scheme.public_bytes() as u8, scheme.params().unwrap_or_default());
    [&[0x30, 10 + length, 0x30, 5], identifier, &[0x03, 1 + length, 0]].concat()
}
