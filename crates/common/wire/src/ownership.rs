//! Who owns and operates a cluster of servers. The owner signs each change, and the replicated state keeps the result.

use prost::{Enumeration, Message};

use crate::admin::MemberStatus;
use crate::appliance::ApplianceRules;

/// HPKE's info for [`ReplaceAdminKey::sealed_password`].
pub const REPLACE_KEY_INFO: &[u8] = b"strongroom replace admin key 1";
/// HPKE's info for [`ResetAdminPassword::sealed_password`].
pub const RESET_PASSWORD_INFO: &[u8] = b"strongroom reset admin password 1";
/// HPKE's info for [`ResetGatewayUser::sealed_password`].
pub const RESET_GATEWAY_INFO: &[u8] = b"strongroom reset gateway user 1";

/// The owner's settings. A cluster without any has the default.
#[derive(Clone, PartialEq, Message)]
pub struct Ownership {
    /// Rises with each change.
    #[prost(uint64, tag = "1")]
    pub version: u64,
    /// The holders of the recovery kit's shares; none if it has one passphrase.
    #[prost(string, repeated, tag = "2")]
    pub holders: Vec<String>,
    /// How many of them open it.
    #[prost(uint32, tag = "3")]
    pub threshold: u32,
    /// The named credentials that are not revoked.
    #[prost(message, repeated, tag = "4")]
    pub credentials: Vec<NamedCredential>,
    /// The id that shared certificates must have. Those of version 0.3.0 have 0.
    #[prost(uint64, tag = "5")]
    pub shared_id: u64,
    /// Added to the cluster's generation for the gateways' passwords, so that they can change alone.
    #[prost(uint64, tag = "6")]
    pub gateway_epoch: u64,
    /// The last change of the kit.
    #[prost(message, optional, tag = "7")]
    pub rotation: Option<KitRotation>,
    /// Until that is finished: what clients of the former kit are shown.
    #[prost(message, optional, tag = "8")]
    pub former_identity: Option<FormerIdentity>,
    /// From level 4 on: whether the kit has ever had other holders.
    #[prost(enumeration = "KitOrigin", tag = "9")]
    pub kit_origin: i32,
    /// From level 4 on: the owner's commands that have begun and not ended.
    #[prost(message, repeated, tag = "10")]
    pub unfinished: Vec<UnfinishedCommand>,
    /// From level 4 on, once the cluster has had an appliance.
    #[prost(message, optional, tag = "11")]
    pub appliances: Option<ApplianceRules>,
}

/// How a kit's files came to their holders. A split revokes nothing, so only an original's holders are the only ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum KitOrigin {
    /// Version 0.4.0 or an older one has written them, or has recorded their holders.
    Unknown = 0,
    /// The kit's keys were generated for these holders.
    Original = 1,
    /// `kit split` has made them from other files, which still work.
    Split = 2,
}

/// What another directory needs in order to finish a command.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct UnfinishedCommand {
    /// The command.
    #[prost(enumeration = "CommandKind", tag = "1")]
    pub kind: i32,
    /// The command that finishes it, without `strongroom`, as in `replace hsm2 --force`.
    #[prost(string, tag = "2")]
    pub text: String,
    /// The servers that it adds.
    #[prost(message, repeated, tag = "3")]
    pub joining: Vec<PlannedServer>,
    /// The server that it removes.
    #[prost(message, optional, tag = "4")]
    pub leaving: Option<PlannedServer>,
    /// Whether the cluster must get a new key when that one has left.
    #[prost(bool, tag = "5")]
    pub distrusted: bool,
}

/// The commands that keep a record while they run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum CommandKind {
    /// `add`, `replace` or `leave`.
    Members = 0,
    /// `init`.
    Init = 1,
    /// `restore`.
    Restore = 2,
    /// `kit rotate --finish`.
    FinishRotation = 3,
}

/// A server of an [`UnfinishedCommand`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PlannedServer {
    /// Its DNS name or IP address.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The id of its HSM; empty if that is not chosen yet.
    #[prost(string, tag = "2")]
    pub hsm_id: String,
}

impl UnfinishedCommand {
    /// The servers that it is yet to make members.
    pub fn not_joined(&self, members: &[MemberStatus]) -> impl Iterator<Item = &PlannedServer> {
        self.joining.iter().filter(|server| members.iter().all(|it| it.name != server.name))
    }

