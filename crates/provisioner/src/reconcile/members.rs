//! Adds a region's HSMs to its cluster, and removes them.
//!
//! The cluster is the source of truth. `region.json` holds only the desired state, so each step first checks whether it
//! is done.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use strongroom_wire::admin::{Admission, HsmState, StatusReply};
use strongroom_wire::message::{JoinPolicy, MemberRole};

use crate::administration::Administration;
use crate::error::Error;
use crate::fleet::{self, side_by_side};
use crate::region::{Description, HsmDescription, Leaving, Region};
use crate::steps::Steps;
use crate::{owner, trouble};

/// The time for a cluster to find a leader, or an HSM to be let in.
const PATIENCE: Duration = Duration::from_secs(60);
/// The time for an HSM to catch up: with a million keys it has half a gigabyte to write.
const CATCHING_UP: Duration = Duration::from_secs(10 * 60);
/// The time for an election, if nothing else can come: the other HSMs don't run, or wait for a person.
const ELECTION: Duration = Duration::from_secs(5);
const ASK_AGAIN: Duration = Duration::from_millis(20);
/// The time for a removed HSM to lose its vote.
const GONE: Duration = Duration::from_secs(3);
/// The time for a cluster to agree on a removal: it may just have lost its leader.
const AGREED: Duration = Duration::from_secs(15);

/// The status of each HSM, asked side by side.
pub(crate) fn statuses(
    region: &Region,
    hsms: &[HsmDescription],
) -> Vec<Result<StatusReply, Error>> {
    side_by_side(hsms, |hsm| Administration::connect(region, hsm)?.status())
}

/// A connection to a member that speaks for the cluster: the leader, else one that knows it. A witness
/// does not: it knows nothing of what the members have agreed on.
///
/// # Errors
/// [`Error::NoMember`] if none does.
pub(crate) fn speaker(
    region: &Region,
    hsms: &[HsmDescription],
) -> Result<(Administration, StatusReply), Error> {
    let began = Instant::now();
    loop {
        let statuses = statuses(region, hsms);
        let ended =
            statuses.iter().filter(|status| matches!(status, Err(Error::NotRunning(_)))).count();
        let patience = if ended * 2 > hsms.len() { ELECTION } else { PATIENCE };
        let found: Vec<_> = hsms
            .iter()
            .zip(statuses)
            .filter_map(|(hsm, status)| Some((hsm, status.ok()?)))
            .filter(|(hsm, status)| !hsm.witness && is_member(status))
            .collect();
        let leads = |status: &StatusReply| status.leader == status.hsm_id;
        let knows = |status: &StatusReply| !status.leader.is_empty() && status.cut_off_ms == 0;
        let leader = found.iter().find(|(_, status)| leads(status) && knows(status));
        if let Some((hsm, _)) = leader.or_else(|| found.iter().find(|(_, status)| knows(status))) {
            let mut administration = Administration::connect(region, hsm)?;
            let status = administration.status()?;
            return Ok((administration, status));
        }
        if found.is_empty() || began.elapsed() > patience {
            let count = found.len();
            return Err(Error::NoMember(format!(
                "no majority: of {} HSMs {count} answer as members, and none of them has a leader. \
                 `strongroom up{option}` starts stopped HSMs. If they are lost for ever, \
                 `strongroom recover{option}` goes on without them",
                hsms.len(),
                option = region.option(),
            )));
        }
        thread::sleep(ASK_AGAIN);
    }
}

fn is_member(status: &StatusReply) -> bool {
    !matches!(status.state(), HsmState::Waiting | HsmState::Retired)
}

