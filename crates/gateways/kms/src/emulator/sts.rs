//! The three operations of STS that clients call before they use KMS. A form comes in, and XML goes out.

use std::collections::BTreeMap;

use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_aws::encoding::{form_value, sha256_hex};
use strongroom_aws::error::shown;
use strongroom_aws::input::Input;
use strongroom_aws::sigv4::Request;
use strongroom_aws::xml;
use strongroom_files::hex;
use strongroom_pki::calendar::extended_time;

use super::identity::{Identity, Session};
use crate::account::is_word;
use crate::cluster::RecordSource;
use crate::error::{ApiError, ErrorCode, Result, bail};
use crate::events::RequestEvent;
use crate::server::{Gateway, HttpProtocol};

pub(crate) const STS: HttpProtocol =
    HttpProtocol { name: "sts", content_type: "text/xml", answer, refusal, encode };

const INVALID_ACTION: ErrorCode = ErrorCode::Other("InvalidAction", 400);
const NAME_CHARS: &str = "+=,.@_-";

type Handler = fn(&Identity, Input<'_>, &RequestEvent) -> Result<DocumentBuilder>;

const OPERATIONS: [(&str, Handler); 3] = [
    ("GetCallerIdentity", |identity, _, _| Ok(caller_identity(identity))),
    ("AssumeRole", assume_role),
    ("GetSessionToken", session_token),
];

/// Whether a request to the KMS API's port is meant for STS.
pub(crate) fn is_sts(headers: &hyper::HeaderMap) -> bool {
    let content_type = headers.get(hyper::header::CONTENT_TYPE);
    !headers.contains_key("x-amz-target")
        && content_type
            .is_some_and(|it| it.as_bytes().starts_with(b"application/x-www-form-urlencoded"))
}

fn answer(gateway: &Gateway, request: &Request<'_>, event: &mut RequestEvent) -> Result<Document> {
    event.input = decode_form(request.body)?;
    let action = Input::of(&event.input).must_text("Action")?;
    let Some((name, handler)) = OPERATIONS.into_iter().find(|(name, _)| *name == action) else {
        bail!(
            INVALID_ACTION,
            "The KMS emulator has no action '{}': of STS it has GetCallerIdentity, AssumeRole and GetSessionToken.",
            shown(action)
        );
    };
    event.name = name;
    let identity = gateway.cluster.run(RecordSource::Fresh, |attempt| {
        Identity::admit(&gateway.kms, attempt, &gateway.account, request, event)
    })?;
    event.principal = identity.caller.arn.clone().into();
    Ok(handler(&identity, Input::of(&event.input), event)?.done())
}

/// A form's fields as strings. None of the members that are read here is nested.
pub(crate) fn decode_form(body: &[u8]) -> Result<Document> {
    let field = |pair: &str| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        Ok((form_value(name)?, Document::Text(form_value(value)?)))
    };
    let fields: std::result::Result<BTreeMap<_, _>, String> =
        String::from_utf8_lossy(body).split('&').map(field).collect();
    let fields = fields.map_err(|e| ApiError::invalid(format!("The form is malformed: {e}.")))?;
    Ok(Document::Map(fields.into_iter().collect()))
}

fn caller_identity(Identity { caller, session }: &Identity) -> DocumentBuilder {
    let (id, arn) = match &*session.role_arn {
        "" => (unique_id("AIDA", &caller.arn), caller.arn.clone()),
        _ => assumed_role(session),
    };
    DocumentBuilder::default()
        .text("UserId", id)
        .text("Account", account_of(&caller.arn))
        .text("Arn", arn)
}

fn assume_role(
    identity: &Identity,
    input: Input<'_>,
    event: &RequestEvent,
) -> Result<DocumentBuilder> {
    let role = input.must_match("RoleArn", "^arn:aws:iam::[0-9]{12}:role/.+$", |arn| {
        matches!(arn.split(':').collect::<Vec<_>>()[..], ["arn", "aws", "iam", "", account, role]
            if is_word(account, 12, "")
                && role.strip_prefix("role/").is_some_and(|path| is_word(path, 576, "/+=,.@_-")))
    })?;
    let name = input
        .must_match("RoleSessionName", r"^[\w+=,.@-]{1,64}$", |it| is_word(it, 64, NAME_CHARS))?;
    let session =
        Session { role_arn: role.to_owned(), name: name.to_owned(), ..identity.session.clone() };
    let (id, arn) = assumed_role(&session);
    let user = DocumentBuilder::default().text("AssumedRoleId", id).text("Arn", arn);
    Ok(credentials(session, input, 3600, event)?.with("AssumedRoleUser", user.done()))
}

fn session_token(
    identity: &Identity,
    input: Input<'_>,
    event: &RequestEvent,
) -> Result<DocumentBuilder> {
    credentials(identity.session.clone(), input, 43_200, event)
}

/// An output with new credentials for `session`. Their expiry only tells SDKs when to ask again.
fn credentials(
    session: Session,
    input: Input<'_>,
    default_seconds: u64,
    event: &RequestEvent,
) -> Result<DocumentBuilder> {
    let seconds = input.text("DurationSeconds")?.map_or(Ok(default_seconds), str::parse);
    let Some(seconds) = seconds.ok().filter(|seconds| (900..=129_600).contains(seconds)) else {
        bail!("DurationSeconds must be between 900 and 129600.");
    };
    let access_key = format!("ASIA{}", hex(&crate::random::<8>()?).to_uppercase());
    let session = Session { access_key, ..session };
    let credentials = DocumentBuilder::default()
        .text("AccessKeyId", &session.access_key)
        .text("SecretAccessKey", hex(&crate::random::<20>()?))
        .text("SessionToken", session.token())
        .text("Expiration", extended_time(event.time_ms / 1000 + seconds));
    Ok(DocumentBuilder::default().with("Credentials", credentials.done()))
}

/// The id and the ARN of a role's session.
fn assumed_role(Session { role_arn, name, .. }: &Session) -> (String, String) {
    let (account, role) = (account_of(role_arn), role_arn.rsplit('/').next().unwrap_or_default());
    let id = format!("{}:{name}", unique_id("AROA", role_arn));
    (id, format!("arn:aws:sts::{account}:assumed-role/{role}/{name}"))
}

fn account_of(arn: &str) -> &str {
    arn.split(':').nth(4).unwrap_or_default()
}

/// An id in IAM's form that is always the same for one ARN.
fn unique_id(prefix: &str, arn: &str) -> String {
    format!("{prefix}{}", sha256_hex(arn.as_bytes())[..17].to_uppercase())
}

fn refusal(error: &ApiError) -> (&'static str, u16, Document) {
    let (name, status) = match error.code {
        ErrorCode::InvalidRequest => ("ValidationError", 400),
        code => code.common(),
    };
    let body = DocumentBuilder::default().text("Code", name).text("Message", &error.message);
    (name, status, body.done())
}

fn encode(event: &RequestEvent, status: u16, body: &Document) -> Vec<u8> {
    let (namespace, members) = (xml::STS_NAMESPACE, elements(body));
    match status {
        200 => xml::response(namespace, event.name, &members, &event.id),
        _ => xml::error_response(namespace, status, &members, &event.id),
    }
}

/// The outputs here have only strings and structures.
fn elements(document: &Document) -> String {
    match document {
        Document::Text(text) => xml::escaped(text),
        Document::Map(members) => {
            let element =
                |(name, value): &(String, _)| format!("<{name}>{}</{name}>", elements(value));
            members.iter().map(element).collect()
        }
        _ => String::new(),
    }
}
