//! Finds keys in a backup, and seals those that the cluster lacks for a rescue.

use std::collections::{HashMap, HashSet};

use prost::Message;
use strongroom_engine::{MaskedObjectChecker, record_message};
use strongroom_vault::level::{HAS_DUAL_CONTROL, KEEPS_DELETED_KEYS};
use strongroom_vault::rescue::{KeySelection, RescueItem, RescueStatus};
use strongroom_vault::{Handle, ObjectSet, Replicator as _, State};
use strongroom_wire::backup::{BackupContents, FoundKey, FoundKeys, KeyPresence, KeySearch};
use strongroom_wire::limits::DATA_BYTES_MAX;

use super::BackupError;
use super::restore::{OpenedBackup, check_owner, checker, contents};
use crate::hsm::Member;

/// Describes a backup, and its keys that `search` names.
///
/// # Errors
/// If the backup is from another cluster or has been altered, or if too many keys match.
pub(super) fn search(
    member: &Member,
    backup: &OpenedBackup<'_>,
    KeySearch { labels, handles, is_rescue, restores_settings }: KeySearch,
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
    let items = plan(&member.node.state().read(), &old, sets, if is_rescue { level } else { 0 })?;

    let mut found = FoundKeys {
        keys: items.iter().map(|it| describe(it, is_rescue)).collect(),
        unmatched,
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
    if (has_missing || !settings.is_empty()) && found.encoded_len() <= DATA_BYTES_MAX {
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
    if found.encoded_len() > DATA_BYTES_MAX {
        let count = found.keys.len();
        let otherwise = match member.node.state().read().requires_appliances() {
            true => "and run `strongroom backup rescue` once for each part",
            false => "or restore this backup with `--copy --replicate-to`",
        };
        return Err(BackupError::NotNow(format!(
            "{count} keys and versions match, and exceed the 1 MiB of one request: select fewer with --key-reference, \
             {otherwise}"
        )));
    }
    // Last, so that the owner does not change the history for a rescue that fails anyway.
    if has_missing && member.node.state().read().is_history_changed_by(&old) {
        (found.parcel, found.is_parcel_withheld) = (Vec::new(), true);
    }
    Ok(BackupContents { found: Some(found), ..contents(&backup.header, &old) })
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
            records.extend(set.records.iter().filter(|_| with_records).map(record_message));
            (KeyPresence::Missing, handle(set))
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
