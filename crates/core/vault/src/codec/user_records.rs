//! Users' records, and the commands that change them.

use prost::Message;

use super::entry::{new_object_from, new_object_to};
use super::{Error, messages, open_format, seal_format};
use crate::limits::{
    RECORD_BYTES_MAX, USER_RECORD_KEYS_MAX, USER_RECORD_NAME_BYTES_MAX, USER_RECORD_SPARE_BYTES,
    USER_RECORD_VALUE_BYTES_MAX,
};
use crate::user_records::{
    HeldKey, NewKey, RecordTransaction, RecordWrite, UserRecord, UserRecordContent,
};
use crate::{Command, Handle, LogIndex, UserId};

// A held key takes at most 54 bytes, and a snapshot must carry the largest record.
const _: () = assert!(
    USER_RECORD_VALUE_BYTES_MAX + USER_RECORD_SPARE_BYTES + 60 * USER_RECORD_KEYS_MAX
        <= RECORD_BYTES_MAX
);

#[derive(PartialEq, Message)]
pub(super) struct WriteRecords {
    #[prost(message, repeated, tag = "1")]
    conditions: Vec<ConditionMessage>,
    #[prost(message, repeated, tag = "2")]
    puts: Vec<PutMessage>,
    #[prost(string, repeated, tag = "3")]
    deletes: Vec<String>,
    #[prost(bytes = "vec", tag = "4")]
    caller: Vec<u8>,
}

#[derive(PartialEq, Message)]
pub(super) struct RunSchedule {
    #[prost(uint64, tag = "1")]
    pub(super) record: u64,
    #[prost(message, optional, tag = "2")]
    pub(super) successor: Option<messages::NewObject>,
}

#[derive(PartialEq, Message)]
struct ConditionMessage {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint64, tag = "2")]
    version: u64,
}

#[derive(PartialEq, Message)]
struct PutMessage {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, optional, tag = "2")]
    content: Option<UserRecordContentMessage>,
    #[prost(uint32, repeated, tag = "3")]
    destroy: Vec<u32>,
    #[prost(message, repeated, tag = "4")]
    add: Vec<NewKeyMessage>,
}

#[derive(PartialEq, Message)]
struct NewKeyMessage {
    #[prost(uint32, tag = "1")]
    number: u32,
    #[prost(uint64, tag = "2")]
    ends_ms: u64,
    #[prost(message, optional, tag = "3")]
    object: Option<messages::NewObject>,
}

#[derive(PartialEq, Message)]
struct RecordMessage {
    #[prost(uint32, tag = "1")]
    owner: u32,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(uint64, tag = "3")]
    version: u64,
    #[prost(message, optional, tag = "4")]
    content: Option<UserRecordContentMessage>,
    #[prost(message, repeated, tag = "5")]
    keys: Vec<HeldKeyMessage>,
    #[prost(uint64, tag = "6")]
    ends_running_ms: u64,
}

#[derive(PartialEq, Message)]
struct UserRecordContentMessage {
    #[prost(string, tag = "1")]
    parent: String,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
    #[prost(uint64, tag = "3")]
    ends_ms: u64,
    #[prost(uint64, tag = "4")]
    rotate_at_ms: u64,
    #[prost(uint64, tag = "5")]
    rotate_every_ms: u64,
    #[prost(bool, tag = "6")]
    disabled: bool,
}

#[derive(PartialEq, Message)]
struct HeldKeyMessage {
    #[prost(uint32, tag = "1")]
    number: u32,
    #[prost(uint64, tag = "2")]
    handle: u64,
    #[prost(uint64, tag = "3")]
    added_ms: u64,
    #[prost(uint64, tag = "4")]
    ends_ms: u64,
    #[prost(bool, tag = "5")]
    scheduled: bool,
    #[prost(uint64, tag = "6")]
    ends_running_ms: u64,
}

