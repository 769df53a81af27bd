//! Messages about the cluster: members, policies, and the failover of session objects.

use prost::{Enumeration, Message};

/// Asks for the cluster's HSMs. Answered before a login too: an application has to know where else to go when it can't
/// log in here.
#[derive(PartialEq, Message)]
pub struct Topology {}

/// Answer to [`Topology`].
#[derive(Clone, PartialEq, Message)]
pub struct TopologyReply {
    /// The log index of the last change: [`super::Reply::topology`] rises with it.
    #[prost(uint64, tag = "1")]
    pub version: u64,
    /// The HSMs that serve clients; no witness is among them.
    #[prost(message, repeated, tag = "2")]
    pub hsms: Vec<TopologyHsm>,
}

/// One HSM's address for clients.
#[derive(Clone, PartialEq, Message)]
pub struct TopologyHsm {
    /// `hsm-…`.
    #[prost(string, tag = "1")]
    pub hsm_id: String,
    /// IP address.
    #[prost(string, tag = "2")]
    pub address: String,
    /// Port of clients.
    #[prost(uint32, tag = "3")]
    pub port: u32,
    /// Availability zone; may be empty.
    #[prost(string, tag = "4")]
    pub zone: String,
    /// IPv6 address beside an IPv4 `address`; empty if there is none.
    #[prost(string, tag = "5")]
    pub address_v6: String,
}

/// A session object as its client keeps it: so that it can be put onto another HSM when its own dies.
#[derive(Clone, PartialEq, Message)]
pub struct SessionObject {
    /// Its handle, the same on every HSM.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// The application's session that it belongs to.
    #[prost(uint64, tag = "2")]
    pub session: u64,
    /// Rises with each change of the object.
    #[prost(uint64, tag = "3")]
    pub version: u64,
    /// All of it, masked under a key of the client's login. Opens on every HSM of the cluster, for
    /// this client and login alone.
    #[prost(bytes = "vec", tag = "4")]
    pub blob: Vec<u8>,
}

/// Puts session objects onto this HSM, in place of older versions of them.
#[derive(Clone, PartialEq, Message)]
pub struct RestoreObjects {
    /// The objects, as replies gave them.
    #[prost(message, repeated, tag = "1")]
    pub objects: Vec<SessionObject>,
    /// Handles of session objects that the client has destroyed. The HSM drops its copies, and ignores a request that
    /// is still under way with one. See [`super::HelloReply::takes_destroyed`].
    #[prost(uint64, repeated, tag = "2")]
    pub destroyed: Vec<u64>,
}

/// Members, policies and warnings. Needs no login.
#[derive(PartialEq, Message)]
pub struct ClusterInfo {}

/// Answer to [`ClusterInfo`].
#[derive(Clone, PartialEq, Message)]
pub struct ClusterInfoReply {
    /// All members, witnesses too.
    #[prost(message, repeated, tag = "1")]
    pub members: Vec<MemberInfo>,
    /// The join policy.
    #[prost(message, optional, tag = "2")]
    pub join_policy: Option<SetJoinPolicy>,
    /// HSMs that have asked to join and wait for admins' approval.
    #[prost(message, repeated, tag = "3")]
    pub waiting: Vec<JoinRequestInfo>,
    /// How long cut-off HSMs go on.
    #[prost(message, optional, tag = "4")]
    pub cut_off_policy: Option<SetCutOffPolicy>,
    /// Warnings for the operator; empty if all is well.
    #[prost(string, repeated, tag = "5")]
    pub warnings: Vec<String>,
    /// The generation of the cluster's key, from 1.
    #[prost(uint64, tag = "6")]
    pub generation: u64,
    /// The keys that can recover the cluster.
    #[prost(message, optional, tag = "7")]
    pub recovery_keys: Option<SetRecoveryKeys>,
    /// The networks that may reach the HSMs.
    #[prost(message, optional, tag = "8")]
    pub security_group: Option<SetSecurityGroup>,
    /// How long this HSM has been cut off from the majority, in milliseconds; 0 while it is not.
    #[prost(uint64, tag = "170")]
    pub cut_off_ms: u64,
    /// How long deleted keys are kept.
    #[prost(uint64, tag = "250")]
    pub keep_deleted_seconds: u64,
}

