//! What a server knows of its backups. Its lock is never held during a request to the destination, so `status` and
//! `/metrics` answer while that hangs.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use strongroom_pki::calendar;
use strongroom_provisioner::backup_files::{BackupKind, BackupName, CLOCK_SKEW_SECONDS};
use strongroom_provisioner::directory::{read_json, write_json};
use strongroom_provisioner::operations::drill::age_text;
use strongroom_wire::admin::{HsmState, StatusReply};
use strongroom_wire::backup::{BackupPosition, BackupReport, DivergedBackup, RecentBackup};
use strongroom_wire::cure::{Advice, Procedure};
use strongroom_wire::health::ProblemKind;
use strongroom_wire::message::ClusterPhase;
use strongroom_wire::{advice, command};

use super::budget::BackupBudget;
use super::catalog::BackupCatalog;
use super::exposure::UnsavedChanges;
use crate::ServerSettings;

/// With the default budget, a million keys under constant change stay below this.
const OVERDUE: Duration = Duration::from_secs(3600);
/// A new member shows in a sample within this time.
const SAMPLE_GAP_SECONDS: u64 = 2;
/// A report lists this many.
const RECENT_BACKUPS: usize = 12;
/// A shorter exposure is not worth a write to the disk.
const REMEMBERED_EXPOSURE: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct BackupState {
    pub(super) catalog: BackupCatalog,
    pub(super) unsaved: UnsavedChanges,
    pub(super) budget: BackupBudget,
    pub(super) diverged: Vec<DivergedBackup>,
    pub(super) is_on_data_file_system: bool,
    pub(super) last_whole_listing: Option<Instant>,
    pub(super) last_stored: Option<VerifiedBackup>,
    /// Why the last deletion has failed.
    deletion_error: Option<String>,
    /// `None` until the HSM has reported an active cluster.
    last_change: Option<BackupPosition>,
    /// The time in which the HSM has been serving without a gap, and so has seen every member. In seconds since 1970.
    watched: Option<(u64, u64)>,
    has_listed: bool,
    has_lost_backups: bool,
    record: BackupRecord,
    saved_record: BackupRecord,
}

/// A backup that this server has stored and read back.
#[derive(Clone)]
pub(super) struct VerifiedBackup {
    pub name: BackupName,
    pub digest: Vec<u8>,
    /// When it was last read again for a caller.
    pub reread: Option<Instant>,
}

/// `backups.json`: what must outlast a restart, and can't be at the destination.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct BackupRecord {
    hsm_id: String,
    /// With these the server lists its backups while its HSM is down.
    lineage: u64,
    fence: u64,
    members: BTreeSet<String>,
    /// A destination, with the fence and index of the newest scheduled or manual backup that was seen there.
    seen: Option<(String, u64, u64)>,
    /// When the oldest unsaved change was seen, in seconds since 1970.
    exposed_since: Option<u64>,
}

impl BackupState {
    /// A damaged file must not stop the server, and only loses a warning.
    pub(crate) fn load(dir: &Path) -> Self {
        let record: BackupRecord = read_json(&record_file(dir)).ok().flatten().unwrap_or_default();
        let position = BackupPosition { lineage: record.lineage, fence: record.fence, index: 0 };
        let catalog =
            BackupCatalog { position, members: record.members.clone(), ..BackupCatalog::default() };
        Self { catalog, saved_record: record.clone(), record, ..Self::default() }
    }

    /// Whether this HSM has said which cluster it is in.
    pub(super) fn has_observed(&self, hsm_id: &str) -> bool {
        self.last_change.is_some() && self.record.hsm_id == hsm_id
    }

    /// Takes the HSM's position.
    pub(crate) fn observe(&mut self, status: &StatusReply, settings: &ServerSettings) {
        if self.record.hsm_id != status.hsm_id {
            // The server was erased, and has a new HSM.
            *self = Self::default();
            self.record.hsm_id.clone_from(&status.hsm_id);
        }
        let position = status.backup_position.filter(|_| status.phase() == ClusterPhase::Active);
        let Some(position) = position else { return };
        let last_change = BackupPosition { index: status.last_change, ..position };
        if self.last_change.replace(last_change).is_none() {
            let age = self.record.exposed_since.map_or(0, |it| calendar::now().saturating_sub(it));
            let seen = Instant::now().checked_sub(Duration::from_secs(age));
            self.unsaved.update(last_change, None, seen.unwrap_or_else(Instant::now));
            self.catalog.position = position;
        }
        self.observe_cluster(status);
        self.advance_to(position);
        (self.record.lineage, self.record.fence) = (position.lineage, position.fence);
        let exposure = self.exposure().filter(|age| *age >= REMEMBERED_EXPOSURE);
        let since = exposure.map(|age| calendar::now().saturating_sub(age.as_secs()));
        // The two clocks round differently.
        if since.zip(self.record.exposed_since).is_none_or(|(new, old)| new.abs_diff(old) > 2) {
            self.record.exposed_since = since;
        }
        if self.record != self.saved_record
            && write_json(&record_file(&settings.dir), &self.record).is_ok()
        {
            self.saved_record = self.record.clone();
        }
    }

