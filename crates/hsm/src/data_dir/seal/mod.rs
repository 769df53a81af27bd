//! Opens the seal that protects an HSM's secrets: a key file, a [`passphrase`], or another PKCS#11 [`token`].

pub(crate) mod passphrase;
pub(crate) mod token;
