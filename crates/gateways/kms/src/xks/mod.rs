//! The external key store proxy: AWS KMS calls it, and the key stays in your HSMs.
//!
//! It follows AWS's "External Key Store Proxy API Specification" 1.0.3. An external key is an ordinary AES-256 key of the
//! crypto user, and its id is its label.

mod cipher;
mod keys;

use cryptoki_sys::{CKA_DECRYPT, CKA_ENCRYPT};
use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_aws::input::{Input, missing};
use strongroom_aws::sigv4::{self, Request};

use crate::account::is_word;
use crate::cluster::{Attempt, RecordSource};
use crate::credential::{AccessKey, Authenticator, ListenerKind};
use crate::error::{
    ApiError, DEPENDENCY_TIMEOUT, ErrorCode, INVALID_CIPHERTEXT, INVALID_KEY_USAGE, INVALID_STATE,
    KEY_UNAVAILABLE, Result, UNSUPPORTED, bail, internal, refuse,
};
use crate::events::RequestEvent;
use crate::frontend::decode;
use crate::policy::matches_arn;
use crate::server::{Gateway, HttpProtocol};
pub(crate) use keys::check_key;
use keys::{KeyHandleCache, KeyVersions};

/// The end of `XksProxyUriPath`.
pub const XKS_PATH: &str = "/kms/xks/v1";
pub(crate) const XKS: HttpProtocol = HttpProtocol {
    name: "xks",
    content_type: "application/json",
    answer,
    refusal,
    encode: crate::frontend::encode_json,
};

const INVALID_PATH: ErrorCode = ErrorCode::Other("InvalidUriPathException", 404);
const WRONG_METHOD: ErrorCode = ErrorCode::Other("ValidationException", 405);

pub(crate) struct XksProxy {
    authenticator: Authenticator,
    path: String,
    handles: KeyHandleCache,
}

/// The calls that name a key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum XksAction {
    Metadata,
    Encrypt,
    Decrypt,
}

/// A key's label, and what to do with the key.
pub(crate) type KeyCall<'a> = (&'a str, XksAction);

/// The name of the call at this path, and its key if it has one.
pub(crate) fn route<'a>(
    path: &'a str,
    prefix: &str,
) -> Result<(&'static str, Option<KeyCall<'a>>)> {
    let parts: Vec<&str> = path.strip_prefix(prefix).unwrap_or_default().split('/').collect();
    Ok(match parts[..] {
        ["", "health"] => ("GetHealthStatus", None),
        ["", "keys", label, "metadata"] => ("GetKeyMetadata", Some((label, XksAction::Metadata))),
        ["", "keys", label, "encrypt"] => ("Encrypt", Some((label, XksAction::Encrypt))),
        ["", "keys", label, "decrypt"] => ("Decrypt", Some((label, XksAction::Decrypt))),
        _ => bail!(INVALID_PATH, "Unknown path: check the key store's XksProxyUriPath."),
    })
}

fn answer(gateway: &Gateway, request: &Request<'_>, event: &mut RequestEvent) -> Result<Document> {
    let proxy = gateway
        .xks
        .as_ref()
        .ok_or_else(|| internal("the external key store proxy is not enabled"))?;
    let on_key;
    (event.name, on_key) = route(request.path, &proxy.path)?;
    if request.method != "POST" {
        bail!(WRONG_METHOD, "The proxy takes only POST.");
    }
    event.input = decode(request.body)?;
    // The calling KMS signs with its own region, whichever that is.
    let region = sigv4::claimed_region(request).unwrap_or_default();
    let output = gateway.cluster.run(RecordSource::Cached, |attempt| {
        let access = proxy.authenticator.admit(attempt, request, region, "kms-xks-proxy", event)?;
        let about = Input::of(&event.input)
            .structure("requestMetadata")?
            .ok_or_else(|| missing("requestMetadata"))?;
        about.must_text("kmsRequestId").and(about.must_text("kmsOperation"))?;
        let Some((label, action)) = on_key else {
            // The test key is the access key's own.
            return AccessKey::unseal(&access, attempt).map(|_| health(gateway));
        };
        let principal =
            about.sized("awsPrincipalArn", 1..=2048)?.ok_or_else(|| missing("awsPrincipalArn"))?;
        if action != XksAction::Metadata {
            about.must_text("kmsKeyArn")?;
        }
        event.principal.get_or_init(|| principal.to_owned());
        attempt.set_caller(event.caller());
        check_label(label)?;
        event.touches(label);
        let enabled = authorise(&access.value, principal, label)?;
        proxy.act(attempt, action, label, enabled, Input::of(&event.input))
    });
    output.map(DocumentBuilder::done)
}

impl XksProxy {
    pub(crate) fn new(authenticator: Authenticator, prefix: &str) -> Self {
        let path = [prefix, XKS_PATH].concat();
        Self { authenticator, path, handles: KeyHandleCache::default() }
    }

