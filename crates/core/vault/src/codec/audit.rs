//! The audit log's commands and records.

use prost::Message;

use super::{Error, open_format, seal_format};
use crate::limits::RECORD_BYTES_MAX;
use crate::{AuditHead, AuditPolicy, Command, NodeId};

#[derive(PartialEq, Message)]
pub(super) struct HeadMessage {
    #[prost(string, tag = "1")]
    hsm_id: String,
    #[prost(uint64, tag = "2")]
    sequence: u64,
    #[prost(bytes = "vec", tag = "3")]
    hash: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    checkpoint: Vec<u8>,
    #[prost(bytes = "vec", tag = "5")]
    certificate: Vec<u8>,
    #[prost(bytes = "vec", tag = "6")]
    cluster_certificate: Vec<u8>,
    #[prost(bool, tag = "7")]
    full: bool,
    #[prost(bytes = "vec", tag = "8")]
    chain: Vec<u8>,
}

#[derive(PartialEq, Message)]
pub(super) struct CommitMessage {
    #[prost(uint64, tag = "1")]
    node: u64,
    #[prost(message, optional, tag = "2")]
    head: Option<HeadMessage>,
}

#[derive(PartialEq, Message)]
pub(super) struct PolicyMessage {
    /// 0 each, 1 counted.
    #[prost(uint32, tag = "1")]
    policy: u32,
}

fn head_to(head: &AuditHead) -> HeadMessage {
    HeadMessage {
        hsm_id: head.hsm_id.clone(),
        sequence: head.sequence,
        hash: head.hash.to_vec(),
        checkpoint: head.checkpoint.clone(),
        certificate: head.certificate.clone(),
        cluster_certificate: head.cluster_certificate.clone(),
        full: head.full,
        chain: head.chain.to_vec(),
    }
}

fn head_from(message: HeadMessage) -> Result<AuditHead, Error> {
    Ok(AuditHead {
        hsm_id: message.hsm_id,
        chain: message.chain.try_into().map_err(|_| Error::Invalid("audit chain"))?,
        sequence: message.sequence,
        hash: message.hash.try_into().map_err(|_| Error::Invalid("audit hash"))?,
        checkpoint: message.checkpoint,
        certificate: message.certificate,
        cluster_certificate: message.cluster_certificate,
        full: message.full,
    })
}

pub(super) fn commit_to(node: NodeId, head: &AuditHead) -> CommitMessage {
    CommitMessage { node: node.0, head: Some(head_to(head)) }
}

pub(super) fn commit_from(message: CommitMessage) -> Result<Command, Error> {
    let head = head_from(message.head.ok_or(Error::Malformed)?)?;
    Ok(Command::CommitAuditHead { node: NodeId(message.node), head: Box::new(head) })
}

pub(super) fn policy_to(policy: AuditPolicy) -> PolicyMessage {
    PolicyMessage {
        policy: match policy {
            AuditPolicy::Each => 0,
            AuditPolicy::Counted => 1,
        },
    }
}

pub(super) fn policy_from(message: &PolicyMessage) -> Result<AuditPolicy, Error> {
    match message.policy {
        0 => Ok(AuditPolicy::Each),
        1 => Ok(AuditPolicy::Counted),
        _ => Err(Error::Invalid("audit policy")),
    }
}

pub(crate) fn encode_audit_head(head: &AuditHead) -> Vec<u8> {
    seal_format(&head_to(head))
}

pub(super) fn audit_head_from(value: &[u8]) -> Result<AuditHead, Error> {
    let head = head_from(open_format(value, RECORD_BYTES_MAX)?)?;
    if head.is_invalid() { Err(Error::Invalid("audit head")) } else { Ok(head) }
}

pub(crate) fn encode_audit_policy(policy: AuditPolicy) -> Vec<u8> {
    seal_format(&policy_to(policy))
}

pub(super) fn audit_policy_from(value: &[u8]) -> Result<AuditPolicy, Error> {
    policy_from(&open_format(value, RECORD_BYTES_MAX)?)
}
