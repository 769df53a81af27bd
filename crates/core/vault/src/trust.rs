//! Trust for logins without a password: issuers of tokens, and bindings from a token's subject or a key to a user.
//!
//! The engine verifies tokens and signatures. The state decides which binding they match, and how long its logins last.
//! The types are stored as they are, so their tags are a released format.

use std::collections::BTreeMap;

use prost::{Message, Oneof};

use crate::guard::{AttackGuard, is_enforced};
use crate::{Login, State, User, UserId, subject_pattern};

/// The gateways' users. Only the owner binds keys to them, and they keep their passwords.
pub const GATEWAY_USERS: [&str; 2] = ["kms_gateway", "kmip_gateway"];

/// The KMS gateway's own role for Kubernetes' API server.
pub(crate) const RESERVED_KMS_ROLE: &str = "kubernetes";

/// The [`IssuerKey::algorithm`] of an RSA key whose issuer names none.
pub const ANY_RSA_ALGORITHM: &str = "RSA";

/// A trusted issuer of tokens.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TokenIssuer {
    /// The entry that added it.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The entry that last changed it.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// Unique.
    #[prost(string, tag = "3")]
    pub name: String,
    /// The `iss` claim. Several issuers may share it: many Kubernetes clusters have the same.
    #[prost(string, tag = "4")]
    pub url: String,
    /// The `aud` claim; empty for the cluster's id.
    #[prost(string, tag = "5")]
    pub audience: String,
    /// Empty only before the first fetch.
    #[prost(message, repeated, tag = "6")]
    pub keys: Vec<IssuerKey>,
    /// Where servers fetch the keys; empty if an admin gave them.
    #[prost(string, tag = "7")]
    pub jwks_url: String,
    /// The certificates for that address, PEM; empty for the system's.
    #[prost(string, tag = "8")]
    pub jwks_ca: String,
    /// The entry that last withdrew a key or the audience. A check under an earlier version no longer counts.
    #[prost(uint64, tag = "9")]
    pub withdrawn: u64,
    /// The keys of its set that can't be used, each with the reason.
    #[prost(string, repeated, tag = "10")]
    pub skipped_keys: Vec<String>,
}

/// An issuer's public key: RSA, or a point on P-256 or P-384.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct IssuerKey {
    /// The `kid`; empty if the key is tried for every token.
    #[prost(string, tag = "1")]
    pub id: String,
    /// RSA; big-endian.
    #[prost(bytes = "vec", tag = "2")]
    pub modulus: Vec<u8>,
    /// RSA; big-endian.
    #[prost(bytes = "vec", tag = "3")]
    pub exponent: Vec<u8>,
    /// ECDSA; uncompressed.
    #[prost(bytes = "vec", tag = "4")]
    pub point: Vec<u8>,
    /// The `alg` of its tokens, or [`ANY_RSA_ALGORITHM`]. Empty for RS256 and ES256, which older versions know.
    #[prost(string, tag = "5")]
    pub algorithm: String,
}

impl IssuerKey {
    /// The `alg` of its tokens, or [`ANY_RSA_ALGORITHM`].
    #[must_use]
    pub fn algorithm_name(&self) -> &str {
        match self.algorithm.as_str() {
            "" if self.point.is_empty() => "RS256",
            "" => "ES256",
            name => name,
        }
    }
}

/// The algorithm, and the id or else the start of the key's hash.
impl std::fmt::Display for IssuerKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let algorithm = self.algorithm_name();
        let value = if self.point.is_empty() { &self.modulus } else { &self.point };
        match self.id.as_str() {
            "" => write!(f, "{algorithm} {:.23}", key_fingerprint(value)),
            id => write!(f, "{algorithm} {id}"),
        }
    }
}