    fn observe_cluster(&mut self, status: &StatusReply) {
        let history = status.lineage_history.clone().unwrap_or_default();
        (self.catalog.origins, self.catalog.restored_ms) = (history.origins, history.restored_ms);
        self.catalog.members.extend(status.members.iter().map(|it| it.hsm_id.clone()));
        self.record.members.clone_from(&self.catalog.members);
        let now = calendar::now();
        let unbroken = self.watched.filter(|(_, last)| now.abs_diff(*last) <= SAMPLE_GAP_SECONDS);
        let first = unbroken.map_or(now + SAMPLE_GAP_SECONDS, |(first, _)| first);
        self.watched = (status.state() == HsmState::Serving).then_some((first, now));
    }

    /// The HSMs of other clusters in this lineage that the notes lack.
    pub(super) fn new_foreign_hsms(&self) -> BTreeSet<String> {
        let Some((first, last)) = self.watched else { return BTreeSet::new() };
        self.catalog.new_foreign_hsms(first..=last.saturating_sub(SAMPLE_GAP_SECONDS))
    }

    /// The HSM is known to have come this far.
    pub(super) fn advance_to(&mut self, position: BackupPosition) {
        self.catalog.position = self.catalog.position.max(position);
        if let Some(last_change) = self.last_change {
            self.unsaved.update(last_change, self.catalog.saved_position(), Instant::now());
        }
    }

    /// Takes a listing of the backups after changes. New ones count against the budget, whichever server made them.
    pub(super) fn set_changes(
        &mut self,
        listed: Vec<(BackupName, u64)>,
        settings: &ServerSettings,
    ) {
        let known: Vec<_> =
            self.catalog.files.extract_if(.., |name, _| name.kind == BackupKind::Change).collect();
        for file in
            listed.iter().filter(|file| self.has_listed && known.binary_search(file).is_err())
        {
            if file.0.lineage() == self.catalog.position.lineage {
                self.budget.charge(file.1, settings.backup_budget_bytes, Instant::now());
            }
        }
        self.catalog.files.extend(listed);
        if !std::mem::replace(&mut self.has_listed, true) {
            self.catalog.from_before_start = self.catalog.files.keys().cloned().collect();
        }
        self.advance_to(self.catalog.position);
    }

    /// Takes a listing of the scheduled and manual backups.
    pub(super) fn set_scheduled(
        &mut self,
        listed: Vec<(BackupName, u64)>,
        settings: &ServerSettings,
    ) {
        self.catalog.files.retain(|name, _| name.kind == BackupKind::Change);
        self.catalog.files.extend(listed);
        let (destination, lineage) =
            (settings.backup_destination().to_string(), self.record.lineage);
        let seen = self.record.seen.as_ref().filter(|seen| seen.0 == destination);
        self.has_lost_backups = seen.is_some_and(|&(_, fence, index)| {
            self.catalog.has_lost(BackupPosition { lineage, fence, index }, settings.backups_kept)
        });
        if !self.has_lost_backups {
            let newest = self.catalog.readable().rfind(|(name, _)| name.kind != BackupKind::Change);
            self.record.seen = newest
                .map(|(name, _)| name.position.unwrap_or_default())
                .map(|it| (destination, it.fence, it.index));
        }
    }

    /// The kind of a backup that the operator asks for. If a scheduled one is due anyway, it is that one.
    pub(super) fn requested_kind(&self, settings: &ServerSettings) -> BackupKind {
        let is_due = !self.catalog.has_scheduled_within(settings.backup_interval, calendar::now());
        if is_due && !self.has_lost_backups { BackupKind::Scheduled } else { BackupKind::Manual }
    }

    /// When the newest backup was made, in seconds since 1970.
    pub(crate) fn newest_time(&self) -> Option<u64> {
        let latest = calendar::now() + CLOCK_SKEW_SECONDS;
        self.catalog
            .readable()
            .map(|(name, _)| name.time_ms / 1000)
            .filter(|time| *time <= latest)
            .max()
    }

