//! A cluster's inventory, which an HSM writes into its audit log on request.
//!
//! Changes name keys by handle alone, and a pruned log has lost their beginning. An inventory puts the rest under the
//! HSM's signature. It is a series of events, so readers that don't know it still verify the log. Tags never change.

use prost::Message;
use serde::{Serialize, Serializer};

/// The command of an inventory's events.
pub const COMMAND: &str = "inventory";

/// One event of an inventory.
#[derive(Clone, PartialEq, Message, Serialize)]
pub struct InventoryPage {
    /// Random, and the same on all pages of one inventory.
    #[prost(uint32, tag = "1")]
    pub id: u32,
    /// Only on the first page.
    #[prost(message, optional, tag = "2")]
    pub cluster: Option<ClusterInventory>,
    /// The next token keys, by handle.
    #[prost(message, repeated, tag = "3")]
    pub keys: Vec<KeyEntry>,
    /// With this page, the inventory has listed all keys.
    #[prost(bool, tag = "4")]
    pub is_last: bool,
    /// The next records of the gateways that decide who may use their keys.
    #[prost(message, repeated, tag = "5")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub access_records: Vec<AccessRecord>,
}

/// A gateway's record, with only the fields that decide who may use a key.
#[derive(Clone, PartialEq, Message, Serialize)]
pub struct AccessRecord {
    /// The gateway's crypto user.
    #[prost(string, tag = "1")]
    pub owner: String,
    /// As `docs/spec/kms.md` and `docs/spec/kmip.md` have it.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Its message, without the format's byte; `None` if it has a later format.
    #[prost(bytes = "vec", optional, tag = "3")]
    #[serde(serialize_with = "as_hex")]
    pub value: Option<Vec<u8>>,
    /// The keys that it holds.
    #[prost(uint64, repeated, tag = "4")]
    pub handles: Vec<u64>,
}

fn as_hex<S: Serializer>(value: &Option<Vec<u8>>, serializer: S) -> Result<S::Ok, S::Error> {
    value.as_deref().map(strongroom_files::hex).serialize(serializer)
}

/// Settings, members and users.
#[derive(Clone, PartialEq, Message, Serialize)]
pub struct ClusterInventory {
    /// `cluster-…`.
    #[prost(string, tag = "1")]
    pub cluster_id: String,
    /// The software of the HSM that writes this.
    #[prost(string, tag = "2")]
    pub version: String,
    /// That HSM's seal.
    #[prost(string, tag = "3")]
    pub seal: String,
    /// Whether the rules of FIPS mode hold.
    #[prost(bool, tag = "4")]
    pub fips_mode: bool,
    /// `automatic`, `owner` or `quorum of N`.
    #[prost(string, tag = "5")]
    pub join_policy: String,
    /// The admins that it takes to manage users.
    #[prost(uint32, tag = "6")]
    pub user_quorum: u32,
    /// The admins that it takes to change these numbers.
    #[prost(uint32, tag = "7")]
    pub quorum_quorum: u32,
    /// The admins that it takes to change the cluster's policies.
    #[prost(uint32, tag = "8")]
    pub cluster_quorum: u32,
    /// Whether the admins or any key have a quorum. An HSM of version 0.4.0 does not say.
    #[prost(bool, tag = "30")]
    pub has_quorum: bool,
    /// Whether quorum tokens are turned off.
    #[prost(bool, tag = "31")]
    pub enforces_requests: bool,
    /// Votes follow signing keys: requests are enforced, at cluster level 5 or above.
    #[prost(bool, tag = "32")]
    pub has_dual_control: bool,
    /// Whether clients need a certificate.
    #[prost(bool, tag = "9")]
    pub mtls_enforced: bool,
    /// The security domain's holders; 0 without one.
    #[prost(uint32, tag = "10")]
    pub key_holders: u32,
    /// How many of them can restore a backup.
    #[prost(uint32, tag = "11")]
    pub key_holders_needed: u32,
    /// The members.
    #[prost(message, repeated, tag = "12")]
    pub hsms: Vec<HsmEntry>,
    /// All users.
    #[prost(message, repeated, tag = "13")]
    pub users: Vec<UserEntry>,
    /// For a cluster of servers whose owner has split the kit or issued credentials.
    #[prost(message, optional, tag = "14")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owners: Option<OwnerInventory>,
    /// The tokens' subjects and the keys that are bound to users.
    #[prost(message, repeated, tag = "15")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub bindings: Vec<BindingEntry>,
    /// The issuers that bindings name.
    #[prost(message, repeated, tag = "16")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub issuers: Vec<IssuerEntry>,
    /// For a cluster that has had an appliance.
    #[prost(message, optional, tag = "17")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub appliances: Option<ApplianceInventory>,
}

