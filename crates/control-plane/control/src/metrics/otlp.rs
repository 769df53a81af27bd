//! The newest readings for a collector that speaks OTLP over HTTP, in its JSON form
//! (<https://opentelemetry.io/docs/specs/otlp/#otlphttp>).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};
use strongroom_aws::env_var;
use strongroom_aws::http_client;
use strongroom_aws::http_client::HttpSettings;
use strongroom_monitoring::hsm_families::{BOUNDS, FAMILIES, HsmMetricsInput, Series};
use strongroom_wire::admin::LoadReply;
use tokio::runtime::Handle;
use ureq::Agent;
use ureq::http::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use ureq::http::{Request, Uri};

use super::LatestReadings;
use crate::region_file::SecretAccessKey;

/// A collector that does not answer misses no more than some readings.
const TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: u64 = 64 * 1024;
const MESSAGE_CHARS_MAX: usize = 500;
const EVERY_SECONDS: u64 = 60;
/// AGGREGATION_TEMPORALITY_CUMULATIVE: since the HSM has started.
const CUMULATIVE: u32 = 2;

/// Member `otlp` of the region file.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct OtlpSettings {
    /// A URL such as `http://127.0.0.1:4318`: the collector takes metrics at `/v1/metrics` below it.
    endpoint: String,
    /// Sent with each request, as for its authorization.
    #[serde(default)]
    headers: BTreeMap<String, SecretAccessKey>,
    #[serde(default = "every_seconds")]
    every_seconds: u64,
}

fn every_seconds() -> u64 {
    EVERY_SECONDS
}

/// Exports to a collector.
pub(crate) struct OtlpExporter {
    /// The time between two exports.
    pub(crate) every_seconds: u64,
    agent: Agent,
    url: Uri,
    headers: HeaderMap,
    runtime: Handle,
    latest: Arc<LatestReadings>,
}

impl OtlpExporter {
    /// Sends nothing yet.
    ///
    /// # Errors
    /// If the settings are invalid, as a message.
    pub(crate) fn open(
        settings: &OtlpSettings,
        latest: Arc<LatestReadings>,
        runtime: &Handle,
    ) -> Result<Self, String> {
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        for (name, value) in &settings.headers {
            let known = HeaderName::try_from(name).map_err(|e| format!("`{name}`: {e}"))?;
            let mut value =
                HeaderValue::try_from(value.text()).map_err(|e| format!("`{name}`: {e}"))?;
            value.set_sensitive(true);
            headers.insert(known, value);
        }
        let url = format!("{}/v1/metrics", settings.endpoint.trim_end_matches('/'));
        let url = http_client::parse_endpoint(&url)?;
        let http = HttpSettings::new(&env_var).map_err(|e| e.to_string())?;
        let (every_seconds, agent) = (settings.every_seconds, http.agent(&url, TIMEOUT));
        Ok(Self { every_seconds, agent, url, headers, runtime: runtime.clone(), latest })
    }

    /// Sends the newest readings without waiting for an answer.
    pub(crate) fn export(&self, now_ms: u64) {
        let Some(request) = self.latest.with_samples(now_ms, request) else { return };
        let mut builder = Request::post(&self.url);
        if let Some(headers) = builder.headers_mut() {
            headers.clone_from(&self.headers);
        }
        let (agent, url) = (self.agent.clone(), self.url.clone());
        let builder = builder.body(request.to_string());
        self.runtime.spawn_blocking(move || {
            let result = builder.map_err(Into::into).and_then(|builder| agent.run(builder));
            match result {
                Ok(mut response) if response.status().is_success() => {
                    let body =
                        response.body_mut().with_config().limit(RESPONSE_BYTES_MAX).read_to_vec();
                    if let Some((count, why)) = partial_success(&body.unwrap_or_default()) {
                        tracing::warn!(
                            "{url} rejected {count} data points (partialSuccess): {why:?}"
                        );
                    }
                }
                Ok(response) => {
                    tracing::warn!("{url} did not accept the metrics: {}", response.status())
                }
                Err(e) => tracing::warn!("{url} did not accept the metrics: {e}"),
            }
        });
    }
}

