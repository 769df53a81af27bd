//! Restarts a region's HSMs one by one with the installed program, so that applications notice nothing.

use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;
use strongroom_description::{ClusterDescription, HsmDescription};
use strongroom_planner::missing_for_majority;
use strongroom_wire::admin::StatusReply;

use crate::directory::{ClusterDir, RestartMarker, clusters};
use crate::driver::{DeploymentMode, supervisor};
use crate::reconcile::members;
use crate::{Error, Progress, Result, bail, driver};

/// The time for HSMs to report their new software's level, and for the leader to hear its members.
const TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The HSMs whose restart an earlier upgrade has not finished.
pub fn pending_restarts(
    cluster_dir: &ClusterDir,
    description: &ClusterDescription,
) -> Vec<HsmDescription> {
    let mut hsms = description.staying();
    hsms.retain(|hsm| RestartMarker::of(cluster_dir, &hsm.hsm_id).exists());
    hsms
}

/// Starts the [`pending_restarts`]. Their markers stay until [`rolling_restart`] reaches them, since an HSM that still
/// responds may be about to exit.
pub fn resume_restarts(
    cluster_dir: &ClusterDir,
    description: &ClusterDescription,
    progress: &Progress,
) -> Result {
    let pending = pending_restarts(cluster_dir, description);
    if pending.is_empty() {
        return Ok(());
    }
    pending
        .iter()
        .try_for_each(|hsm| start(cluster_dir, description, hsm))
        .and_then(|()| {
            members::wait_until_ready(
                cluster_dir,
                &description.cluster_id,
                &description.staying(),
                progress,
            )
        })
        .map_err(stopped("at the restart that was unfinished".into()))
}

/// Restarts each HSM when all others are well. The leader is last, so that it hands over once, unless it is one of the
/// [`pending_restarts`].
///
/// # Errors
/// Before a restart that would cost the majority, and at the first HSM that does not come back.
pub fn rolling_restart(
    cluster_dir: &ClusterDir,
    description: &ClusterDescription,
    hsms: &[HsmDescription],
    progress: &Progress,
) -> Result {
    let wait_until_ready =
        || members::wait_until_ready(cluster_dir, &description.cluster_id, hsms, progress);
    let begin = || {
        wait_until_ready()?;
        members::connect_to_leader(cluster_dir, hsms)
    };
    let (_, status) = begin().map_err(stopped("before its first restart".into()))?;
    let marker = |hsm: &HsmDescription| RestartMarker::of(cluster_dir, &hsm.hsm_id);
    let mut order: Vec<_> = hsms.iter().collect();
    // An unfinished restart comes first: no other HSM may stop while that one may be exiting.
    order.sort_by_cached_key(|hsm| (!marker(hsm).exists(), hsm.hsm_id == status.leader));
    for hsm in order {
        let prepare = || {
            supervisor::check_token_opens(cluster_dir, &description.seal, hsm)?;
            wait_until_dispensable(cluster_dir, hsms, hsm)?;
            driver::status(cluster_dir, hsm)
        };
        let id = &hsm.hsm_id;
        let before = prepare().map_err(stopped(format!("before restarting {id}")))?;
        let restart = || {
            driver::of(cluster_dir, hsm).stop()?;
            start(cluster_dir, description, hsm)?;
            wait_until_ready()
        };
        let restarted = match cluster_dir.deployment() {
            // The control plane starts its own HSMs, and knows which ones it has stopped on purpose.
            DeploymentMode::ControlPlane => restart(),
            _ => marker(hsm).hold_during(restart),
        };
        let after = restarted
            .and_then(|()| driver::status(cluster_dir, hsm))
            .map_err(stopped(format!("at the restart of {id}")))?;
        report_restart(&after, before.release(), progress);
    }
    Ok(())
}

/// Reports that the HSM of `status` is back, and ran the version `old` before.
pub fn report_restart(status: &StatusReply, old: &str, progress: &Progress) {
    let (id, new) = (&status.hsm_id, status.release());
    progress.step(format_args!("{id} restarted, version {new} (was {old})"));
    progress.push("restarted", json!({ "hsm-id": id, "version": new, "previous-version": old }));
}

fn start(
    cluster_dir: &ClusterDir,
    description: &ClusterDescription,
    hsm: &HsmDescription,
) -> Result {
    let driver = driver::of(cluster_dir, hsm);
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
    Ok(())
}

/// Waits until the cluster has a majority without `hsm`. It asks the leader, because the directory may lack a member or
/// list it as leaving, and a member that answers this command may be out of the leader's reach.
fn wait_until_dispensable(
    cluster_dir: &ClusterDir,
    hsms: &[HsmDescription],
    hsm: &HsmDescription,
) -> Result {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let (_, leader) = members::connect_to_leader(cluster_dir, hsms)?;
        let missing = missing_for_majority(&leader, &hsm.hsm_id);
        if missing.is_empty() {
            return Ok(());
        }
        if Instant::now() > deadline {
            let ids: Vec<_> = missing.iter().map(|member| member.hsm_id.as_str()).collect();
            bail!(
                "that would cost the majority, because the leader gets no vote from {}. `strongroom status{}` names \
                 the cure",
                ids.join(", "),
                cluster_dir.dir_option()
            );
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// For `map_err`: says how far the upgrade has come.
fn stopped(when: String) -> impl FnOnce(Error) -> Error {
    move |error| {
        // It keeps its exit code.
        if error.exit_code() != 1 {
            return error;
        }
        Error::Failed(format!("the upgrade has stopped {when}: {error}"))
    }
}

/// Says whether the cluster's log could use this version's new features; with `raise`, it does.
pub fn raise_level(
    cluster_dir: &ClusterDir,
    hsms: &[HsmDescription],
    raise: bool,
    progress: &Progress,
) -> Result {
    let with_keys: Vec<_> = hsms.iter().filter(|hsm| !hsm.witness).cloned().collect();
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let statuses = driver::statuses(cluster_dir, &with_keys);
        let statuses = statuses.into_iter().collect::<Result<Vec<_>, _>>()?;
        let level = statuses.iter().map(|status| status.level).max().unwrap_or_default();
        let known = statuses.iter().map(|status| status.level_known).min().unwrap_or_default();
        if raise && statuses.iter().any(|status| status.level_known > known) {
            let older = with_keys.iter().zip(&statuses).filter(|(_, it)| it.level_known == known);
            let older: Vec<_> =
                older.map(|(hsm, it)| format!("{} ({})", hsm.name(), it.release())).collect();
            bail!(
                "the log stays at level {level}, because these run an older version than the others: {}. Install the \
                 new one there, and repeat this command",
                older.join(", ")
            );
        }
        if known <= level || !raise {
            let cluster_id = clusters::id(cluster_dir).ok();
            progress.push(
                "clusters",
                json!({ "cluster-id": cluster_id, "level": level, "highest-level": known }),
            );
        }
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
                cluster_dir.dir_option()
            ));
            return Ok(());
        }
        let (mut leader, _) = members::connect_to_leader(cluster_dir, &with_keys)?;
        leader.raise_level()?;
        if Instant::now() > deadline {
            let problem = format!("the HSMs have not agreed on level {known}");
            return Err(Error::Program { program: "the upgrade", problem });
        }
        thread::sleep(POLL_INTERVAL);
    }
}
