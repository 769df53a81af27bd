//! Quorum requests: an operation waits in the state until its approvers have signed it (from level 4 on).
//!
//! The engine describes the operation in a *statement*, which the vault keeps without reading it, and hashes the
//! operation's arguments. Approvers sign [`signed_message`]. The requester then sends the operation again, and the engine
//! proposes it as [`Command::Requested`](crate::Command::Requested) with the hash of what came this time.
//! `docs/spec/requests.md` has the format.

use std::collections::BTreeSet;

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, ED25519, RSA_PSS_2048_8192_SHA256,
    UnparsedPublicKey, VerificationAlgorithm,
};

use crate::access::NamedApprovers;
use crate::effects::ApprovedEffects;
use crate::quorum::{Service, is_signer_key};
use crate::{Handle, PasswordVerifier, UserId};

/// One quorum that an operation needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct QuorumScope {
    /// Its service.
    pub service: Service,
    /// The key, for a key service; otherwise 0.
    pub key: Handle,
}

impl QuorumScope {
    /// A quorum of the admins.
    pub fn of_admins(service: Service) -> Self {
        Self { service, key: Handle(0) }
    }
}

/// What a request is bound to. It never changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestTerms {
    /// The bytes that approvers read.
    pub statement: Vec<u8>,
    /// The salt of `arguments_hash`.
    pub salt: [u8; 16],
    /// Of the operation and its arguments, without a password.
    pub arguments_hash: [u8; 32],
    /// Of the password that the operation sets. Approvers never get it.
    pub password: Option<PasswordVerifier>,
    /// The quorums that must all approve.
    pub scopes: BTreeSet<QuorumScope>,
    /// The approvers who can't deny it: see [`State::users_removed_by`](crate::State::users_removed_by).
    pub removed_users: BTreeSet<UserId>,
    /// The wall time from which it is void.
    pub expires_ms: u64,
    /// What the operation must still do when it runs; `None` if it was filed below level 5.
    pub effects: Option<ApprovedEffects>,
}

/// A request that has not run yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumRequest {
    /// Its number.
    pub id: u32,
    /// The only user who can run it.
    pub requester: UserId,
    /// What it is bound to.
    pub terms: RequestTerms,
    /// The public keys that have signed it. Whose votes they are is decided when it runs.
    pub signed_by: BTreeSet<Vec<u8>>,
    /// The name of the approver who has denied it. It stays until it expires, so that its requester learns that.
    pub denied_by: Option<String>,
}

/// A command about requests, or about who approves them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestCommand {
    /// Files a request of the user who is logged in.
    File(RequestTerms),
    /// Adds an approver's signature. The requester or any approver may deliver it.
    Approve {
        /// The request.
        id: u32,
        /// The approver's key: SubjectPublicKeyInfo, DER.
        public_key: Vec<u8>,
        /// Over [`signed_message`].
        signature: Vec<u8>,
    },
    /// Denies a request for good (any of its approvers).
    Deny(u32),
    /// The same with a signature, which shows whose denial it is (from level 5 on).
    DenySigned {
        /// The request.
        id: u32,
        /// The approver's key.
        public_key: Vec<u8>,
        /// Over [`denial_message`].
        signature: Vec<u8>,
    },
    /// Unlocks an admin; the proposer has checked the signature of that admin's key (`System`, from level 5 on).
    UnlockByKey(AdminKey),
    /// Replaces an admin's keys; the proposer has checked the owner's signature and the password (`System`, from level 5 on).
    ReplaceKey(AdminKey),
    /// Removes a request (its requester).
    Cancel(u32),
    /// Removes a request that has expired (`System`).
    Expire(u32),
    /// Turns quorum tokens off, or on again (an admin).
    SetEnforcement(bool),
    /// Names the approvers of all versions of a key (its owner).
    SetApprovers {
        /// The newest version.
        key: Handle,
        /// Each with the key that it has registered.
        approvers: NamedApprovers,
    },
}

