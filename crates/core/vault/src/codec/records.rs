//! Records of the state: their keys, and their values.

use super::audit::{audit_head_from, audit_policy_from};
use super::cluster::{
    join_request_from, member_record_from, revoked_from, sealed_from, topology_from,
};
use super::entry::{personality_from, personality_to, sixteen, user_from, user_to};
use super::lifecycle::{deleted_key_from, deleted_user_from};
use super::security_domain::security_domain_from;
use super::user_records::user_record_from;
use super::{Error, decode_result, messages, meta, open_format, quorum, rules, seal_format};
use crate::last_use::{LastUse, UseCoverage};
use crate::limits::{
    CERTIFICATE_BYTES_MAX, CLUSTER_ID_CHARS_MAX, FORGOTTEN_RANGES_MAX, RECORD_BYTES_MAX,
    TOKEN_LABEL_BYTES,
};
use crate::trust::{LoginBinding, TokenIssuer};
use crate::{
    ClientId, Fingerprint, Handle, LogIndex, Login, LoginId, NodeId, Object, ObjectId, Personality,
    Phase, State, User, UserId,
};

/// A record's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecordKey {
    Progress,
    Cluster,
    User(UserId),
    Login(LoginId),
    Object(Handle),
    Client(ClientId),
    Reply(ClientId, u64),
    Topology,
    Member(NodeId),
    Revoked(Fingerprint),
    Waiting(Fingerprint),
    Sealed(u64, NodeId),
    AuditHead(NodeId),
    AuditPolicy,
    Quorum,
    Token(u32),
    Mtls,
    Access(Handle),
    Rules(Handle),
    Ledger(Handle),
    SecurityDomain,
    UserRecord(Handle),
    Issuer(u64),
    Binding(u64),
    DeletedKey(Handle),
    DeletedUser(UserId),
    Request(u32),
    LastUse(Handle),
    UseCoverage,
}

impl RecordKey {
    /// Whether this record survives a restore unchanged.
    pub(crate) fn is_lasting(key: &[u8]) -> bool {
        parse_key(key).is_ok_and(|key| match key {
            Self::Cluster
            | Self::User(_)
            | Self::Object(_)
            | Self::Quorum
            | Self::Mtls
            | Self::Access(_)
            | Self::Rules(_)
            | Self::Ledger(_)
            | Self::UserRecord(_)
            | Self::Issuer(_)
            | Self::Binding(_)
            | Self::DeletedKey(_)
            | Self::DeletedUser(_)
            | Self::SecurityDomain => true,
            Self::Progress
            | Self::Login(_)
            | Self::Client(_)
            | Self::Reply(..)
            | Self::Topology
            | Self::Member(_)
            | Self::Revoked(_)
            | Self::Waiting(_)
            | Self::Sealed(..)
            | Self::AuditHead(_)
            | Self::AuditPolicy
            | Self::Request(_)
            | Self::LastUse(_)
            | Self::UseCoverage
            | Self::Token(_) => false,
        })
    }