/// Binds a token's subject, or a key, to a user.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LoginBinding {
    /// The entry that added it.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The [`UserId`].
    #[prost(uint32, tag = "2")]
    pub user: u32,
    /// The [`TokenIssuer::id`]; 0 for a key.
    #[prost(uint64, tag = "3")]
    pub issuer: u64,
    /// The exact `sub` claim, or a [`subject_pattern`]; empty for a key.
    #[prost(string, tag = "4")]
    pub subject: String,
    /// SubjectPublicKeyInfo, DER; empty for a subject.
    #[prost(bytes = "vec", tag = "5")]
    pub public_key: Vec<u8>,
    /// After this time a login must present its token or key again; 0 for never.
    #[prost(uint64, tag = "6")]
    pub max_age_seconds: u64,
    /// If set, the binding opens no login, but grants this role at the user's KMS gateways.
    #[prost(string, tag = "7")]
    pub kms_role: String,
    /// For a gateway's key: the member with which the binding ends. Else 0.
    #[prost(uint64, tag = "8")]
    pub node: u64,
    /// As [`ApplicationKeys::kms_access_hash`].
    #[prost(bytes = "vec", tag = "9")]
    pub kms_access_hash: Vec<u8>,
}

/// What a new application has in place of a password.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ApplicationKeys {
    /// The key with which it logs in, SubjectPublicKeyInfo, DER.
    #[prost(bytes = "vec", tag = "1")]
    pub login_key: Vec<u8>,
    /// SHA-256 of its KMS access key, or empty. The KMS gateways accept that access key while the binding exists.
    #[prost(bytes = "vec", tag = "2")]
    pub kms_access_hash: Vec<u8>,
}

impl LoginBinding {
    /// The subject, or `sha256:` and the key's hash.
    #[must_use]
    pub fn display_subject(&self) -> String {
        if self.public_key.is_empty() {
            self.subject.clone()
        } else {
            key_fingerprint(&self.public_key)
        }
    }

    /// Whether both are for logins, or for the same KMS role of the same user, by one issuer or by keys.
    pub(crate) fn has_purpose_of(&self, other: &Self) -> bool {
        (self.issuer, &self.kms_role) == (other.issuer, &other.kms_role)
            && (self.kms_role.is_empty() || self.user == other.user)
    }
}

/// The name of a bound key in lists and logs.
#[must_use]
pub fn key_fingerprint(public_key: &[u8]) -> String {
    let hash = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, public_key);
    hash.as_ref().iter().fold("sha256:".to_owned(), |text, byte| format!("{text}{byte:02x}"))
}

/// A change of the trust. Unless it says otherwise, it needs an admin and the `user` quorum.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum TrustChange {
    /// Adds an issuer, or replaces the one of this name. The state sets its id and version.
    #[prost(message, tag = "1")]
    SetIssuer(TokenIssuer),
    /// Removes the issuer of this name, with its bindings.
    #[prost(string, tag = "2")]
    RemoveIssuer(String),
    /// Replaces the keys of the issuer with this id and version (`System`).
    #[prost(message, tag = "3")]
    SetFetchedKeys(TokenIssuer),
    /// Adds a binding, or changes its maximum age. The state sets its id.
    #[prost(message, tag = "4")]
    AddBinding(LoginBinding),
    /// Removes the binding of this id, with its logins.
    #[prost(uint64, tag = "5")]
    RemoveBinding(u64),
    /// Deletes the password of this [`UserId`].
    #[prost(uint32, tag = "6")]
    DisablePassword(u32),
    /// Replaces a member's key. The actor is the gateways' user, and the proposer has checked the owner's signature.
    #[prost(message, tag = "7")]
    EnrolGatewayKey(LoginBinding),
    /// Sets [`crate::User::cap_percent`] (from level 5 on).
    #[prost(message, tag = "8")]
    SetCap(UserCap),
}

/// A crypto user's part of the shared resources.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct UserCap {
    /// The [`UserId`].
    #[prost(uint32, tag = "1")]
    pub user: u32,
    /// 1 to 100; 100 removes the cap.
    #[prost(uint32, tag = "2")]
    pub percent: u32,
}

