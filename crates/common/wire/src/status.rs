//! The state of an HSM and of its cluster, which every reply on port 2224 carries.

use prost::{Enumeration, Message};

use crate::backup::{BackupPosition, BackupReport, LineageHistory};
use crate::health::{Problem, ProblemKind};
use crate::message::{JoinRequestInfo, MemberRole, SetJoinPolicy};
use crate::overrides::LockedAdmin;
use crate::ownership::{GatewayUser, Ownership};
use crate::position::DiskPosition;
use crate::supervision::GatewayStatus;

/// One HSM's state.
#[derive(Clone, PartialEq, Message)]
pub struct StatusReply {
    /// `hsm-…`.
    #[prost(string, tag = "1")]
    pub hsm_id: String,
    /// `cluster-…`.
    #[prost(string, tag = "2")]
    pub cluster_id: String,
    /// See [`crate::message::ClusterPhase`].
    #[prost(enumeration = "crate::message::ClusterPhase", tag = "3")]
    pub phase: i32,
    /// The last log index on disk.
    #[prost(uint64, tag = "4")]
    pub log_index: u64,
    /// Token objects.
    #[prost(uint64, tag = "5")]
    pub objects: u64,
    /// Users.
    #[prost(uint64, tag = "6")]
    pub users: u64,
    /// Open client connections.
    #[prost(uint64, tag = "7")]
    pub connections: u64,
    /// How the root secret is kept: `file`, `passphrase`, …
    #[prost(string, tag = "8")]
    pub seal: String,
    /// Process id.
    #[prost(uint64, tag = "9")]
    pub process_id: u64,
    /// Seconds since the process started.
    #[prost(uint64, tag = "10")]
    pub uptime_seconds: u64,
    /// The running binary's version.
    #[prost(string, tag = "11")]
    pub version: String,
    /// Its current state.
    #[prost(enumeration = "HsmState", tag = "12")]
    pub state: i32,
    /// Raft's number of this HSM; 0 while it is not a member.
    #[prost(uint64, tag = "13")]
    pub node: u64,
    /// Its Raft role.
    #[prost(enumeration = "MemberRole", tag = "14")]
    pub role: i32,
    /// `hsm-…` of the leader, as this HSM knows it; empty if it knows none.
    #[prost(string, tag = "15")]
    pub leader: String,
    /// Raft's term.
    #[prost(uint64, tag = "16")]
    pub term: u64,
    /// Raft's positions: the last entry that this HSM has.
    #[prost(uint64, tag = "17")]
    pub last: u64,
    /// The last one that it knows a majority to have.
    #[prost(uint64, tag = "18")]
    pub committed: u64,
    /// The last one that its state shows.
    #[prost(uint64, tag = "19")]
    pub applied: u64,
    /// How long it has had no contact with the leader or, as the leader, with a majority, in milliseconds; 0 while it
    /// is connected.
    #[prost(uint64, tag = "20")]
    pub cut_off_ms: u64,
    /// All members, as this HSM knows them.
    #[prost(message, repeated, tag = "21")]
    pub members: Vec<MemberStatus>,
    /// HSMs that wait for admins' approval.
    #[prost(message, repeated, tag = "22")]
    pub waiting: Vec<JoinRequestInfo>,
    /// Warnings for the operator; empty if all is well.
    #[prost(string, repeated, tag = "23")]
    pub warnings: Vec<String>,
    /// Memory of the process that is in RAM.
    #[prost(uint64, tag = "24")]
    pub memory_bytes: u64,
    /// Its availability zone; may be empty.
    #[prost(string, tag = "25")]
    pub zone: String,
    /// Whether it only votes.
    #[prost(bool, tag = "26")]
    pub witness: bool,
    /// The join policy.
    #[prost(message, optional, tag = "27")]
    pub join_policy: Option<SetJoinPolicy>,
    /// The generation of the cluster's key, from 1.
    #[prost(uint64, tag = "28")]
    pub generation: u64,
    /// The epoch of the cluster's secrets.
    #[prost(uint64, tag = "29")]
    pub secrets_epoch: u64,
    /// SHA-256 over the state at `log_index`, if it was asked for: the same on every HSM at that index.
    #[prost(bytes = "vec", tag = "30")]
    pub state_digest: Vec<u8>,
    /// Transactions of its store since the process started, each with one fsync.
    #[prost(uint64, tag = "31")]
    pub transactions: u64,
    /// The voters are changing, or will once the learners have caught up. Meanwhile the loss of one HSM may cost the
    /// majority. The leader knows; the others know of a change that is under way.
    #[prost(bool, tag = "32")]
    pub changing: bool,
    /// The log's level, which every HSM's software knows.
    #[prost(uint32, tag = "33")]
    pub level: u32,
    /// The newest that this HSM's software knows.
    #[prost(uint32, tag = "34")]
    pub level_known: u32,
    /// The cluster's certificate, DER; empty before initialisation.
    #[prost(bytes = "vec", tag = "45")]
    pub cluster_certificate: Vec<u8>,
    /// The HSM's clock, in seconds since 1970.
    #[prost(uint64, optional, tag = "46")]
    pub time_seconds: Option<u64>,
    /// How far its disk has come, for its provisioner to remember.
    #[prost(message, optional, tag = "35")]
    pub disk: Option<DiskPosition>,
    /// Set if its disk is an older copy: it lacks at least this many log entries, and does not vote.
    #[prost(uint64, optional, tag = "36")]
    pub older_by: Option<u64>,
    /// It has this many committed log entries that the cluster lacks.
    #[prost(uint64, tag = "37")]
    pub ahead_by: u64,
    /// Its disk is full: it neither votes nor takes changes.
    #[prost(bool, tag = "38")]
    pub disk_full: bool,
    /// The median time of its last writes, in microseconds, or that of a write that hangs. Missing after a start, and
    /// before version 0.4.0.
    #[prost(uint64, optional, tag = "170")]
    pub disk_write_microseconds: Option<u64>,
    /// The address of another running HSM with the same identity; empty if there is none.
    #[prost(string, tag = "39")]
    pub twin: String,
    /// Of the two with one identity, this one is fenced.
    #[prost(bool, tag = "40")]
    pub is_copy: bool,
    /// The name and version of its cryptographic module.
    #[prost(string, tag = "150")]
    pub module: String,
    /// That module runs in its FIPS mode.
    #[prost(bool, tag = "151")]
    pub module_fips_mode: bool,
    /// The registered mTLS trust anchors, DER.
    #[prost(bytes = "vec", repeated, tag = "160")]
    pub trust_anchors: Vec<Vec<u8>>,
    /// Problems beyond `warnings`, each with its severity.
    #[prost(message, repeated, tag = "47")]
    pub problems: Vec<Problem>,
    /// The kind of each of `warnings`. Version 0.3.0 leaves it empty.
    #[prost(enumeration = "ProblemKind", repeated, tag = "190")]
    pub warning_kinds: Vec<i32>,
    /// The cures in `warnings`.
    #[prost(message, repeated, tag = "215")]
    pub warning_cures: Vec<crate::cure::CureSpan>,
    /// Whether its warnings and problems have their cures as values. Versions up to 0.5.0 send only text.
    #[prost(bool, tag = "216")]
    pub has_cures: bool,
    /// For how long an HSM without a majority uses keys; `u64::MAX` for ever. Versions up to 0.5.0 don't say.
    #[prost(uint64, optional, tag = "217")]
    pub cut_off_seconds: Option<u64>,
    /// The Raft entry at which its state was last compared with another member's; 0 if it was not since its start.
    #[prost(uint64, tag = "218")]
    pub compared_at: u64,
    /// Whether most members had one state there, and it had another.
    #[prost(bool, tag = "219")]
    pub is_contradicted: bool,
    /// The admins that failed logins have locked.
    #[prost(message, repeated, tag = "48")]
    pub locked_admins: Vec<LockedAdmin>,
    /// The networks of the cluster's security group, as in `10.0.0.0/8`; empty if it lets everybody in.
    #[prost(string, repeated, tag = "60")]
    pub security_group: Vec<String>,
    /// The position that a backup would have now. Version 0.3.0 leaves out this and the next four.
    #[prost(message, optional, tag = "200")]
    pub backup_position: Option<BackupPosition>,
    /// A backup has all keys, users and policies if its index is at least this.
    #[prost(uint64, tag = "201")]
    pub last_change: u64,
    /// Where the cluster's lineage comes from.
    #[prost(message, optional, tag = "202")]
    pub lineage_history: Option<LineageHistory>,
    /// Added by a server's supervisor.
    #[prost(message, optional, tag = "203")]
    pub backups: Option<BackupReport>,
    /// Added by a server's supervisor too.
    #[prost(message, repeated, tag = "204")]
    pub gateways: Vec<GatewayStatus>,
    /// What protects a copy of its disk: the name of its seal; `file` if the disk has all that opens the seal; or
    /// `kms-stored-key`. Empty from versions up to 0.3.0.
    #[prost(string, tag = "205")]
    pub disk_protection: String,
    /// What its disk needs at the next start: a KMS key's ARN, or a TPM seal with its PCRs. Empty for other seals.
    #[prost(string, tag = "208")]
    pub seal_dependency: String,
    /// If it is cut off and the policy has a limit: for how much longer it uses keys.
    #[prost(uint64, optional, tag = "209")]
    pub serving_seconds_left: Option<u64>,
    /// The owner's settings, if there are any.
    #[prost(message, optional, tag = "206")]
    pub ownership: Option<Ownership>,
    /// The crypto users of gateways. Versions up to 0.4.0 leave it empty.
    #[prost(message, repeated, tag = "207")]
    pub gateway_users: Vec<GatewayUser>,
    /// The deleted keys that are kept.
    #[prost(uint64, tag = "210")]
    pub deleted_keys: u64,
    /// The deleted keys that have been destroyed early, because their owner had too many.
    #[prost(uint64, tag = "211")]
    pub displaced_keys: u64,
    /// The quorum requests that lack approvals.
    #[prost(uint64, tag = "212")]
    pub waiting_requests: u64,
    /// If the cluster has rules about appliances and does not require them yet: what prevents that, each with its cure.
    #[prost(string, repeated, tag = "213")]
    pub appliance_obstacles: Vec<String>,
    /// The use of the resources that users share. Versions up to 0.5.0 leave it empty.
    #[prost(message, repeated, tag = "214")]
    pub usage: Vec<crate::usage::ResourceUsage>,
}

