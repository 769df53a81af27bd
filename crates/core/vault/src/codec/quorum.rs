//! Quorum, shared keys and trust anchors: commands that name them, and their records.

use std::collections::BTreeMap;

use prost::Message;

use super::{Error, entry, messages, open_format, seal_format};
use crate::limits::RECORD_BYTES_MAX;
use crate::quorum::{
    Approval, QuorumValues, Service, SignerChange, SignerKey, Token, TokenTimeouts,
};
use crate::state::{MtlsRecord, QuorumRecord};
use crate::{Command, Handle, KeyPermissions, LoginId, NamedApprovers, Role, Signer, UserId};

/// A command under an approval. The command is an entry's, so that it has one encoding.
#[derive(PartialEq, Message)]
pub(super) struct ApprovedCommand {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) approval_data: Vec<u8>,
    #[prost(message, repeated, tag = "2")]
    pub(super) signatures: Vec<NamedBytes>,
    #[prost(message, optional, boxed, tag = "3")]
    pub(super) command: Option<Box<messages::Entry>>,
}

#[derive(PartialEq, Message)]
pub(super) struct NamedBytes {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) bytes: Vec<u8>,
}

/// A service and a number, for several commands.
#[derive(PartialEq, Message)]
pub(super) struct QuorumServiceValue {
    #[prost(uint32, tag = "1")]
    pub(super) service: u32,
    #[prost(uint64, tag = "2")]
    pub(super) number: u64,
    #[prost(bytes = "vec", tag = "3")]
    pub(super) nonce: Vec<u8>,
}

/// In seconds.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct TokenTimeoutsMessage {
    #[prost(uint32, optional, tag = "1")]
    pub(super) generated: Option<u32>,
    #[prost(uint32, optional, tag = "2")]
    pub(super) approved: Option<u32>,
}

#[derive(PartialEq, Message)]
pub(super) struct ChangeSigner {
    #[prost(message, optional, tag = "1")]
    pub(super) user: Option<messages::NamedUser>,
    /// 1 register, 2 drop.
    #[prost(uint32, tag = "2")]
    pub(super) change: u32,
    #[prost(bool, tag = "3")]
    pub(super) mfa: bool,
    #[prost(bytes = "vec", tag = "4")]
    pub(super) public_key: Vec<u8>,
    #[prost(bytes = "vec", tag = "5")]
    pub(super) approval_data: Vec<u8>,
    #[prost(bytes = "vec", tag = "6")]
    pub(super) signature: Vec<u8>,
    #[prost(bytes = "vec", tag = "15")]
    endorsement: Vec<u8>,
}

/// A key that signs, and the proof of its private half.
#[derive(PartialEq, Message)]
pub(super) struct SignerKeyMessage {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) public_key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) approval_data: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    pub(super) signature: Vec<u8>,
}

#[derive(PartialEq, Message)]
pub(super) struct CreateSharedObjects {
    #[prost(message, optional, tag = "1")]
    pub(super) create: Option<messages::CreateObjects>,
    #[prost(message, optional, tag = "2")]
    pub(super) access: Option<AccessMessage>,
}

#[derive(PartialEq, Message)]
pub(super) struct ShareObject {
    #[prost(uint64, tag = "1")]
    pub(super) handle: u64,
    #[prost(message, optional, tag = "2")]
    pub(super) user: Option<messages::NamedUser>,
    #[prost(bool, tag = "3")]
    pub(super) share: bool,
}

#[derive(PartialEq, Message)]
pub(super) struct AccessMessage {
    #[prost(uint32, repeated, tag = "1")]
    pub(super) shared: Vec<u32>,
    #[prost(uint32, tag = "2")]
    pub(super) manage_quorum: u32,
    #[prost(uint32, tag = "3")]
    pub(super) use_quorum: u32,
    #[prost(uint32, repeated, tag = "4")]
    pub(super) deleted_users: Vec<u32>,
    #[prost(btree_map = "uint32, bytes", tag = "5")]
    pub(super) approvers: BTreeMap<u32, Vec<u8>>,
}

#[derive(PartialEq, Message)]
pub(super) struct SignerMessage {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) public_key: Vec<u8>,
    #[prost(bool, tag = "2")]
    pub(super) mfa: bool,
    #[prost(bool, tag = "3")]
    pub(super) quorum: bool,
}

#[derive(PartialEq, Message)]
pub(super) struct TextMessage {
    #[prost(string, tag = "1")]
    pub(super) text: String,
}

#[derive(PartialEq, Message)]
struct QuorumMessage {
    #[prost(uint32, tag = "1")]
    user: u32,
    #[prost(uint32, tag = "2")]
    quorum: u32,
    #[prost(uint32, tag = "3")]
    cluster: u32,
    #[prost(uint32, tag = "4")]
    next_token: u32,
    /// Absent if none was ever set.
    #[prost(message, optional, tag = "650")]
    timeouts: Option<TokenTimeoutsMessage>,
    #[prost(uint32, tag = "651")]
    last_request: u32,
    #[prost(bool, tag = "652")]
    enforces_requests: bool,
}

