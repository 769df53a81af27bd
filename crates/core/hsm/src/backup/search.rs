//! Finds keys in a backup, and seals those that the cluster lacks for a rescue.

use std::collections::{HashMap, HashSet};

use prost::Message;
use strongroom_engine::{MaskedObjectChecker, record_message};
use strongroom_vault::level::{HAS_DUAL_CONTROL, KEEPS_DELETED_KEYS, SHARES_LIMITS};
use strongroom_vault::rescue::{KeySelection, RescueItem, RescueStatus};
use strongroom_vault::{Handle, ObjectSet, Replicator as _, State, codec};
use strongroom_wire::backup::{
    BackupContents, FoundKey, FoundKeys, KeyPresence, KeySearch, SearchPosition,
};
use strongroom_wire::limits::{DATA_BYTES_MAX, RETURN_FRAME_BYTES_MAX};

use super::BackupError;
use super::restore::{OpenedBackup, check_owner, checker, contents};
use crate::hsm::Member;

/// A reply in parts may have this much, so that the largest object fits.
const PART_BYTES_MAX: usize = RETURN_FRAME_BYTES_MAX - 96 * 1024;

/// Describes a backup, and its keys that `search` names.
///
/// # Errors
/// If the backup is from another cluster or has been altered, or if too many keys match.
pub(super) fn search(
    member: &Member,
    backup: &OpenedBackup<'_>,
    KeySearch { labels, handles, is_rescue, restores_settings, from }: KeySearch,
) -> Result<BackupContents, BackupError> {
    let (secrets, mut old) = backup.state()?;
    check_owner(&secrets, &old)?;
    let selection = KeySelection {
        labels: labels.into_iter().collect(),
        handles: handles.into_iter().map(Handle).collect(),
    };
    link(&mut old, backup, &checker(&secrets)?, &selection)?;
    let sets = old.select_for_rescue(&selection);
    let unmatched = selection.unmatched(&sets);
    // A key must not count as missing because this HSM lags.
    member.node.read_barrier().map_err(|error| BackupError::NotNow(error.to_string()))?;
    let level = if restores_settings { HAS_DUAL_CONTROL } else { KEEPS_DELETED_KEYS };
    let mut items =
        plan(&member.node.state().read(), &old, sets, if is_rescue { level } else { 0 })?;
    let mut next = None;
    if let Some(from) = &from {
        (items, next) = part(backup, items, from, is_rescue)?;
    }
    if next.as_ref().is_some_and(|it| !it.record.is_empty()) {
        let raised = member.node.state().read().require_level(SHARES_LIMITS);
        raised.map_err(|it| {
            BackupError::NotNow(format!("a key has more than 1 MiB of records: {}", it.message))
        })?;
    }
    let bytes_max = if from.is_some() { PART_BYTES_MAX } else { DATA_BYTES_MAX };

    let mut found = FoundKeys {
        keys: items.iter().map(|it| describe(it, is_rescue)).collect(),
        unmatched,
        next,
        ..FoundKeys::default()
    };
    let (mut missing, mut settings) = (ObjectSet::default(), Vec::new());
    for item in items.into_iter().filter(|_| is_rescue) {
        if let RescueStatus::Missing(set) = item.status {
            missing.append(set);
        }
        settings.extend(item.settings.into_iter().filter(|_| restores_settings));
    }
    let has_missing = missing != ObjectSet::default();
    if restores_settings {
        missing = ObjectSet::default();
    }
    if (missing != ObjectSet::default() || !settings.is_empty()) && found.encoded_len() <= bytes_max
    {
        let wanted = HashSet::<_>::from_iter(missing.objects.iter().map(|it| it.object.id));
        let mut blobs = HashMap::new();
        backup.read_bodies(|id, blob| {
            blobs.extend(wanted.contains(&id).then(|| (id, blob.to_vec())))
        })?;
        let sealed = super::service(member)?.engine.seal_rescue(
            (&missing, settings),
            &checker(&secrets)?,
            &blobs,
        );
        found.parcel = sealed.map_err(|refusal| BackupError::NotNow(refusal.message))?;
    }
    if found.encoded_len() > bytes_max {
        return Err(BackupError::NotNow(format!(
            "{} keys and versions match, and exceed the 1 MiB of one request: use `strongroom` 0.6.0 or later, which \
             rescues in parts",
            found.keys.len()
        )));
    }
    // Last, so that the owner does not change the history for a rescue that fails anyway.
    if has_missing && member.node.state().read().is_history_changed_by(&old) {
        (found.parcel, found.is_parcel_withheld) = (Vec::new(), true);
    }
    Ok(BackupContents { found: Some(found), ..contents(&backup.header, &old) })
}