    /// Encodes it for the store.
    pub(crate) fn to_bytes(self) -> Vec<u8> {
        match self {
            Self::Progress => vec![0],
            Self::Cluster => vec![1],
            Self::User(id) => with_id(2, &id.0.to_be_bytes()),
            Self::Login(id) => with_id(3, &id.0.to_be_bytes()),
            Self::Object(handle) => with_id(4, &handle.0.to_be_bytes()),
            Self::Client(client) => with_id(5, &client.0),
            Self::Reply(client, sequence) => {
                [&[6][..], &client.0, &sequence.to_be_bytes()].concat()
            }
            Self::Topology => vec![7],
            Self::Member(node) => with_id(8, &node.0.to_be_bytes()),
            Self::Revoked(fingerprint) => with_id(9, &fingerprint),
            Self::Waiting(fingerprint) => with_id(10, &fingerprint),
            Self::Sealed(epoch, node) => {
                [&[11][..], &epoch.to_be_bytes(), &node.0.to_be_bytes()].concat()
            }
            Self::AuditHead(node) => with_id(40, &node.0.to_be_bytes()),
            Self::AuditPolicy => vec![41],
            Self::Quorum => vec![20],
            Self::Token(id) => with_id(21, &id.to_be_bytes()),
            Self::Mtls => vec![22],
            Self::Access(handle) => with_id(23, &handle.0.to_be_bytes()),
            Self::Rules(handle) => with_id(110, &handle.0.to_be_bytes()),
            Self::Ledger(handle) => with_id(111, &handle.0.to_be_bytes()),
            Self::SecurityDomain => vec![130],
            Self::Issuer(id) => with_id(150, &id.to_be_bytes()),
            Self::Binding(id) => with_id(151, &id.to_be_bytes()),
            Self::DeletedKey(id) => with_id(160, &id.0.to_be_bytes()),
            Self::DeletedUser(id) => with_id(161, &id.0.to_be_bytes()),
            Self::Request(id) => with_id(162, &id.to_be_bytes()),
            Self::LastUse(handle) => with_id(170, &handle.0.to_be_bytes()),
            Self::UseCoverage => vec![171],
            Self::UserRecord(id) => with_id(140, &id.0.to_be_bytes()),
        }
    }
}

/// Whether a record belongs to running programs (a login, a quorum token, a remembered reply) and not to the token.
#[must_use]
pub fn is_session_record(key: &[u8]) -> bool {
    matches!(
        parse_key(key),
        Ok(RecordKey::Login(_) | RecordKey::Token(_) | RecordKey::Client(_) | RecordKey::Reply(..))
    )
}

/// A key from the store.
fn parse_key(key: &[u8]) -> Result<RecordKey, Error> {
    let invalid = Error::Invalid("record key");
    let (&table, id) = key.split_first().ok_or(invalid)?;
    let four = |id: &[u8]| id.try_into().map(u32::from_be_bytes).map_err(|_| invalid);
    let eight = |id: &[u8]| id.try_into().map(u64::from_be_bytes).map_err(|_| invalid);
    Ok(match table {
        0 if id.is_empty() => RecordKey::Progress,
        1 if id.is_empty() => RecordKey::Cluster,
        2 => RecordKey::User(UserId(four(id)?)),
        3 => RecordKey::Login(LoginId(eight(id)?)),
        4 => RecordKey::Object(Handle(eight(id)?)),
        5 => RecordKey::Client(ClientId::from_slice(id).ok_or(invalid)?),
        6 => {
            let (client, sequence) = id.split_at_checked(16).ok_or(invalid)?;
            RecordKey::Reply(ClientId::from_slice(client).ok_or(invalid)?, eight(sequence)?)
        }
        7 if id.is_empty() => RecordKey::Topology,
        8 => RecordKey::Member(NodeId(eight(id)?)),
        9 => RecordKey::Revoked(id.try_into().map_err(|_| invalid)?),
        10 => RecordKey::Waiting(id.try_into().map_err(|_| invalid)?),
        11 => {
            let (epoch, node) = id.split_at_checked(8).ok_or(invalid)?;
            RecordKey::Sealed(eight(epoch)?, NodeId(eight(node)?))
        }
        40 => RecordKey::AuditHead(NodeId(eight(id)?)),
        41 if id.is_empty() => RecordKey::AuditPolicy,
        20 if id.is_empty() => RecordKey::Quorum,
        21 => RecordKey::Token(four(id)?),
        22 if id.is_empty() => RecordKey::Mtls,
        23 => RecordKey::Access(Handle(eight(id)?)),
        110 => RecordKey::Rules(Handle(eight(id)?)),
        111 => RecordKey::Ledger(Handle(eight(id)?)),
        130 if id.is_empty() => RecordKey::SecurityDomain,
        140 => RecordKey::UserRecord(Handle(eight(id)?)),
        150 => RecordKey::Issuer(eight(id)?),
        151 => RecordKey::Binding(eight(id)?),
        160 => RecordKey::DeletedKey(Handle(eight(id)?)),
        161 => RecordKey::DeletedUser(UserId(four(id)?)),
        162 => RecordKey::Request(four(id)?),
        170 => RecordKey::LastUse(Handle(eight(id)?)),
        171 if id.is_empty() => RecordKey::UseCoverage,
        _ => return Err(invalid),
    })
}

