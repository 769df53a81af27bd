//! What the engine needs from its process in order to serve clients. A witness has none of it.
//!
//! [`engine_host`], [`engine_keys`] and [`failed_logins`] implement the engine's traits. [`audit`] keeps the audit log,
//! [`ownership`] handles the owner's certificates, and [`client_tls`] issues the certificate that clients see.

pub(crate) mod audit;
pub(crate) mod client_tls;
pub(crate) mod engine_host;
pub(crate) mod engine_keys;
pub(crate) mod failed_logins;
pub(crate) mod ownership;
#[cfg(test)]
pub(crate) mod testing;

use strongroom_store::RootSecrets;
use strongroom_vault::{Command, Entry, Outcome, Replicator};

use crate::Error;
use crate::certificates::P256Key;

/// Proposes one of the HSM's own entries.
///
/// # Errors
/// If it was not committed, or refused.
pub(crate) fn propose(replicator: &dyn Replicator, command: Command) -> Result<Outcome, Error> {
    Ok(replicator.propose(Entry::of_system(command))?.result?)
}

/// The cluster's signing key of a generation.
///
/// # Errors
/// If this HSM has none, or not that one.
pub(crate) fn cluster_key(secrets: &RootSecrets, generation: u64) -> Result<P256Key, Error> {
    let cluster = secrets.cluster()?;
    let key = cluster.cluster_key(generation).ok_or(Error::Generation(generation))?;
    Ok(P256Key::from_pkcs8("cluster signing key", key)?)
}
