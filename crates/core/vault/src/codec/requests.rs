//! Quorum requests: their commands, and their records.

use std::collections::BTreeMap;

use prost::{Message, Oneof};

use super::{Error, entry, messages, open_format, quorum, seal_format};
use crate::effects::ApprovedEffects;
use crate::limits::RECORD_BYTES_MAX;
use crate::requests::{AdminKey, QuorumRequest, QuorumScope, RequestCommand, RequestTerms};
use crate::{Command, Handle, PasswordVerifier, UserId};

#[derive(PartialEq, Message)]
pub(super) struct RequestCommandMessage {
    #[prost(oneof = "RequestKind", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10")]
    kind: Option<RequestKind>,
}

#[derive(PartialEq, Oneof)]
enum RequestKind {
    #[prost(message, tag = "1")]
    File(TermsMessage),
    #[prost(message, tag = "2")]
    Approve(ApproveMessage),
    #[prost(uint32, tag = "3")]
    Deny(u32),
    #[prost(uint32, tag = "4")]
    Cancel(u32),
    #[prost(uint32, tag = "5")]
    Expire(u32),
    #[prost(bool, tag = "6")]
    SetEnforcement(bool),
    #[prost(message, tag = "7")]
    SetApprovers(ApproversMessage),
    #[prost(message, tag = "8")]
    DenySigned(ApproveMessage),
    #[prost(message, tag = "9")]
    UnlockByKey(AdminKeyMessage),
    #[prost(message, tag = "10")]
    ReplaceKey(AdminKeyMessage),
}

#[derive(PartialEq, Message)]
struct AdminKeyMessage {
    #[prost(uint32, tag = "1")]
    user: u32,
    #[prost(uint64, tag = "2")]
    epoch: u64,
    #[prost(bytes = "vec", tag = "3")]
    public_key: Vec<u8>,
}

#[derive(PartialEq, Message)]
struct TermsMessage {
    #[prost(bytes = "vec", tag = "1")]
    statement: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    salt: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    arguments_hash: Vec<u8>,
    #[prost(message, optional, tag = "4")]
    password: Option<messages::Verifier>,
    #[prost(message, repeated, tag = "5")]
    scopes: Vec<quorum::QuorumServiceValue>,
    #[prost(uint64, tag = "6")]
    expires_ms: u64,
    #[prost(uint32, repeated, tag = "7")]
    removed_users: Vec<u32>,
    #[prost(bytes = "vec", optional, tag = "8")]
    effects_hash: Option<Vec<u8>>,
    #[prost(uint64, tag = "9")]
    next_handle: u64,
}

#[derive(PartialEq, Message)]
struct ApproveMessage {
    #[prost(uint32, tag = "1")]
    id: u32,
    #[prost(bytes = "vec", tag = "2")]
    public_key: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    signature: Vec<u8>,
}

#[derive(PartialEq, Message)]
struct ApproversMessage {
    #[prost(uint64, tag = "1")]
    key: u64,
    #[prost(btree_map = "uint32, bytes", tag = "2")]
    approvers: BTreeMap<u32, Vec<u8>>,
}

/// A command under a request. The command is an entry's, so that it has one encoding.
#[derive(PartialEq, Message)]
pub(super) struct RequestedCommand {
    #[prost(uint32, tag = "1")]
    id: u32,
    #[prost(bytes = "vec", tag = "2")]
    arguments_hash: Vec<u8>,
    #[prost(message, optional, boxed, tag = "3")]
    command: Option<Box<messages::Entry>>,
}

#[derive(PartialEq, Message)]
struct RequestMessage {
    #[prost(uint32, tag = "1")]
    requester: u32,
    #[prost(message, optional, tag = "2")]
    terms: Option<TermsMessage>,
    #[prost(bytes = "vec", repeated, tag = "3")]
    signed_by: Vec<Vec<u8>>,
    #[prost(string, optional, tag = "4")]
    denied_by: Option<String>,
}

pub(super) fn command_to(command: &RequestCommand) -> RequestCommandMessage {
    let admin_key =
        |AdminKey { user, epoch, public_key }| AdminKeyMessage { user: user.0, epoch, public_key };
    let kind = match command.clone() {
        RequestCommand::DenySigned { id, public_key, signature } => {
            RequestKind::DenySigned(ApproveMessage { id, public_key, signature })
        }
        RequestCommand::UnlockByKey(key) => RequestKind::UnlockByKey(admin_key(key)),
        RequestCommand::ReplaceKey(key) => RequestKind::ReplaceKey(admin_key(key)),
        RequestCommand::File(terms) => RequestKind::File(terms_to(&terms)),
        RequestCommand::Approve { id, public_key, signature } => {
            RequestKind::Approve(ApproveMessage { id, public_key, signature })
        }
        RequestCommand::Deny(id) => RequestKind::Deny(id),
        RequestCommand::Cancel(id) => RequestKind::Cancel(id),
        RequestCommand::Expire(id) => RequestKind::Expire(id),
        RequestCommand::SetEnforcement(enforced) => RequestKind::SetEnforcement(enforced),
        RequestCommand::SetApprovers { key, approvers } => {
            RequestKind::SetApprovers(ApproversMessage {
                key: key.0,
                approvers: quorum::approvers_to(&approvers),
            })
        }
    };
    RequestCommandMessage { kind: Some(kind) }
}

