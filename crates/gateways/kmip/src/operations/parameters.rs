//! Cryptographic Parameters: the request's, or else the key's.

use cryptoki_sys::*;
use strongroom_crypto::Hash;
use strongroom_wire::message::{Mechanism, OaepParameter, Parameter};

use crate::error::{Result, bail};
use crate::objects::ManagedObject;
use crate::objects::attributes::PARAMETERS;
use crate::objects::material::plain;
use crate::protocol::Value;
use crate::protocol::enums::{BlockCipherMode, CryptographicAlgorithm, HASHES, PaddingMethod};
use crate::protocol::tag::*;

static NONE: Value = Value::Structure(Vec::new());
const MGF1: u32 = 1;

pub(super) struct CryptographicParameters<'a>(pub(super) &'a Value);

impl<'a> CryptographicParameters<'a> {
    pub(super) fn of(request: &'a Value, key: Option<&'a ManagedObject>) -> Result<Self> {
        let given = request
            .structure(CRYPTOGRAPHIC_PARAMETERS)?
            .or(key.and_then(|key| key.attributes.get(PARAMETERS)))
            .unwrap_or(&NONE);
        given.allow_only(&[
            BLOCK_CIPHER_MODE,
            PADDING_METHOD,
            HASHING_ALGORITHM,
            KEY_ROLE_TYPE,
            DIGITAL_SIGNATURE_ALGORITHM,
            CRYPTOGRAPHIC_ALGORITHM,
            RANDOM_IV,
            IV_LENGTH,
            TAG_LENGTH,
            SALT_LENGTH,
            MASK_GENERATOR,
            MASK_GENERATOR_HASHING_ALGORITHM,
            P_SOURCE,
        ])?;
        Ok(Self(given))
    }

    pub(super) fn algorithm(&self) -> Result<Option<CryptographicAlgorithm>> {
        self.0.enumeration(CRYPTOGRAPHIC_ALGORITHM)?.map(CryptographicAlgorithm::of).transpose()
    }

    pub(super) fn mode(&self) -> Result<Option<BlockCipherMode>> {
        self.0.enumeration(BLOCK_CIPHER_MODE)?.map(BlockCipherMode::of).transpose()
    }

    pub(super) fn padding(&self) -> Result<Option<PaddingMethod>> {
        self.0.enumeration(PADDING_METHOD)?.map(PaddingMethod::of).transpose()
    }

    /// The hash in the field `tag`.
    pub(super) fn hash(&self, tag: Tag) -> Result<Option<Hash>> {
        let Some(number) = self.0.enumeration(tag)? else { return Ok(None) };
        match HASHES.iter().find(|(known, _)| *known == number) {
            Some((_, hash)) => Ok(Some(*hash)),
            None => {
                bail!(InvalidField, "{tag} {number:#x} is not supported: use SHA-1, SHA-2 or SHA-3")
            }
        }
    }

    /// CKG_MGF1_…. Before version 1.4 there is no field for its hash, and clients mean the message's.
    pub(super) fn mask_generator(&self, hash: Hash) -> Result<u64> {
        let is_mgf1 = self.0.enumeration(MASK_GENERATOR)?.is_none_or(|it| it == MGF1);
        match self.hash(MASK_GENERATOR_HASHING_ALGORITHM)?.unwrap_or(hash).mgf() {
            Some(number) if is_mgf1 => Ok(number),
            _ => bail!(
                InvalidField,
                "the mask generator must be MGF1, with a hash that is not truncated"
            ),
        }
    }

    pub(super) fn rsa_encryption(&self) -> Result<Mechanism> {
        match self.padding()? {
            Some(PaddingMethod::Pkcs1V15) => Ok(plain(CKM_RSA_PKCS)),
            Some(PaddingMethod::Oaep) => {
                let hash = self.hash(HASHING_ALGORITHM)?.unwrap_or(Hash::Sha1);
                let label = self.0.bytes(P_SOURCE)?.unwrap_or_default().to_vec();
                let oaep = OaepParameter {
                    hash: hash.mechanism(),
                    mgf: self.mask_generator(hash)?,
                    label,
                };
                Ok(Mechanism { kind: CKM_RSA_PKCS_OAEP, parameter: Some(Parameter::Oaep(oaep)) })
            }
            _ => bail!(InvalidField, "RSA encryption needs the Padding Method OAEP or PKCS1 v1.5"),
        }
    }
}
