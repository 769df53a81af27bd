//! Messages of port 2224: administration of one HSM by the provisioner that started it.
//!
//! The port asks for the provisioner's TLS client certificate; nothing here acts without it.
//!
//! How an HSM is added: ask the new one [`DeviceInfo`], tell it with [`Join`] whose welcome to take, hand its statement
//! to a member with [`AddHsm`]. Each step can be repeated.

use prost::{Enumeration, Message, Oneof};

use crate::backup::{
    BackupContents, BackupPart, DomainKey, GiveBackupPart, GiveShare, MakeBackup, NextBackupPart,
    ShareStanding,
};
use crate::message::ClusterCsr;
pub use crate::overrides::{ConfirmClock, LockedAdmin, UnlockAdmin};
use crate::ownership::{
    AccessList, CatchUp, ListAccess, RecordCaller, ResetAdminPassword, ResetGatewayUser,
    SetOwnership,
};
use crate::refusal::RefusalKind;
pub use crate::status::{HsmState, MemberStatus, StatusReply};
use crate::supervision::{
    Activate, DueIssuers, FetchedIssuerKeys, IssuerSource, OpenGatewayPassword, OwnAuditLog, Reseal,
};

/// One request to the administration port.
#[derive(Clone, PartialEq, Message)]
pub struct AdminRequest {
    /// The message set spoken; see [`crate::negotiate`].
    #[prost(uint32, tag = "1")]
    pub api_level: u32,
    /// The operation.
    #[prost(
        oneof = "AdminOperation",
        tags = "16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 36, 37, 38, 39, 40, 41, 42, 43, 44, 45, 46, 130, 131, 132, 133, 134, 170, 171, 172"
    )]
    pub operation: Option<AdminOperation>,
}