pub(super) fn command_from(message: RequestCommandMessage) -> Result<RequestCommand, Error> {
    let admin_key = |AdminKeyMessage { user, epoch, public_key }| AdminKey {
        user: UserId(user),
        epoch,
        public_key,
    };
    Ok(match message.kind.ok_or(Error::UnknownCommand)? {
        RequestKind::DenySigned(ApproveMessage { id, public_key, signature }) => {
            RequestCommand::DenySigned { id, public_key, signature }
        }
        RequestKind::UnlockByKey(key) => RequestCommand::UnlockByKey(admin_key(key)),
        RequestKind::ReplaceKey(key) => RequestCommand::ReplaceKey(admin_key(key)),
        RequestKind::File(terms) => RequestCommand::File(terms_from(terms)?),
        RequestKind::Approve(ApproveMessage { id, public_key, signature }) => {
            RequestCommand::Approve { id, public_key, signature }
        }
        RequestKind::Deny(id) => RequestCommand::Deny(id),
        RequestKind::Cancel(id) => RequestCommand::Cancel(id),
        RequestKind::Expire(id) => RequestCommand::Expire(id),
        RequestKind::SetEnforcement(enforced) => RequestCommand::SetEnforcement(enforced),
        RequestKind::SetApprovers(ApproversMessage { key, approvers }) => {
            RequestCommand::SetApprovers {
                key: Handle(key),
                approvers: quorum::approvers_from(approvers),
            }
        }
    })
}

pub(super) fn requested_to(
    id: u32,
    arguments_hash: &[u8; 32],
    command: &Command,
) -> RequestedCommand {
    let entry = messages::Entry { command: Some(entry::command_to(command)), ..Default::default() };
    RequestedCommand { id, arguments_hash: arguments_hash.to_vec(), command: Some(entry.into()) }
}

pub(super) fn requested_from(message: RequestedCommand) -> Result<Command, Error> {
    let command = message.command.ok_or(Error::Malformed)?.command.ok_or(Error::UnknownCommand)?;
    let (id, arguments_hash) = (message.id, hash_from(message.arguments_hash)?);
    Ok(Command::Requested { id, arguments_hash, command: entry::command_from(command)?.into() })
}

fn hash_from(bytes: Vec<u8>) -> Result<[u8; 32], Error> {
    bytes.try_into().map_err(|_| Error::Invalid("hash of arguments"))
}

fn terms_to(terms: &RequestTerms) -> TermsMessage {
    TermsMessage {
        statement: terms.statement.clone(),
        salt: terms.salt.to_vec(),
        arguments_hash: terms.arguments_hash.to_vec(),
        password: terms
            .password
            .as_ref()
            .map(|PasswordVerifier(phc)| messages::Verifier { phc: phc.clone() }),
        scopes: terms
            .scopes
            .iter()
            .map(|scope| quorum::service_to(scope.service, scope.key.0))
            .collect(),
        expires_ms: terms.expires_ms,
        removed_users: terms.removed_users.iter().map(|user| user.0).collect(),
        effects_hash: terms.effects.map(|it| it.hash.to_vec()),
        next_handle: terms.effects.map_or(0, |it| it.next_handle.0),
    }
}

fn terms_from(message: TermsMessage) -> Result<RequestTerms, Error> {
    let scope = |it: &quorum::QuorumServiceValue| {
        Ok(QuorumScope { service: quorum::service_from(it.service)?, key: Handle(it.number) })
    };
    let effects = |hash| ApprovedEffects { hash, next_handle: Handle(message.next_handle) };
    Ok(RequestTerms {
        effects: message.effects_hash.map(hash_from).transpose()?.map(effects),
        salt: entry::sixteen(&message.salt, "salt")?,
        arguments_hash: hash_from(message.arguments_hash)?,
        password: message.password.map(entry::verifier_from),
        scopes: message.scopes.iter().map(scope).collect::<Result<_, _>>()?,
        expires_ms: message.expires_ms,
        removed_users: message.removed_users.into_iter().map(UserId).collect(),
        statement: message.statement,
    })
}

pub(crate) fn encode_request(request: &QuorumRequest) -> Vec<u8> {
    seal_format(&RequestMessage {
        requester: request.requester.0,
        terms: Some(terms_to(&request.terms)),
        signed_by: request.signed_by.iter().cloned().collect(),
        denied_by: request.denied_by.clone(),
    })
}

pub(super) fn request_from(id: u32, value: &[u8]) -> Result<QuorumRequest, Error> {
    let RequestMessage { requester, terms, signed_by, denied_by } =
        open_format(value, RECORD_BYTES_MAX)?;
    let terms = terms_from(terms.ok_or(Error::Malformed)?)?;
    Ok(QuorumRequest {
        id,
        requester: UserId(requester),
        terms,
        signed_by: signed_by.into_iter().collect(),
        denied_by,
    })
}