/// One member.
#[derive(Clone, PartialEq, Message)]
pub struct MemberInfo {
    /// `hsm-…`.
    #[prost(string, tag = "1")]
    pub hsm_id: String,
    /// Raft's number.
    #[prost(uint64, tag = "2")]
    pub node: u64,
    /// IP address.
    #[prost(string, tag = "3")]
    pub address: String,
    /// Port of clients.
    #[prost(uint32, tag = "4")]
    pub port: u32,
    /// Availability zone; may be empty.
    #[prost(string, tag = "5")]
    pub zone: String,
    /// SHA-256 of the device key's SubjectPublicKeyInfo.
    #[prost(bytes = "vec", tag = "6")]
    pub fingerprint: Vec<u8>,
    /// Whether it only votes and holds no keys.
    #[prost(bool, tag = "7")]
    pub witness: bool,
    /// Its Raft role, as this HSM knows it.
    #[prost(enumeration = "MemberRole", tag = "8")]
    pub role: i32,
    /// Entries of the log that it lacks, if the leader is asked; else 0.
    #[prost(uint64, tag = "9")]
    pub lag: u64,
}

/// A member's Raft role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum MemberRole {
    /// Gets the log, and has no vote.
    Learner = 0,
    /// Votes.
    Voter = 1,
    /// Votes, and orders the log.
    Leader = 2,
}

/// An HSM that has asked to join.
#[derive(Clone, PartialEq, Message)]
pub struct JoinRequestInfo {
    /// `hsm-…`, as it calls itself.
    #[prost(string, tag = "1")]
    pub hsm_id: String,
    /// IP address.
    #[prost(string, tag = "2")]
    pub address: String,
    /// SHA-256 of the device key's SubjectPublicKeyInfo, which admins compare and approve.
    #[prost(bytes = "vec", tag = "3")]
    pub fingerprint: Vec<u8>,
    /// Admins that have approved.
    #[prost(string, repeated, tag = "4")]
    pub approved_by: Vec<String>,
}

/// Sets the join policy. Needs an admin.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct SetJoinPolicy {
    /// The policy.
    #[prost(enumeration = "JoinPolicy", tag = "1")]
    pub policy: i32,
    /// For [`JoinPolicy::Quorum`]: how many admins must approve.
    #[prost(uint32, tag = "2")]
    pub approvals: u32,
}

/// Whose approval an HSM needs to join.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum JoinPolicy {
    /// The provisioner alone: anyone who runs the control plane can add an HSM and so read keys.
    Automatic = 0,
    /// The owner: the HSM's host bears a certificate under the owner's join key.
    Owner = 1,
    /// This many admins must approve the HSM's fingerprint.
    Quorum = 2,
}

/// An admin approves a waiting HSM. Each admin counts once.
#[derive(Clone, PartialEq, Message)]
pub struct ApproveJoin {
    /// The fingerprint of the HSM's device key.
    #[prost(bytes = "vec", tag = "1")]
    pub fingerprint: Vec<u8>,
}

/// How long an HSM that is cut off from the majority goes on using keys. Needs an admin.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct SetCutOffPolicy {
    /// Seconds; 0 for not at all, `u64::MAX` for ever. 3,600 by default.
    #[prost(uint64, tag = "1")]
    pub seconds: u64,
}

/// Sets the networks that may reach the HSMs on any port. The admin must be in one of them. HSMs can always reach
/// each other.
#[derive(Clone, PartialEq, Message)]
pub struct SetSecurityGroup {
    /// Networks such as `10.0.0.0/8`. Empty means all.
    #[prost(string, repeated, tag = "1")]
    pub networks: Vec<String>,
}

/// Sets the keys that can recover a cluster that has lost its majority. Needs an admin. Without such keys customerCA's
/// key signs.
#[derive(Clone, PartialEq, Message)]
pub struct SetRecoveryKeys {
    /// SubjectPublicKeyInfo, DER, of the keys that may sign: P-256, P-384 or RSA from 2048 bits.
    #[prost(bytes = "vec", repeated, tag = "1")]
    pub keys: Vec<Vec<u8>>,
    /// How many of them must sign.
    #[prost(uint32, tag = "2")]
    pub threshold: u32,
}

/// A request for the cluster's newest key, after an HSM was removed without a receipt.
#[derive(Clone, PartialEq, Message)]
pub struct ClusterCsr {}

/// Answer to [`ClusterCsr`].
#[derive(Clone, PartialEq, Message)]
pub struct ClusterCsrReply {
    /// PEM.
    #[prost(string, tag = "1")]
    pub csr: String,
    /// The key's generation.
    #[prost(uint64, tag = "2")]
    pub generation: u64,
}

/// The owner's certificate for the cluster's newest key. Needs an admin.
#[derive(Clone, PartialEq, Message)]
pub struct InstallClusterCertificate {
    /// PEM, signed by the trust anchor.
    #[prost(string, tag = "1")]
    pub signed_certificate: String,
}
