//! Puts objects and records into the live tables again: after a deletion, or from a backup.

use std::collections::BTreeSet;

use cryptoki_sys::CKR_DEVICE_MEMORY;

use super::{Reply, bad};
use crate::ancestry::ancestors;
use crate::last_use::LastUse;
use crate::level::{LINKS_KEY_PARTS, SHARES_LIMITS};
use crate::limits::{USER_RECORDS_BYTES_MAX, VERSION_NUMBER_MAX, VERSIONS_MAX};
use crate::refusal::{failed, prohibited};
use crate::rules::{KeyVersion, Rules, UseLedger};
use crate::state::is_public_part;
use crate::whole_key::has_public_key;
use crate::{
    Action, CompleteObject, Handle, KeyPermissions, ObjectSet, Outcome, Principal, Refusal, Role,
    State, StateChange, attributes,
};

impl State {
    pub(super) fn rescue(
        &mut self,
        who: &Principal,
        mut set: ObjectSet,
        blobs: Vec<Vec<u8>>,
        settings: &[CompleteObject],
    ) -> Reply {
        self.authorise(who, &Action::ManageUsers)?;
        let restored = self.plan_settings(settings)?;
        if !restored.is_empty() && set == ObjectSet::default() {
            self.restore_settings(restored);
            return Ok(Outcome::Done);
        }
        set.objects.iter_mut().for_each(|it| self.admit(it));
        let markers =
            set.records.iter().filter_map(|it| self.rescue_marker(it.owner, &it.content.parent));
        let markers =
            BTreeSet::from_iter(markers.filter(|_| self.level() >= SHARES_LIMITS).map(|it| it.id));
        if blobs.len() != set.objects.len() || !self.is_well_formed(&set, &markers) {
            return Err(bad("the rescued objects are malformed"));
        }
        blobs.iter().try_for_each(|blob| super::check_blob(blob))?;
        let owners = set.objects.iter().map(|it| it.object.owner);
        let mut owners = owners.chain(set.records.iter().map(|record| record.owner));
        let ids = BTreeSet::from_iter(set.objects.iter().map(|it| it.object.id));
        if owners.any(|id| self.user(id).is_none_or(|user| user.role != Role::CryptoUser))
            || set
                .handles()
                .any(|handle| self.is_handle_taken(handle) && !markers.contains(&handle))
            || self.stored_objects_after(Handle(0)).any(|object| ids.contains(&object.id))
        {
            return Err(failed(
                "the cluster's keys or users have just changed: repeat this command",
            ));
        }
        self.check_put_back(&set)?;

        // A later key must not get a handle that these have or refer to.
        let highest = set.handles().chain(set.objects.iter().flat_map(references)).max();
        self.progress.next_handle =
            self.progress.next_handle.max(Handle(highest.unwrap_or_default().0 + 1));
        for (complete, blob) in set.objects.iter_mut().zip(blobs) {
            self.changes.0.push(StateChange::PutBlob { id: complete.object.id, blob });
            // The leases are those of another log.
            let since = self.applied();
            complete.ledger =
                complete.ledger.take().map(|it| UseLedger { since, leases: [].into(), ..it });
        }
        for record in &mut set.records {
            self.derive_running_deadlines(record);
            self.restart_waiting_period(record);
        }
        self.restore_settings(restored);
        markers.into_iter().for_each(|id| self.remove_user_record(id));
        let handles: Vec<_> = set.objects.iter().map(|it| it.object.handle).collect();
        self.put_back(set);
        for handle in handles {
            self.hide_replaced_half(handle);
            // Its last use was destroyed with it.
            let unknown = LastUse { tracked_since_ms: self.time_ms(), ..LastUse::default() };
            self.merge_last_use(handle, unknown);
        }
        Ok(Outcome::Done)
    }

    /// Fits an object from a backup to this cluster's level, and to the parts of its key that are here.
    pub(super) fn admit(&self, arrival: &mut CompleteObject) {
        if self.level() < LINKS_KEY_PARTS {
            // An older HSM does not see these fields, and all must reach the same state.
            (arrival.object.link, arrival.rules.key_policy, arrival.rules.key_created_ms) =
                Default::default();
            arrival.rules.transfer = None;
            return;
        }
        self.bind_arrival(arrival);
    }

