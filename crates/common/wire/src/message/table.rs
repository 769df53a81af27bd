//! The table of operations: who may send each, which quorum guards it, and how it is logged.
//!
//! A new operation needs a row here, and the build fails if an admin's change has neither a quorum nor a reason. The vault
//! decides on each command again. The engine's test `dual_control` checks that it agrees with this table.

use self::OperationKind::{Change, Creation, KeyUse, LocalChange, Read};
use self::QuorumRule::{Admins, Exempt, Key, KeyOrAdmins, OtherUser, Unguarded};
use super::Operation;
use super::QuorumService::{self, Cluster, Quorum, User};

/// One row of the table.
#[derive(Clone, Copy, Debug)]
pub struct OperationSpec {
    /// The name of its variant of [`Operation`].
    pub name: &'static str,
    /// Its name in the audit log and in requests; empty if it is in neither.
    pub audit_name: &'static str,
    /// Who may send it to a CloudHSM cluster.
    pub roles: Roles,
    /// The cluster level that it needs.
    pub level: u32,
    /// What it changes.
    pub kind: OperationKind,
    /// Whose approval it may need.
    pub quorum: QuorumRule,
    /// When an HSM answers it although it answers little else.
    pub availability: Availability,
}

/// What an operation changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationKind {
    /// Nothing that outlasts a login.
    Read,
    /// Nothing, but it uses a key.
    KeyUse,
    /// It makes an object, which may be a session object.
    Creation,
    /// The replicated state.
    Change,
    /// One HSM's own data. A second run does no harm.
    LocalChange,
}

/// Which quorum guards an operation, if that quorum's value is above 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuorumRule {
    /// None. An admin can't change anything by it.
    Unguarded,
    /// None, for this reason.
    Exempt(&'static str),
    /// One of the admins'.
    Admins(QuorumService),
    /// The `user` quorum, if it is about another user or a signing key.
    OtherUser,
    /// That of the key.
    Key,
    /// That of the key, and for an admin also the `user` quorum.
    KeyOrAdmins,
}

/// A set of roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Roles(u8);

impl Roles {
    /// A client without a login.
    pub const NO_LOGIN: Self = Self(1);
    /// A crypto user.
    pub const CRYPTO_USER: Self = Self(2);
    /// An admin.
    pub const ADMIN: Self = Self(4);
    /// An auditor.
    pub const AUDITOR: Self = Self(8);

    /// Whether all of `other` are among these.
    #[must_use]
    pub const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }
}

/// The states of an HSM in which it still answers an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Availability {
    /// It names other HSMs, or ends something. Such an operation is answered with a full audit log too.
    pub while_cut_off: bool,
    /// Admins need it to log in, and to have a full audit log pruned.
    pub with_full_log: bool,
}

const NOBODY: Roles = Roles(0);
const USER: Roles = Roles::CRYPTO_USER;
const ADMIN: Roles = Roles::ADMIN;
const USER_OR_ADMIN: Roles = Roles(USER.0 | ADMIN.0);
const AUDIT: Roles = Roles(ADMIN.0 | Roles::AUDITOR.0);
const LOGGED_IN: Roles = Roles(USER.0 | AUDIT.0);
/// Objects whose CKA_PRIVATE is false need no login.
const KEY_USER: Roles = Roles(Roles::NO_LOGIN.0 | USER.0);
const NOT_AUDITOR: Roles = Roles(KEY_USER.0 | ADMIN.0);
const ANYONE: Roles = Roles(Roles::NO_LOGIN.0 | LOGGED_IN.0);

const NORMAL: Availability = Availability { while_cut_off: false, with_full_log: false };
const FULL_LOG: Availability = Availability { while_cut_off: false, with_full_log: true };
const ALWAYS: Availability = Availability { while_cut_off: true, with_full_log: true };

