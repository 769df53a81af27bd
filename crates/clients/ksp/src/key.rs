//! A key: created, completed, used, deleted.
//!
//! A name is the CKA_LABEL of exactly one private key, or comes from a file on this machine. So CNG, PKCS#11 and
//! `cloudhsm-cli` can open each other's keys.

use std::sync::{Arc, Mutex};

use strongroom_client::pkcs11::*;
use strongroom_client::{Call as _, UnexpectedReply};
use strongroom_wire::message::{
    Decrypt, DeriveKey, EcdhParameter, Encrypt, GenerateKeyPair, Parameter, Sign, Verify,
};
use strongroom_wire::wipe::Wiped;

use crate::algorithm::Algorithm;
use crate::hsm::{Hsm, as_template, boolean, lock, number};
use crate::padding::{self, Padding};
use crate::property::{ALLOW_AGREEMENT, ALLOW_DECRYPT, ALLOW_SIGNING};
use crate::public_key::PublicKey;
use crate::status::{Result, Status};

/// Characters of a name. With three bytes each it is still a label.
pub(crate) const NAME_CHARS_MAX: usize = 255;
/// 65,537, as everybody has it.
const PUBLIC_EXPONENT: [u8; 3] = [1, 0, 1];

/// The object behind a key handle.
pub(crate) struct Key {
    hsm: Arc<Hsm>,
    state: Mutex<KeyState>,
}

enum KeyState {
    /// The state until NCryptFinalizeKey.
    Draft(KeySettings),
    /// While the HSM makes it.
    Generating,
    Finalised(Arc<KeyPair>),
}

/// A key's settings before it is made.
#[derive(Clone)]
pub(crate) struct KeySettings {
    pub(crate) algorithm: &'static Algorithm,
    /// Without one the key lives as long as its handle.
    pub(crate) name: Option<String>,
    pub(crate) bits: u32,
    /// NCRYPT_ALLOW_… flags.
    pub(crate) usage: u32,
    /// Whether another key may wrap it.
    pub(crate) extractable: bool,
    /// Takes the place of a key of the same name.
    pub(crate) overwrite: bool,
}

/// A key pair in the HSM, or a public key that somebody has brought in.
pub(crate) struct KeyPair {
    pub(crate) algorithm: &'static Algorithm,
    pub(crate) name: Option<String>,
    pub(crate) public: PublicKey,
    private: Option<u64>,
}

impl KeyPair {
    /// # Errors
    /// NTE_NO_KEY if there is a public key only.
    pub(crate) fn private(&self) -> Result<u64> {
        self.private.ok_or(Status::NO_KEY)
    }
}

impl Key {
    /// NCryptCreatePersistedKey.
    ///
    /// # Errors
    /// NTE_EXISTS if there is a key of this name that is not to be overwritten.
    pub(crate) fn create(
        hsm: Arc<Hsm>,
        algorithm: &'static Algorithm,
        name: Option<String>,
        overwrite: bool,
    ) -> Result<Self> {
        if let Some(name) = &name
            && !overwrite
            && !private_keys(&hsm, name)?.is_empty()
        {
            return Err(Status::EXISTS);
        }
        let draft = KeySettings {
            algorithm,
            name,
            bits: algorithm.lengths.default,
            usage: algorithm.usages,
            extractable: false,
            overwrite,
        };
        Ok(Self { hsm, state: Mutex::new(KeyState::Draft(draft)) })
    }

    /// NCryptOpenKey.
    ///
    /// # Errors
    /// NTE_BAD_KEYSET if no key, more than one, or one of another algorithm has this name.
    pub(crate) fn open(hsm: Arc<Hsm>, name: &str) -> Result<Self> {
        let private = match hsm.named(name) {
            Some(private) => private,
            None => match private_keys(&hsm, name)?[..] {
                [private] => private,
                _ => return Err(Status::BAD_KEYSET),
            },
        };
        let (algorithm, public) = PublicKey::of(&hsm, private)?.ok_or(Status::BAD_KEYSET)?;
        let name = Some(name.to_owned());
        Ok(Self::of(hsm, KeyPair { algorithm, name, public, private: Some(private) }))
    }

    /// NCryptImportKey, of a public key: it is in the HSM when it is used.
    ///
    /// # Errors
    /// The errors of [`PublicKey::read`].
    pub(crate) fn import(hsm: Arc<Hsm>, blob: &[u8]) -> Result<Self> {
        let (algorithm, public) = PublicKey::read(blob)?;
        Ok(Self::of(hsm, KeyPair { algorithm, name: None, public, private: None }))
    }

    fn of(hsm: Arc<Hsm>, pair: KeyPair) -> Self {
        Self { hsm, state: Mutex::new(KeyState::Finalised(Arc::new(pair))) }
    }

