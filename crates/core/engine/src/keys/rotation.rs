//! Key rotation, and fallback to the version that made a message.
//!
//! A key rotates at its owner's request or when due. The new version takes the old one's name and rules, and the old
//! one stays for its existing messages. A program with the old handle keeps using it, while a search by name finds the
//! new one. To let both read each other's messages, the engine tries all versions if an algorithm reports a wrong key.
//! One rotation never makes two versions, or leaves a name without a key.

use cryptoki_sys::*;
use strongroom_crypto::mechanism::MECHANISMS;
use strongroom_crypto::{Key, KeyKind, MechanismKind, Scheme, mechanism};
use strongroom_vault::attributes;
use strongroom_vault::{
    Action, AttributeFlags, Command, Handle, NewObject, Object, Outcome, Refusal,
};
use strongroom_wire::message::{self, RotateKey};

use crate::connection::Connection;
use crate::engine::Engine;
use crate::error::{Error, bail};
use crate::keys::create;
use crate::keys::objects::VisibleObject;
use crate::masking::content::ObjectContent;

/// Objects looked at for a private key's public half before the state may change again.
const SCANNED_MAX: usize = 4096;

impl Connection {
    /// Rotates a key at its owner's request.
    pub(crate) fn rotate_key(&mut self, request: RotateKey) -> Result<message::Outcome, Error> {
        let made = match self.remembered()? {
            Some(Outcome::Created(made)) => made,
            Some(_) => return Err(Error::sequence_reused()),
            None => {
                let VisibleObject::Token(object) = self.object(Handle(request.handle))? else {
                    bail!("cannot rotate a session key: use a token key");
                };
                // The vault checks this again, and more.
                self.may(&Action::Own(&object))?;
                self.engine.wait(self.request.saw)?;
                let keys = self.engine.successors(&object)?;
                match self.change(Command::RotateKeys { keys })? {
                    Outcome::Created(made) => made,
                    _ => return Err(Error::sequence_reused()),
                }
            }
        };
        match made[..] {
            [private, public] => Ok(message::Outcome::Pair(message::PairReply {
                public_handle: public.0,
                private_handle: private.0,
            })),
            [_] => create::object_reply(&made),
            _ => Err(Error::sequence_reused()),
        }
    }

    /// Passes on a key use's result. If that indicates a wrong key, tries the other versions. Also returns the handle
    /// of the version used.
    pub(crate) fn or_by_another_version<T>(
        &mut self,
        handle: u64,
        mechanism: u64,
        first: Result<T, Error>,
        mut attempt: impl FnMut(&mut Self, u64) -> Result<T, Error>,
    ) -> (u64, Result<T, Error>) {
        let Err(Error::Crypto(error)) = &first else { return (handle, first) };
        if !is_of_another_key(mechanism, *error) {
            return (handle, first);
        }
        if let Err(not_short) = self.leave_batch() {
            return (handle, Err(not_short));
        }
        for other in self.other_versions(Handle(handle)) {
            if let Ok(done) = attempt(self, other.0) {
                return (other.0, Ok(done));
            }
        }
        (handle, first)
    }

    fn other_versions(&mut self, handle: Handle) -> Vec<Handle> {
        let Ok(client) = self.client() else { return Vec::new() };
        let handle = client.objects.resolve(handle);
        // Include a version that another HSM has just made.
        if handle.is_session() || self.read_barrier().is_err() {
            return Vec::new();
        }
        self.read_state(|state| state.other_versions(handle).collect())
    }
}

/// Whether this error means a wrong key. Without authentication, a wrong key only gives other data or a padding error.
fn is_of_another_key(mechanism: u64, error: strongroom_crypto::Error) -> bool {
    use strongroom_crypto::Error as Crypto;
    let authenticated = || {
        mechanism::find(mechanism).is_some_and(|mechanism| {
            matches!(
                mechanism.kind,
                MechanismKind::AesGcm
                    | MechanismKind::AesGcmWithIv
                    | MechanismKind::AesCcm
                    | MechanismKind::ChaCha20Poly1305
                    | MechanismKind::AesKeyWrap
                    | MechanismKind::AesKeyWrapPad
                    | MechanismKind::AesKeyWrapPkcs5
                    | MechanismKind::RsaOaep
                    | MechanismKind::RsaAesKeyWrap
            )
        })
    };
    match error {
        Crypto::SignatureInvalid => true,
        Crypto::EncryptedDataInvalid | Crypto::WrappedKeyInvalid => authenticated(),
        _ => false,
    }
}

impl Engine {
    /// Makes the next version of a key that is due, if this HSM leads. One at a time: a long key must not keep
    /// housekeeping from the rest.
    pub(crate) fn rotate_due(&self) -> Result<(), Error> {
        if !self.replicator.leads() {
            return Ok(());
        }
        let due = {
            let state = self.replicator.state().read();
            let due = state.due_rotation((self.clock)());
            due.and_then(|handle| state.object(handle)).cloned()
        };
        let Some(object) = due else { return Ok(()) };
        let keys = self.successors(&object)?;
        self.propose_own(Command::RotateKeys { keys })?;
        tracing::info!(handle = %object.handle, "rotated a key");
        Ok(())
    }