/// How far a cluster is on appliances.
#[derive(Clone, PartialEq, Message, Serialize)]
pub struct ApplianceInventory {
    /// Appliances are required, and every member is one.
    #[prost(bool, tag = "1")]
    pub is_appliances_only: bool,
    /// The keys are on an ordinary server, or may have been.
    #[prost(bool, tag = "2")]
    pub was_on_ordinary_server: bool,
    /// The members that the owner has verified. All others count as ordinary servers.
    #[prost(message, repeated, tag = "3")]
    pub verified: Vec<ApplianceEntry>,
}

/// A member that is a verified appliance.
#[derive(Clone, PartialEq, Message, Serialize)]
pub struct ApplianceEntry {
    /// `hsm-…`.
    #[prost(string, tag = "1")]
    pub hsm_id: String,
    /// Its image's id.
    #[prost(string, tag = "2")]
    pub image: String,
    /// The hash of its machine's endorsement key.
    #[prost(string, tag = "3")]
    pub machine: String,
}

/// Who can own and operate a cluster of servers.
#[derive(Clone, PartialEq, Message, Serialize)]
pub struct OwnerInventory {
    /// The holders of the recovery kit's shares.
    #[prost(string, repeated, tag = "1")]
    pub holders: Vec<String>,
    /// How many of them open it.
    #[prost(uint32, tag = "2")]
    pub threshold: u32,
    /// The named credentials.
    #[prost(message, repeated, tag = "3")]
    pub credentials: Vec<CredentialEntry>,
    /// Whether the kit's keys were generated for these holders, and were never split again; `None` if that is not recorded.
    #[prost(bool, optional, tag = "4")]
    pub has_only_these_holders: Option<bool>,
    /// Whether the kit has replaced another.
    #[prost(bool, tag = "5")]
    pub was_rotated: bool,
    /// The servers whose disks have the identity that they had before that.
    #[prost(string, repeated, tag = "6")]
    pub earlier_disks: Vec<String>,
}

/// A named credential.
#[derive(Clone, PartialEq, Message, Serialize)]
pub struct CredentialEntry {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its role.
    #[prost(string, tag = "2")]
    pub role: String,
    /// In seconds since 1970.
    #[prost(uint64, tag = "3")]
    pub expires: u64,
}

/// A member of the cluster.
#[derive(Clone, PartialEq, Message, Serialize)]
pub struct HsmEntry {
    /// `hsm-…`.
    #[prost(string, tag = "1")]
    pub hsm_id: String,
    /// Its availability zone.
    #[prost(string, tag = "2")]
    pub zone: String,
    /// Its IP address.
    #[prost(string, tag = "3")]
    pub address: String,
    /// A witness holds no keys.
    #[prost(bool, tag = "4")]
    pub witness: bool,
}

/// A user of the cluster.
#[derive(Clone, PartialEq, Message, Serialize)]
pub struct UserEntry {
    /// The number by which records of key use name the user.
    #[prost(uint32, tag = "1")]
    pub id: u32,
    /// The name.
    #[prost(string, tag = "2")]
    pub name: String,
    /// As in a change's `user_role`.
    #[prost(uint32, tag = "3")]
    pub role: u32,
    /// The user has a password and is not locked.
    #[prost(bool, tag = "4")]
    pub can_log_in: bool,
    /// A login needs a second factor.
    #[prost(bool, tag = "5")]
    pub mfa: bool,
    /// The user has registered a key for quorum approvals.
    #[prost(bool, tag = "6")]
    pub approver: bool,
    /// Whether an admin has deleted the password.
    #[prost(bool, tag = "7")]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub password_disabled: bool,
}

