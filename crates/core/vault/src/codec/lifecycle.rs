//! Deleted keys and users, and the commands of [`crate::lifecycle`].
//!
//! A set of objects embeds each part as its table stores it, so that each has one encoding and one check.

use prost::{Message, Oneof};

use super::entry::{named, role_from, verifier_from};
use super::records::object_from;
use super::{Error, messages, open_format, quorum, rules, seal_format, user_records};
use crate::clock::ClusterTime;
use crate::deletion::{DeletedKey, DeletedUser, RetentionPeriod};
use crate::lifecycle::{LifecycleCommand, NewOwner};
use crate::limits::{ENTRY_BYTES_MAX, RECORD_BYTES_MAX};
use crate::user_records::UserRecord;
use crate::{CompleteObject, Handle, ObjectSet, UserId};

#[derive(PartialEq, Message)]
pub(super) struct LifecycleMessage {
    #[prost(oneof = "LifecycleKind", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9")]
    kind: Option<LifecycleKind>,
}

#[derive(PartialEq, Oneof)]
enum LifecycleKind {
    #[prost(uint64, tag = "1")]
    SetDeletionPolicy(u64),
    #[prost(message, tag = "2")]
    Undelete(KeyList),
    #[prost(message, tag = "3")]
    Purge(KeyList),
    #[prost(message, tag = "4")]
    Expire(messages::EmptyReply),
    #[prost(message, tag = "5")]
    UndeleteUser(UndeleteUser),
    #[prost(message, tag = "6")]
    Transfer(TransferMessage),
    #[prost(message, tag = "7")]
    TransferAndDeleteUser(TransferMessage),
    #[prost(message, tag = "8")]
    Rescue(RescueMessage),
    #[prost(message, tag = "9")]
    InsertVersions(InsertVersions),
}

#[derive(PartialEq, Message)]
struct KeyList {
    #[prost(uint64, repeated, tag = "1")]
    keys: Vec<u64>,
    #[prost(bool, tag = "2")]
    allow_duplicates: bool,
}

#[derive(PartialEq, Message)]
struct UndeleteUser {
    #[prost(message, optional, tag = "1")]
    user: Option<messages::NamedUser>,
    #[prost(string, tag = "2")]
    new_name: String,
}

#[derive(PartialEq, Message)]
struct TransferMessage {
    #[prost(uint64, repeated, tag = "1")]
    keys: Vec<u64>,
    /// The user to delete.
    #[prost(message, optional, tag = "2")]
    user: Option<messages::NamedUser>,
    #[prost(string, tag = "3")]
    new_owner: String,
    /// Without commands.
    #[prost(message, repeated, tag = "4")]
    approvals: Vec<quorum::ApprovedCommand>,
    #[prost(bool, tag = "5")]
    allow_duplicates: bool,
}

#[derive(PartialEq, Message)]
struct RescueMessage {
    #[prost(message, optional, tag = "1")]
    set: Option<ObjectSetMessage>,
    #[prost(bytes = "vec", repeated, tag = "2")]
    blobs: Vec<Vec<u8>>,
    #[prost(message, repeated, tag = "3")]
    settings: Vec<CompleteObjectMessage>,
}

#[derive(PartialEq, Message)]
struct InsertVersions {
    #[prost(uint64, optional, tag = "1")]
    existing: Option<u64>,
    #[prost(message, repeated, tag = "2")]
    versions: Vec<rules::InsertObject>,
    #[prost(uint32, tag = "3")]
    existing_number: u32,
}

#[derive(PartialEq, Message)]
struct ObjectSetMessage {
    #[prost(message, repeated, tag = "1")]
    objects: Vec<CompleteObjectMessage>,
    #[prost(message, repeated, tag = "2")]
    records: Vec<RecordEntry>,
}

#[derive(PartialEq, Message)]
struct CompleteObjectMessage {
    #[prost(uint64, tag = "1")]
    handle: u64,
    #[prost(bytes = "vec", tag = "2")]
    object: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    access: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    rules: Vec<u8>,
    #[prost(bytes = "vec", optional, tag = "5")]
    ledger: Option<Vec<u8>>,
}

#[derive(PartialEq, Message)]
struct RecordEntry {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(bytes = "vec", tag = "2")]
    record: Vec<u8>,
}

/// Fixed widths, so that a new period does not change a record's length.
#[derive(Clone, Copy, PartialEq, Message)]
struct RetentionMessage {
    #[prost(fixed64, tag = "1")]
    deleted_ms: u64,
    #[prost(fixed64, tag = "2")]
    length_ms: u64,
    #[prost(fixed64, tag = "3")]
    ends_ms: u64,
    #[prost(fixed64, tag = "4")]
    ends_running_ms: u64,
}

#[derive(PartialEq, Message)]
struct DeletedKeyMessage {
    #[prost(uint32, tag = "1")]
    owner: u32,
    #[prost(uint64, tag = "2")]
    lifetime_ms: u64,
    #[prost(message, optional, tag = "3")]
    retention: Option<RetentionMessage>,
    #[prost(message, optional, tag = "4")]
    set: Option<ObjectSetMessage>,
}

