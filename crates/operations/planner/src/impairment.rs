//! Why a running HSM takes no part. Such an HSM may hold changes that no other has, so nothing replaces it automatically.

use strongroom_wire::admin::StatusReply;
use strongroom_wire::cure::Procedure;
use strongroom_wire::health::{Problem, ProblemKind};
use strongroom_wire::{advice, command};

/// The problem of such an HSM, with the cure.
pub fn impairment(hsm: &StatusReply) -> Option<Problem> {
    let (id, ahead_by) = (&hsm.hsm_id, hsm.ahead_by);
    let (replace, keep) =
        (|| command!("replace {}", id), || command!("recover --survivors {}", id));
    let (kind, message) = match hsm.older_by {
        Some(_) if ahead_by > 0 => (
            ProblemKind::AheadOfCluster,
            advice![
                format!(
                    "{id} started from an older copy of its disk, and made at least {ahead_by} log entries that the other \
                     HSMs lack. It does not serve. "
                ),
                replace(),
                " discards these entries, or ",
                command!("recover"),
                " if the others have no leader. ",
                keep(),
                " keeps them, and discards all changes that the others made since the copy",
            ],
        ),
        Some(entries) => {
            let count = match entries {
                // Entries that the copy has made itself hide the missing ones.
                0 => "an unknown number of".to_owned(),
                _ => format!("at least {entries}"),
            };
            let message = advice![
                format!(
                    "{id} runs on an older copy of its disk, which lacks {count} log entries. It does not vote or serve \
                     until the other HSMs have a leader: start them. If too few have current disks, "
                ),
                command!("recover"),
                " continues with those. If the newer disks are lost for good, ",
                Procedure::AcceptOlderDisk.of(id),
                " discards the missing entries",
            ];
            (ProblemKind::OlderDisk, message)
        }
        None if ahead_by > 0 => (
            ProblemKind::AheadOfCluster,
            advice![
                format!(
                    "{id} has acknowledged changes that the cluster lacks: {ahead_by} log entries up to entry {}, and {} \
                     objects in all. The other HSMs restarted from older disks. ",
                    hsm.committed, hsm.objects
                ),
                keep(),
                " keeps these changes and discards the other HSMs' newer ones; ",
                replace(),
                " does the opposite",
            ],
        ),
        None if hsm.is_copy => (
            ProblemKind::DuplicateHsm,
            advice![format!(
                "{id} is fenced: a second HSM with the same identity is active on {}. Stop one of the two, then restart the other",
                hsm.twin
            )],
        ),
        None if hsm.disk_full => (
            ProblemKind::DiskFull,
            advice![format!(
                "{id}: disk full. Keys still work, but it does not vote or store changes. Free some space, and it recovers by itself"
            )],
        ),
        None if hsm.is_contradicted => return hsm.problems_of(ProblemKind::ReplicaMismatch).next(),
        None => return None,
    };
    Some(Problem::new(kind, message))
}
