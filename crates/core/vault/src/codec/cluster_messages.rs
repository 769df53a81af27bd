//! The protobuf messages of members and policies, as stored. Tags never change.

use prost::Message;

#[derive(PartialEq, Message)]
pub(super) struct Member {
    #[prost(uint64, tag = "1")]
    pub(super) node: u64,
    #[prost(string, tag = "2")]
    pub(super) hsm_id: String,
    #[prost(bool, tag = "3")]
    pub(super) witness: bool,
    #[prost(string, tag = "4")]
    pub(super) address: String,
    #[prost(uint32, tag = "5")]
    pub(super) port_offset: u32,
    #[prost(string, tag = "6")]
    pub(super) zone: String,
    #[prost(bytes = "vec", tag = "7")]
    pub(super) device_key: Vec<u8>,
    #[prost(bytes = "vec", tag = "8")]
    pub(super) sealing_key: Vec<u8>,
    /// Empty for none.
    #[prost(string, tag = "9")]
    pub(super) address_v6: String,
    #[prost(uint32, tag = "10")]
    pub(super) level: u32,
    #[prost(string, tag = "11")]
    pub(super) name: String,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct JoinPolicy {
    /// 1 automatic, 2 owner, 3 quorum.
    #[prost(uint32, tag = "1")]
    pub(super) policy: u32,
    /// For policy 3.
    #[prost(uint32, tag = "2")]
    pub(super) approvals: u32,
}

#[derive(PartialEq, Message)]
pub(super) struct AddMember {
    #[prost(message, optional, tag = "1")]
    pub(super) member: Option<Member>,
    /// 1 the provisioner, 2 the owner, 3 admins.
    #[prost(uint32, tag = "2")]
    pub(super) endorsement: u32,
    /// For endorsement 2.
    #[prost(bytes = "vec", tag = "3")]
    pub(super) certificate: Vec<u8>,
    #[prost(uint64, optional, tag = "4")]
    pub(super) replaces: Option<u64>,
}

#[derive(PartialEq, Message)]
pub(super) struct BytesMessage {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) bytes: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Departure {
    #[prost(uint64, tag = "1")]
    pub(super) node: u64,
    /// In the topology record, 0 means released.
    #[prost(uint64, tag = "2")]
    pub(super) since: u64,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct ReleaseMember {
    #[prost(uint64, tag = "1")]
    pub(super) node: u64,
    #[prost(uint64, tag = "2")]
    pub(super) since: u64,
    #[prost(uint64, tag = "3")]
    pub(super) holder: u64,
    #[prost(uint64, tag = "4")]
    pub(super) secrets_epoch: u64,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct RemoveMember {
    #[prost(uint64, tag = "1")]
    pub(super) node: u64,
    #[prost(bool, tag = "2")]
    pub(super) receipt: bool,
}

#[derive(PartialEq, Message)]
pub(super) struct UpdateMember {
    #[prost(uint64, tag = "1")]
    pub(super) node: u64,
    #[prost(string, tag = "2")]
    pub(super) address: String,
    #[prost(uint32, tag = "3")]
    pub(super) port_offset: u32,
    #[prost(string, tag = "4")]
    pub(super) zone: String,
    /// Empty for none.
    #[prost(string, tag = "5")]
    pub(super) address_v6: String,
    #[prost(uint32, tag = "6")]
    pub(super) level: u32,
    #[prost(string, tag = "7")]
    pub(super) name: String,
}

#[derive(PartialEq, Message)]
pub(super) struct RecoveryKeys {
    #[prost(bytes = "vec", repeated, tag = "1")]
    pub(super) keys: Vec<Vec<u8>>,
    #[prost(uint32, tag = "2")]
    pub(super) threshold: u32,
}

#[derive(PartialEq, Message)]
pub(super) struct RotateSecrets {
    #[prost(uint64, tag = "1")]
    pub(super) epoch: u64,
    #[prost(message, repeated, tag = "2")]
    pub(super) sealed: Vec<SealedSecrets>,
}

#[derive(PartialEq, Message)]
pub(super) struct SealedSecrets {
    #[prost(uint64, tag = "1")]
    pub(super) node: u64,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) sealed: Vec<u8>,
}

#[derive(PartialEq, Message)]
pub(super) struct RemaskCommand {
    #[prost(message, repeated, tag = "1")]
    pub(super) objects: Vec<RemaskedObject>,
}

#[derive(PartialEq, Message)]
pub(super) struct RemaskedObject {
    #[prost(uint64, tag = "1")]
    pub(super) handle: u64,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) id: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    pub(super) blob: Vec<u8>,
}

#[derive(PartialEq, Message)]
pub(super) struct InstallClusterCertificate {
    #[prost(uint64, tag = "1")]
    pub(super) generation: u64,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) cluster_certificate: Vec<u8>,
}