    /// The report to go with a status that may be newer than the last sample. A change counts as exposed as soon as it
    /// is acknowledged.
    pub(crate) fn report_for(
        &self,
        status: &StatusReply,
        settings: &ServerSettings,
    ) -> Option<BackupReport> {
        let position = status.backup_position.filter(|_| status.phase() == ClusterPhase::Active)?;
        let last_change = BackupPosition { index: status.last_change, ..position };
        let is_saved = self.catalog.saved_position() >= Some(last_change);
        let sampled = self.report(settings).filter(|_| self.has_observed(&status.hsm_id));
        let destination = settings.backup_destination().to_string();
        let mut report = sampled.unwrap_or(BackupReport { destination, ..BackupReport::default() });
        report.exposure_seconds = report.exposure_seconds.or((!is_saved).then_some(0));
        Some(report)
    }

    /// `None` until the HSM is in an active cluster.
    pub(crate) fn report(&self, settings: &ServerSettings) -> Option<BackupReport> {
        let describe = |(name, bytes): (&BackupName, u64)| RecentBackup {
            time: name.time_ms / 1000,
            name: name.text.clone(),
            bytes,
            kind: name.kind.name().to_owned(),
        };
        self.last_change.map(|_| BackupReport {
            destination: settings.backup_destination().to_string(),
            newest_time: self.newest_time(),
            exposure_seconds: self.exposure().map(|age| age.as_secs()),
            drill_time: self.catalog.notes.drill_time,
            diverged: self.diverged.clone(),
            recent: self.catalog.own().rev().take(RECENT_BACKUPS).map(describe).collect(),
        })
    }

    /// The path of the newest backup that counts, below the destination.
    pub(crate) fn newest_path(&self, cluster_id: &str) -> Option<String> {
        self.catalog.readable().next_back().map(|(name, _)| super::store::path(cluster_id, name))
    }

    /// Takes the result of a deletion. A bucket may forbid that on purpose, so a failure is logged once.
    pub(crate) fn record_deletion(&mut self, error: Option<String>) {
        if let (Some(error), None) = (&error, &self.deletion_error) {
            tracing::warn!("cannot delete an old backup: {error}");
        }
        self.deletion_error = error;
    }

    pub(crate) fn has_lost_backups(&self) -> bool {
        self.has_lost_backups
    }

    pub(crate) fn is_on_data_file_system(&self) -> bool {
        self.is_on_data_file_system
    }

    /// Each message is about "it", the server.
    pub(crate) fn problems(&self, settings: &ServerSettings) -> Vec<(ProblemKind, Advice)> {
        let (destination, mut found) = (settings.backup_destination(), Vec::new());
        if settings.backup_to.is_none() {
            let message = advice![
                "its backups are on its own disk, and are lost with it: ",
                Procedure::MoveBackups
            ];
            found.push((ProblemKind::BackupsOnOwnDisk, message));
        } else if self.is_on_data_file_system {
            let message = format!(
                "its backups in {destination} are on the file system of its data, and are lost with it: mount your \
                 backup storage there"
            );
            found.push((ProblemKind::BackupsOnOwnDisk, message.into()));
        }
        if self.has_lost_backups {
            let message = format!(
                "its earlier backups are missing from {destination}: mount that storage again, or put the files back. \
                 If they are gone for good, run "
            );
            found.push((ProblemKind::BackupsMissing, advice![message, command!("backup create")]));
        }
        if let Some(error) = &self.deletion_error {
            let message = format!(
                "it cannot delete old backups: {error}. If that is on purpose, let the storage expire them"
            );
            found.push((ProblemKind::BackupDeletion, message.into()));
        }
        let planned = if settings.backup_budget_bytes == 0 {
            settings.backup_interval
        } else {
            Duration::ZERO
        };
        if let Some(age) = self.exposure().filter(|age| *age > planned + OVERDUE) {
            let message = advice![
                format!(
                    "a change from {} ago is in no backup at {destination}: run ",
                    age_text(age.as_secs())
                ),
                command!("backup create"),
                ". If that works, raise the server's --backup-budget",
            ];
            found.push((ProblemKind::BackupOverdue, message));
        }
        found
    }

    fn exposure(&self) -> Option<Duration> {
        self.unsaved.oldest().map(|seen| seen.elapsed())
    }
}

fn record_file(dir: &Path) -> PathBuf {
    dir.join("backups.json")
}
