//! Signing with a key in the HSM, and verifying here.
//!
//! Data is hashed here, so only a digest travels; Ed25519 and ML-DSA take the data itself. The rules for parameters
//! are those of OpenSSL's own provider (provider-signature(7)), which programs expect.

use std::ffi::CStr;
use std::sync::Arc;

use cryptoki_sys::*;
use strongroom_client::Call as _;
use strongroom_client::MessageCopy;
use strongroom_crypto::mechanism::{self, Mechanism};
use strongroom_crypto::{Hash, Hasher, MechanismKind, Params};
use strongroom_pki::{ecdsa_from_der, ecdsa_to_der};
use strongroom_wire::limits::DATA_BYTES_MAX;
use strongroom_wire::message::{self, Parameter, PssParameter};

use crate::abi::param::{InputParams, ParamValue};
use crate::algorithm::SignatureScheme;
use crate::choices::{named, number, to_param};
use crate::digest;
use crate::error::{Result, bail};
use crate::hsm::Hsm;
use crate::key::{Key, KeyFamily};
use crate::ml_dsa::MlDsaOperation;

/// How RSA pads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Padding {
    Pkcs1,
    None,
    Pss,
}

/// Each padding by the number and the name that OpenSSL gives it.
const PADDINGS: [(Padding, i64, &CStr); 3] =
    [(Padding::Pkcs1, 1, c"pkcs1"), (Padding::None, 3, c"none"), (Padding::Pss, 6, c"pss")];

/// How long PSS's salt is. Each but the last by OpenSSL's number and name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PssSaltLength {
    /// As long as the digest.
    Digest,
    /// As long as fits. Verification accepts any length.
    Auto,
    /// As long as fits.
    Max,
    /// As [`PssSaltLength::Auto`], and in a new signature no longer than the digest.
    AutoDigestMax,
    Bytes(usize),
}

const SALTS: [(PssSaltLength, i64, &CStr); 4] = [
    (PssSaltLength::Digest, -1, c"digest"),
    (PssSaltLength::Auto, -2, c"auto"),
    (PssSaltLength::Max, -3, c"max"),
    (PssSaltLength::AutoDigestMax, -4, c"auto-digestmax"),
];

/// A signature being made or checked.
#[derive(Clone)]
pub(crate) struct SignatureOperation {
    key: Option<Arc<Key>>,
    verifies: bool,
    hash: Option<Hash>,
    padding: Padding,
    salt: PssSaltLength,
    mgf: Option<Hash>,
    hasher: Option<Hasher>,
    /// Of the data that `hasher` gets.
    copy: MessageCopy,
    ml_dsa: MlDsaOperation,
}

impl SignatureOperation {
    /// Starts without a key, for this version of OpenSSL.
    pub(crate) fn new(openssl: (u32, u32)) -> Self {
        Self {
            key: None,
            verifies: false,
            hash: None,
            padding: Padding::Pkcs1,
            // FIPS 186-4, 5.5: the salt is no longer than the digest. OpenSSL does so from 3.1 on.
            salt: if openssl >= (3, 1) {
                PssSaltLength::AutoDigestMax
            } else {
                PssSaltLength::Auto
            },
            mgf: None,
            hasher: None,
            copy: MessageCopy::default(),
            ml_dsa: MlDsaOperation::default(),
        }
    }

    /// Begins, with the key that it had if none is given.
    pub(crate) fn begin(
        &mut self,
        key: Option<Arc<Key>>,
        verifies: bool,
        given: InputParams<'_>,
    ) -> Result<()> {
        self.key = key.or(self.key.take());
        if !verifies && !self.key()?.has_private() {
            bail!("cannot sign with a public key: give the private key");
        }
        self.verifies = verifies;
        self.hasher = None;
        self.copy = MessageCopy::new(!verifies && crate::hsm::waits_for_approvals());
        self.ml_dsa.restart();
        self.set(given)
    }

