//! `strongroom upgrade`: restarts a region's services and HSMs with the installed program.

use std::fs::{File, TryLockError};

use strongroom_provisioner::directory::GatewayKind;
use strongroom_provisioner::directory::Region;
use strongroom_provisioner::driver::supervisor;
use strongroom_provisioner::operations::upgrade::{raise_level, rolling_restart};
use strongroom_provisioner::{Error, Progress, Result, bail, driver, usage};
use strongroom_wire::admin::{HsmState, StatusReply};

use crate::{control, gateway};

/// Restarts the region's control plane, if `up` has started it, and all HSMs, those of the control plane's clusters
/// too; with `raise`, their logs then use this version's new features.
///
/// # Errors
/// If there are none, or one does not come back: the others go on as they were.
pub fn run(region: &Region, raise: bool, progress: &Progress) -> Result {
    let own = region.find()?.map(|description| (region.clone(), description));
    let clusters: Vec<_> = own.iter().cloned().chain(region.api_clusters()?).collect();
    if clusters.is_empty() {
        return Err(Error::NoRegion(region.dir().to_owned()));
    }
    let _one_at_a_time = lock(region)?;
    // The HSMs are upgraded even if an API does not come back.
    let mut failures = Vec::new();
    if let Some((_, description)) = &own {
        supervisor::check_seal(&description.seal)?;
        if control::stop(region)? {
            failures.extend(control::start(region, description, false, progress).err());
        }
        for kind in gateway::stop(region)? {
            let started = match kind {
                GatewayKind::Kms => gateway::kms::start(region, description, None, false, progress),
                GatewayKind::Kmip => {
                    gateway::kmip::start(region, description, None, false, progress)
                }
            };
            failures.extend(started.err());
        }
    }
    for (cluster, description) in &clusters {
        progress.line(&description.cluster_id);
        let hsms = description.staying();
        let statuses = driver::statuses(cluster, &hsms);
        if description.has_servers() {
            // A restart beside a server that is down could cost the majority.
            let failures = driver::failure_lines(&statuses);
            if !failures.is_empty() {
                bail!(
                    "no server was restarted, because all must respond first. `strongroom status{}` names the \
                     cure{failures}",
                    cluster.dir_option()
                );
            }
            let is_waiting = |status: &&StatusReply| status.state() == HsmState::Waiting;
            if let Some(waiting) = statuses.iter().flatten().find(is_waiting) {
                bail!(
                    "no server was restarted, because {} is yet to join. `strongroom status{}` names the cure",
                    description.hsm(&waiting.hsm_id)?.name(),
                    cluster.dir_option()
                );
            }
        } else if statuses.iter().all(Result::is_err) {
            progress.step("none of its HSMs is running: the next start will use this program");
            continue;
        }
        rolling_restart(cluster, description, &hsms, progress)?;
        raise_level(cluster, &hsms, raise, progress)?;
    }
    Error::if_any(failures.iter().map(Error::to_string).collect())
}

/// Raises the level of the directory's own cluster, whose HSMs something else has restarted with the new version.
///
/// # Errors
/// If there is no cluster, or an HSM does not respond.
pub fn raise_without_restart(region: &Region, progress: &Progress) -> Result {
    raise_level(region, &region.description()?.staying(), true, progress)
}

/// Takes the lock that marks a running upgrade.
///
/// # Errors
/// If another upgrade is running.
fn lock(region: &Region) -> Result<File> {
    let path = region.dir().join("upgrade.lock");
    let file = File::create(&path).map_err(Error::file(&path))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => {
            Err(usage!("another `strongroom upgrade` is already running in this region"))
        }
        Err(TryLockError::Error(e)) => Err(Error::file(&path)(e)),
    }
}

/// Whether an upgrade is under way: HSMs that are gone come back.
pub fn is_in_progress(region: &Region) -> bool {
    lock(region).is_err()
}
