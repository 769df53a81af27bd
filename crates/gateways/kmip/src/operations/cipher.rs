//! Encrypt and Decrypt. The gateway only pads; the HSM encrypts.

use cryptoki_sys::*;
use strongroom_client::Call as _;
use strongroom_crypto::constant_time::unpadded_length;
use strongroom_gateway::random;
use strongroom_wire::message::{Encrypt, GcmParameter, Mechanism, Parameter};

use super::parameters::CryptographicParameters;
use super::{OperationContext, lifecycle, response};
use crate::error::{Result, bail, invalid_ciphertext};
use crate::objects::{FIRST_KEY, ManagedObject};
use crate::protocol::enums::{BlockCipherMode, CryptographicAlgorithm, PaddingMethod, usage};
use crate::protocol::{Item, tag};

const GCM_TAG_BYTES: std::ops::RangeInclusive<usize> = 12..=16;

/// A symmetric cipher in one mode.
struct CipherSpec {
    /// CKM_…
    mechanism: u64,
    mode: BlockCipherMode,
    block_bytes: usize,
    is_padded: bool,
}

impl CipherSpec {
    /// `None` for RSA.
    fn of(key: &ManagedObject, parameters: &CryptographicParameters<'_>) -> Result<Option<Self>> {
        use {BlockCipherMode::*, CryptographicAlgorithm::*};
        let algorithm = key.algorithm()?;
        if parameters.algorithm()?.is_some_and(|named| named != algorithm) {
            bail!(
                InvalidField,
                "the parameters name another algorithm than the key's, {algorithm:?}"
            );
        }
        let (mechanism, mode, block_bytes) = match (algorithm, parameters.mode()?) {
            (Rsa, _) => return Ok(None),
            (Aes, Some(Ecb)) => (CKM_AES_ECB, Ecb, 16),
            (Aes, Some(Cbc)) => (CKM_AES_CBC, Cbc, 16),
            (Aes, Some(Ctr)) => (CKM_AES_CTR, Ctr, 16),
            (Aes, Some(Gcm)) => (CKM_AES_GCM, Gcm, 16),
            (TripleDes, Some(Ecb)) => (CKM_DES3_ECB, Ecb, 8),
            (TripleDes, Some(Cbc)) => (CKM_DES3_CBC, Cbc, 8),
            _ => bail!(
                InvalidField,
                "the Cryptographic Parameters must name a Block Cipher Mode: GCM, CBC, CTR or ECB for AES, CBC or ECB for 3DES"
            ),
        };
        let is_padded = match parameters.padding()? {
            None | Some(PaddingMethod::None) => false,
            Some(PaddingMethod::Pkcs5) => matches!(mode, Ecb | Cbc),
            Some(other) => bail!(
                InvalidField,
                "a block cipher's Padding Method must be PKCS5 or None, not {other:?}"
            ),
        };
        Ok(Some(Self { mechanism, mode, block_bytes, is_padded }))
    }

    fn mechanism(
        &self,
        context: &OperationContext<'_>,
        iv: &[u8],
        tag_bytes: usize,
    ) -> Result<Mechanism> {
        let aad = context
            .payload
            .bytes(tag::AUTHENTICATED_ENCRYPTION_ADDITIONAL_DATA)?
            .unwrap_or_default()
            .to_vec();
        let parameter = match self.mode {
            BlockCipherMode::Gcm if !GCM_TAG_BYTES.contains(&tag_bytes) => {
                bail!(InvalidField, "a GCM tag must have 12 to 16 bytes, not {tag_bytes}")
            }
            BlockCipherMode::Gcm => Some(Parameter::Gcm(GcmParameter {
                iv: iv.to_vec(),
                aad,
                tag_bits: 8 * tag_bytes as u32,
            })),
            mode if !aad.is_empty() => {
                bail!(InvalidField, "{mode:?} authenticates no additional data: use GCM")
            }
            BlockCipherMode::Ecb => None,
            _ => Some(Parameter::Iv(iv.to_vec())),
        };
        Ok(Mechanism { kind: self.mechanism, parameter })
    }

    fn pad(&self, data: &mut Vec<u8>) {
        if self.is_padded {
            let count = self.block_bytes - data.len() % self.block_bytes;
            data.resize(data.len() + count, count as u8);
        }
    }

    fn unpad(&self, data: &mut Vec<u8>) -> Result<()> {
        if self.is_padded {
            let length = unpadded_length(data, self.block_bytes as u8);
            data.truncate(length.ok_or_else(invalid_ciphertext)?);
        }
        Ok(())
    }
}

