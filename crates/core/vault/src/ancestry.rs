//! The token keys from which a private key of BIP-32 was derived, or which lay on its path.
//!
//! Their quorum and policy bind the key too, and its uses count against their limits. The key lists them in
//! [`CKA_STRONGROOM_ANCESTORS`], which no template can set. Destroying an ancestor must not set its descendants free: the
//! vault refuses that while token keys descend from it, and a session key stops working.

use std::collections::BTreeSet;

use cryptoki_sys::{CKO_PRIVATE_KEY, CKR_KEY_FUNCTION_NOT_PERMITTED};

use crate::attributes::bip32::{CKA_STRONGROOM_ANCESTORS, CKK_BIP32};
use crate::guard::{AttackGuard, is_enforced};
use crate::quorum::Service;
use crate::refusal::prohibited;
use crate::{Handle, Object, ObjectMetadata, Principal, Refusal, State};

/// One entry of the attribute: 8 bytes, little-endian.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ancestor {
    pub(crate) handle: Handle,
    /// It had a quorum or a policy at the derivation.
    pub(crate) was_guarded: bool,
}

/// No token handle has this bit.
const WAS_GUARDED_BIT: u64 = Handle::SESSION_BIT;

pub(crate) fn ancestors(meta: &ObjectMetadata) -> impl Iterator<Item = Ancestor> {
    let list = meta.more.get(&CKA_STRONGROOM_ANCESTORS).map_or(&[][..], Vec::as_slice);
    list.as_chunks().0.iter().map(|entry| {
        let entry = u64::from_le_bytes(*entry);
        Ancestor {
            handle: Handle(entry & !WAS_GUARDED_BIT),
            was_guarded: entry & WAS_GUARDED_BIT != 0,
        }
    })
}

/// Replaces the attribute, unless the list is empty.
pub(crate) fn set_ancestors(meta: &mut ObjectMetadata, list: Vec<Ancestor>) {
    let entry = |it: &Ancestor| {
        (it.handle.0 | if it.was_guarded { WAS_GUARDED_BIT } else { 0 }).to_le_bytes()
    };
    if !list.is_empty() {
        meta.more.insert(CKA_STRONGROOM_ANCESTORS, list.iter().flat_map(entry).collect());
    }
}

/// The check value of a private key of BIP-32; `None` for other objects.
pub(crate) fn wallet_check_value(meta: &ObjectMetadata) -> Option<[u8; 3]> {
    meta.check_value.filter(|_| meta.class == CKO_PRIVATE_KEY && meta.key_type == Some(CKK_BIP32))
}

impl State {
    /// Whether any private token key of BIP-32 could lie below `parent`.
    #[must_use]
    pub fn has_other_wallet_keys(&self, parent: &Object) -> bool {
        self.objects
            .wallet_keys()
            .iter()
            .any(|(_, key)| parent.governing_keys().all(|it| it != *key))
    }

    /// The private token keys of BIP-32 with this check value, oldest first. Different keys can have the same one.
    pub fn wallet_keys(&self, check_value: [u8; 3]) -> impl Iterator<Item = &Object> {
        let range = (check_value, Handle(0))..=(check_value, Handle(u64::MAX));
        self.objects.wallet_keys().range(range).filter_map(|(_, key)| self.object(*key))
    }

    /// Notes in `child` that it descends from `parent`, the parent's ancestors, and the token keys `on_path`.
    ///
    /// # Errors
    /// CKR_ACTION_PROHIBITED if a key on the path adds a second quorum: [`State::quorum_key`] would enforce only one.
    pub fn record_ancestors(
        &self,
        parent: &Object,
        on_path: &[Handle],
        child: &mut ObjectMetadata,
    ) -> Result<(), Refusal> {
        let has_quorum = |key: &Handle| self.access(*key).is_some_and(|it| it.highest_quorum() > 1);
        let on_path = on_path.iter().copied();
        if let Some(key) = on_path.clone().rfind(has_quorum)
            && parent.governing_keys().chain(on_path.clone()).filter(has_quorum).count() > 1
        {
            return Err(prohibited(format!(
                "several keys on this path have a quorum: derive from key {key:#x} instead"
            )));
        }
        let added = [parent.handle]
            .into_iter()
            .chain(on_path)
            .map(|handle| Ancestor { handle, was_guarded: false });
        let all = ancestors(&parent.meta).chain(added).filter(|it| !it.handle.is_session());
        if is_enforced(AttackGuard::Ancestry) {
            set_ancestors(child, all.collect());
            self.mark_guarded_ancestors(child);
        }
        Ok(())
    }