/// An admin, and a signing key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdminKey {
    /// The admin.
    pub user: UserId,
    /// The admin's epoch at the proposer's check. It rises, so that the command works once.
    pub epoch: u64,
    /// SubjectPublicKeyInfo, DER.
    pub public_key: Vec<u8>,
}

impl From<RequestCommand> for crate::Command {
    fn from(command: RequestCommand) -> Self {
        Self::Request(Box::new(command))
    }
}

/// The bytes that an approver's key signs. RSA keys use PSS, so that no signature of a token or of an MFA challenge,
/// which people make without seeing the message, is valid for a request.
pub fn signed_message(statement: &[u8]) -> Vec<u8> {
    [b"strongroom quorum request 1\0", digest(&SHA256, statement).as_ref()].concat()
}

/// The bytes that an approver's key signs to deny a request.
pub fn denial_message(statement: &[u8]) -> Vec<u8> {
    [b"strongroom quorum denial 1\0", digest(&SHA256, statement).as_ref()].concat()
}

/// The bytes that a user's present key signs for its successor, whose proof is of `approval_data`.
pub fn endorsed_message(approval_data: &[u8], public_key: &[u8]) -> Vec<u8> {
    [b"strongroom signing key 1\0", digest(&SHA256, public_key).as_ref(), approval_data].concat()
}

/// The bytes that a locked admin's key signs.
pub fn unlock_message(challenge: &[u8]) -> Vec<u8> {
    [b"strongroom unlock by key 1\0", challenge].concat()
}

/// Whether `signature` is this key's over `message`, by the scheme of requests.
pub fn is_signed(public_key: &[u8], message: &[u8], signature: &[u8]) -> bool {
    let rsa = || is_signer_key(public_key).then_some((&RSA_PSS_2048_8192_SHA256 as _, public_key));
    curve_point(public_key).or_else(rsa).is_some_and(|(algorithm, key)| {
        UnparsedPublicKey::new(algorithm, key).verify(message, signature).is_ok()
    })
}

/// Whether a SubjectPublicKeyInfo is of P-256, P-384 or Ed25519.
pub fn is_curve_key(public_key: &[u8]) -> bool {
    curve_point(public_key).is_some()
}

/// Each key has one accepted encoding, so that equal keys have equal bytes.
fn curve_point(public_key: &[u8]) -> Option<(&'static dyn VerificationAlgorithm, &[u8])> {
    const P256: &[u8] =
        b"\x30\x59\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x03\x42\x00";
    const P384: &[u8] = b"\x30\x76\x30\x10\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x05\x2b\x81\x04\x00\x22\x03\x62\x00";
    const EDWARDS: &[u8] = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00";
    let point = |header: &[u8], bytes: usize| {
        public_key.strip_prefix(header).filter(|point| point.len() == bytes)
    };
    match (point(P256, 65), point(P384, 97), point(EDWARDS, 32)) {
        (Some(point @ [4, ..]), ..) => Some((&ECDSA_P256_SHA256_FIXED, point)),
        (_, Some(point @ [4, ..]), _) => Some((&ECDSA_P384_SHA384_FIXED, point)),
        (.., Some(point)) => Some((&ED25519, point)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::encoding::AsDer;
    use aws_lc_rs::rand::SystemRandom;
    use aws_lc_rs::signature::{
        ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED_SIGNING, EcdsaKeyPair,
        KeyPair as _,
    };

    use super::*;

    #[test]
    fn p256_and_p384_keys_sign_requests() {
        for algorithm in [&ECDSA_P256_SHA256_FIXED_SIGNING, &ECDSA_P384_SHA384_FIXED_SIGNING] {
            let key = EcdsaKeyPair::generate(algorithm).expect("a key");
            let public_key = key.public_key().as_der().expect("DER");
            let signature = key.sign(&SystemRandom::new(), b"message").expect("signed");
            assert!(is_signed(public_key.as_ref(), b"message", signature.as_ref()));
            assert!(!is_signed(public_key.as_ref(), b"another", signature.as_ref()));
        }
    }
}