    /// Begins over data that is hashed here by the function of this name; no name is the key's default.
    pub(crate) fn begin_data(
        &mut self,
        key: Option<Arc<Key>>,
        verifies: bool,
        digest: Option<&str>,
        given: InputParams<'_>,
    ) -> Result<()> {
        let digest = digest.filter(|name| !name.is_empty());
        self.begin(key, verifies, InputParams::nothing())?;
        if self.key()?.family() == KeyFamily::Ed25519 || self.is_ml_dsa() {
            return match digest {
                None => self.set(given),
                Some(_) if self.is_ml_dsa() => {
                    Err("ML-DSA signs the data itself: do not name a digest".into())
                }
                Some(_) => Err("Ed25519 signs the data itself: do not name a digest".into()),
            };
        }
        match digest {
            Some(name) => self.hash = Some(digest::known(name)?),
            None => self.hash = self.hash.or(Some(Hash::Sha256)),
        }
        self.set(given)?;
        self.hasher = self.hash.map(Hasher::new);
        Ok(())
    }

    fn key(&self) -> Result<&Arc<Key>> {
        self.key
            .as_ref()
            .ok_or("no signing key is set: initialise the operation with a key first".into())
    }

    fn is_ml_dsa(&self) -> bool {
        self.key.as_ref().is_some_and(|key| matches!(key.family(), KeyFamily::MlDsa(_)))
    }

    /// Takes parameters.
    pub(crate) fn set(&mut self, given: InputParams<'_>) -> Result<()> {
        if self.is_ml_dsa() {
            return self.ml_dsa.set(given, self.verifies);
        }
        if let Some(name) = given.text(c"digest") {
            let hash = digest::known(name)?;
            if self.hasher.as_ref().is_some_and(|hasher| hasher.hash() != hash) {
                bail!("cannot change the digest after hashing has started");
            }
            self.hash = Some(hash);
        }
        if given.has(c"pad-mode") {
            self.padding = named(&PADDINGS, given, c"pad-mode")
                .ok_or("unsupported RSA signature padding: expected pkcs1, pss or none")?;
        }
        if given.has(c"saltlen") {
            if self.padding != Padding::Pss {
                bail!("a salt length needs PSS: set the padding to pss first");
            }
            let bytes = || usize::try_from(number(given, c"saltlen")?).ok();
            self.salt = named(&SALTS, given, c"saltlen")
                .or_else(|| bytes().map(PssSaltLength::Bytes))
                .ok_or("invalid PSS salt length: expected a number, digest, max or auto")?;
        }
        if let Some(name) = given.text(c"mgf1-digest") {
            if self.padding != Padding::Pss {
                bail!("an MGF1 digest needs PSS: set the padding to pss first");
            }
            self.mgf = Some(digest::known(name)?);
        }
        Ok(())
    }