/// How far the log is applied, and the numbers that come next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProgressRecord {
    pub(crate) applied: LogIndex,
    pub(crate) time_ms: u64,
    pub(crate) running_ms: u64,
    pub(crate) next_handle: Handle,
    pub(crate) next_user: UserId,
    pub(crate) next_node: NodeId,
    /// [`State::last_change`]; 0 below level 3.
    pub(crate) last_change: LogIndex,
    /// [`State::displaced_key_count`].
    pub(crate) displaced_keys: u64,
}

/// The cluster itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClusterRecord {
    pub(crate) cluster_id: String,
    pub(crate) masking_domain: [u8; 16],
    pub(crate) personality: Personality,
    pub(crate) phase: Phase,
    pub(crate) cluster_certificate: Option<Vec<u8>>,
    pub(crate) trust_anchor: Option<Vec<u8>>,
    pub(crate) token_label: Vec<u8>,
}

/// Which of a client's changes have run; the replies that are still known are records beside it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClientRecord {
    /// The last entry of the client.
    pub(crate) used: LogIndex,
    /// When that was, in applied time.
    pub(crate) used_ms: u64,
    /// All sequences below have been answered, and are never run again.
    pub(crate) floor: u64,
    /// Runs of sequences from `floor` on that have run, their replies forgotten: first and last.
    pub(crate) forgotten: Vec<(u64, u64)>,
}

pub(crate) fn encode_progress(progress: &ProgressRecord) -> Vec<u8> {
    seal_format(&messages::ProgressMessage {
        applied: progress.applied.0,
        time_ms: progress.time_ms,
        running_ms: progress.running_ms,
        next_handle: progress.next_handle.0,
        next_user: progress.next_user.0,
        next_node: progress.next_node.0,
        last_change: progress.last_change.0,
        displaced_keys: progress.displaced_keys,
    })
}

pub(crate) fn encode_cluster(cluster: &ClusterRecord) -> Vec<u8> {
    seal_format(&messages::Cluster {
        cluster_id: cluster.cluster_id.clone(),
        masking_domain: cluster.masking_domain.to_vec(),
        personality: personality_to(cluster.personality),
        phase: phase_to(cluster.phase),
        cluster_certificate: cluster.cluster_certificate.clone(),
        trust_anchor: cluster.trust_anchor.clone(),
        token_label: cluster.token_label.clone(),
    })
}

pub(crate) fn encode_user(user: &User) -> Vec<u8> {
    seal_format(&user_to(user))
}

pub(crate) fn encode_login(login: &Login) -> Vec<u8> {
    seal_format(&messages::Login {
        user: login.user.0,
        epoch: login.epoch,
        client_key: login.client_key.to_vec(),
        seen_ms: login.seen_ms,
        verified: login.verified,
        expires_ms: login.expires_ms,
        ..messages::Login::default()
    })
}

pub(crate) fn encode_issuer(issuer: &TokenIssuer) -> Vec<u8> {
    seal_format(issuer)
}

pub(crate) fn encode_binding(binding: &LoginBinding) -> Vec<u8> {
    seal_format(binding)
}

pub(crate) fn encode_last_use(last: &LastUse) -> Vec<u8> {
    seal_format(last)
}

pub(crate) fn encode_coverage(coverage: &UseCoverage) -> Vec<u8> {
    seal_format(coverage)
}

pub(crate) fn encode_object(object: &Object) -> Vec<u8> {
    seal_format(&messages::Object {
        id: object.id.0.to_vec(),
        owner: object.owner.0,
        version: object.version,
        created_ms: object.created_ms,
        link: object.link.map(super::whole_key::link_to),
        meta: Some(meta::to_message(&object.meta)),
    })
}

