//! The records' bodies, as protobuf messages. Field numbers never change.

use prost::Message;

/// The most destroyed keys in one record. Further ones follow in events of the same command.
pub const DESTROYED_KEYS_MAX: usize = 32 * 1024;

/// The command of the event that has a login's address. The login itself is a change, which has none.
pub const LOGIN_ADDRESS: &str = "login-address";

/// The command of the event for a request that a gateway has refused by itself.
pub const REFUSE_REQUEST: &str = "refuse-request";

/// A change or an event. Each applied log entry, even a refused one, gets a change record in the same transaction. An
/// event is an action of this HSM alone, and has `index` 0.
#[derive(Clone, PartialEq, Message)]
pub struct ChangeRecord {
    /// The entry's number in the log.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// Milliseconds since 1970, as stamped by the leader.
    #[prost(uint64, tag = "2")]
    pub time_ms: u64,
    /// The kind of actor.
    #[prost(enumeration = "ActorKind", tag = "3")]
    pub actor: i32,
    /// The login, if the actor has one.
    #[prost(uint64, tag = "4")]
    pub login: u64,
    /// The login's user, if it was open.
    #[prost(uint32, tag = "5")]
    pub user: u32,
    /// The command: `create-objects`.
    #[prost(string, tag = "6")]
    pub command: String,
    /// Handles of the objects that it made or touched.
    #[prost(uint64, repeated, tag = "7")]
    pub handles: Vec<u64>,
    /// The user that it was about.
    #[prost(string, tag = "8")]
    pub target_user: String,
    /// CKR_…; 0 is CKR_OK.
    #[prost(uint64, tag = "9")]
    pub result: u64,
    /// The HSMs concerned: those that joined, left, got new secrets, or survived a recovery.
    #[prost(string, repeated, tag = "10")]
    pub target_hsms: Vec<String>,
    /// The name of `user`.
    #[prost(string, tag = "11")]
    pub user_name: String,
    /// The role of the user that it was about: 1 unactivated admin, 2 admin, 3 crypto user, 4 appliance user, 5
    /// auditor; 0 if there is none.
    #[prost(uint32, tag = "12")]
    pub target_role: u32,
    /// The role of `user`, as `target_role`.
    #[prost(uint32, tag = "13")]
    pub user_role: u32,
    /// CKO_… of the objects that it made, in the order of `handles`.
    #[prost(uint64, repeated, tag = "14")]
    pub classes: Vec<u64>,
    /// The objects that it made are keys that were made in the HSM (CKA_LOCAL).
    #[prost(bool, tag = "15")]
    pub generated: bool,
    /// Its number among the management records of this HSM, from 0, if it is one.
    #[prost(uint64, optional, tag = "16")]
    pub management: Option<u64>,
    /// The number of the HSM's start in which it was written.
    #[prost(uint64, tag = "17")]
    pub boot: u64,
    /// The head of an HSM's chain that this entry committed.
    #[prost(message, optional, tag = "18")]
    pub head: Option<HeadRecord>,
    /// For an event: the client's address.
    #[prost(string, tag = "19")]
    pub peer: String,
    /// The users whose signatures approved it. Empty if it was refused, because the signatures may be false.
    #[prost(string, repeated, tag = "20")]
    pub approvers: Vec<String>,
    /// The content of an `inventory` event.
    #[prost(message, optional, boxed, tag = "21")]
    pub inventory: Option<Box<crate::inventory::InventoryPage>>,
    /// Handles of the keys that are gone for good: with a user's record, by its schedule, or as deleted keys.
    #[prost(uint64, repeated, tag = "30")]
    pub destroyed: Vec<u64>,
    /// A login, or a failed one, gave the password that a rotation had replaced.
    #[prost(bool, tag = "31")]
    pub previous_password: bool,
    /// For `rotate-password`: how long the replaced password stays valid.
    #[prost(uint64, optional, tag = "32")]
    pub keep_previous_seconds: Option<u64>,
    /// For a login without a password, and a change of an issuer or a binding.
    #[prost(message, optional, boxed, tag = "33")]
    pub workload: Option<Box<WorkloadRecord>>,
    /// Handles of the keys that it has deleted, and that are kept for the waiting period.
    #[prost(uint64, repeated, tag = "34")]
    pub kept: Vec<u64>,
    /// Until when those, or a deleted user, are kept.
    #[prost(uint64, tag = "35")]
    pub kept_until_ms: u64,
    /// For a transfer: the user who gets the keys. For `undelete-user`: its name from now on.
    #[prost(string, tag = "36")]
    pub new_owner: String,
    /// For `set-deletion-policy`: the period.
    #[prost(uint64, optional, tag = "37")]
    pub keep_deleted_seconds: Option<u64>,
    /// The quorum request that it files, decides or spends.
    #[prost(message, optional, boxed, tag = "38")]
    pub request: Option<Box<RequestRecord>>,
    /// For `set-approvers`: their names.
    #[prost(string, repeated, tag = "39")]
    pub new_approvers: Vec<String>,
    /// The labels of the first `handles`. A key that it renames has its old label first.
    #[prost(message, repeated, tag = "40")]
    pub labels: Vec<KeyLabel>,
    /// The KMS aliases and KMIP names that it makes, moves or deletes.
    #[prost(message, repeated, tag = "41")]
    pub aliases: Vec<KeyAlias>,
    /// The keys of those of its objects that are parts of one, and of those that it has linked.
    #[prost(message, repeated, tag = "47")]
    pub links: Vec<KeyPartLink>,
    /// The number of `target_user`, if that user existed before.
    #[prost(uint32, tag = "42")]
    pub target_number: u32,
    /// For a refused change: how many before it were over the rate limit, and have no record.
    #[prost(uint64, tag = "43")]
    pub unlogged_refusals: u64,
    /// On whose behalf `user` claims to act.
    #[prost(message, optional, boxed, tag = "44")]
    pub caller: Option<Box<crate::callers::Caller>>,
    /// The content of a `use-callers` event.
    #[prost(message, optional, boxed, tag = "45")]
    pub use_callers: Option<Box<crate::callers::BlockCallers>>,
    /// For `set-ownership` and `restore-backup`: how it has changed the rules about appliances, in words.
    #[prost(string, repeated, tag = "46")]
    pub appliance_changes: Vec<String>,
    /// For `set-user-cap`: the new cap; 100 for none.
    #[prost(uint32, tag = "50")]
    pub cap_percent: u32,
    /// The ids of the KMS keys and KMIP objects that it is about.
    #[prost(string, repeated, tag = "51")]
    pub key_ids: Vec<String>,
    /// For a request that a gateway has refused: the name of its protocol's error.
    #[prost(string, tag = "52")]
    pub error: String,
    /// For `remove-member`: the member was a witness, and so has no log.
    #[prost(bool, tag = "53")]
    pub is_witness: bool,
    /// For a refusal: it is the last of its second that the rate limit admits.
    #[prost(bool, tag = "54")]
    pub is_at_rate_limit: bool,
}

