//! Counters for Prometheus. They name operations and errors, never a key or a caller.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_monitoring::{MetricType, PrometheusText};
use strongroom_wire::usage::ResourceUsage;

/// The external key store must answer within 0.25 s.
const BOUNDS_SECONDS: [f64; 6] = [0.0005, 0.001, 0.005, 0.025, 0.25, 1.0];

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
    count: u64,
}

impl Metrics {
    pub(crate) fn new(protocol: &str) -> Self {
        Self { protocol: protocol.to_lowercase(), ..Self::default() }
    }

    pub(crate) fn count(&mut self, labels: [&'static str; 3], took: Duration) {
        let histogram = self.requests.entry(labels).or_default();
        histogram.count += 1;
        histogram.seconds += took.as_secs_f64();
        for (count, bound) in histogram.within.iter_mut().zip(BOUNDS_SECONDS) {
            *count += u64::from(took.as_secs_f64() <= bound);
        }
    }

    /// The body of a scrape.
    pub(crate) fn to_text(&self, connections: ResourceUsage) -> String {
        let (mut text, protocol) = (PrometheusText::default(), self.protocol.as_str());
        text.family(
            &format!("strongroom_{protocol}_request_seconds"),
            MetricType::Histogram,
            "Time to answer a request.",
        );
        for (&[front, operation, result], Histogram { within, seconds, count }) in &self.requests {
            let labels = [("front", front), ("operation", operation), ("result", result)];
            text.histogram(&labels, BOUNDS_SECONDS.into_iter().zip(*within), *seconds, *count);
        }
        let lost = format!("strongroom_{protocol}_events_lost_total");
        text.family(&lost, MetricType::Counter, "Events that could not be written.")
            .sample(&[], self.events_lost);
        text.family(
            "strongroom_gateway_up",
            MetricType::Gauge,
            "Whether the gateway can use an HSM.",
        )
        .sample(&[("gateway", protocol)], u8::from(!self.has_outage));
        for (name, kind, help, value) in [
            ("connections", MetricType::Gauge, "Open connections of callers.", connections.used),
            ("connections_max", MetricType::Gauge, "Their limit.", connections.limit),
            (
                "connections_refused_total",
                MetricType::Counter,
                "Connections closed for a holder's share.",
                connections.refusals,
            ),
        ] {
            text.family(&format!("strongroom_gateway_{name}"), kind, help)
                .sample(&[("gateway", protocol)], value);
        }
        text.finish()
    }
}
