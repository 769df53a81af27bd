//! Failed backups, and deletions that wait or were refused. The API shows each as a StateMessage; the provisioner keeps
//! a copy for `strongroom status`.

use super::WorkerState;
use crate::lock;
use crate::provisioner::{ClusterProblems, ProvisionError};
use crate::state::{Cluster, DatabaseError, Hsm, HsmState};

/// How a cluster's StateMessage begins until a backup succeeds again.
pub(super) const BACKUP_FAILED: &str = "The last backup failed: ";
/// How the StateMessage of an HSM begins that its cluster has kept.
pub(super) const DELETION_REFUSED: &str = "The HSM was not deleted: ";
/// Nothing is wrong with such an HSM, so its message goes after this time.
const REFUSAL_SHOWN_MS: u64 = 3600 * 1000;

impl WorkerState {
    /// Tells the provisioner of a cluster's present problems.
    pub(super) fn report_problems(&self, cluster: &Cluster) -> Result<(), ProvisionError> {
        let mut problems = ClusterProblems::default();
        let hsms = self.state.read(|state| Hsm::of_cluster(state, &cluster.id))?;
        if has_failed_backup(cluster) && !hsms.is_empty() {
            problems.backup.clone_from(&cluster.message);
        }
        for hsm in hsms {
            match (hsm.state, &hsm.message) {
                (HsmState::DeleteInProgress, Some(message)) => {
                    problems.deletions.push(format!("{} is not deleted yet. {message}", hsm.id));
                }
                (HsmState::Active, Some(message)) if message.starts_with(DELETION_REFUSED) => {
                    problems.deletions.push(format!("{}: {message}", hsm.id));
                    self.expire_refusal(&hsm)?;
                }
                _ => drop(lock(&self.refusals).remove(&hsm.id)),
            }
        }
        self.provisioner.save_problems(&cluster.id, &problems)
    }

    fn expire_refusal(&self, hsm: &Hsm) -> Result<(), DatabaseError> {
        let now_ms = (self.clock)();
        let since_ms = *lock(&self.refusals).entry(hsm.id.clone()).or_insert(now_ms);
        if now_ms.abs_diff(since_ms) < REFUSAL_SHOWN_MS {
            return Ok(());
        }
        self.state.change(|state| match Hsm::of_cluster(state, &hsm.cluster_id)?.contains(hsm) {
            true => Hsm { message: None, ..hsm.clone() }.update(state),
            false => Ok(()),
        })
    }
}

pub(super) fn has_failed_backup(cluster: &Cluster) -> bool {
    cluster.message.as_ref().is_some_and(|message| message.starts_with(BACKUP_FAILED))
}