macro_rules! operations {
    ($($name:ident: $audit_name:literal, $roles:expr, $level:literal, $kind:expr, $quorum:expr, $availability:expr;)+) => {
        /// Every operation's row.
        pub const OPERATIONS: &[OperationSpec] = &[$(OperationSpec {
            name: stringify!($name),
            audit_name: $audit_name,
            roles: $roles,
            level: $level,
            kind: $kind,
            quorum: $quorum,
            availability: $availability,
        }),+];

        enum Row {
            $($name),+
        }

        impl Operation {
            /// Its row of the table.
            #[must_use]
            pub fn spec(&self) -> &'static OperationSpec {
                &OPERATIONS[match self {
                    $(Self::$name(_) => Row::$name as usize),+
                }]
            }

            /// One of each operation, with empty arguments.
            pub fn all() -> impl Iterator<Item = Self> {
                [$(Self::$name(Default::default())),+].into_iter()
            }
        }
    };
}

operations! {
    // Connections and logins.
    Ping: "", ANYONE, 0, Read, Unguarded, ALWAYS;
    Hello: "", ANYONE, 0, Read, Unguarded, ALWAYS;
    Attach: "", ANYONE, 0, Read, Unguarded, FULL_LOG;
    Login: "", ANYONE, 0, Read, Unguarded, FULL_LOG;
    MfaChallenge: "", ANYONE, 0, Read, Unguarded, FULL_LOG;
    WorkloadLogin: "", ANYONE, 0, Read, Unguarded, FULL_LOG;
    RenewLogin: "", LOGGED_IN, 0, Read, Unguarded, FULL_LOG;
    ChildTicket: "", ANYONE, 0, Read, Unguarded, NORMAL;
    AssumeKmsRole: "", USER, 0, Read, Unguarded, NORMAL;
    Logout: "", ANYONE, 0, Read, Unguarded, ALWAYS;
    CloseSession: "", ANYONE, 0, Read, Unguarded, ALWAYS;
    RestoreObjects: "", NOT_AUDITOR, 0, Read, Unguarded, NORMAL;

    // Descriptions.
    HsmInfo: "", ANYONE, 0, Read, Unguarded, ALWAYS;
    Topology: "", ANYONE, 0, Read, Unguarded, ALWAYS;
    ClusterInfo: "", ANYONE, 0, Read, Unguarded, ALWAYS;
    ListMechanisms: "", ANYONE, 0, Read, Unguarded, ALWAYS;
    TokenInfo: "", ANYONE, 0, Read, Unguarded, FULL_LOG;
    DescribeTokens: "", NOBODY, 0, Read, Unguarded, NORMAL;
    Random: "", NOT_AUDITOR, 0, Read, Unguarded, NORMAL;

    // Uses of keys.
    Sign: "sign", KEY_USER, 0, KeyUse, Key, NORMAL;
    Verify: "verify", KEY_USER, 0, KeyUse, Key, NORMAL;
    SignRecover: "", NOBODY, 0, KeyUse, Unguarded, NORMAL;
    VerifyRecover: "", NOBODY, 0, KeyUse, Unguarded, NORMAL;
    MacPart: "mac", KEY_USER, 0, KeyUse, Key, NORMAL;
    Encrypt: "encrypt", KEY_USER, 0, KeyUse, Key, NORMAL;
    Decrypt: "decrypt", KEY_USER, 0, KeyUse, Key, NORMAL;
    SaltedEncrypt: "encrypt", KEY_USER, 0, KeyUse, Key, NORMAL;
    SaltedDecrypt: "decrypt", KEY_USER, 0, KeyUse, Key, NORMAL;
    WrapKey: "wrap-key", USER, 0, KeyUse, Key, NORMAL;

    // New objects.
    GenerateKey: "create-objects", USER, 0, Creation, Unguarded, NORMAL;
    GenerateKeyPair: "create-objects", USER, 0, Creation, Unguarded, NORMAL;
    CreateObject: "create-objects", USER, 0, Creation, Unguarded, NORMAL;
    CopyObject: "create-objects", USER, 0, Creation, Unguarded, NORMAL;
    UnwrapKey: "unwrap-key", USER, 0, Creation, Key, NORMAL;
    DeriveKey: "derive-key", USER, 0, Creation, Key, NORMAL;
    DeriveKeyPair: "derive-key", USER, 0, Creation, Key, NORMAL;
    EncapsulateKey: "", USER, 0, Creation, Unguarded, NORMAL;
    DecapsulateKey: "decapsulate-key", USER, 0, Creation, Key, NORMAL;

    // Keys.
    FindObjects: "", NOT_AUDITOR, 0, Read, Unguarded, NORMAL;
    GetAttributes: "", NOT_AUDITOR, 0, Read, Unguarded, NORMAL;
    KeyInfo: "", NOT_AUDITOR, 0, Read, Unguarded, NORMAL;
    KeyParts: "", NOT_AUDITOR, 0, Read, Unguarded, NORMAL;
    AttestKey: "", NOT_AUDITOR, 0, Read, Unguarded, NORMAL;
    SetAttributes: "set-meta", USER_OR_ADMIN, 0, Change, KeyOrAdmins, NORMAL;
    SetKeyRules: "set-key-rules", USER, 0, Change, Key, NORMAL;
    RotateKey: "rotate-keys", USER, 0, Change, Key, NORMAL;
    ShareKey: "share-object", USER, 0, Change, Key, NORMAL;
    SetApprovers: "set-approvers", USER, 4, Change, Key, NORMAL;
    TransferKey: "transfer-keys", USER_OR_ADMIN, 4, Change, KeyOrAdmins, NORMAL;
    DestroyObject: "destroy-object", USER, 0, Change, Key, NORMAL;
    DeleteKey: "destroy-object", USER, 5, Change, Key, NORMAL;
    ListDeletedKeys: "", USER_OR_ADMIN, 0, Read, Unguarded, NORMAL;
    UndeleteKeys: "undelete-keys", USER_OR_ADMIN, 4, Change, KeyOrAdmins, NORMAL;
    PurgeKeys: "purge-keys", ADMIN, 4, Change, Admins(Cluster), NORMAL;
    MaskingKeys: "", USER_OR_ADMIN, 0, Read, Unguarded, NORMAL;
    ExtractMasked: "extract-masked", USER_OR_ADMIN, 0, Read, KeyOrAdmins, NORMAL;
    InsertMasked: "insert-masked", USER_OR_ADMIN, 0, Change, KeyOrAdmins, NORMAL;
    ReadRecords: "", USER, 0, Read, Unguarded, NORMAL;
    WriteRecords: "write-records", USER, 0, Change, Unguarded, NORMAL;

    // Users.
    ActivateCluster: "activate-cluster", NOT_AUDITOR, 0, Change, Exempt("there is no admin yet"), NORMAL;
    InitToken: "init-token", NOBODY, 0, Change, Unguarded, NORMAL;
    InitPin: "init-pin", NOBODY, 0, Change, Unguarded, NORMAL;
    ListUsers: "", ANYONE, 0, Read, Unguarded, FULL_LOG;
    ListDeletedUsers: "", USER_OR_ADMIN, 0, Read, Unguarded, NORMAL;
    CreateUser: "create-user", ADMIN, 0, Change, Admins(User), NORMAL;
    DeleteUser: "delete-user", ADMIN, 0, Change, Admins(User), NORMAL;
    TransferAndDeleteUser: "delete-user", ADMIN, 4, Change, Admins(User), NORMAL;
    UndeleteUser: "undelete-user", ADMIN, 4, Change, Admins(User), NORMAL;
    ChangePassword: "change-password", ANYONE, 0, Change, OtherUser, NORMAL;
    RotatePassword: "rotate-password", LOGGED_IN, 2, Change, OtherUser, NORMAL;
    ChangeMfa: "change-signer", USER_OR_ADMIN, 0, Change, OtherUser, NORMAL;
    RegisterQuorumKey: "change-signer", USER_OR_ADMIN, 0, Change, OtherUser, NORMAL;
    UnlockByKey: "unlock-admin", NOT_AUDITOR, 5, Change, Exempt("the locked admin's own key signs it"), FULL_LOG;
    LoginTrust: "", LOGGED_IN, 0, Read, Unguarded, NORMAL;
    SetIssuer: "set-issuer", ADMIN, 3, Change, Admins(User), NORMAL;
    RemoveIssuer: "remove-issuer", ADMIN, 3, Change, Admins(User), NORMAL;
    AddBinding: "add-binding", ADMIN, 3, Change, Admins(User), NORMAL;
    RemoveBinding: "remove-binding", ADMIN, 3, Change, Admins(User), NORMAL;
    DisablePassword: "disable-password", ADMIN, 3, Change, Admins(User), NORMAL;
    SetUserCap: "set-user-cap", ADMIN, 5, Change, Admins(User), NORMAL;
    EnrolGatewayKey: "enrol-gateway-key", USER, 3, Change, Unguarded, NORMAL;

    // Quorums.
    QuorumValues: "", ANYONE, 0, Read, Unguarded, FULL_LOG;
    SetQuorumValue: "set-quorum-value", ADMIN, 0, Change, Admins(Quorum), NORMAL;
    SetTokenTimeouts: "set-token-timeouts", ADMIN, 0, Change, Admins(Quorum), NORMAL;
    EnforceRequests: "enforce-requests", ADMIN, 4, Change, Admins(Quorum), NORMAL;
    ListQuorumTokens: "", ANYONE, 0, Read, Unguarded, NORMAL;
    GenerateQuorumToken: "generate-token", USER_OR_ADMIN, 0, Change, Exempt("a token allows nothing until it is signed"), NORMAL;
    DeleteQuorumTokens: "delete-tokens", USER_OR_ADMIN, 0, Change, Exempt("anyone can make a token again"), NORMAL;
    ListRequests: "", USER_OR_ADMIN, 4, Read, Unguarded, FULL_LOG;
    ApproveRequest: "approve-request", USER_OR_ADMIN, 4, Change, Exempt("it is one vote"), FULL_LOG;
    DenyRequest: "deny-request", USER_OR_ADMIN, 4, Change, Exempt("it is one vote"), NORMAL;
    CancelRequest: "cancel-request", USER_OR_ADMIN, 4, Change, Exempt("it ends only the sender's own request"), FULL_LOG;

    // The cluster.
    SetJoinPolicy: "set-join-policy", ADMIN, 0, Change, Admins(Cluster), NORMAL;
    ApproveJoin: "approve-join", ADMIN, 0, Change, Admins(Cluster), NORMAL;
    SetCutOffPolicy: "set-cut-off-policy", ADMIN, 0, Change, Admins(Cluster), NORMAL;
    SetDeletionPolicy: "set-deletion-policy", ADMIN, 4, Change, Admins(Cluster), NORMAL;
    SetSecurityGroup: "set-security-group", ADMIN, 0, Change, Admins(Cluster), NORMAL;
    SetRecoveryKeys: "set-recovery-keys", ADMIN, 0, Change, Admins(Cluster), NORMAL;
    SecurityDomain: "", NOT_AUDITOR, 0, Read, Unguarded, NORMAL;
    SetSecurityDomain: "set-security-domain", ADMIN, 0, Change, Admins(Cluster), NORMAL;
    ClusterCsr: "", NOT_AUDITOR, 0, Read, Unguarded, NORMAL;
    InstallClusterCertificate: "install-cluster-certificate", ADMIN, 0, Change, Exempt("customerCA has signed it"), NORMAL;
    TrustAnchors: "", ANYONE, 0, Read, Unguarded, NORMAL;
    RegisterTrustAnchor: "register-trust-anchor", ADMIN, 0, Change, Admins(Cluster), NORMAL;
    DeregisterTrustAnchor: "deregister-trust-anchor", ADMIN, 0, Change, Admins(Cluster), NORMAL;
    SetMtlsEnforcement: "set-mtls-enforcement", ADMIN, 0, Change, Admins(Cluster), NORMAL;

    // Audit.
    AuditStatus: "", AUDIT, 0, Read, Unguarded, FULL_LOG;
    ReadAudit: "", AUDIT, 0, Read, Unguarded, FULL_LOG;
    ListKeys: "", LOGGED_IN, 0, Read, Unguarded, FULL_LOG;
    LastUses: "", LOGGED_IN, 0, Read, Unguarded, FULL_LOG;
    RecordRefusal: "", USER, 0, Read, Unguarded, NORMAL;
    ReadAccessRecords: "", AUDIT, 0, Read, Unguarded, FULL_LOG;
    PruneAudit: "prune-audit", ADMIN, 0, LocalChange, Admins(Cluster), FULL_LOG;
    SetAuditPolicy: "set-audit-policy", ADMIN, 0, Change, Admins(Cluster), NORMAL;
}

