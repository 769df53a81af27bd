//! What a gateway tells its operator: events, metrics, and whether it can use the HSMs.

use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Response, StatusCode};
use strongroom_wire::health::Problem;

use crate::metrics::Metrics;
use crate::{CallerConnections, EventFiles, Protocol, lock, now_ms};

/// One gateway's events, metrics and outage.
pub struct Monitor {
    /// Its open connections.
    pub connections: Arc<CallerConnections>,
    events: Option<EventFiles>,
    metrics: Mutex<Metrics>,
    /// Why it could use no key at the last check.
    pub(crate) outage: RwLock<Option<Problem>>,
}

impl Monitor {
    /// Without `events`, it only counts.
    pub fn new<P: Protocol>(events: Option<EventFiles>) -> Self {
        Self {
            connections: Arc::default(),
            events,
            metrics: Mutex::new(Metrics::new(P::NAME)),
            outage: RwLock::default(),
        }
    }

    /// Counts a request by its front, operation and result, and writes its event if it has one.
    pub fn record(
        &self,
        labels: [&'static str; 3],
        took: Duration,
        line: impl FnOnce() -> Option<Vec<u8>>,
    ) {
        let written = self.events.as_ref().and_then(|files| Some(files.append(&line()?, now_ms())));
        let mut metrics = lock(&self.metrics);
        metrics.count(labels, took);
        if let Some(Err(e)) = written {
            metrics.events_lost += 1;
            if metrics.events_lost.is_power_of_two() {
                tracing::error!(lost = metrics.events_lost, "cannot write to the event log: {e}");
            }
        }
    }

    /// Why the gateway could use no key at the last check.
    pub fn outage(&self) -> Option<Problem> {
        self.outage.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The answer of the metrics port for `path`. The method does not matter: load balancers use GET, HEAD or OPTIONS.
    /// `/ping` answers 200 while an HSM serves the gateway, and otherwise 503 with the cause.
    pub fn page(&self, path: &str) -> Response<Full<Bytes>> {
        match (path, self.outage()) {
            ("/ping", None) => text_response(200, "pong\n"),
            ("/ping", Some(problem)) => text_response(503, format!("{}\n", problem.message)),
            ("/metrics", outage) => {
                let mut metrics = lock(&self.metrics);
                metrics.has_outage = outage.is_some();
                text_response(200, metrics.to_text(self.connections.usage()))
            }
            _ => text_response(404, "not found: this port serves only /metrics and /ping\n"),
        }
    }
}

/// An HTTP response in plain text.
pub fn text_response(status: u16, text: impl Into<Vec<u8>>) -> Response<Full<Bytes>> {
    response(status, "text/plain; version=0.0.4; charset=utf-8", text.into())
}

/// An HTTP response.
pub fn response(status: u16, content_type: &'static str, body: Vec<u8>) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::from(body));
    *response.status_mut() =
        StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}
