//! Key attestation: evidence in the form of draft-ietf-rats-pkix-key-attestation-08.
//!
//! An HSM collects [`KeyClaims`] and signs them. [`verify`] checks the result with the owner's certificate alone. The
//! draft has no assigned object identifiers yet, so this crate uses those of its samples.

#![forbid(unsafe_code)]

mod claims;
mod evidence;

pub use claims::{Claim, KeyCapability, KeyClaims};
pub use evidence::{ATTESTATION_KEY_USAGE, EvidenceError, PEM_LABEL, assemble, verify};

/// Every statement says this, under its signature.
pub const NOTICE: &str = "This evidence comes from software, not certified hardware: root on an HSM's machine can read keys and forge \
 evidence. Publicly trusted code-signing certificates need certified hardware.";