    /// Whether it changes only the members, and these are as it wants them. What follows such a change, the cluster
    /// reports by itself.
    #[must_use]
    pub fn is_complete(&self, members: &[MemberStatus]) -> bool {
        // Version 0.5.0 keeps the record of a `replace` that has ended with the removal of its new server.
        let has_ended =
            self.text.starts_with("replace ") && self.joining.is_empty() && !self.distrusted;
        let has_left =
            self.leaving.iter().all(|old| members.iter().all(|it| it.hsm_id != old.hsm_id));
        self.kind() == CommandKind::Members
            && self.not_joined(members).next().is_none()
            && (has_left || has_ended)
    }
}

/// One person's certificate for port 2226.
#[derive(Clone, PartialEq, Message)]
pub struct NamedCredential {
    /// The name in the audit log.
    #[prost(string, tag = "1")]
    pub name: String,
    /// `viewer`, `operator` or `gateways`.
    #[prost(string, tag = "2")]
    pub role: String,
    /// SHA-256 of its SubjectPublicKeyInfo.
    #[prost(bytes = "vec", tag = "3")]
    pub key_sha256: Vec<u8>,
    /// In seconds since 1970.
    #[prost(uint64, tag = "4")]
    pub expires: u64,
}

impl NamedCredential {
    /// Whether it expires within 30 days of `now`, in seconds since 1970. Later than that, nobody has missed it.
    #[must_use]
    pub fn is_near_expiry(&self, now: u64) -> bool {
        self.expires.abs_diff(now) < 30 * 86_400
    }
}

/// All that servers need to obey a new kit. One entry has it, so no server is left with the old one.
#[derive(Clone, PartialEq, Message)]
pub struct KitRotation {
    /// The new customerCA, DER.
    #[prost(bytes = "vec", tag = "1")]
    pub trust_anchor: Vec<u8>,
    /// The public key that backups are sealed to.
    #[prost(bytes = "vec", tag = "2")]
    pub backup_key: Vec<u8>,
    /// Each server's certificate under the new customerCA, PEM.
    #[prost(string, repeated, tag = "3")]
    pub server_certificates: Vec<String>,
    /// The earlier customerCAs, DER, newest first. Audit logs refer to them.
    #[prost(bytes = "vec", repeated, tag = "4")]
    pub former_anchors: Vec<Vec<u8>>,
}

/// The cluster's last certificate under the former kit.
#[derive(Clone, PartialEq, Message)]
pub struct FormerIdentity {
    /// DER.
    #[prost(bytes = "vec", tag = "1")]
    pub certificate: Vec<u8>,
    /// The generation of its key.
    #[prost(uint64, tag = "2")]
    pub generation: u64,
}

/// Replaces the owner's settings.
#[derive(Clone, PartialEq, Message)]
pub struct SetOwnership {
    /// An encoded `Ownership`.
    #[prost(bytes = "vec", tag = "1")]
    pub ownership: Vec<u8>,
    /// The version that it replaces.
    #[prost(uint64, tag = "2")]
    pub previous_version: u64,
    /// Of the statement, by the present customerCA's key.
    #[prost(bytes = "vec", tag = "3")]
    pub signature: Vec<u8>,
    /// For the audit log, as in `revoke-credential bob`.
    #[prost(string, tag = "4")]
    pub action: String,
}

impl SetOwnership {
    /// The bytes that the owner signs.
    #[must_use]
    pub fn statement(&self, cluster_id: &str) -> Vec<u8> {
        let head = format!(
            "strongroom ownership 1\ncluster {cluster_id}\nafter {}\n",
            self.previous_version
        );
        [head.as_bytes(), &self.ownership].concat()
    }
}

/// The owner replaces the signing key of an admin who has lost it, together with that admin.
#[derive(Clone, PartialEq, Message)]
pub struct ReplaceAdminKey {
    /// The admin.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The admin's present password, sealed to the HSM that gets the request.
    #[prost(bytes = "vec", tag = "2")]
    pub sealed_password: Vec<u8>,
    /// The new key: SubjectPublicKeyInfo, DER.
    #[prost(bytes = "vec", tag = "3")]
    pub public_key: Vec<u8>,
    /// Of the statement, by customerCA's key.
    #[prost(bytes = "vec", tag = "4")]
    pub signature: Vec<u8>,
}