    /// A parameter's value.
    pub(crate) fn parameter(&self, name: &CStr) -> Option<ParamValue<'_>> {
        let family = self.key.as_ref()?.family();
        Some(match (name.to_str().ok()?, family) {
            ("algorithm-id", _) => ParamValue::Octets(self.scheme()?.identifier()?.into()),
            ("digest", KeyFamily::Rsa | KeyFamily::Ec) => {
                ParamValue::Text(self.hash.map_or(c"", digest::name))
            }
            ("digest-size", KeyFamily::Ec) => {
                ParamValue::Int(self.hash.map_or(0, Hash::len) as i64)
            }
            ("pad-mode", KeyFamily::Rsa) => to_param(&PADDINGS, self.padding)?,
            ("saltlen", KeyFamily::Rsa) => match self.salt {
                PssSaltLength::Bytes(bytes) => ParamValue::Int(bytes as i64),
                other => to_param(&SALTS, other)?,
            },
            ("mgf1-digest", KeyFamily::Rsa) => {
                ParamValue::Text(self.mgf.or(self.hash).map_or(c"", digest::name))
            }
            _ => return None,
        })
    }

    /// How the signature is named in a certificate.
    fn scheme(&self) -> Option<SignatureScheme> {
        let key = self.key.as_ref()?;
        Some(match (key.family(), self.padding) {
            (KeyFamily::Ed25519, _) => SignatureScheme::Ed25519,
            (KeyFamily::MlDsa(set), _) => SignatureScheme::MlDsa(set),
            (KeyFamily::Ec, _) => SignatureScheme::Ecdsa(self.hash?),
            (KeyFamily::Rsa, Padding::Pkcs1) => SignatureScheme::RsaPkcs(self.hash?),
            (KeyFamily::Rsa, Padding::Pss) => {
                let (hash, mgf) = (self.hash?, self.mgf.or(self.hash)?);
                SignatureScheme::RsaPss { hash, mgf, salt_bytes: self.salt_bytes(key, hash) }
            }
            (KeyFamily::Rsa, Padding::None) => return None,
        })
    }

    /// How long the salt of a new signature is.
    fn salt_bytes(&self, key: &Key, hash: Hash) -> usize {
        let most = salt_bytes_max(key, hash);
        match self.salt {
            PssSaltLength::Bytes(bytes) => bytes,
            PssSaltLength::Digest => hash.len(),
            PssSaltLength::Max | PssSaltLength::Auto => most,
            PssSaltLength::AutoDigestMax => most.min(hash.len()),
        }
    }

    /// The longest signature in bytes.
    pub(crate) fn signature_bytes_max(&self) -> Result<usize> {
        Ok(self.key()?.signature_bytes_max())
    }

    /// Takes a piece of the data.
    pub(crate) fn update(&mut self, data: &[u8]) -> Result<()> {
        if self.is_ml_dsa() {
            self.ml_dsa.message.extend_from_slice(data);
            return Ok(());
        }
        self.hasher
            .as_mut()
            .ok_or("cannot add data: call EVP_DigestSignInit or EVP_DigestVerifyInit first")?
            .update(data);
        self.copy.update(data);
        Ok(())
    }

    /// The digest of the data that has come.
    fn digest(&self) -> Result<Vec<u8>> {
        // The caller may ask for the signature again.
        Ok(self.hasher.clone().ok_or("cannot finish: the digest was not initialised")?.finish())
    }

    /// The signature over the data that has come.
    pub(crate) fn finish(&self) -> Result<Vec<u8>> {
        if self.is_ml_dsa() {
            return self.sign(&self.ml_dsa.message);
        }
        self.sign_message(&self.digest()?, self.copy.message())
    }

    /// Whether the parameter `signature` is an ML-DSA signature over the data that has come.
    pub(crate) fn finish_verify_message(&self) -> Result<bool> {
        self.verify(&self.ml_dsa.message, &self.ml_dsa.signature)
    }

    /// Whether a signature is one over the data that has come.
    pub(crate) fn finish_verify(&self, signature: &[u8]) -> Result<bool> {
        self.verify(&self.digest()?, signature)
    }

    /// The signature of a digest, or of data if there is no digest.
    pub(crate) fn sign(&self, data: &[u8]) -> Result<Vec<u8>> {
        self.sign_message(data, None)
    }

    /// If `message` is given, `data` is its digest, and the HSM gets the message.
    fn sign_message(&self, data: &[u8], message: Option<&[u8]>) -> Result<Vec<u8>> {
        let key = self.key()?;
        if self.is_ml_dsa() {
            return self.ml_dsa.sign(key, data);
        }
        let row = self.mechanism(key, data)?;
        let parameter = match (row.kind, self.hash) {
            (MechanismKind::RsaPss, Some(hash)) => Some(Parameter::Pss(PssParameter {
                hash: hash.mechanism(),
                mgf: self.mgf.unwrap_or(hash).mgf().ok_or(UNKNOWN)?,
                salt_length: self.salt_bytes(key, hash) as u64,
            })),
            _ => None,
        };
        let signature = Hsm.sign(message::Sign {
            handle: key.private()?,
            mechanism: Some(message::Mechanism { kind: row.number, parameter }),
            data: message.unwrap_or(data).to_vec(),
            prehashed: row.hash.is_some() && message.is_none(),
        })?;
        if key.family() == KeyFamily::Ec {
            return ecdsa_to_der(&signature).map_err(|error| error.to_string().into());
        }
        Ok(signature)
    }

    /// Whether a signature is one over a digest, or over data if there is no digest.
    pub(crate) fn verify(&self, data: &[u8], signature: &[u8]) -> Result<bool> {
        let key = self.key()?;
        if self.is_ml_dsa() {
            return self.ml_dsa.verify(key, data, signature);
        }
        let row = self.mechanism(key, data)?;
        let raw;
        let signature = if key.family() == KeyFamily::Ec {
            let Some(numbers) = ecdsa_from_der(signature, key.bytes()) else { return Ok(false) };
            raw = numbers;
            &raw
        } else {
            signature
        };
        let check = |params: &Params<'_>| {
            let prehashed = row.hash.is_some();
            strongroom_crypto::verify(key.public(), row, params, data, prehashed, signature).is_ok()
        };
        let (MechanismKind::RsaPss, Some(hash)) = (row.kind, self.hash) else {
            return Ok(check(&Params::None));
        };
        let mgf = self.mgf.unwrap_or(hash);
        let with_salt = |salt_length: usize| check(&Params::Pss { hash, mgf, salt_length });
        Ok(match self.salt {
            // The likely ones first.
            PssSaltLength::Auto | PssSaltLength::AutoDigestMax => {
                with_salt(hash.len()) || (0..=salt_bytes_max(key, hash)).rev().any(with_salt)
            }
            _ => with_salt(self.salt_bytes(key, hash)),
        })
    }

    /// The data or digest in an RSA signature; `None` if the signature is wrong.
    pub(crate) fn recover(&self, signature: &[u8]) -> Result<Option<Vec<u8>>> {
        let key = self.key()?;
        let row = match (key.family(), self.padding) {
            (KeyFamily::Rsa, Padding::Pkcs1) => mechanism::find(CKM_RSA_PKCS),
            (KeyFamily::Rsa, Padding::None) => mechanism::find(CKM_RSA_X_509),
            _ => None,
        };
        let row = row.ok_or("only RSA without PSS can recover the data of a signature")?;
        let data = strongroom_crypto::recover(key.public(), row, &Params::None, signature).ok();
        let Some(hash) = self.hash else { return Ok(data) };
        let digest = data.as_deref().and_then(|it| it.strip_prefix(hash.digest_info_prefix()));
        Ok(digest.filter(|it| it.len() == hash.len()).map(<[u8]>::to_vec))
    }

    /// The mechanism for `data`. Checks the data's length.
    fn mechanism(&self, key: &Key, data: &[u8]) -> Result<&'static Mechanism> {
        let (kind, plain) = match (key.family(), self.padding) {
            (KeyFamily::Ed25519, _) if data.len() > DATA_BYTES_MAX => {
                bail!("the HSM signs at most 1 MiB with Ed25519: sign a digest of the data instead")
            }
            (KeyFamily::Ed25519, _) => (MechanismKind::Eddsa, CKM_EDDSA),
            (KeyFamily::MlDsa(_), _) => (MechanismKind::MlDsa, CKM_ML_DSA),
            (KeyFamily::Ec, _) => (MechanismKind::Ecdsa, CKM_ECDSA),
            (KeyFamily::Rsa, Padding::Pkcs1) => (MechanismKind::RsaPkcs, CKM_RSA_PKCS),
            (KeyFamily::Rsa, Padding::None) if self.hash.is_some() => {
                bail!("RSA without padding cannot use a digest: remove it, or set a padding")
            }
            (KeyFamily::Rsa, Padding::None) => (MechanismKind::RsaRaw, CKM_RSA_X_509),
            (KeyFamily::Rsa, Padding::Pss) if self.hash.is_none() => {
                bail!("PSS padding needs a digest: set one, such as sha256")
            }
            (KeyFamily::Rsa, Padding::Pss) => (MechanismKind::RsaPss, CKM_RSA_PKCS_PSS),
        };
        let Some(hash) = self.hash.filter(|_| kind != MechanismKind::Eddsa) else {
            return mechanism::find(plain).ok_or(UNKNOWN.into());
        };
        if data.len() != hash.len() {
            bail!("wrong digest length: expected {} bytes, but got {}", hash.len(), data.len());
        }
        mechanism::hashing(kind, hash, CKF_SIGN).ok_or(UNKNOWN.into())
    }
}

