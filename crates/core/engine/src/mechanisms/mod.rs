//! Cryptographic operations with keys.

mod bip32;
pub(crate) mod derive;
pub(crate) mod encapsulation;
pub(crate) mod operations;
pub(crate) mod parameters;
mod salted;
pub(crate) mod sign_recover;
pub(crate) mod wrapping;
