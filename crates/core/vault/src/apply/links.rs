//! Links public halves and certificates to their private keys. [`crate::whole_key`] has the model.

use cryptoki_sys::CKO_PRIVATE_KEY;

use super::{Reply, bad};
use crate::level::LINKS_KEY_PARTS;
use crate::limits::{KEY_COPIES_MAX, LINKS_PER_ENTRY_MAX, RELINKED_PARTS_MAX};
use crate::refusal::failed;
use crate::whole_key::{
    BestMatch, KeyLink, LinkGroup, LinkState, PublicKeyHash, best_match, has_public_key,
    shared_names,
};
use crate::{Action, Handle, Object, ObjectId, Outcome, Principal, Refusal, State};

impl State {
    /// Refuses a command that needs all parts of this object's key while some may still be unknown.
    ///
    /// # Errors
    /// CKR_FUNCTION_FAILED.
    pub fn check_linked(&self, object: &Object) -> Result<(), Refusal> {
        if has_public_key(&object.meta) && self.is_linking() {
            return Err(failed(
                "the cluster is still linking its older keys to their public keys and certificates: try again in a minute",
            ));
        }
        Ok(())
    }

    /// Links these objects of a backup's state, and those that were pending. The state is in memory only.
    pub fn link_backup(&mut self, public_keys: &[(Handle, ObjectId, PublicKeyHash)]) {
        self.identify(public_keys);
        let pending =
            self.stored_group(LinkGroup::Pending).filter(|it| it.meta.class != CKO_PRIVATE_KEY);
        for (handle, state) in Vec::from_iter(
            pending.filter_map(|it| Some((it.handle, self.inferred_state(it, None)?))),
        ) {
            self.set_link_state(handle, state);
        }
        (self.changes, self.key_events) = Default::default();
        self.outdated.changed.clear();
    }

    pub(super) fn link_objects(
        &mut self,
        who: &Principal,
        public_keys: &[(Handle, ObjectId, PublicKeyHash)],
    ) -> Reply {
        self.authorise(who, &Action::Maintain)?;
        if public_keys.len() > LINKS_PER_ENTRY_MAX {
            return Err(bad("one entry can link at most 512 objects"));
        }
        self.identify(public_keys);
        let pending = self.stored_group(LinkGroup::Pending).take(LINKS_PER_ENTRY_MAX);
        for handle in Vec::from_iter(pending.map(|it| it.handle)) {
            self.update_links(handle);
        }
        Ok(Outcome::Done)
    }

    fn identify(&mut self, public_keys: &[(Handle, ObjectId, PublicKeyHash)]) {
        for &(handle, id, public_key) in public_keys {
            let is_wanted =
                |it: &Object| it.id == id && it.link.is_none() && has_public_key(&it.meta);
            if self.stored_object(handle).is_some_and(is_wanted) {
                self.update_stored(handle, |it| {
                    it.object.link = Some(KeyLink::pending(public_key))
                });
            }
        }
    }

    /// Links the objects that one entry has made.
    pub(super) fn link_created(&mut self, handles: &[Handle]) {
        let objects = || handles.iter().filter_map(|it| self.object(*it));
        let made_with = |part: &Object| {
            let is_private = |it: &&Object| {
                it.meta.class == CKO_PRIVATE_KEY && it.public_key() == part.public_key()
            };
            let private = objects().find(is_private).filter(|it| it.public_key().is_some())?;
            (part.meta.class != CKO_PRIVATE_KEY).then(|| (part.handle, self.key_of(private.handle)))
        };
        for (part, key) in Vec::from_iter(objects().filter_map(made_with)) {
            self.set_link_state(part, LinkState::Created(key));
        }
        handles.iter().for_each(|handle| self.update_links(*handle));
    }

    /// Applies the rule to an object that has arrived or was renamed. For a private key, applies it to all that may be its parts.
    pub(super) fn update_links(&mut self, handle: Handle) {
        let Some(object) = self.stored_object(handle).filter(|it| it.public_key().is_some()) else {
            return;
        };
        if self.unidentified_objects().next().is_some() {
            // Any of those may be a better match.
            if object.linked_key().is_none() {
                self.set_link_state(handle, LinkState::Pending);
            }
        } else if object.meta.class == CKO_PRIVATE_KEY {
            let private = object.clone();
            self.set_link_state(handle, LinkState::Unlinked);
            self.relink_parts_of(&private);
        } else if let Some(state) = self.inferred_state(object, None) {
            self.set_link_state(handle, state);
        }
    }

