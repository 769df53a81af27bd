//! Making and using keys in the HSM. A new key is a session key until a record takes it.

use cryptoki_sys::*;
use strongroom_client::{Call as _, NewKey, key_value};
use strongroom_wire::message::{
    Attribute, Decrypt, EncapsulateKey, EncapsulatedReply, Encrypt, GenerateKeyPair, HeldKey,
    Mechanism, Operation, SaltedDecrypt, SaltedEncrypt, SaltedReply, Sign, Template,
};
use strongroom_wire::vendor::CKA_STRONGROOM_OWNER;
use strongroom_wire::wipe::Wiped;

use super::{Attempt, ClusterError, Protocol};

/// A template, attribute by attribute.
#[derive(Default)]
pub struct TemplateBuilder(Vec<Attribute>);

impl TemplateBuilder {
    /// A session key that allows `uses` and nothing else, and that never leaves the HSM.
    pub fn key(class: u64, key_type: u64, label: &str, uses: &[u64]) -> Self {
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
    pub fn readable_secret(bytes: u64) -> Self {
        Self::default()
            .number(CKA_CLASS, CKO_SECRET_KEY)
            .number(CKA_KEY_TYPE, CKK_GENERIC_SECRET)
            .number(CKA_VALUE_LEN, bytes)
            .flag(CKA_TOKEN, false)
            .flag(CKA_EXTRACTABLE, true)
    }

    /// Adds or replaces an attribute.
    pub fn bytes(mut self, kind: u64, value: impl Into<Vec<u8>>) -> Self {
        self.0.retain(|earlier| earlier.kind != kind);
        self.0.push(Attribute { kind, value: value.into() });
        self
    }

    /// Adds a CK_ULONG.
    pub fn number(self, kind: u64, value: u64) -> Self {
        self.bytes(kind, value.to_le_bytes())
    }

    /// Adds a CK_BBOOL.
    pub fn flag(self, kind: u64, value: bool) -> Self {
        self.bytes(kind, [u8::from(value)])
    }

    /// The result, as requests take it.
    pub fn template(self) -> Option<Template> {
        Some(Template { attributes: self.0 })
    }
}

/// The plaintext for [`Attempt::salted_encrypt`].
pub enum Plaintext<'a> {
    /// The caller's.
    Given(&'a [u8]),
    /// This many bytes, made in the HSM.
    Random(usize),
    /// A new private key, made in the HSM.
    PrivateKey(GenerateKeyPair),
}

/// A session key for a record to hold under this number.
pub fn held(number: u32, handle: u64) -> HeldKey {
    HeldKey { number, handle, ..HeldKey::default() }
}

impl<P: Protocol> Attempt<'_, P> {
    /// Runs an operation that makes session keys. Returns the key, and the public key if it is a pair.
    pub fn make(&self, operation: Operation) -> Result<(u64, Option<u64>), P::Error> {
        self.open_session();
        Ok(match self.hsm().call_as(operation).map_err(P::error)? {
            NewKey::Single(handle) => (handle, None),
            NewKey::Pair(pair) => (pair.private_handle, Some(pair.public_handle)),
        })
    }

    /// Makes a shared secret for a public key, as a session key.
    pub fn encapsulate(
        &self,
        handle: u64,
        mechanism: Mechanism,
        secret: TemplateBuilder,
    ) -> Result<EncapsulatedReply, P::Error> {
        self.open_session();
        let (mechanism, template) = (Some(mechanism), secret.template());
        self.hsm().encapsulate_key(EncapsulateKey { handle, mechanism, template }).map_err(P::error)
    }

    /// The value of one attribute.
    pub fn attribute(&self, handle: u64, kind: u64) -> Result<Vec<u8>, P::Error> {
        self.read_attribute(handle, kind).map_err(P::error)
    }

    fn read_attribute(&self, handle: u64, kind: u64) -> Result<Vec<u8>, ClusterError> {
        let attribute = self.hsm().get_attributes(handle, vec![kind])?.pop();
        let value = attribute.filter(|it| it.status == CKR_OK).map(|it| it.value.clone());
        value.ok_or_else(|| {
            ClusterError::Unexpected(format!("key {handle:#x} lacks attribute {kind:#x}"))
        })
    }

    /// Whether a key is the crypto user's own. Any other user can share one with it, unasked.
    pub fn owns(&self, handle: u64) -> Result<bool, P::Error> {
        match self.read_attribute(handle, CKA_STRONGROOM_OWNER) {
            Err(ClusterError::Hsm(gone))
                if matches!(gone.ckr(), CKR_KEY_HANDLE_INVALID | CKR_OBJECT_HANDLE_INVALID) =>
            {
                Ok(false)
            }
            owner => {
                Ok(owner.map_err(P::error)?.eq_ignore_ascii_case(self.cluster.user.as_bytes()))
            }
        }
    }

    /// The value of an extractable key. The audit log records it as an export.
    pub fn value(&self, handle: u64) -> Result<Wiped, P::Error> {
        let had_session = self.session.get() != 0;
        self.open_session();
        let value = key_value(self.hsm(), handle).map_err(P::error)?;
        if !had_session {
            // Its only key is destroyed, so closing it would waste a round trip.
            self.release_session();
        }
        Ok(value)
    }

    /// C_Sign.
    pub fn sign(
        &self,
        handle: u64,
        mechanism: Mechanism,
        data: Vec<u8>,
        prehashed: bool,
    ) -> Result<Vec<u8>, P::Error> {
        self.hsm()
            .sign(Sign { handle, mechanism: Some(mechanism), data, prehashed })
            .map_err(P::error)
    }

    /// C_Encrypt.
    pub fn encrypt(
        &self,
        handle: u64,
        mechanism: Mechanism,
        data: &[u8],
    ) -> Result<Vec<u8>, P::Error> {
        let request = Encrypt { handle, mechanism: Some(mechanism), data: data.to_vec() };
        Ok(self.hsm().encrypt(request).map_err(P::error)?.data)
    }

    /// C_Decrypt.
    pub fn decrypt(
        &self,
        handle: u64,
        mechanism: Mechanism,
        data: &[u8],
    ) -> Result<Vec<u8>, P::Error> {
        let request = Decrypt { handle, mechanism: Some(mechanism), data: data.to_vec() };
        self.hsm().call_as(Operation::Decrypt(request)).map_err(P::error)
    }

    /// With `reveal`, the answer has the plaintext too.
    pub fn salted_encrypt(
        &self,
        handle: u64,
        aad: Vec<u8>,
        plaintext: Plaintext<'_>,
        reveal: bool,
    ) -> Result<SaltedReply, P::Error> {
        let mut request =
            SaltedEncrypt { handle, aad, data: Vec::new(), random_bytes: 0, pair: None, reveal };
        match plaintext {
            Plaintext::Given(data) => request.data = data.to_vec(),
            Plaintext::Random(bytes) => request.random_bytes = bytes as u32,
            Plaintext::PrivateKey(pair) => request.pair = Some(pair),
        }
        self.hsm().salted_encrypt(request).map_err(P::error)
    }

    /// Reverses [`Attempt::salted_encrypt`].
    pub fn salted_decrypt(
        &self,
        handle: u64,
        aad: Vec<u8>,
        ciphertext: &[u8],
    ) -> Result<Vec<u8>, P::Error> {
        let request = SaltedDecrypt { handle, aad, ciphertext: ciphertext.to_vec() };
        self.hsm().call_as(Operation::SaltedDecrypt(request)).map_err(P::error)
    }
}
