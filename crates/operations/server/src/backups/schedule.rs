//! When this server makes a backup. No server has a lease on that: each waits a different time and looks at the
//! destination first, and unique names make a duplicate harmless.

use std::time::{Duration, Instant};

use strongroom_pki::{Certificate, ClusterClaims, calendar};
use strongroom_provisioner::Result;
use strongroom_provisioner::backup_files::BackupKind;
use strongroom_wire::admin::StatusReply;

use super::ClusterBackups;
use super::state::BackupState;
use crate::health::{HsmSample, ServerTask};
use crate::lock;
use crate::supervisor::ServerSupervisor;

/// The destination is listed this often: other servers add to it, and it may fail.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Each member waits this much longer for a scheduled backup than the one before it.
const STAGGER: Duration = Duration::from_secs(120);
/// Changes often come in bursts.
const DEBOUNCE: Duration = Duration::from_secs(1);
/// How long each other member waits for the one that made the last backup: this, and the time to store one.
const TAKEOVER: Duration = Duration::from_secs(2);
const TAKEOVER_BYTES_PER_MS: u64 = 5000;
/// The pause after a failure is this, or a multiple of the time that the attempt took.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct BackupSchedule {
    last_check: Option<Instant>,
    retry_at: Option<Instant>,
    /// Failures in a row.
    failures: u32,
}

impl BackupSchedule {
    /// Makes a backup if one is due.
    pub(crate) fn run_if_due(&mut self, server: &ServerSupervisor) {
        let (Some(claimed), Some(sample)) = (server.claimed(), server.sample()) else { return };
        let (backups, started) = (ClusterBackups::new(server, &claimed), Instant::now());
        if self.retry_at > Some(started)
            || !lock(&server.backups).has_observed(&sample.status.hsm_id)
        {
            return;
        }
        let interval = CHECK_INTERVAL.min(server.settings.backup_interval / 2);
        let is_check_due =
            self.failures > 0 || self.last_check.is_none_or(|it| it.elapsed() >= interval);
        if !is_check_due && !is_change_due(server, &sample) {
            return;
        }
        let scheduled = if is_check_due { self.check(&backups, &sample) } else { Ok(()) };
        // One directory may work while the other fails.
        let result = scheduled.and(back_up_changes(&backups, &sample));
        self.failures = if result.is_ok() { 0 } else { self.failures.saturating_add(1) };
        if result.is_err() {
            let pause = RETRY_PAUSE_MIN.max(started.elapsed()) * self.failures.min(10);
            self.retry_at = Some(Instant::now() + pause.min(CHECK_INTERVAL));
        }
        // An election can fail one attempt. A lasting failure is logged, and shown by `status` and the metrics.
        if self.failures != 1 {
            let _ = server.record(ServerTask::Backup, result);
        }
    }

    fn check(&mut self, backups: &ClusterBackups<'_>, sample: &HsmSample) -> Result {
        // `init` and `restore` ask for a cluster's first backup, which all servers would otherwise make at once.
        let is_first = self.last_check.replace(Instant::now()).is_none();
        let _turn = lock(&backups.server.backup_turn);
        backups.refresh(None)?;
        let interval = backups.server.settings.backup_interval;
        let age_max = interval + STAGGER.min(interval / 4) * rank(&sample.status, None);
        let is_current =
            lock(&backups.server.backups).catalog.has_scheduled_within(age_max, calendar::now());
        if !is_first && !is_current && can_back_up(sample) {
            backups.store_due(BackupKind::Scheduled)?;
        }
        Ok(())
    }
}

fn back_up_changes(backups: &ClusterBackups<'_>, sample: &HsmSample) -> Result {
    let _turn = lock(&backups.server.backup_turn);
    backups.save_changes_if(|| is_change_due(backups.server, sample))
}

fn is_change_due(server: &ServerSupervisor, sample: &HsmSample) -> bool {
    let due = change_due_at(&lock(&server.backups), &sample.status);
    server.settings.backup_budget_bytes > 0
        && due.is_some_and(|due| due <= Instant::now())
        && can_back_up(sample)
}

/// The server that made a destination's newest backup makes its next one too, so one with a destination of its own
/// waits for nobody.
fn change_due_at(state: &BackupState, status: &StatusReply) -> Option<Instant> {
    let earliest = Some(state.unsaved.oldest()? + DEBOUNCE).max(state.budget.ready_at())?;
    let newest = state.catalog.own().next_back();
    let turn = TAKEOVER
        + Duration::from_millis(newest.map_or(0, |(_, bytes)| bytes / TAKEOVER_BYTES_PER_MS));
    Some(earliest + turn * rank(status, newest.map(|(name, _)| name.hsm_id.as_str())))
}

/// The number of members before this one: `first`, and then by their numbers.
fn rank(status: &StatusReply, first: Option<&str>) -> u32 {
    let order = |hsm_id: &str, node| (Some(hsm_id) != first, node);
    let before = status
        .members
        .iter()
        .filter(|it| order(&it.hsm_id, it.node) < order(&status.hsm_id, status.node));
    u32::try_from(before.count()).unwrap_or(0)
}

/// A copy, or a cluster that has moved onto servers, is active before its new kit has signed its key.
pub(super) fn can_back_up(sample: &HsmSample) -> bool {
    let certificate = Certificate::from_der(&sample.status.cluster_certificate);
    sample.is_ready()
        && certificate.is_ok_and(|it| ClusterClaims::of(&it).backup_key_sha256.is_some())
}

#[cfg(test)]
mod tests {
    use strongroom_wire::admin::MemberStatus;

    use super::*;

    #[test]
    fn last_writer_goes_first_and_all_ranks_differ() {
        let members = (1..=3).map(|node| MemberStatus {
            node,
            hsm_id: format!("hsm-{node}"),
            ..MemberStatus::default()
        });
        let status = |node| StatusReply {
            node,
            hsm_id: format!("hsm-{node}"),
            members: members.clone().collect(),
            ..StatusReply::default()
        };
        let ranks = |first| [1, 2, 3].map(|node| rank(&status(node), first));
        assert_eq!(ranks(Some("hsm-2")), [1, 0, 2]);
        assert_eq!(ranks(Some("hsm-removed")), [0, 1, 2]);
    }
}
