//! Describes deletions, returns and transfers of keys for the audit log.

use strongroom_audit::records::{ChangeRecord, DESTROYED_KEYS_MAX};
use strongroom_vault::lifecycle::{KeyEvents, LifecycleCommand, NewOwner};
use strongroom_vault::{Command, Handle, State};

use crate::audit_records::cut;

/// A command's name in the audit log: part of the format, never changed.
pub(crate) fn name(command: &LifecycleCommand) -> &'static str {
    match command {
        LifecycleCommand::SetDeletionPolicy { .. } => "set-deletion-policy",
        LifecycleCommand::Undelete { .. } => "undelete-keys",
        LifecycleCommand::Purge { .. } => "purge-keys",
        LifecycleCommand::Expire => "expire-deleted",
        LifecycleCommand::UndeleteUser { .. } => "undelete-user",
        LifecycleCommand::Transfer { .. } => "transfer-keys",
        LifecycleCommand::TransferAndDeleteUser { .. } => "delete-user",
        LifecycleCommand::Rescue { .. } => "rescue-keys",
        LifecycleCommand::InsertVersions { .. } => "insert-masked",
    }
}

/// Adds what such a command is about, before it is applied.
pub(crate) fn complete(record: &mut ChangeRecord, state: &State, command: &Command) {
    let command = match command {
        Command::Approved { command, .. } => return complete(record, state, command),
        Command::Lifecycle(command) => command,
        _ => return,
    };
    match &**command {
        LifecycleCommand::SetDeletionPolicy { keep_seconds } => {
            record.keep_deleted_seconds = Some(*keep_seconds)
        }
        LifecycleCommand::Undelete { keys, .. } | LifecycleCommand::Purge { keys } => {
            record.handles = numbers(keys)
        }
        LifecycleCommand::UndeleteUser { name, role, new_name, .. } => {
            (record.target_user, record.target_role) = (cut(name), *role as u32);
            if new_name != name {
                record.new_owner = cut(new_name);
            }
        }
        LifecycleCommand::Transfer { keys, to } => {
            record.handles = numbers(keys);
            let owner = keys.first().and_then(|key| state.user(state.object(*key)?.owner));
            record.target_user = owner.map(|user| user.name.clone()).unwrap_or_default();
            add_receiver(record, to);
        }
        LifecycleCommand::TransferAndDeleteUser { name, role, to } => {
            (record.target_user, record.target_role) = (cut(name), *role as u32);
            add_receiver(record, to);
        }
        LifecycleCommand::InsertVersions { versions, .. } => {
            record.classes = versions.iter().map(|(object, ..)| object.meta.class).collect();
        }
        LifecycleCommand::Expire | LifecycleCommand::Rescue { .. } => {}
    }
}

fn add_receiver(record: &mut ChangeRecord, to: &NewOwner) {
    record.new_owner = cut(&to.name);
    let signatures = to.approvals.iter().flat_map(|approval| &approval.signatures);
    record.approvers.extend(signatures.map(|(name, _)| cut(name).to_ascii_lowercase()));
}

/// Adds what any entry has done to keys.
pub(crate) fn add_events(record: &mut ChangeRecord, events: &KeyEvents, keeps_keys: bool) {
    // Without a waiting period, the command's name says it all.
    if keeps_keys || record.command != "destroy-object" {
        record.destroyed = events.destroyed.iter().map(|key| key.0).collect();
    }
    (record.kept, record.kept_until_ms) = (numbers(&events.kept), events.kept_until_ms);
    if !events.changed.is_empty() {
        record.handles = numbers(&events.changed);
    }
}

/// As many as fit into a record. Only a transfer of all of a user's keys, or of a large wallet, has more.
fn numbers(keys: &[Handle]) -> Vec<u64> {
    keys.iter().take(DESTROYED_KEYS_MAX).map(|key| key.0).collect()
}