const UNKNOWN: &str = "the HSM does not support this combination of key, padding and digest";

/// RFC 8017, 9.1.1: emLen is at least hLen + sLen + 2, of a modulus less one bit.
fn salt_bytes_max(key: &Key, hash: Hash) -> usize {
    let encoded = (key.public().size_bits() as usize - 1).div_ceil(8);
    encoded.saturating_sub(hash.len() + 2)
}

#[cfg(test)]
mod tests {
    use strongroom_crypto::{Curve, generate_ec, generate_rsa};

    use super::*;
    use crate::abi::param::tests::with_given;

    /// A key whose private part is nowhere: enough for all that happens here.
    fn key(of: &strongroom_crypto::Key) -> Arc<Key> {
        Arc::new(Key::new(&of.to_spki().unwrap(), Some(7)).unwrap())
    }

    fn verifying(
        key: Arc<Key>,
        parameters: &[(&'static CStr, ParamValue<'_>)],
    ) -> SignatureOperation {
        let mut signing = SignatureOperation::new((3, 0));
        with_given(parameters, |given| {
            signing.begin_data(Some(key), true, Some("SHA2-256"), given)
        })
        .unwrap();
        signing.update(b"some ").unwrap();
        signing.update(b"data").unwrap();
        signing
    }

    #[test]
    fn an_ecdsa_signature_is_checked_in_openssls_form() {
        let private = generate_ec(Curve::P256).unwrap();
        let row = mechanism::find(CKM_ECDSA_SHA256).unwrap();
        let raw = strongroom_crypto::sign(&private, row, &Params::None, b"some data", false);
        let der = ecdsa_to_der(&raw.unwrap()).unwrap();
        let signing = verifying(key(&private), &[]);
        assert_eq!(signing.finish_verify(&der), Ok(true));
        assert_eq!(signing.finish_verify(&der[..der.len() - 1]), Ok(false));
        assert!(der.len() <= signing.signature_bytes_max().unwrap());
    }