#[derive(PartialEq, Message)]
struct TokenMessage {
    #[prost(uint32, tag = "1")]
    service: u32,
    #[prost(uint64, tag = "2")]
    key: u64,
    #[prost(uint32, tag = "3")]
    user: u32,
    #[prost(uint64, tag = "4")]
    login: u64,
    #[prost(bytes = "vec", tag = "5")]
    nonce: Vec<u8>,
    #[prost(uint64, tag = "6")]
    created_ms: u64,
}

#[derive(PartialEq, Message)]
struct MtlsMessage {
    #[prost(btree_map = "uint32, string", tag = "1")]
    anchors: BTreeMap<u32, String>,
    #[prost(uint32, tag = "2")]
    next: u32,
    #[prost(bool, tag = "3")]
    enforced: bool,
}

/// The message without its command.
pub(super) fn approval_to(approval: &Approval) -> ApprovedCommand {
    let signatures = approval.signatures.iter();
    let signatures =
        signatures.map(|(name, bytes)| NamedBytes { name: name.clone(), bytes: bytes.clone() });
    ApprovedCommand {
        approval_data: approval.approval_data.clone(),
        signatures: signatures.collect(),
        command: None,
    }
}

pub(super) fn approval_from(message: ApprovedCommand) -> Approval {
    let signatures = message.signatures.into_iter().map(|it| (it.name, it.bytes)).collect();
    Approval { approval_data: message.approval_data, signatures }
}

pub(super) fn approved_to(approval: &Approval, command: &Command) -> ApprovedCommand {
    let entry = messages::Entry { command: Some(entry::command_to(command)), ..Default::default() };
    ApprovedCommand { command: Some(Box::new(entry)), ..approval_to(approval) }
}

pub(super) fn approved_from(mut message: ApprovedCommand) -> Result<Command, Error> {
    let command =
        message.command.take().ok_or(Error::Malformed)?.command.ok_or(Error::UnknownCommand)?;
    Ok(Command::Approved {
        approval: approval_from(message),
        command: Box::new(entry::command_from(command)?),
    })
}

pub(super) fn service_to(service: Service, number: u64) -> QuorumServiceValue {
    QuorumServiceValue { service: service as u32, number, nonce: Vec::new() }
}

pub(super) fn generate_to(service: Service, key: Handle, nonce: [u8; 16]) -> QuorumServiceValue {
    QuorumServiceValue { nonce: nonce.to_vec(), ..service_to(service, key.0) }
}

pub(super) fn service_from(service: u32) -> Result<Service, Error> {
    Service::of(service).ok_or(Error::Invalid("service"))
}

pub(super) fn use_key_from(message: &QuorumServiceValue) -> Result<Command, Error> {
    let handle = Handle(message.number);
    Ok(Command::UseKey { handle, service: service_from(message.service)? })
}

pub(super) fn generate_from(message: &QuorumServiceValue) -> Result<Command, Error> {
    Ok(Command::GenerateToken {
        service: service_from(message.service)?,
        key: Handle(message.number),
        nonce: entry::sixteen(&message.nonce, "nonce")?,
    })
}

pub(super) fn set_value_from(message: &QuorumServiceValue) -> Result<Command, Error> {
    Ok(Command::SetQuorumValue {
        service: service_from(message.service)?,
        value: message.number.try_into().map_err(|_| Error::Invalid("quorum value"))?,
    })
}

pub(super) fn key_to(key: &SignerKey) -> SignerKeyMessage {
    // A new user has no key that could endorse this one.
    let SignerKey { public_key, approval_data, signature, endorsement: _ } = key.clone();
    SignerKeyMessage { public_key, approval_data, signature }
}

pub(super) fn key_from(message: SignerKeyMessage) -> SignerKey {
    let SignerKeyMessage { public_key, approval_data, signature } = message;
    SignerKey { public_key, approval_data, signature, endorsement: Vec::new() }
}

pub(super) fn change_signer_to(user: messages::NamedUser, change: &SignerChange) -> ChangeSigner {
    let user = Some(user);
    match change {
        SignerChange::Register { key, mfa } => ChangeSigner {
            user,
            change: 1,
            mfa: *mfa,
            public_key: key.public_key.clone(),
            approval_data: key.approval_data.clone(),
            signature: key.signature.clone(),
            endorsement: key.endorsement.clone(),
        },
        SignerChange::Drop { mfa } => {
            ChangeSigner { user, change: 2, mfa: *mfa, ..ChangeSigner::default() }
        }
    }
}

pub(super) fn change_signer_from(message: ChangeSigner) -> Result<Command, Error> {
    let ChangeSigner { user, change, mfa, public_key, approval_data, signature, endorsement } =
        message;
    let user = user.ok_or(Error::Malformed)?;
    let change = match change {
        1 => SignerChange::Register {
            key: SignerKey { public_key, approval_data, signature, endorsement },
            mfa,
        },
        2 => SignerChange::Drop { mfa },
        _ => return Err(Error::Invalid("signer change")),
    };
    Ok(Command::ChangeSigner {
        name: user.name,
        role: entry::role_from(user.role)?,
        verifier: user.verifier.map(entry::verifier_from),
        change,
    })
}