    /// A half from before a rotation must not be found beside the new private key.
    fn hide_replaced_half(&mut self, handle: Handle) {
        let half = self.object(handle).filter(|it| it.is_public_half());
        let version = half.and_then(|it| self.stored_version(self.private_version_of(it)?.handle));
        if let Some(version) = version.filter(|it| it.replaced) {
            self.update_stored(handle, |it| it.mark_replaced(version.number));
        }
    }

    /// The highest number that an arriving version may have.
    pub(super) fn version_number_max(&self) -> u32 {
        if self.level() >= LINKS_KEY_PARTS { VERSION_NUMBER_MAX } else { 2 * VERSIONS_MAX }
    }

    /// Whether a set could have come from a state. Its decoder has checked the limits of each part.
    /// The parents of `markers` may get further children.
    fn is_well_formed(&self, set: &ObjectSet, markers: &BTreeSet<Handle>) -> bool {
        let (handles, count) = (BTreeSet::from_iter(set.handles()), set.handles().count());
        let ids = BTreeSet::from_iter(set.objects.iter().map(|it| it.object.id));
        let is_in_range =
            |handle: Handle| (Handle::FIRST.0..Handle::SESSION_BIT / 2).contains(&handle.0);
        let is_valid = |it: &CompleteObject| {
            attributes::check_new(&it.object.meta, self.personality()).is_ok()
                && it.ledger.is_some() == it.rules.policy.is_limited()
                && it.version_number() <= self.version_number_max()
                && (it.object.link.is_none() || has_public_key(&it.object.meta))
                && (it.object.linked_key().is_none() || is_public_part(&it.object))
                && references(it).all(is_in_range)
        };
        let markers = markers.iter().filter_map(|id| self.user_records.get(*id));
        let mut parents = BTreeSet::from_iter(markers.map(|it| (it.owner, &it.content.parent)));
        let mut names = BTreeSet::new();
        let are_records_valid = set.records.iter().all(|record| {
            let (name, parent) =
                ((record.owner, &record.name), (record.owner, &record.content.parent));
            let has_parent =
                if parent.1.is_empty() { parents.insert(name) } else { parents.contains(&parent) };
            has_parent
                && names.insert(name)
                && record.keys.iter().all(|key| handles.contains(&key.handle))
        });
        count > 0
            && (handles.len(), ids.len()) == (count, set.objects.len())
            && handles.iter().copied().all(is_in_range)
            && set.objects.iter().all(is_valid)
            && are_records_valid
    }

    /// Checks the room, the records' names, and that no key would be free of an ancestor's quorum or policy.
    pub(super) fn check_put_back(&self, set: &ObjectSet) -> Result<(), Refusal> {
        self.has_room_for(set.objects.iter().map(|it| &it.object.meta))?;
        let weight: usize = set.records.iter().map(|it| it.content.weight_bytes(&it.name)).sum();
        if weight > 0 && self.user_records.weight_bytes() + weight > USER_RECORDS_BYTES_MAX {
            let message = "the cluster is at its limit of 256 MiB of records; delete some first";
            return Err(Refusal::new(CKR_DEVICE_MEMORY, message));
        }
        let mut names = BTreeSet::new();
        if set.records.iter().any(|it| {
            self.user_records.named(it.owner, &it.name).is_some()
                || !names.insert((it.owner, &it.name))
        }) {
            return Err(prohibited(
                "another record has the name of one that would come back: delete it first",
            ));
        }
        let returning = BTreeSet::from_iter(set.object_handles());

        let missing = set.objects.iter().flat_map(|it| ancestors(&it.object.meta)).find(|it| {
            self.object(it.handle).is_none()
                && !returning.contains(&it.handle)
                && (it.was_guarded
                    || self.deleted.object(it.handle).is_some_and(CompleteObject::is_guarded))
        });
        match missing {
            Some(ancestor) => Err(prohibited(format!(
                "the key has the quorum or policy of key {:#018x}, from which it was derived: bring that one back first",
                ancestor.handle.0
            ))),
            None => Ok(()),
        }
    }