    /// Applies the rule to the live public keys and certificates that match a private key, which may be gone.
    pub(super) fn relink_parts_of(&mut self, private: &Object) {
        let public_key = private.public_key().filter(|_| private.meta.class == CKO_PRIVATE_KEY);
        let Some(public_key) = public_key else { return };
        let copies = self.objects.group(LinkGroup::PrivateKeys(private.owner, public_key));
        if copies.skip(KEY_COPIES_MAX).chain(self.unidentified_objects()).next().is_some() {
            return;
        }
        let parts = self.objects.group(LinkGroup::PublicParts(private.owner, public_key));
        let parts = parts.rev().take(RELINKED_PARTS_MAX);
        let states = Vec::from_iter(
            parts.filter_map(|it| Some((it.handle, self.inferred_state(it, Some(private))?))),
        );
        for (handle, state) in states {
            self.set_link_state(handle, state);
        }
    }

    /// The state that the rule gives a public key or a certificate; `None` if its link stays. `changed` is a private key that
    /// has just arrived or gone.
    fn inferred_state(&self, part: &Object, changed: Option<&Object>) -> Option<LinkState> {
        let group = LinkGroup::PrivateKeys(part.owner, part.public_key()?);
        let is_live = self.object(part.handle).is_some();
        let live = self.objects.group(group).map(|it| (it, is_live));
        // A deleted key gains no new part, but an older object may have belonged to it.
        let is_older = part.link?.state == LinkState::Pending && !self.is_new(part);
        let deleted = self.deleted.group(group).rev().map(|it| (it, !is_live));
        let best = match self.objects.group(group).nth(KEY_COPIES_MAX) {
            Some(_) => BestMatch::Ambiguous,
            None => best_match(
                &part.meta,
                live.chain(deleted.take(if is_older { KEY_COPIES_MAX } else { 0 })),
            ),
        };
        match (best, part.linked_key()) {
            (BestMatch::One(private), None) => {
                Some(LinkState::Inferred(self.key_of(private.handle)))
            }
            (BestMatch::One(private), Some(key)) => {
                let other = self.key_of(private.handle);
                (other != key && self.takes_over(private, part, changed))
                    .then_some(LinkState::Inferred(other))
            }
            // Nobody can rename what a gateway holds, and it is never rotated.
            (BestMatch::Ambiguous, None)
                if self.objects.group(group).next().is_some() && !self.is_held(part) =>
            {
                Some(LinkState::Ambiguous)
            }
            (BestMatch::Ambiguous | BestMatch::None, None) => Some(LinkState::Unlinked),
            (BestMatch::Ambiguous | BestMatch::None, Some(_)) => None,
        }
    }

    /// Whether the running entry has made this object.
    fn is_new(&self, object: &Object) -> bool {
        self.key_events.created.contains(&object.handle)
    }

    /// Whether a live copy of a private key gets a part that is linked to the original.
    fn takes_over(&self, copy: &Object, part: &Object, changed: Option<&Object>) -> bool {
        if self.is_replaced(part) {
            return false;
        }
        let original = self.private_version_of(part);
        let is_original_live = original.is_some_and(|it| self.object(it.handle).is_some());
        let is_inferred = part.link.is_some_and(|it| matches!(it.state, LinkState::Inferred(_)));
        let is_better = shared_names(&part.meta, &copy.meta)
            > original.map_or(0, |it| shared_names(&part.meta, &it.meta));
        // Programs change a key by copying or importing it again, and deleting the original.
        let has_its_names = |it: &Object| {
            (&it.meta.label, &it.meta.cka_id) == (&copy.meta.label, &copy.meta.cka_id)
        };
        let is_orphan =
            part.linked_key().is_some_and(|key| self.stored_versions(key).next().is_none());
        let is_replacement = !is_original_live
            && original.or(changed.filter(|_| is_orphan)).is_some_and(has_its_names)
            && self
                .objects
                .group(LinkGroup::Linked(self.key_of(copy.handle), part.meta.class))
                .next()
                .is_none();
        is_replacement || (is_better && (is_inferred || !is_original_live))
    }

    fn set_link_state(&mut self, handle: Handle, state: LinkState) {
        let Some(old) =
            self.stored_object(handle).filter(|it| it.link.is_some_and(|it| it.state != state))
        else {
            return;
        };
        let was_linked = old.linked_key().is_some();
        self.update_stored(handle, |it| {
            it.object.link.iter_mut().for_each(|link| link.state = state)
        });
        if was_linked || matches!(state, LinkState::Inferred(_) | LinkState::Created(_)) {
            self.key_events.linked.push(handle);
        }
    }

    /// The link of a new object. An older HSM does not see the hash, and all must reach the same state.
    pub(super) fn new_link(
        &self,
        public_key: Option<PublicKeyHash>,
        meta: &crate::ObjectMetadata,
    ) -> Option<KeyLink> {
        public_key
            .filter(|_| self.level() >= LINKS_KEY_PARTS && has_public_key(meta))
            .map(KeyLink::pending)
    }
}
