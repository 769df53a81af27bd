//! Encodes keys' rules: their commands and their records.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use prost::Message;

use super::{Error, messages, open_format, quorum, seal_format};
use crate::limits::{LEASES_MAX, RECORD_BYTES_MAX};
use crate::rules::{
    KeyPolicy, KeyVersion, Network, RateLimit, Rules, RulesChange, UseLease, UseLedger,
};
use crate::{Command, Handle, LogIndex};

#[derive(PartialEq, Message)]
pub(super) struct SetRules {
    #[prost(uint64, tag = "1")]
    handle: u64,
    #[prost(message, optional, tag = "2")]
    mechanisms: Option<messages::NumberList>,
    #[prost(uint64, optional, tag = "3")]
    not_before_ms: Option<u64>,
    #[prost(uint64, optional, tag = "4")]
    not_after_ms: Option<u64>,
    #[prost(uint64, optional, tag = "5")]
    expires_ms: Option<u64>,
    #[prost(message, optional, tag = "6")]
    networks: Option<NetworksMessage>,
    #[prost(uint64, optional, tag = "7")]
    uses_max: Option<u64>,
    #[prost(message, optional, tag = "8")]
    rate: Option<RateMessage>,
    #[prost(uint64, optional, tag = "9")]
    rotate_every_s: Option<u64>,
    #[prost(btree_map = "string, string", tag = "10")]
    tags: BTreeMap<String, String>,
    #[prost(string, repeated, tag = "11")]
    untag: Vec<String>,
}

