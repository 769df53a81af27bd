//! Counters for Prometheus. They name operations and errors, never a key or a caller.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::time::Duration;

/// The external key store must answer within 0.25 s.
const BOUNDS_SECONDS: [f64; 7] = [0.0005, 0.001, 0.005, 0.025, 0.25, 1.0, f64::INFINITY];

#[derive(Default)]
pub(crate) struct Metrics {
    /// `kms` or `kmip`.
    protocol: String,
    /// By front, operation and result.
    requests: BTreeMap<[&'static str; 3], Histogram>,
    pub(crate) events_lost: u64,
    /// The gateway could use no key at the last check.
    pub(crate) has_outage: bool,
}

#[derive(Default)]
struct Histogram {
    within: [u64; BOUNDS_SECONDS.len()],
    seconds: f64,
}

impl Metrics {
    pub(crate) fn new(protocol: &str) -> Self {
        Self { protocol: protocol.to_lowercase(), ..Self::default() }
    }

    pub(crate) fn count(&mut self, labels: [&'static str; 3], took: Duration) {
        let histogram = self.requests.entry(labels).or_default();
        histogram.seconds += took.as_secs_f64();
        for (count, bound) in histogram.within.iter_mut().zip(BOUNDS_SECONDS) {
            *count += u64::from(took.as_secs_f64() <= bound);
        }
    }
}

impl Display for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = format!("strongroom_{}_request_seconds", self.protocol);
        writeln!(f, "# HELP {name} Time to answer a request.\n# TYPE {name} histogram")?;
        for ([front, operation, result], Histogram { within, seconds }) in &self.requests {
            let labels = format!(r#"front="{front}",operation="{operation}",result="{result}""#);
            for (count, bound) in within.iter().zip(BOUNDS_SECONDS) {
                let bound = bound.to_string().replace("inf", "+Inf");
                writeln!(f, r#"{name}_bucket{{{labels},le="{bound}"}} {count}"#)?;
            }
            let [.., all] = within;
            writeln!(f, "{name}_sum{{{labels}}} {seconds}\n{name}_count{{{labels}}} {all}")?;
        }
        let name = format!("strongroom_{}_events_lost_total", self.protocol);
        writeln!(f, "# HELP {name} Events that could not be written.\n# TYPE {name} counter")?;
        writeln!(f, "{name} {}", self.events_lost)?;
        let name = "strongroom_gateway_up";
        writeln!(f, "# HELP {name} Whether the gateway can use an HSM.\n# TYPE {name} gauge")?;
        writeln!(f, r#"{name}{{gateway="{}"}} {}"#, self.protocol, u8::from(!self.has_outage))
    }
}
