//! AWS Signature Version 4: the verifier, and the canonical form that it shares with the [`Signer`].
//!
//! [`verify`] takes a request and the time, and returns the access key's id or AWS's own error. As at AWS, a request can
//! be sent again for five minutes: a service that must not act twice remembers the invocation's id.

mod secret;
mod signer;

use std::collections::BTreeMap;

use aws_lc_rs::hmac;
use strongroom_pki::calendar::basic_time;

use crate::encoding::{percent_encode_path, sha256_hex};
use crate::error::{ApiError, ErrorCode};
use crate::timestamp::parse_basic;
pub use secret::SecretAccessKey;
pub use signer::{SignedRequest, Signer};

/// The header with the session token of temporary credentials.
pub const SESSION_TOKEN_HEADER: &str = "x-amz-security-token";
/// How far a request's time may be from ours, before and after.
const WINDOW_SECONDS: u64 = 300;
/// The first word of the Authorization header.
const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// The last part of a scope.
const TERMINATOR: &str = "aws4_request";
/// The one service whose requests are signed differently.
pub(crate) const S3: &str = "s3";
const SIGNED_HEADERS_MAX: usize = 64;
const NO_SUCH_KEY: &str = "The security token included in the request is invalid.";

/// A request as it is on the wire.
pub struct Request<'a> {
    /// `POST`.
    pub method: &'a str,
    /// As it was sent.
    pub path: &'a str,
    /// As it was sent, without the question mark.
    pub query: &'a str,
    /// Names in lower case; a name may appear several times.
    pub headers: &'a [(&'a str, &'a [u8])],
    /// The whole body.
    pub body: &'a [u8],
}

impl Request<'_> {
    fn header(&self, name: &str) -> Option<&[u8]> {
        let found = self.headers.iter().find(|(known, _)| *known == name);
        found.map(|(_, value)| *value)
    }

    /// The first header of this name, if it is text.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.header(name).and_then(|value| std::str::from_utf8(value).ok())
    }
}

/// Owned headers, in the form of [`Request::headers`].
#[must_use]
pub fn borrow_headers(headers: &[(String, Vec<u8>)]) -> Vec<(&str, &[u8])> {
    headers.iter().map(|(name, value)| (name.as_str(), value.as_slice())).collect()
}

/// Returns the id of the access key that signed the request.
///
/// # Errors
/// AWS's refusal.
pub fn verify<'a>(
    request: &'a Request<'_>,
    region: &str,
    service: &str,
    now: u64,
    secret_of: impl FnOnce(&str) -> Option<&'a SecretAccessKey>,
) -> Result<String, ApiError> {
    let is_permanent = request.header(SESSION_TOKEN_HEADER).is_none();
    verify_temporary(request, region, service, now, |id| is_permanent.then(|| secret_of(id))?)
}

/// Like [`verify`], but the request may have a session token, which `secret_of` must check.
///
/// # Errors
/// AWS's refusal.
pub fn verify_temporary<'a>(
    request: &'a Request<'_>,
    region: &str,
    service: &str,
    now: u64,
    secret_of: impl FnOnce(&str) -> Option<&'a SecretAccessKey>,
) -> Result<String, ApiError> {
    let query_signed = request.query.split('&').any(|part| {
        let name = part.split('=').next().unwrap_or_default();
        name.eq_ignore_ascii_case("X-Amz-Signature") || name.eq_ignore_ascii_case("X-Amz-Algorithm")
    });
    if query_signed {
        return Err(incomplete(
            "Signatures in the query string are not supported. Use the Authorization header.",
        ));
    }
    if !request.query.is_empty() {
        return Err(ApiError::new(
            ErrorCode::MalformedHttpRequest,
            "Query strings are not supported. Send the parameters in the body.",
        ));
    }
    let header = request.header("authorization").ok_or_else(|| {
        ApiError::new(ErrorCode::MissingAuthenticationToken, "Missing Authentication Token")
    })?;
    let once = request.headers.iter().filter(|(name, _)| *name == "authorization").count() == 1;
    let header = std::str::from_utf8(header).ok().filter(|_| once);
    let header = header.ok_or_else(|| incomplete("Authorization header is malformed."))?;
    let authorization = AuthorizationHeader::parse(header)?;

    let date = request.text("x-amz-date").ok_or_else(|| {
        incomplete("Authorization header requires existence of a 'X-Amz-Date' header.")
    })?;
    let time =
        parse_basic(date).ok_or_else(|| incomplete("Date must be in ISO-8601 'basic format'."))?;
    let scope = authorization.scope(region, service, date)?;
    check_signed_headers(request, &authorization.signed_headers)?;
    check_window(date, time, now)?;
    if let Some(claimed) = request.text("x-amz-content-sha256")
        && claimed != sha256_hex(request.body)
    {
        return Err(mismatch());
    }

    let secret = secret_of(authorization.access_key)
        .ok_or_else(|| ApiError::new(ErrorCode::UnrecognizedClient, NO_SUCH_KEY))?;
    let canonical = canonical_request(request, service, &authorization.signed_headers);
    let to_sign = string_to_sign(date, &scope, &canonical);
    let key = secret.signing_key(&scope);
    let given = unhex(authorization.signature).ok_or_else(mismatch)?;
    // Compares in constant time.
    hmac::verify(&key, to_sign.as_bytes(), &given).map_err(|_| mismatch())?;
    Ok(authorization.access_key.to_owned())
}