/// The administration port's operations.
#[derive(Clone, PartialEq, Oneof)]
pub enum AdminOperation {
    /// Report the HSM's state.
    #[prost(message, tag = "16")]
    Status(Status),
    /// Give the certificate signing request of the cluster's newest key.
    #[prost(message, tag = "17")]
    ClusterCsr(ClusterCsr),
    /// Take the owner's certificates: at the cluster's initialisation, and for each newer cluster key.
    #[prost(message, tag = "18")]
    Initialize(Initialize),
    /// Stop cleanly: hand over leadership, finish running requests, close the store, exit.
    #[prost(message, tag = "19")]
    Shutdown(Shutdown),
    /// Report this HSM's identity.
    #[prost(message, tag = "20")]
    DeviceInfo(DeviceInfo),
    /// To an HSM that waits for a cluster: the members whose welcome it may accept.
    #[prost(message, tag = "21")]
    Join(Join),
    /// To a member: let another HSM in.
    #[prost(message, tag = "22")]
    AddHsm(AddHsm),
    /// To a member: remove another one.
    #[prost(message, tag = "23")]
    RemoveHsm(RemoveHsm),
    /// To a member: leave the cluster, destroy your secrets, and say so under your device key.
    #[prost(message, tag = "24")]
    Leave(Leave),
    /// Destroy your secrets now, whatever the cluster says.
    #[prost(message, tag = "25")]
    Zeroise(Zeroise),
    /// Tell the HSM a member's new address.
    #[prost(message, tag = "26")]
    UpdateAddress(UpdateAddress),
    /// After the majority is lost for ever: get the statement to sign in order to go on without it.
    #[prost(message, tag = "27")]
    RecoveryStatement(RecoveryStatement),
    /// Go on without the majority, with the signed statement.
    #[prost(message, tag = "28")]
    Recover(Recover),
    /// To the leader: let another voter lead.
    #[prost(message, tag = "29")]
    TransferLeadership(TransferLeadership),
    /// To a member: after an upgrade, raise the log's level to the highest that all HSMs know.
    #[prost(message, tag = "30")]
    RaiseLevel(RaiseLevel),
    /// To a member: the clock is right, so scheduled destructions need not wait for the time that it skipped.
    #[prost(message, tag = "31")]
    ConfirmClock(ConfirmClock),
    /// To a member: unlock an admin, with the owner's signature.
    #[prost(message, tag = "32")]
    UnlockAdmin(UnlockAdmin),
    /// To a server's HSM: change the credentials or the kit.
    #[prost(message, tag = "37")]
    SetOwnership(SetOwnership),
    /// To a server's HSM: set an admin's password.
    #[prost(message, tag = "38")]
    ResetAdminPassword(ResetAdminPassword),
    /// To a server's HSM: replace an admin's signing key.
    #[prost(message, tag = "46")]
    ReplaceAdminKey(crate::ownership::ReplaceAdminKey),
    /// To a server's HSM: create a gateway's user, or set its password.
    #[prost(message, tag = "43")]
    ResetGatewayUser(ResetGatewayUser),
    /// To a server's HSM: list what gives access to the cluster beside its kit.
    #[prost(message, tag = "44")]
    ListAccess(ListAccess),
    /// To a server's HSM: seal its secrets anew.
    #[prost(message, tag = "45")]
    Reseal(Reseal),
    /// Wait until the status is current.
    #[prost(message, tag = "39")]
    CatchUp(CatchUp),
    /// To a server's HSM: add a caller's request to the audit log.
    #[prost(message, tag = "40")]
    RecordCaller(RecordCaller),
    /// To a server's HSM: which issuers' keys are due?
    #[prost(message, tag = "41")]
    DueIssuers(DueIssuers),
    /// To a server's HSM: an issuer's keys.
    #[prost(message, tag = "42")]
    FetchedIssuerKeys(FetchedIssuerKeys),
    /// To a server's HSM: set the first admin's password.
    #[prost(message, tag = "33")]
    Activate(Activate),
    /// To a server's HSM: read or prune its audit log.
    #[prost(message, tag = "34")]
    OwnAuditLog(OwnAuditLog),
    /// To a server's HSM: decrypt the password of the KMS gateway beside it.
    #[prost(message, tag = "35")]
    OpenGatewayPassword(OpenGatewayPassword),
    /// To a member: get the cluster's release and stop serving clients, but destroy nothing yet. Below level 3 there is no
    /// release, and the member only stops committing its audit log's head.
    #[prost(message, tag = "36")]
    PrepareLeave(Leave),
    /// Read the audit log's management records.
    #[prost(message, tag = "170")]
    ManagementLog(ManagementLog),
    /// Report load and capacity.
    #[prost(message, tag = "171")]
    Load(Load),
    /// To a member: set the cluster's capacity, by its HSM type.
    #[prost(message, tag = "172")]
    SetQuota(SetQuota),
    /// To a member: make a backup.
    #[prost(message, tag = "130")]
    MakeBackup(MakeBackup),
    /// Get its next part.
    #[prost(message, tag = "131")]
    NextBackupPart(NextBackupPart),
    /// Take a backup in.
    #[prost(message, tag = "132")]
    GiveBackupPart(GiveBackupPart),
    /// Get the key to seal a security domain's shares to.
    #[prost(message, tag = "133")]
    DomainKey(DomainKey),
    /// Take a share of a security domain.
    #[prost(message, tag = "134")]
    GiveShare(GiveShare),
}

/// Report the HSM's state.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Status {
    /// Whether to include [`StatusReply::state_digest`].
    #[prost(bool, tag = "1")]
    pub digest: bool,
}

/// Take the owner's certificates.
#[derive(Clone, PartialEq, Message)]
pub struct Initialize {
    /// The cluster's certificate, signed by the trust anchor, PEM.
    #[prost(string, tag = "1")]
    pub signed_certificate: String,
    /// The customer's self-signed CA, PEM.
    #[prost(string, tag = "2")]
    pub trust_anchor: String,
}

/// The cluster's capacity. 0 means the HSM's own limit.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct SetQuota {
    /// Keys on the token; both halves of a pair count.
    #[prost(uint32, tag = "1")]
    pub keys: u32,
    /// The keys that are halves of a pair.
    #[prost(uint32, tag = "2")]
    pub asymmetric_keys: u32,
    /// Users, the HSMs' own among them.
    #[prost(uint32, tag = "3")]
    pub users: u32,
}

/// Stop cleanly.
#[derive(Clone, PartialEq, Message)]
pub struct Shutdown {}

/// Report this HSM's identity.
#[derive(Clone, PartialEq, Message)]
pub struct DeviceInfo {}