    /// Looks up the keys that any access key names.
    pub(crate) fn refresh(&self, attempt: &Attempt<'_>) -> Result<()> {
        let all = attempt.all::<AccessKey>(ListenerKind::Xks.prefix())?;
        self.handles
            .refresh(attempt, all.into_iter().flat_map(|access| access.value.keys).collect());
        Ok(())
    }

    fn act(
        &self,
        attempt: &Attempt<'_>,
        action: XksAction,
        label: &str,
        enabled: bool,
        input: Input<'_>,
    ) -> Result<DocumentBuilder> {
        let versions = self.handles.get(attempt, label)?;
        let result = match action {
            XksAction::Metadata => metadata(attempt, &versions, enabled),
            _ if !enabled => refuse(INVALID_STATE, "The key's owner has disabled it."),
            XksAction::Encrypt => cipher::encrypt(attempt, &versions, input),
            XksAction::Decrypt => cipher::decrypt(attempt, &versions, input),
        };
        if result.as_ref().is_err_and(|error| error.code == KEY_UNAVAILABLE) {
            // The label may have another key by now: try again without the cache.
            attempt.use_cache();
        }
        result
    }
}

/// Checks that an access key reaches a key, and returns whether that is enabled.
fn authorise(access: &AccessKey, principal: &str, label: &str) -> Result<bool> {
    if !access.principals.is_empty()
        && !access.principals.iter().any(|pattern| matches_arn(pattern, principal))
    {
        bail!(ErrorCode::AccessDenied, "The key's owner has not allowed this AWS principal.");
    }
    match [&access.disabled, &access.keys].map(|labels| labels.iter().any(|named| named == label)) {
        // The same answer whether or not the HSMs have such a key.
        [false, false] => {
            Err(ApiError::not_found("This access key has no permission for a key with this id."))
        }
        [disabled, _] => Ok(!disabled),
    }
}

pub(crate) fn check_label(label: &str) -> Result<()> {
    if !is_word(label, 128, "._-") {
        bail!("The external key id must be 1 to 128 letters, digits and ._-");
    }
    Ok(())
}

fn metadata(
    attempt: &Attempt<'_>,
    versions: &KeyVersions,
    enabled: bool,
) -> Result<DocumentBuilder> {
    let mut usage = Vec::new();
    for (name, attribute) in [("ENCRYPT", CKA_ENCRYPT), ("DECRYPT", CKA_DECRYPT)] {
        if attempt.attribute(versions.newest.1, attribute)? == [1] {
            usage.push(Document::text(name));
        }
    }
    let status = if enabled { "ENABLED" } else { "DISABLED" };
    Ok(DocumentBuilder::default()
        .text("keySpec", "AES_256")
        .list("keyUsage", usage)
        .text("keyStatus", status))
}

fn health(gateway: &Gateway) -> DocumentBuilder {
    let model = concat!("Strongroom ", env!("CARGO_PKG_VERSION"));
    let cluster = DocumentBuilder::default()
        .text("id", gateway.cluster.client.info().cluster_id)
        .text("model", model);
    DocumentBuilder::default()
        // Gateways don't know of one another.
        .with("xksProxyFleetSize", Document::Integer(1))
        .text("xksProxyVendor", "Strongroom")
        .text("xksProxyModel", model)
        .text("ekmVendor", "Strongroom")
        .list("ekmFleetDetails", [cluster.text("healthStatus", "ACTIVE").done()])
}

fn refusal(error: &ApiError) -> (&'static str, u16, Document) {
    let (name, status) = match error.code {
        ErrorCode::InvalidRequest
        | ErrorCode::Serialization
        | ErrorCode::MalformedHttpRequest
        | ErrorCode::RequestTimeout => ("ValidationException", 400),
        ErrorCode::IncompleteSignature
        | ErrorCode::InvalidSignature
        | ErrorCode::MissingAuthenticationToken
        | ErrorCode::UnrecognizedClient => ("AuthenticationFailedException", 401),
        ErrorCode::ResourceNotFound | KEY_UNAVAILABLE => ("KeyNotFoundException", 404),
        ErrorCode::Throttling => ("ThrottlingException", 429),
        ErrorCode::RequestEntityTooLarge | UNSUPPORTED => ("UnsupportedOperationException", 501),
        INVALID_STATE => ("InvalidStateException", 400),
        DEPENDENCY_TIMEOUT => ("DependencyTimeoutException", 503),
        ErrorCode::AccessDenied
        | INVALID_CIPHERTEXT
        | INVALID_KEY_USAGE
        | INVALID_PATH
        | WRONG_METHOD => error.code.common(),
        _ => ("InternalException", 500),
    };
    let message: String =
        error.message.chars().filter(|c| (' '..='~').contains(c)).take(511).collect();
    let body = DocumentBuilder::default().text("errorName", name).text("errorMessage", message);
    (name, status, body.done())
}
