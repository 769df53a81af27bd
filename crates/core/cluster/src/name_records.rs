//! Adds names to the audit log: keys' labels and aliases, so that it can be searched after the keys are gone, and callers.

use std::collections::BTreeSet;

use prost::Message as _;
use strongroom_audit::callers::Caller;
use strongroom_audit::records::{ChangeRecord, KeyAlias, KeyLabel, KeyPartLink};
use strongroom_vault::{Command, Handle, State};

/// A label has up to 3 KiB as text, and a record must stay within its size.
const LABELLED_KEYS_MAX: usize = 32;
/// The same for links, of up to 24 bytes each.
const LINKS_MAX: usize = 2048;

/// Adds the labels that the record's keys have in `state`, unless it has them already.
pub(crate) fn add_labels(record: &mut ChangeRecord, state: &State) {
    for &handle in record.handles.iter().take(LABELLED_KEYS_MAX) {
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

/// The KMS aliases and KMIP names that a command writes. Each is a record below that of its key, whose name ends with the id.
pub(crate) fn aliases(command: &Command) -> Vec<KeyAlias> {
    let Command::WriteRecords { transaction } = command else { return Vec::new() };
    let aliases = transaction.puts.iter().filter_map(|put| {
        let (_, key_id) = put.content.parent.rsplit_once('/')?;
        let alias = put.content.key_name(&put.name).filter(|name| !name.is_empty())?;
        Some(KeyAlias { alias: alias.to_owned(), key_id: key_id.to_owned() })
    });
    aliases.collect()
}

/// The caller for whom a gateway writes.
pub(crate) fn caller(command: &Command) -> Option<Box<Caller>> {
    let Command::WriteRecords { transaction } = command else { return None };
    let encoded = Some(&*transaction.caller).filter(|it| !it.is_empty())?;
    Caller::decode(encoded).ok().map(Box::new)
}