/// An HSM's self-description, signed with its device key.
#[derive(Clone, PartialEq, Message)]
pub struct SignedDevice {
    /// An encoded [`DeviceStatement`].
    #[prost(bytes = "vec", tag = "1")]
    pub statement: Vec<u8>,
    /// ECDSA P-256 with SHA-256, DER, by the device key over [`DEVICE_CONTEXT`] and the statement.
    #[prost(bytes = "vec", tag = "2")]
    pub signature: Vec<u8>,
}

/// The device key signs this, then the statement.
pub const DEVICE_CONTEXT: &[u8] = b"strongroom device 1\0";

/// An HSM's identity, address and sealing key.
#[derive(Clone, PartialEq, Message)]
pub struct DeviceStatement {
    /// `hsm-…`.
    #[prost(string, tag = "1")]
    pub hsm_id: String,
    /// IP address of all its ports.
    #[prost(string, tag = "2")]
    pub address: String,
    /// Added to each port.
    #[prost(uint32, tag = "3")]
    pub port_offset: u32,
    /// Availability zone; may be empty.
    #[prost(string, tag = "4")]
    pub zone: String,
    /// Whether it only votes and gets no secrets.
    #[prost(bool, tag = "5")]
    pub witness: bool,
    /// The device's certificate of ports 2224 and 2225, DER.
    #[prost(bytes = "vec", tag = "6")]
    pub device_certificate: Vec<u8>,
    /// The key that secrets are sealed to; empty for a witness.
    #[prost(bytes = "vec", tag = "7")]
    pub sealing_key: Vec<u8>,
    /// The running binary's version.
    #[prost(string, tag = "8")]
    pub version: String,
    /// An additional IPv6 address; may be empty.
    #[prost(string, tag = "9")]
    pub address_v6: String,
    /// The newest level of the cluster's log that the binary knows.
    #[prost(uint32, tag = "10")]
    pub level: u32,
    /// Its server's DNS name or IP address; empty if it is not a server's HSM.
    #[prost(string, tag = "11")]
    pub name: String,
}

/// Names the members whose welcome to accept. Valid until the HSM is a member, and can be repeated.
#[derive(Clone, PartialEq, Message)]
pub struct Join {
    /// `cluster-…`.
    #[prost(string, tag = "1")]
    pub cluster_id: String,
    /// SHA-256 of the device keys' SubjectPublicKeyInfo of the members that may welcome it.
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub welcomers: Vec<Vec<u8>>,
    /// The owner's customerCA, PEM, if it is known: then the cluster must be the owner's. May be empty.
    #[prost(string, tag = "3")]
    pub trust_anchor: String,
}

/// Let an HSM in.
#[derive(Clone, PartialEq, Message)]
pub struct AddHsm {
    /// The new HSM's signed statement.
    #[prost(message, optional, tag = "1")]
    pub device: Option<SignedDevice>,
    /// The owner's endorsement: certificates, DER, from one under customerCA down to one over the device key. Empty if
    /// the cluster's policy asks for none.
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub endorsement: Vec<Vec<u8>>,
}

/// The progress of an HSM's admission.
#[derive(Clone, PartialEq, Message)]
pub struct AddHsmReply {
    /// Whether it is a member.
    #[prost(enumeration = "Admission", tag = "1")]
    pub admission: i32,
    /// Raft's number of it, if it is a member.
    #[prost(uint64, tag = "2")]
    pub node: u64,
    /// The reason why it waits, in words; may be empty.
    #[prost(string, tag = "3")]
    pub message: String,
}

/// Whether an HSM is a member. A refusal is an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum Admission {
    /// It has the cluster's secrets, and catches up.
    Welcomed = 0,
    /// It waits for admins' approval; ask again.
    Waiting = 1,
    /// It is a member, and could not be reached with the cluster's secrets yet; ask again.
    Unreached = 2,
}

/// Remove a member.
#[derive(Clone, PartialEq, Message)]
pub struct RemoveHsm {
    /// `hsm-…`.
    #[prost(string, tag = "1")]
    pub hsm_id: String,
    /// Remove it even without a receipt that its secrets are destroyed: then the cluster makes a new key, which the
    /// owner has to sign.
    #[prost(bool, tag = "2")]
    pub force: bool,
    /// The leaver's receipt, if the provisioner has it already; else the leaver is asked for it. May be empty. With
    /// `force`, an invalid one removes the member without asking it, so the cluster always makes a new key.
    #[prost(bytes = "vec", tag = "3")]
    pub receipt: Vec<u8>,
}