#[derive(PartialEq, Message)]
struct DeletedUserMessage {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint32, tag = "2")]
    role: u32,
    #[prost(uint64, tag = "3")]
    epoch: u64,
    #[prost(message, optional, tag = "4")]
    retention: Option<RetentionMessage>,
    #[prost(string, tag = "5")]
    signer: String,
    #[prost(string, repeated, tag = "6")]
    bindings: Vec<String>,
}

pub(super) fn command_to(command: &LifecycleCommand) -> LifecycleMessage {
    let numbers = |keys: &[Handle]| keys.iter().map(|key| key.0).collect();
    let transfer = |keys, user, to: &NewOwner| TransferMessage {
        keys,
        user,
        new_owner: to.name.clone(),
        allow_duplicates: to.allow_duplicates,
        approvals: to.approvals.iter().map(quorum::approval_to).collect(),
    };
    let kind = match command {
        LifecycleCommand::SetDeletionPolicy { keep_seconds } => {
            LifecycleKind::SetDeletionPolicy(*keep_seconds)
        }
        LifecycleCommand::Undelete { keys, allow_duplicates } => LifecycleKind::Undelete(KeyList {
            keys: numbers(keys),
            allow_duplicates: *allow_duplicates,
        }),
        LifecycleCommand::Purge { keys } => {
            LifecycleKind::Purge(KeyList { keys: numbers(keys), allow_duplicates: false })
        }
        LifecycleCommand::Expire => LifecycleKind::Expire(messages::EmptyReply {}),
        LifecycleCommand::UndeleteUser { name, role, new_name, verifier } => {
            let user = Some(named(name, *role, Some(verifier)));
            LifecycleKind::UndeleteUser(UndeleteUser { user, new_name: new_name.clone() })
        }
        LifecycleCommand::Transfer { keys, to } => {
            LifecycleKind::Transfer(transfer(numbers(keys), None, to))
        }
        LifecycleCommand::TransferAndDeleteUser { name, role, to } => {
            LifecycleKind::TransferAndDeleteUser(transfer(
                Vec::new(),
                Some(named(name, *role, None)),
                to,
            ))
        }
        LifecycleCommand::Rescue { set, blobs, settings } => {
            let settings = settings.iter().map(complete_to).collect();
            LifecycleKind::Rescue(RescueMessage {
                set: Some(set_to(set)),
                blobs: blobs.clone(),
                settings,
            })
        }
        LifecycleCommand::InsertVersions { existing, versions } => {
            LifecycleKind::InsertVersions(InsertVersions {
                existing: existing.map(|(key, _)| key.0),
                existing_number: existing.map_or(0, |(_, number)| number),
                versions: versions
                    .iter()
                    .map(|(object, access, it)| rules::insert_to(object, access, it))
                    .collect(),
            })
        }
    };
    LifecycleMessage { kind: Some(kind) }
}

pub(super) fn command_from(message: LifecycleMessage) -> Result<LifecycleCommand, Error> {
    let handles = |keys: Vec<u64>| keys.into_iter().map(Handle).collect();
    let new_owner = |name, approvals: Vec<_>, allow_duplicates| NewOwner {
        name,
        allow_duplicates,
        approvals: approvals.into_iter().map(quorum::approval_from).collect(),
    };
    Ok(match message.kind.ok_or(Error::UnknownCommand)? {
        LifecycleKind::SetDeletionPolicy(keep_seconds) => {
            LifecycleCommand::SetDeletionPolicy { keep_seconds }
        }
        LifecycleKind::Undelete(KeyList { keys, allow_duplicates }) => {
            LifecycleCommand::Undelete { keys: handles(keys), allow_duplicates }
        }
        LifecycleKind::Purge(list) => LifecycleCommand::Purge { keys: handles(list.keys) },
        LifecycleKind::Expire(_) => LifecycleCommand::Expire,
        LifecycleKind::UndeleteUser(UndeleteUser { user, new_name }) => {
            let messages::NamedUser { name, role, verifier, .. } = user.ok_or(Error::Malformed)?;
            let verifier = verifier_from(verifier.ok_or(Error::Malformed)?);
            LifecycleCommand::UndeleteUser { name, role: role_from(role)?, new_name, verifier }
        }
        LifecycleKind::Transfer(it) => LifecycleCommand::Transfer {
            keys: handles(it.keys),
            to: new_owner(it.new_owner, it.approvals, it.allow_duplicates),
        },
        LifecycleKind::TransferAndDeleteUser(it) => {
            let (user, to) = (
                it.user.ok_or(Error::Malformed)?,
                new_owner(it.new_owner, it.approvals, it.allow_duplicates),
            );
            LifecycleCommand::TransferAndDeleteUser {
                name: user.name,
                role: role_from(user.role)?,
                to,
            }
        }
        LifecycleKind::Rescue(RescueMessage { set, blobs, settings }) => {
            let settings = settings.iter().map(complete_from).collect::<Result<_, _>>()?;
            LifecycleCommand::Rescue {
                set: set_from(set.ok_or(Error::Malformed)?)?,
                blobs,
                settings,
            }
        }
        LifecycleKind::InsertVersions(InsertVersions { existing, versions, existing_number }) => {
            LifecycleCommand::InsertVersions {
                existing: existing.map(|key| (Handle(key), existing_number)),
                versions: versions.into_iter().map(rules::insert_from).collect::<Result<_, _>>()?,
            }
        }
    })
}

