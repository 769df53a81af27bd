//! AES-GCM: the HSM encrypts or decrypts a message as a whole.
//!
//! A program gives OpenSSL's other ciphers their key as bytes, and the HSM's key has none to be given. So the
//! parameter `cloudhsm-key` names it, by a `pkcs11:` URI or by its number.

use std::ffi::CStr;

use cryptoki_sys::CKM_AES_GCM;
use strongroom_client::Call as _;
use strongroom_wire::message::{Decrypt, Encrypt, GcmParameter, Mechanism, Parameter};

use crate::abi::param::{InputParams, ParamValue};
use crate::error::{Result, bail, unexpected_reply};
use crate::hsm::{self, Hsm};
use crate::objects;
use crate::uri::Uri;

/// The tag that an encryption makes, in bytes.
const TAG_BYTES: usize = 16;

/// An encryption or decryption.
#[derive(Clone, Default)]
pub(crate) struct Gcm {
    key: Option<u64>,
    decrypts: bool,
    /// The caller's IV, or the one that the HSM generated.
    iv: Vec<u8>,
    aad: Vec<u8>,
    tag: Vec<u8>,
    /// Whether the message was given.
    done: bool,
}

impl Gcm {
    /// Begins a message; with the key of the one before if no other is named.
    pub(crate) fn begin(
        &mut self,
        decrypts: bool,
        key: &[u8],
        iv: &[u8],
        given: InputParams<'_>,
    ) -> Result<()> {
        if !key.is_empty() {
            bail!(
                "cannot use raw key bytes: select a key in the HSM with the parameter cloudhsm-key"
            );
        }
        *self = Self { key: self.key, decrypts, iv: iv.to_vec(), ..Self::default() };
        self.set(given)
    }

    /// Takes parameters.
    pub(crate) fn set(&mut self, given: InputParams<'_>) -> Result<()> {
        if let Some(name) = given.text(c"cloudhsm-key") {
            self.key = Some(named(name)?);
        }
        // Without bytes it only says how long the tag will be.
        if let Some(tag) = given.octets(c"tag").filter(|tag| !tag.is_empty()) {
            self.tag = tag.to_vec();
        }
        Ok(())
    }

    /// A parameter's value.
    pub(crate) fn parameter(&self, name: &CStr) -> Option<ParamValue<'_>> {
        match name.to_bytes() {
            b"iv" | b"updated-iv" => Some(ParamValue::Octets((&self.iv[..]).into())),
            b"tag" => Some(ParamValue::Octets((&self.tag[..]).into())),
            _ => Self::constant(name),
        }
    }

    /// The parameters that all messages share.
    pub(crate) fn constant(name: &CStr) -> Option<ParamValue<'static>> {
        Some(ParamValue::Int(match name.to_bytes() {
            // EVP_CIPH_GCM_MODE.
            b"mode" => 6,
            // The longest key's length, since the key is not known yet.
            b"keylen" => 32,
            b"ivlen" => 12,
            b"taglen" => TAG_BYTES as i64,
            b"blocksize" | b"aead" | b"custom-iv" => 1,
            _ => return None,
        }))
    }

    /// Takes data that is authenticated and stays as it is.
    pub(crate) fn authenticate(&mut self, data: &[u8]) {
        self.aad.extend_from_slice(data);
    }

    /// The message, encrypted or decrypted.
    pub(crate) fn message(&mut self, data: &[u8]) -> Result<Vec<u8>> {
        if data.is_empty() {
            return Ok(Vec::new());
        }
        if self.done {
            bail!("the HSM's AES-GCM cannot stream: pass the whole message in one update call");
        }
        self.whole(data)
    }

    /// Finishes. An empty message is valid: its tag covers only the associated data.
    pub(crate) fn finish(&mut self) -> Result<()> {
        if self.done { Ok(()) } else { self.whole(&[]).map(drop) }
    }

    fn whole(&mut self, data: &[u8]) -> Result<Vec<u8>> {
        self.done = true;
        if self.decrypts { self.decrypt(data) } else { self.encrypt(data) }
    }

    fn mechanism(&self, tag_bytes: usize) -> Option<Mechanism> {
        let parameter = GcmParameter {
            iv: self.iv.clone(),
            aad: self.aad.clone(),
            tag_bits: 8 * tag_bytes as u32,
        };
        Some(Mechanism { kind: CKM_AES_GCM, parameter: Some(Parameter::Gcm(parameter)) })
    }

    fn key(&self) -> Result<u64> {
        self.key.ok_or("no key is set: select one with the parameter cloudhsm-key".into())
    }

    fn encrypt(&mut self, data: &[u8]) -> Result<Vec<u8>> {
        let handle = self.key()?;
        let mechanism = self.mechanism(TAG_BYTES);
        let reply = Hsm.encrypt(Encrypt { handle, mechanism, data: data.to_vec() })?;
        self.iv = reply.iv;
        let mut sealed = reply.data;
        let length = sealed.len().checked_sub(TAG_BYTES).ok_or_else(unexpected_reply)?;
        self.tag = sealed.split_off(length);
        Ok(sealed)
    }

    fn decrypt(&self, data: &[u8]) -> Result<Vec<u8>> {
        let handle = self.key()?;
        if self.tag.is_empty() {
            bail!("the GCM tag is not set: set it before you pass the ciphertext");
        }

        let mechanism = self.mechanism(self.tag.len());
        let data = [data, &self.tag].concat();
        let mut plaintext = Hsm.decrypt(Decrypt { handle, mechanism, data })?;
        Ok(std::mem::take(&mut *plaintext))
    }
}

/// A key's number as `cloudhsm-cli key list` shows it, or the one key of a URI.
fn named(name: &str) -> Result<u64> {
    if name.starts_with("pkcs11:") {
        let uri = Uri::parse(name)?;
        if let Some(pin) = &uri.pin {
            hsm::log_in_with(pin)?;
        }
        return objects::aes_key(&uri);
    }
    let digits = name.strip_prefix("0x").map(|digits| u64::from_str_radix(digits, 16));
    digits.unwrap_or_else(|| name.parse()).map_err(|_| {
        format!(
            "invalid cloudhsm-key {name}: expected a pkcs11: URI or a key-reference such as 0x1a"
        )
        .into()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::abi::param::tests::with_given;

    #[test]
    fn a_key_is_named_and_not_given() {
        let mut gcm = Gcm::default();
        assert!(gcm.begin(false, &[7; 32], &[], InputParams::nothing()).is_err());
        for (name, key) in [(c"0x1F", Some(31)), (c"31", Some(31)), (c"", None), (c"0xg", None)] {
            let mut gcm = Gcm::default();
            let named =
                with_given(&[(c"cloudhsm-key", ParamValue::Text(name))], |given| gcm.set(given));
            assert_eq!((named.is_ok(), gcm.key), (key.is_some(), key), "{name:?}");
        }
    }
}
