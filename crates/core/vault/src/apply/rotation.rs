//! Applies rotations: a key's new version, with its public halves.

use std::collections::BTreeSet;

use cryptoki_sys::CKO_PUBLIC_KEY;

use super::rules::has_permanent_policy;
use super::{Reply, bad};
use crate::attributes;
use crate::level::LINKS_KEY_PARTS;
use crate::limits::{ROTATED_HALVES_MAX, VERSION_NUMBER_MAX, VERSIONS_MAX};
use crate::refusal::{failed, prohibited};
use crate::rules::{KeyPolicy, KeyVersion, is_key};
use crate::whole_key::LinkGroup;
use crate::{AttributeFlags, Handle, NewObject, Object, Outcome, Principal, Refusal, State};

impl State {
    /// Checks all that the vault knows against a new version of a key with these public halves.
    ///
    /// # Errors
    /// With the reason and its cure.
    pub fn check_rotatable(&self, object: &Object, halves: &[&Object]) -> Result<(), Refusal> {
        if self.is_replaced(object)
            && self.other_versions(object.handle).all(|it| !self.is_newest_version(it))
        {
            return Err(failed(
                "cannot rotate the key: its newest version was deleted. Undelete that, or create a new key",
            ));
        }
        self.may_rotate(object)?;
        if let Some(half) = halves.iter().find(|it| it.meta.flags.contains(AttributeFlags::TRUSTED))
        {
            return Err(prohibited(format!(
                "cannot rotate a key whose public key {:#018x} is trusted: create a new pair, and have an admin mark its public \
                 key as trusted",
                half.handle.0
            )));
        }
        if halves.len() > ROTATED_HALVES_MAX {
            return Err(failed(
                "cannot rotate a key that has more than 16 copies of its public key: delete some first",
            ));
        }
        let first = self.first_version(object.handle);
        if self.level() < LINKS_KEY_PARTS && self.version(object.handle) >= VERSIONS_MAX {
            return Err(failed(
                "cannot rotate the key: it has had 1,000 versions. Run `strongroom upgrade --raise`, so that only live ones count",
            ));
        }
        if self.version_numbers(first).count() >= VERSIONS_MAX as usize
            || self.next_version(first) > VERSION_NUMBER_MAX
        {
            return Err(failed(
                "cannot rotate the key: it has 1,000 versions. Delete those that no data needs any more",
            ));
        }
        self.has_room_for(halves.iter().chain([&object]).map(|it| &it.meta))
    }

    /// Whether a key can have a new version at all.
    pub(super) fn may_rotate(&self, object: &Object) -> Result<(), Refusal> {
        if !is_key(&object.meta) || object.meta.class == CKO_PUBLIC_KEY {
            return Err(bad(
                "only secret and private keys can be rotated: for a pair, name the private key",
            ));
        }
        if object.meta.key_type == Some(attributes::bip32::CKK_BIP32) {
            return Err(bad("cannot rotate a wallet's key: derive the next index instead"));
        }
        // The admin has trusted only this version.
        if object.meta.flags.contains(AttributeFlags::TRUSTED) {
            return Err(prohibited(
                "cannot rotate a trusted key: create a new one, and have an admin mark it as trusted",
            ));
        }
        if self.is_replaced(object) {
            return Err(failed("the key has a newer version: rotate that one instead"));
        }
        Ok(())
    }

    /// Puts new keys in the place of old ones, under their names: a secret key, or a private key
    /// and then its public halves.
    pub(super) fn rotate_keys(&mut self, who: &Principal, keys: Vec<(Handle, NewObject)>) -> Reply {
        self.check_rotation(who, &keys)?;
        self.has_room_for(keys.iter().map(|(_, key)| &key.meta))?;
        let next = self.handle_after(keys.len())?;
        let first = std::mem::replace(&mut self.progress.next_handle, next);
        let mut made = Vec::with_capacity(keys.len());
        let named = keys.first().map(|(handle, _)| *handle).unwrap_or_default();
        let number = if self.level() >= LINKS_KEY_PARTS { self.version(named) } else { 1 };
        self.replace_deleted_halves(named);
        for (handle, (old, key)) in (first.0..).map(Handle).zip(keys) {
            self.insert_new(handle, key);
            if let Some(access) = self.access(old).cloned() {
                self.put_access(handle, access);
            }
            self.succeed(old, handle, number);
            made.push(handle);
        }
        Ok(Outcome::Created(made))
    }

