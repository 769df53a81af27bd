//! RSA decryption by the HSM, and encryption here.
//!
//! The HSM does not tell whether a PKCS#1 v1.5 padding was right: a wrong one gives a message that is made up
//! (Bleichenbacher, 1998). The TLS code here must not tell either.

use std::ffi::CStr;
use std::sync::Arc;

use cryptoki_sys::*;
use strongroom_client::Call as _;
use strongroom_crypto::constant_time::{PREMASTER_BYTES, tls_premaster};
use strongroom_crypto::mechanism;
use strongroom_crypto::{Hash, Params};
use strongroom_wire::message::{Decrypt, Mechanism, OaepParameter, Parameter};

use crate::abi::param::{InputParams, ParamValue};
use crate::choices::{named, to_param};
use crate::digest;
use crate::error::{Result, bail};
use crate::hsm::Hsm;
use crate::key::{Key, KeyFamily};

/// How RSA pads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Padding {
    Pkcs1,
    None,
    Oaep,
    /// PKCS#1 v1.5 around the premaster secret of TLS 1.2 and older.
    Tls,
}

/// Each padding by the number and the name that OpenSSL gives it.
const PADDINGS: [(Padding, i64, &CStr); 4] = [
    (Padding::Pkcs1, 1, c"pkcs1"),
    (Padding::None, 3, c"none"),
    (Padding::Oaep, 4, c"oaep"),
    (Padding::Tls, 7, c"tls"),
];

/// A decryption or encryption.
#[derive(Clone)]
pub(crate) struct Cipher {
    key: Option<Arc<Key>>,
    padding: Padding,
    hash: Hash,
    mgf: Option<Hash>,
    label: Vec<u8>,
    /// The versions of TLS that a premaster secret may begin with: the one that the client offered, and, for old
    /// clients, the one that was agreed on.
    versions: [u16; 2],
}

impl Cipher {
    /// Starts without a key.
    pub(crate) fn new() -> Self {
        Self {
            key: None,
            padding: Padding::Pkcs1,
            hash: Hash::Sha1,
            mgf: None,
            label: Vec::new(),
            versions: [0; 2],
        }
    }

    pub(crate) fn begin(
        &mut self,
        key: Option<Arc<Key>>,
        decrypts: bool,
        given: InputParams<'_>,
    ) -> Result<()> {
        self.key = key.or(self.key.take());
        let key = self.key()?;
        if key.family() != KeyFamily::Rsa {
            bail!("encryption and decryption need an RSA key");
        }
        if decrypts && !key.has_private() {
            bail!("cannot decrypt with a public key: give the private key");
        }
        self.set(given)
    }

    fn key(&self) -> Result<&Arc<Key>> {
        self.key.as_ref().ok_or("no key is set: initialise the operation with a key first".into())
    }

    /// Takes parameters.
    pub(crate) fn set(&mut self, given: InputParams<'_>) -> Result<()> {
        if given.has(c"pad-mode") {
            self.padding = named(&PADDINGS, given, c"pad-mode")
                .ok_or("unsupported RSA encryption padding: expected pkcs1, oaep or none")?;
        }
        if let Some(name) = given.text(c"digest") {
            self.hash = digest::known(name)?;
        }
        if let Some(name) = given.text(c"mgf1-digest") {
            self.mgf = Some(digest::known(name)?);
        }
        if let Some(label) = given.octets(c"oaep-label") {
            self.label = label.to_vec();
        }
        for (version, name) in
            self.versions.iter_mut().zip([c"tls-client-version", c"tls-negotiated-version"])
        {
            *version = given.int(name).map_or(*version, |number| number as u16);
        }
        Ok(())
    }

    /// A parameter's value.
    pub(crate) fn parameter(&self, name: &CStr) -> Option<ParamValue<'_>> {
        Some(match name.to_bytes() {
            b"pad-mode" => to_param(&PADDINGS, self.padding)?,
            b"digest" => ParamValue::Text(digest::name(self.hash)),
            b"mgf1-digest" => ParamValue::Text(digest::name(self.mgf.unwrap_or(self.hash))),
            b"oaep-label" => ParamValue::Octets((&self.label[..]).into()),
            b"tls-client-version" => ParamValue::Int(self.versions[0].into()),
            b"tls-negotiated-version" => ParamValue::Int(self.versions[1].into()),
            _ => return None,
        })
    }

    /// The longest answer in bytes.
    pub(crate) fn bytes_max(&self) -> Result<usize> {
        let key = self.key()?;
        Ok(if self.padding == Padding::Tls { PREMASTER_BYTES } else { key.bytes() })
    }

    fn kind(&self) -> u64 {
        match self.padding {
            Padding::Pkcs1 | Padding::Tls => CKM_RSA_PKCS,
            Padding::None => CKM_RSA_X_509,
            Padding::Oaep => CKM_RSA_PKCS_OAEP,
        }
    }

    /// The plaintext.
    pub(crate) fn decrypt(&self, data: &[u8]) -> Result<Vec<u8>> {
        let handle = self.key()?.private()?;
        let mut parameter = None;
        if self.padding == Padding::Oaep {
            let mgf =
                self.mgf.unwrap_or(self.hash).mgf().ok_or("the MGF1 digest is not supported")?;
            let (hash, label) = (self.hash.mechanism(), self.label.clone());
            parameter = Some(Parameter::Oaep(OaepParameter { hash, mgf, label }));
        }
        let mechanism = Some(Mechanism { kind: self.kind(), parameter });
        let mut plaintext = Hsm.decrypt(Decrypt { handle, mechanism, data: data.to_vec() })?;
        if self.padding == Padding::Tls {
            return Ok(tls_premaster(&plaintext, self.versions)?.into_plain());
        }
        Ok(std::mem::take(&mut *plaintext))
    }

    /// The ciphertext for the key's owner.
    pub(crate) fn encrypt(&self, data: &[u8]) -> Result<Vec<u8>> {
        let row = mechanism::find(self.kind())
            .ok_or("this RSA padding is not supported for encryption")?;
        let (hash, mgf) = (self.hash, self.mgf.unwrap_or(self.hash));
        let params = match self.padding {
            Padding::Oaep => Params::Oaep { hash, mgf, label: &self.label },
            _ => Params::None,
        };
        Ok(strongroom_crypto::encrypt(self.key()?.public(), row, &params, data)?)
    }
}