pub(crate) fn encode_client(client: &ClientRecord) -> Vec<u8> {
    seal_format(&messages::Client {
        used: client.used.0,
        used_ms: client.used_ms,
        floor: client.floor,
        forgotten: client.forgotten.iter().flat_map(|&(first, last)| [first, last]).collect(),
    })
}

/// Decodes a record from the store and puts it into `state`, which an error leaves as it was.
pub(crate) fn load_record(state: &mut State, key: &[u8], value: &[u8]) -> Result<(), Error> {
    match parse_key(key)? {
        RecordKey::Progress => {
            let message: messages::ProgressMessage = open_format(value, RECORD_BYTES_MAX)?;
            state.progress = ProgressRecord {
                applied: LogIndex(message.applied),
                time_ms: message.time_ms,
                running_ms: message.running_ms,
                next_handle: Handle(message.next_handle),
                next_user: UserId(message.next_user),
                next_node: NodeId(message.next_node),
                last_change: LogIndex(message.last_change),
                displaced_keys: message.displaced_keys,
            };
        }
        RecordKey::Cluster => state.cluster = Some(cluster_from(value)?),
        RecordKey::User(id) => {
            let user = user_from(open_format(value, RECORD_BYTES_MAX)?)?;
            if user.id != id {
                return Err(Error::Inconsistent("user id"));
            }
            state.users.put(user);
        }
        RecordKey::Login(id) => {
            let messages::Login { user, epoch, client_key, seen_ms, verified, expires_ms, .. } =
                open_format(value, RECORD_BYTES_MAX)?;
            let client_key = super::entry::client_key(&client_key)?;
            state.logins.insert(
                id,
                Login { id, user: UserId(user), epoch, client_key, seen_ms, verified, expires_ms },
            );
        }
        RecordKey::Object(handle) => state.objects.load(Box::new(object_from(handle, value)?)),
        RecordKey::DeletedKey(id) => state.deleted.put(deleted_key_from(id, value)?, value.len()),
        RecordKey::DeletedUser(id) => {
            _ = state.deleted.users.insert(id, deleted_user_from(id, value)?)
        }
        RecordKey::Client(client) => state.replies.load_client(client, client_from(value)?),
        RecordKey::Reply(client, sequence) => {
            state.replies.load_reply(client, sequence, decode_result(value)?);
        }
        RecordKey::Topology => state.topology = Some(topology_from(value)?),
        RecordKey::Member(node) => {
            state.members.present.insert(node, member_record_from(node, value)?);
        }
        RecordKey::Revoked(fingerprint) => {
            revoked_from(value)?;
            state.members.revoked.insert(fingerprint);
        }
        RecordKey::Waiting(fingerprint) => {
            state.members.waiting.insert(fingerprint, join_request_from(value)?);
        }
        RecordKey::Sealed(epoch, node) => {
            state.members.sealed.insert((epoch, node), sealed_from(value)?);
        }
        RecordKey::AuditHead(node) => _ = state.audit.heads.insert(node, audit_head_from(value)?),
        RecordKey::AuditPolicy => state.audit.policy = Some(audit_policy_from(value)?),
        RecordKey::Quorum => state.quorum.record = Some(quorum::quorum_from(value)?),
        RecordKey::Token(id) => _ = state.quorum.tokens.insert(id, quorum::token_from(id, value)?),
        RecordKey::Request(id) => {
            _ = state.quorum.requests.insert(id, super::requests::request_from(id, value)?)
        }
        RecordKey::Mtls => state.mtls = Some(quorum::mtls_from(value)?),
        RecordKey::Access(handle) => state.accesses.put(handle, quorum::access_record_from(value)?),
        RecordKey::Rules(handle) => state.rule_table.put(handle, rules::decode_rules(value)?),
        RecordKey::Ledger(handle) => {
            state.rule_table.put_ledger(handle, rules::ledger_from(value)?)
        }
        RecordKey::SecurityDomain => state.security_domain = Some(security_domain_from(value)?),
        RecordKey::Issuer(id) => {
            state
                .trust
                .issuers
                .insert(id, TokenIssuer { id, ..open_format(value, RECORD_BYTES_MAX)? });
        }
        RecordKey::Binding(id) => {
            state
                .trust
                .bindings
                .insert(id, LoginBinding { id, ..open_format(value, RECORD_BYTES_MAX)? });
        }
        RecordKey::LastUse(handle) => {
            _ = state.last_uses.keys.insert(handle, open_format(value, RECORD_BYTES_MAX)?)
        }
        RecordKey::UseCoverage => {
            let coverage = Some(open_format::<UseCoverage>(value, RECORD_BYTES_MAX)?);
            state.last_uses.coverage = coverage
                .filter(|it| !it.gaps.is_empty())
                .ok_or(Error::Invalid("coverage of uses"))?;
        }
        RecordKey::UserRecord(id) => state.user_records.put(user_record_from(id, value)?),
    }
    Ok(())
}

