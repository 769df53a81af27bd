//! What an HSM's status means, in words for the operator.

use strongroom_pki::calendar;
use strongroom_wire::admin::StatusReply;
use strongroom_wire::health::{Problem, ProblemKind};

use crate::directory::ClusterDir;
use crate::driver::OperatorCommands;

/// Why a running HSM takes no part, with the cure. Such an HSM may hold changes that no other has, so nothing replaces
/// it automatically.
pub fn impairment(cluster_dir: &ClusterDir, hsm: &StatusReply) -> Option<String> {
    let (id, option) = (&hsm.hsm_id, cluster_dir.dir_option());
    if hsm.older_by.is_some() && hsm.ahead_by > 0 {
        return Some(format!(
            "{id} started from an older copy of its disk, and made at least {} log entries that the other HSMs lack. It does \
             not serve. `strongroom replace {id}{option}` discards these entries, or `strongroom recover{option}` if the others \
             have no leader. `strongroom recover --survivors {id}{option}` keeps them, and discards all changes that the \
             others made since the copy",
            hsm.ahead_by
        ));
    }
    if let Some(entries) = hsm.older_by {
        let discard = OperatorCommands::of(cluster_dir).accept_older_disk(id);
        // Entries that the copy has made itself hide the missing ones.
        let count = if entries == 0 {
            "an unknown number of".to_owned()
        } else {
            format!("at least {entries}")
        };
        return Some(format!(
            "{id} runs on an older copy of its disk, which lacks {count} log entries. It does not vote or \
             serve until the other HSMs have a leader: start them. If too few have current disks, `strongroom \
             recover{option}` continues with those. If the newer disks are lost for good, {discard} \
             discards the missing entries"
        ));
    }
    if hsm.ahead_by > 0 {
        let (entries, last) = (hsm.ahead_by, hsm.committed);
        return Some(format!(
            "{id} has acknowledged changes that the cluster lacks: {entries} log entries up to entry {last}, and {} \
             objects in all. The other HSMs restarted from older disks. `strongroom recover --survivors {id}{option}` keeps \
             these changes and discards the other HSMs' newer ones; `strongroom replace {id}{option}` does the opposite",
            hsm.objects
        ));
    }
    if hsm.is_copy {
        return Some(format!(
            "{id} is fenced: a second HSM with the same identity is active on {}. Stop one of the two, then restart the other",
            hsm.twin
        ));
    }
    hsm.disk_full.then(|| format!("{id}: disk full. Keys still work, but it does not vote or store changes. Free some space, and it recovers by itself"))
}

/// The same for `status`, which also names a copy that does no harm.
pub fn impairment_problem(cluster_dir: &ClusterDir, hsm: &StatusReply) -> Option<Problem> {
    let Some(message) = impairment(cluster_dir, hsm) else {
        let message =
            format!("two HSMs run as {}: the copy on {} is fenced. Stop it", hsm.hsm_id, hsm.twin);
        return (!hsm.twin.is_empty()).then(|| Problem::new(ProblemKind::DuplicateHsm, message));
    };
    let kind = match hsm {
        StatusReply { ahead_by: 1.., .. } => ProblemKind::AheadOfCluster,
        StatusReply { older_by: Some(_), .. } => ProblemKind::OlderDisk,
        StatusReply { is_copy: true, .. } => ProblemKind::DuplicateHsm,
        _ => ProblemKind::DiskFull,
    };
    Some(Problem::new(kind, message))
}

/// A leader whose clock is off by more than this hands over.
pub const CLOCK_SKEW_SECONDS_MAX: u64 = 10;

/// Describes the offset between this machine's clock and an HSM's `time`, in seconds since 1970.
pub fn clock_offset(hsm_id: &str, time: u64) -> String {
    let now = calendar::now();
    let direction = if now > time { "ahead of" } else { "behind" };
    format!("this machine's clock is {} s {direction} that of {hsm_id}", now.abs_diff(time))
}