    /// New keys in the place of a key and, if it is a private one, of its public half.
    pub(crate) fn successors(&self, object: &Object) -> Result<Vec<(Handle, NewObject)>, Error> {
        let domain = self.replicator.state().read().masking_domain();
        let content = self.content(&domain, object)?;
        let old = content.key()?;
        if !matches!(object.meta.class, CKO_SECRET_KEY | CKO_PRIVATE_KEY) {
            bail!("cannot rotate this object: name a secret key or a private key");
        }
        self.self_tested()?;
        let is_slow =
            matches!(old.kind(), KeyKind::RsaPrivate | KeyKind::SchemePrivate(Scheme::SlhDsa(_)));
        let generate = || generate_like(old);
        let key = if is_slow { self.slow_work.run(generate) } else { generate() }?;
        let public = match old.public_key() {
            Some(old) => self.public_half(&domain, object, &old)?.zip(key.public_key()),
            None => None,
        };
        let mut keys = vec![self.successor(&domain, object, key)?];
        if let Some((half, key)) = public {
            keys.push(self.successor(&domain, &half, key)?);
        }
        Ok(keys)
    }

    fn successor(
        &self,
        domain: &[u8; 16],
        old: &Object,
        key: Key,
    ) -> Result<(Handle, NewObject), Error> {
        let mut meta = attributes::successor(&old.meta, Some(generator(old)?));
        create::describe(&mut meta, &key);
        let id = create::object_id()?;
        let content = ObjectContent::new(&meta, Some(key), Vec::new());
        let blob = self.masking.mask(domain, id, &content)?;
        Ok((old.handle, NewObject { id, owner: old.owner, meta, blob }))
    }

    /// The newest public key object of its owner that has the same key.
    pub(super) fn public_half(
        &self,
        domain: &[u8; 16],
        private: &Object,
        public: &Key,
    ) -> Result<Option<Object>, Error> {
        // The check value of both halves is the public key's.
        let alike = |object: &&Object| {
            object.owner == private.owner && object.meta.check_value == private.meta.check_value
        };
        let mut after = Handle(0);
        loop {
            let (last, found) = {
                let state = self.replicator.state().read();
                let looked = state.objects_of_class_after(CKO_PUBLIC_KEY, after).take(SCANNED_MAX);
                let looked: Vec<&Object> = looked.collect();
                let newest = |object: &&Object| state.is_newest_version(object.handle);
                let found = looked.iter().copied().filter(alike).filter(newest).cloned();
                (looked.last().map(|object| object.handle), found.collect::<Vec<_>>())
            };
            for object in found {
                let content = self.content(domain, &object)?;
                if content.key()?.to_spki() == public.to_spki() {
                    return Ok(Some(object));
                }
            }
            match last {
                Some(last) => after = last,
                None => return Ok(None),
            }
        }
    }
}

/// A new key of the same kind and size.
fn generate_like(old: &Key) -> Result<Key, Error> {
    Ok(match old.kind() {
        KeyKind::Secret(key_type) => {
            strongroom_crypto::generate_secret(key_type, old.to_stored().len())?
        }
        KeyKind::RsaPrivate => {
            let exponent = old.rsa_public_exponent();
            let exponent = exponent.ok_or(Error::Bug("the RSA key has no public exponent"))?;
            strongroom_crypto::generate_rsa(old.size_bits(), &exponent)?
        }
        KeyKind::EcPrivate(curve) => strongroom_crypto::generate_ec(curve)?,
        KeyKind::SchemePrivate(scheme) => strongroom_crypto::generate_scheme(scheme)?,
        KeyKind::FiniteFieldPrivate(_) => return Err(strongroom_crypto::Error::KeyType.into()),
        KeyKind::FiniteFieldPublic(_)
        | KeyKind::RsaPublic
        | KeyKind::EcPublic(_)
        | KeyKind::SchemePublic(_) => {
            return Err(Error::Bug("cannot generate a public key alone"));
        }
    })
}

/// The mechanism that makes such a key: the one that did, or the one for its type.
fn generator(old: &Object) -> Result<u64, Error> {
    if let Some(kind) =
        old.meta.generated_by.filter(|_| old.meta.flags.contains(AttributeFlags::LOCAL))
    {
        return Ok(kind);
    }
    let function =
        if old.meta.class == CKO_SECRET_KEY { CKF_GENERATE } else { CKF_GENERATE_KEY_PAIR };
    let makes = |row: &&strongroom_crypto::Mechanism| {
        row.offers(function) && row.key_type.is_some() && row.key_type == old.meta.key_type
    };
    MECHANISMS.iter().find(makes).map(|row| row.number).ok_or_else(|| {
        Refusal::new(
            CKR_KEY_TYPE_INCONSISTENT,
            "cannot rotate the key: the HSM cannot generate its type",
        )
        .into()
    })
}