    #[test]
    fn a_pss_signature_with_any_salt_is_found_where_the_salt_is_left_open() {
        let private = generate_rsa(2048, &[1, 0, 1]).unwrap();
        let row = mechanism::find(CKM_SHA256_RSA_PKCS_PSS).unwrap();
        let hash = Hash::Sha256;
        let salt = |name| [(c"pad-mode", ParamValue::Text(c"pss")), (c"saltlen", name)];
        for salt_length in [0, 32, 222] {
            let params = Params::Pss { hash, mgf: hash, salt_length };
            let signature =
                strongroom_crypto::sign(&private, row, &params, b"some data", false).unwrap();
            let auto = verifying(key(&private), &salt(ParamValue::Text(c"auto")));
            assert_eq!(auto.finish_verify(&signature), Ok(true), "{salt_length}");
            let exact = verifying(key(&private), &salt(ParamValue::Int(32)));
            assert_eq!(exact.finish_verify(&signature), Ok(salt_length == 32));
        }
    }

    #[test]
    fn parameters_that_contradict_one_another_are_refused() {
        let private = key(&generate_rsa(2048, &[1, 0, 1]).unwrap());
        let refused = |parameters: &[(&'static CStr, ParamValue<'_>)]| {
            let mut signing = SignatureOperation::new((3, 0));
            let key = Some(Arc::clone(&private));
            with_given(parameters, |given| signing.begin(key, false, given)).is_err()
        };
        assert!(refused(&[(c"saltlen", ParamValue::Int(32))]));
        assert!(refused(&[(c"pad-mode", ParamValue::Int(4))]), "OAEP signs nothing");
        assert!(refused(&[(c"digest", ParamValue::Text(c"MD5"))]));
        assert!(!refused(&[
            (c"pad-mode", ParamValue::Int(6)),
            (c"saltlen", ParamValue::Text(c"-1"))
        ]));
        let public = Arc::new(private.copy(false).unwrap());
        let mut signing = SignatureOperation::new((3, 0));
        assert!(signing.begin(Some(public), false, InputParams::nothing()).is_err());
    }

    #[test]
    fn the_salt_is_as_long_as_the_openssl_that_runs_makes_it() {
        let key = key(&generate_rsa(2048, &[1, 0, 1]).unwrap());
        let salt_bytes = |openssl| SignatureOperation::new(openssl).salt_bytes(&key, Hash::Sha256);
        assert_eq!(salt_bytes((3, 0)), 222);
        assert_eq!(salt_bytes((3, 1)), 32);
        assert_eq!(salt_bytes((4, 0)), 32);
    }
}
