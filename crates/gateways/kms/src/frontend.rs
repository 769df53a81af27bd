//! The KMS API's front: from one HTTP request to its operation, and back.

use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_aws::input::Input;
use strongroom_aws::json;
use strongroom_aws::sigv4::{self, Request};
use strongroom_wire::message;

use crate::cluster::Attempt;
use crate::credential::{AccessKey, UserRights};
use crate::emulator::Identity;
use crate::error::{ApiError, ErrorCode, Result, bail, refuse};
use crate::events::RequestEvent;
use crate::request_context::{Caller, RequestContext};
use crate::server::{Gateway, HttpProtocol};
use crate::{application, operations, role};

pub(crate) const KMS: HttpProtocol = HttpProtocol {
    name: "kms",
    content_type: "application/x-amz-json-1.1",
    answer,
    refusal,
    encode: encode_json,
};

fn answer(gateway: &Gateway, request: &Request<'_>, event: &mut RequestEvent) -> Result<Document> {
    let target = request.text("x-amz-target").filter(|_| request.method == "POST");
    if target == Some(strongroom_aws::kms::ACTIVATE_APPLICATION) {
        return application::activate(gateway, &decode(request.body)?, event);
    }
    let Some(name) = target.and_then(|target| target.strip_prefix("TrentService.")) else {
        bail!(
            ErrorCode::UnknownOperation,
            "This is a KMS endpoint: it takes POST with X-Amz-Target TrentService.*"
        );
    };
    let operation = operations::find(name)?;
    (event.name, event.read_only) = (operation.name, operation.needs != UserRights::Full);
    // local-kms takes a request without a body.
    let is_bare = gateway.account.is_emulator && request.body.is_empty();
    event.input = decode(if is_bare { b"{}" } else { request.body })?;
    if request
        .text(strongroom_aws::kms::SEALED_CLUSTER_HEADER)
        .is_some_and(|id| id == gateway.cluster_id)
    {
        bail!(
            ErrorCode::AccessDenied,
            "This gateway belongs to the cluster that you are sealing, which could then never start again. Use a key of \
             another cluster or service."
        );
    }
    event.material_tag = operations::take_material_tag(&mut event.input);
    let region = gateway.account.is_emulator.then(|| sigv4::claimed_region(request)).flatten();
    let regional = region.map(|region| gateway.account.in_region(region)).transpose()?;
    event.region = region.map(str::to_owned);
    let account = regional.as_ref().unwrap_or(&gateway.account);
    gateway.cluster.run(operation.source(), |attempt| {
        event.resources.take();
        let caller = if account.is_emulator {
            Identity::admit(&gateway.kms, attempt, account, request, event)?.caller
        } else {
            authenticate(gateway, attempt, request, KMS.name, event)?
        };
        event.principal.get_or_init(|| caller.shown_arn().to_owned());
        let is_dry_run = operation.needs == UserRights::Use
            && matches!(Input::of(&event.input).truth("DryRun"), Ok(Some(true)));
        attempt.set_caller(message::Caller { is_dry_run, ..event.caller() });
        operation.run(&RequestContext::new(attempt, account, &caller, event))
    })
}

/// The user or role that signed a request to `service`.
pub(crate) fn authenticate(
    gateway: &Gateway,
    attempt: &Attempt<'_>,
    request: &Request<'_>,
    service: &str,
    event: &RequestEvent,
) -> Result<Caller> {
    if let Some(token) = request.text(sigv4::SESSION_TOKEN_HEADER) {
        return role::admit(gateway, attempt, request, service, token, event);
    }
    let account = &gateway.account;
    let access = gateway.kms.admit(attempt, request, &account.region, service, event)?;
    let AccessKey { user, application, .. } = &access.value;
    let only_key =
        application.as_ref().map(|it| application::admit(gateway, attempt, it)).transpose()?;
    Ok(Caller { only_key, ..Caller::new(account.principal("user/") + user, access.value.rights()) })
}

fn refusal(error: &ApiError) -> (&'static str, u16, Document) {
    let (name, status) = error.code.common();
    let body = DocumentBuilder::default().text("__type", name).text("message", &error.message);
    (name, status, body.done())
}

pub(crate) fn encode_json(_: &RequestEvent, _: u16, body: &Document) -> Vec<u8> {
    json::encode(body)
}

/// A body that is a JSON object.
pub(crate) fn decode(body: &[u8]) -> Result<Document> {
    match json::decode(body) {
        Ok(document @ Document::Map(_)) => Ok(document),
        Ok(_) => refuse(ErrorCode::Serialization, "The request's body is not a JSON object."),
        Err(problem) => {
            refuse(ErrorCode::Serialization, format!("The request's body is malformed: {problem}."))
        }
    }
}
