//! Adds names to the audit log: keys' labels and aliases, so that it can be searched after the keys are gone, and callers.

use std::collections::BTreeSet;

use prost::Message as _;
use strongroom_audit::callers::Caller;
use strongroom_audit::records::{ChangeRecord, KeyAlias, KeyLabel, KeyPartLink};
use strongroom_vault::user_records::{USAGE_PREFIX, UserRecordContent, key_id};
use strongroom_vault::{Command, Handle, State, UserId};

/// A label has up to 3 KiB as text, and a record must stay within its size.
const LABELLED_KEYS_MAX: usize = 32;
/// The same for links, of up to 24 bytes each.
const LINKS_MAX: usize = 2048;
/// The names of a deleted KMS key or KMIP object, of up to 1 KiB each.
const ENDED_NAMES_MAX: usize = 64;

/// Adds the labels that the record's keys have in `state`, unless it has them already.
pub(crate) fn add_labels(record: &mut ChangeRecord, state: &State) {
    add_labels_of(record.handles.clone(), record, state);
}

fn add_labels_of(handles: Vec<u64>, record: &mut ChangeRecord, state: &State) {
    for handle in handles.into_iter().take(LABELLED_KEYS_MAX) {
        let object = state.object(Handle(handle)).filter(|object| state.shows_names_of(object));
        let Some(object) = object else { continue };
        let label = KeyLabel { handle, label: String::from_utf8_lossy(&object.meta.label).into() };
        if !record.labels.contains(&label) {
            record.labels.push(label);
        }
    }
}

/// Adds the keys that the record's objects, and those that its entry has linked, are parts of.
pub(crate) fn add_links(record: &mut ChangeRecord, state: &State) {
    let linked = state.key_events().linked.iter().copied();
    let handles = BTreeSet::from_iter(record.handles.iter().copied().map(Handle).chain(linked));
    let link = |handle| {
        let (object, key) = (state.stored_object(handle)?, state.key_of(handle));
        let is_public_half = object.is_public_half();
        (key != handle).then_some(KeyPartLink { handle: handle.0, key: key.0, is_public_half })
    };
    record.links = handles.into_iter().filter_map(link).take(LINKS_MAX).collect();
}

/// Adds the KMS keys and KMIP objects whose records a command changes, and the names that it gives them or takes away.
pub(crate) fn add_gateway_keys(record: &mut ChangeRecord, state: &State, command: &Command) {
    let mut changed: Vec<(&str, &UserRecordContent)> = Vec::new();
    let mut ending = Vec::new();
    match command {
        Command::WriteRecords { transaction } => {
            let stored = |name: &String| state.user_record(UserId(record.user), name);
            let replaced = transaction.puts.iter().filter_map(|put| stored(&put.name));
            changed.extend(transaction.puts.iter().map(|put| (&*put.name, &put.content)));
            changed.extend(replaced.map(|it| (&*it.name, &it.content)));
            ending.extend(transaction.deletes.iter().filter_map(stored));
        }
        Command::RunSchedule { record: id, .. } => ending.extend(state.user_record_by_id(*id)),
        _ => {}
    }
    // A record's keys and names go with it, and a query of an earlier period must still learn them.
    let children = ending.iter().flat_map(|it| state.user_records(it.owner, &it.name, ""));
    let names = children.filter(|it| it.content.key_name(&it.name).is_some()).take(ENDED_NAMES_MAX);
    changed.extend(ending.iter().copied().chain(names).map(|it| (&*it.name, &it.content)));
    let held = ending.iter().flat_map(|it| it.keys.iter().rev()).map(|key| key.handle.0);
    add_labels_of(held.collect(), record, state);
    for (name, content) in changed.into_iter().filter(|(name, _)| !name.starts_with(USAGE_PREFIX)) {
        let Some(id) = key_id(name).or_else(|| key_id(&content.parent)) else { continue };
        if !record.key_ids.iter().any(|known| known == id) {
            record.key_ids.push(id.to_owned());
        }
        let alias = content.key_name(name).filter(|name| !name.is_empty());
        let alias = alias.map(|it| KeyAlias { alias: it.to_owned(), key_id: id.to_owned() });
        record.aliases.extend(alias.filter(|it| !record.aliases.contains(it)));
    }
}

/// The caller for whom a gateway writes.
pub(crate) fn caller(command: &Command) -> Option<Box<Caller>> {
    let Command::WriteRecords { transaction } = command else { return None };
    let encoded = Some(&*transaction.caller).filter(|it| !it.is_empty())?;
    Caller::decode(encoded).ok().map(Box::new)
}