#[derive(PartialEq, Message)]
pub(super) struct MergeFailures {
    #[prost(message, repeated, tag = "1")]
    pub(super) failures: Vec<LoginFailures>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct LoginFailures {
    #[prost(uint32, tag = "1")]
    pub(super) user: u32,
    #[prost(uint64, tag = "2")]
    pub(super) epoch: u64,
    #[prost(uint32, tag = "3")]
    pub(super) count: u32,
}

#[derive(PartialEq, Message)]
pub(super) struct RecoveryCommand {
    #[prost(uint64, tag = "1")]
    pub(super) fence: u64,
    #[prost(uint64, repeated, tag = "2")]
    pub(super) members: Vec<u64>,
}

/// Record: the one of table 7.
#[derive(PartialEq, Message)]
pub(super) struct Topology {
    #[prost(uint64, tag = "1")]
    pub(super) version: u64,
    #[prost(message, optional, tag = "2")]
    pub(super) join_policy: Option<JoinPolicy>,
    #[prost(uint64, tag = "3")]
    pub(super) cut_off_seconds: u64,
    #[prost(message, optional, tag = "4")]
    pub(super) recovery_keys: Option<RecoveryKeys>,
    #[prost(uint64, tag = "5")]
    pub(super) secrets_epoch: u64,
    #[prost(bool, tag = "6")]
    pub(super) rotation_due: bool,
    #[prost(uint64, tag = "7")]
    pub(super) generation: u64,
    #[prost(uint64, tag = "8")]
    pub(super) certified_generation: u64,
    #[prost(uint64, tag = "9")]
    pub(super) fence: u64,
    #[prost(message, optional, tag = "10")]
    pub(super) security_group: Option<super::rules::NetworksMessage>,
    #[prost(message, optional, tag = "11")]
    pub(super) quota: Option<Quota>,
    #[prost(uint32, tag = "12")]
    pub(super) level: u32,
    #[prost(string, tag = "13")]
    pub(super) serial_number: String,
    #[prost(message, repeated, tag = "14")]
    pub(super) departures: Vec<Departure>,
    #[prost(uint64, tag = "15")]
    pub(super) lineage_id: u64,
    #[prost(bytes = "vec", tag = "16")]
    pub(super) lineage_history: Vec<u8>,
    #[prost(btree_map = "uint64, uint64", tag = "17")]
    pub(super) fence_ends: std::collections::BTreeMap<u64, u64>,
    #[prost(bytes = "vec", tag = "18")]
    pub(super) ownership: Vec<u8>,
    #[prost(uint64, optional, tag = "19")]
    pub(super) keep_deleted_seconds: Option<u64>,
    #[prost(uint32, repeated, tag = "20")]
    pub(super) transfer_parties: Vec<u32>,
}

/// 0: no limit of its own.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Quota {
    #[prost(uint32, tag = "1")]
    pub(super) keys: u32,
    #[prost(uint32, tag = "2")]
    pub(super) asymmetric_keys: u32,
    #[prost(uint32, tag = "3")]
    pub(super) users: u32,
}

/// Record: an HSM that waits.
#[derive(PartialEq, Message)]
pub(super) struct JoinRequest {
    #[prost(message, optional, tag = "1")]
    pub(super) member: Option<Member>,
    #[prost(uint64, tag = "2")]
    pub(super) requested_ms: u64,
    #[prost(uint32, repeated, tag = "3")]
    pub(super) approvals: Vec<u32>,
}

/// Record: one whose key is all its content.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct EmptyRecord {}
