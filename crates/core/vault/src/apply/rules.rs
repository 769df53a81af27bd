//! Applies key rules and leases.

use super::{Reply, bad};
use crate::codec::{self, RecordKey};
use crate::level::{KEEPS_PERMANENT_USE_COUNT, LINKS_KEY_PARTS};
use crate::limits::LEASES_MAX;
use crate::refusal::prohibited;
use crate::rules::{KeyPolicy, Rules, RulesChange, UseLease, UseLedger, is_key};
use crate::{AttributeFlags, Handle, LogIndex, Object, Outcome, Principal, Refusal, State};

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
        let is_key_wide = change.is_key_wide()
            && self.level() >= LINKS_KEY_PARTS
            && self.is_latest_version(handle);
        let key_policy = is_key_wide.then(|| {
            let of_key = Rules { policy: old.key_wide_policy(), ..Rules::default() };
            of_key.changed(change.clone(), 0).policy.key_wide()
        });
        let others = if is_key_wide { self.bound_versions(handle)? } else { Vec::new() };
        let bound = Vec::from_iter(others.iter().map(|it| it.handle).chain([handle]));
        let sets_schedule = change.rotate_every_s.is_some_and(|every_s| every_s != 0);
        let new = old.changed(change, self.progress.time_ms);
        if let Some(what) = new.over_limit() {
            return Err(bad(what));
        }
        let changes_key_policy = key_policy.as_ref().is_some_and(|it| *it != old.key_wide_policy());
        if has_permanent_policy(object) && (new.policy != old.policy || changes_key_policy) {
            return Err(prohibited(format!(
                "cannot change the policy of key {handle:#x}: CKA_MODIFIABLE is false or CKA_TRUSTED is true"
            )));
        }
        if counts_anew && self.level() >= KEEPS_PERMANENT_USE_COUNT {
            self.check_count_may_restart(handle)?;
        }
        if sets_schedule && self.level() >= LINKS_KEY_PARTS {
            self.check_rotatable(object, &self.current_halves(object))?;
        } else if new.rotate_every_s != 0 && old.rotate_every_s != new.rotate_every_s {
            self.may_rotate(object)?;
        }
        let limited = new.policy.is_limited();
        self.put_rules(handle, new);
        if !limited {
            self.remove_ledger(handle);
        } else if counts_anew {
            self.open_ledger(handle);
        }
        if let Some(policy) = key_policy {
            self.set_key_policy(bound, &policy);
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

pub(super) fn has_permanent_policy(object: &Object) -> bool {
    let flags = object.meta.flags;
    flags.contains(AttributeFlags::TRUSTED) || !flags.contains(AttributeFlags::MODIFIABLE)
}
