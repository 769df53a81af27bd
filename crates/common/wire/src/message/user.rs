//! Users, the HSM itself, and the token of personality `token`.

use prost::Message;

use super::{Operation, Role, SignerKey, secret_messages};
use crate::limits::USER_NAME_CHARS_MAX;

/// "User name: ≤ 31 characters, only special character `_`" (CloudHSM's quotas).
///
/// # Errors
/// The rule, in words.
pub fn check_user_name(name: &str) -> Result<(), String> {
    let is_valid = (1..=USER_NAME_CHARS_MAX).contains(&name.len())
        && name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_');
    is_valid.then_some(()).ok_or_else(|| {
        format!("the user name must be 1 to {USER_NAME_CHARS_MAX} letters, digits or underscores")
    })
}

/// Why a remembered login is refused an operation that changes its user's credentials.
pub const REMEMBERED_LOGIN_REFUSAL: &str = "a remembered login can't change its user's password, MFA or signing key: use `login` in \
    `cloudhsm-cli interactive`, or set CLOUDHSM_ROLE and CLOUDHSM_PIN";

impl Operation {
    /// Whether it changes the password, MFA or signing key of the user who sends it.
    #[must_use]
    pub fn changes_credentials_of(&self, sender: &str) -> bool {
        match self {
            Self::ChangePassword(it) => it.user.eq_ignore_ascii_case(sender),
            Self::RotatePassword(it) => it.user.eq_ignore_ascii_case(sender),
            Self::ChangeMfa(_) | Self::RegisterQuorumKey(_) => true,
            _ => false,
        }
    }
}

/// Asks for the HSM's description.
#[derive(PartialEq, Message)]
pub struct HsmInfo {}

/// Answer to [`HsmInfo`].
#[derive(PartialEq, Message)]
pub struct HsmInfoReply {
    /// The manufacturer.
    #[prost(string, tag = "1")]
    pub vendor: String,
    /// Model.
    #[prost(string, tag = "2")]
    pub model: String,
    /// Serial number: the HSM's id.
    #[prost(string, tag = "3")]
    pub serial_number: String,
    /// Software version, major.
    #[prost(uint32, tag = "4")]
    pub version_major: u32,
    /// Software version, minor.
    #[prost(uint32, tag = "5")]
    pub version_minor: u32,
    /// Software version, build.
    #[prost(uint32, tag = "6")]
    pub version_build: u32,
    /// Whether FIPS mode's rules hold.
    #[prost(bool, tag = "7")]
    pub fips_mode: bool,
}

/// All users.
#[derive(PartialEq, Message)]
pub struct ListUsers {}

/// One user.
#[derive(PartialEq, Message)]
pub struct UserReply {
    /// Name.
    #[prost(string, tag = "1")]
    pub user: String,
    /// Role.
    #[prost(enumeration = "Role", tag = "2")]
    pub role: i32,
    /// Whether too many logins failed.
    #[prost(bool, tag = "3")]
    pub locked: bool,
    /// The user's number.
    #[prost(uint32, tag = "4")]
    pub id: u32,
    /// Failed logins since the last good one.
    #[prost(uint32, tag = "5")]
    pub failures: u32,
    /// Whether logins need a signature as well as the password.
    #[prost(bool, tag = "6")]
    pub mfa: bool,
    /// Whether a key for approvals is registered.
    #[prost(bool, tag = "7")]
    pub quorum: bool,
    /// When the previous password expires, in milliseconds since 1970; 0 if none is valid.
    #[prost(uint64, tag = "8")]
    pub previous_password_until_ms: u64,
    /// Whether an admin has deleted the password.
    #[prost(bool, tag = "9")]
    pub password_disabled: bool,
    /// See [`SetUserCap`].
    #[prost(uint32, optional, tag = "20")]
    pub cap_percent: Option<u32>,
}

/// Answer to [`ListUsers`].
#[derive(PartialEq, Message)]
pub struct UsersReply {
    /// By number.
    #[prost(message, repeated, tag = "1")]
    pub users: Vec<UserReply>,
}

/// A new user.
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub struct CreateUser {
    /// Name.
    #[prost(string, tag = "1")]
    pub user: String,
    /// Role.
    #[prost(enumeration = "Role", tag = "2")]
    pub role: i32,
    /// Password; wiped when dropped.
    #[prost(bytes = "vec", tag = "3")]
    pub password: Vec<u8>,
    /// An MFA key that applies from the user's first login.
    #[prost(message, optional, tag = "4")]
    pub key: Option<SignerKey>,
    /// In place of `key`: the user's key for approvals, SubjectPublicKeyInfo, DER. It needs cluster level 5.
    #[prost(bytes = "vec", tag = "5")]
    pub signing_key: Vec<u8>,
    /// In place of `password`: the key with which an application logs in, SubjectPublicKeyInfo, DER. It needs cluster
    /// level 5.
    #[prost(bytes = "vec", tag = "16")]
    pub login_key: Vec<u8>,
    /// With `login_key`: SHA-256 of `ID:SECRET`, for an access key with which the application gets one KMS key.
    #[prost(bytes = "vec", tag = "17")]
    pub kms_access_hash: Vec<u8>,
}

