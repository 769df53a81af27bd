//! Users, their passwords' verifiers and their logins.

use zeroize::{Zeroize, ZeroizeOnDrop};

use crate::{LoginId, UserId};

/// A user's role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// `admin` before activation.
    UnactivatedAdmin = 1,
    /// Manages users (CloudHSM's CO, a token's SO).
    Admin = 2,
    /// Owns and uses keys (CloudHSM's CU, a token's user).
    CryptoUser = 3,
    /// The service's own (CloudHSM's AU).
    ApplianceUser = 4,
}

/// A password's memory-hard hash with its salt and parameters, as a PHC string. It allows offline guessing: never
/// logged, wiped on drop, compared by the engine.
#[derive(Clone, PartialEq, Eq, Zeroize, ZeroizeOnDrop)]
pub struct PasswordVerifier(pub Vec<u8>);

impl std::fmt::Debug for PasswordVerifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PasswordVerifier(..)")
    }
}

/// A user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// The user's number, never used again after the user is deleted.
    pub id: UserId,
    /// Lower case; unique over all roles.
    pub name: String,
    /// Role.
    pub role: Role,
    /// `None` until a password is set (the unactivated admin, the appliance user).
    pub verifier: Option<PasswordVerifier>,
    /// Logins charged and not refunded since the last good one.
    pub failures: u32,
    /// Rises when the password, the role, the lock or the second factor changes: older tickets end.
    pub epoch: u64,
    /// The user's registered key.
    pub signer: Option<Signer>,
}

impl User {
    /// Whether too many failed logins have locked the user.
    #[must_use]
    pub fn is_locked(&self) -> bool {
        self.failures >= crate::limits::LOGIN_FAILURES_MAX
    }

    /// Whether a login needs a signature beside the password.
    #[must_use]
    pub fn has_mfa(&self) -> bool {
        self.signer.as_ref().is_some_and(|signer| signer.mfa)
    }

    /// The key by which the user approves.
    #[must_use]
    pub fn approver(&self) -> Option<&[u8]> {
        self.signer.as_ref().filter(|signer| signer.quorum).map(|signer| &*signer.public_key)
    }
}

/// A user's registered key. One key serves both purposes, as in CloudHSM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signer {
    /// RSA-2048, SubjectPublicKeyInfo, DER.
    pub public_key: Vec<u8>,
    /// Logins need its signature.
    pub mfa: bool,
    /// Whether the key can approve.
    pub quorum: bool,
}

/// An open login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// Its number.
    pub id: LoginId,
    /// The user.
    pub user: UserId,
    /// The user's epoch when it began: the login ends when the user's is higher.
    pub epoch: u64,
    /// The client's Ed25519 public key, which proves the login on each connection. It is here too, so that a removed
    /// HSM can't forge a login with its old ticket key.
    pub client_key: [u8; 32],
    /// When an HSM last said that its client is there, in applied time.
    pub seen_ms: u64,
}