    /// Notes which ancestors have a quorum or a policy now, so that the key never works without them.
    pub(crate) fn mark_guarded_ancestors(&self, meta: &mut ObjectMetadata) {
        let marked = |it: Ancestor| Ancestor {
            was_guarded: it.was_guarded || self.is_guarded(it.handle),
            ..it
        };
        set_ancestors(meta, ancestors(meta).map(marked).collect());
    }

    /// Whether a token key on the path of a derivation by `who` binds the child.
    ///
    /// A transfer can part an account key from its seed, or from any copy of that. So for a user who has taken part in
    /// one, the keys of all users count.
    #[must_use]
    pub fn binds_derivations_of(&self, who: &Principal, key: &Object) -> bool {
        let is_party = who.user().is_some_and(|user| self.is_transfer_party(user));
        self.owns(who, key).is_ok() || (is_party && is_enforced(AttackGuard::TransferredWallets))
    }

    /// The keys that a transfer of these moves: with all their parts and their wallet's descendants, as far as those are
    /// live and have the same owner.
    #[must_use]
    pub fn keys_moving_with(&self, keys: &[Handle]) -> BTreeSet<Handle> {
        let owner = keys.first().and_then(|key| self.object(*key)).map(|key| key.owner);
        let versions = keys.iter().flat_map(|key| self.other_versions(*key).chain([*key]));
        let wallet_keys =
            self.objects.wallet_keys().iter().filter_map(|(_, key)| self.object(*key));
        let descendants =
            wallet_keys.filter(|it| ancestors(&it.meta).any(|it| keys.contains(&it.handle)));
        let all = versions.filter_map(|key| self.object(key)).chain(descendants);
        let is_moved = |it: &&Object| Some(it.owner) == owner && self.object(it.handle).is_some();
        let moved = all.filter(is_moved).map(|it| it.handle);
        if self.level() < crate::level::LINKS_KEY_PARTS {
            return moved.collect();
        }
        let whole_keys = BTreeSet::from_iter(moved.map(|it| self.key_of(it)));
        let parts = whole_keys.into_iter().flat_map(|key| self.key_parts(key));
        parts.filter(is_moved).map(|it| it.handle).collect()
    }

    /// The key whose approvals a use or change of `object` needs, if any: itself or an ancestor.
    #[must_use]
    pub fn quorum_key(&self, service: Service, object: &Object) -> Option<Handle> {
        object.governing_keys().find(|key| self.needs_quorum(service, *key))
    }

    /// The number of approvals that it has or inherits.
    #[must_use]
    pub fn quorum_value(&self, service: Service, object: &Object) -> u32 {
        self.approvals_required(service, self.quorum_key(service, object).unwrap_or(object.handle))
    }

    /// Whether an ancestor has, or had, a quorum or a policy.
    #[must_use]
    pub fn has_guarded_ancestor(&self, meta: &ObjectMetadata) -> bool {
        ancestors(meta).any(|it| it.was_guarded || self.is_guarded(it.handle))
    }

    /// Refuses a key whose quorum or policy has gone with an ancestor.
    pub(crate) fn check_ancestors_exist(&self, meta: &ObjectMetadata) -> Result<(), Refusal> {
        match ancestors(meta).find(|it| it.was_guarded && self.object(it.handle).is_none()) {
            None => Ok(()),
            Some(Ancestor { handle, .. }) => Err(Refusal::new(
                CKR_KEY_FUNCTION_NOT_PERMITTED,
                format!(
                    "the key has the quorum or policy of key {handle:#x}, which no longer exists"
                ),
            )),
        }
    }

    /// Refuses to destroy a key whose quorum or policy binds token keys.
    pub(crate) fn check_no_dependants(&self, handle: Handle) -> Result<(), Refusal> {
        let has = |was_guarded| self.objects.has_descendants(Ancestor { handle, was_guarded });
        if has(true) || (has(false) && self.is_guarded(handle)) {
            return Err(prohibited(format!(
                "cannot destroy key {handle:#x}: keys that were derived from it have its quorum or policy. Destroy them first"
            )));
        }
        Ok(())
    }
}

impl Object {
    /// The keys whose quorum and policy apply to it: itself and its ancestors.
    pub fn governing_keys(&self) -> impl Iterator<Item = Handle> {
        [self.handle].into_iter().chain(ancestors(&self.meta).map(|it| it.handle))
    }
}
