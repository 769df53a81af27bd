//! Logins without a password, by a platform's token or by a key, and the issuers and bindings that allow them. All need
//! cluster level 3.

use prost::Message;

use super::{Role, secret_messages};

/// Either a token, or a public key with its signature.
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub struct WorkloadProof {
    /// A JWT in compact form; wiped when dropped.
    #[prost(bytes = "vec", tag = "1")]
    pub token: Vec<u8>,
    /// SubjectPublicKeyInfo, DER.
    #[prost(bytes = "vec", tag = "2")]
    pub public_key: Vec<u8>,
    /// The key's signature of [`crate::key_login_statement`]: PKCS#1 v1.5 with SHA-256, ECDSA (DER) with the curve's
    /// hash, or Ed25519.
    #[prost(bytes = "vec", tag = "3")]
    pub signature: Vec<u8>,
}

/// Logs in as the user that the proof is bound to. The answer is a [`super::LoginReply`].
#[derive(PartialEq, Message)]
pub struct WorkloadLogin {
    /// The token or key.
    #[prost(message, optional, tag = "1")]
    pub proof: Option<WorkloadProof>,
    /// As in [`super::Login`].
    #[prost(bytes = "vec", tag = "2")]
    pub client_public_key: Vec<u8>,
    /// The role that the user must have; unspecified for any.
    #[prost(enumeration = "Role", tag = "3")]
    pub role: i32,
    /// As in [`super::Login`].
    #[prost(bool, tag = "4")]
    pub only_in_touch: bool,
}

/// Restarts the maximum age of this connection's login, on this HSM.
#[derive(PartialEq, Message)]
pub struct RenewLogin {
    /// For any binding of the login's user. A key signs the statement with an empty client key.
    #[prost(message, optional, tag = "1")]
    pub proof: Option<WorkloadProof>,
}

/// For a KMS gateway: checks that a token is bound to a role of the logged-in user's account. The answer is a
/// [`BindingInfo`], and a refusal is CKR_PIN_EXPIRED (the token), CKR_ACTION_PROHIBITED (no binding) or CKR_PIN_INCORRECT.
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub struct AssumeKmsRole {
    /// A JWT in compact form; wiped when dropped.
    #[prost(bytes = "vec", tag = "1")]
    pub token: Vec<u8>,
    /// The role's name.
    #[prost(string, tag = "2")]
    pub kms_role: String,
}

/// Trusts an issuer of tokens, or changes the audience or keys of the one with this name.
#[derive(Clone, PartialEq, Message)]
pub struct SetIssuer {
    /// What bindings call it: letters, digits, `-`, `_` and `.`.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The exact `iss` claim of its tokens.
    #[prost(string, tag = "2")]
    pub url: String,
    /// The `aud` claim that tokens must have; empty for the cluster's id.
    #[prost(string, tag = "3")]
    pub audience: String,
    /// A file with a JWK Set, public keys or certificates. Empty with `jwks_url`.
    #[prost(bytes = "vec", tag = "4")]
    pub keys: Vec<u8>,
    /// The HTTPS address from which servers fetch the JWK Set.
    #[prost(string, tag = "5")]
    pub jwks_url: String,
    /// The certificates (PEM) under which they verify that address; empty for the system's.
    #[prost(string, tag = "6")]
    pub jwks_ca: String,
}

/// Removes an issuer with its bindings, and ends their logins.
#[derive(Clone, PartialEq, Message)]
pub struct RemoveIssuer {
    /// The issuer's name.
    #[prost(string, tag = "1")]
    pub name: String,
}

/// Binds a token's subject, or a key, to a user. If that binding exists, only its maximum age changes. The answer is a
/// [`BindingInfo`].
#[derive(Clone, PartialEq, Message)]
pub struct AddBinding {
    /// The user's name.
    #[prost(string, tag = "1")]
    pub user: String,
    /// Crypto user or auditor.
    #[prost(enumeration = "Role", tag = "2")]
    pub role: i32,
    /// The issuer's name; empty for a key.
    #[prost(string, tag = "3")]
    pub issuer: String,
    /// The exact `sub` claim; empty for a key. From cluster level 4, a final `*` stands for the rest of a tag or branch in
    /// a subject of GitHub Actions or GitLab CI.
    #[prost(string, tag = "4")]
    pub subject: String,
    /// SubjectPublicKeyInfo, DER; empty for a subject.
    #[prost(bytes = "vec", tag = "5")]
    pub public_key: Vec<u8>,
    /// After this time a login must present its token or key again; 0 for never.
    #[prost(uint64, tag = "6")]
    pub max_age_seconds: u64,
    /// If set, the subject can't log in. It may assume this role at the user's KMS gateways.
    #[prost(string, tag = "7")]
    pub kms_role: String,
}

