//! The console's way into the API: the same operations and policies as for a signed request.

use std::net::IpAddr;

use serde_json::Value;
use strongroom_aws::json;
use strongroom_console::{self as console, AccountResources, SignedInUser, Subnet};

use super::operation::Protocol;
use super::{ApiServer, AwsService, new_request_id};
use crate::api::ApiCall;
use crate::api::monitoring::{CallEffect, effect};
use crate::api_error::{ApiError, ErrorCode};
use crate::lock;
use crate::trail::CallRecord;

/// The user agent in events.
const AGENT: &str = "strongroom-console";

impl console::Api for ApiServer {
    fn call(
        &self,
        viewer: &SignedInUser,
        from: IpAddr,
        service: console::Service,
        operation: &str,
        input: &Value,
    ) -> Result<Value, ApiError> {
        let service = match service {
            console::Service::CloudHsm => AwsService::CloudHsm,
            console::Service::CloudTrail => AwsService::CloudTrail,
            console::Service::Logs => AwsService::Logs,
        };
        let gone =
            || ApiError::new(ErrorCode::UnrecognizedClient, "The access key no longer exists.");
        let caller = &self.caller(&viewer.access_key).ok_or_else(gone)?;
        let (body, now_ms) = (&input.to_string().into_bytes(), (self.clock)());
        let input = &Protocol::Json.decode(body)?;
        let answer = || {
            self.dispatch(
                service,
                &ApiCall { caller, operation, input, body, invocation: None, now_ms },
            )
        };
        // A live page reads twice a second. That must neither push other events out nor use up the key's rate.
        if effect(service, operation) != CallEffect::Changes {
            return Ok(json::value(&answer()?));
        }
        if !lock(&self.throttle).admits(&caller.access_key, now_ms) {
            return Err(ApiError::new(
                ErrorCode::Throttling,
                "Rate exceeded. Try again in a moment.",
            ));
        }
        let request_id = &new_request_id();
        let call_record = CallRecord {
            service,
            operation,
            caller,
            is_authenticated: true,
            input: Some(input),
            from,
            agent: Some(AGENT),
            request_id,
            now_ms,
        };
        Ok(json::value(&self.trail.changing(&call_record, answer)?))
    }

    fn catalogue(&self, viewer: &SignedInUser) -> AccountResources {
        let account = self.file.accounts.iter().filter(|account| account.id == viewer.account);
        let subnets = account.flat_map(|account| &account.vpcs).flat_map(|vpc| {
            vpc.subnets.iter().map(|it| Subnet {
                id: it.id.clone(),
                vpc_id: vpc.id.clone(),
                zone: it.zone.clone(),
            })
        });
        let types = self.file.hsm_types.iter().filter(|it| it.creatable);
        let regions = self.file.backups.iter().flat_map(|backups| &backups.regions);
        AccountResources {
            subnets: subnets.collect(),
            kinds: types
                .flat_map(|it| it.modes.iter().map(|mode| (it.name.clone(), mode.name())))
                .collect(),
            makes_backups: self.file.backups.is_some(),
            other_regions: regions.map(|region| region.name.clone()).collect(),
        }
    }
}
