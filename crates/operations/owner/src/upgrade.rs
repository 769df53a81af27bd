//! `strongroom upgrade` for servers: each restarts with the program that is installed there.

use strongroom_planner::{Command, UpgradeStep};
use strongroom_provisioner::directory::OwnerDir;
use strongroom_provisioner::executor::members::MemberSteps;
use strongroom_provisioner::executor::misplaced;
use strongroom_provisioner::service_health::wait_for_gateways;
use strongroom_provisioner::{Result, driver};

use crate::CommandEnvironment;
use crate::upgrade_lock::UpgradeLock;

/// With `restart`, restarts the servers one by one. With `raise`, their log then uses this version's new features.
///
/// # Errors
/// Before any restart if a server is down or yet to join, and at the first one that does not come back.
pub fn run(
    owner_dir: &OwnerDir,
    restart: bool,
    raise: bool,
    environment: CommandEnvironment<'_>,
) -> Result {
    // A restart beside a removal could cost the majority.
    let take_locks = || -> Result<_> {
        Ok((owner_dir.lock_for_changes(environment.progress)?, owner_dir.lock_for_upgrade()?))
    };
    let _locks = (restart && !owner_dir.is_dry_run()).then(take_locks).transpose()?;
    if restart {
        environment.progress.line(&owner_dir.description()?.cluster_id);
    }
    crate::run(owner_dir, None, Command::Upgrade { restart, raise }, environment)
}

pub(crate) fn run_step(
    step: &UpgradeStep,
    (dir, steps): (&OwnerDir, MemberSteps<'_>),
    lock: &mut UpgradeLock,
) -> Result {
    let description = steps.description;
    match step {
        UpgradeStep::Lock { .. } => lock.take(dir, &description.staying()),
        UpgradeStep::Restart(target) => {
            let hsm = description.hsm(&target.hsm_id)?;
            let server = driver::of(dir, hsm);
            server.stop()?;
            lock.forget(hsm);
            // It names the cause at once if the HSM does not start.
            let start = || server.start(description, false).map(drop);
            start().or_else(|_| start())
        }
        UpgradeStep::ConfirmRestart { target, was } => {
            wait_for_gateways(dir, description)?;
            steps.report_restart(target, was)
        }
        UpgradeStep::CheckSeal(_) | UpgradeStep::Resume(_) => Err(misplaced(step)),
    }
}
