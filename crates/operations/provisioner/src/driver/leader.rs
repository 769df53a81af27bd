//! Finds a member for the commands that send the cluster one request.

use std::thread;
use std::time::{Duration, Instant};

use strongroom_description::HsmDescription;
use strongroom_planner::{ELECTION_TIMEOUT, LEADER_TIMEOUT, is_member};
use strongroom_wire::admin::StatusReply;
use strongroom_wire::cure::Procedure;

use crate::admin::AdminClient;
use crate::directory::ClusterDir;
use crate::{Error, Result, driver};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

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
        // One that is only silent may still vote.
        let is_down =
            |it: &Error| it.is_connection_failure() && !matches!(it, Error::Unreachable { .. });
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
            let cure = Procedure::RegainMajority.print(&cluster_dir.cure_context());
            return Err(Error::NoLeader(format!(
                "no majority: of {} HSMs, {count} respond as members, and none of them knows a leader. {cure}{}",
                hsms.len(),
                driver::failure_lines(&statuses),
            )));
        }
        thread::sleep(POLL_INTERVAL);
    }
}
