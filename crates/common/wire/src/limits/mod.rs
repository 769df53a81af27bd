//! The one table of limits. A peer that goes over one gets an error, never more memory.
//!
//! This file has the limits that users meet. The manual's page of limits is made from it, and the engine's test `limits`
//! fails for a row that it does not know. The submodules have the bounds of formats.

mod protocol;
mod state;

use std::fmt;

pub use protocol::*;
pub use state::*;

/// One row of the table.
#[derive(Clone, Copy, Debug)]
pub struct Limit {
    /// Its constant's name.
    pub name: &'static str,
    /// Its heading in the manual.
    pub section: &'static str,
    /// What it limits, as Markdown.
    pub description: &'static str,
    /// The most that is allowed.
    pub max: Quantity,
}

/// An amount with its unit. It is displayed as the manual and messages write it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantity {
    /// A number of things.
    Count(u64),
    /// A size.
    Bytes(u64),
    /// A whole number of days, in seconds.
    Seconds(u64),
}

impl fmt::Display for Quantity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Count(count @ ..1000) => write!(f, "{count}"),
            Self::Count(count) => write!(f, "{},{:03}", Self::Count(count / 1000), count % 1000),
            Self::Bytes(bytes @ ..4096) => write!(f, "{} bytes", Self::Count(bytes)),
            Self::Bytes(bytes @ ..0x10_0000) => write!(f, "{} KiB", Self::Count(bytes >> 10)),
            Self::Bytes(bytes) => write!(f, "{} MiB", Self::Count(bytes >> 20)),
            Self::Seconds(seconds) => write!(f, "{} days", seconds / 86_400),
        }
    }
}