/// The items from `from` on that fit one reply, and where the next reply begins.
fn part(
    backup: &OpenedBackup<'_>,
    items: Vec<RescueItem>,
    from: &SearchPosition,
    is_rescue: bool,
) -> Result<(Vec<RescueItem>, Option<SearchPosition>), BackupError> {
    let objects = items.iter().flat_map(|it| &it.original.objects).filter(|_| is_rescue);
    let mut blob_bytes = HashMap::<_, _>::from_iter(objects.map(|it| (it.object.id, 0)));
    if !blob_bytes.is_empty() {
        backup.read_bodies(|id, blob| {
            blob_bytes.entry(id).and_modify(|it| *it = blob.len());
        })?;
    }
    let (mut taken, mut total) = (Vec::new(), 0);
    for (keys, mut item) in (0..).zip(items).skip(from.keys as usize) {
        if let RescueStatus::Missing(set) = &mut item.status
            && taken.is_empty()
            && !from.record.is_empty()
        {
            set.keep_children_after(&from.record);
        }
        total += describe(&item, is_rescue).encoded_len();
        if is_rescue {
            let mut all = ObjectSet { objects: item.settings.clone(), records: Vec::new() };
            if let RescueStatus::Missing(set) = &item.status {
                total += set
                    .objects
                    .iter()
                    .filter_map(|it| blob_bytes.get(&it.object.id))
                    .sum::<usize>();
                all.append(set.clone());
            }
            total += codec::encode_object_set(&all).len();
        }
        if total > DATA_BYTES_MAX && !taken.is_empty() {
            return Ok((taken, Some(SearchPosition { keys, record: String::new() })));
        }
        let last = match &mut item.status {
            // A record is in the reply twice: described, and sealed.
            RescueStatus::Missing(set) => {
                set.defer_children(total.saturating_sub(DATA_BYTES_MAX).div_ceil(2))
            }
            _ => None,
        };
        taken.push(item);
        if let Some(record) = last {
            return Ok((taken, Some(SearchPosition { keys, record })));
        }
    }
    Ok((taken, None))
}

/// Links the selected keys of a backup from before level 5, whose state does not know their parts.
fn link(
    old: &mut State,
    backup: &OpenedBackup<'_>,
    checker: &MaskedObjectChecker,
    selection: &KeySelection,
) -> Result<(), BackupError> {
    let mut public_keys = Vec::new();
    let wanted = HashMap::<_, _>::from_iter(old.unidentified_near(selection).map(|it| (it.id, it)));
    if !wanted.is_empty() {
        backup.read_bodies(|id, blob| {
            let Some(object) = wanted.get(&id) else { return };
            public_keys
                .extend(checker.public_key(object, blob).map(|hash| (object.handle, id, hash)));
        })?;
    }
    drop(wanted);
    old.link_backup(&public_keys);
    Ok(())
}

fn plan(
    state: &State,
    old: &State,
    sets: Vec<ObjectSet>,
    level: u32,
) -> Result<Vec<RescueItem>, BackupError> {
    if old.masking_domain() != state.masking_domain() {
        return Err(BackupError::NotNow("this backup is from another cluster".to_owned()));
    }
    state.require_level(level).map_err(|refusal| BackupError::NotNow(refusal.message))?;
    Ok(state.plan_rescue(old, sets))
}

fn describe(item: &RescueItem, with_records: bool) -> FoundKey {
    let handle = |set: &ObjectSet| set.objects.first().map_or(0, |it| it.object.handle.0);
    let (mut notes, mut records) = (item.notes.clone(), Vec::new());
    let (presence, present_handle) = match &item.status {
        RescueStatus::Live(handle) => (KeyPresence::Live, handle.0),
        RescueStatus::Deleted(id) => (KeyPresence::Deleted, id.0),
        RescueStatus::Missing(set) => {
            let shown = set.records.iter().filter(|it| with_records && !it.is_rescue_marker());
            records.extend(shown.map(record_message));
            (
                KeyPresence::Missing,
                handle(if set.objects.is_empty() { &item.original } else { set }),
            )
        }
        RescueStatus::Blocked(reason) => {
            notes.push(reason.clone());
            (KeyPresence::Blocked, 0)
        }
    };
    let first = item.original.objects.first();
    FoundKey {
        handle: handle(&item.original),
        label: item.original.label().to_vec(),
        class: first.map_or(0, |it| it.object.meta.class),
        version: first.and_then(|it| it.rules.version).map_or(0, |it| it.number),
        owner: item.owner.clone(),
        was_deleted: item.was_deleted,
        presence: presence.into(),
        present_handle,
        notes,
        records,
        has_other_settings: Some(!item.settings.is_empty()),
    }
}