/// Encodes a set of objects, without their blobs.
#[must_use]
pub fn encode_object_set(set: &ObjectSet) -> Vec<u8> {
    seal_format(&set_to(set))
}

/// Decodes a set of objects.
///
/// # Errors
/// If [`encode_object_set`] could not have written the bytes for the objects of a state.
pub fn decode_object_set(bytes: &[u8]) -> Result<ObjectSet, Error> {
    set_from(open_format(bytes, ENTRY_BYTES_MAX)?)
}

fn complete_to(it: &CompleteObject) -> CompleteObjectMessage {
    CompleteObjectMessage {
        handle: it.object.handle.0,
        object: super::encode_object(&it.object),
        access: quorum::encode_access(&it.access),
        rules: rules::encode_rules(&it.rules),
        ledger: it.ledger.as_ref().map(rules::encode_ledger),
    }
}

fn complete_from(it: &CompleteObjectMessage) -> Result<CompleteObject, Error> {
    Ok(CompleteObject {
        object: object_from(Handle(it.handle), &it.object)?,
        access: quorum::access_record_from(&it.access)?,
        rules: rules::decode_rules(&it.rules)?,
        ledger: it.ledger.as_deref().map(rules::ledger_from).transpose()?,
    })
}

fn set_to(set: &ObjectSet) -> ObjectSetMessage {
    let record =
        |it: &UserRecord| RecordEntry { id: it.id.0, record: user_records::encode_user_record(it) };
    ObjectSetMessage {
        objects: set.objects.iter().map(complete_to).collect(),
        records: set.records.iter().map(record).collect(),
    }
}

fn set_from(message: ObjectSetMessage) -> Result<ObjectSet, Error> {
    let record = |it: &RecordEntry| user_records::user_record_from(Handle(it.id), &it.record);
    let mut set = ObjectSet {
        objects: message.objects.iter().map(complete_from).collect::<Result<_, _>>()?,
        records: message.records.iter().map(record).collect::<Result<_, _>>()?,
    };
    // Most sets have one object, and a cluster may keep many.
    set.objects.shrink_to_fit();
    Ok(set)
}

fn retention_to(
    RetentionPeriod { deleted_ms, length_ms, ends }: RetentionPeriod,
) -> RetentionMessage {
    RetentionMessage {
        deleted_ms,
        length_ms,
        ends_ms: ends.wall_ms,
        ends_running_ms: ends.running_ms,
    }
}

fn retention_from(message: Option<RetentionMessage>) -> Result<RetentionPeriod, Error> {
    let RetentionMessage { deleted_ms, length_ms, ends_ms, ends_running_ms } =
        message.ok_or(Error::Malformed)?;
    Ok(RetentionPeriod {
        deleted_ms,
        length_ms,
        ends: ClusterTime { wall_ms: ends_ms, running_ms: ends_running_ms },
    })
}

pub(crate) fn encode_deleted_key(key: &DeletedKey) -> Vec<u8> {
    seal_format(&DeletedKeyMessage {
        owner: key.owner.0,
        lifetime_ms: key.lifetime_ms,
        retention: Some(retention_to(key.retention)),
        set: Some(set_to(&key.set)),
    })
}

pub(super) fn deleted_key_from(id: Handle, value: &[u8]) -> Result<DeletedKey, Error> {
    let DeletedKeyMessage { owner, lifetime_ms, retention, set } =
        open_format(value, RECORD_BYTES_MAX)?;
    let set = set_from(set.ok_or(Error::Malformed)?)?;
    Ok(DeletedKey {
        id,
        owner: UserId(owner),
        lifetime_ms,
        retention: retention_from(retention)?,
        set,
    })
}

pub(crate) fn encode_deleted_user(user: &DeletedUser) -> Vec<u8> {
    let DeletedUser { id: _, name, role, epoch, retention, signer, bindings } = user.clone();
    let (role, retention) = (role as u32, Some(retention_to(retention)));
    seal_format(&DeletedUserMessage { name, role, epoch, retention, signer, bindings })
}

pub(super) fn deleted_user_from(id: UserId, value: &[u8]) -> Result<DeletedUser, Error> {
    let DeletedUserMessage { name, role, epoch, retention, signer, bindings } =
        open_format(value, RECORD_BYTES_MAX)?;
    let (role, retention) = (role_from(role)?, retention_from(retention)?);
    Ok(DeletedUser { id, name, role, epoch, retention, signer, bindings })
}
