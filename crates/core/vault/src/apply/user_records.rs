//! Transactions on a user's records, and their schedules.

use std::collections::BTreeSet;

use cryptoki_sys::{CKO_SECRET_KEY, CKR_DEVICE_MEMORY};

use super::{Reply, bad};
use crate::codec::{self, RecordKey};
use crate::level::{RECORDS_DISABLE_KEYS, SHARES_LIMITS};
use crate::limits::{
    OBJECTS_PER_ENTRY_MAX, ROTATION_MS_MIN, STATE_CHANGE_BYTES_MAX, TRANSACTION_RECORDS_MAX,
    USER_RECORD_KEYS_MAX, USER_RECORD_NAME_BYTES_MAX, USER_RECORD_SPARE_BYTES,
    USER_RECORD_VALUE_BYTES_MAX, USER_RECORDS_BYTES_MAX,
};
use crate::user_records::{HeldKey, NewKey, RecordTransaction, RecordWrite, UserRecord};
use crate::{
    Action, AttributeFlags, Handle, NewObject, ObjectMetadata, Outcome, Principal, Refusal, State,
    UserId, attributes,
};

impl State {
    pub(super) fn write_records(
        &mut self,
        who: &Principal,
        transaction: RecordTransaction,
    ) -> Reply {
        let owner = self.records_owner(who)?;
        for (name, version) in &transaction.conditions {
            self.check_version(owner, name, *version)?;
        }
        self.check_records(owner, &transaction)?;
        self.check_new_keys(who, &transaction.puts)?;
        for record in
            transaction.deletes.iter().filter_map(|name| self.user_records.named(owner, name))
        {
            self.check_room_to_keep(owner, || self.plan_record_deletion(record))?;
        }
        let mut made = Vec::new();
        for RecordWrite { name, mut content, destroy, add } in transaction.puts {
            // An older HSM does not see this field, and all must reach the same state.
            content.disabled &= self.level() >= RECORDS_DISABLE_KEYS;
            let old = self.user_records.named(owner, &name);
            // A write that keeps the deadline says nothing about the clock.
            let ends_running_ms = match old {
                Some(old) if old.content.ends_ms == content.ends_ms => old.ends_running_ms,
                _ => self.running_deadline_ms(content.ends_ms),
            };
            let old = old.map(|old| (old.id, old.keys.clone()));
            let (id, keys) = old.unwrap_or_else(|| (self.take_handle(), Vec::new()));
            let version = self.applied();
            let mut record =
                UserRecord { id, owner, name, version, content, ends_running_ms, keys };
            self.destroy_held(&mut record, |key| destroy.contains(&key.number));
            made.extend(add.into_iter().map(|key| self.hold(&mut record, key, false)));
            self.put_user_record(record);
        }
        for name in transaction.deletes {
            if let Some(id) = self.user_records.named(owner, &name).map(|record| record.id) {
                self.delete_user_record(id);
            }
        }
        Ok(outcome(made))
    }

    /// Does all that is due for one record. A rotation that can't happen is put off, so that it blocks no other record.
    pub(super) fn run_schedule(
        &mut self,
        who: &Principal,
        id: Handle,
        successor: Option<NewObject>,
    ) -> Reply {
        self.authorise(who, &Action::Maintain)?;
        let (now, now_ms) = (self.now(), self.time_ms());
        let due = self.user_records.get(id).filter(|record| record.is_due(now));
        let mut record = due
            .cloned()
            .ok_or_else(|| bad(format!("no scheduled action is due for record {id}")))?;
        if now.has_reached(record.content.ends_ms, record.ends_running_ms) {
            self.remove_user_record(id);
            return Ok(Outcome::Done);
        }
        let mut made = Vec::new();
        if record.rotation_is_due(now_ms) {
            let key = successor.and_then(|object| self.next_key(&record, object));
            let pause_ms =
                if key.is_some() { record.content.rotate_every_ms } else { ROTATION_MS_MIN };
            record.content.rotate_at_ms = now_ms.saturating_add(pause_ms);
            made.extend(key.map(|key| self.hold(&mut record, key, true)));
        }
        self.destroy_held(&mut record, |key| now.has_reached(key.ends_ms, key.ends_running_ms));
        record.version = self.applied();
        self.put_user_record(record);
        Ok(outcome(made))
    }

    /// Deletes a record with its keys and children.
    pub(crate) fn remove_user_record(&mut self, id: Handle) {
        let Some(mut record) = self.user_records.remove(id) else { return };
        self.changes.delete(RecordKey::UserRecord(id));
        self.destroy_held(&mut record, |_| true);
        for child in self.user_records.below(record.owner, &record.name) {
            self.remove_user_record(child);
        }
    }

    fn check_records(&self, owner: UserId, transaction: &RecordTransaction) -> Result<(), Refusal> {
        let RecordTransaction { puts, deletes, conditions: _, caller: _ } = transaction;
        let names: BTreeSet<&String> = puts.iter().map(|put| &put.name).chain(deletes).collect();
        if names.len() > TRANSACTION_RECORDS_MAX || names.len() < puts.len() + deletes.len() {
            return Err(bad("a transaction may change at most 16 records, each only once"));
        }
        let mut weight_bytes = self.user_records.weight_bytes();
        for (place, put) in puts.iter().enumerate() {
            let old = self.user_records.named(owner, &put.name);
            check_put(put, old, self.level() >= SHARES_LIMITS)?;
            let name = &put.content.parent;
            let earlier =
                puts[..place].iter().find(|other| other.name == *name).map(|other| &other.content);
            let parent =
                earlier.or(self.user_records.named(owner, name).map(|parent| &parent.content));
            if !name.is_empty()
                && (deletes.contains(name) || parent.is_none_or(|parent| !parent.parent.is_empty()))
            {
                return Err(bad("the parent record does not exist, or has a parent itself"));
            }
            weight_bytes += put.content.weight_bytes(&put.name);
            weight_bytes -= old.map_or(0, |old| old.content.weight_bytes(&old.name));
        }
        // Existing records may grow further: nobody must be kept from disabling a key.
        let adds = puts.iter().any(|put| self.user_records.named(owner, &put.name).is_none());
        if weight_bytes > if adds { USER_RECORDS_BYTES_MAX } else { 2 * USER_RECORDS_BYTES_MAX } {
            return Err(Refusal::new(
                CKR_DEVICE_MEMORY,
                "the cluster is at its limit of 256 MiB of records; delete some first",
            ));
        }
        Ok(())
    }

