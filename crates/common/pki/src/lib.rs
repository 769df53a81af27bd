//! Certificates as both sides of a connection read and check them, and the forms of keys and signatures
//! that several programs share.
//!
//! In: a certificate in DER, as its owner or a peer gives it. Out: a [`Certificate`] with what the
//! checks need, whether an issuer's key signed it with an allowed algorithm, and the name of an HSM
//! in it. [`chain`] is the one verifier of chains; the client and the HSM hand it to
//! [`tls::TlsVerifier`]. Also here: [`KeyReference`], a private
//! key file that names a key in the HSM, the owner's [`ClusterClaims`], and the two forms of an ECDSA signature.
//!
//! It must never panic on any input, and never check a signature over anything but the bytes that
//! came in.

#![forbid(unsafe_code)]

pub mod calendar;
mod certificate;
pub mod chain;
mod cluster_claims;
mod ecdsa;
mod hsm_name;
pub mod reference;
mod request;
mod signature;
mod signed_content;
pub mod tls;

pub use certificate::{Certificate, MalformedCertificate, ValidityError};
pub use cluster_claims::ClusterClaims;
pub use der::Tag;
pub use der::asn1::ObjectIdentifier;
pub use ecdsa::{ecdsa_from_der, ecdsa_to_der};
pub use hsm_name::HsmName;
pub use reference::KeyReference;
pub use request::{CertificateRequest, NamePart, name_parts};
pub use signature::{
    ALLOWED, SignatureError, check_key, is_compressed, p256_point, p384_point, rsa_numbers,
    verify_message,
};
pub use signed_content::{AuthenticodeContent, ContentDigest, SignedContent};