pub(super) fn write_to(
    RecordTransaction { conditions, puts, deletes, caller }: &RecordTransaction,
) -> WriteRecords {
    let key = |&NewKey { number, ends_ms, ref object }| NewKeyMessage {
        number,
        ends_ms,
        object: Some(new_object_to(object)),
    };
    let puts = puts.iter().map(|RecordWrite { name, content, destroy, add }| PutMessage {
        name: name.clone(),
        content: Some(content_to(content)),
        destroy: destroy.clone(),
        add: add.iter().map(key).collect(),
    });
    let conditions = conditions
        .iter()
        .map(|(name, version)| ConditionMessage { name: name.clone(), version: version.0 });
    WriteRecords {
        conditions: conditions.collect(),
        puts: puts.collect(),
        deletes: deletes.clone(),
        caller: caller.clone(),
    }
}

pub(super) fn write_from(
    WriteRecords { conditions, puts, deletes, caller }: WriteRecords,
) -> Result<Command, Error> {
    let key = |NewKeyMessage { number, ends_ms, object }| {
        Ok(NewKey {
            number,
            ends_ms,
            object: new_object_from(object.ok_or(Error::Invalid("key"))?)?,
        })
    };
    let put = |PutMessage { name, content, destroy, add }| {
        let add = add.into_iter().map(key).collect::<Result<_, Error>>()?;
        Ok(RecordWrite { name, content: content_from(content)?, destroy, add })
    };
    let puts = puts.into_iter().map(put).collect::<Result<_, Error>>()?;
    let conditions = conditions.into_iter().map(|it| (it.name, LogIndex(it.version))).collect();
    Ok(Command::WriteRecords {
        transaction: RecordTransaction { conditions, puts, deletes, caller },
    })
}

pub(crate) fn encode_user_record(record: &UserRecord) -> Vec<u8> {
    let UserRecord { id: _, owner, name, version, content, ends_running_ms, keys } = record;
    let key = |&HeldKey { number, handle, added_ms, ends_ms, ends_running_ms, scheduled }| {
        HeldKeyMessage { number, handle: handle.0, added_ms, ends_ms, ends_running_ms, scheduled }
    };
    seal_format(&RecordMessage {
        owner: owner.0,
        name: name.clone(),
        version: version.0,
        content: Some(content_to(content)),
        keys: keys.iter().map(key).collect(),
        ends_running_ms: *ends_running_ms,
    })
}

pub(super) fn user_record_from(id: Handle, bytes: &[u8]) -> Result<UserRecord, Error> {
    let RecordMessage { owner, name, version, content, keys, ends_running_ms } =
        open_format(bytes, RECORD_BYTES_MAX)?;
    if !(1..=USER_RECORD_NAME_BYTES_MAX).contains(&name.len())
        || !keys.is_sorted_by(|a, b| a.number < b.number)
    {
        return Err(Error::Invalid("user's record"));
    }
    let key = |HeldKeyMessage { number, handle, added_ms, ends_ms, ends_running_ms, scheduled }| {
        HeldKey { number, handle: Handle(handle), added_ms, ends_ms, ends_running_ms, scheduled }
    };
    let (content, keys) = (content_from(content)?, keys.into_iter().map(key).collect());
    Ok(UserRecord {
        id,
        owner: UserId(owner),
        name,
        version: LogIndex(version),
        content,
        ends_running_ms,
        keys,
    })
}

fn content_to(content: &UserRecordContent) -> UserRecordContentMessage {
    let UserRecordContent { parent, value, ends_ms, rotate_at_ms, rotate_every_ms, disabled } =
        content.clone();
    UserRecordContentMessage { parent, value, ends_ms, rotate_at_ms, rotate_every_ms, disabled }
}

fn content_from(message: Option<UserRecordContentMessage>) -> Result<UserRecordContent, Error> {
    let UserRecordContentMessage {
        parent,
        value,
        ends_ms,
        rotate_at_ms,
        rotate_every_ms,
        disabled,
    } = message.ok_or(Error::Invalid("content"))?;
    Ok(UserRecordContent { parent, value, ends_ms, rotate_at_ms, rotate_every_ms, disabled })
}