/// Without an IV of the client's, the response has one.
pub(super) fn encrypt(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    let (key, plaintext) = (context.object()?, context.data()?);
    key.check_use(usage::ENCRYPT)?;
    let (parameters, handle) =
        (CryptographicParameters::of(context.payload, Some(&key))?, key.handle(FIRST_KEY)?);
    let fields = match CipherSpec::of(&key, &parameters)? {
        Some(cipher) => encrypt_symmetric(context, handle, &cipher, &parameters)?,
        None => vec![tag::DATA.bytes(context.store.attempt.encrypt(
            handle,
            parameters.rsa_encryption()?,
            plaintext,
        )?)],
    };
    lifecycle::charge(context, &key, plaintext.len())?;
    Ok(response(&key, fields))
}

fn encrypt_symmetric(
    context: &OperationContext<'_>,
    handle: u64,
    cipher: &CipherSpec,
    parameters: &CryptographicParameters<'_>,
) -> Result<Vec<Item>> {
    // IV Length is not read: clients disagree about its unit.
    let given = given_iv(context)?;
    let mut own_iv = match (cipher.mode, given, parameters.0.boolean(tag::RANDOM_IV)?) {
        (BlockCipherMode::Ecb, ..) | (_, Some(_), _) => Vec::new(),
        (_, None, Some(false)) => {
            bail!(InvalidMessage, "this mode needs an IV: give one, or set Random IV")
        }
        // The HSM makes it.
        (BlockCipherMode::Gcm, ..) => Vec::new(),
        _ => random::<16>()?[..cipher.block_bytes].to_vec(),
    };
    let tag_bytes = parameters.0.count(tag::TAG_LENGTH)?.unwrap_or(*GCM_TAG_BYTES.end());
    let mechanism = Some(cipher.mechanism(context, given.unwrap_or(&own_iv), tag_bytes)?);
    let mut data = context.data()?.to_vec();
    cipher.pad(&mut data);
    let mut reply = context.store.attempt.hsm().encrypt(Encrypt { handle, mechanism, data })?;
    if !reply.iv.is_empty() {
        // Where the HSM takes no IV, it reads zeros as a request for one.
        if given.is_some() {
            bail!(
                InvalidField,
                "this key takes no GCM IV from a client: leave it out, and read it from the response"
            );
        }
        own_iv = reply.iv;
    }
    // Before version 1.4 the tag has no field, and follows the data.
    let has_tag_field = cipher.mode == BlockCipherMode::Gcm && context.minor >= 4;
    let tag =
        has_tag_field.then(|| reply.data.split_off(reply.data.len().saturating_sub(tag_bytes)));
    let iv = (!own_iv.is_empty()).then(|| tag::IV_COUNTER_NONCE.bytes(own_iv));
    Ok([
        Some(tag::DATA.bytes(reply.data)),
        iv,
        tag.map(|tag| tag::AUTHENTICATED_ENCRYPTION_TAG.bytes(tag)),
    ]
    .into_iter()
    .flatten()
    .collect())
}

pub(super) fn decrypt(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    let (key, data) = (context.object()?, context.data()?);
    key.check_use(usage::DECRYPT)?;
    let (parameters, handle) =
        (CryptographicParameters::of(context.payload, Some(&key))?, key.handle(FIRST_KEY)?);
    let attempt = context.store.attempt;
    let Some(cipher) = CipherSpec::of(&key, &parameters)? else {
        return Ok(response(
            &key,
            [tag::DATA.bytes(attempt.decrypt(handle, parameters.rsa_encryption()?, data)?)],
        ));
    };
    let iv = given_iv(context)?;
    if iv.is_none() && cipher.mode != BlockCipherMode::Ecb {
        bail!(InvalidMessage, "this mode needs the IV with which the data was encrypted");
    }
    let tag = context.payload.bytes(tag::AUTHENTICATED_ENCRYPTION_TAG)?.unwrap_or_default();
    let tag_bytes = parameters
        .0
        .count(tag::TAG_LENGTH)?
        .or(Some(tag.len()).filter(|length| *length > 0))
        .unwrap_or(*GCM_TAG_BYTES.end());
    if !tag.is_empty() && (cipher.mode != BlockCipherMode::Gcm || tag.len() != tag_bytes) {
        bail!(InvalidField, "a tag needs the mode GCM, and must be as long as Tag Length says");
    }
    let mechanism = cipher.mechanism(context, iv.unwrap_or_default(), tag_bytes)?;
    let mut plaintext = attempt.decrypt(handle, mechanism, &[data, tag].concat())?;
    cipher.unpad(&mut plaintext)?;
    Ok(response(&key, [tag::DATA.bytes(plaintext)]))
}

fn given_iv<'a>(context: &OperationContext<'a>) -> Result<Option<&'a [u8]>> {
    Ok(context.payload.bytes(tag::IV_COUNTER_NONCE)?.filter(|iv| !iv.is_empty()))
}