    fn check_new_keys(&self, who: &Principal, puts: &[RecordWrite]) -> Result<(), Refusal> {
        let objects = || puts.iter().flat_map(|put| &put.add).map(|key| &key.object);
        let mut ids = BTreeSet::new();
        for object in objects() {
            self.check_new_object(who, object)?;
            if object.meta.flags.contains(AttributeFlags::DESTROYABLE)
                || object.meta.flags.contains(AttributeFlags::MODIFIABLE)
            {
                return Err(bad("a record's key must be neither destroyable nor modifiable"));
            }
            if !ids.insert(object.id) || ids.len() > OBJECTS_PER_ENTRY_MAX {
                return Err(bad("a transaction may create at most 4 keys, with distinct ids"));
            }
        }
        self.handle_after(puts.len() + ids.len())?;
        self.has_room_for(objects().map(|object| &object.meta))
    }

    /// `object` as the record's next key, if it is like the last one and there is room for it.
    fn next_key(&self, record: &UserRecord, object: NewObject) -> Option<NewKey> {
        let last = record.keys.last().filter(|_| record.keys.len() < USER_RECORD_KEYS_MAX)?;
        let old = self.object(last.handle).filter(|old| old.meta.class == CKO_SECRET_KEY)?;
        let ObjectMetadata { check_value, generated_by, .. } = object.meta;
        let alike =
            ObjectMetadata { check_value, ..attributes::successor(&old.meta, generated_by) };
        self.has_room_for([&alike].into_iter()).and(self.handle_after(1)).ok()?;
        let number = last.number.checked_add(1)?;
        (object.meta == alike && object.owner == record.owner).then_some(NewKey {
            number,
            ends_ms: 0,
            object,
        })
    }

    /// The caller has checked that one is left.
    fn take_handle(&mut self) -> Handle {
        let next = Handle(self.progress.next_handle.0 + 1);
        std::mem::replace(&mut self.progress.next_handle, next)
    }

    fn hold(&mut self, record: &mut UserRecord, key: NewKey, scheduled: bool) -> Handle {
        let NewKey { number, ends_ms, object } = key;
        let handle = self.take_handle();
        self.insert_new(handle, object);
        let (added_ms, ends_running_ms) = (self.time_ms(), self.running_deadline_ms(ends_ms));
        record.keys.push(HeldKey { number, handle, added_ms, ends_ms, ends_running_ms, scheduled });
        record.keys.sort_unstable_by_key(|key| key.number);
        handle
    }

    fn destroy_held(&mut self, record: &mut UserRecord, ends: impl Fn(&HeldKey) -> bool) {
        for key in record.keys.extract_if(.., |key| ends(key)) {
            self.remove_object(key.handle);
        }
    }

    pub(super) fn put_user_record(&mut self, record: UserRecord) {
        self.changes.put(RecordKey::UserRecord(record.id), codec::encode_user_record(&record));
        self.user_records.put(record);
    }
}

fn check_put(put: &RecordWrite, old: Option<&UserRecord>, has_spare: bool) -> Result<(), Refusal> {
    if !(1..=USER_RECORD_NAME_BYTES_MAX).contains(&put.name.len()) {
        return Err(bad("the record name must be 1 to 320 bytes long"));
    }
    // A full record must still be able to disable its keys, and then to take any change that adds nothing.
    let growth_max = if put.content.disabled { STATE_CHANGE_BYTES_MAX } else { 0 };
    let with_spare =
        old.filter(|_| has_spare).map_or(0, |old| old.content.value.len() + growth_max);
    let bytes_max = with_spare
        .clamp(USER_RECORD_VALUE_BYTES_MAX, USER_RECORD_VALUE_BYTES_MAX + USER_RECORD_SPARE_BYTES);
    if put.content.value.len() > bytes_max {
        return Err(Refusal::new(CKR_DEVICE_MEMORY, "the record is larger than 64 KiB"));
    }
    if (1..ROTATION_MS_MIN).contains(&put.content.rotate_every_ms) {
        return Err(bad("the record's rotation period must be at least an hour"));
    }
    if old.is_some_and(|old| old.content.parent.is_empty() != put.content.parent.is_empty()) {
        return Err(bad("cannot add or remove the parent of an existing record"));
    }
    let held = old.into_iter().flat_map(|old| &old.keys).map(|key| key.number);
    let mut numbers: BTreeSet<u32> = held.collect();
    let all_held = put.destroy.iter().all(|number| numbers.remove(number));
    if !all_held
        || !put.add.iter().all(|key| numbers.insert(key.number))
        || numbers.len() > USER_RECORD_KEYS_MAX
    {
        return Err(bad(
            "the record would have over 1,024 keys, or a key number is unknown or taken",
        ));
    }
    Ok(())
}

fn outcome(made: Vec<Handle>) -> Outcome {
    if made.is_empty() { Outcome::Done } else { Outcome::Created(made) }
}

#[cfg(test)]
pub(super) mod tests;
