//! Restarts a cluster's HSMs one by one with the installed program, so that applications notice nothing.

use std::thread;
use std::time::{Duration, Instant};

use strongroom_wire::admin::{MemberStatus, StatusReply};
use strongroom_wire::message::MemberRole;

use super::upgrade_lock::UpgradeLock;
use crate::directory::{ClusterDescription, ClusterDir, HsmDescription};
use crate::driver::supervisor;
use crate::reconcile::members;
use crate::{Error, Progress, Result, bail, driver, service_health};

/// The time for HSMs to report their new software's level, and for the leader to hear its members.
const TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A member that the leader has not heard for this long is not counted on.
const SILENCE_MS_MAX: u64 = 2_000;

/// Restarts each HSM when all others are well; the leader last, so that it hands over once.
///
/// # Errors
/// Before a restart that would cost the majority or a gateway, and at the first HSM or gateway that does not come back.
pub fn rolling_restart(
    cluster_dir: &ClusterDir,
    description: &ClusterDescription,
    hsms: &[HsmDescription],
    progress: &Progress,
) -> Result {
    let wait_until_ready = || {
        members::wait_until_ready(cluster_dir, &description.cluster_id, hsms, progress)?;
        service_health::wait_for_gateways(cluster_dir, description)
    };
    let mut lock = UpgradeLock::default();
    let mut begin = || {
        lock.take(cluster_dir, hsms)?;
        wait_until_ready()?;
        members::connect_to_leader(cluster_dir, hsms)
    };
    let (_, status) = begin().map_err(stopped(description, "before its first restart".into()))?;
    let leads = |hsm: &&HsmDescription| hsm.hsm_id == status.leader;
    let following = hsms.iter().filter(|hsm| !leads(hsm));
    for hsm in following.chain(hsms.iter().filter(leads)) {
        let mut prepare = || {
            lock.take(cluster_dir, hsms)?;
            wait_until_dispensable(cluster_dir, hsms, hsm)?;
            driver::status(cluster_dir, hsm)
        };
        let id = &hsm.hsm_id;
        let before = prepare().map_err(stopped(description, format!("before restarting {id}")))?;
        let after = restart(cluster_dir, description, hsm)
            .and_then(|()| wait_until_ready())
            .and_then(|()| driver::status(cluster_dir, hsm))
            .map_err(stopped(description, format!("at the restart of {id}")))?;
        lock.forget(hsm);
        let (old, new) = (before.release(), after.release());
        progress.step(format_args!("{id} restarted, version {new} (was {old})"));
    }
    Ok(())
}

fn restart(
    cluster_dir: &ClusterDir,
    description: &ClusterDescription,
    hsm: &HsmDescription,
) -> Result {
    let driver = driver::of(cluster_dir, hsm);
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

/// The other members that do not vote now, if those that do are no majority. One or two members never are.
fn missing_for_majority<'a>(leader: &'a StatusReply, restarted: &str) -> Vec<&'a MemberStatus> {
    let is_voter = |member: &MemberStatus| member.role() != MemberRole::Learner;
    let is_heard = |member: &MemberStatus| {
        member.hsm_id == leader.hsm_id
            || member.last_contact_ms.is_some_and(|ms| ms <= SILENCE_MS_MAX)
    };
    let others = leader.members.iter().filter(|member| member.hsm_id != restarted);
    let (voting, missing): (Vec<_>, Vec<_>) =
        others.partition(|member| is_voter(member) && is_heard(member));
    let voters = leader.members.iter().filter(|member| is_voter(member)).count();
    if leader.members.len() < 3 || voting.len() * 2 > voters { Vec::new() } else { missing }
}

/// For `map_err`: says how far the upgrade has come, and adds its server to each HSM's id.
fn stopped(description: &ClusterDescription, when: String) -> impl FnOnce(Error) -> Error {
    move |error| {
        // It keeps its exit code.
        if error.exit_code() != 1 {
            return error;
        }
        let mut message = format!("the upgrade has stopped {when}: {error}");
        for hsm in description.hsms.iter().filter(|hsm| hsm.server.is_some()) {
            // Only the first: later ones may be part of a command.
            let named = format!("{} (server {})", hsm.hsm_id, hsm.whereabouts());
            message = message.replacen(&hsm.hsm_id, &named, 1);
        }
        Error::Failed(message)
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

#[cfg(test)]
mod tests {
    use super::*;

    /// One letter for each member: the leader, a voter, a silent voter, a learner.
    fn missing(members: &str, restarted: &str) -> Vec<String> {
        let member = |(at, letter): (usize, char)| MemberStatus {
            hsm_id: at.to_string(),
            role: if letter == 'l' { MemberRole::Learner } else { MemberRole::Voter }.into(),
            last_contact_ms: (letter != 'L').then_some(if letter == 's' { 60_000 } else { 50 }),
            ..MemberStatus::default()
        };
        let members = members.chars().enumerate().map(member).collect();
        let leader = StatusReply { hsm_id: "0".to_owned(), members, ..StatusReply::default() };
        missing_for_majority(&leader, restarted).iter().map(|it| it.hsm_id.clone()).collect()
    }

    #[test]
    fn restart_needs_a_majority_of_the_other_voters() {
        for (members, restarted) in [("Lvv", "0"), ("Lvs", "2"), ("Lvvvs", "1"), ("Lv", "1")] {
            assert!(missing(members, restarted).is_empty(), "{members}");
        }
        assert_eq!(missing("Lvs", "1"), ["2"]);
        assert_eq!(missing("Lvl", "0"), ["2"]);
        assert_eq!(missing("Lvvs", "1"), ["3"]);
    }
}
