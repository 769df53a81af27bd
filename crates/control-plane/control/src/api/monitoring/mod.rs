//! The region's history through AWS's services: events in CloudTrail, audit logs in CloudWatch Logs, and metrics in
//! CloudWatch.
//!
//! These operations only read. Any access key of the owning account may call them.
//!
//! Modules: `events`, `logs` with its filter `pattern`, and `metrics`.

mod events;
mod logs;
pub(crate) mod metrics;
mod pattern;

use std::sync::Arc;

use rusqlite::Connection;
use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_aws::input::Input;
use strongroom_aws::page::PageTokenCodec;

use super::{ApiCall, OPERATIONS, Operation, Result, shown};
use crate::api_error::{ApiError, ErrorCode, of_history};
use crate::history::HistoryDatabase;
use crate::region_file::RegionFile;
use crate::server::AwsService;
use crate::state::StateDatabase;
use crate::trail::TrailDelivery;

/// Answers calls to the services other than CloudHSM.
pub(crate) struct MonitoringApi {
    pub(crate) state: Arc<StateDatabase>,
    pub(crate) file: Arc<RegionFile>,
    pub(crate) history: Arc<HistoryDatabase>,
    pub(crate) delivery: Arc<TrailDelivery>,
}

/// A call, with everything that an operation works with.
#[derive(Clone, Copy)]
struct CallContext<'a> {
    records: &'a MonitoringApi,
    call: &'a ApiCall<'a>,
    input: Input<'a>,
}

impl<'a> CallContext<'a> {
    /// The caller's account.
    fn account(self) -> &'a str {
        &self.call.caller.account
    }

    /// Reads the history.
    fn history<T>(self, read: impl FnOnce(&Connection) -> rusqlite::Result<T>) -> Result<T> {
        self.records.history.read(read).map_err(of_history)
    }

    /// The page tokens that are bound to this question.
    fn tokens(self, question: String) -> PageTokenCodec<'a> {
        PageTokenCodec { key: self.records.state.token_key(), question: question.into_bytes() }
    }
}

type Handler = fn(CallContext<'_>) -> Result<Document>;

/// The operations, and whether each counts as a data read. Those get no event, because monitors make them constantly.
const LOOKS: [(AwsService, &str, Handler, bool); 11] = [
    (AwsService::CloudTrail, "DescribeTrails", events::describe_trails, false),
    (AwsService::CloudTrail, "ListPublicKeys", events::list_public_keys, false),
    (AwsService::CloudTrail, "LookupEvents", events::look_up, false),
    (AwsService::Logs, "DescribeLogGroups", logs::describe_groups, false),
    (AwsService::Logs, "DescribeLogStreams", logs::describe_streams, false),
    (AwsService::Logs, "FilterLogEvents", logs::filter_events, true),
    (AwsService::Logs, "GetLogEvents", logs::get_events, true),
    (AwsService::CloudWatch, "GetMetricData", metrics::data, true),
    (AwsService::CloudWatch, "GetMetricStatistics", metrics::statistics, true),
    (AwsService::CloudWatch, "ListMetrics", metrics::list, true),
    (AwsService::Sts, "GetCallerIdentity", caller_identity, false),
];

/// A call's effect, for the trail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallEffect {
    Changes,
    Reads,
    /// It reads data, or there is no such operation.
    Unrecorded,
}

/// An operation's effect.
pub(crate) fn effect(service: AwsService, operation: &str) -> CallEffect {
    if service == AwsService::CloudHsm {
        return match OPERATIONS.iter().find(|(name, _)| *name == operation) {
            Some((_, Operation::Reads(_))) => CallEffect::Reads,
            Some((_, Operation::Changes(_))) => CallEffect::Changes,
            None => CallEffect::Unrecorded,
        };
    }
    match find_operation(service, operation) {
        Some((.., false)) => CallEffect::Reads,
        _ => CallEffect::Unrecorded,
    }
}

fn find_operation(
    service: AwsService,
    operation: &str,
) -> Option<&'static (AwsService, &'static str, Handler, bool)> {
    LOOKS.iter().find(|(of, name, ..)| *of == service && *name == operation)
}

impl MonitoringApi {
    /// Answers a call.
    pub(crate) fn call(&self, service: AwsService, call: &ApiCall<'_>) -> Result<Document> {
        let Some((_, _, answer, _)) = find_operation(service, call.operation) else {
            let message = format!("Unknown or unsupported operation {}.", shown(call.operation));
            return Err(ApiError::new(ErrorCode::UnknownOperation, message));
        };
        answer(CallContext { records: self, call, input: Input::of(call.input) })
            .map_err(|error| with_service_error_code(service, error))
    }
}

/// STS's GetCallerIdentity. Terraform asks it before anything else.
fn caller_identity(context: CallContext<'_>) -> Result<Document> {
    let caller = context.call.caller;
    let identity =
        DocumentBuilder::default().text("UserId", caller.principal()).text("Arn", caller.arn());
    Ok(identity.text("Account", caller.account.as_str()).done())
}

/// Renames a common error for this service.
fn with_service_error_code(service: AwsService, error: ApiError) -> ApiError {
    use AwsService::{CloudTrail, CloudWatch, Logs};
    use ErrorCode::{InternalFailure, InvalidRequest, ResourceNotFound};
    let (name, status) = match (service, error.code) {
        (CloudTrail, InvalidRequest) => ("InvalidParameterCombinationException", 400),
        (Logs, InvalidRequest) => ("InvalidParameterException", 400),
        (Logs, ResourceNotFound) => ("ResourceNotFoundException", 400),
        (Logs, InternalFailure) => ("ServiceUnavailableException", 500),
        (CloudWatch, InvalidRequest) if error.is_missing_member => {
            ("MissingRequiredParameterException", 400)
        }
        (CloudWatch, InvalidRequest) => ("InvalidParameterValueException", 400),
        (CloudWatch, InternalFailure) => ("InternalServiceFault", 500),
        _ => return error,
    };
    ApiError { code: ErrorCode::Other(name, status), ..error }
}

/// A refusal that only one service has.
fn other(name: &'static str, message: &str) -> ApiError {
    ApiError::new(ErrorCode::Other(name, 400), message)
}

/// Time and number of an event or a record, as a token has them.
fn place(text: String) -> Option<(i64, i64)> {
    let (time, number) = text.split_once('.')?;
    Some((time.parse().ok()?, number.parse().ok()?))
}