impl StatusReply {
    /// The entry of an HSM in its member list.
    #[must_use]
    pub fn member(&self, hsm_id: &str) -> Option<&MemberStatus> {
        self.members.iter().find(|it| it.hsm_id == hsm_id)
    }

    /// Whether the HSM runs version 0.5.0 or a later one, which know level 4.
    #[must_use]
    pub fn is_at_least_0_5_0(&self) -> bool {
        self.level_known >= 4
    }

    /// Whether its disk is an older copy that the other HSMs bring up to date once they have a leader. One with entries
    /// of its own waits for the owner.
    #[must_use]
    pub fn awaits_repair(&self) -> bool {
        self.older_by.is_some() && self.ahead_by == 0
    }

    /// The cluster's [`BackupPosition::lineage`].
    #[must_use]
    pub fn lineage_id(&self) -> u64 {
        self.backup_position.unwrap_or_default().lineage
    }
}

/// An HSM's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum HsmState {
    /// It serves, or would if the cluster had an owner.
    Serving = 0,
    /// It has no cluster yet, and waits for a welcome.
    Waiting = 1,
    /// It is a member, and has not caught up with the others yet.
    CatchingUp = 2,
    /// It is cut off from the majority: keys work for as long as the cluster's policy says.
    CutOff = 3,
    /// It is no longer a member, or its secrets are destroyed: it serves nobody ever again.
    Retired = 4,
}

