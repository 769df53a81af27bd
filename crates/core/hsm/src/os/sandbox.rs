//! Hardens and confines the process. It may use only its data folder, open no new TCP port, and connect only to other HSMs'
//! port 2225.
//!
//! Landlock, from kernel 5.13 on, and for the network from 6.7. Best effort: without kernel support the HSM logs that
//! and goes on. It binds the calling thread and those that it starts later, so it comes before the first thread.

use std::path::Path;

use landlock::{
    ABI, Access, AccessFs, AccessNet, CompatLevel, Compatible, NetPort, Ruleset, RulesetAttr,
    RulesetCreatedAttr, RulesetError, RulesetStatus, path_beneath_rules,
};
use rustix::fs::Mode;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit, umask};
use strongroom_crypto::memory;

use crate::Error;

/// The paths that SQLite, the C library, `status` and `reports` read outside the folder.
const READABLE: [&str; 4] = ["/dev/urandom", "/dev/null", "/proc/self/statm", "/proc/self/stat"];
/// Descriptors for the connections of [`strongroom_wire::limits::CONNECTIONS_MAX`], the store's,
/// and some.
const DESCRIPTORS: u64 = 4096;

/// Sets the umask and the limits of descriptors and allocator, forbids core dumps, and keeps panic messages out of the log.
pub(crate) fn harden() -> Result<(), Error> {
    umask(Mode::from_raw_mode(0o077));
    memory::harden_process().map_err(Error::io("cannot harden the process"))?;
    raise_descriptor_limit(DESCRIPTORS);
    memory::limit_retained_heap();
    super::panics::record_panics();
    Ok(())
}

/// Lets this process open `wanted` descriptors, or as many as its hard limit allows. The usual soft limit is 1,024.
pub fn raise_descriptor_limit(wanted: u64) {
    let limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.map_or(wanted, |maximum| maximum.min(wanted));
    if limit.current.is_some_and(|current| current < wanted) {
        // Below its maximum the limit can always be raised; if not, fewer connections fit.
        let _ =
            setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum: limit.maximum });
    }
}

/// Confines this thread and its children to `folders`, to reading `watched`, and to connections to
/// `peer_port`.
pub(crate) fn confine(folders: &[&Path], watched: Option<&Path>, peer_port: Option<u16>) {
    match restrict(folders, watched, peer_port) {
        Ok(RulesetStatus::FullyEnforced) => {
            tracing::debug!("Landlock confines the process to its data directory")
        }
        Ok(RulesetStatus::PartiallyEnforced) => {
            tracing::debug!(
                "this kernel's Landlock only partly confines the process to its data directory"
            );
        }
        Ok(RulesetStatus::NotEnforced) => {
            tracing::info!(
                "this kernel has no Landlock: the process is not confined to its data directory"
            );
        }
        Err(e) => tracing::warn!("cannot confine the process to its data directory: {e}"),
    }
}

fn restrict(
    folders: &[&Path],
    watched: Option<&Path>,
    peer_port: Option<u16>,
) -> Result<RulesetStatus, RulesetError> {
    const ABI: ABI = ABI::V5;
    let status = Ruleset::default()
        .set_compatibility(CompatLevel::BestEffort)
        .handle_access(AccessFs::from_all(ABI))?
        .handle_access(AccessNet::from_all(ABI))?
        .create()?
        .add_rules(path_beneath_rules(folders, AccessFs::from_all(ABI)))?
        .add_rules(path_beneath_rules(READABLE, AccessFs::from_read(ABI)))?
        .add_rules(path_beneath_rules(watched, AccessFs::from_read(ABI)))?
        .add_rules(peer_port.into_iter().flat_map(|port| {
            // Port 0 is any that the system chooses: calls leave from the HSM's own address.
            [NetPort::new(port, AccessNet::ConnectTcp), NetPort::new(0, AccessNet::BindTcp)]
                .map(Ok::<_, RulesetError>)
        }))?
        .restrict_self()?;
    Ok(status.ruleset)
}