/// Removes a binding, and ends its logins.
#[derive(Clone, PartialEq, Message)]
pub struct RemoveBinding {
    /// [`BindingInfo::id`].
    #[prost(uint64, tag = "1")]
    pub id: u64,
}

/// Deletes a user's password, and ends the logins that were made with it. An admin can set a new one.
#[derive(Clone, PartialEq, Message)]
pub struct DisablePassword {
    /// The user's name.
    #[prost(string, tag = "1")]
    pub user: String,
    /// Crypto user or auditor.
    #[prost(enumeration = "Role", tag = "2")]
    pub role: i32,
}

/// Binds a server's key to the gateways' user, who is logged in by password. It replaces that server's earlier key.
#[derive(Clone, PartialEq, Message)]
pub struct EnrolGatewayKey {
    /// The server's HSM. The binding ends with its membership.
    #[prost(string, tag = "1")]
    pub hsm_id: String,
    /// SubjectPublicKeyInfo, DER.
    #[prost(bytes = "vec", tag = "2")]
    pub public_key: Vec<u8>,
    /// The signature of [`EnrolGatewayKey::statement`] by customerCA's key.
    #[prost(bytes = "vec", tag = "3")]
    pub signature: Vec<u8>,
}

impl EnrolGatewayKey {
    /// The bytes that the owner signs.
    #[must_use]
    pub fn statement(&self, cluster_id: &str, user: &str) -> Vec<u8> {
        let head = format!(
            "strongroom gateway key 1\ncluster {cluster_id}\nuser {user}\nhsm {}\n",
            self.hsm_id
        );
        [head.as_bytes(), &self.public_key].concat()
    }
}

/// Lists issuers and bindings. Admins and auditors see all, and a crypto user sees its own bindings.
#[derive(Clone, PartialEq, Message)]
pub struct LoginTrust {}

/// Answer to [`LoginTrust`].
#[derive(Clone, PartialEq, Message)]
pub struct LoginTrustReply {
    /// Oldest first; none for a crypto user.
    #[prost(message, repeated, tag = "1")]
    pub issuers: Vec<IssuerInfo>,
    /// Oldest first.
    #[prost(message, repeated, tag = "2")]
    pub bindings: Vec<BindingInfo>,
}

/// A trusted issuer.
#[derive(Clone, PartialEq, Message)]
pub struct IssuerInfo {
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
    /// Each key's algorithm, and its id if it has one: `RS256 abc`. `RSA` stands for any RSA algorithm.
    #[prost(string, repeated, tag = "5")]
    pub keys: Vec<String>,
    /// Why the last fetch by this HSM's server failed; empty if it did not.
    #[prost(string, tag = "6")]
    pub fetch_error: String,
    /// The keys of its set that can't be used, each with the reason. From cluster level 4.
    #[prost(string, repeated, tag = "7")]
    pub skipped_keys: Vec<String>,
}

/// A binding.
#[derive(Clone, PartialEq, Message)]
pub struct BindingInfo {
    /// Its number.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The user's name.
    #[prost(string, tag = "2")]
    pub user: String,
    /// The user's role.
    #[prost(enumeration = "Role", tag = "3")]
    pub role: i32,
    /// The issuer's name; empty for a key.
    #[prost(string, tag = "4")]
    pub issuer: String,
    /// As in [`AddBinding`], or `sha256:` and the hash of a key's SubjectPublicKeyInfo in hexadecimal.
    #[prost(string, tag = "5")]
    pub subject: String,
    /// 0 for none.
    #[prost(uint64, tag = "6")]
    pub max_age_seconds: u64,
    /// Empty if the binding is for logins.
    #[prost(string, tag = "7")]
    pub kms_role: String,
    /// For a gateway's key: its server's HSM.
    #[prost(string, tag = "8")]
    pub hsm_id: String,
    /// The `iss` claim. Only in the answer to [`AssumeKmsRole`].
    #[prost(string, tag = "9")]
    pub issuer_url: String,
    /// The `aud` claim. Only in the answer to [`AssumeKmsRole`].
    #[prost(string, tag = "10")]
    pub audience: String,
    /// The `sub` claim, if `subject` ends in `*`. Only in the answer to [`AssumeKmsRole`].
    #[prost(string, tag = "11")]
    pub token_subject: String,
    /// As in [`CreateUser`](super::CreateUser). The KMS gateways' user sees all bindings that have one.
    #[prost(bytes = "vec", tag = "12")]
    pub kms_access_hash: Vec<u8>,
}

/// Whether a login must present its token or key again, with [`RenewLogin`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum LoginRenewal {
    /// It need not.
    NotDue = 0,
    /// Half of its maximum age has passed. The request has run.
    Due = 1,
    /// Its maximum age has passed. The request has not run.
    Required = 2,
}

secret_messages! {
    WorkloadProof: token;
    AssumeKmsRole: token;
}
