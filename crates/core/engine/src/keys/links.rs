//! Tells the vault the public keys of objects, which only their sealed content has. [`strongroom_vault::whole_key`] has the model.

use std::collections::{BTreeMap, BTreeSet};

use cryptoki_sys::{CKA_VALUE, CKO_CERTIFICATE, CKO_PRIVATE_KEY, CKO_PUBLIC_KEY};
use strongroom_crypto::Key;
use strongroom_pki::Certificate;
use strongroom_vault::limits::LINKS_PER_ENTRY_MAX;
use strongroom_vault::whole_key::{
    BestMatch, KeyCommand, PublicKeyHash, best_match, has_public_key,
};
use strongroom_vault::{Handle, Object, ObjectId, ObjectMetadata, Refusal};

use crate::engine::Engine;
use crate::error::Error;
use crate::lock;
use crate::masking::content::ObjectContent;

/// The entries of one housekeeping, or of one request that needs the links.
const LINK_ENTRIES_MAX: usize = 16;
/// No further one begins after this time. Parsing a private RSA key is slow.
const LINK_TIME_MS_MAX: u64 = 500;
/// An object that can't be read for this long gets no link.
const UNREADABLE_AFTER_MS: u64 = 10 * 60_000;
/// Objects looked at before the state may change again.
const SCANNED_MAX: usize = 4096;

/// The hash that links an object to the other parts of its key; `None` for a class without a public key.
pub(crate) fn public_key_hash(
    meta: &ObjectMetadata,
    content: &ObjectContent,
) -> Option<PublicKeyHash> {
    let public_key_info = || match meta.class {
        CKO_CERTIFICATE => {
            let given = Certificate::from_der(content.given(CKA_VALUE)?).ok()?.public_key;
            // A certificate may encode the key in another way, as with a compressed point.
            Some(Key::from_spki(&given).ok().and_then(|key| key.to_spki()).unwrap_or(given))
        }
        _ => content.key.as_ref()?.to_spki(),
    };
    has_public_key(meta)
        .then(|| public_key_info().map_or(PublicKeyHash::UNREADABLE, |it| PublicKeyHash::of(&it)))
}

impl Engine {
    /// Links some of the objects from before level 5. The state has the progress, so any HSM can go on.
    pub(crate) fn link_objects(&self) -> Result<(), Error> {
        let began_ms = (self.clock)();
        for _ in (0..LINK_ENTRIES_MAX)
            .take_while(|_| (self.clock)().abs_diff(began_ms) < LINK_TIME_MS_MAX)
        {
            let (applied, objects) = {
                let state = self.replicator.state().read();
                if !state.is_linking() {
                    break;
                }
                (
                    state.applied(),
                    Vec::from_iter(state.unidentified_objects().take(LINKS_PER_ENTRY_MAX).cloned()),
                )
            };
            self.wait(applied)?;
            let public_keys = self.read_public_keys(&objects)?;
            self.propose_own(KeyCommand::Link { public_keys }.into())?;
        }
        Ok(())
    }

    /// The public keys of those objects that can be read. An error may pass, so the others wait, but not for ever: no pair
    /// rotates meanwhile.
    fn read_public_keys(
        &self,
        objects: &[Object],
    ) -> Result<Vec<(Handle, ObjectId, PublicKeyHash)>, Error> {
        let (mut public_keys, mut failure) = (Vec::new(), None);
        for object in objects {
            match self.read_public_key(object) {
                Ok(hash) => public_keys.push((object.handle, object.id, hash)),
                Err(error) => failure = Some((object.handle, error)),
            }
        }
        let (mut failing_since_ms, now_ms) = (lock(&self.link_failing_since_ms), (self.clock)());
        let Some((handle, error)) = failure.filter(|_| public_keys.is_empty()) else {
            *failing_since_ms = None;
            return Ok(public_keys);
        };
        let message = format!("cannot link object {:#018x} to its key: {error}", handle.0);
        if failing_since_ms.get_or_insert(now_ms).abs_diff(now_ms) < UNREADABLE_AFTER_MS {
            return Err(Error::caller(error.ckr(), message));
        }
        *failing_since_ms = None;
        tracing::error!("{message}. It stays without a link, as do {} others", objects.len() - 1);
        Ok(objects.iter().map(|it| (it.handle, it.id, PublicKeyHash::UNREADABLE)).collect())
    }

    /// Below level 5, which stores no links: applies their rule to the live and deleted pairs that are like one of `keys`.
    /// Returns the private key of each public half.
    pub(crate) fn infer_pairs(&self, keys: &[Object]) -> Result<BTreeMap<Handle, Handle>, Error> {
        // Both halves have the same check value, so it narrows the search.
        let likeness = |it: &Object| (it.owner, it.meta.check_value);
        let is_half = |it: &&Object| matches!(it.meta.class, CKO_PRIVATE_KEY | CKO_PUBLIC_KEY);
        let wanted = BTreeSet::from_iter(keys.iter().filter(is_half).map(likeness));
        let mut by_public_key = BTreeMap::<_, Vec<(Object, bool)>>::new();
        let mut next = (!wanted.is_empty()).then_some(Handle(0));
        while let Some(after) = next {
            let (applied, found) = {
                let state = self.replicator.state().read();
                let scanned = Vec::from_iter(state.stored_objects_after(after).take(SCANNED_MAX));
                next = scanned.last().map(|it| it.handle);
                let found =
                    scanned.into_iter().filter(is_half).filter(|it| wanted.contains(&likeness(it)));
                (
                    state.applied(),
                    Vec::from_iter(found.map(|it| (it.clone(), state.object(it.handle).is_some()))),
                )
            };
            self.wait(applied)?;
            for (object, is_live) in found {
                match self.read_public_key(&object) {
                    Ok(PublicKeyHash::UNREADABLE) | Err(Error::Refused(_)) => {}
                    hash => by_public_key
                        .entry((object.owner, hash?))
                        .or_default()
                        .push((object, is_live)),
                }
            }
        }
        let mut pairs = BTreeMap::new();
        for group in by_public_key.into_values() {
            let (private, public): (Vec<_>, Vec<_>) =
                group.iter().partition(|(it, _)| it.meta.class == CKO_PRIVATE_KEY);
            for (half, is_half_live) in public {
                let candidates = private.iter().map(|(it, is_live)| (it, is_live == is_half_live));
                if let BestMatch::One(private) = best_match(&half.meta, candidates) {
                    pairs.insert(half.handle, private.handle);
                }
            }
        }
        Ok(pairs)
    }

    /// Goes past the cache, or linking would push out the keys that are in use.
    fn read_public_key(&self, object: &Object) -> Result<PublicKeyHash, Error> {
        self.self_tested()?;
        let domain = self.replicator.state().read().masking_domain();
        let blob = self.replicator.blob(object.id)?.ok_or_else(Refusal::no_such_object)?;
        let content = self.masking.unmask(&domain, object.id, &object.meta, &blob)?;
        Ok(public_key_hash(&object.meta, &content).unwrap_or(PublicKeyHash::UNREADABLE))
    }
}
