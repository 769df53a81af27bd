//! Encodes links, and the commands of [`crate::whole_key`].

use prost::{Message, Oneof};

use super::{Error, messages, meta, quorum};
use crate::whole_key::{KeyCommand, KeyLink, LinkState, PublicKeyHash};
use crate::{AttributeFlags, Command, Handle, ObjectId};

#[derive(PartialEq, Message)]
pub(super) struct KeyCommandMessage {
    #[prost(oneof = "KeyCommandKind", tags = "1, 2, 3, 4")]
    kind: Option<KeyCommandKind>,
}

#[derive(PartialEq, Oneof)]
enum KeyCommandKind {
    #[prost(message, tag = "1")]
    Link(PublicKeyList),
    #[prost(message, tag = "2")]
    Restrict(RestrictMessage),
    #[prost(message, tag = "3")]
    Share(quorum::ShareObject),
    #[prost(uint64, tag = "4")]
    Delete(u64),
}

#[derive(PartialEq, Message)]
struct PublicKeyList {
    #[prost(message, repeated, tag = "1")]
    entries: Vec<PublicKeyEntry>,
}

#[derive(PartialEq, Message)]
struct PublicKeyEntry {
    #[prost(uint64, tag = "1")]
    handle: u64,
    #[prost(bytes = "vec", tag = "2")]
    id: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    public_key: Vec<u8>,
}

#[derive(PartialEq, Message)]
struct RestrictMessage {
    #[prost(uint64, tag = "1")]
    handle: u64,
    #[prost(uint64, tag = "2")]
    version: u64,
    #[prost(message, optional, tag = "3")]
    meta: Option<messages::MetadataMessage>,
    #[prost(uint32, tag = "4")]
    restrictions: u32,
}

#[derive(PartialEq, Message)]
pub(super) struct LinkMessage {
    #[prost(bytes = "vec", tag = "1")]
    public_key: Vec<u8>,
    /// The position in [`LinkState`].
    #[prost(uint32, tag = "2")]
    state: u32,
    #[prost(uint64, tag = "3")]
    key: u64,
}

pub(super) fn command_to(command: &KeyCommand) -> KeyCommandMessage {
    let kind = match command {
        KeyCommand::Link { public_keys } => {
            let entry = |(handle, id, hash): &(Handle, ObjectId, PublicKeyHash)| PublicKeyEntry {
                handle: handle.0,
                id: id.0.to_vec(),
                public_key: hash.0.to_vec(),
            };
            KeyCommandKind::Link(PublicKeyList { entries: public_keys.iter().map(entry).collect() })
        }
        KeyCommand::Restrict { handle, version, meta, restrictions } => {
            KeyCommandKind::Restrict(RestrictMessage {
                handle: handle.0,
                version: *version,
                meta: Some(meta::to_message(meta)),
                restrictions: restrictions.0,
            })
        }
        KeyCommand::Share { handle, name, role } => {
            KeyCommandKind::Share(quorum::share_to(*handle, name, *role, true))
        }
        KeyCommand::Delete { handle } => KeyCommandKind::Delete(handle.0),
    };
    KeyCommandMessage { kind: Some(kind) }
}

pub(super) fn command_from(message: KeyCommandMessage) -> Result<KeyCommand, Error> {
    Ok(match message.kind.ok_or(Error::UnknownCommand)? {
        KeyCommandKind::Link(PublicKeyList { entries }) => {
            let entry = |it: PublicKeyEntry| {
                let id = ObjectId::from_slice(&it.id).ok_or(Error::Invalid("object id"))?;
                Ok((Handle(it.handle), id, hash_from(it.public_key)?))
            };
            KeyCommand::Link {
                public_keys: entries.into_iter().map(entry).collect::<Result<_, _>>()?,
            }
        }
        KeyCommandKind::Restrict(it) => KeyCommand::Restrict {
            handle: Handle(it.handle),
            version: it.version,
            meta: meta::from_message(it.meta.ok_or(Error::Malformed)?)?,
            restrictions: AttributeFlags(it.restrictions),
        },
        KeyCommandKind::Share(it) => match quorum::share_from(it)? {
            Command::ShareObject { handle, name, role, share: true } => {
                KeyCommand::Share { handle, name, role }
            }
            _ => return Err(Error::Malformed),
        },
        KeyCommandKind::Delete(handle) => KeyCommand::Delete { handle: Handle(handle) },
    })
}

pub(super) fn hash_from(bytes: Vec<u8>) -> Result<PublicKeyHash, Error> {
    bytes.try_into().map(PublicKeyHash).map_err(|_| Error::Invalid("public key's hash"))
}

pub(super) fn link_to(KeyLink { public_key, state }: KeyLink) -> LinkMessage {
    let (state, key) = match state {
        LinkState::Pending => (0, 0),
        LinkState::Unlinked => (1, 0),
        LinkState::Ambiguous => (2, 0),
        LinkState::Inferred(key) => (3, key.0),
        LinkState::Created(key) => (4, key.0),
    };
    LinkMessage { public_key: public_key.0.to_vec(), state, key }
}

pub(super) fn link_from(
    LinkMessage { public_key, state, key }: LinkMessage,
) -> Result<KeyLink, Error> {
    let public_key = hash_from(public_key)?;
    let state = match (state, key) {
        (1, 0) => LinkState::Unlinked,
        _ if public_key == PublicKeyHash::UNREADABLE => return Err(Error::Invalid("link")),
        (0, 0) => LinkState::Pending,
        (2, 0) => LinkState::Ambiguous,
        (3, key) => LinkState::Inferred(Handle(key)),
        (4, key) => LinkState::Created(Handle(key)),
        _ => return Err(Error::Invalid("link")),
    };
    Ok(KeyLink { public_key, state })
}
