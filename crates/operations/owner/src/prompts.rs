//! What the owner's commands ask of the person or script that runs them.

use std::path::Path;

use strongroom_crypto::SecretBytes;
use strongroom_provisioner::Result;
use strongroom_provisioner::directory::ServerLocation;
use strongroom_provisioner::driver::server_protocol::ClaimToken;

/// A secret that the owner chooses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OwnerSecret {
    /// The recovery kit's.
    Passphrase,
    /// For a copy: that of the original's kit.
    OriginalPassphrase,
    /// That of `admin`.
    AdminPassword,
    /// That of `crypto_user`.
    UserPassword,
}

/// The source of secrets and confirmations. A command asks only for what it needs.
pub trait OwnerPrompts {
    /// A secret, the same on each call. One that `is_new` is checked against the rules, and typed twice.
    fn secret(&self, secret: OwnerSecret, is_new: bool) -> Result<SecretBytes>;

    /// The file that the owner has named for a secret.
    fn secret_file(&self, secret: OwnerSecret) -> Option<&Path>;

    /// Whether the owner has given the fingerprints that new servers must have.
    fn has_fingerprints(&self) -> bool;

    /// The tokens to try on a server.
    fn tokens(&self, server: &ServerLocation) -> Result<Vec<ClaimToken>>;

    /// Fails unless the owner knows this fingerprint to be that server's.
    fn confirm_fingerprint(&self, server: &ServerLocation, fingerprint: &str) -> Result;

    /// Fails unless the owner says yes.
    fn confirm(&self, question: &str) -> Result;
}
