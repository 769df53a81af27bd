//! Samples HSMs twice a second while somebody looks at them.
//!
//! Each HSM has its own thread, so one that hangs delays neither the others nor a page. All viewers share the samples.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};

use strongroom_pki::calendar;
use strongroom_wire::admin::LoadReply;

use crate::inspector::{ClusterInspector, HsmSample, HsmSampler, SampleError};
use crate::lock;

/// How far back the charts go.
pub(crate) const HISTORY_SECONDS: u64 = 120;
const PAUSE: Duration = Duration::from_millis(500);
/// An HSM hangs if its last sample is older than this.
const STALE: Duration = Duration::from_millis(1500);
/// How long a page waits for the first samples.
const FIRST_SAMPLE_TIMEOUT: Duration = Duration::from_millis(500);
/// A thread ends when no page has shown its HSM for this long.
const UNWATCHED: Duration = Duration::from_secs(10 * 60);

/// The watched HSMs.
pub(crate) struct HsmMonitor {
    inspector: Arc<dyn ClusterInspector>,
    shared: Arc<MonitorState>,
}

#[derive(Default)]
struct MonitorState {
    watched: Mutex<HashMap<HsmKey, MonitoredHsm>>,
    sampled: Condvar,
}

/// The ids of a cluster and its HSM.
type HsmKey = (String, String);

struct MonitoredHsm {
    started: Instant,
    shown: Instant,
    latest: Option<(Instant, Result<Arc<HsmSample>, SampleError>)>,
    history: RateHistory,
}

/// The monitor's view of one HSM.
pub(crate) struct HsmReading {
    pub(crate) sample: Result<Arc<HsmSample>, SampleError>,
    pub(crate) history: RateHistory,
}

/// Rates by the second (since 1970) in which they were measured.
pub(crate) type RateHistory = BTreeMap<u64, RequestRates>;

/// How fast an HSM's counters rose, per second.
#[derive(Clone, Copy, Default)]
pub(crate) struct RequestRates {
    pub(crate) requests: f64,
    pub(crate) errors: f64,
    /// The time that the requests took together.
    pub(crate) microseconds: f64,
    pub(crate) cpu_ms: f64,
}

impl HsmMonitor {
    pub(crate) fn new(inspector: Arc<dyn ClusterInspector>) -> Self {
        Self { inspector, shared: Arc::default() }
    }

    /// The readings of these HSMs, in the same order. Starts watching those that are new.
    pub(crate) fn read<'a>(
        &self,
        cluster_id: &str,
        hsm_ids: impl Iterator<Item = &'a String>,
    ) -> Vec<HsmReading> {
        let keys: Vec<HsmKey> =
            hsm_ids.map(|hsm_id| (cluster_id.to_owned(), hsm_id.clone())).collect();
        keys.iter().for_each(|key| self.watch(key));
        let is_pending = |hsm: &MonitoredHsm| {
            hsm.latest.is_none() && hsm.started.elapsed() < FIRST_SAMPLE_TIMEOUT
        };
        drop(self.shared.sampled.wait_timeout_while(
            lock(&self.shared.watched),
            FIRST_SAMPLE_TIMEOUT,
            |watched| keys.iter().filter_map(|key| watched.get(key)).any(is_pending),
        ));
        let watched = lock(&self.shared.watched);
        let reading = |hsm: Option<&MonitoredHsm>| HsmReading {
            sample: match hsm.and_then(|hsm| hsm.latest.as_ref()) {
                Some((at, sample)) if at.elapsed() < STALE => sample.clone(),
                _ => Err(SampleError::NoAnswer),
            },
            history: hsm.map(|hsm| hsm.history.clone()).unwrap_or_default(),
        };
        keys.iter().map(|key| reading(watched.get(key))).collect()
    }

    fn watch(&self, key: &HsmKey) {
        let (mut watched, now) = (lock(&self.shared.watched), Instant::now());
        if let Some(hsm) = watched.get_mut(key) {
            hsm.shown = now;
            return;
        }
        let (shared, owned, probe) =
            (Arc::clone(&self.shared), key.clone(), self.inspector.probe(&key.0, &key.1));
        if let Err(e) =
            std::thread::Builder::new().spawn(move || shared.keep_sampling(&owned, probe))
        {
            return tracing::warn!("the console cannot monitor {}: {e}", key.1);
        }
        watched.insert(
            key.clone(),
            MonitoredHsm { started: now, shown: now, latest: None, history: RateHistory::new() },
        );
    }
}

impl MonitorState {
    fn keep_sampling(&self, key: &HsmKey, mut probe: Box<dyn HsmSampler>) {
        let mut meter = RateMeter::default();
        loop {
            let sample = probe.sample().map(Arc::new);
            let mut watched = lock(&self.watched);
            let Some(hsm) = watched.get_mut(key).filter(|hsm| hsm.shown.elapsed() < UNWATCHED)
            else {
                watched.remove(key);
                return;
            };
            match &sample {
                Ok(sample) => {
                    meter.record(&sample.load, Instant::now(), calendar::now(), &mut hsm.history)
                }
                Err(_) => meter = RateMeter::default(),
            }
            hsm.latest = Some((Instant::now(), sample));
            drop(watched);
            self.sampled.notify_all();
            std::thread::sleep(PAUSE);
        }
    }
}

/// Turns counters into rates. It holds the counters that it last used, with their instant and second.
#[derive(Default)]
struct RateMeter(Option<(LoadReply, Instant, u64)>);

impl RateMeter {
    fn record(&mut self, load: &LoadReply, at: Instant, second: u64, history: &mut RateHistory) {
        if let Some((before, then, last_second)) = &self.0 {
            if second == *last_second {
                return;
            }
            // A restarted HSM counts from zero.
            let rate = |counter: fn(&LoadReply) -> u64| {
                counter(load).saturating_sub(counter(before)) as f64 / (at - *then).as_secs_f64()
            };
            let rates = RequestRates {
                requests: rate(|load| load.requests),
                errors: rate(|load| load.refused),
                microseconds: rate(|load| load.microseconds),
                cpu_ms: rate(|load| load.cpu_ms),
            };
            let kept = second.saturating_sub(HISTORY_SECONDS + 1)..=second;
            history.retain(|second, _| kept.contains(second));
            history
                .extend(kept.filter(|second| second > last_second).map(|second| (second, rates)));
        }
        self.0 = Some((load.clone(), at, second));
    }
}

impl std::ops::AddAssign for RequestRates {
    fn add_assign(&mut self, other: Self) {
        self.requests += other.requests;
        self.errors += other.errors;
        self.microseconds += other.microseconds;
        self.cpu_ms += other.cpu_ms;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_sample_is_spread_over_its_seconds_and_a_restart_counts_nothing() {
        let (mut meter, mut history, start) =
            (RateMeter::default(), RateHistory::new(), Instant::now());
        for (second, requests) in [(0, 500), (1, 600), (3, 700), (4, 5)] {
            let load = LoadReply { requests, ..LoadReply::default() };
            meter.record(&load, start + Duration::from_secs(second), second, &mut history);
        }
        assert!(history.values().map(|rates| rates.requests).eq([100.0, 50.0, 50.0, 0.0]));
    }
}
