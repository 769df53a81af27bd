//! The one table of management commands, with their names in CloudHSM's audit log.
//!
//! Numbers below 0x8000 are AWS's. If AWS has published a name and no number, it is one of ours from 0x8000 on; if it
//! has no such command, name (`SR_…`) and number are ours, from 0x9000 on.

/// A command's name and number in the text form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Opcode {
    /// `CN_…`, or `SR_…`.
    pub name: String,
    /// Its number.
    pub number: u32,
}

/// Commands that are the cluster's own housekeeping, or steps of another command.
const NOT_MANAGEMENT: [&str; 17] = [
    crate::callers::COMMAND,
    "report-uses",
    crate::records::LOGIN_ADDRESS,
    crate::inventory::COMMAND,
    "charge-login",
    "confirm-charge",
    "refund-login",
    "see-logins",
    "remask",
    "link-objects",
    "rotate-secrets",
    "merge-failures",
    "update-member",
    "commit-audit-head",
    "recovered",
    "lease-uses",
    "tick",
];

const TABLE: &[(&str, &str, u32)] = &[
    ("create-cluster", "CN_INIT_TOKEN", 0x1),
    ("initialise-cluster", "CN_INIT_DONE", 0x95),
    ("activate-cluster", "CN_CHANGE_PSWD", 0x9),
    ("init-token", "CN_INIT_TOKEN", 0x1),
    ("init-pin", "CN_CHANGE_PSWD", 0x9),
    ("create-user", "CN_CREATE_USER", 0x3),
    ("delete-user", "CN_DELETE_USER", 0xa1),
    ("change-password", "CN_CHANGE_PSWD", 0x9),
    ("rotate-password", "CN_CHANGE_PSWD", 0x9),
    ("open-login", "CN_LOGIN", 0xd),
    ("adopt-login", "CN_LOGIN", 0xd),
    ("login", "CN_LOGIN", 0xd),
    ("close-logins", "CN_LOGOUT", 0xe),
    ("create-objects", "CN_CREATE_OBJECT", 0x8001),
    ("destroy-object", "CN_DESTROY_OBJECT", 0x11),
    ("set-meta", "CN_MODIFY_OBJECT", 0x8002),
    ("share-object", "CN_SHARE_OBJECT", 0x12),
    ("unshare-object", "CN_SHARE_OBJECT", 0x12),
    ("wrap-key", "CN_WRAP_KEY", 0x1a),
    ("set-quorum-value", "CN_SET_M_VALUE", 0x8003),
    ("set-token-timeouts", "SR_SET_TOKEN_TIMEOUTS", 0x9650),
    ("generate-token", "CN_GET_TOKEN", 0x8004),
    ("delete-tokens", "CN_DELETE_TOKEN", 0x8005),
    ("add-member", "SR_ADD_MEMBER", 0x9001),
    ("request-join", "SR_REQUEST_JOIN", 0x9002),
    ("approve-join", "SR_APPROVE_JOIN", 0x9003),
    ("remove-member", "SR_REMOVE_MEMBER", 0x9004),
    ("set-join-policy", "SR_SET_JOIN_POLICY", 0x9005),
    ("set-cut-off-policy", "SR_SET_CUT_OFF_POLICY", 0x9006),
    ("set-recovery-keys", "SR_SET_RECOVERY_KEYS", 0x9007),
    ("install-cluster-certificate", "SR_INSTALL_CLUSTER_CERTIFICATE", 0x9008),
    ("set-audit-policy", "SR_SET_AUDIT_POLICY", 0x9009),
    ("change-signer", "SR_CHANGE_SIGNER", 0x900a),
    ("use-key", "SR_USE_KEY", 0x900b),
    ("register-trust-anchor", "SR_REGISTER_TRUST_ANCHOR", 0x900c),
    ("deregister-trust-anchor", "SR_DEREGISTER_TRUST_ANCHOR", 0x900d),
    ("set-mtls-enforcement", "SR_SET_MTLS_ENFORCEMENT", 0x900e),
    ("set-security-group", "SR_SET_SECURITY_GROUP", 0x900f),
    ("set-quota", "SR_SET_QUOTA", 0x9010),
    ("raise-level", "SR_RAISE_LEVEL", 0x9011),
    ("confirm-clock", "SR_CONFIRM_CLOCK", 0x9012),
    ("accept-loss", "SR_ACCEPT_LOSS", 0x9013),
    ("unlock-admin", "SR_UNLOCK_ADMIN", 0x9014),
    ("set-ownership", "SR_SET_OWNERSHIP", 0x9020),
    ("reset-admin-password", "SR_RESET_ADMIN_PASSWORD", 0x9021),
    ("set-issuer", "SR_SET_ISSUER", 0x9022),
    ("remove-issuer", "SR_REMOVE_ISSUER", 0x9023),
    ("fetch-issuer-keys", "SR_FETCH_ISSUER_KEYS", 0x9024),
    ("add-binding", "SR_ADD_BINDING", 0x9025),
    ("remove-binding", "SR_REMOVE_BINDING", 0x9026),
    ("disable-password", "SR_DISABLE_PASSWORD", 0x9027),
    ("enrol-gateway-key", "SR_ENROL_GATEWAY_KEY", 0x9028),
    ("renew-login", "SR_RENEW_LOGIN", 0x9029),
    ("assume-kms-role", "SR_ASSUME_KMS_ROLE", 0x902a),
    ("reset-gateway-user", "SR_RESET_GATEWAY_USER", 0x902b),
    ("set-user-cap", "SR_SET_USER_CAP", 0x902c),
    ("begin-leave", "SR_BEGIN_LEAVE", 0x9015),
    ("cancel-leave", "SR_CANCEL_LEAVE", 0x9016),
    ("release-member", "SR_RELEASE_MEMBER", 0x9017),
    ("extract-masked", "CN_EXTRACT_MASKED_OBJECT_USER", 0xf0),
    ("insert-masked", "CN_INSERT_MASKED_OBJECT_USER", 0xf1),
    ("insert-user", "CN_INSERT_MASKED_OBJECT_USER", 0xf1),
    ("set-key-rules", "SR_SET_KEY_RULES", 0x9110),
    ("rotate-keys", "SR_ROTATE_KEYS", 0x9111),
    ("write-records", "SR_WRITE_RECORDS", 0x9140),
    ("run-schedule", "SR_RUN_SCHEDULE", 0x9141),
    (crate::records::REFUSE_REQUEST, "SR_REFUSE_REQUEST", 0x9142),
    ("set-deletion-policy", "SR_SET_DELETION_POLICY", 0x9160),
    ("undelete-keys", "SR_UNDELETE_KEYS", 0x9161),
    ("purge-keys", "SR_PURGE_KEYS", 0x9162),
    ("expire-deleted", "SR_EXPIRE_DELETED", 0x9163),
    ("undelete-user", "SR_UNDELETE_USER", 0x9164),
    ("transfer-keys", "SR_TRANSFER_KEYS", 0x9165),
    ("rescue-keys", "SR_RESCUE_KEYS", 0x9166),
    ("file-request", "SR_FILE_REQUEST", 0x9170),
    ("approve-request", "SR_APPROVE_REQUEST", 0x9171),
    ("deny-request", "SR_DENY_REQUEST", 0x9172),
    ("cancel-request", "SR_CANCEL_REQUEST", 0x9173),
    ("expire-request", "SR_EXPIRE_REQUEST", 0x9174),
    ("enforce-requests", "SR_ENFORCE_REQUESTS", 0x9175),
    ("allow-tokens", "SR_ALLOW_TOKENS", 0x9176),
    ("set-approvers", "SR_SET_APPROVERS", 0x9177),
    ("prune-audit", "SR_PRUNE_AUDIT", 0x9178),
    ("replace-signing-key", "SR_REPLACE_SIGNING_KEY", 0x9179),
    ("attest-key", "SR_ATTEST_KEY", 0x9150),
    ("set-security-domain", "SR_SET_SECURITY_DOMAIN", 0x9082),
    ("make-backup", "CN_BACKUP_BEGIN", 0x9083),
    ("restore-backup", "CN_RESTORE_BEGIN", 0x9084),
];
/// The number for an unknown command, from a newer HSM.
const OTHER: u32 = 0x9fff;

/// Whether a command is in the management log.
#[must_use]
pub fn is_management(command: &str) -> bool {
    !NOT_MANAGEMENT.contains(&command)
}

/// The names of all commands, but for the `server-…` events of a server's supervisor.
pub fn command_names() -> impl Iterator<Item = &'static str> {
    TABLE.iter().map(|(command, ..)| *command).chain(NOT_MANAGEMENT)
}

impl Opcode {
    /// Looks up a command by its name in the audit log.
    #[must_use]
    pub fn of(command: &str) -> Self {
        match TABLE.iter().find(|(known, ..)| *known == command) {
            Some((_, name, number)) => Self::new(name, *number),
            None => {
                let name = format!("SR_{}", command.to_ascii_uppercase().replace('-', "_"));
                Self { name, number: OTHER }
            }
        }
    }

    pub(crate) fn new(name: &str, number: u32) -> Self {
        Self { name: name.to_owned(), number }
    }
}
