//! Applies key rules, rotations and leases.

use std::collections::BTreeSet;

use cryptoki_sys::CKO_PUBLIC_KEY;

use super::{Reply, bad};
use crate::attributes;
use crate::codec::{self, RecordKey};
use crate::level::KEEPS_PERMANENT_USE_COUNT;
use crate::limits::{LEASES_MAX, VERSIONS_MAX};
use crate::refusal::{failed, prohibited};
use crate::rules::{KeyPolicy, KeyVersion, Rules, RulesChange, UseLease, UseLedger, is_key};
use crate::{
    AttributeFlags, Handle, LogIndex, NewObject, Object, Outcome, Principal, Refusal, State,
};

impl State {
    pub(super) fn set_rules(
        &mut self,
        who: &Principal,
        handle: Handle,
        change: RulesChange,
    ) -> Reply {
        let object = self.object(handle).ok_or_else(Refusal::no_such_object)?;
        self.owns(who, object)?;
        if !is_key(&object.meta) {
            return Err(bad(format!(
                "cannot set tags or a policy: object {handle:#x} is not a key"
            )));
        }
        let old = self.rules(handle).cloned().unwrap_or_default();
        let counts_anew = change.uses_max.is_some() || change.rate.is_some();
        let new = old.changed(change, self.progress.time_ms);
        if let Some(what) = new.over_limit() {
            return Err(bad(what));
        }
        if has_permanent_policy(object) && new.policy != old.policy {
            return Err(prohibited(format!(
                "cannot change the policy of key {handle:#x}: CKA_MODIFIABLE is false or CKA_TRUSTED is true"
            )));
        }
        if counts_anew && self.level() >= KEEPS_PERMANENT_USE_COUNT {
            self.check_count_may_restart(handle)?;
        }
        if new.rotate_every_s != 0 && old.rotate_every_s != new.rotate_every_s {
            self.may_rotate(object)?;
        }
        let limited = new.policy.is_limited();
        self.put_rules(handle, new);
        if !limited {
            self.remove_ledger(handle);
        } else if counts_anew {
            self.open_ledger(handle);
        }
        Ok(Outcome::Done)
    }

    /// Checks that a key's uses may be counted from zero again.
    ///
    /// # Errors
    /// CKR_ACTION_PROHIBITED if a permanent policy limits them.
    pub fn check_count_may_restart(&self, handle: Handle) -> Result<(), Refusal> {
        if self.ledger(handle).is_some() && self.object(handle).is_some_and(has_permanent_policy) {
            return Err(prohibited(format!(
                "cannot reset the use limit of key {handle:#x}: CKA_MODIFIABLE is false or CKA_TRUSTED is true. Use a new key"
            )));
        }
        Ok(())
    }