/// Admits the waiting HSMs.
///
/// # Errors
/// If the cluster refuses one, or it waits for its admins.
pub(crate) fn join(
    region: &Region,
    description: &Description,
    steps: &mut Steps,
) -> Result<(), Error> {
    let hsms = description.staying();
    let waiting: Vec<HsmDescription> = hsms
        .iter()
        .zip(statuses(region, &hsms))
        .filter(|(_, status)| {
            status.as_ref().is_ok_and(|status| status.state() == HsmState::Waiting)
        })
        .map(|(hsm, _)| hsm.clone())
        .collect();
    if waiting.is_empty() {
        return Ok(());
    }
    let (mut speaker, status) = speaker(region, &description.hsms)?;
    let welcomers: Vec<Vec<u8>> =
        status.members.iter().map(|member| member.fingerprint.clone()).collect();
    let anchor = anchor(region)?;
    let by_owner = status.join_policy.is_some_and(|policy| policy.policy() == JoinPolicy::Owner);
    let mut approvals = Vec::new();
    for hsm in &waiting {
        let mut newcomer = Administration::connect(region, hsm)?;
        let certificate = owner::read_certificate(&region.device_certificate(hsm))?;
        let known = status.members.iter().find(|member| member.hsm_id == hsm.hsm_id);
        if let Some(known) = known
            && known.fingerprint != owner::key_of_device(&certificate)?
        {
            return Err(Error::Broken(vec![format!(
                "{id} has lost its data, and the cluster knows it by another key: `strongroom \
                 replace {id}{option}` makes a new one in its place",
                id = hsm.hsm_id,
                option = region.option()
            )]));
        }
        let device = newcomer.device()?;
        newcomer.join(&description.cluster_id, welcomers.clone(), anchor.clone())?;
        let endorsement = if by_owner { owner::endorse(region, &certificate)? } else { Vec::new() };
        let deadline = Instant::now() + PATIENCE;
        loop {
            let reply = speaker.add(device.clone(), endorsement.clone())?;
            match reply.admission() {
                Admission::Welcomed => {
                    steps.done(format_args!("{} let into the cluster", hsm.hsm_id));
                    break;
                }
                Admission::Waiting => {
                    approvals.push(format!("{} waits: {}", hsm.hsm_id, reply.message));
                    break;
                }
                Admission::Unreached if Instant::now() < deadline => thread::sleep(ASK_AGAIN),
                Admission::Unreached => {
                    return Err(Error::Refused(format!("{}: {}", hsm.hsm_id, reply.message)));
                }
            }
        }
    }
    if approvals.is_empty() { Ok(()) } else { Err(Error::Broken(approvals)) }
}

/// Waits until all members serve and have caught up, and the voters are stable.
///
/// # Errors
/// If one does not get there; at once if its process has ended.
pub(crate) fn settle(
    region: &Region,
    cluster_id: &str,
    hsms: &[HsmDescription],
    steps: &mut Steps,
) -> Result<(), Error> {
    let began = Instant::now();
    let mut introduced = BTreeSet::new();
    // The commit index when a leader was first seen. Under load the log never stands still.
    let mut goal = None;
    loop {
        let statuses = statuses(region, hsms);
        let mut silent = hsms.iter().zip(&statuses).filter(|(_, status)| status.is_err());
        if let Some((hsm, _)) = silent.find(|(hsm, _)| fleet::has_ended(region, hsm)) {
            return Err(Error::NotRunning(hsm.hsm_id.clone()));
        }
        let known = || statuses.iter().flatten();
        let leader =
            known().find(|status| status.leader == status.hsm_id && status.cut_off_ms == 0);
        // Others bring an older disk up to date once they have a leader.
        let stuck = known().filter(|status| {
            status.older_by.is_none() || (leader.is_none() && began.elapsed() > ELECTION)
        });
        let troubles: Vec<_> = stuck.filter_map(|status| trouble::of(region, status)).collect();
        if !troubles.is_empty() {
            return Err(Error::Broken(troubles));
        }
        goal = goal.or(leader.map(|leader| leader.committed));
        let has_all = |status: &StatusReply| goal.is_none_or(|goal| status.applied >= goal);
        let catches_up = known().any(|status| status.state() == HsmState::CatchingUp);
        let patience = if catches_up { CATCHING_UP } else { PATIENCE };
        for hsm in forgotten(hsms, &statuses) {
            if !introduced.contains(&hsm.hsm_id) && introduce(region, cluster_id, hsm, hsms)? {
                introduced.insert(hsm.hsm_id.clone());
                steps.done(format_args!("{} told who the members are now", hsm.hsm_id));
            }
        }
        let behind: Vec<String> = hsms
            .iter()
            .zip(statuses)
            .filter_map(|(hsm, status)| match status {
                Ok(status) => match status.state() {
                    HsmState::Serving if !has_all(&status) => {
                        Some(format!("{} has not caught up", hsm.hsm_id))
                    }
                    HsmState::Serving if !status.changing => None,
                    HsmState::Serving => Some("the voters are still changing".to_owned()),
                    state => Some(format!("{} is not ready: {}", hsm.hsm_id, word(state))),
                },
                Err(e) => Some(e.to_string()),
            })
            .collect();
        if behind.is_empty() {
            return Ok(());
        }
        if began.elapsed() > patience {
            return Err(Error::Broken(behind));
        }
        thread::sleep(ASK_AGAIN);
    }
}

