//! Polls the HSMs, delivers events, and trims the history.
//!
//! It runs apart from the region's work: a history that is full or an HSM that does not answer holds nothing else up.

use std::collections::HashSet;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rusqlite::{Connection, Transaction};
use strongroom_audit::records::ChangeRecord;
use strongroom_audit::text;

use crate::api::Api;
use crate::error::Error;
use crate::history::{HistoryDatabase, LogCursor, LogRecord, TrailEvent};
use crate::lock;
use crate::metrics::{LatestReadings, MinuteStatistics, OtlpExporter};
use crate::observer::HsmReadings;
use crate::provisioner::Provisioner;
use crate::region_file::RegionFile;
use crate::retention::RetentionClock;
use crate::state::{self, Backup, Cluster, Hsm, HsmState, StateDatabase};
use crate::trail::{RecordOrigin, TrailDelivery, of_change};

/// How often HSMs are asked.
const TICK: Duration = Duration::from_secs(5);
/// About CloudTrail's delivery interval.
const DELIVERY_S: u64 = 300;
/// How long events, their files and records of HSMs' logs are kept. CloudTrail shows events for as long.
pub(crate) const DAYS: u64 = 90;
const DAY_MS: u64 = 86_400_000;
/// The most read-only events of an account, and the most others.
const EVENTS_MAX: usize = 50_000;
/// The most records of one HSM's log.
const LOG_RECORDS_MAX: usize = 100_000;
/// CloudWatch keeps values of single minutes for as long.
const METRIC_DAYS: u64 = 15;

/// The polling thread's state.
pub(crate) struct HsmPoller {
    state: Arc<StateDatabase>,
    file: Arc<RegionFile>,
    provisioner: Arc<dyn Provisioner>,
    history: Arc<HistoryDatabase>,
    delivery: Arc<TrailDelivery>,
    latest: Arc<LatestReadings>,
    otlp: Option<OtlpExporter>,
    retention: Arc<RetentionClock>,
    clock: fn() -> u64,
    /// HSMs with a poll under way.
    busy: Mutex<HashSet<String>>,
    stopped: (Mutex<bool>, Condvar),
}

impl HsmPoller {
    pub(crate) fn new(
        api: &Api,
        history: Arc<HistoryDatabase>,
        delivery: Arc<TrailDelivery>,
        (latest, otlp): (Arc<LatestReadings>, Option<OtlpExporter>),
        retention: Arc<RetentionClock>,
        clock: fn() -> u64,
    ) -> Self {
        Self {
            state: Arc::clone(&api.state),
            file: Arc::clone(&api.file),
            provisioner: Arc::clone(&api.provisioner),
            history,
            delivery,
            latest,
            otlp,
            retention,
            clock,
            busy: Mutex::default(),
            stopped: (Mutex::new(false), Condvar::new()),
        }
    }

    /// Begins, until it is told to stop.
    pub(crate) fn start(self: Arc<Self>) -> JoinHandle<()> {
        thread::spawn(move || {
            let (mut delivered_s, mut exported_s) = (0, 0);
            while !self.wait_for_stop() {
                self.poll_all();
                let now_s = (self.clock)() / 1000;
                if let Some(otlp) = &self.otlp
                    && now_s.abs_diff(exported_s) >= otlp.every_seconds
                {
                    exported_s = now_s;
                    otlp.export(now_s * 1000);
                }
                if now_s.abs_diff(delivered_s) >= DELIVERY_S {
                    delivered_s = now_s;
                    self.maintain(now_s, false);
                }
            }
            self.maintain((self.clock)() / 1000, true);
        })
    }

    /// Stops the thread, which first delivers and signs pending events.
    pub(crate) fn stop(&self) {
        *lock(&self.stopped.0) = true;
        self.stopped.1.notify_all();
    }

    /// Waits for the next tick. Returns whether to stop.
    fn wait_for_stop(&self) -> bool {
        let waited =
            self.stopped.1.wait_timeout_while(lock(&self.stopped.0), TICK, |stopped| !*stopped);
        *waited.unwrap_or_else(PoisonError::into_inner).0
    }

    /// Delivers events, and forgets old ones.
    fn maintain(&self, now_s: u64, is_last_run: bool) {
        for account in &self.file.accounts {
            if let Err(e) = self.maintain_account(&account.id, now_s, is_last_run) {
                tracing::error!(account = account.id, "cannot deliver trail events: {e}");
            }
        }
        let before_ms = self.retention.cutoff_ms(DAYS * DAY_MS, now_s * 1000);
        let first_minute = self.retention.cutoff_ms(METRIC_DAYS * DAY_MS, now_s * 1000) / 60_000;
        let forgotten = self.history.change(|db| {
            MinuteStatistics::forget(db, first_minute)?;
            LogRecord::forget(db, before_ms, LOG_RECORDS_MAX)
        });
        if let Err(e) = forgotten {
            tracing::error!("cannot delete old logs and metrics: {e}");
        }
    }

    fn maintain_account(&self, account: &str, now_s: u64, is_last_run: bool) -> Result<(), Error> {
        let delivery = &self.delivery;
        let delivered = delivery
            .write()
            .and_then(|()| delivery.deliver(account, now_s))
            .and_then(|()| delivery.sign(account, now_s, is_last_run));
        // Do this even while a bucket is unreachable.
        let before_ms = self.retention.cutoff_ms(DAYS * DAY_MS, now_s * 1000);
        delivery.forget(account, before_ms / 1000)?;
        self.history.change(|db| TrailEvent::forget(db, account, before_ms, EVENTS_MAX))?;
        delivered
    }

