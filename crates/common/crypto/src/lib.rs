//! Every mechanism of the HSM over its backend, the types that hold key material, and the one
//! table of mechanisms.
//!
//! In come keys (generated here, or parsed from their stored or wrapped form), a [`Mechanism`] of
//! the table with its [`Params`], and data; out go signatures, ciphertexts and secrets. Parsed
//! keys are immutable, `Send + Sync`, and made to be kept and used from many threads at once.
//!
//! It must never implement a primitive (aws-lc does, k256 signs for secp256k1, and RustCrypto has Curve448 and resumes MACs across
//! requests), decide who may use a key (the vault does), keep state between two calls, or do any I/O.
//!
//! This is the only crate of the HSM with `unsafe` code, and it is confined to `backend` (calls into
//! aws-lc), [`memory`] (locked pages) and [`descriptors`] (what started programs inherit).
//!
//! In reading order: [`mechanism`] and `params`; `key`; the operations `sign`, `cipher`, `wrap` and `derive`; `backend`;
//! `self_test`. [`symmetric`], [`sealing`] and [`shares`] protect the HSM's own data. [`key_file`] serves the importer.

#![deny(unsafe_code)]

mod agreement;
#[allow(unsafe_code)]
mod backend;
pub mod bip32;
mod cipher;
pub mod constant_time;
mod curve;
mod custom_curves;
mod derive;
#[allow(unsafe_code)]
pub mod descriptors;
pub mod ed25519;
mod error;
mod hash;
mod kdf;
mod key;
pub mod key_file;
mod known_answers;
mod mac;
pub mod mechanism;
#[allow(unsafe_code)]
pub mod memory;
pub mod module;
mod multipart_mac;
mod params;
mod pkcs1;
mod random;
mod scheme;
mod schemes;
mod schnorr;
pub mod sealing;
mod secret;
mod self_test;
pub mod shares;
mod sign;
pub mod symmetric;
mod wrap;

pub use agreement::AgreementKdf;
pub use cipher::{CcmTagLengths, decrypt, encrypt};
pub use curve::Curve;
pub use custom_curves::CustomCurve;
pub use derive::derive;
pub use error::Error;
pub use hash::{Hash, Hasher};
pub use kdf::{CounterKdf, Hkdf, NumberField, Prf, pbkdf2};
pub use key::{
    DomainParameters, EcPrivate, EcPublic, FiniteFieldKey, Key, KeyKind, KeyRange, RsaImport,
    RsaParts, RsaPrivate, RsaPublic, SchemePrivate, SchemePublic, SecretKey, bit_length,
    fixed_length, generate_ec, generate_rsa, generate_scheme, generate_secret,
};
pub use mac::{MAC_PART_BYTES, mac_check, mac_finish, mac_update};
pub use mechanism::{Mechanism, MechanismKind};
pub use params::Params;
pub use random::random;
pub use scheme::{Scheme, SlhDsaSet};
pub use schemes::{MlDsaMuHasher, decapsulate, encapsulate, ml_dsa_mu};
pub use schnorr::SCHNORR_SIGNATURE_BYTES;
pub use secret::SecretBytes;
pub use self_test::{broken, self_test, test_all_mechanisms};
pub use sign::{pss_salt_max, recover, sign, verify};
pub use wrap::{unwrap, wrap};
