//! What the region remembers, as AWS's services tell it: CloudTrail its events, CloudWatch Logs the audit
//! logs of the HSMs, CloudWatch their metrics.
//!
//! All of it is only read here, by any access key of the account that it belongs to.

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

/// What answers calls of the services beside CloudHSM.
pub(crate) struct Records {
    pub(crate) state: Arc<State>,
    pub(crate) file: Arc<RegionFile>,
    pub(crate) history: Arc<History>,
    pub(crate) delivery: Arc<Delivery>,
}

type Answering = fn(&Records, &Call<'_>, Input<'_>) -> Result<Document>;

/// The operations that there are, and whether CloudTrail counts a call as a look at data, which has no
/// event: programs that watch make them all the time.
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

/// What a call does, for the trail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    Changes,
    Reads,
    /// It reads data, or there is no such operation.
    Unrecorded,
}

/// What an operation does.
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

/// A refusal that all services have, by the name that this one has for it.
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
