//! The security domain: the command that sets it, and its record.

use prost::Message;

use super::{Error, open_format, seal_format};
use crate::limits::RECORD_BYTES_MAX;
use crate::{Command, SecurityDomain, ShareHolder};

#[derive(PartialEq, Message)]
pub(super) struct DomainMessage {
    #[prost(bytes = "vec", tag = "1")]
    public_key: Vec<u8>,
    #[prost(uint32, tag = "2")]
    threshold: u32,
    #[prost(message, repeated, tag = "3")]
    holders: Vec<HolderMessage>,
}

#[derive(PartialEq, Message)]
struct HolderMessage {
    #[prost(bytes = "vec", tag = "1")]
    public_key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    share: Vec<u8>,
}

/// Empty to delete the domain.
#[derive(PartialEq, Message)]
pub(super) struct SetDomain {
    #[prost(message, optional, tag = "1")]
    domain: Option<DomainMessage>,
}

fn domain_to(domain: &SecurityDomain) -> DomainMessage {
    let holders = domain.holders.iter().map(|holder| HolderMessage {
        public_key: holder.public_key.clone(),
        share: holder.share.clone(),
    });
    DomainMessage {
        public_key: domain.public_key.clone(),
        threshold: domain.threshold,
        holders: holders.collect(),
    }
}

fn domain_from(message: DomainMessage) -> SecurityDomain {
    let DomainMessage { public_key, threshold, holders } = message;
    let holder = |HolderMessage { public_key, share }| ShareHolder { public_key, share };
    SecurityDomain { public_key, threshold, holders: holders.into_iter().map(holder).collect() }
}

pub(super) fn set_to(domain: Option<&SecurityDomain>) -> SetDomain {
    SetDomain { domain: domain.map(domain_to) }
}

pub(super) fn set_from(message: SetDomain) -> Command {
    Command::SetSecurityDomain { domain: message.domain.map(domain_from) }
}

pub(crate) fn encode_security_domain(domain: &SecurityDomain) -> Vec<u8> {
    seal_format(&domain_to(domain))
}

pub(super) fn security_domain_from(value: &[u8]) -> Result<SecurityDomain, Error> {
    let domain = domain_from(open_format(value, RECORD_BYTES_MAX)?);
    match domain.invalid() {
        None => Ok(domain),
        Some(_) => Err(Error::Invalid("security domain")),
    }
}
