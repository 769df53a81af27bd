//! The newest readings of each HSM.

use std::collections::BTreeMap;
use std::sync::Mutex;

use crate::lock;
use crate::observer::HsmReadings;
use strongroom_monitoring::{HsmMetricsInput, hsm_metrics};

/// An HSM that has not been asked for this long counts as gone.
const FORGOTTEN_MS: u64 = 60_000;

/// Each HSM's latest readings.
#[derive(Default)]
pub(crate) struct LatestReadings(Mutex<BTreeMap<HsmKey, PollResult>>);

/// A cluster's id and an HSM's.
type HsmKey = (String, String);

/// One poll of an HSM.
#[derive(Clone, Default)]
pub(crate) struct PollResult {
    /// When, in milliseconds since 1970.
    pub(crate) at_ms: u64,
    /// Its readings then, or its last ones if it did not answer.
    pub(crate) readings: Option<HsmReadings>,
    answers: bool,
    /// When its cluster's newest backup was made, in milliseconds since 1970.
    last_backup_ms: Option<u64>,
}

impl LatestReadings {
    /// Records a poll, and returns the previous one.
    pub(crate) fn note(
        &self,
        (cluster_id, hsm_id): (&str, &str),
        readings: Option<HsmReadings>,
        last_backup_ms: Option<u64>,
        at_ms: u64,
    ) -> Option<PollResult> {
        let name = (cluster_id.to_owned(), hsm_id.to_owned());
        let mut all = lock(&self.0);
        let before = all.get(&name).cloned();
        let answers = readings.is_some();
        let known = || before.as_ref().and_then(|before| before.readings.clone());
        let readings = readings.or_else(known);
        all.insert(name, PollResult { at_ms, readings, answers, last_backup_ms });
        before
    }

    /// All of it, for a scrape.
    pub(crate) fn text(&self, now_ms: u64) -> String {
        self.with_samples(now_ms, |samples, _| hsm_metrics(samples))
    }

    /// Runs `make` on the current HSMs' latest samples, and their times in milliseconds since 1970.
    pub(super) fn with_samples<T>(
        &self,
        now_ms: u64,
        make: impl FnOnce(&[HsmMetricsInput<'_>], &[u64]) -> T,
    ) -> T {
        let mut all = lock(&self.0);
        all.retain(|_, poll| now_ms.saturating_sub(poll.at_ms) < FORGOTTEN_MS);
        let (samples, times): (Vec<_>, Vec<_>) =
            all.iter().map(|(key, poll)| (poll.sample(key), poll.at_ms)).unzip();
        make(&samples, &times)
    }
}

impl PollResult {
    /// A silent HSM keeps its counters. Its last status would claim a majority that it no longer has.
    fn sample<'a>(&'a self, (cluster_id, hsm_id): &'a HsmKey) -> HsmMetricsInput<'a> {
        let known = self.readings.as_ref();
        let current = known.filter(|_| self.answers);
        HsmMetricsInput {
            cluster_id,
            hsm_id,
            status: current.map(|readings| &readings.status),
            load: known.map(|readings| &readings.load),
            disk: current.and_then(|readings| readings.disk),
            last_backup_seconds: self.last_backup_ms.map(|ms| ms / 1000),
            certificates: known.map_or(&[], |readings| &readings.certificates),
        }
    }
}