const _: () = {
    let mut row = 0;
    while row < OPERATIONS.len() {
        let OperationSpec { roles, kind, quorum, .. } = OPERATIONS[row];
        let is_admins_change = roles.contains(ADMIN) && !matches!(kind, Read | KeyUse);
        assert!(
            !(is_admins_change && matches!(quorum, Unguarded | Key)),
            "an admin's change needs one of the admins' quorums, or a reason why it is exempt"
        );
        row += 1;
    }
};

impl Operation {
    /// Whether it may change replicated state, so that it must never run twice.
    #[must_use]
    pub fn is_change(&self) -> bool {
        matches!(self.spec().kind, Creation | Change)
    }

    /// Its name in the audit log.
    #[must_use]
    pub fn audit_name(&self) -> &'static str {
        match self {
            Self::ShareKey(it) if !it.share => "unshare-object",
            Self::EnforceRequests(it) if !it.enforced => "allow-tokens",
            operation => operation.spec().audit_name,
        }
    }

    /// The key and the user that a change is about. The user is empty for none.
    #[must_use]
    pub fn target(&self) -> (Option<u64>, &str) {
        match self {
            Self::DestroyObject(it) => (Some(it.handle), ""),
            Self::DeleteKey(it) => (Some(it.handle), ""),
            Self::SetAttributes(it) => (Some(it.handle), ""),
            Self::SetApprovers(it) => (Some(it.handle), ""),
            Self::SetKeyRules(it) => (Some(it.handle), ""),
            Self::RotateKey(it) => (Some(it.handle), ""),
            Self::ShareKey(it) => (Some(it.handle), &it.user),
            Self::TransferKey(it) => (Some(it.handle), &it.new_owner),
            Self::ExtractMasked(it) if it.handle != 0 => (Some(it.handle), ""),
            Self::ExtractMasked(it) => (None, &it.user),
            Self::CreateUser(it) => (None, &it.user),
            Self::DeleteUser(it) => (None, &it.user),
            Self::TransferAndDeleteUser(it) => (None, &it.user),
            Self::UndeleteUser(it) => (None, &it.user),
            Self::ChangePassword(it) => (None, &it.user),
            Self::RotatePassword(it) => (None, &it.user),
            Self::DisablePassword(it) => (None, &it.user),
            Self::SetUserCap(it) => (None, &it.user),
            Self::ChangeMfa(it) => (None, &it.user),
            Self::UnlockByKey(it) => (None, &it.user),
            Self::AddBinding(it) => (None, &it.user),
            _ => (None, ""),
        }
    }
}

impl OperationSpec {
    /// Whether it can wait for approvals as a request.
    #[must_use]
    pub fn can_be_requested(&self) -> bool {
        !matches!(self.quorum, Unguarded | Exempt(_))
    }
}