    /// A half that comes back later must not be found beside the new private key.
    fn replace_deleted_halves(&mut self, private: Handle) {
        let (number, public_key) =
            (self.version(private), self.object(private).and_then(Object::public_key));
        let halves =
            self.deleted.group(LinkGroup::Linked(self.first_version(private), CKO_PUBLIC_KEY));
        for half in
            Vec::from_iter(halves.filter(|it| it.public_key() == public_key).map(|it| it.handle))
        {
            self.update_stored(half, |it| it.mark_replaced(number));
        }
    }

    /// Moves the old version's settings and name to the new one. A half that was added later begins at its private key's `number`.
    fn succeed(&mut self, old: Handle, new: Handle, number: u32) {
        let mut before = self.rules(old).cloned().unwrap_or_default();
        let version = before.version.unwrap_or(KeyVersion { first: old, number, replaced: false });
        let mut rules = before.clone();
        rules.transfer = None;
        let next = self.next_version(version.first).max(version.number.saturating_add(1));
        rules.version = Some(KeyVersion { number: next, ..version });
        if self.level() >= LINKS_KEY_PARTS {
            rules.key_created_ms = self.key_created_ms(version.first);
            before.key_policy = before.policy.key_wide();
            // The limits are the key's now, so that they can be loosened for all versions.
            if !self.object(old).is_some_and(has_permanent_policy) {
                before.policy = before.policy.with_key_wide(KeyPolicy::default());
            }
        }
        // The expiry date does not carry over.
        rules.policy.expires_ms = 0;
        rules.schedule(before.rotate_every_s, self.progress.time_ms);
        before.schedule(0, 0);
        before.version = Some(KeyVersion { replaced: true, ..version });
        self.put_rules(old, before);
        self.begin_rules(new, rules);
    }

    fn check_rotation(&self, who: &Principal, keys: &[(Handle, NewObject)]) -> Result<(), Refusal> {
        self.in_phase(crate::Phase::Active)?;
        let Some(((first, _), others)) = keys.split_first() else {
            return Err(bad("the request names no key to rotate"));
        };
        let object = self.object(*first).ok_or_else(Refusal::no_such_object)?;
        if *who == Principal::System {
            let due_ms = self.rules(*first).map_or(0, |rules| rules.rotate_at_ms);
            if due_ms == 0 || due_ms > self.progress.time_ms {
                return Err(prohibited(format!("key {first:#x} is not due for rotation")));
            }
        }
        if self.level() >= LINKS_KEY_PARTS {
            self.check_linked(object)?;
            let halves = self.current_halves(object);
            self.check_rotatable(object, &halves)?;
            if !others.iter().map(|(handle, _)| *handle).eq(halves.iter().map(|it| it.handle)) {
                return Err(failed("the key's public keys have just changed: try again"));
            }
        } else {
            self.check_unlinked_rotation(object, others)?;
        }
        let mut ids = BTreeSet::new();
        for (old, new) in keys {
            let old = self.object(*old).ok_or_else(Refusal::no_such_object)?;
            if *who != Principal::System {
                self.owns(who, old)?;
            }
            self.check_successor(old, new)?;
            if !ids.insert(new.id) {
                return Err(bad("two of the new objects have the same id"));
            }
        }
        Ok(())
    }

    /// Below level 5, only the proposer knows the whole public keys.
    fn check_unlinked_rotation(
        &self,
        object: &Object,
        others: &[(Handle, NewObject)],
    ) -> Result<(), Refusal> {
        self.may_rotate(object)?;
        let is_public = |(handle, _): &(Handle, NewObject)| {
            let other = self.object(*handle);
            other.is_some_and(|other| {
                other.meta.class == CKO_PUBLIC_KEY
                    && other.meta.check_value == object.meta.check_value
                    && other.owner == object.owner
            })
        };
        if others.len() > 1 || !others.iter().all(is_public) {
            return Err(bad("only a private key's own public key can be rotated with it"));
        }
        Ok(())
    }

    fn check_successor(&self, old: &Object, new: &NewObject) -> Result<(), Refusal> {
        let is_at_limit =
            self.level() < LINKS_KEY_PARTS && self.version(old.handle) >= VERSIONS_MAX;
        if self.is_replaced(old) || is_at_limit {
            return Err(failed(
                "cannot rotate the key: it has a newer version, or already 1,000 versions",
            ));
        }
        let generated_by = new.meta.generated_by;
        let mut expected = attributes::successor(&old.meta, generated_by);
        expected.check_value = new.meta.check_value;
        if new.meta != expected || generated_by.is_none() {
            return Err(bad("the key's new version must have the same attributes as the old one"));
        }
        attributes::check_new(&new.meta, self.personality())?;
        if new.owner != old.owner {
            return Err(bad("the key's new version must have the same owner as the old one"));
        }
        super::check_blob(&new.blob)?;
        Ok(())
    }
}