/// A key's label.
#[derive(Clone, PartialEq, Message)]
pub struct KeyLabel {
    /// The key.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// CKA_LABEL.
    #[prost(string, tag = "2")]
    pub label: String,
}

/// The key that an object belongs to.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct KeyPartLink {
    /// A version, a public half or a certificate.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// The handle of its key's first version.
    #[prost(uint64, tag = "2")]
    pub key: u64,
    /// Its label is no name of the key.
    #[prost(bool, tag = "3")]
    pub is_public_half: bool,
}

/// A KMS alias, or a KMIP name.
#[derive(Clone, PartialEq, Message)]
pub struct KeyAlias {
    /// `alias/…`, or the name.
    #[prost(string, tag = "1")]
    pub alias: String,
    /// The id of its KMS key or KMIP object.
    #[prost(string, tag = "2")]
    pub key_id: String,
}

/// A quorum request.
#[derive(Clone, PartialEq, Message)]
pub struct RequestRecord {
    /// Its number; 0 if it could not be filed.
    #[prost(uint32, tag = "1")]
    pub id: u32,
    /// SHA-256 of the statement that approvers sign.
    #[prost(bytes = "vec", tag = "2")]
    pub hash: Vec<u8>,
    /// The operation that it asks for. Empty in the record of that operation.
    #[prost(string, tag = "3")]
    pub action: String,
    /// The requester's words. Empty there too.
    #[prost(string, tag = "4")]
    pub reason: String,
}