    /// Polls each HSM that has no poll pending. Each gets a thread, so that a frozen one delays no other.
    fn poll_all(self: &Arc<Self>) {
        let clusters = self.state.read(|state| {
            let clusters = Cluster::all(state, None)?.into_iter();
            let with_hsms =
                clusters.map(|cluster| Ok((Hsm::of_cluster(state, &cluster.id)?, cluster)));
            with_hsms.collect::<state::Result<Vec<_>>>()
        });
        let clusters = clusters.unwrap_or_else(|e| {
            tracing::error!("cannot list the HSMs to poll: {e}");
            Vec::new()
        });
        for (hsms, cluster) in clusters {
            // HSMs that are being created or deleted are not unhealthy.
            let is_running = |hsm: &Hsm| matches!(hsm.state, HsmState::Active | HsmState::Degraded);
            for hsm in hsms.into_iter().filter(is_running) {
                if !lock(&self.busy).insert(hsm.id.clone()) {
                    continue;
                }
                let (poller, account) = (Arc::clone(self), cluster.account.clone());
                thread::spawn(move || {
                    let _guard = PollGuard { poller: &poller, hsm_id: &hsm.id };
                    if let Err(e) = poller.poll(&account, &hsm.cluster_id, &hsm.id) {
                        tracing::debug!(hsm = hsm.id, "cannot poll the HSM: {e}");
                    }
                });
            }
        }
    }

    /// Records an HSM's load, or its silence.
    fn measure(
        &self,
        account: &str,
        hsm: (&str, &str),
        readings: Option<&HsmReadings>,
    ) -> rusqlite::Result<()> {
        let now_ms = (self.clock)();
        let last_backup = self.state.read(|state| Backup::newest_ready_ms(state, hsm.0));
        let last_backup_ms = last_backup.unwrap_or_else(|e| {
            tracing::error!("cannot look up the newest backup: {e}");
            None
        });
        let before = self.latest.note(hsm, readings.cloned(), last_backup_ms, now_ms);
        let passed_ms = before.as_ref().map_or(0, |before| now_ms.saturating_sub(before.at_ms));
        let before = before.and_then(|before| before.readings);
        self.history.change_lazily(|db| {
            MinuteStatistics::change(db, account, hsm, now_ms, |minute| {
                minute.read(before.as_ref(), readings, passed_ms);
            })
        })
    }

    /// Fetches an HSM's new management records and its load.
    fn poll(&self, account: &str, cluster_id: &str, hsm_id: &str) -> Result<(), String> {
        let failed = |e: rusqlite::Error| e.to_string();
        let known =
            self.history.read(|db| LogCursor::find(db, cluster_id, hsm_id)).map_err(failed)?;
        let mut cursor = known.clone().unwrap_or_default();
        let report_from = |next: u64| {
            let report = self.provisioner.poll(cluster_id, hsm_id, next);
            report.map_err(|failure| failure.message().to_owned())
        };
        let report = report_from(cursor.next);
        let readings = report.as_ref().ok().map(|report| &report.readings);
        self.measure(account, (cluster_id, hsm_id), readings).map_err(failed)?;
        let mut page = report?.log;
        loop {
            if page.chain_id != cursor.chain {
                // A new chain is read from its beginning.
                let is_from_beginning = cursor.next == 0;
                cursor = LogCursor { chain: page.chain_id.clone(), next: 0 };
                if !is_from_beginning {
                    page = report_from(cursor.next)?.log;
                    continue;
                }
            }
            let is_last = page.next > page.last || page.next <= cursor.next;
            cursor.next = page.next.max(cursor.next);
            if known.as_ref() == Some(&cursor) {
                return Ok(());
            }
            let now_ms = (self.clock)();
            let origin = RecordOrigin { region: &self.file.region, account, cluster_id, hsm_id };
            let keep = |db: &Transaction<'_>| {
                for change in &page.changes {
                    record_change(db, &origin, change, now_ms)?;
                }
                cursor.keep(db, account, cluster_id, hsm_id, now_ms)
            };
            // An HSM's log grows all the time, even if nobody manages anything.
            let kept = if page.changes.is_empty() {
                self.history.change_lazily(keep)
            } else {
                self.history.change(keep)
            };
            kept.map_err(failed)?;
            if is_last {
                return Ok(());
            }
            page = report_from(cursor.next)?.log;
        }
    }
}

/// A record for the HSM's stream, and, if it is about users, an event.
fn record_change(
    db: &Connection,
    origin: &RecordOrigin<'_>,
    change: &ChangeRecord,
    now_ms: u64,
) -> rusqlite::Result<()> {
    let Some(message) = text::of_change(change) else { return Ok(()) };
    let record = LogRecord {
        number: 0,
        hsm_id: origin.hsm_id.to_owned(),
        time_ms: change.time_ms,
        ingested_ms: now_ms,
        message: message.trim_end().to_owned(),
    };
    record.insert(db, origin.cluster_id)?;
    of_change(origin, change).map_or(Ok(()), |event| event.write(db, false))
}

/// Marks a poll as finished, even after a panic.
struct PollGuard<'a> {
    poller: &'a HsmPoller,
    hsm_id: &'a str,
}

impl Drop for PollGuard<'_> {
    fn drop(&mut self) {
        lock(&self.poller.busy).remove(self.hsm_id);
    }
}
