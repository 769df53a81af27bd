//! The API server: HTTP, signatures, protocols and rate limits. The layers behind it see only authenticated callers, and
//! documents of bounded size and depth.
//!
//! - `http`: accepts connections, and reads whole requests.
//! - `operation`, `service`: which operation of which service a request names.
//! - `metrics_endpoint`: `GET /metrics`.
//! - `console`: the console's calls, which need no signature.

mod console;
mod http;
mod metrics_endpoint;
pub(crate) mod operation;
mod service;

use std::net::IpAddr;
use std::sync::{Arc, Mutex};

pub(crate) use http::serve;
pub(crate) use metrics_endpoint::MetricsEndpoint;
pub(crate) use service::AwsService;
pub(crate) use strongroom_aws::throttle::RateLimiter;

use strongroom_aws::document::Document;
use strongroom_aws::sigv4::{self, Request};

use crate::api::monitoring::metrics::query_name;
use crate::api::monitoring::{CallEffect, MonitoringApi, effect};
use crate::api::{Api, ApiCall, Caller};
use crate::api_error::{self, ApiError, ErrorCode};
use crate::lock;
use crate::region_file::RegionFile;
use crate::server::operation::{FORM, Protocol, RequestHead};
use crate::trail::{CallRecord, Trail};
use crate::{ids, query};

/// The largest body: two certificates of 20,000 characters, or a policy of 20,000, plus overhead.
pub(crate) const BODY_BYTES_MAX: usize = 128 * 1024;

/// Answers requests.
pub(crate) struct ApiServer {
    file: Arc<RegionFile>,
    api: Api,
    monitoring: MonitoringApi,
    trail: Trail,
    metrics_endpoint: MetricsEndpoint,
    throttle: Mutex<RateLimiter>,
    /// Milliseconds since 1970.
    clock: fn() -> u64,
}

/// A request that has arrived whole.
pub(crate) struct HttpRequest {
    pub(crate) from: IpAddr,
    pub(crate) method: String,
    pub(crate) path: String,
    pub(crate) query: String,
    /// Names in lower case.
    pub(crate) headers: Vec<(String, Vec<u8>)>,
    pub(crate) body: Vec<u8>,
}

/// A response.
pub(crate) struct HttpResponse {
    pub(crate) status: u16,
    pub(crate) protocol: Protocol,
    pub(crate) request_id: String,
    /// The error's name in CloudWatch's query protocol, which SDKs show.
    pub(crate) query_error: Option<String>,
    pub(crate) body: Vec<u8>,
}

impl HttpResponse {
    /// Refuses a request whose operation is unknown.
    pub(crate) fn refusal(protocol: Protocol, error: ApiError) -> Self {
        Self::new(protocol, "", new_request_id(), Err(error))
    }

    fn new(
        protocol: Protocol,
        operation: &str,
        request_id: String,
        result: Result<Document, ApiError>,
    ) -> Self {
        let (status, body) = match result {
            Ok(output) => (200, protocol.encode(operation, &output, &request_id)),
            Err(error) => {
                let (name, status) = api_error::name_and_status(error.code);
                let (code, message) = (query_name(name), &error.message);
                let body = if protocol == Protocol::Query {
                    query::encode_error(operation, code, status, message, &request_id)
                } else {
                    protocol.encode(operation, &api_error::document(&error, protocol), &request_id)
                };
                (status, body)
            }
        };
        Self { status, protocol, request_id, query_error: None, body }
    }
}

/// The caller that a request's access key belongs to.
struct KnownCaller {
    caller: Caller,
    /// Whether its secret has signed the request.
    is_authenticated: bool,
    refusal: Option<ApiError>,
}

fn new_request_id() -> String {
    // Without random bytes there is no id, and nothing else goes on either.
    ids::new_uuid().unwrap_or_default()
}

impl HttpRequest {
    fn text(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(known, _)| known == name);
        found.and_then(|(_, value)| std::str::from_utf8(value).ok())
    }

    pub(crate) fn head(&self) -> RequestHead<'_> {
        let content_type = self.text("content-type");
        let is_form = content_type.is_some_and(|of| of.starts_with(FORM));
        RequestHead {
            method: &self.method,
            path: &self.path,
            target: self.text("x-amz-target"),
            content_type,
            smithy: self.text("smithy-protocol"),
            action: if is_form { query::action(&self.body) } else { None },
        }
    }
}

impl ApiServer {
    pub(crate) fn new(
        api: Api,
        monitoring: MonitoringApi,
        trail: Trail,
        metrics_endpoint: MetricsEndpoint,
        clock: fn() -> u64,
    ) -> Self {
        let file = Arc::clone(&api.file);
        let throttle = Mutex::new(RateLimiter::new(file.rate));
        Self { file, api, monitoring, trail, metrics_endpoint, throttle, clock }
    }