/// Members that know none of the current voters. They were away while all others were replaced, so they admit no
/// caller.
fn forgotten<'a>(
    hsms: &'a [HsmDescription],
    statuses: &[Result<StatusReply, Error>],
) -> Vec<&'a HsmDescription> {
    let known = || statuses.iter().filter_map(|status| status.as_ref().ok());
    let speaks = |status: &&StatusReply| {
        is_member(status) && !status.witness && status.cut_off_ms == 0 && !status.leader.is_empty()
    };
    let Some(speaker) = known().find(speaks) else { return Vec::new() };
    let voters: BTreeSet<&[u8]> = speaker
        .members
        .iter()
        .filter(|member| member.role() != MemberRole::Learner)
        .map(|member| member.fingerprint.as_slice())
        .collect();
    let is_forgotten = |hsm: &&HsmDescription| {
        let own = known().find(|status| status.hsm_id == hsm.hsm_id);
        own.is_some_and(|own| {
            let others = own.members.iter().filter(|member| member.hsm_id != own.hsm_id);
            own.state() == HsmState::CutOff
                && speaker.members.iter().any(|member| member.hsm_id == own.hsm_id)
                && !others.clone().any(|other| voters.contains(other.fingerprint.as_slice()))
        })
    };
    hsms.iter().filter(is_forgotten).collect()
}

/// Welcomes such a member again. Returns whether it accepted.
fn introduce(
    region: &Region,
    cluster_id: &str,
    hsm: &HsmDescription,
    hsms: &[HsmDescription],
) -> Result<bool, Error> {
    let (mut speaker, status) = speaker(region, hsms)?;
    let mut lost = Administration::connect(region, hsm)?;
    let welcomers = status.members.iter().map(|member| member.fingerprint.clone()).collect();
    lost.join(cluster_id, welcomers, anchor(region)?)?;
    let reply = speaker.add(lost.device()?, Vec::new())?;
    Ok(reply.admission() == Admission::Welcomed)
}

/// customerCA's certificate, PEM; empty if the cluster has no owner yet.
fn anchor(region: &Region) -> Result<String, Error> {
    let path = region.customer_ca().certificate;
    match strongroom_files::read(&path, strongroom_files::pem::strict_certificates) {
        Ok(pem) => Ok(pem),
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(String::new()),
        Err(e) => Err(Error::file(&path)(e)),
    }
}

/// Tells members where the others listen now. Each finds its own address by itself, but if all have moved at once, none
/// can tell another.
///
/// # Errors
/// If an HSM refuses.
pub(crate) fn tell_addresses(region: &Region, hsms: &[HsmDescription]) -> Result<(), Error> {
    for (to, status) in hsms.iter().zip(statuses(region, hsms)) {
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
        let mut administration = Administration::connect(region, to)?;
        for hsm in moved {
            administration.update_address(hsm)?;
        }
    }
    Ok(())
}

