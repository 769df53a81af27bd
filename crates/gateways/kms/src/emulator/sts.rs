//! The three operations of STS that clients call before they use KMS.

use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_aws::error::shown;
use strongroom_aws::input::Input;
use strongroom_aws::partition;
use strongroom_aws::sigv4::{self, Request};
use strongroom_files::hex;
use strongroom_pki::calendar::extended_time;

use super::identity::{Identity, Session};
use crate::account::is_word;
use crate::cluster::RecordSource;
use crate::error::{Result, bail};
use crate::events::RequestEvent;
use crate::policy::partition_of;
use crate::server::{Gateway, HttpProtocol};
use crate::sts::protocol::{INVALID_ACTION, NAME_CHARS, decode_form, encode, refusal};
use crate::sts::unique_id;

pub(crate) const STS: HttpProtocol =
    HttpProtocol { name: "sts", content_type: "text/xml", answer, refusal, encode };

type Handler = fn(&Identity, Input<'_>, &RequestEvent) -> Result<DocumentBuilder>;

const OPERATIONS: [(&str, Handler); 3] = [
    ("GetCallerIdentity", |identity, _, _| Ok(caller_identity(identity))),
    ("AssumeRole", assume_role),
    ("GetSessionToken", session_token),
];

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
    let regional = sigv4::claimed_region(request).and_then(|it| gateway.account.in_region(it).ok());
    let account = regional.as_ref().unwrap_or(&gateway.account);
    let identity = gateway.cluster.run(RecordSource::Fresh, |attempt| {
        Identity::admit(&gateway.kms, attempt, account, request, event)
    })?;
    event.principal = identity.caller.arn.clone().into();
    Ok(handler(&identity, Input::of(&event.input), event)?.done())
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
    let role = input.must_match("RoleArn", "^arn:aws[a-z-]*:iam::[0-9]{12}:role/.+$", |arn| {
        matches!(arn.split(':').collect::<Vec<_>>()[..], ["arn", name, "iam", "", account, role]
            if partition::is_name(name)
                && is_word(account, 12, "")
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
    (id, format!("arn:{}:sts::{account}:assumed-role/{role}/{name}", partition_of(role_arn)))
}

fn account_of(arn: &str) -> &str {
    arn.split(':').nth(4).unwrap_or_default()
}
