//! STS on the KMS API's port: AssumeRoleWithWebIdentity and GetCallerIdentity. An emulator has its own operations.
//!
//! A web identity token goes only to an HSM, which verifies it. It must never reach an event, a message or the log.

pub(crate) mod protocol;
mod queue;
pub(crate) mod web_identity;

use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_aws::encoding::sha256_hex;
use strongroom_aws::error::shown;
use strongroom_aws::input::Input;
use strongroom_aws::sigv4::Request;

use crate::cluster::RecordSource;
use crate::error::{self, ApiError, ErrorCode, Result, bail};
use crate::events::RequestEvent;
use crate::frontend;
use crate::server::{Gateway, HttpProtocol};
use protocol::{INVALID_ACTION, decode_form, encode};
pub(crate) use queue::StsQueue;

pub(crate) const STS: HttpProtocol =
    HttpProtocol { name: "sts", content_type: "text/xml", answer, refusal, encode };
pub(crate) const ASSUME_ROLE: &str = "AssumeRoleWithWebIdentity";
const CALLER_IDENTITY: &str = "GetCallerIdentity";

fn answer(gateway: &Gateway, request: &Request<'_>, event: &mut RequestEvent) -> Result<Document> {
    if !request.query.is_empty() {
        bail!("Query strings are not supported. Send the parameters in the body.");
    }
    let form = decode_form(request.body)?;
    let input = Input::of(&form);
    match input.must_text("Action")? {
        ASSUME_ROLE => {
            event.name = ASSUME_ROLE;
            web_identity::assume_role(gateway, input, event)
        }
        CALLER_IDENTITY => {
            event.name = CALLER_IDENTITY;
            caller_identity(gateway, request, event)
        }
        action => bail!(
            INVALID_ACTION,
            "The KMS gateway has no action '{}': of STS it has {ASSUME_ROLE} and {CALLER_IDENTITY}.",
            shown(action)
        ),
    }
}

fn caller_identity(
    gateway: &Gateway,
    request: &Request<'_>,
    event: &RequestEvent,
) -> Result<Document> {
    let caller = gateway.cluster.run(RecordSource::Fresh, |attempt| {
        frontend::authenticate(gateway, attempt, request, STS.name, event)
    })?;
    let arn = event.principal.get_or_init(|| caller.shown_arn().to_owned());
    let id =
        event.session.get().map_or_else(|| unique_id("AIDA", arn), |it| it.id(&gateway.account));
    Ok(DocumentBuilder::default()
        .text("UserId", id)
        .text("Account", &gateway.account.id)
        .text("Arn", arn)
        .done())
}

/// An id in IAM's form that is always the same for one ARN.
pub(crate) fn unique_id(prefix: &str, arn: &str) -> String {
    format!("{prefix}{}", sha256_hex(arn.as_bytes())[..17].to_uppercase())
}

/// STS has its own names for the common errors.
fn refusal(error: &ApiError) -> (&'static str, u16, Document) {
    let code = match error.code {
        ErrorCode::AccessDenied => ErrorCode::Other("AccessDenied", 403),
        ErrorCode::InvalidSignature => ErrorCode::Other("SignatureDoesNotMatch", 403),
        ErrorCode::MissingAuthenticationToken => {
            ErrorCode::Other("MissingAuthenticationToken", 403)
        }
        ErrorCode::Throttling => ErrorCode::Other("Throttling", 400),
        ErrorCode::UnrecognizedClient => ErrorCode::Other("InvalidClientTokenId", 403),
        error::DEPENDENCY_TIMEOUT => ErrorCode::Service,
        error::INTERNAL => ErrorCode::InternalFailure,
        code => code,
    };
    protocol::refusal(&ApiError::new(code, &error.message))
}
