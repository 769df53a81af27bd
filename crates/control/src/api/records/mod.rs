//! The region's history through AWS's services: events in CloudTrail, audit logs in CloudWatch Logs, and metrics in
//! CloudWatch.
//!
//! These operations only read. Any access key of the owning account may call them.

mod events;
mod logs;
pub(crate) mod metrics;
mod pattern;

use std::sync::Arc;

use strongroom_aws::document::{Document, Members};
use strongroom_aws::input::Input;

use super::{Call, OPERATIONS, Operation, Result, shown};
use crate::api_error::{ApiError, Code};
use crate::front::Service;
use crate::history::History;
use crate::region_file::RegionFile;
use crate::state::State;
use crate::trail::Delivery;

/// Answers calls to the services other than CloudHSM.
pub(crate) struct Records {
    pub(crate) state: Arc<State>,
    pub(crate) file: Arc<RegionFile>,
    pub(crate) history: Arc<History>,
    pub(crate) delivery: Arc<Delivery>,
}

type Answering = fn(&Records, &Call<'_>, Input<'_>) -> Result<Document>;

/// The operations, and whether each counts as a data read. Those get no event, because monitors make them constantly.
const LOOKS: [(Service, &str, Answering, bool); 11] = [
    (Service::CloudTrail, "DescribeTrails", events::describe_trails, false),
    (Service::CloudTrail, "ListPublicKeys", events::list_public_keys, false),
    (Service::CloudTrail, "LookupEvents", events::look_up, false),
    (Service::Logs, "DescribeLogGroups", logs::describe_groups, false),
    (Service::Logs, "DescribeLogStreams", logs::describe_streams, false),
    (Service::Logs, "FilterLogEvents", logs::filter_events, true),
    (Service::Logs, "GetLogEvents", logs::get_events, true),
    (Service::CloudWatch, "GetMetricData", metrics::data, true),
    (Service::CloudWatch, "GetMetricStatistics", metrics::statistics, true),
    (Service::CloudWatch, "ListMetrics", metrics::list, true),
    (Service::Sts, "GetCallerIdentity", caller_identity, false),
];

/// A call's effect, for the trail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    Changes,
    Reads,
    /// It reads data, or there is no such operation.
    Unrecorded,
}

/// An operation's effect.
pub(crate) fn effect(service: Service, operation: &str) -> Effect {
    if service == Service::CloudHsm {
        return match OPERATIONS.iter().find(|(name, _)| *name == operation) {
            Some((_, Operation::Reads(_))) => Effect::Reads,
            Some((_, Operation::Changes(_))) => Effect::Changes,
            None => Effect::Unrecorded,
        };
    }
    match look(service, operation) {
        Some((.., false)) => Effect::Reads,
        _ => Effect::Unrecorded,
    }
}

fn look(
    service: Service,
    operation: &str,
) -> Option<&'static (Service, &'static str, Answering, bool)> {
    LOOKS.iter().find(|(of, name, ..)| *of == service && *name == operation)
}

impl Records {
    /// Answers a call.
    pub(crate) fn call(&self, service: Service, call: &Call<'_>) -> Result<Document> {
        let Some((_, _, answer, _)) = look(service, call.operation) else {
            let message = format!("There is no operation {} here.", shown(call.operation));
            return Err(ApiError::new(Code::UnknownOperation, message));
        };
        answer(self, call, Input::of(call.input)).map_err(|error| in_words_of(service, error))
    }
}

/// STS's GetCallerIdentity. Terraform asks it before anything else.
fn caller_identity(_: &Records, call: &Call<'_>, _: Input<'_>) -> Result<Document> {
    let caller = call.caller;
    let identity = Members::default().text("UserId", caller.principal()).text("Arn", caller.arn());
    Ok(identity.text("Account", caller.account.as_str()).done())
}

/// Renames a common error for this service.
fn in_words_of(service: Service, error: ApiError) -> ApiError {
    let code = match (service, error.code) {
        (Service::CloudTrail, Code::InvalidRequest) => {
            Code::Other("InvalidParameterCombinationException", 400)
        }
        (Service::Logs, Code::InvalidRequest) => Code::Other("InvalidParameterException", 400),
        (Service::Logs, Code::ResourceNotFound) => Code::Other("ResourceNotFoundException", 400),
        (Service::Logs, Code::InternalFailure) => Code::Other("ServiceUnavailableException", 500),
        (Service::CloudWatch, Code::InvalidRequest) if error.message.contains("Value null") => {
            Code::Other("MissingRequiredParameterException", 400)
        }
        (Service::CloudWatch, Code::InvalidRequest) => {
            Code::Other("InvalidParameterValueException", 400)
        }
        (Service::CloudWatch, Code::InternalFailure) => Code::Other("InternalServiceFault", 500),
        (_, code) => code,
    };
    ApiError { code, ..error }
}