    /// Answers one request.
    pub(crate) fn answer(&self, request: &HttpRequest) -> HttpResponse {
        let head = request.head();
        let request_id = new_request_id();
        let result = self.result(request, head, &request_id);
        let (service, operation) = head.operation().unwrap_or((AwsService::CloudHsm, ""));
        let is_metrics = |_: &&ApiError| service == AwsService::CloudWatch;
        let query_error = result.as_ref().err().filter(is_metrics).map(|error| {
            let (name, status) = api_error::name_and_status(error.code);
            let fault = if status < 500 { "Sender" } else { "Receiver" };
            format!("{};{fault}", query_name(name))
        });
        HttpResponse {
            query_error,
            ..HttpResponse::new(head.protocol(), operation, request_id, result)
        }
    }

    fn result(
        &self,
        request: &HttpRequest,
        head: RequestHead<'_>,
        request_id: &str,
    ) -> Result<Document, ApiError> {
        let now_ms = (self.clock)();
        let (service, operation) = head.operation()?;
        let effect = effect(service, operation);
        let KnownCaller { caller, is_authenticated, refusal } =
            self.authenticate(request, service, now_ms)?;
        let call_record = CallRecord {
            service,
            operation,
            caller: &caller,
            is_authenticated,
            input: None,
            from: request.from,
            agent: request.text("user-agent"),
            request_id,
            now_ms,
        };
        if let Some(error) = refusal {
            if effect != CallEffect::Unrecorded {
                self.trail.refused(&call_record, effect == CallEffect::Reads, &error);
            }
            return Err(error);
        }
        let input = head.protocol().decode(&request.body);
        let call_record = CallRecord { input: input.as_ref().ok(), ..call_record };
        let answer = || {
            let call = ApiCall {
                caller: &caller,
                operation,
                input: input.as_ref().map_err(Clone::clone)?,
                body: &request.body,
                // The second name is the PHP SDK's.
                invocation: request
                    .text("amz-sdk-invocation-id")
                    .or_else(|| request.text("aws-sdk-invocation-id")),
                now_ms,
            };
            self.dispatch(service, &call)
        };
        match effect {
            CallEffect::Changes => self.trail.changing(&call_record, answer),
            CallEffect::Reads => self.trail.reading(&call_record, answer),
            CallEffect::Unrecorded => answer(),
        }
    }

    fn dispatch(&self, service: AwsService, call: &ApiCall<'_>) -> Result<Document, ApiError> {
        match service {
            AwsService::CloudHsm => self.api.call(call),
            _ => self.monitoring.call(service, call),
        }
    }

    /// Identifies the caller, and checks signature and rate.
    ///
    /// # Errors
    /// The refusal of a request that names no access key of the region.
    fn authenticate(
        &self,
        request: &HttpRequest,
        service: AwsService,
        now_ms: u64,
    ) -> Result<KnownCaller, ApiError> {
        let signed = Request {
            method: &request.method,
            path: &request.path,
            query: &request.query,
            headers: &sigv4::borrow_headers(&request.headers),
            body: &request.body,
        };
        let secret = |id: &str| self.file.access_key(id).map(|(_, key)| &key.secret);
        let (region, signed_for) = (&self.file.region, service.signed_for());
        let key_id = match sigv4::verify(&signed, region, signed_for, now_ms / 1000, secret) {
            Ok(key_id) => key_id,
            // Tell the account about callers who name its access key without knowing the secret.
            Err(error) => {
                let claimed = sigv4::claimed_key(&signed).and_then(|id| self.caller(id));
                let Some(caller) = claimed else { return Err(error) };
                return Ok(KnownCaller { caller, is_authenticated: false, refusal: Some(error) });
            }
        };
        let caller = self.caller(&key_id).ok_or_else(|| {
            ApiError::new(ErrorCode::UnrecognizedClient, "The access key no longer exists.")
        })?;
        let admitted = lock(&self.throttle).admits(&key_id, now_ms);
        let throttled = || ApiError::new(ErrorCode::Throttling, "Rate exceeded");
        Ok(KnownCaller { caller, is_authenticated: true, refusal: (!admitted).then(throttled) })
    }

    fn caller(&self, key_id: &str) -> Option<Caller> {
        let (account, key) = self.file.access_key(key_id)?;
        Some(Caller {
            account: account.id.clone(),
            access_key: key.id.clone(),
            user: key.user.clone(),
            policy: key.policy,
        })
    }
}

#[cfg(test)]
mod tests;