    /// Whether a key can have a new version at all.
    fn may_rotate(&self, object: &Object) -> Result<(), Refusal> {
        if !is_key(&object.meta) || object.meta.class == CKO_PUBLIC_KEY {
            return Err(bad(
                "only secret and private keys can be rotated: for a pair, name the private key",
            ));
        }
        if object.meta.key_type == Some(attributes::bip32::CKK_BIP32) {
            return Err(bad("cannot rotate a wallet's key: derive the next index instead"));
        }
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

    /// Puts new keys in the place of old ones, under their names: a secret key, or both halves of a
    /// pair, the private one first.
    pub(super) fn rotate_keys(&mut self, who: &Principal, keys: Vec<(Handle, NewObject)>) -> Reply {
        self.check_rotation(who, &keys)?;
        self.has_room_for(keys.iter().map(|(_, key)| &key.meta))?;
        let next = self.handle_after(keys.len())?;
        let first = std::mem::replace(&mut self.progress.next_handle, next);
        let mut made = Vec::with_capacity(keys.len());
        for (handle, (old, key)) in (first.0..).map(Handle).zip(keys) {
            self.insert_new(handle, key);
            if let Some(access) = self.access(old).cloned() {
                self.put_access(handle, access);
            }
            self.succeed(old, handle);
            made.push(handle);
        }
        Ok(Outcome::Created(made))
    }

    /// Moves the old version's settings and name to the new one.
    fn succeed(&mut self, old: Handle, new: Handle) {
        let mut before = self.rules(old).cloned().unwrap_or_default();
        let version =
            before.version.unwrap_or(KeyVersion { first: old, number: 1, replaced: false });
        let mut rules = before.clone();
        rules.version = Some(KeyVersion { number: self.next_version(version.first), ..version });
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

    fn check_successor(&self, old: &Object, new: &NewObject) -> Result<(), Refusal> {
        if self.is_replaced(old) || self.version(old.handle) >= VERSIONS_MAX {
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

    /// Takes back the rest of a block, and leases another on request.
    pub(super) fn lease_uses(
        &mut self,
        who: &Principal,
        handle: Handle,
        (returned, unused): (LogIndex, u64),
        wanted: u64,
    ) -> Reply {
        self.authorise(who, &crate::Action::Maintain)?;
        if let Some(mut key) = self.deleted.holder(handle).cloned() {
            // The key was deleted while an HSM had uses left. It must come back with its true count.
            let objects = key.set.objects.iter_mut().filter(|it| it.object.handle == handle);
            objects.flat_map(|it| &mut it.ledger).for_each(|it| it.take_back(returned, unused));
            self.put_deleted(key);
        }
        let policy = self.rules(handle).map(|rules| rules.policy.clone());
        let (Some(policy), Some(mut ledger)) = (policy, self.ledger(handle).cloned()) else {
            // Not limited any more, or gone: the caller looks again.
            return Ok(Outcome::Leased { uses: 0, until_ms: 0 });
        };
        ledger.take_back(returned, unused);
        let leased = self.lease(&policy, &mut ledger, wanted);
        self.put_ledger(handle, ledger);
        Ok(leased)
    }

    fn lease(&self, policy: &KeyPolicy, ledger: &mut UseLedger, wanted: u64) -> Outcome {
        let now_ms = self.progress.time_ms;
        let left = ledger.left(policy, now_ms);
        // Blocks shrink as uses run out, so that all HSMs get some and a lost block costs little.
        let hsms = self.members.hsms().count().max(1) as u64;
        let uses = wanted.min((left / (4 * hsms)).max(1)).min(left);
        if uses == 0 {
            return Outcome::Leased { uses: 0, until_ms: 0 };
        }
        let mut until_ms = 0;
        if policy.rate.uses != 0 {
            if ledger.is_over(policy.rate, now_ms) {
                (ledger.period_ms, ledger.period_leased) = (now_ms, 0);
            }
            ledger.period_leased = ledger.period_leased.saturating_add(uses);
            until_ms = ledger.period_end_ms(policy.rate);
        }
        ledger.leased = ledger.leased.saturating_add(uses);
        let lease = UseLease { uses, period_ms: ledger.period_ms };
        ledger.leases.insert(self.progress.applied, lease);
        if ledger.leases.len() > LEASES_MAX {
            ledger.leases.pop_first();
        }
        Outcome::Leased { uses, until_ms }
    }

    pub(super) fn put_rules(&mut self, handle: Handle, rules: Rules) {
        if rules.is_plain() {
            self.remove_rules(handle);
        } else {
            self.changes.put(RecordKey::Rules(handle), codec::encode_rules(&rules));
            self.rule_table.put(handle, rules);
        }
    }

    /// The rules of a new key.
    pub(super) fn begin_rules(&mut self, handle: Handle, rules: Rules) {
        let limited = rules.policy.is_limited();
        self.put_rules(handle, rules);
        if limited {
            self.open_ledger(handle);
        }
    }

    /// Removes a key's rules.
    pub(super) fn remove_rules(&mut self, handle: Handle) {
        if self.rule_table.remove(handle) {
            self.changes.delete(RecordKey::Rules(handle));
        }
    }

    /// Begins to count the uses of a key.
    pub(super) fn open_ledger(&mut self, handle: Handle) {
        let ledger = UseLedger { since: self.progress.applied, ..UseLedger::default() };
        self.put_ledger(handle, ledger);
    }

    pub(super) fn put_ledger(&mut self, handle: Handle, ledger: UseLedger) {
        self.changes.put(RecordKey::Ledger(handle), codec::encode_ledger(&ledger));
        self.rule_table.put_ledger(handle, ledger);
    }

    pub(super) fn remove_ledger(&mut self, handle: Handle) {
        if self.rule_table.remove_ledger(handle) {
            self.changes.delete(RecordKey::Ledger(handle));
        }
    }
}

fn has_permanent_policy(object: &Object) -> bool {
    let flags = object.meta.flags;
    flags.contains(AttributeFlags::TRUSTED) || !flags.contains(AttributeFlags::MODIFIABLE)
}