pub(super) fn object_from(handle: Handle, value: &[u8]) -> Result<Object, Error> {
    let message: messages::Object = open_format(value, RECORD_BYTES_MAX)?;
    Ok(Object {
        handle,
        id: ObjectId::from_slice(&message.id).ok_or(Error::Invalid("object id"))?,
        owner: UserId(message.owner),
        version: message.version,
        created_ms: message.created_ms,
        link: message.link.map(super::whole_key::link_from).transpose()?,
        meta: meta::from_checked_message(message.meta.ok_or(Error::Malformed)?)?,
    })
}

fn cluster_from(value: &[u8]) -> Result<ClusterRecord, Error> {
    let message: messages::Cluster = open_format(value, RECORD_BYTES_MAX)?;
    let too_long = |certificate: &Option<Vec<u8>>| {
        certificate.as_ref().is_some_and(|der| der.len() > CERTIFICATE_BYTES_MAX)
    };
    if too_long(&message.cluster_certificate) || too_long(&message.trust_anchor) {
        return Err(Error::Invalid("certificate"));
    }
    if message.cluster_id.len() > CLUSTER_ID_CHARS_MAX {
        return Err(Error::Invalid("cluster id"));
    }
    if message.token_label.len() > TOKEN_LABEL_BYTES {
        return Err(Error::Invalid("token label"));
    }
    Ok(ClusterRecord {
        cluster_id: message.cluster_id,
        masking_domain: sixteen(&message.masking_domain, "masking domain")?,
        personality: personality_from(message.personality)?,
        phase: phase_from(message.phase)?,
        cluster_certificate: message.cluster_certificate,
        trust_anchor: message.trust_anchor,
        token_label: message.token_label,
    })
}

fn client_from(value: &[u8]) -> Result<ClientRecord, Error> {
    let invalid = Error::Invalid("forgotten sequences");
    let message: messages::Client = open_format(value, RECORD_BYTES_MAX)?;
    let (pairs, []) = message.forgotten.as_chunks::<2>() else { return Err(invalid) };
    if pairs.len() > FORGOTTEN_RANGES_MAX {
        return Err(invalid);
    }
    let mut forgotten: Vec<(u64, u64)> = Vec::with_capacity(pairs.len());
    for &[first, last] in pairs {
        let above = forgotten.last().map_or(message.floor, |&(_, before)| before.saturating_add(1));
        if first < above || last < first {
            return Err(invalid);
        }
        forgotten.push((first, last));
    }
    Ok(ClientRecord {
        used: LogIndex(message.used),
        used_ms: message.used_ms,
        floor: message.floor,
        forgotten,
    })
}

fn phase_to(phase: Phase) -> u32 {
    match phase {
        Phase::Uninitialized => 1,
        Phase::Initialized => 2,
        Phase::Active => 3,
    }
}

fn phase_from(phase: u32) -> Result<Phase, Error> {
    match phase {
        1 => Ok(Phase::Uninitialized),
        2 => Ok(Phase::Initialized),
        3 => Ok(Phase::Active),
        _ => Err(Error::Invalid("phase")),
    }
}

/// A record's key: its table's byte and its id.
fn with_id(table: u8, id: &[u8]) -> Vec<u8> {
    [&[table], id].concat()
}
