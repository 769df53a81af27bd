//! Adds a region's HSMs to its cluster, and waits until they are ready.
//!
//! The cluster is the source of truth. `region.json` holds only the desired state, so each step first checks whether it
//! is done.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use strongroom_description::{ClusterDescription, HsmDescription};
use strongroom_kit::RecoveryKit;
use strongroom_planner::{is_member, with_outdated_membership};
use strongroom_wire::admin::{Admission, HsmState, StatusReply};
use strongroom_wire::message::JoinPolicy;
use strongroom_wire::refusal::RefusalKind;

use crate::admin::{AdminClient, impairment};
use crate::directory::ClusterDir;
use crate::driver::OperatorCommands;
use crate::{Error, Progress, Result, certificates, driver};

/// The time for a cluster to find a leader, or an HSM to be let in.
pub(super) const LEADER_TIMEOUT: Duration = Duration::from_secs(60);
/// The time for an HSM to catch up: with a million keys it has half a gigabyte to write.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// The time for an election, if nothing else can come: the other HSMs don't run, or wait for a person.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(5);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Connects to the leader, else to a member that knows it. A witness won't do: it has none of the state.
///
/// # Errors
/// [`Error::NoLeader`] if none does.
pub fn connect_to_leader(
    cluster_dir: &ClusterDir,
    hsms: &[HsmDescription],
) -> Result<(AdminClient, StatusReply)> {
    let started = Instant::now();
    loop {
        let statuses = driver::statuses(cluster_dir, hsms);
        let is_down = |error: &Error| {
            matches!(
                error,
                Error::NotRunning(_)
                    | Error::ServerUnreachable { .. }
                    | Error::ServerEmpty { .. }
                    | Error::Server { .. }
            )
        };
        let ended = statuses.iter().filter(|status| status.as_ref().is_err_and(is_down)).count();
        let timeout = if ended * 2 > hsms.len() { ELECTION_TIMEOUT } else { LEADER_TIMEOUT };
        let found: Vec<_> = hsms
            .iter()
            .zip(&statuses)
            .filter_map(|(hsm, status)| Some((hsm, status.as_ref().ok()?)))
            .filter(|(hsm, status)| !hsm.witness && is_member(status))
            .collect();
        let leads = |status: &StatusReply| status.leader == status.hsm_id;
        let knows = |status: &StatusReply| !status.leader.is_empty() && status.cut_off_ms == 0;
        let leader = found.iter().find(|(_, status)| leads(status) && knows(status));
        if let Some((hsm, _)) = leader.or_else(|| found.iter().find(|(_, status)| knows(status))) {
            match driver::connect(cluster_dir, hsm).and_then(|mut it| Ok((it.status()?, it))) {
                Ok((status, admin)) => return Ok((admin, status)),
                // It may just have left.
                Err(e) if e.is_connection_failure() && started.elapsed() < timeout => {}
                Err(e) => return Err(e),
            }
        }
        if found.is_empty() || started.elapsed() > timeout {
            let count = found.len();
            let cure = OperatorCommands::of(cluster_dir).regain_majority();
            return Err(Error::NoLeader(format!(
                "no majority: of {} HSMs, {count} respond as members, and none of them knows a leader. {cure}{}",
                hsms.len(),
                driver::failure_lines(&statuses),
            )));
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Admits the waiting HSMs.
///
/// # Errors
/// If the cluster refuses one, or it waits for its admins.
pub fn join(
    cluster_dir: &ClusterDir,
    description: &ClusterDescription,
    progress: &Progress,
) -> Result {
    let hsms = description.staying();
    let waiting: Vec<HsmDescription> = hsms
        .iter()
        .zip(driver::statuses(cluster_dir, &hsms))
        .filter(|(_, status)| {
            status.as_ref().is_ok_and(|status| status.state() == HsmState::Waiting)
        })
        .map(|(hsm, _)| hsm.clone())
        .collect();
    if waiting.is_empty() {
        return Ok(());
    }
    let (mut leader, status) = connect_to_leader(cluster_dir, &description.hsms)?;
    let mut approvals = Vec::new();
    for hsm in &waiting {
        approvals.extend(admit(
            cluster_dir,
            &description.cluster_id,
            (&mut leader, &status),
            hsm,
            None,
            progress,
        )?);
    }
    Error::if_any(approvals)
}

/// Has the leader, whose `status` this is, admit one waiting HSM. On servers, `kit` endorses it. Returns the approvals that
/// it still waits for, if any.
pub fn admit(
    cluster_dir: &ClusterDir,
    cluster_id: &str,
    (leader, status): (&mut AdminClient, &StatusReply),
    hsm: &HsmDescription,
    kit: Option<&RecoveryKit>,
    progress: &Progress,
) -> Result<Option<String>> {
    let mut newcomer = driver::connect(cluster_dir, hsm)?;
    let certificate = certificates::read_certificate(&cluster_dir.device_certificate(hsm))?;
    let known = status.members.iter().find(|member| member.hsm_id == hsm.hsm_id);
    if let Some(known) = known
        && known.fingerprint != certificates::key_of_device(&certificate)?
    {
        return Err(Error::Multiple(vec![format!(
            "{id} has lost its data, and its new device key is unknown to the cluster: `strongroom \
             replace {id}{option}` creates a new HSM in its place",
            id = hsm.hsm_id,
            option = cluster_dir.dir_option()
        )]));
    }
    let device = newcomer.device()?;
    let welcomers = status.members.iter().map(|member| member.fingerprint.clone()).collect();
    newcomer.join(cluster_id, welcomers, trust_anchor(cluster_dir)?)?;
    let needs_owner = status.join_policy.is_some_and(|it| it.policy() == JoinPolicy::Owner)
        || status.appliance_rules().is_some();
    let endorsement = if needs_owner {
        certificates::endorse(cluster_dir, kit, &certificate)?
    } else {
        Vec::new()
    };
    let deadline = Instant::now() + LEADER_TIMEOUT;
    loop {
        let reply = leader.add(device.clone(), endorsement.clone())?;
        match reply.admission() {
            Admission::Welcomed => {
                progress.step(format_args!("{} joined the cluster", hsm.hsm_id));
                return Ok(None);
            }
            Admission::Waiting => {
                return Ok(Some(format!("{} waits: {}", hsm.hsm_id, reply.message)));
            }
            Admission::Unreached if Instant::now() < deadline => thread::sleep(POLL_INTERVAL),
            Admission::Unreached => {
                return Err(Error::Refused(
                    RefusalKind::Other,
                    format!("{}: {}", hsm.hsm_id, reply.message),
                ));
            }
        }
    }
}

/// Waits until all members serve and have caught up, and the voters are stable.
///
/// # Errors
/// If one does not get there; at once if its process has ended.
pub(crate) fn wait_until_ready(
    cluster_dir: &ClusterDir,
    cluster_id: &str,
    hsms: &[HsmDescription],
    progress: &Progress,
) -> Result {
    let started = Instant::now();
    let mut reintroduced = BTreeSet::new();
    // The commit index when a leader was first seen. Under load the log never stands still.
    let mut goal = None;
    loop {
        let statuses = driver::statuses(cluster_dir, hsms);
        let mut silent = hsms.iter().zip(&statuses).filter(|(_, status)| status.is_err());
        if let Some((hsm, _)) = silent.find(|(hsm, _)| driver::of(cluster_dir, hsm).has_exited()) {
            return Err(Error::NotRunning(hsm.hsm_id.clone()));
        }
        let known = || statuses.iter().flatten();
        let leader =
            known().find(|status| status.leader == status.hsm_id && status.cut_off_ms == 0);
        let stuck = known().filter(|status| {
            !status.awaits_repair() || (leader.is_none() && started.elapsed() > ELECTION_TIMEOUT)
        });
        let impairments: Vec<_> =
            stuck.filter_map(|status| impairment(cluster_dir, status)).collect();
        if !impairments.is_empty() {
            return Err(Error::Multiple(impairments));
        }
        goal = goal.or(leader.map(|leader| leader.committed));
        let has_all = |status: &StatusReply| goal.is_none_or(|goal| status.applied >= goal);
        let catches_up = known().any(|status| status.state() == HsmState::CatchingUp);
        let timeout = if catches_up { CATCH_UP_TIMEOUT } else { LEADER_TIMEOUT };
        let outdated = with_outdated_membership(&known().collect::<Vec<_>>());
        for hsm in hsms.iter().filter(|hsm| outdated.contains(&hsm.hsm_id.as_str())) {
            if !reintroduced.contains(&hsm.hsm_id)
                && reintroduce(cluster_dir, cluster_id, hsm, hsms)?
            {
                reintroduced.insert(hsm.hsm_id.clone());
                progress.step(format_args!("{} received the current member list", hsm.hsm_id));
            }
        }
        let behind: Vec<String> = hsms
            .iter()
            .zip(&statuses)
            .filter_map(|(hsm, status)| match status {
                Ok(status) => match status.state() {
                    HsmState::Serving if !has_all(status) => {
                        Some(format!("{} has not caught up", hsm.hsm_id))
                    }
                    HsmState::Serving if !status.changing => None,
                    HsmState::Serving => {
                        Some("a change of the voting members is still in progress".to_owned())
                    }
                    state => Some(format!("{} is not ready: {}", hsm.hsm_id, state.description())),
                },
                Err(e) => Some(e.to_string()),
            })
            .collect();
        if behind.is_empty() {
            return Ok(());
        }
        if started.elapsed() > timeout {
            return Err(Error::Multiple(behind));
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Waits until no change of the voters is in progress.
pub(super) fn wait_for_stable_voters(cluster_dir: &ClusterDir, hsms: &[HsmDescription]) -> Result {
    let deadline = Instant::now() + LEADER_TIMEOUT;
    while connect_to_leader(cluster_dir, hsms)?.1.changing && Instant::now() < deadline {
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Welcomes a member again that knows none of the current voters. Returns whether it accepted.
pub fn reintroduce(
    cluster_dir: &ClusterDir,
    cluster_id: &str,
    hsm: &HsmDescription,
    hsms: &[HsmDescription],
) -> Result<bool> {
    let (mut leader, status) = connect_to_leader(cluster_dir, hsms)?;
    let mut lost = driver::connect(cluster_dir, hsm)?;
    let welcomers = status.members.iter().map(|member| member.fingerprint.clone()).collect();
    lost.join(cluster_id, welcomers, trust_anchor(cluster_dir)?)?;
    let reply = leader.add(lost.device()?, Vec::new())?;
    Ok(reply.admission() == Admission::Welcomed)
}

/// customerCA's certificate, PEM; empty if the cluster has no owner yet.
fn trust_anchor(cluster_dir: &ClusterDir) -> Result<String> {
    let path = cluster_dir.customer_ca().certificate;
    match strongroom_files::read(&path, strongroom_files::pem::strict_certificates) {
        Ok(pem) => Ok(pem),
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(String::new()),
        Err(e) => Err(Error::file(&path)(e)),
    }
}

/// Tells members where the others listen now. Each finds its own address by itself, but if all have moved at once, none
/// can tell another.
pub fn update_addresses(cluster_dir: &ClusterDir, hsms: &[HsmDescription]) -> Result {
    for (to, status) in hsms.iter().zip(driver::statuses(cluster_dir, hsms)) {
        let Ok(status) = status else { continue };
        let moved = |hsm: &&HsmDescription| {
            status.members.iter().any(|member| {
                member.hsm_id == hsm.hsm_id
                    && (member.address != hsm.address.to_string()
                        || member.port_offset != u32::from(hsm.port_offset))
            })
        };
        // An HSM announces its own address.
        let others = hsms.iter().filter(|hsm| hsm.hsm_id != to.hsm_id);
        let moved: Vec<_> = others.filter(moved).collect();
        if moved.is_empty() {
            continue;
        }
        let mut admin = driver::connect(cluster_dir, to)?;
        for hsm in moved {
            admin.update_address(hsm)?;
        }
    }
    Ok(())
}