impl ReplaceAdminKey {
    /// The bytes that the owner signs.
    #[must_use]
    pub fn statement(&self, cluster_id: &str) -> Vec<u8> {
        let (name, key_bytes) = (&self.name, self.public_key.len());
        let head = format!(
            "strongroom replace key 1\ncluster {cluster_id}\nadmin {name}\nkey {key_bytes}\n"
        );
        [head.as_bytes(), &self.public_key, &self.sealed_password].concat()
    }
}

/// The owner sets an admin's password.
#[derive(Clone, PartialEq, Message)]
pub struct ResetAdminPassword {
    /// The admin.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Sealed to the HSM that gets the request.
    #[prost(bytes = "vec", tag = "2")]
    pub sealed_password: Vec<u8>,
    /// Of the statement, by customerCA's key.
    #[prost(bytes = "vec", tag = "3")]
    pub signature: Vec<u8>,
}

impl ResetAdminPassword {
    /// The bytes that the owner signs.
    #[must_use]
    pub fn statement(&self, cluster_id: &str) -> Vec<u8> {
        let head = format!("strongroom reset 1\ncluster {cluster_id}\nadmin {}\n", self.name);
        [head.as_bytes(), &self.sealed_password].concat()
    }
}

/// The owner creates a gateway's crypto user, or gives it a password, unlocks it and ends its logins by password.
#[derive(Clone, PartialEq, Message)]
pub struct ResetGatewayUser {
    /// `kms_gateway` or `kmip_gateway`.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Sealed to the HSM that gets the request.
    #[prost(bytes = "vec", tag = "2")]
    pub sealed_password: Vec<u8>,
    /// Of the statement, by customerCA's key.
    #[prost(bytes = "vec", tag = "3")]
    pub signature: Vec<u8>,
    /// The user's [`GatewayUser::epoch`], or 0 if there is no such user. It rises, so a signature works once.
    #[prost(uint64, tag = "4")]
    pub epoch: u64,
}

impl ResetGatewayUser {
    /// The bytes that the owner signs.
    #[must_use]
    pub fn statement(&self, cluster_id: &str) -> Vec<u8> {
        let Self { name, epoch, .. } = self;
        let head = format!(
            "strongroom gateway user 1\ncluster {cluster_id}\nuser {name}\nepoch {epoch}\n"
        );
        [head.as_bytes(), &self.sealed_password].concat()
    }
}

/// The state of a gateway's crypto user.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct GatewayUser {
    /// `kms_gateway` or `kmip_gateway`.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Rises with each change of its password.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
    /// Whether logins that were made with an earlier password may go on.
    #[prost(bool, tag = "3")]
    pub has_old_logins: bool,
}

/// Asks for the [`AccessList`].
#[derive(Clone, PartialEq, Message)]
pub struct ListAccess {}

/// What gives access to a cluster or its backups, and stays when the kit is replaced. Each entry is for people.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AccessList {
    /// The security domain, if there is one.
    #[prost(string, repeated, tag = "1")]
    pub security_domains: Vec<String>,
    /// The keys that can sign a recovery.
    #[prost(string, repeated, tag = "2")]
    pub recovery_keys: Vec<String>,
    /// The admins.
    #[prost(string, repeated, tag = "3")]
    pub admins: Vec<String>,
    /// The issuers of tokens.
    #[prost(string, repeated, tag = "4")]
    pub issuers: Vec<String>,
    /// The subjects and keys that log in, without the keys of the servers' gateways.
    #[prost(string, repeated, tag = "5")]
    pub bindings: Vec<String>,
}

/// Succeeds once the HSM has applied all that the cluster has committed.
#[derive(Clone, PartialEq, Message)]
pub struct CatchUp {}

/// A supervisor's record for the audit log: it is about to run a request from port 2226.
#[derive(Clone, PartialEq, Message)]
pub struct RecordCaller {
    /// Role and name, as in `operator:bob`.
    #[prost(string, tag = "1")]
    pub caller: String,
    /// The request, and after a space its target.
    #[prost(string, tag = "2")]
    pub action: String,
    /// The caller's address.
    #[prost(string, tag = "3")]
    pub peer: String,
}