/// How a removal ended.
#[derive(Clone, PartialEq, Message)]
pub struct RemovalReply {
    /// The leaver's statement that its secrets are destroyed, signed by its device key; empty if it gave none.
    #[prost(bytes = "vec", tag = "1")]
    pub receipt: Vec<u8>,
    /// The generation of the cluster key from now on.
    #[prost(uint64, tag = "2")]
    pub generation: u64,
}

/// Leave the cluster and destroy your secrets.
#[derive(Clone, PartialEq, Message)]
pub struct Leave {
    /// The HSM that is meant: `hsm-…`. Another one refuses.
    #[prost(string, tag = "1")]
    pub hsm_id: String,
}

/// Destroy your secrets.
#[derive(Clone, PartialEq, Message)]
pub struct Zeroise {
    /// The HSM that is meant: `hsm-…`. Another one refuses.
    #[prost(string, tag = "1")]
    pub hsm_id: String,
    /// Refuse unless another HSM that has all keys responds now.
    #[prost(bool, tag = "2")]
    pub unless_last: bool,
}

/// A member's new address. Each HSM finds its own address by itself; it is told others' when many move at once and none
/// can reach another.
#[derive(Clone, PartialEq, Message)]
pub struct UpdateAddress {
    /// `hsm-…`.
    #[prost(string, tag = "1")]
    pub hsm_id: String,
    /// IP address of all its ports.
    #[prost(string, tag = "2")]
    pub address: String,
    /// Added to each port.
    #[prost(uint32, tag = "3")]
    pub port_offset: u32,
}

/// Asks for the statement to sign for a recovery on this HSM.
#[derive(Clone, PartialEq, Message)]
pub struct RecoveryStatement {
    /// The HSMs that are left, `hsm-…`; this one among them.
    #[prost(string, repeated, tag = "1")]
    pub survivors: Vec<String>,
}

/// A recovery statement and its explanation.
#[derive(Clone, PartialEq, Message)]
pub struct RecoveryStatementReply {
    /// The exact bytes that the recovery keys sign.
    #[prost(bytes = "vec", tag = "1")]
    pub statement: Vec<u8>,
    /// The statement as lines for people.
    #[prost(string, repeated, tag = "2")]
    pub explanation: Vec<String>,
    /// How many signatures it needs.
    #[prost(uint32, tag = "3")]
    pub threshold: u32,
}

/// Go on without the majority.
#[derive(Clone, PartialEq, Message)]
pub struct Recover {
    /// As [`RecoveryStatementReply`] gave it.
    #[prost(bytes = "vec", tag = "1")]
    pub statement: Vec<u8>,
    /// Signatures by different keys.
    #[prost(message, repeated, tag = "2")]
    pub signatures: Vec<RecoverySignature>,
}

/// One signature of a recovery statement.
#[derive(Clone, PartialEq, Message)]
pub struct RecoverySignature {
    /// SubjectPublicKeyInfo, DER.
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    /// With SHA-256 (SHA-384 for P-384); ECDSA in DER, RSA in PKCS#1 v1.5.
    #[prost(bytes = "vec", tag = "2")]
    pub signature: Vec<u8>,
}

/// Let another voter lead: whichever is nearest to the log's end.
#[derive(Clone, PartialEq, Message)]
pub struct TransferLeadership {}

/// Raise the log's level to the highest that all HSMs know. An older version can't take part after that.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct RaiseLevel {}

/// Records of the audit log's management part; never one of a key's use.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct ManagementLog {
    /// The first record of the audit log that is looked at.
    #[prost(uint64, tag = "1")]
    pub from: u64,
}

/// Answer to [`ManagementLog`]: the management records in one part of the audit log.
#[derive(Clone, PartialEq, Message)]
pub struct ManagementLogReply {
    /// The chain's id. A new store begins a new chain.
    #[prost(bytes = "vec", tag = "1")]
    pub chain_id: Vec<u8>,
    /// Bodies of changes and events, as `docs/spec/audit.md` has them, in order. It may be empty even if more follow.
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub changes: Vec<Vec<u8>>,
    /// The record to go on with.
    #[prost(uint64, tag = "3")]
    pub next: u64,
    /// The log's last record.
    #[prost(uint64, tag = "4")]
    pub last: u64,
}

