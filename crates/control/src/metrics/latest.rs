//! The newest readings of each HSM, in Prometheus's text form.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Mutex;

use crate::lock;
use crate::observer::HsmReadings;

/// An HSM that has not been asked for this long counts as gone.
const FORGOTTEN_MS: u64 = 60_000;

/// Each HSM's latest readings.
#[derive(Default)]
pub(crate) struct LatestReadings(Mutex<BTreeMap<HsmKey, PollResult>>);

/// A cluster's id and an HSM's.
pub(super) type HsmKey = (String, String);

/// One poll of an HSM.
#[derive(Clone, Default)]
pub(crate) struct PollResult {
    /// When, in milliseconds since 1970.
    pub(crate) at_ms: u64,
    /// Its readings then, or its last ones if it did not answer.
    pub(crate) readings: Option<HsmReadings>,
    pub(crate) answers: bool,
}

/// A family of Prometheus's: its name, type and help, and its value, which is NaN if the HSM has none.
type MetricFamily = (&'static str, &'static str, &'static str, fn(&HsmReadings) -> f64);

pub(super) const FAMILIES: [MetricFamily; 13] = [
    ("connections", "gauge", "Open connections of clients.", |now| now.connections as f64),
    ("session_objects", "gauge", "Session objects.", |now| now.session_objects as f64),
    ("token_objects", "gauge", "Token objects of the cluster.", |now| now.token_objects as f64),
    ("users", "gauge", "Users of the cluster.", |now| now.users as f64),
    ("users_max", "gauge", "Maximum number of users in the cluster.", |now| now.users_max as f64),
    ("memory_bytes", "gauge", "Memory of the HSM's process in RAM.", |now| now.memory_bytes as f64),
    ("audit_log_bytes", "gauge", "Bytes of the audit log.", |now| now.audit_bytes as f64),
    ("audit_log_bytes_max", "gauge", "Capacity of the audit log in bytes.", |now| {
        now.audit_bytes_max as f64
    }),
    ("cpu_seconds_total", "counter", "Processor time.", |now| now.cpu_ms as f64 / 1e3),
    ("requests_total", "counter", "Requests handled.", |now| now.requests as f64),
    ("request_errors_total", "counter", "Requests that failed.", |now| now.refused as f64),
    ("key_uses_total", "counter", "Operations that used a key.", |now| now.key_uses as f64),
    ("certificate_seconds_left", "gauge", "Seconds until the first certificate expires.", |now| {
        now.certificate_seconds_left.map_or(f64::NAN, |left| left as f64)
    }),
];

/// Bounds of the latencies' histogram: powers of two, in microseconds, as the HSM's own buckets have them.
pub(super) const BOUNDS: std::ops::RangeInclusive<u32> = 4..=24;

impl LatestReadings {
    /// Records a poll, and returns the previous one.
    pub(crate) fn note(
        &self,
        cluster_id: &str,
        hsm_id: &str,
        readings: Option<HsmReadings>,
        at_ms: u64,
    ) -> Option<PollResult> {
        let name = (cluster_id.to_owned(), hsm_id.to_owned());
        let mut all = lock(&self.0);
        let before = all.get(&name).cloned();
        let answers = readings.is_some();
        let known = || before.as_ref().and_then(|before| before.readings.clone());
        let readings = readings.or_else(known);
        all.insert(name, PollResult { at_ms, readings, answers });
        before
    }

    /// All of it, for a scrape.
    pub(crate) fn text(&self, now_ms: u64) -> String {
        self.with_results(now_ms, text)
    }

    /// Runs `make` on the current HSMs' latest polls.
    pub(super) fn with_results<T>(
        &self,
        now_ms: u64,
        make: impl FnOnce(&BTreeMap<HsmKey, PollResult>) -> T,
    ) -> T {
        let mut all = lock(&self.0);
        all.retain(|_, poll| now_ms.saturating_sub(poll.at_ms) < FORGOTTEN_MS);
        make(&all)
    }
}

fn text(all: &BTreeMap<HsmKey, PollResult>) -> String {
    let mut text = String::new();
    let labels = |(cluster, hsm): &HsmKey| format!("cluster_id=\"{cluster}\",hsm_id=\"{hsm}\"");
    // Writing to a String has no error.
    let mut family =
        |name: &str, kind: &str, help: &str, value: &dyn Fn(&PollResult) -> Option<f64>| {
            let _ = writeln!(text, "# HELP strongroom_hsm_{name} {help}");
            let _ = writeln!(text, "# TYPE strongroom_hsm_{name} {kind}");
            for (hsm, poll) in all.iter() {
                if let Some(value) = value(poll).filter(|value| !value.is_nan()) {
                    let _ = writeln!(text, "strongroom_hsm_{name}{{{}}} {value}", labels(hsm));
                }
            }
        };
    let up = |poll: &PollResult| Some(f64::from(u8::from(poll.answers)));
    family("up", "gauge", "1 if the HSM responds, else 0.", &up);
    for (name, kind, help, value) in FAMILIES {
        family(name, kind, help, &|poll| poll.readings.as_ref().map(value));
    }
    let name = "strongroom_hsm_request_duration_seconds";
    let _ = writeln!(text, "# HELP {name} How long requests took in the HSM.");
    let _ = writeln!(text, "# TYPE {name} histogram");
    for (hsm, poll) in all.iter() {
        let Some(readings) = &poll.readings else { continue };
        let labels = labels(hsm);
        for power in BOUNDS {
            let bound = 1_u64 << power;
            let below = readings.latencies.iter().filter(|latency| latency.below_us <= bound);
            let count: u64 = below.map(|latency| latency.count).sum();
            let seconds = bound as f64 / 1e6;
            let _ = writeln!(text, "{name}_bucket{{{labels},le=\"{seconds}\"}} {count}");
        }
        let count: u64 = readings.latencies.iter().map(|latency| latency.count).sum();
        let _ = writeln!(text, "{name}_bucket{{{labels},le=\"+Inf\"}} {count}");
        let _ = writeln!(text, "{name}_sum{{{labels}}} {}", readings.microseconds as f64 / 1e6);
        let _ = writeln!(text, "{name}_count{{{labels}}} {count}");
    }
    text
}