impl HsmState {
    /// Completes "the HSM is …".
    #[must_use]
    pub fn description(self) -> &'static str {
        match self {
            Self::Serving => "serving",
            Self::Waiting => "waiting to join a cluster",
            Self::CatchingUp => "catching up",
            Self::CutOff => "cut off from the majority",
            Self::Retired => "no longer a member of the cluster",
        }
    }
}

/// One member as another one knows it.
#[derive(Clone, PartialEq, Message)]
pub struct MemberStatus {
    /// `hsm-…`.
    #[prost(string, tag = "1")]
    pub hsm_id: String,
    /// Raft's number of it.
    #[prost(uint64, tag = "2")]
    pub node: u64,
    /// IP address of all its ports.
    #[prost(string, tag = "3")]
    pub address: String,
    /// Added to each port.
    #[prost(uint32, tag = "4")]
    pub port_offset: u32,
    /// Availability zone; may be empty.
    #[prost(string, tag = "5")]
    pub zone: String,
    /// Whether it only votes and holds no keys.
    #[prost(bool, tag = "6")]
    pub witness: bool,
    /// Its Raft role.
    #[prost(enumeration = "MemberRole", tag = "7")]
    pub role: i32,
    /// Raft entries that it lacks; only the leader knows.
    #[prost(uint64, optional, tag = "8")]
    pub lag: Option<u64>,
    /// The time since it last answered, in milliseconds; only the leader knows.
    #[prost(uint64, optional, tag = "9")]
    pub last_contact_ms: Option<u64>,
    /// Its binary's version, if the two have spoken.
    #[prost(string, tag = "10")]
    pub version: String,
    /// SHA-256 of its device key's SubjectPublicKeyInfo.
    #[prost(bytes = "vec", tag = "11")]
    pub fingerprint: Vec<u8>,
    /// Its server's DNS name or IP address; empty if it is not a server's HSM.
    #[prost(string, tag = "12")]
    pub name: String,
    /// The cluster has agreed that it leaves. That is final.
    #[prost(bool, tag = "13")]
    pub is_released: bool,
}
