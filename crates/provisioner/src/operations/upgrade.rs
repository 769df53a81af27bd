//! Restarts a cluster's HSMs one by one with the installed program, so that applications notice nothing.

use std::thread;
use std::time::{Duration, Instant};

use crate::directory::{ClusterDescription, HsmDescription, Region};
use crate::driver::supervisor;
use crate::reconcile::members;
use crate::{Error, Progress, Result, driver};

/// The time for HSMs to report their new software's level.
const TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Restarts each HSM when all others are well; the leader last, so that it hands over once.
pub fn rolling_restart(
    region: &Region,
    description: &ClusterDescription,
    hsms: &[HsmDescription],
    progress: &Progress,
) -> Result {
    let wait_until_ready = |progress: &Progress| {
        members::wait_until_ready(region, &description.cluster_id, hsms, progress)
    };
    wait_until_ready(progress)?;
    let (_, status) = members::connect_to_leader(region, hsms)?;
    let leads = |hsm: &&HsmDescription| hsm.hsm_id == status.leader;
    let following = hsms.iter().filter(|hsm| !leads(hsm));
    for hsm in following.chain(hsms.iter().filter(leads)) {
        let before = driver::status(region, hsm)?;
        let driver = driver::of(region, hsm);
        driver.stop()?;
        let start = || driver.start(description, false);
        // The control plane may have been as quick: then the second look finds it running.
        let started = start().or_else(|_| start());
        // If only the control plane has the passphrase, it restarts the HSM.
        if supervisor::check_seal(&description.seal).is_ok() {
            started?;
        }
        let deadline = Instant::now() + TIMEOUT;
        while driver.has_exited() && Instant::now() < deadline {
            thread::sleep(POLL_INTERVAL);
        }
        wait_until_ready(progress)?;
        let after = driver::status(region, hsm)?;
        let (old, new) = (before.release(), after.release());
        progress.step(format_args!("{} restarted, version {new} (was {old})", hsm.hsm_id));
    }
    Ok(())
}

/// Says whether the cluster's log could use this version's new features; with `raise`, it does.
pub fn raise_level(
    region: &Region,
    hsms: &[HsmDescription],
    raise: bool,
    progress: &Progress,
) -> Result {
    let with_keys: Vec<_> = hsms.iter().filter(|hsm| !hsm.witness).cloned().collect();
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let statuses = driver::statuses(region, &with_keys);
        let statuses = statuses.into_iter().collect::<Result<Vec<_>, _>>()?;
        let level = statuses.iter().map(|status| status.level).max().unwrap_or_default();
        let known = statuses.iter().map(|status| status.level_known).min().unwrap_or_default();
        if known <= level {
            progress.step(format_args!(
                "the log is at level {level}, the highest that all HSMs support"
            ));
            return Ok(());
        }
        if !raise {
            progress.step(format_args!(
                "the log stays at level {level}, so that you can still downgrade; `strongroom \
             upgrade --raise{}` raises it to level {known}",
                region.dir_option()
            ));
            return Ok(());
        }
        let (mut leader, _) = members::connect_to_leader(region, &with_keys)?;
        leader.raise_level()?;
        if Instant::now() > deadline {
            let problem = format!("the HSMs have not agreed on level {known}");
            return Err(Error::Program { program: "the upgrade", problem });
        }
        thread::sleep(POLL_INTERVAL);
    }
}