/// Report the HSM's load.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Load {}

/// Answer to [`Load`]. Counters begin with the process.
#[derive(Clone, PartialEq, Message)]
pub struct LoadReply {
    /// Processor time, in milliseconds.
    #[prost(uint64, tag = "1")]
    pub cpu_ms: u64,
    /// Clients' requests that were answered.
    #[prost(uint64, tag = "2")]
    pub requests: u64,
    /// Those of them that failed.
    #[prost(uint64, tag = "3")]
    pub refused: u64,
    /// Their total time, in microseconds.
    #[prost(uint64, tag = "4")]
    pub microseconds: u64,
    /// The non-empty latency buckets, by rising bound.
    #[prost(message, repeated, tag = "5")]
    pub latencies: Vec<LatencyCount>,
    /// Uses of keys.
    #[prost(uint64, tag = "6")]
    pub key_uses: u64,
    /// Session objects.
    #[prost(uint64, tag = "7")]
    pub session_objects: u64,
    /// Users that the cluster can have.
    #[prost(uint64, tag = "8")]
    pub users_max: u64,
    /// Bytes that the audit log takes.
    #[prost(uint64, tag = "9")]
    pub audit_bytes: u64,
    /// The size at which it is full.
    #[prost(uint64, tag = "10")]
    pub audit_bytes_max: u64,
    /// Users that failed logins have locked.
    #[prost(uint64, tag = "11")]
    pub locked_users: u64,
}

/// Requests that took less than a bound, and not less than the bound before.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct LatencyCount {
    /// The bound.
    #[prost(uint64, tag = "1")]
    pub below_microseconds: u64,
    /// The number of requests.
    #[prost(uint64, tag = "2")]
    pub count: u64,
}

/// The answer to one [`AdminRequest`].
#[derive(Clone, PartialEq, Message)]
pub struct AdminReply {
    /// Answer to [`DueIssuers`].
    #[prost(message, repeated, tag = "41")]
    pub due_issuers: Vec<IssuerSource>,
    /// Empty on success; otherwise what went wrong and what to do.
    #[prost(string, tag = "1")]
    pub error: String,
    /// The code of `error`.
    #[prost(enumeration = "RefusalKind", tag = "10")]
    pub error_kind: i32,
    /// Answer to [`ListAccess`].
    #[prost(message, optional, tag = "44")]
    pub access: Option<AccessList>,
    /// The HSM's state after the request.
    #[prost(message, optional, tag = "2")]
    pub status: Option<StatusReply>,
    /// The cluster's certificate signing request, PEM, if it was asked for.
    #[prost(string, tag = "3")]
    pub cluster_csr: String,
    /// Answer to [`DeviceInfo`].
    #[prost(message, optional, tag = "4")]
    pub device: Option<SignedDevice>,
    /// Answer to [`AddHsm`].
    #[prost(message, optional, tag = "5")]
    pub added: Option<AddHsmReply>,
    /// Answer to [`RemoveHsm`] and [`Leave`].
    #[prost(message, optional, tag = "6")]
    pub removed: Option<RemovalReply>,
    /// Answer to [`RecoveryStatement`].
    #[prost(message, optional, tag = "7")]
    pub recovery: Option<RecoveryStatementReply>,
    /// Answer to [`OwnAuditLog`]: an encoded [`crate::message::Reply`].
    #[prost(bytes = "vec", optional, tag = "8")]
    pub audit: Option<Vec<u8>>,
    /// Answer to [`OpenGatewayPassword`].
    #[prost(bytes = "vec", tag = "9")]
    pub gateway_password: Vec<u8>,
    /// Answer to [`ManagementLog`].
    #[prost(message, optional, tag = "170")]
    pub management_log: Option<ManagementLogReply>,
    /// Answer to [`Load`].
    #[prost(message, optional, tag = "171")]
    pub load: Option<LoadReply>,
    /// Answer to [`MakeBackup`] and [`NextBackupPart`].
    #[prost(message, optional, tag = "130")]
    pub backup: Option<BackupPart>,
    /// Answer to the last [`GiveBackupPart`].
    #[prost(message, optional, tag = "131")]
    pub contents: Option<BackupContents>,
    /// Answer to [`DomainKey`] and [`GiveShare`].
    #[prost(message, optional, tag = "132")]
    pub shares: Option<ShareStanding>,
}
