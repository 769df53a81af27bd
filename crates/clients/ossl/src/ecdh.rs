//! ECDH: the HSM agrees on a secret with somebody's public key, and the program gets the secret.
//!
//! With `X963KDF`, as CMS wants it, the HSM derives the key too, and only that comes out.

use std::ffi::CStr;
use std::sync::Arc;

use cryptoki_sys::*;
use strongroom_client::Call as _;
use strongroom_crypto::Hash;
use strongroom_wire::message::{
    DeriveKey, DestroyObject, EcdhParameter, Mechanism, Parameter, Template,
};

use crate::abi::param::{InputParams, ParamValue};
use crate::digest;
use crate::error::{Result, bail, unexpected_reply};
use crate::hsm::{self, Hsm, flag, number};
use crate::key::{Key, KeyFamily};

/// An agreement.
#[derive(Clone, Default)]
pub(crate) struct KeyAgreement {
    key: Option<Arc<Key>>,
    peer: Option<Arc<Key>>,
    /// Whether a key is derived from the secret (ANSI X9.63), and by which hash.
    derives: bool,
    hash: Option<Hash>,
    /// The derivation's shared info.
    shared: Vec<u8>,
    /// How long the derived key is.
    bytes: usize,
}

impl KeyAgreement {
    pub(crate) fn begin(&mut self, key: Option<Arc<Key>>, given: InputParams<'_>) -> Result<()> {
        self.key = key.or(self.key.take());
        let key = self.key()?;
        if key.family() != KeyFamily::Ec || !key.has_private() {
            bail!("ECDH needs an EC private key");
        }
        self.set(given)
    }

    fn key(&self) -> Result<&Arc<Key>> {
        self.key.as_ref().ok_or("no key is set: initialise the operation with a key first".into())
    }

    /// Takes the other side's public key.
    pub(crate) fn set_peer(&mut self, peer: Option<Arc<Key>>) -> Result<()> {
        let peer = peer.ok_or("the ECDH peer key is empty")?;
        if !peer.matches(self.key()?, false) {
            bail!("the ECDH peer key is on a different curve than the private key");
        }
        self.peer = Some(peer);
        Ok(())
    }

    /// Takes parameters.
    pub(crate) fn set(&mut self, given: InputParams<'_>) -> Result<()> {
        if let Some(kdf) = given.text(c"kdf-type") {
            self.derives = match kdf {
                "" => false,
                "X963KDF" => true,
                _ => bail!("unsupported kdf-type {kdf}: the HSM supports only X963KDF"),
            };
        }
        if let Some(name) = given.text(c"kdf-digest") {
            self.hash = Some(digest::known(name)?);
        }
        if let Some(bytes) = given.int(c"kdf-outlen") {
            self.bytes =
                usize::try_from(bytes).map_err(|_| format!("invalid kdf-outlen {bytes}"))?;
        }
        if let Some(shared) = given.octets(c"kdf-ukm") {
            self.shared = shared.to_vec();
        }
        Ok(())
    }

    /// A parameter's value.
    pub(crate) fn parameter(&self, name: &CStr) -> Option<ParamValue<'_>> {
        Some(match name.to_bytes() {
            // All curves here have the cofactor 1.
            b"ecdh-cofactor-mode" => ParamValue::Int(0),
            b"kdf-type" => ParamValue::Text(if self.derives { c"X963KDF" } else { c"" }),
            b"kdf-digest" => ParamValue::Text(self.hash.map_or(c"", digest::name)),
            b"kdf-outlen" => ParamValue::Int(self.bytes as i64),
            b"kdf-ukm" => ParamValue::Octets((&self.shared[..]).into()),
            _ => return None,
        })
    }

    /// How long the answer is.
    pub(crate) fn bytes(&self) -> Result<usize> {
        Ok(if self.derives { self.bytes } else { self.key()?.bytes() })
    }

    /// The secret, or the key that is derived from it.
    pub(crate) fn derive(&self) -> Result<Vec<u8>> {
        let handle = self.key()?.private()?;
        let Some(peer) = &self.peer else {
            bail!("the ECDH peer key is not set: call EVP_PKEY_derive_set_peer first")
        };
        let (kdf, shared_data) = match (self.derives, kdf(self.hash)) {
            (false, _) => (CKD_NULL, Vec::new()),
            (true, Some(kdf)) => (kdf, self.shared.clone()),
            (true, None) => bail!("X963KDF needs kdf-digest set to SHA-1 or a SHA-2 hash"),
        };
        let public_data = peer.public().ec_point().ok_or_else(unexpected_reply)?;
        let parameter = Some(Parameter::Ecdh(EcdhParameter { kdf, shared_data, public_data }));
        let mechanism = Some(Mechanism { kind: CKM_ECDH1_DERIVE, parameter });
        let template = Some(open_secret(self.bytes()? as u64));
        let secret = Hsm.derive_key(DeriveKey { handle, mechanism, template })?;
        let value = hsm::value(secret);
        // Otherwise the session key would last as long as the program.
        Hsm.destroy_object(DestroyObject { handle: secret })?;
        value
    }
}

/// ANSI X9.63's derivation over a hash.
fn kdf(hash: Option<Hash>) -> Option<u64> {
    match hash? {
        Hash::Sha1 => Some(CKD_SHA1_KDF),
        Hash::Sha224 => Some(CKD_SHA224_KDF),
        Hash::Sha256 => Some(CKD_SHA256_KDF),
        Hash::Sha384 => Some(CKD_SHA384_KDF),
        Hash::Sha512 => Some(CKD_SHA512_KDF),
        _ => None,
    }
}

/// A secret that its program may take out, and that goes with it.
fn open_secret(length: u64) -> Template {
    Template {
        attributes: vec![
            number(CKA_CLASS, CKO_SECRET_KEY),
            number(CKA_KEY_TYPE, CKK_GENERIC_SECRET),
            number(CKA_VALUE_LEN, length),
            flag(CKA_TOKEN, false),
            flag(CKA_EXTRACTABLE, true),
        ],
    }
}
