//! `strongroom upgrade` for servers: each restarts with the program that is installed there.

use strongroom_provisioner::directory::OwnerDir;
use strongroom_provisioner::operations::upgrade::{raise_level, rolling_restart};
use strongroom_provisioner::{Progress, Result, bail, driver};
use strongroom_wire::admin::{HsmState, StatusReply};

use crate::gateways::describe_servers;

/// Restarts the servers one by one. With `raise`, their log then uses this version's new features.
///
/// # Errors
/// Before any restart if a server is down or yet to join, and at the first one that does not come back.
pub fn run(owner_dir: &OwnerDir, raise: bool, progress: &Progress) -> Result {
    // A restart beside a removal could cost the majority.
    let _change_lock = owner_dir.lock_for_changes(progress)?;
    let description = owner_dir.description()?;
    let _upgrade_lock = owner_dir.lock_for_upgrade()?;
    progress.line(&description.cluster_id);
    let hsms = description.staying();
    let statuses = driver::statuses(owner_dir, &hsms);
    // A restart beside a server that is down could cost the majority.
    let failures = driver::failure_lines(&statuses);
    if !failures.is_empty() {
        bail!(
            "no server was restarted, because all must respond first. `strongroom status{}` names the \
                     cure{failures}",
            owner_dir.dir_option()
        );
    }
    let is_waiting = |status: &&StatusReply| status.state() == HsmState::Waiting;
    if let Some(waiting) = statuses.iter().flatten().find(is_waiting) {
        bail!(
            "no server was restarted, because {} is yet to join. `strongroom status{}` names the cure",
            description.hsm(&waiting.hsm_id)?.name(),
            owner_dir.dir_option()
        );
    }
    rolling_restart(owner_dir, &description, &hsms, progress)?;
    raise_level(owner_dir, &hsms, raise, progress)?;
    if raise
        && describe_servers(owner_dir, &description)
            .iter()
            .flat_map(|it| &it.gateways)
            .any(|it| !it.has_key)
    {
        progress.step(format_args!("the gateways still log in by password: `strongroom renew{}` gives them keys, which nobody can lock out", owner_dir.dir_option()));
    }
    Ok(())
}
