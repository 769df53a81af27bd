//! AES-256-GCM with a separate key for each message (docs/spec/kms.md).
//!
//! Random nonces allow 2^32 messages under one key (SP 800-38D, 8.3): five days at 10,000 a second. So each message
//! gets a key that is derived from a random salt.

use cryptoki_sys::{CKM_AES_GCM, CKR_DATA_LEN_RANGE};
use strongroom_crypto::symmetric::{self, AeadKey, NONCE_BYTES};
use strongroom_crypto::{Error as Crypto, SecretBytes};
use strongroom_wire::message::{
    Data, Mechanism, Outcome, SaltedDecrypt, SaltedEncrypt, SaltedReply,
};

use crate::audit::uses::KeyOperation;
use crate::connection::Connection;
use crate::error::{Error, bail};
use crate::mechanisms::operations::{DECRYPT, ENCRYPT, KeyFunction};

type Nonce = [u8; NONCE_BYTES];

const SALT_BYTES: usize = 16;
const LABEL: &[u8] = b"strongroom message key 1";
/// The answer may carry the plaintext twice, and must fit a frame.
const PLAINTEXT_BYTES_MAX: usize = 64 * 1024;

impl Connection {
    pub(crate) fn salted_encrypt(&mut self, mut request: SaltedEncrypt) -> Result<Outcome, Error> {
        let result = self.salted_encrypt_unrecorded(&mut request);
        self.record(KeyOperation::Encrypt, request.handle, CKM_AES_GCM, result)
    }

    pub(crate) fn salted_decrypt(&mut self, mut request: SaltedDecrypt) -> Result<Outcome, Error> {
        let result = self.salted_decrypt_unrecorded(&mut request);
        self.record(KeyOperation::Decrypt, request.handle, CKM_AES_GCM, result)
    }

    fn salted_encrypt_unrecorded(&mut self, request: &mut SaltedEncrypt) -> Result<Outcome, Error> {
        let random: [u8; SALT_BYTES + NONCE_BYTES] = crate::random()?;
        let (salt, nonce, _) = split(&random)?;
        let key = self.message_key(ENCRYPT, request.handle, salt)?;
        let (plaintext, public_key) = self.plaintext_of(request)?;
        request.aad.extend_from_slice(salt);
        let ciphertext =
            [&random[..], &key.seal(nonce, &request.aad, plaintext.as_bytes())].concat();
        let plaintext = if request.reveal { plaintext.into_plain() } else { Vec::new() };
        Ok(Outcome::Salted(SaltedReply { ciphertext, plaintext, public_key }))
    }

    fn salted_decrypt_unrecorded(&mut self, request: &mut SaltedDecrypt) -> Result<Outcome, Error> {
        let (salt, nonce, sealed) = split(&request.ciphertext)?;
        let key = self.message_key(DECRYPT, request.handle, salt)?;
        request.aad.extend_from_slice(salt);
        Ok(Outcome::Data(Data { data: key.open(nonce, &request.aad, sealed)?.into_plain() }))
    }

    /// The plaintext, and the public key if that is a new private key.
    fn plaintext_of(&self, request: &mut SaltedEncrypt) -> Result<(SecretBytes, Vec<u8>), Error> {
        let random_bytes = request.random_bytes as usize;
        if random_bytes.max(request.data.len()) > PLAINTEXT_BYTES_MAX {
            bail!(CKR_DATA_LEN_RANGE, "the plaintext is longer than 64 KiB");
        }
        if let Some(pair) = request.pair.take() {
            let key = self.generate_unkept_pair(pair)?;
            let private = key.to_pkcs8()?;
            let public = key.to_spki().ok_or(Error::Bug("the private key has no public key"))?;
            return Ok((private, public));
        }
        if random_bytes == 0 {
            return Ok((SecretBytes::new(std::mem::take(&mut request.data)), Vec::new()));
        }
        let mut secret = SecretBytes::zeroed(random_bytes);
        strongroom_crypto::random(secret.as_mut_bytes())?;
        Ok((secret, Vec::new()))
    }

    fn message_key(
        &mut self,
        purpose: KeyFunction,
        handle: u64,
        salt: &[u8],
    ) -> Result<AeadKey, Error> {
        let (_, content) =
            self.key_for(purpose, handle, Some(&Mechanism { kind: CKM_AES_GCM, parameter: None }))?;
        let key = content.key()?;
        if key.size_bits() != 256 {
            return Err(Crypto::KeySize.into());
        }
        Ok(AeadKey::from_secret(&symmetric::derive(
            key.to_stored().as_bytes(),
            &[LABEL, salt].concat(),
        ))?)
    }
}

/// Salt, nonce, and the rest.
fn split(message: &[u8]) -> Result<(&[u8], Nonce, &[u8]), Crypto> {
    let (salt, rest) = message.split_at_checked(SALT_BYTES).ok_or(Crypto::EncryptedDataInvalid)?;
    let (nonce, rest) = rest.split_first_chunk().ok_or(Crypto::EncryptedDataInvalid)?;
    Ok((salt, *nonce, rest))
}
