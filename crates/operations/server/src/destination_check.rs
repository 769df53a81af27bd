//! Finds out that backups or audit logs can't be stored, long before the first one is due.

use std::path::Path;
use std::time::{Duration, Instant};

use strongroom_aws::storage::StorageLocation;

use crate::destination::Destination;
use crate::health::ServerTask;
use crate::lock;
use crate::settings::{AUDIT_BELOW_BACKUPS, ServerSettings};
use crate::supervisor::ServerSupervisor;

/// The pause after a directory has passed. A bucket that has passed is not checked again, because each request costs.
const INTERVAL: Duration = Duration::from_secs(60);
/// The pause after a failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The periodic check of one task's destination.
pub(crate) struct DestinationCheck {
    task: ServerTask,
    destination: Destination,
    /// What precedes the cluster's directory there.
    prefix: &'static str,
    /// When it last ran, and whether it passed.
    last: Option<(Instant, bool)>,
}

impl DestinationCheck {
    /// Those of backups and of the audit archive.
    pub(crate) fn both(settings: &ServerSettings) -> [Self; 2] {
        let new = |task, location: &StorageLocation, prefix| Self {
            task,
            destination: Destination::new(location.clone()),
            prefix,
            last: None,
        };
        let backups = settings.backup_destination();
        // By default the archive is below the backups, so one cure serves both.
        let (audit, prefix) =
            settings.audit_to.as_ref().map_or((&backups, AUDIT_BELOW_BACKUPS), |own| (own, ""));
        [new(ServerTask::Backup, &backups, ""), new(ServerTask::AuditArchive, audit, prefix)]
    }

    /// `cluster_id` is empty while the server has no owner.
    pub(crate) fn run(&self, cluster_id: &str) -> strongroom_provisioner::Result {
        self.destination.check(&Path::new(self.prefix).join(cluster_id))
    }

    pub(crate) fn run_if_due(&mut self, server: &ServerSupervisor) {
        let is_due = self.last.is_none_or(|(time, has_passed)| match has_passed {
            true => !self.destination.location().is_bucket() && time.elapsed() >= INTERVAL,
            false => time.elapsed() >= RETRY_INTERVAL,
        });
        if is_due {
            let claimed = server.claimed();
            let cluster_id = claimed.as_ref().map_or("", |it| &it.claim().cluster_id);
            let result = self.run(cluster_id);
            lock(&server.health).record_check(self.task, &result);
            self.last = Some((Instant::now(), result.is_ok()));
        }
    }
}