macro_rules! limits {
    ($($section:literal { $(#[doc = $doc:literal] $name:ident: $type:ty = $max:expr, $unit:ident;)+ })+) => {
        $($(#[doc = $doc] pub const $name: $type = $max;)+)+

        /// The limits that users meet, in the manual's order.
        pub const LIMITS: &[Limit] = &[$($(Limit {
            name: stringify!($name),
            section: $section,
            description: $doc.trim_ascii(),
            max: Quantity::$unit($name as u64),
        }),+),+];
    };
}

limits! {
    "Connections and logins" {
        /// Connections to one HSM, as in CloudHSM.
        CONNECTIONS_MAX: usize = 2048, Count;
        /// Connections of one program to all HSMs. Further threads wait.
        PROGRAM_CONNECTIONS_MAX: usize = 256, Count;
        /// Open logins of a cluster.
        LOGINS_MAX: usize = 65_536, Count;
        /// Failed logins in a row that lock a user.
        LOGIN_FAILURES_MAX: u32 = 5, Count;
        /// Sessions of one program, as in CloudHSM.
        SESSIONS_MAX: usize = 1024, Count;
        /// Programs that change the cluster within a minute. It remembers their replies for retries.
        REMEMBERED_CLIENTS_MAX: usize = 4096, Count;
    }
    "Objects" {
        /// Token objects of a cluster. Each half of a pair and each version counts.
        OBJECTS_MAX: usize = 1_000_000, Count;
        /// Session objects of one program.
        SESSION_OBJECTS_MAX: usize = 16_384, Count;
        /// Session objects on one HSM.
        HSM_SESSION_OBJECTS_MAX: usize = 262_144, Count;
        /// Attribute values of all session objects on one HSM.
        HSM_SESSION_BYTES_MAX: usize = 256 * 1024 * 1024, Bytes;
        /// A label. CloudHSM allows 127 characters.
        LABEL_BYTES_MAX: usize = 1024, Bytes;
        /// An id (`CKA_ID`).
        ID_BYTES_MAX: usize = 1024, Bytes;
        /// The value of a data object or a certificate.
        OBJECT_VALUE_BYTES_MAX: usize = 1024 * 1024, Bytes;
        /// Most other attributes, such as `CKA_SUBJECT`.
        META_VALUE_BYTES_MAX: usize = 4096, Bytes;
        /// Any attribute in a template but `CKA_VALUE`.
        ATTRIBUTE_VALUE_BYTES_MAX: usize = 64 * 1024, Bytes;
        /// Attributes in a template.
        TEMPLATE_ATTRIBUTES_MAX: usize = 128, Count;
        /// Attributes in a template that is an attribute, such as `CKA_WRAP_TEMPLATE`.
        NESTED_TEMPLATE_ATTRIBUTES_MAX: usize = 32, Count;
    }
    "Operations" {
        /// Data of one operation, with its additional data, but without a tag. Ciphers without a tag take more.
        DATA_BYTES_MAX: usize = 1024 * 1024, Bytes;
        /// Random bytes of one request. The client libraries split larger ones.
        RANDOM_BYTES_MAX: usize = 1024 * 1024, Bytes;
        /// Iterations of PBKDF2.
        PBKDF2_ITERATIONS_MAX: u32 = 2_000_000, Count;
    }
    "Keys" {
        /// A generic secret.
        GENERIC_SECRET_BYTES_MAX: usize = 800, Bytes;
        /// Versions of one key.
        VERSIONS_MAX: u32 = 1000, Count;
        /// Tags of one key.
        TAGS_MAX: usize = 50, Count;
        /// A tag's name.
        TAG_KEY_BYTES_MAX: usize = 128, Bytes;
        /// A tag's value.
        TAG_VALUE_BYTES_MAX: usize = 256, Bytes;
        /// Mechanisms in a key's policy.
        POLICY_MECHANISMS_MAX: usize = 64, Count;
        /// Networks in a key's policy.
        POLICY_NETWORKS_MAX: usize = 64, Count;
        /// The time for which deleted keys are kept.
        KEEP_DELETED_SECONDS_MAX: u64 = 90 * 24 * 3600, Seconds;
        /// Deleted keys that are kept for one owner.
        DELETED_KEYS_PER_OWNER_MAX: usize = 10_000, Count;
        /// Their attributes and records, without their values.
        DELETED_BYTES_PER_OWNER_MAX: usize = 32 * 1024 * 1024, Bytes;
    }
    "Users" {
        /// Users of a cluster.
        USERS_MAX: usize = 1024, Count;
        /// Characters of a user's name.
        USER_NAME_CHARS_MAX: usize = 31, Count;
        /// Characters of a password.
        PASSWORD_CHARS_MAX: usize = 32, Count;
        /// A local token's PIN.
        PIN_BYTES_MAX: usize = 255, Bytes;
        /// The time for which a previous password stays valid.
        KEEP_PREVIOUS_SECONDS_MAX: u64 = 90 * 24 * 3600, Seconds;
        /// Issuers of login tokens.
        ISSUERS_MAX: usize = 32, Count;
        /// Bindings of login tokens and keys.
        BINDINGS_MAX: usize = 1000, Count;
    }
    "Quorums" {
        /// A quorum value.
        QUORUM_MAX: u32 = 8, Count;
        /// Approvers that a key names.
        NAMED_APPROVERS_MAX: usize = 20, Count;
        /// Open requests of one user.
        REQUESTS_PER_USER_MAX: usize = 32, Count;
        /// Open requests of a cluster, beyond which only admins can file one.
        REQUESTS_MAX: usize = 1024, Count;
        /// A request's reason.
        REQUEST_REASON_BYTES_MAX: usize = 512, Bytes;
        /// A request's lifetime.
        REQUEST_SECONDS_MAX: u32 = 30 * 86_400, Seconds;
        /// Quorum tokens of a cluster, as in CloudHSM.
        QUORUM_TOKENS_MAX: usize = 1024, Count;
    }
    "KMS and KMIP" {
        /// Connections to one port of a gateway.
        GATEWAY_CONNECTIONS_MAX: u32 = 4096, Count;
        /// Connections of one KMIP client to one gateway.
        KMIP_CLIENT_CONNECTIONS_MAX: usize = 256, Count;
        /// One record: a KMS key with its policy and tags, a grant, or a KMIP object. A change of state always fits.
        USER_RECORD_VALUE_BYTES_MAX: usize = 64 * 1024, Bytes;
        /// All records of a cluster.
        USER_RECORDS_BYTES_MAX: usize = 256 * 1024 * 1024, Bytes;
        /// Versions of one KMS key.
        USER_RECORD_KEYS_MAX: usize = 1024, Count;
    }
    "The cluster" {
        /// HSMs, as in CloudHSM. A witness does not count.
        HSMS_MAX: usize = 28, Count;
        /// Networks in the security group.
        SECURITY_GROUP_NETWORKS_MAX: usize = 64, Count;
        /// Trust anchors of client certificates, as in CloudHSM.
        TRUST_ANCHORS_MAX: usize = 2, Count;
    }
}
