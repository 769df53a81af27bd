//! Gives a live key the settings that it has in a backup: usages, dates, mechanisms, networks, CKA_MODIFIABLE and CKA_DESTROYABLE.
//!
//! It is the way back for a key that its owner has made unusable for good. All else stays, so that it gives nobody the key's value
//! or a new right to it.

use std::collections::BTreeSet;

use super::bad;
use crate::guard::{AttackGuard, is_enforced};
use crate::level::HAS_DUAL_CONTROL;
use crate::quorum::Service;
use crate::refusal::failed;
use crate::rules::{KeyPolicy, is_key};
use crate::{AttributeFlags, CompleteObject, Handle, Object, Refusal, State, attributes};

impl State {
    /// The live versions whose settings differ from those of `backup`'s version `handle`, each with these settings. For the backup's
    /// latest version, that includes the versions that were made since.
    #[must_use]
    pub fn earlier_settings(
        &self,
        backup: &Self,
        handle: Handle,
        live: Handle,
    ) -> Vec<CompleteObject> {
        let latest = backup.latest_version(backup.stored_first_version(handle));
        let (Some(then), Some(latest)) = (backup.stored_complete(handle), latest) else {
            return Vec::new();
        };
        let key_policy = latest.rules.key_wide_policy();
        let newer = self
            .other_versions(live)
            .filter(|it| latest.object.handle == handle && self.version(*it) > self.version(live));
        let restored = |now: CompleteObject| {
            let mut wanted = now.clone();
            wanted.object.meta.flags = then.object.meta.flags;
            // A rotation makes the newest version's limits those of the key, and does not pass its expiry on.
            let own = match then.rules.version.is_some_and(|it| it.replaced) {
                true => then.rules.policy.key_wide(),
                false => KeyPolicy::default(),
            };
            let expires_ms =
                if now.object.handle == live { then.rules.policy.expires_ms } else { 0 };
            (wanted.rules.policy, wanted.rules.key_policy) =
                (KeyPolicy { expires_ms, ..own }, key_policy.clone());
            let new = now.with_settings_of(&wanted);
            let is_same = new.object == now.object
                && new.rules.effective_policy() == now.rules.effective_policy();
            (!is_same && is_enforced(AttackGuard::SettingsRescue)).then_some(new)
        };
        let versions = [live]
            .into_iter()
            .chain(newer)
            .filter(|it| self.object(*it).is_some_and(|it| self.has_own_settings(it)));
        versions.filter_map(|it| self.stored_complete(it)).filter_map(restored).collect()
    }

    /// A gateway's record decides on the keys that it holds.
    fn has_own_settings(&self, object: &Object) -> bool {
        is_key(&object.meta) && self.holder_of(object.handle).is_none()
    }

    /// Each of these live keys as it is, and with the settings that it is given.
    pub(super) fn plan_settings(
        &self,
        settings: &[CompleteObject],
    ) -> Result<Vec<(CompleteObject, CompleteObject)>, Refusal> {
        let plan = |wanted: &CompleteObject| {
            self.require_level(HAS_DUAL_CONTROL)?;
            let object = self
                .object(wanted.object.handle)
                .filter(|it| it.id == wanted.object.id && self.has_own_settings(it));
            let old = object.and_then(|it| self.stored_complete(it.handle));
            let old = old.ok_or_else(|| failed("a key was just deleted: repeat this command"))?;
            let new = old.with_settings_of(wanted);
            attributes::check_new(&new.object.meta, self.personality())?;
            new.rules.over_limit().map_or(Ok((old, new)), |what| Err(bad(what)))
        };
        settings.iter().map(plan).collect()
    }

    /// The keys whose `key-management` quorums must approve new settings.
    pub(super) fn settings_quorums(&self, settings: &[CompleteObject]) -> BTreeSet<Handle> {
        let objects = settings.iter().filter_map(|it| self.object(it.object.handle));
        objects
            .filter_map(|it| self.quorum_key(Service::KeyManagement, it))
            .map(|it| self.approving_version(it))
            .collect()
    }

    pub(super) fn restore_settings(&mut self, planned: Vec<(CompleteObject, CompleteObject)>) {
        for (_, mut new) in planned {
            let handle = new.object.handle;
            new.object.version = new.object.version.saturating_add(1);
            self.update_stored(handle, |it| *it = new);
            self.key_events.changed.push(handle);
        }
    }
}

impl CompleteObject {
    fn with_settings_of(&self, other: &Self) -> Self {
        let (mut new, flags) = (self.clone(), self.object.meta.flags);
        // The admins have trusted the key with the usages that it has now.
        let usages = if flags.contains(AttributeFlags::TRUSTED) {
            AttributeFlags(0)
        } else {
            AttributeFlags::USAGES
        };
        let restored = (usages | AttributeFlags::MODIFIABLE | AttributeFlags::DESTROYABLE).0;
        new.object.meta.flags =
            AttributeFlags((flags.0 & !restored) | (other.object.meta.flags.0 & restored));
        let own = KeyPolicy {
            expires_ms: other.rules.policy.expires_ms,
            ..self.rules.policy.with_key_wide(other.rules.policy.clone())
        };
        (new.rules.policy, new.rules.key_policy) =
            match self.rules.version.is_some_and(|it| it.replaced) {
                true => (own, other.rules.key_policy.key_wide()),
                false => (own.intersection(&other.rules.key_policy), KeyPolicy::default()),
            };
        new
    }
}