/// A token key, without any part of its value.
#[derive(Clone, PartialEq, Message, Serialize)]
pub struct KeyEntry {
    /// Its key reference.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// CKA_LABEL.
    #[prost(string, tag = "2")]
    pub label: String,
    /// CKA_ID, in hexadecimal.
    #[prost(string, tag = "3")]
    pub id: String,
    /// `private`, `public` or `secret`.
    #[prost(string, tag = "4")]
    pub class: String,
    /// As in `RSA-2048` or `secp384r1`.
    #[prost(string, tag = "5")]
    pub algorithm: String,
    /// The boolean attributes that are true, by their names in `cloudhsm-cli`.
    #[prost(string, repeated, tag = "6")]
    pub flags: Vec<String>,
    /// Empty if the user was deleted.
    #[prost(string, tag = "7")]
    pub owner: String,
    /// Other users who may use it.
    #[prost(string, repeated, tag = "8")]
    pub shared_with: Vec<String>,
    /// Approvals for a use; below 2, none.
    #[prost(uint32, tag = "9")]
    pub use_quorum: u32,
    /// Approvals for a change; below 2, none.
    #[prost(uint32, tag = "10")]
    pub manage_quorum: u32,
    /// Its named approvers, if it has any.
    #[prost(string, repeated, tag = "15")]
    pub approvers: Vec<String>,
    /// From 1.
    #[prost(uint32, tag = "11")]
    pub version: u32,
    /// A newer version was made.
    #[prost(bool, tag = "12")]
    pub replaced: bool,
    /// When the next version is due; 0 without a schedule.
    #[prost(uint64, tag = "13")]
    pub rotate_at_ms: u64,
    /// When it stops protecting new data; 0 for never.
    #[prost(uint64, tag = "14")]
    pub expires_ms: u64,
    /// The first version of the key that it is a part of; 0 if that is itself.
    #[prost(uint64, tag = "16")]
    #[serde(skip_serializing_if = "is_zero")]
    pub key: u64,
    /// That key's name, unless it is `label`.
    #[prost(string, tag = "17")]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub key_name: String,
    /// Its former owner, if it was transferred.
    #[prost(string, tag = "18")]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub transferred_from: String,
    /// When that was.
    #[prost(uint64, tag = "19")]
    #[serde(skip_serializing_if = "is_zero")]
    pub transferred_ms: u64,
}

impl KeyEntry {
    /// The handle that identifies its whole key.
    #[must_use]
    pub fn whole_key(&self) -> u64 {
        if self.key == 0 { self.handle } else { self.key }
    }

    /// What people call its whole key; empty if that has no name.
    #[must_use]
    pub fn name(&self) -> &str {
        if self.key_name.is_empty() { &self.label } else { &self.key_name }
    }
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// A token's subject or a key that is bound to a user.
#[derive(Clone, PartialEq, Message, Serialize)]
pub struct BindingEntry {
    /// Its number.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The user's name.
    #[prost(string, tag = "2")]
    pub user: String,
    /// The issuer's name; empty for a key.
    #[prost(string, tag = "3")]
    pub issuer: String,
    /// The `sub` claim, a pattern that ends in `*`, or `sha256:` and a key's hash.
    #[prost(string, tag = "4")]
    pub subject: String,
    /// 0 for none.
    #[prost(uint64, tag = "5")]
    pub max_age_seconds: u64,
    /// Empty if the binding is for logins.
    #[prost(string, tag = "6")]
    pub kms_role: String,
    /// For a gateway's key: its server's HSM.
    #[prost(string, tag = "7")]
    pub hsm_id: String,
}

/// A trusted issuer of tokens.
#[derive(Clone, PartialEq, Message, Serialize)]
pub struct IssuerEntry {
    /// What bindings call it.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The `iss` claim.
    #[prost(string, tag = "2")]
    pub url: String,
    /// The `aud` claim in effect.
    #[prost(string, tag = "3")]
    pub audience: String,
    /// Empty if an admin gave the keys.
    #[prost(string, tag = "4")]
    pub jwks_url: String,
}