/// What an HSM has verified, when a login has no password.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct VerifiedBinding {
    /// The [`LoginBinding::id`].
    #[prost(uint64, tag = "1")]
    pub binding: u64,
    /// The [`TokenIssuer::version`] under which the token was verified; 0 for a key.
    #[prost(uint64, tag = "2")]
    pub issuer_version: u64,
    /// The wall time of the check, from which the maximum age counts.
    #[prost(uint64, tag = "3")]
    pub time_ms: u64,
}

/// Issuers and bindings, by id.
#[derive(Default)]
pub(crate) struct TrustTable {
    pub(crate) issuers: BTreeMap<u64, TokenIssuer>,
    pub(crate) bindings: BTreeMap<u64, LoginBinding>,
}

impl State {
    /// The trusted issuers, oldest first.
    pub fn issuers(&self) -> impl Iterator<Item = &TokenIssuer> {
        self.trust.issuers.values()
    }

    /// The issuer with this id.
    #[must_use]
    pub fn issuer(&self, id: u64) -> Option<&TokenIssuer> {
        self.trust.issuers.get(&id)
    }

    /// The issuer with this name.
    #[must_use]
    pub fn issuer_by_name(&self, name: &str) -> Option<&TokenIssuer> {
        self.issuers().find(|issuer| issuer.name == name)
    }

    /// The `aud` claim that an issuer's tokens must have.
    #[must_use]
    pub fn audience<'a>(&'a self, issuer: &'a TokenIssuer) -> &'a str {
        if issuer.audience.is_empty() { self.cluster_id() } else { &issuer.audience }
    }

    /// The name and the `iss` claim of a binding's issuer; empty for a key.
    #[must_use]
    pub fn issuer_names(&self, binding: &LoginBinding) -> (String, String) {
        self.issuer(binding.issuer).map(|it| (it.name.clone(), it.url.clone())).unwrap_or_default()
    }

    /// All bindings, oldest first.
    pub fn bindings(&self) -> impl Iterator<Item = &LoginBinding> {
        self.trust.bindings.values()
    }

    /// The binding with this id.
    #[must_use]
    pub fn binding(&self, id: u64) -> Option<&LoginBinding> {
        self.trust.bindings.get(&id)
    }

    /// The binding for the subject or key of `wanted`, and its KMS role. An identity logs in as one user, but may have
    /// roles in several users' accounts.
    #[must_use]
    pub fn matching_binding(&self, wanted: &LoginBinding) -> Option<&LoginBinding> {
        self.bindings().find(|it| {
            it.has_purpose_of(wanted)
                && (&it.subject, &it.public_key) == (&wanted.subject, &wanted.public_key)
        })
    }

    /// The binding for a token whose issuer and subject are in `wanted`: the exact one, or else the longest pattern.
    #[must_use]
    pub fn binding_for_token(&self, wanted: &LoginBinding) -> Option<&LoginBinding> {
        self.bindings()
            .filter(|it| it.has_purpose_of(wanted))
            .filter(|it| subject_pattern::matches(&it.subject, &wanted.subject))
            .max_by_key(|it| (!subject_pattern::is_pattern(&it.subject), it.subject.len()))
    }

    /// Whether a user can log in by a token or a key.
    #[must_use]
    pub fn has_login_binding(&self, user: UserId) -> bool {
        self.bindings().any(|it| it.user == user.0 && it.kms_role.is_empty())
    }

    /// The user of a login, unless a change of its password or the removal of its binding has ended it.
    #[must_use]
    pub fn user_of_login(&self, login: &Login) -> Option<&User> {
        self.user(login.user).filter(|user| match login.verified {
            Some(verified) => {
                self.binding(verified.binding).is_some()
                    || !is_enforced(AttackGuard::BindingRemoval)
            }
            None => user.keeps_login_of(login.epoch),
        })
    }
}