/// How many data points the collector rejected, and its message. An empty `partialSuccess` means full success.
fn partial_success(response: &[u8]) -> Option<(u64, String)> {
    let response: Value = serde_json::from_slice(response).ok()?;
    let partial = &response["partialSuccess"];
    let count = &partial["rejectedDataPoints"];
    let count = count.as_u64().or_else(|| count.as_str()?.parse().ok()).unwrap_or(0);
    let message = partial["errorMessage"].as_str().unwrap_or_default();
    (count > 0 || !message.is_empty())
        .then(|| (count, message.chars().take(MESSAGE_CHARS_MAX).collect()))
}

/// An ExportMetricsServiceRequest; none if there is nothing to tell.
fn request(samples: &[HsmMetricsInput<'_>], times_ms: &[u64]) -> Option<Value> {
    let resources = samples.iter().zip(times_ms).map(|(sample, at_ms)| resource(sample, *at_ms));
    (!samples.is_empty()).then(|| json!({ "resourceMetrics": resources.collect::<Vec<_>>() }))
}

/// One HSM.
fn resource(sample: &HsmMetricsInput<'_>, at_ms: u64) -> Value {
    let time = (at_ms * 1_000_000).to_string();
    let attribute =
        |key: &str, value: &str| json!({ "key": key, "value": { "stringValue": value } });
    let point = |series: Series<'_>| {
        let mut point = json!({ "timeUnixNano": time, "asDouble": series.value });
        if let Some((key, value)) = series.label {
            point["attributes"] = json!([attribute(key, value)]);
        }
        point
    };
    let mut metrics = Vec::new();
    for family in FAMILIES {
        let points: Vec<Value> = family.series(sample).into_iter().map(&point).collect();
        if points.is_empty() {
            continue;
        }
        let name = format!("strongroom.hsm.{}", family.name.trim_end_matches("_total"));
        let mut metric = json!({ "name": name, "description": family.help });
        if family.is_counter() {
            metric["sum"] = json!({
                "aggregationTemporality": CUMULATIVE, "isMonotonic": true, "dataPoints": points,
            });
        } else {
            metric["gauge"] = json!({ "dataPoints": points });
        }
        metrics.push(metric);
    }
    if let Some(load) = sample.load {
        metrics.push(json!({
            "name": "strongroom.hsm.request.duration",
            "description": "How long requests took in the HSM.",
            "unit": "us",
            "histogram": {
                "aggregationTemporality": CUMULATIVE,
                "dataPoints": [latencies(load, &time)],
            },
        }));
    }
    json!({
        "resource": { "attributes": [
            attribute("service.name", "strongroom"),
            attribute("service.instance.id", sample.hsm_id),
            attribute("cluster_id", sample.cluster_id),
            attribute("hsm_id", sample.hsm_id),
        ] },
        "scopeMetrics": [{ "scope": { "name": "strongroom" }, "metrics": metrics }],
    })
}

/// Numbers of 64 bits are texts in this form.
fn latencies(load: &LoadReply, time: &str) -> Value {
    let mut counts = vec![0_u64; BOUNDS.count() + 1];
    for latency in &load.latencies {
        let at = BOUNDS.into_iter().position(|power| latency.below_microseconds <= 1 << power);
        counts[at.unwrap_or(BOUNDS.count())] += latency.count;
    }
    json!({
        "timeUnixNano": time,
        "count": counts.iter().sum::<u64>().to_string(),
        "sum": load.microseconds as f64,
        "bucketCounts": counts.iter().map(u64::to_string).collect::<Vec<_>>(),
        "explicitBounds": BOUNDS.map(|power| f64::from(1_u32 << power)).collect::<Vec<_>>(),
    })
}