/// Each is an address's bytes, then one byte of prefix length.
#[derive(PartialEq, Message)]
pub(super) struct NetworksMessage {
    #[prost(bytes = "vec", repeated, tag = "1")]
    networks: Vec<Vec<u8>>,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct RateMessage {
    #[prost(uint64, tag = "1")]
    uses: u64,
    #[prost(uint64, tag = "2")]
    seconds: u64,
}

#[derive(PartialEq, Message)]
pub(super) struct RotateKeys {
    #[prost(message, repeated, tag = "1")]
    keys: Vec<ReplacedKey>,
}

#[derive(PartialEq, Message)]
struct ReplacedKey {
    #[prost(uint64, tag = "1")]
    handle: u64,
    #[prost(message, optional, tag = "2")]
    by: Option<messages::NewObject>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct LeaseUses {
    #[prost(uint64, tag = "1")]
    pub(super) handle: u64,
    #[prost(uint64, tag = "2")]
    pub(super) returned: u64,
    #[prost(uint64, tag = "3")]
    pub(super) unused: u64,
    #[prost(uint64, tag = "4")]
    pub(super) wanted: u64,
}

#[derive(PartialEq, Message)]
pub(super) struct InsertObject {
    #[prost(message, optional, tag = "1")]
    object: Option<messages::NewObject>,
    #[prost(message, optional, tag = "2")]
    access: Option<quorum::AccessMessage>,
    #[prost(message, optional, tag = "3")]
    rules: Option<RulesMessage>,
}

#[derive(PartialEq, Message)]
pub(super) struct InsertUser {
    #[prost(message, optional, tag = "1")]
    pub(super) user: Option<messages::NamedUser>,
    #[prost(message, optional, tag = "2")]
    pub(super) signer: Option<quorum::SignerMessage>,
}

/// Part of a reply.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct LeasedUses {
    #[prost(uint64, tag = "1")]
    pub(super) uses: u64,
    #[prost(uint64, tag = "2")]
    pub(super) until_ms: u64,
}

#[derive(PartialEq, Message)]
struct RulesMessage {
    #[prost(uint64, repeated, tag = "1")]
    mechanisms: Vec<u64>,
    #[prost(uint64, tag = "2")]
    not_before_ms: u64,
    #[prost(uint64, tag = "3")]
    not_after_ms: u64,
    #[prost(uint64, tag = "4")]
    expires_ms: u64,
    #[prost(message, optional, tag = "5")]
    networks: Option<NetworksMessage>,
    #[prost(uint64, tag = "6")]
    uses_max: u64,
    #[prost(message, optional, tag = "7")]
    rate: Option<RateMessage>,
    #[prost(btree_map = "string, string", tag = "8")]
    tags: BTreeMap<String, String>,
    #[prost(message, optional, tag = "9")]
    version: Option<VersionMessage>,
    #[prost(uint64, tag = "10")]
    rotate_every_s: u64,
    #[prost(uint64, tag = "11")]
    rotate_at_ms: u64,
    #[prost(message, optional, tag = "12")]
    key_policy: Option<KeyPolicyMessage>,
    #[prost(uint64, optional, tag = "13")]
    key_created_ms: Option<u64>,
    #[prost(message, optional, tag = "14")]
    transfer: Option<TransferMessage>,
}

#[derive(PartialEq, Message)]
struct TransferMessage {
    #[prost(string, tag = "1")]
    from: String,
    #[prost(uint64, tag = "2")]
    time_ms: u64,
}

#[derive(PartialEq, Message)]
struct KeyPolicyMessage {
    #[prost(uint64, repeated, tag = "1")]
    mechanisms: Vec<u64>,
    #[prost(uint64, tag = "2")]
    not_before_ms: u64,
    #[prost(uint64, tag = "3")]
    not_after_ms: u64,
    #[prost(message, optional, tag = "4")]
    networks: Option<NetworksMessage>,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct VersionMessage {
    #[prost(uint64, tag = "1")]
    first: u64,
    #[prost(uint32, tag = "2")]
    number: u32,
    #[prost(bool, tag = "3")]
    replaced: bool,
}

#[derive(PartialEq, Message)]
struct KeyUseCountMessage {
    #[prost(uint64, tag = "1")]
    since: u64,
    #[prost(uint64, tag = "2")]
    leased: u64,
    #[prost(uint64, tag = "3")]
    period_ms: u64,
    #[prost(uint64, tag = "4")]
    period_leased: u64,
    #[prost(message, repeated, tag = "5")]
    leases: Vec<LeaseMessage>,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct LeaseMessage {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, tag = "2")]
    uses: u64,
    #[prost(uint64, tag = "3")]
    period_ms: u64,
}

pub(super) fn networks_to(networks: &BTreeSet<Network>) -> NetworksMessage {
    let bytes = |network: &Network| {
        let (address, prefix) = network.parts();
        let mut bytes = match address {
            IpAddr::V4(address) => address.octets().to_vec(),
            IpAddr::V6(address) => address.octets().to_vec(),
        };
        bytes.push(prefix);
        bytes
    };
    NetworksMessage { networks: networks.iter().map(bytes).collect() }
}

pub(super) fn networks_from(message: NetworksMessage) -> Result<BTreeSet<Network>, Error> {
    let network = |bytes: Vec<u8>| {
        let (&prefix, address) = bytes.split_last()?;
        let address = <[u8; 4]>::try_from(address)
            .map(IpAddr::from)
            .or_else(|_| <[u8; 16]>::try_from(address).map(IpAddr::from))
            .ok()?;
        Network::new(address, prefix).ok()
    };
    let networks: Option<_> = message.networks.into_iter().map(network).collect();
    networks.ok_or(Error::Invalid("network"))
}

fn rate_to(rate: RateLimit) -> RateMessage {
    RateMessage { uses: rate.uses, seconds: rate.seconds }
}

fn rate_from(message: RateMessage) -> RateLimit {
    RateLimit { uses: message.uses, seconds: message.seconds }
}

pub(super) fn set_to(handle: Handle, change: &RulesChange) -> SetRules {
    let RulesChange { mechanisms, networks, rate, tags, untag, .. } = change;
    SetRules {
        handle: handle.0,
        mechanisms: mechanisms
            .as_ref()
            .map(|list| messages::NumberList { numbers: list.iter().copied().collect() }),
        not_before_ms: change.not_before_ms,
        not_after_ms: change.not_after_ms,
        expires_ms: change.expires_ms,
        networks: networks.as_ref().map(networks_to),
        uses_max: change.uses_max,
        rate: rate.map(rate_to),
        rotate_every_s: change.rotate_every_s,
        tags: tags.clone(),
        untag: untag.iter().cloned().collect(),
    }
}

pub(super) fn set_from(message: SetRules) -> Result<Command, Error> {
    let change = RulesChange {
        mechanisms: message.mechanisms.map(|list| list.numbers.into_iter().collect()),
        not_before_ms: message.not_before_ms,
        not_after_ms: message.not_after_ms,
        expires_ms: message.expires_ms,
        networks: message.networks.map(networks_from).transpose()?,
        uses_max: message.uses_max,
        rate: message.rate.map(rate_from),
        rotate_every_s: message.rotate_every_s,
        tags: message.tags,
        untag: message.untag.into_iter().collect(),
    };
    Ok(Command::SetRules { handle: Handle(message.handle), change: Box::new(change) })
}

pub(super) fn rotate_to(keys: &[(Handle, crate::NewObject)]) -> RotateKeys {
    let replaced = |(handle, by): &(Handle, crate::NewObject)| ReplacedKey {
        handle: handle.0,
        by: Some(super::entry::new_object_to(by)),
    };
    RotateKeys { keys: keys.iter().map(replaced).collect() }
}

pub(super) fn rotate_from(message: RotateKeys) -> Result<Command, Error> {
    let replaced = |key: ReplacedKey| {
        let by = super::entry::new_object_from(key.by.ok_or(Error::Malformed)?)?;
        Ok((Handle(key.handle), by))
    };
    Ok(Command::RotateKeys {
        keys: message.keys.into_iter().map(replaced).collect::<Result<_, _>>()?,
    })
}

pub(super) fn insert_to(
    object: &crate::NewObject,
    access: &crate::KeyPermissions,
    rules: &Rules,
) -> InsertObject {
    InsertObject {
        object: Some(super::entry::new_object_to(object)),
        access: Some(quorum::access_to(access)),
        rules: Some(rules_to(rules)),
    }
}

pub(super) fn insert_from(
    message: InsertObject,
) -> Result<(crate::NewObject, crate::KeyPermissions, Rules), Error> {
    Ok((
        super::entry::new_object_from(message.object.ok_or(Error::Malformed)?)?,
        quorum::access_from(message.access.ok_or(Error::Malformed)?),
        rules_from_message(message.rules.ok_or(Error::Malformed)?)?,
    ))
}

/// Encodes a key's rules deterministically.
#[must_use]
pub fn encode_rules(rules: &Rules) -> Vec<u8> {
    seal_format(&rules_to(rules))
}

/// Decodes a key's rules.
///
/// # Errors
/// If [`encode_rules`] could not have written the bytes.
pub fn decode_rules(bytes: &[u8]) -> Result<Rules, Error> {
    let rules = rules_from_message(open_format(bytes, RECORD_BYTES_MAX)?)?;
    match rules.over_limit() {
        None => Ok(rules),
        Some(_) => Err(Error::Invalid("key's rules")),
    }
}

fn rules_to(rules: &Rules) -> RulesMessage {
    let KeyPolicy { mechanisms, not_before_ms, not_after_ms, expires_ms, networks, uses_max, rate } =
        &rules.policy;
    let version = rules.version.map(|KeyVersion { first, number, replaced }| VersionMessage {
        first: first.0,
        number,
        replaced,
    });
    let key_policy = Some(&rules.key_policy).filter(|it| **it != KeyPolicy::default());
    RulesMessage {
        key_policy: key_policy.map(|it| KeyPolicyMessage {
            mechanisms: it.mechanisms.iter().copied().collect(),
            not_before_ms: it.not_before_ms,
            not_after_ms: it.not_after_ms,
            networks: Some(networks_to(&it.networks)),
        }),
        key_created_ms: rules.key_created_ms,
        transfer: rules
            .transfer
            .as_ref()
            .map(|it| TransferMessage { from: it.from.clone(), time_ms: it.time_ms }),
        mechanisms: mechanisms.iter().copied().collect(),
        not_before_ms: *not_before_ms,
        not_after_ms: *not_after_ms,
        expires_ms: *expires_ms,
        networks: Some(networks_to(networks)),
        uses_max: *uses_max,
        rate: Some(rate_to(*rate)),
        tags: rules.tags.clone(),
        version,
        rotate_every_s: rules.rotate_every_s,
        rotate_at_ms: rules.rotate_at_ms,
    }
}

/// Decodes any rules. `apply` checks the limits, because it can refuse.
fn rules_from_message(message: RulesMessage) -> Result<Rules, Error> {
    let policy = KeyPolicy {
        mechanisms: message.mechanisms.into_iter().collect(),
        not_before_ms: message.not_before_ms,
        not_after_ms: message.not_after_ms,
        expires_ms: message.expires_ms,
        networks: networks_from(message.networks.unwrap_or_default())?,
        uses_max: message.uses_max,
        rate: message.rate.map(rate_from).unwrap_or_default(),
    };
    let version = message.version.map(|version| KeyVersion {
        first: Handle(version.first),
        number: version.number,
        replaced: version.replaced,
    });
    let of_key = message.key_policy.unwrap_or_default();
    let key_policy = KeyPolicy {
        mechanisms: of_key.mechanisms.into_iter().collect(),
        not_before_ms: of_key.not_before_ms,
        not_after_ms: of_key.not_after_ms,
        networks: networks_from(of_key.networks.unwrap_or_default())?,
        ..KeyPolicy::default()
    };
    let RulesMessage { tags, rotate_every_s, rotate_at_ms, key_created_ms, transfer, .. } = message;
    let transfer = transfer.map(|TransferMessage { from, time_ms }| {
        Box::new(crate::rules::KeyTransfer { from, time_ms })
    });
    Ok(Rules {
        transfer,
        policy,
        key_policy,
        key_created_ms,
        tags,
        version,
        rotate_every_s,
        rotate_at_ms,
    })
}

pub(crate) fn encode_ledger(ledger: &UseLedger) -> Vec<u8> {
    let lease = |(index, lease): (&LogIndex, &UseLease)| LeaseMessage {
        index: index.0,
        uses: lease.uses,
        period_ms: lease.period_ms,
    };
    seal_format(&KeyUseCountMessage {
        since: ledger.since.0,
        leased: ledger.leased,
        period_ms: ledger.period_ms,
        period_leased: ledger.period_leased,
        leases: ledger.leases.iter().map(lease).collect(),
    })
}

pub(super) fn ledger_from(value: &[u8]) -> Result<UseLedger, Error> {
    let message: KeyUseCountMessage = open_format(value, RECORD_BYTES_MAX)?;
    if message.leases.len() > LEASES_MAX {
        return Err(Error::Invalid("leases"));
    }
    let lease = |lease: LeaseMessage| {
        (LogIndex(lease.index), UseLease { uses: lease.uses, period_ms: lease.period_ms })
    };
    Ok(UseLedger {
        since: LogIndex(message.since),
        leased: message.leased,
        period_ms: message.period_ms,
        period_leased: message.period_leased,
        leases: message.leases.into_iter().map(lease).collect(),
    })
}