/// The access key that a request claims to be signed with, whether or not it is.
pub fn claimed_key<'a>(request: &'a Request<'_>) -> Option<&'a str> {
    let header = request.text("authorization")?;
    AuthorizationHeader::parse(header).ok().map(|authorization| authorization.access_key)
}

/// The region that a request claims to be signed for.
pub fn claimed_region<'a>(request: &'a Request<'_>) -> Option<&'a str> {
    let header = request.text("authorization")?;
    AuthorizationHeader::parse(header).ok().map(|authorization| authorization.region)
}

/// The Authorization header.
struct AuthorizationHeader<'a> {
    access_key: &'a str,
    date: &'a str,
    region: &'a str,
    service: &'a str,
    signed_headers: Vec<&'a str>,
    signature: &'a str,
}

impl<'a> AuthorizationHeader<'a> {
    fn parse(header: &'a str) -> Result<Self, ApiError> {
        let rest = header.strip_prefix(ALGORITHM).filter(|rest| rest.starts_with(' '));
        let rest = rest.ok_or_else(|| {
            incomplete(&format!("Authorization header requires the algorithm '{ALGORITHM}'."))
        })?;
        let mut parts = BTreeMap::new();
        for part in rest.split(',') {
            let (name, value) = part.trim().split_once('=').ok_or_else(|| {
                incomplete("Authorization header has a part that is not key=value.")
            })?;
            if parts.insert(name, value).is_some() {
                return Err(incomplete("Authorization header has a duplicate parameter."));
            }
        }
        let part = |name: &str| {
            parts.get(name).copied().filter(|value| !value.is_empty()).ok_or_else(|| {
                incomplete(&format!("Authorization header requires '{name}' parameter."))
            })
        };
        let mut credential = part("Credential")?.split('/');
        let [Some(access_key), Some(date), Some(region), Some(service), Some(terminator), None] =
            std::array::from_fn(|_| credential.next())
        else {
            return Err(incomplete("Credential must have exactly 5 slash-delimited elements."));
        };
        if terminator != TERMINATOR {
            return Err(invalid(
                "Credential should be scoped with a valid terminator: 'aws4_request'.",
            ));
        }
        let signed_headers: Vec<&str> = part("SignedHeaders")?.split(';').collect();
        let signature = part("Signature")?;
        Ok(Self { access_key, date, region, service, signed_headers, signature })
    }

    /// The scope, if it matches this service, region and day.
    fn scope(&self, region: &str, service: &str, date: &str) -> Result<String, ApiError> {
        if self.service != service {
            return Err(invalid(&format!(
                "Credential should be scoped to correct service: '{service}'."
            )));
        }
        if self.region != region {
            return Err(invalid(&format!(
                "Credential should be scoped to a valid region. This endpoint's region is '{region}'."
            )));
        }
        if date.get(..8) != Some(self.date) {
            return Err(invalid(&format!(
                "Date in Credential scope does not match YYYYMMDD from ISO-8601 version of date from \
                 HTTP: '{}' != '{}', from '{date}'.",
                self.date,
                date.get(..8).unwrap_or_default(),
            )));
        }
        Ok([self.date, self.region, self.service, TERMINATOR].join("/"))
    }
}