    /// The key, once it is made.
    ///
    /// # Errors
    /// NTE_BAD_KEY_STATE before.
    pub(crate) fn made(&self) -> Result<Arc<KeyPair>> {
        match &*lock(&self.state) {
            KeyState::Finalised(pair) => Ok(Arc::clone(pair)),
            KeyState::Draft(_) | KeyState::Generating => Err(Status::BAD_KEY_STATE),
        }
    }

    /// Reads or changes the key's draft, until the key is made.
    ///
    /// # Errors
    /// NTE_BAD_KEY_STATE afterwards.
    pub(crate) fn draft<T>(&self, then: impl FnOnce(&mut KeySettings) -> Result<T>) -> Result<T> {
        match &mut *lock(&self.state) {
            KeyState::Draft(draft) => then(draft),
            KeyState::Finalised(_) | KeyState::Generating => Err(Status::BAD_KEY_STATE),
        }
    }

    pub(crate) fn hsm(&self) -> &Hsm {
        &self.hsm
    }

    /// NCryptFinalizeKey.
    ///
    /// # Errors
    /// NTE_EXISTS if another program was first with the name; the key can then only be freed.
    pub(crate) fn finalise(&self) -> Result {
        let draft = {
            let mut state = lock(&self.state);
            let KeyState::Draft(draft) = &*state else { return Err(Status::BAD_KEY_STATE) };
            let draft = draft.clone();
            *state = KeyState::Generating;
            draft
        };
        let made = make(&self.hsm, &draft);
        let (state, result) = match made {
            Ok(pair) => (KeyState::Finalised(Arc::new(pair)), Ok(())),
            Err(status) => (KeyState::Draft(draft), Err(status)),
        };
        *lock(&self.state) = state;
        result
    }

    /// NCryptDeleteKey.
    ///
    /// # Errors
    /// The HSM's errors; the key still exists.
    pub(crate) fn delete(&self) -> Result {
        // A draft has nothing in the HSM.
        let Ok(pair) = self.made() else { return Ok(()) };
        pair.public.forget(&self.hsm);
        pair.private.map_or(Ok(()), |private| remove(&self.hsm, private, &pair.public))
    }

    /// The handle is given back: a key without a name goes with it.
    pub(crate) fn free(&self) {
        if let Ok(pair) = self.made() {
            pair.public.forget(&self.hsm);
            if let (None, Some(private)) = (&pair.name, pair.private) {
                let _ = remove(&self.hsm, private, &pair.public);
            }
        }
    }

    /// NCryptSignHash.
    pub(crate) fn sign(&self, padding: &Padding, hash: &[u8]) -> Result<Vec<u8>> {
        let pair = self.made()?;
        let (mechanism, prehashed) = padding::signing(pair.algorithm, padding, hash)?;
        let handle = pair.private()?;
        self.hsm.sign(Sign { handle, mechanism: Some(mechanism), data: hash.to_vec(), prehashed })
    }

    /// NCryptVerifySignature.
    ///
    /// # Errors
    /// NTE_BAD_SIGNATURE.
    pub(crate) fn verify(&self, padding: &Padding, hash: &[u8], signature: &[u8]) -> Result {
        let pair = self.made()?;
        let (mechanism, prehashed) = padding::signing(pair.algorithm, padding, hash)?;
        let handle = pair.public.object(&self.hsm)?;
        let (data, signature) = (hash.to_vec(), signature.to_vec());
        self.hsm.verify(Verify { handle, mechanism: Some(mechanism), data, prehashed, signature })
    }

    /// NCryptEncrypt, with the public key.
    pub(crate) fn encrypt(&self, padding: &Padding, plain: &[u8]) -> Result<Vec<u8>> {
        let pair = self.made()?;
        let mechanism = padding::encryption(pair.algorithm, padding)?;
        let handle = pair.public.object(&self.hsm)?;
        let request = Encrypt { handle, mechanism: Some(mechanism), data: plain.to_vec() };
        Ok(self.hsm.encrypt(request)?.data)
    }

    /// NCryptDecrypt.
    pub(crate) fn decrypt(&self, padding: &Padding, encrypted: &[u8]) -> Result<Wiped> {
        let pair = self.made()?;
        let mechanism = padding::encryption(pair.algorithm, padding)?;
        let handle = pair.private()?;
        self.hsm.decrypt(Decrypt { handle, mechanism: Some(mechanism), data: encrypted.to_vec() })
    }
}

