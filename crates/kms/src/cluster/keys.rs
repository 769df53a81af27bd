//! Making and using keys in the HSM. A new key is a session key until a record takes it.

use cryptoki_sys::*;
use strongroom_client::{Call as _, NewKey};
use strongroom_wire::message::{
    Attribute, Decrypt, EncapsulateKey, EncapsulatedReply, Encrypt, GenerateKeyPair, HeldKey,
    Mechanism, Operation, SaltedDecrypt, SaltedEncrypt, SaltedReply, Sign, Template,
};
use strongroom_wire::vendor::CKA_STRONGROOM_OWNER;
use strongroom_wire::wipe::Wiped;

use super::Attempt;
use crate::error::{self, Result};

/// A template, attribute by attribute.
#[derive(Default)]
pub(crate) struct TemplateBuilder(Vec<Attribute>);

impl TemplateBuilder {
    /// A session key that allows `uses` and nothing else, and that never leaves the HSM.
    pub(crate) fn key(class: u64, key_type: u64, label: &str, uses: &[u64]) -> Self {
        let mut all = Self::default().number(CKA_CLASS, class).number(CKA_KEY_TYPE, key_type);
        all = all.bytes(CKA_LABEL, label).flag(CKA_TOKEN, false).flag(CKA_PRIVATE, true);
        let mut possible = Vec::new();
        if class != CKO_PUBLIC_KEY {
            all = all.flag(CKA_SENSITIVE, true).flag(CKA_EXTRACTABLE, false);
            possible.extend([CKA_DECRYPT, CKA_SIGN, CKA_UNWRAP, CKA_DERIVE]);
        }
        if class != CKO_PRIVATE_KEY {
            possible.extend([CKA_ENCRYPT, CKA_VERIFY, CKA_WRAP]);
        }
        if key_type == CKK_ML_KEM {
            possible.push(if class == CKO_PUBLIC_KEY { CKA_ENCAPSULATE } else { CKA_DECAPSULATE });
        }
        possible.into_iter().fold(all, |all, kind| all.flag(kind, uses.contains(&kind)))
    }

    /// A shared secret, as a session key whose value the gateway can read.
    pub(crate) fn readable_secret(bytes: u64) -> Self {
        Self::default()
            .number(CKA_CLASS, CKO_SECRET_KEY)
            .number(CKA_KEY_TYPE, CKK_GENERIC_SECRET)
            .number(CKA_VALUE_LEN, bytes)
            .flag(CKA_TOKEN, false)
            .flag(CKA_EXTRACTABLE, true)
    }

    pub(crate) fn bytes(mut self, kind: u64, value: impl Into<Vec<u8>>) -> Self {
        self.0.push(Attribute { kind, value: value.into() });
        self
    }

    pub(crate) fn number(self, kind: u64, value: u64) -> Self {
        self.bytes(kind, value.to_le_bytes())
    }

    pub(crate) fn flag(self, kind: u64, value: bool) -> Self {
        self.bytes(kind, [u8::from(value)])
    }

    pub(crate) fn template(self) -> Option<Template> {
        Some(Template { attributes: self.0 })
    }
}

/// The plaintext for [`Attempt::salted_encrypt`].
pub(crate) enum Plaintext<'a> {
    Given(&'a [u8]),
    /// This many bytes, made in the HSM.
    Random(usize),
    /// A new private key, made in the HSM.
    PrivateKey(GenerateKeyPair),
}

/// A session key for a record to hold under this number.
pub(crate) fn held(number: u32, handle: u64) -> HeldKey {
    HeldKey { number, handle, ..HeldKey::default() }
}

impl Attempt<'_> {
    /// Runs an operation that makes session keys. Returns the key, and the public key if it is a pair.
    pub(crate) fn make(&self, operation: Operation) -> Result<(u64, Option<u64>)> {
        self.open_session();
        Ok(match self.hsm().call_as(operation)? {
            NewKey::Single(handle) => (handle, None),
            NewKey::Pair(pair) => (pair.private_handle, Some(pair.public_handle)),
        })
    }

    /// Makes a shared secret for a public key, as a session key.
    pub(crate) fn encapsulate(
        &self,
        handle: u64,
        mechanism: Mechanism,
        secret: TemplateBuilder,
    ) -> Result<EncapsulatedReply> {
        self.open_session();
        let (mechanism, template) = (Some(mechanism), secret.template());
        Ok(self.hsm().encapsulate_key(EncapsulateKey { handle, mechanism, template })?)
    }

    pub(crate) fn attribute(&self, handle: u64, kind: u64) -> Result<Vec<u8>> {
        let attribute = self.hsm().get_attributes(handle, vec![kind])?.pop();
        let value = attribute.filter(|it| it.status == CKR_OK).map(|it| it.value.clone());
        value.ok_or_else(|| error::internal(format!("key {handle:#x} lacks attribute {kind:#x}")))
    }

    /// Whether a key is the crypto user's own. Any other user can share one with it, unasked.
    pub(crate) fn owns(&self, handle: u64) -> Result<bool> {
        match self.attribute(handle, CKA_STRONGROOM_OWNER) {
            Err(gone) if gone.code == error::KEY_UNAVAILABLE => Ok(false),
            owner => Ok(owner?.eq_ignore_ascii_case(self.cluster.user.as_bytes())),
        }
    }

    /// The value of an extractable session key.
    pub(crate) fn value(&self, handle: u64) -> Result<Wiped> {
        self.cluster.client.key_value(self.open_session(), handle).map_err(|e| error::of_hsm(&e))
    }

    pub(crate) fn sign(
        &self,
        handle: u64,
        mechanism: Mechanism,
        data: Vec<u8>,
        prehashed: bool,
    ) -> Result<Vec<u8>> {
        Ok(self.hsm().sign(Sign { handle, mechanism: Some(mechanism), data, prehashed })?)
    }

    pub(crate) fn encrypt(
        &self,
        handle: u64,
        mechanism: Mechanism,
        data: &[u8],
    ) -> Result<Vec<u8>> {
        let request = Encrypt { handle, mechanism: Some(mechanism), data: data.to_vec() };
        Ok(self.hsm().encrypt(request)?.data)
    }

    pub(crate) fn decrypt(
        &self,
        handle: u64,
        mechanism: Mechanism,
        data: &[u8],
    ) -> Result<Vec<u8>> {
        let request = Decrypt { handle, mechanism: Some(mechanism), data: data.to_vec() };
        Ok(self.hsm().call_as(Operation::Decrypt(request))?)
    }

    /// With `reveal`, the answer has the plaintext too.
    pub(crate) fn salted_encrypt(
        &self,
        handle: u64,
        aad: Vec<u8>,
        plaintext: Plaintext<'_>,
        reveal: bool,
    ) -> Result<SaltedReply> {
        let mut request =
            SaltedEncrypt { handle, aad, data: Vec::new(), random_bytes: 0, pair: None, reveal };
        match plaintext {
            Plaintext::Given(data) => request.data = data.to_vec(),
            Plaintext::Random(bytes) => request.random_bytes = bytes as u32,
            Plaintext::PrivateKey(pair) => request.pair = Some(pair),
        }
        Ok(self.hsm().salted_encrypt(request)?)
    }

    pub(crate) fn salted_decrypt(
        &self,
        handle: u64,
        aad: Vec<u8>,
        ciphertext: &[u8],
    ) -> Result<Vec<u8>> {
        let request = SaltedDecrypt { handle, aad, ciphertext: ciphertext.to_vec() };
        Ok(self.hsm().call_as(Operation::SaltedDecrypt(request))?)
    }
}