/// Checks that the host and the `X-Amz-*` headers, which hold the operation and the time, are signed.
///
/// The SDKs for JavaScript v2 and PHP don't sign `Content-Type`. Changing it can't turn a call into another change:
/// the signature covers service, path, target and body, and the services that take forms only read.
fn check_signed_headers(request: &Request<'_>, signed: &[&str]) -> Result<(), ApiError> {
    let sorted = signed.is_sorted_by(|a, b| a < b);
    let lower = signed.iter().all(|name| name.bytes().all(|byte| !byte.is_ascii_uppercase()));
    if !sorted || !lower || signed.len() > SIGNED_HEADERS_MAX {
        return Err(invalid(
            "SignedHeaders must be in lower case, sorted, and without duplicates.",
        ));
    }
    if !signed.contains(&"host") && !signed.contains(&":authority") {
        return Err(invalid(
            "'Host' or ':authority' must be a 'SignedHeader' in the AWS Authorization.",
        ));
    }
    if let Some(absent) = signed.iter().find(|name| request.header(name).is_none()) {
        return Err(invalid(&format!("The signed header '{absent}' is not in the request.")));
    }
    let decides = |name: &str| name.starts_with("x-amz-") && name != "x-amz-user-agent";
    for (name, _) in request.headers {
        if decides(name) && !signed.contains(name) {
            return Err(invalid(&format!(
                "'{name}' must be a 'SignedHeader' in the AWS Authorization."
            )));
        }
    }
    // Two readers could pick different values of a repeated header.
    let twice = signed.iter().find(|name| {
        (decides(name) || ["host", "content-type"].contains(name))
            && request.headers.iter().filter(|(known, _)| known == *name).count() > 1
    });
    twice.map_or(Ok(()), |name| Err(invalid(&format!("The header '{name}' appears twice."))))
}

fn check_window(date: &str, time: u64, now: u64) -> Result<(), ApiError> {
    if time + WINDOW_SECONDS < now {
        let [ours, earliest] = [now, now - WINDOW_SECONDS].map(basic_time);
        return Err(invalid(&format!(
            "Signature expired: {date} is now earlier than {earliest} ({ours} - 5 min.)"
        )));
    }
    if time > now + WINDOW_SECONDS {
        let [ours, latest] = [now, now + WINDOW_SECONDS].map(basic_time);
        return Err(invalid(&format!(
            "Signature not yet current: {date} is still later than {latest} ({ours} + 5 min.)"
        )));
    }
    Ok(())
}

fn string_to_sign(date: &str, scope: &str, canonical_request: &str) -> String {
    [ALGORITHM, date, scope, &sha256_hex(canonical_request.as_bytes())].join("\n")
}

fn canonical_request(request: &Request<'_>, service: &str, signed: &[&str]) -> String {
    let mut text = String::with_capacity(512);
    // Every service but S3 encodes the path a second time.
    let path = if service == S3 { request.path.into() } else { percent_encode_path(request.path) };
    text.extend([request.method, "\n", &path, "\n", request.query, "\n"]);
    for name in signed {
        text.extend([name, ":"]);
        let values = request.headers.iter().filter(|(known, _)| known == name);
        for (at, (_, value)) in values.enumerate() {
            text.extend((at > 0).then_some(','));
            push_trimmed(&mut text, value);
        }
        text.push('\n');
    }
    text.extend(["\n", &signed.join(";"), "\n", &sha256_hex(request.body)]);
    text
}

/// Appends a header's value without spaces around it, and with one between words.
fn push_trimmed(text: &mut String, value: &[u8]) {
    let parts = value.split(|byte| b" \t".contains(byte)).filter(|part| !part.is_empty());
    for (at, part) in parts.enumerate() {
        text.extend((at > 0).then_some(' '));
        text.push_str(&String::from_utf8_lossy(part));
    }
}

fn incomplete(message: &str) -> ApiError {
    ApiError::new(ErrorCode::IncompleteSignature, message)
}

fn invalid(message: &str) -> ApiError {
    ApiError::new(ErrorCode::InvalidSignature, message)
}

fn mismatch() -> ApiError {
    invalid(
        "The request signature we calculated does not match the signature you provided. Check your AWS \
         Secret Access Key and signing method. Consult the service documentation for details.",
    )
}

/// Decodes a signature's 64 lower-case digits.
fn unhex(text: &str) -> Option<[u8; 32]> {
    strongroom_files::from_hex(text).filter(|_| !text.bytes().any(|it| it.is_ascii_uppercase()))
}

#[cfg(test)]
mod tests;