impl Key {
    /// NCryptSecretAgreement, with another's public key. The HSM agrees, and lets its user have the secret:
    /// CNG wants it for NCryptDeriveKey.
    ///
    /// # Errors
    /// NTE_INVALID_PARAMETER if the two are not of one algorithm that agrees.
    pub(crate) fn agree(&self, peer: &Self) -> Result<Wiped> {
        let (pair, peer) = (self.made()?, peer.made()?);
        if !pair.algorithm.agrees() || pair.algorithm != peer.algorithm {
            return Err(Status::INVALID_PARAMETER);
        }
        let handle = pair.private()?;
        let parameter = Parameter::Ecdh(EcdhParameter {
            kdf: CKD_NULL,
            shared_data: Vec::new(),
            public_data: peer.public.point().to_vec(),
        });
        let template = [
            (CKA_CLASS, number(CKO_SECRET_KEY)),
            (CKA_KEY_TYPE, number(CKK_GENERIC_SECRET)),
            (CKA_VALUE_LEN, number(pair.public.size() as u64)),
            (CKA_TOKEN, boolean(false)),
            (CKA_EXTRACTABLE, boolean(true)),
        ];
        let secret = self.hsm.derive_key(DeriveKey {
            handle,
            mechanism: Some(padding::mechanism(CKM_ECDH1_DERIVE, Some(parameter))),
            template: Some(as_template(&template)),
        })?;
        let value = self.hsm.value(secret);
        self.hsm.destroy(secret)?;
        value
    }
}

/// The private keys of a name, the oldest first.
fn private_keys(hsm: &Hsm, name: &str) -> Result<Vec<u64>> {
    hsm.find(&[(CKA_CLASS, number(CKO_PRIVATE_KEY)), (CKA_LABEL, name.as_bytes().to_vec())])
}

fn make(hsm: &Hsm, draft: &KeySettings) -> Result<KeyPair> {
    let before = match &draft.name {
        Some(name) => private_keys(hsm, name)?,
        None => Vec::new(),
    };
    if !before.is_empty() && !draft.overwrite {
        return Err(Status::EXISTS);
    }
    let private = generate(hsm, draft)?;
    let (algorithm, public) =
        PublicKey::of(hsm, private)?.ok_or(UnexpectedReply("GetAttributes"))?;
    if let Some(name) = &draft.name {
        // If programs make keys of one name at once, the lowest handle wins: later programs see the earlier keys.
        let first = private_keys(hsm, name)?.into_iter().find(|key| !before.contains(key));
        if first.is_some_and(|first| first != private) {
            remove(hsm, private, &public)?;
            return Err(Status::EXISTS);
        }
    }
    for old in before {
        let removal = PublicKey::of(hsm, old).and_then(|found| match found {
            Some((_, public)) => remove(hsm, old, &public),
            None => hsm.destroy(old),
        });
        // Another program may have deleted it first.
        if removal != Err(Status::BAD_KEYSET) {
            removal?;
        }
    }
    Ok(KeyPair { algorithm, name: draft.name.clone(), public, private: Some(private) })
}

/// Gives the private key's handle.
fn generate(hsm: &Hsm, draft: &KeySettings) -> Result<u64> {
    let label = draft.name.clone().unwrap_or_default().into_bytes();
    let shared = [(CKA_TOKEN, boolean(draft.name.is_some())), (CKA_LABEL, label)];
    let signs = boolean(draft.usage & ALLOW_SIGNING != 0);
    let decrypts = boolean(draft.usage & ALLOW_DECRYPT != 0);
    let mut public = shared.to_vec();
    let mut private = shared.to_vec();
    public.push((CKA_VERIFY, signs.clone()));
    private.extend([(CKA_SIGN, signs), (CKA_EXTRACTABLE, boolean(draft.extractable))]);
    if draft.algorithm.is_rsa() {
        public.extend([
            (CKA_ENCRYPT, decrypts.clone()),
            (CKA_MODULUS_BITS, number(draft.bits.into())),
            (CKA_PUBLIC_EXPONENT, PUBLIC_EXPONENT.to_vec()),
        ]);
        private.push((CKA_DECRYPT, decrypts));
    } else {
        public.push((CKA_EC_PARAMS, draft.algorithm.curve.to_vec()));
        private.push((CKA_DERIVE, boolean(draft.usage & ALLOW_AGREEMENT != 0)));
    }
    let pair = hsm.generate_key_pair(GenerateKeyPair {
        mechanism: Some(padding::mechanism(draft.algorithm.generation, None)),
        public_template: Some(as_template(&public)),
        private_template: Some(as_template(&private)),
    })?;
    Ok(pair.private_handle)
}

/// Destroys a private key, then the public keys of the same pair, whatever they are called. With the
/// private key the pair is gone: a public one that stays does no harm.
fn remove(hsm: &Hsm, private: u64, public: &PublicKey) -> Result {
    hsm.destroy(private)?;
    for handle in hsm.find(&public.template()).unwrap_or_default() {
        let _ = hsm.destroy(handle);
    }
    Ok(())
}
