//! What the owner's commands ask of the person or script that runs them.

use std::path::{Path, PathBuf};

use strongroom_crypto::SecretBytes;
use strongroom_description::ServerLocation;
use strongroom_kit::KitHolders;
use strongroom_protocols::server::ClaimToken;
use strongroom_provisioner::Result;

/// A secret that the owner chooses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OwnerSecret {
    /// The recovery kit's.
    Passphrase,
    /// For a command that makes a kit from another: that of the other.
    OriginalPassphrase,
    /// That of `admin`.
    AdminPassword,
    /// That of `crypto_user`.
    UserPassword,
}

/// A holder's file, and the file with its passphrase if there is one.
#[derive(Clone)]
pub struct ShareSource {
    /// The share.
    pub file: PathBuf,
    /// Without it, the holder is asked.
    pub passphrase_file: Option<PathBuf>,
}

/// The source of secrets and confirmations. A command asks only for what it needs.
pub trait OwnerPrompts {
    /// A secret, the same on each call. One that `is_new` is checked against the rules, and typed twice.
    fn secret(&self, secret: OwnerSecret, is_new: bool) -> Result<SecretBytes>;

    /// The file that the owner has named for a secret.
    fn secret_file(&self, secret: OwnerSecret) -> Option<&Path>;

    /// The shares that were named for the kit in `file`. `secret` says which of a command's two kits that is.
    fn shares(&self, secret: OwnerSecret, file: &Path) -> Vec<ShareSource>;

    /// Shows `state`, and asks for one more share's file; `None` if there is no more.
    fn another_share(&self, state: &str) -> Option<ShareSource>;

    /// The passphrase of a holder's share.
    fn share_passphrase(&self, holder: &str, share: &ShareSource) -> Result<SecretBytes>;

    /// The holders of a new kit. `original` has those of the kit that it is made from.
    fn new_holders(&self, original: &KitHolders) -> Result<KitHolders>;

    /// The passphrases of a new kit, the same on each call: one for each holder, or else one.
    fn new_passphrases(&self) -> Result<&[SecretBytes]>;

    /// Whether the owner has given the fingerprints that new servers must have.
    fn has_fingerprints(&self) -> bool;

    /// The tokens to try on a server.
    fn tokens(&self, server: &ServerLocation) -> Result<Vec<ClaimToken>>;

    /// Fails unless the owner knows this fingerprint to be that server's.
    fn confirm_fingerprint(&self, server: &ServerLocation, fingerprint: &str) -> Result;

    /// Fails unless the owner says yes.
    fn confirm(&self, question: &str) -> Result;

    /// The same on a terminal. A script goes on.
    fn confirm_on_terminal(&self, question: &str) -> Result;
}
