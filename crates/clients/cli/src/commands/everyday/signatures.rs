//! Signs and verifies files. Signatures have the forms that OpenSSL reads and writes.

use std::path::Path;

use cryptoki_sys::*;
use strongroom_client::Call as _;
use strongroom_crypto::mechanism::CKM_CLOUDHSM_EXT_MU_ML_DSA;
use strongroom_crypto::{Curve, Hash, Key, MlDsaMuHasher};
use strongroom_pki::{ecdsa_from_der, ecdsa_to_der};
use strongroom_wire::limits::DATA_BYTES_MAX;
use strongroom_wire::message::{KeyInfo, Sign, Verify};

use super::{SessionResult, UserSession};
use crate::commands::files;
use crate::commands::whole_key::WholeKey;
use crate::commands::wrapping::plain;
use crate::error::{Error, Result, bail, usage};
use crate::key::KeyAttributes;
use crate::key_file::PublicKeyParts;

/// Far above any algorithm's.
const SIGNATURE_BYTES_MAX: usize = 64 * 1024;

/// How a key signs.
enum SignatureScheme {
    /// With the length of each of its two numbers.
    Ecdsa(Hash, usize),
    RsaPkcs,
    Ed25519,
    MlDsa(Box<Key>),
}

impl SignatureScheme {
    fn of(key: &KeyAttributes) -> Result<Self> {
        let unsupported = || {
            usage!(
                "this command takes keys of ECDSA, RSA, Ed25519 and ML-DSA, as `key create --for sign` makes"
            )
        };
        Ok(match key.public_part().ok_or_else(unsupported)? {
            PublicKeyParts::Rsa { .. } => Self::RsaPkcs,
            PublicKeyParts::Ec { curve: Curve::P384, point } => {
                Self::Ecdsa(Hash::Sha384, point.len() / 2)
            }
            PublicKeyParts::Ec { curve: Curve::P521, point } => {
                Self::Ecdsa(Hash::Sha512, point.len() / 2)
            }
            PublicKeyParts::Ec { point, .. } => Self::Ecdsa(Hash::Sha256, point.len() / 2),
            PublicKeyParts::Other(spki) => match key.key_type() {
                Some(CKK_ML_DSA) => {
                    Self::MlDsa(Key::from_spki(&spki).map_err(|_| unsupported())?.into())
                }
                Some(CKK_EC | CKK_EC_EDWARDS) => Self::Ed25519,
                _ => return Err(unsupported()),
            },
        })
    }

    /// The mechanism, and what the HSM gets of the file. The last says whether that is a digest.
    fn input(&self, file: &Path) -> Result<(u64, Vec<u8>, bool)> {
        Ok(match self {
            Self::Ecdsa(hash, _) => (CKM_ECDSA, files::digest(file, *hash)?, false),
            Self::RsaPkcs => (CKM_SHA256_RSA_PKCS, files::digest(file, Hash::Sha256)?, true),
            Self::Ed25519 => {
                let too_long = "Ed25519 signs the whole file, and an HSM takes 1 MiB. Sign a checksum file, or use a key of \
                                another algorithm";
                (CKM_EDDSA, files::at_most(file, DATA_BYTES_MAX, too_long)?, false)
            }
            Self::MlDsa(key) => {
                let mut hasher = MlDsaMuHasher::new(key, &[]).map_err(|error| usage!("{error}"))?;
                files::for_each_block(file, |block| hasher.update(block))?;
                (CKM_CLOUDHSM_EXT_MU_ML_DSA, hasher.finish(), false)
            }
        })
    }

    /// OpenSSL's name of the digest; `None` for an algorithm that takes the file itself.
    fn digest_name(&self) -> Option<&'static str> {
        match self {
            Self::Ecdsa(Hash::Sha384, _) => Some("sha384"),
            Self::Ecdsa(Hash::Sha512, _) => Some("sha512"),
            Self::Ecdsa(..) | Self::RsaPkcs => Some("sha256"),
            Self::Ed25519 | Self::MlDsa(_) => None,
        }
    }
}

impl UserSession {
    /// Returns a file's signature, and the name of its digest for `openssl dgst`, if it has one.
    ///
    /// # Errors
    /// If the file can't be read, or the key does not sign.
    pub fn sign(
        &mut self,
        handle: u64,
        file: &Path,
    ) -> SessionResult<(Vec<u8>, Option<&'static str>)> {
        let key = self.session.read_all(handle)?;
        let scheme = SignatureScheme::of(&key)?;
        require(&key, CKA_SIGN, "sign")?;
        let (kind, data, prehashed) = scheme.input(file)?;
        let request = Sign { handle, mechanism: Some(plain(kind)), data, prehashed };
        // A request needs a majority, which other keys sign without.
        let signature = match self.session.key_info(KeyInfo { handle })?.access {
            Some(access) if access.use_quorum > 1 => {
                self.requested(None, |session| session.sign(request))?
            }
            _ => self.session.sign(request)?,
        };
        let signature = match scheme {
            SignatureScheme::Ecdsa(..) => {
                ecdsa_to_der(&signature).map_err(|_| Error::UnexpectedReply("Sign"))?
            }
            _ => signature,
        };
        Ok((signature, scheme.digest_name()))
    }

    /// Whether any version of the key has signed this file.
    ///
    /// # Errors
    /// If a file can't be read, or the key does not verify.
    pub fn verify(&mut self, handle: u64, file: &Path, signature: &Path) -> SessionResult<bool> {
        let signature = files::at_most(
            signature,
            SIGNATURE_BYTES_MAX,
            "this is no signature: give the file first, and then its signature",
        )?;
        let newest = self.session.read_all(handle)?;
        let scheme = SignatureScheme::of(&newest)?;
        let signature = match scheme {
            SignatureScheme::Ecdsa(_, bytes) => ecdsa_from_der(&signature, bytes),
            _ => Some(signature),
        };
        let mut input = scheme.input(file)?;
        let Some(signature) = signature else { return Ok(false) };
        let versions = WholeKey::required(&mut self.session, handle)?.public_keys();
        if versions.is_empty() {
            return Err(usage!(
                "this key has no public key in the cluster: verify with `openssl` and `key public`"
            )
            .into());
        }
        for (place, version) in versions.iter().enumerate() {
            let key = self.session.read_all(version.handle)?;
            require(&key, CKA_VERIFY, "verify")?;
            // Its input depends on the public key.
            if let (1.., scheme @ SignatureScheme::MlDsa(_)) = (place, SignatureScheme::of(&key)?) {
                input = scheme.input(file)?;
            }
            let ((kind, data, prehashed), signature) = (input.clone(), signature.clone());
            let mechanism = Some(plain(kind));
            match self.session.verify(Verify {
                handle: version.handle,
                mechanism,
                data,
                prehashed,
                signature,
            }) {
                Err(Error::Hsm {
                    ckr: CKR_SIGNATURE_INVALID | CKR_SIGNATURE_LEN_RANGE, ..
                }) => {}
                result => return Ok(result.map(|()| true)?),
            }
        }
        Ok(false)
    }
}

fn require(key: &KeyAttributes, flag: u64, name: &str) -> Result<()> {
    if key.value(flag) != Some(&[1]) {
        bail!(
            "{:?} can't {name}, because its attribute `{name}` is not true. `key create --for sign` makes a key that can",
            key.label()
        );
    }
    Ok(())
}
