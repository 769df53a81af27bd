//! How far each HSM's disk has come, kept outside of the HSM's own folder.
//!
//! A folder that is put back from a copy looks to its HSM as if nothing had been since, and where those who know better
//! are down, it would have the cluster go on without what was acknowledged. So whoever starts an HSM tells it how far
//! its disk had come. One that is older votes for nobody until others lead, or until a person accepts the loss.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::thread;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use strongroom_hsm::Remembered;
use strongroom_wire::admin::{DiskStanding, StatusReply};

use crate::error::Error;
use crate::members;
use crate::region::{HsmDescription, Region, read_json, write_json};

/// For HSMs with newer disks to elect a leader.
const PATIENCE: Duration = Duration::from_secs(5);
const ASK_AGAIN: Duration = Duration::from_millis(50);

/// How far a disk had come when its HSM was last asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Standing {
    cluster_id: String,
    /// An HSM that has begun again has another number, and an empty disk.
    node: u64,
    boot: u64,
    term: u64,
    last_term: u64,
    last: u64,
}

/// A [`Standing`] on a command line: of which member, and how far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OfNode {
    pub(crate) node: u64,
    pub(crate) disk: Remembered,
}

impl fmt::Display for OfNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Remembered { boot, term, last_term, last } = self.disk;
        write!(f, "{}:{boot}:{term}:{last_term}:{last}", self.node)
    }
}

impl FromStr for OfNode {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let numbers: Result<Vec<u64>, _> = text.split(':').map(str::parse).collect();
        match numbers.as_deref() {
            Ok(&[node, boot, term, last_term, last]) => {
                Ok(Self { node, disk: Remembered { boot, term, last_term, last } })
            }
            _ => {
                Err("five numbers with colons: node, start, term, last term, last entry".to_owned())
            }
        }
    }
}

fn file(region: &Region, hsm: &HsmDescription) -> PathBuf {
    region.remembered().join(format!("{}.json", hsm.hsm_id))
}

/// Notes how far an HSM's disk has come.
pub(crate) fn note(region: &Region, hsm: &HsmDescription, status: &StatusReply) {
    // Of an older disk what was known before counts; who is no member has none.
    let (Some(disk), None) = (status.disk, status.older_by) else { return };
    let DiskStanding { boot, term, last_term, last } = disk;
    let cluster_id = status.cluster_id.clone();
    let standing = Standing { cluster_id, node: status.node, boot, term, last_term, last };
    if let Err(e) = put(region, hsm, &standing) {
        tracing::warn!("how far {} has come is not noted: {e}", hsm.hsm_id);
    }
}

/// The same, as another has noted it.
///
/// # Errors
/// Where it can't be written.
pub(crate) fn put(region: &Region, hsm: &HsmDescription, standing: &Standing) -> Result<(), Error> {
    if of(region, hsm).as_ref() == Some(standing) {
        return Ok(());
    }
    crate::private_folder::make(&region.remembered())?;
    write_json(&file(region, hsm), standing)
}

/// How far an HSM's disk had come, where that is known.
pub(crate) fn of(region: &Region, hsm: &HsmDescription) -> Option<Standing> {
    // A note that does not read guards nothing, and keeps no HSM from starting.
    read_json(&file(region, hsm)).unwrap_or_default()
}

/// The same, for the HSM's command line.
pub(crate) fn for_start(region: &Region, cluster_id: &str, hsm: &HsmDescription) -> Option<OfNode> {
    let standing = of(region, hsm).filter(|standing| standing.cluster_id == cluster_id)?;
    let Standing { node, boot, term, last_term, last, .. } = standing;
    Some(OfNode { node, disk: Remembered { boot, term, last_term, last } })
}

/// Forgets an HSM that is gone, or whose older disk counts from now on.
///
/// # Errors
/// Where that fails.
pub(crate) fn forget(region: &Region, hsm: &HsmDescription) -> Result<(), Error> {
    let file = file(region, hsm);
    match std::fs::remove_file(&file) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => Err(Error::file(&file)(e)),
        _ => Ok(()),
    }
}

/// HSMs with older disks that wait for others to lead, and how many entries of the log each lacks; none where
/// others do lead, who bring them up to date.
pub(crate) fn waiting(region: &Region, hsms: &[HsmDescription]) -> Vec<(HsmDescription, u64)> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let statuses = members::statuses(region, hsms);
        let known = || statuses.iter().flatten();
        let leads = |status: &StatusReply| status.cut_off_ms == 0 && !status.leader.is_empty();
        let older: Vec<_> = hsms
            .iter()
            .zip(&statuses)
            .filter_map(|(hsm, status)| Some((hsm.clone(), status.as_ref().ok()?.older_by?)))
            .collect();
        if older.is_empty() || known().any(leads) {
            return Vec::new();
        }
        if Instant::now() > deadline {
            return older;
        }
        thread::sleep(ASK_AGAIN);
    }
}

/// What somebody is told whose cluster waits for such HSMs.
pub(crate) fn refusal(region: &Region, older: &[(HsmDescription, u64)]) -> Error {
    let mut lines: Vec<String> = older.iter().map(|(hsm, by)| lacks(hsm, *by)).collect();
    lines.push(format!(
        "they vote for nobody, since changes that were acknowledged may be on other HSMs alone: start those. Where they \
         are lost for ever, `strongroom up --accept-loss{}` goes on without these changes",
        region.option()
    ));
    Error::Broken(lines)
}

/// How far an older disk is behind, in words.
pub(crate) fn lacks(hsm: &HsmDescription, by: u64) -> String {
    format!(
        "{} has an older copy of its disk, which lacks at least {by} entries of the log",
        hsm.hsm_id
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_standing_survives_a_command_line() {
        let disk = Remembered { boot: 2, term: 3, last_term: 4, last: u64::MAX };
        let standing = OfNode { node: 1, disk };
        assert_eq!(standing.to_string().parse(), Ok(standing));
        for wrong in ["", "1:2:3:4", "1:2:3:4:5:6", "1:2:3:4:-5"] {
            assert!(wrong.parse::<OfNode>().is_err(), "{wrong}");
        }
    }
}