/// Removes the HSMs that are marked to leave. Their successors enter the description, but do not run yet.
///
/// # Errors
/// If one does not leave. Those before it have left.
pub(crate) fn leave(
    region: &Region,
    description: &mut Description,
    steps: &mut Steps,
) -> Result<(), Error> {
    while let Some((at, hsm, leaving)) = next_to_leave(description) {
        let others: Vec<_> =
            description.hsms.iter().filter(|other| other.hsm_id != hsm.hsm_id).cloned().collect();
        let (mut speaker, status) = speaker(region, &others)?;
        if lists(&status, &hsm) {
            let how = remove(&mut speaker, &hsm, leaving.force)?;
            // As long as its vote counts it may be needed, to take that very vote away.
            if !gone(&mut speaker, &hsm, PATIENCE)? {
                let problem = format!("the cluster still counts on {}", hsm.hsm_id);
                return Err(Error::Program { program: "the removal", problem });
            }
            steps.done(format_args!("{} {how}", hsm.hsm_id));
        }
        fleet::end(region, &hsm)?;
        // Remove it from the description first, or it would be restarted.
        match leaving.successor {
            Some(hsm_id) => {
                let successor =
                    HsmDescription { hsm_id, joins: true, leaving: None, ..hsm.clone() };
                description.hsms[at] = successor;
            }
            None => drop(description.hsms.remove(at)),
        }
        region.describe(description)?;
        fleet::erase(region, &hsm)?;
    }
    Ok(())
}

/// Removes an HSM, and describes the result.
fn remove(
    speaker: &mut Administration,
    hsm: &HsmDescription,
    force: bool,
) -> Result<&'static str, Error> {
    let deadline = Instant::now() + AGREED;
    loop {
        match speaker.remove(&hsm.hsm_id, force) {
            Ok(reply) if reply.receipt.is_empty() => {
                return Ok("removed without a receipt that its secrets are destroyed");
            }
            Ok(_) => return Ok("has left the cluster and destroyed its secrets"),
            // It was removed before, or just now without an answer in time: it may only still have a
            // vote.
            Err(Error::Refused(_)) if gone(speaker, hsm, GONE)? => {
                return Ok("has left the cluster");
            }
            Err(Error::Refused(_)) if Instant::now() < deadline => thread::sleep(ASK_AGAIN),
            Err(e) => return Err(e),
        }
    }
}

fn lists(status: &StatusReply, hsm: &HsmDescription) -> bool {
    status.members.iter().any(|member| member.hsm_id == hsm.hsm_id)
}

/// Waits until neither the state nor Raft's voters and learners have the HSM. Returns whether that happened.
fn gone(
    speaker: &mut Administration,
    hsm: &HsmDescription,
    patience: Duration,
) -> Result<bool, Error> {
    let deadline = Instant::now() + patience;
    while lists(&speaker.status()?, hsm) {
        if Instant::now() > deadline {
            return Ok(false);
        }
        thread::sleep(ASK_AGAIN);
    }
    Ok(true)
}

/// The last of the HSMs that must leave.
fn next_to_leave(description: &Description) -> Option<(usize, HsmDescription, Leaving)> {
    let at = description.hsms.iter().rposition(|hsm| hsm.leaving.is_some())?;
    let hsm = description.hsms[at].clone();
    let leaving = hsm.leaving.clone()?;
    Some((at, hsm, leaving))
}

/// An HSM's state in a word.
pub(crate) fn word(state: HsmState) -> &'static str {
    match state {
        HsmState::Serving => "serving",
        HsmState::Waiting => "waiting to be let into a cluster",
        HsmState::CatchingUp => "catching up",
        HsmState::CutOff => "cut off from the majority",
        HsmState::Retired => "no member of the cluster any more",
    }
}