pub(super) fn share_to(handle: Handle, name: &str, role: Role, share: bool) -> ShareObject {
    ShareObject { handle: handle.0, user: Some(entry::named(name, role, None)), share }
}

pub(super) fn share_from(message: ShareObject) -> Result<Command, Error> {
    let user = message.user.ok_or(Error::Malformed)?;
    Ok(Command::ShareObject {
        handle: Handle(message.handle),
        name: user.name,
        role: entry::role_from(user.role)?,
        share: message.share,
    })
}

pub(super) fn access_to(access: &KeyPermissions) -> AccessMessage {
    AccessMessage {
        shared: access.shared.iter().map(|user| user.0).collect(),
        manage_quorum: access.manage_quorum,
        use_quorum: access.use_quorum,
        deleted_users: access.deleted_users.iter().map(|user| user.0).collect(),
        approvers: approvers_to(&access.approvers),
    }
}

pub(super) fn access_from(message: AccessMessage) -> KeyPermissions {
    KeyPermissions {
        shared: message.shared.into_iter().map(UserId).collect(),
        manage_quorum: message.manage_quorum,
        use_quorum: message.use_quorum,
        deleted_users: message.deleted_users.into_iter().map(UserId).collect(),
        approvers: approvers_from(message.approvers),
    }
}

pub(super) fn approvers_to(approvers: &NamedApprovers) -> BTreeMap<u32, Vec<u8>> {
    approvers.iter().map(|(user, key)| (user.0, key.clone())).collect()
}

pub(super) fn approvers_from(approvers: BTreeMap<u32, Vec<u8>>) -> NamedApprovers {
    approvers.into_iter().map(|(user, key)| (UserId(user), key)).collect()
}

pub(super) fn signer_to(signer: &Signer) -> SignerMessage {
    let Signer { public_key, mfa, quorum } = signer.clone();
    SignerMessage { public_key, mfa, quorum }
}

pub(super) fn signer_from(message: SignerMessage) -> Signer {
    let SignerMessage { public_key, mfa, quorum } = message;
    Signer { public_key, mfa, quorum }
}

pub(crate) fn encode_access(access: &KeyPermissions) -> Vec<u8> {
    seal_format(&access_to(access))
}

pub(super) fn access_record_from(value: &[u8]) -> Result<KeyPermissions, Error> {
    open_format(value, RECORD_BYTES_MAX).map(access_from)
}

pub(crate) fn encode_quorum(record: &QuorumRecord) -> Vec<u8> {
    let QuorumRecord { values, timeouts, next_token, last_request, enforces_requests } = *record;
    let QuorumValues { user, quorum, cluster } = values;
    let TokenTimeouts { generated, approved } = timeouts;
    let timeouts = (timeouts != TokenTimeouts::default())
        .then_some(TokenTimeoutsMessage { generated: Some(generated), approved: Some(approved) });
    seal_format(&QuorumMessage {
        user,
        quorum,
        cluster,
        next_token,
        timeouts,
        last_request,
        enforces_requests,
    })
}

pub(super) fn quorum_from(value: &[u8]) -> Result<QuorumRecord, Error> {
    let message: QuorumMessage = open_format(value, RECORD_BYTES_MAX)?;
    let QuorumMessage {
        user,
        quorum,
        cluster,
        next_token,
        timeouts,
        last_request,
        enforces_requests,
    } = message;
    let TokenTimeoutsMessage { generated, approved } = timeouts.unwrap_or_default();
    let usual = TokenTimeouts::default();
    Ok(QuorumRecord {
        values: QuorumValues { user, quorum, cluster },
        timeouts: TokenTimeouts {
            generated: generated.unwrap_or(usual.generated),
            approved: approved.unwrap_or(usual.approved),
        },
        next_token,
        last_request,
        enforces_requests,
    })
}

pub(crate) fn encode_token(token: &Token) -> Vec<u8> {
    seal_format(&TokenMessage {
        service: token.service as u32,
        key: token.key.0,
        user: token.user.0,
        login: token.login.0,
        nonce: token.nonce.to_vec(),
        created_ms: token.created_ms,
    })
}

pub(super) fn token_from(id: u32, value: &[u8]) -> Result<Token, Error> {
    let message: TokenMessage = open_format(value, RECORD_BYTES_MAX)?;
    Ok(Token {
        id,
        service: service_from(message.service)?,
        key: Handle(message.key),
        user: UserId(message.user),
        login: LoginId(message.login),
        nonce: entry::sixteen(&message.nonce, "nonce")?,
        created_ms: message.created_ms,
    })
}

pub(crate) fn encode_mtls(record: &MtlsRecord) -> Vec<u8> {
    let MtlsRecord { anchors, next, enforced } = record.clone();
    seal_format(&MtlsMessage { anchors, next, enforced })
}

pub(super) fn mtls_from(value: &[u8]) -> Result<MtlsRecord, Error> {
    let MtlsMessage { anchors, next, enforced } = open_format(value, RECORD_BYTES_MAX)?;
    Ok(MtlsRecord { anchors, next, enforced })
}