    /// The blobs are stored already.
    pub(super) fn put_back(&mut self, set: ObjectSet) {
        let handles = Vec::from_iter(set.object_handles());
        self.key_events.changed.extend(&handles);
        let mut versions = Vec::new();
        let now_ms = self.time_ms();
        for CompleteObject { mut object, access, mut rules, ledger } in set.objects {
            let handle = object.handle;
            // Clients may still have its attributes in a cache.
            object.version = object.version.saturating_add(1);
            self.put_object(object);
            self.put_access(handle, self.with_present_users(access));
            // The clock may have been corrected meanwhile.
            if let Some(ledger) = ledger {
                self.put_ledger(
                    handle,
                    UseLedger { period_ms: ledger.period_ms.min(now_ms), ..ledger },
                );
            }
            let latest_ms = now_ms.saturating_add(rules.rotate_every_s.saturating_mul(1000));
            rules.rotate_at_ms = rules.rotate_at_ms.min(latest_ms);
            versions.push((handle, rules));
        }
        self.put_versions(versions);
        for mut record in set.records {
            record.version = self.applied();
            self.put_user_record(record);
        }
        handles.into_iter().for_each(|handle| self.update_links(handle));
    }

    /// Sorts a key's users into the live and the deleted ones, and drops those that are gone.
    pub(super) fn with_present_users(&self, access: KeyPermissions) -> KeyPermissions {
        let all = access.shared.union(&access.deleted_users).copied();
        let present = all.filter(|id| self.owner_name(*id).is_some());
        let (shared, deleted_users) = present.partition(|id| self.user(*id).is_some());
        KeyPermissions { shared, deleted_users, ..access }
    }

    /// Stores the rules of keys that other versions may have been made without. Afterwards no two versions of a key
    /// have one number, and only the newest has the key's name and schedule.
    pub(super) fn put_versions(&mut self, keys: Vec<(Handle, Rules)>) {
        let arriving = BTreeSet::from_iter(keys.iter().map(|(handle, _)| *handle));
        let mut firsts = BTreeSet::new();
        for (handle, mut rules) in keys {
            let (first, number) = rules.version.map_or((handle, 1), |it| (it.first, it.number));
            if self.version_numbers(first).any(|it| it.0 == number && it.1 != handle) {
                // Two sites have each rotated the key. This site's version keeps the name.
                rules.version =
                    Some(KeyVersion { first, number: self.next_version(first), replaced: true });
                rules.schedule(0, 0);
            }
            firsts.insert(first);
            self.put_rules(handle, rules);
        }
        for first in firsts {
            let all = Vec::from_iter(self.version_numbers(first));
            let named = all.iter().filter(|(_, it)| all.len() > 1 && self.is_newest_version(*it));
            let named = Vec::from_iter(named.rev());
            // An arriving version must not change the schedule of a live one.
            let scheduled = named.iter().find(|(_, it)| !arriving.contains(it)).or(named.first());
            let schedule = scheduled
                .and_then(|(_, it)| self.rules(*it))
                .map_or((0, 0), |it| (it.rotate_every_s, it.rotate_at_ms));
            for (newer, &(number, handle)) in named.into_iter().enumerate() {
                let mut rules = self.rules(handle).cloned().unwrap_or_default();
                rules.version = Some(KeyVersion { first, number, replaced: newer > 0 });
                (rules.rotate_every_s, rules.rotate_at_ms) =
                    if newer > 0 { (0, 0) } else { schedule };
                self.put_rules(handle, rules);
            }
            self.spread_key_policy(first);
        }
    }

    /// A version may have been the newest when it was deleted, or until another arrived. It then lacks its key's policy.
    fn spread_key_policy(&mut self, first: Handle) {
        let latest = self.latest_version(first).filter(|_| self.level() >= LINKS_KEY_PARTS);
        let Some(policy) = latest.map(|it| it.rules.key_wide_policy()) else { return };
        for version in Vec::from_iter(self.stored_versions(first)) {
            let own = self.stored_rules(version).map(|it| it.key_policy.intersection(&policy));
            self.set_key_policy(vec![version], &own.unwrap_or_default());
        }
    }
}

/// The other keys that a key names by their handles.
fn references(key: &CompleteObject) -> impl Iterator<Item = Handle> {
    ancestors(&key.object.meta)
        .map(|it| it.handle)
        .chain([key.first_version()])
        .chain(key.object.linked_key())
}