/// Remove a user.
#[derive(PartialEq, Message)]
pub struct DeleteUser {
    /// Name.
    #[prost(string, tag = "1")]
    pub user: String,
    /// Role.
    #[prost(enumeration = "Role", tag = "2")]
    pub role: i32,
}

/// Changes your password. An admin can change another user's.
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub struct ChangePassword {
    /// Name.
    #[prost(string, tag = "1")]
    pub user: String,
    /// Role.
    #[prost(enumeration = "Role", tag = "2")]
    pub role: i32,
    /// The new password; wiped when dropped.
    #[prost(bytes = "vec", tag = "3")]
    pub password: Vec<u8>,
    /// The old password, checked if given (C_SetPIN gives it); wiped when dropped.
    #[prost(bytes = "vec", optional, tag = "4")]
    pub old_password: Option<Vec<u8>>,
    /// Removes the second factor.
    #[prost(bool, tag = "5")]
    pub deregister_mfa: bool,
    /// Removes the key for approvals.
    #[prost(bool, tag = "6")]
    pub deregister_quorum: bool,
}

/// As [`ChangePassword`], but the user's logins go on, and the present password stays valid for a while. It needs cluster
/// level 2.
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub struct RotatePassword {
    /// Name.
    #[prost(string, tag = "1")]
    pub user: String,
    /// Role.
    #[prost(enumeration = "Role", tag = "2")]
    pub role: i32,
    /// The new password; wiped when dropped. If it is the present one, only the previous password's time changes.
    #[prost(bytes = "vec", tag = "3")]
    pub password: Vec<u8>,
    /// How long the replaced password opens logins: 0 seconds to 90 days.
    #[prost(uint64, tag = "4")]
    pub keep_previous_seconds: u64,
}

/// The first admin's password: `admin` becomes an admin, the cluster active.
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub struct ActivateCluster {
    /// The password; wiped when dropped.
    #[prost(bytes = "vec", tag = "1")]
    pub password: Vec<u8>,
}

/// C_InitToken: destroys all objects and users, sets SO PIN and label.
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub struct InitToken {
    /// The SO's PIN: the present one if the token is initialised, else the new one. Wiped.
    #[prost(bytes = "vec", tag = "1")]
    pub so_pin: Vec<u8>,
    /// The token's label, 32 bytes, blank-padded.
    #[prost(bytes = "vec", tag = "2")]
    pub label: Vec<u8>,
}

/// C_InitPIN: the SO sets the user's PIN.
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub struct InitPin {
    /// The PIN; wiped when dropped.
    #[prost(bytes = "vec", tag = "1")]
    pub pin: Vec<u8>,
}

/// Asks for the data of C_GetTokenInfo.
#[derive(PartialEq, Message)]
pub struct TokenInfo {}

/// Answer to [`TokenInfo`].
#[derive(PartialEq, Message)]
pub struct TokenInfoReply {
    /// 32 bytes, blank-padded.
    #[prost(bytes = "vec", tag = "1")]
    pub label: Vec<u8>,
    /// Whether the token is initialised.
    #[prost(bool, tag = "2")]
    pub initialized: bool,
    /// Whether the user's PIN is set.
    #[prost(bool, tag = "3")]
    pub user_pin_set: bool,
    /// Whether the user is locked.
    #[prost(bool, tag = "4")]
    pub user_locked: bool,
    /// Failed logins of the user.
    #[prost(uint32, tag = "5")]
    pub user_failures: u32,
    /// Whether the SO is locked.
    #[prost(bool, tag = "6")]
    pub so_locked: bool,
    /// Failed logins of the SO.
    #[prost(uint32, tag = "7")]
    pub so_failures: u32,
    /// The serial number: 16 characters at most.
    #[prost(string, tag = "8")]
    pub serial_number: String,
}

/// In personality `softhsm2`: [`TokenInfo`] for tokens of the same directory, without a connection to each.
#[derive(PartialEq, Message)]
pub struct DescribeTokens {
    /// Their subdirectories.
    #[prost(string, repeated, tag = "1")]
    pub names: Vec<String>,
}

/// Answer to [`DescribeTokens`].
#[derive(PartialEq, Message)]
pub struct DescribedTokens {
    /// One for each name. A token that is missing or unusable is not `initialized`.
    #[prost(message, repeated, tag = "1")]
    pub tokens: Vec<TokenInfoReply>,
}

secret_messages! {
    CreateUser: password;
    ChangePassword: password, old_password;
    RotatePassword: password;
    ActivateCluster: password;
    InitToken: so_pin;
    InitPin: pin;
}

/// Caps a crypto user's part of each shared resource. What the user holds already stays.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SetUserCap {
    /// The user's name.
    #[prost(string, tag = "1")]
    pub user: String,
    /// 1 to 100; 100 removes the cap.
    #[prost(uint32, tag = "2")]
    pub percent: u32,
}