/// The identity behind a login without a password. It never has the token.
#[derive(Clone, PartialEq, Message)]
pub struct WorkloadRecord {
    /// The issuer's name in the cluster; empty for a key.
    #[prost(string, tag = "1")]
    pub issuer_name: String,
    /// The `iss` claim.
    #[prost(string, tag = "2")]
    pub issuer: String,
    /// The `sub` claim, or `sha256:` and a key's hash.
    #[prost(string, tag = "3")]
    pub subject: String,
    /// The KMS role, if the binding is for one.
    #[prost(string, tag = "4")]
    pub kms_role: String,
    /// The cause of a refusal, or the settings of a change.
    #[prost(string, tag = "5")]
    pub detail: String,
}

impl WorkloadRecord {
    /// Names the token's own subject, and moves the pattern that it has matched to the detail. Does nothing for an empty one.
    pub fn add_token_subject(&mut self, token_subject: &str) {
        if token_subject.is_empty() {
            return;
        }
        let pattern = std::mem::replace(&mut self.subject, token_subject.to_owned());
        let separator = if self.detail.is_empty() { "" } else { ", " };
        self.detail = format!("matches {pattern}{separator}{}", self.detail);
    }
}

/// The head of an HSM's chain, from its signed checkpoint.
#[derive(Clone, PartialEq, Message)]
pub struct HeadRecord {
    /// `hsm-…`.
    #[prost(string, tag = "1")]
    pub hsm_id: String,
    /// The record that it signs.
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    /// That record's hash.
    #[prost(bytes = "vec", tag = "3")]
    pub hash: Vec<u8>,
    /// The chain's id.
    #[prost(bytes = "vec", tag = "4")]
    pub chain: Vec<u8>,
}

/// The authority behind a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum ActorKind {
    /// Not set.
    Unspecified = 0,
    /// The HSM or its provisioner.
    System = 1,
    /// A connection without a login.
    Anonymous = 2,
    /// A login.
    Login = 3,
}

/// The HSM started.
#[derive(Clone, PartialEq, Message)]
pub struct StartRecord {
    /// The start's number.
    #[prost(uint64, tag = "1")]
    pub boot: u64,
    /// Whether it had been stopped cleanly: if not, `uses_lost_max` key uses may be missing.
    #[prost(bool, tag = "2")]
    pub after_clean_stop: bool,
    /// Entries applied at the start.
    #[prost(uint64, tag = "3")]
    pub applied: u64,
    /// The version of Strongroom.
    #[prost(string, tag = "4")]
    pub version: String,
    /// How many key uses may have been made before and have no record: the allowance in force.
    #[prost(uint64, tag = "5")]
    pub uses_lost_max: u64,
    /// The chain's random id. It lasts as long as the store.
    #[prost(bytes = "vec", tag = "6")]
    pub chain: Vec<u8>,
    /// In the first record of a salvaged store: what the store lacks, in words.
    #[prost(string, repeated, tag = "7")]
    pub missing: Vec<String>,
}

/// The state was replaced by a snapshot. Other HSMs' chains have the changes in between.
#[derive(Clone, PartialEq, Message)]
pub struct InstallRecord {
    /// The last entry that was applied before.
    #[prost(uint64, tag = "1")]
    pub before: u64,
    /// The snapshot's last entry.
    #[prost(uint64, tag = "2")]
    pub index: u64,
    /// The snapshot's digest.
    #[prost(bytes = "vec", tag = "3")]
    pub digest: Vec<u8>,
}

/// From here on this many key uses may be made and have no record yet. On disk before the first of them is answered.
#[derive(Clone, PartialEq, Message)]
pub struct AllowanceRecord {
    /// The most unrecorded uses.
    #[prost(uint64, tag = "1")]
    pub uses_max: u64,
}

/// The chain's beginning was pruned.
#[derive(Clone, PartialEq, Message)]
pub struct PrunedRecord {
    /// The last pruned record.
    #[prost(uint64, tag = "1")]
    pub sequence: u64,
    /// Its hash.
    #[prost(bytes = "vec", tag = "2")]
    pub hash: Vec<u8>,
    /// Milliseconds since 1970.
    #[prost(uint64, tag = "3")]
    pub time_ms: u64,
    /// The user who asked.
    #[prost(string, tag = "4")]
    pub user_name: String,
}
