//! Sends one signed request to S3, and retries it if that may help.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest as _, Md5};
use strongroom_files::escape;
use strongroom_pki::calendar;
use ureq::Agent;
use ureq::http::{HeaderName, Request, header};

use super::address::BucketAddress;
use super::{ENCRYPTION_VARIABLE, PART_BYTES};
use crate::credentials::{CredentialProvider, Credentials};
use crate::encoding::{percent_encode, percent_encode_path};
use crate::http_client::{HttpSettings, parse_endpoint};
use crate::sigv4::S3;
use crate::{partition, xml};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// No retry begins after this time. Callers try again later.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const RETRIES_MAX: u32 = 3;
const FIRST_BACKOFF: Duration = Duration::from_millis(100);
/// Enough for AWS's denials, which name a principal, a resource and a policy.
const ERROR_FIELD_CHARS_MAX: usize = 1000;

/// A request. Each is safe to repeat.
#[derive(Clone, Copy)]
pub(super) struct S3Request<'a> {
    method: &'a str,
    /// An object's name; empty for the bucket itself.
    key: &'a str,
    query: &'a [(&'a str, &'a str)],
    headers: &'a [(String, String)],
    body: Option<&'a [u8]>,
}

impl<'a> S3Request<'a> {
    pub(super) fn get(key: &'a str, query: &'a [(&'a str, &'a str)]) -> Self {
        Self { method: "GET", key, query, headers: &[], body: None }
    }

    pub(super) fn head(key: &'a str) -> Self {
        Self { method: "HEAD", ..Self::get(key, &[]) }
    }

    pub(super) fn delete(key: &'a str, query: &'a [(&'a str, &'a str)]) -> Self {
        Self { method: "DELETE", ..Self::get(key, query) }
    }

    pub(super) fn put(key: &'a str, query: &'a [(&'a str, &'a str)], body: &'a [u8]) -> Self {
        Self { method: "PUT", body: Some(body), ..Self::get(key, query) }
    }

    pub(super) fn post(key: &'a str, query: &'a [(&'a str, &'a str)], body: &'a [u8]) -> Self {
        Self { method: "POST", ..Self::put(key, query, body) }
    }

    pub(super) fn with_headers(self, headers: &'a [(String, String)]) -> Self {
        Self { headers, ..self }
    }
}

#[derive(Default)]
pub(super) struct S3Response {
    status: u16,
    pub(super) content_length: Option<u64>,
    pub(super) etag: Option<String>,
    /// `x-amz-delete-marker`: a deletion has only hidden the object.
    pub(super) is_delete_marker: bool,
    /// `x-amz-bucket-region`.
    bucket_region: Option<String>,
    pub(super) body: Vec<u8>,
}

impl S3Response {
    /// A response without headers.
    pub(super) fn new(status: u16, body: &[u8]) -> Self {
        Self { status, body: body.to_vec(), ..Self::default() }
    }

    pub(super) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Whether the server is busy, or has given up waiting for our bytes.
    pub(super) fn is_transient(&self) -> bool {
        match self.status {
            400 => xml::element(&self.text(), "Code").is_some_and(|code| code == "RequestTimeout"),
            status => matches!(status, 408 | 429 | 500..),
        }
    }

    /// The region that a refusal names, if it is safe in a host name.
    pub(super) fn region(&self) -> Option<String> {
        let named = self.bucket_region.clone().or_else(|| xml::element(&self.text(), "Region"));
        named.filter(|region| partition::is_region_name(region))
    }

    pub(super) fn to_error(&self, request: &S3Request<'_>) -> io::Error {
        let (text, status, S3Request { method, key, .. }) = (self.text(), self.status, request);
        let element = |name| error_field(&text, name).unwrap_or_default();
        let message =
            format!("{method} {key}: {status} {} {}", element("Code"), element("Message"));
        let message = message.trim_end().trim_end_matches('.');
        let cure =
            cure(request, status, &element("Code")).map(|it| format!(". {it}")).unwrap_or_default();
        let kind = if status == 404 { io::ErrorKind::NotFound } else { io::ErrorKind::Other };
        io::Error::new(kind, format!("{message}{cure}"))
    }
}

/// An element of the server's error, made safe for terminals and logs.
pub(super) fn error_field(body: &str, name: &str) -> Option<String> {
    let text: String = xml::element(body, name)?.chars().take(ERROR_FIELD_CHARS_MAX).collect();
    Some(escape::line(&text).into_owned())
}

/// The missing right, or the likely setting. The response to HEAD has no code.
fn cure(request: &S3Request<'_>, status: u16, code: &str) -> Option<String> {
    let right = match (request.method, request.key, request.query) {
        ("GET", "", _) => "s3:ListBucket",
        ("GET" | "HEAD", ..) => "s3:GetObject",
        ("DELETE", _, []) => "s3:DeleteObject",
        ("DELETE", ..) => "s3:AbortMultipartUpload",
        _ => "s3:PutObject",
    };
    Some(match code {
        "SignatureDoesNotMatch" => "Check the secret access key".to_owned(),
        "InvalidAccessKeyId" => "Check the access key's id, and the endpoint".to_owned(),
        "ExpiredToken" | "InvalidToken" => {
            "Give the process new credentials, or a role that renews them".to_owned()
        }
        "RequestTimeTooSkewed" => "Correct this machine's clock".to_owned(),
        "NoSuchBucket" => "Create the bucket, or check its name and the endpoint".to_owned(),
        _ if status == 403 && right == "s3:PutObject" => format!(
            "The credentials need {right} there. If the bucket demands an encryption header, set {ENCRYPTION_VARIABLE} to AES256 or aws:kms (on an appliance: --s3-encryption)"
        ),
        _ if status == 403 => format!("The credentials need {right} there"),
        _ => return None,
    })
}

/// A bucket's place and credentials.
pub(super) struct S3Client {
    address: BucketAddress,
    provider: CredentialProvider,
    http: HttpSettings,
    /// Replaced if S3 says that the bucket is in another region.
    location: Mutex<Arc<BucketLocation>>,
}

/// Where requests go, and the region that they are signed for.
struct BucketLocation {
    /// `https://BUCKET.s3.eu-central-1.amazonaws.com`
    origin: String,
    /// The path before an object's name.
    path: String,
    region: String,
    agent: Agent,
}

impl S3Client {
    /// # Errors
    /// The endpoint is not a server's URL.
    pub(super) fn new(
        address: BucketAddress,
        region: String,
        provider: CredentialProvider,
        http: HttpSettings,
    ) -> io::Result<Self> {
        let location = Mutex::new(BucketLocation::new(&address, region, &http)?);
        Ok(Self { address, provider, http, location })
    }

    #[cfg(test)]
    pub(super) fn url(&self, key: &str) -> String {
        self.location.lock().unwrap().url(&S3Request::get(key, &[]))
    }

    /// Sends a request, and retries if the server is busy, does not respond, or names another region.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`] if there is no such object; else the server's error or the network's.
    pub(super) fn send(&self, request: &S3Request<'_>) -> io::Result<S3Response> {
        let started = Instant::now();
        let mut retries = 0;
        loop {
            let credentials = self.provider.credentials().map_err(|e| {
                io::Error::new(e.kind(), format!("no credentials for the bucket: {e}"))
            })?;
            let is_last = retries == RETRIES_MAX || started.elapsed() > RETRY_TIMEOUT;
            let location =
                Arc::clone(&self.location.lock().unwrap_or_else(PoisonError::into_inner));
            match location.send(request, &credentials) {
                Ok(response @ S3Response { status: 200..=299, .. }) => return Ok(response),
                Ok(response)
                    if !is_last
                        && (self.follow_region(&location, &response)?
                            || response.is_transient()) => {}
                Ok(response @ S3Response { status: 403, .. }) => {
                    return Err(self.provider.explain_denial(response.to_error(request)));
                }
                Ok(response) => return Err(response.to_error(request)),
                Err(e) if is_last => return Err(e),
                Err(_) => {}
            }
            thread::sleep(FIRST_BACKOFF * (1 << retries));
            retries += 1;
        }
    }

    /// Moves to the region that a refusal names, if that is another. It never follows a URL that the server gives.
    fn follow_region(&self, used: &BucketLocation, response: &S3Response) -> io::Result<bool> {
        let Some(region) = response.region().filter(|region| *region != used.region) else {
            return Ok(false);
        };
        tracing::info!("bucket {} is in region {region}, not {}", self.address.bucket, used.region);
        let moved = BucketLocation::new(&self.address, region, &self.http)?;
        *self.location.lock().unwrap_or_else(PoisonError::into_inner) = moved;
        Ok(true)
    }
}

impl BucketLocation {
    fn new(address: &BucketAddress, region: String, http: &HttpSettings) -> io::Result<Arc<Self>> {
        let invalid = |message: String| io::Error::new(io::ErrorKind::InvalidInput, message);
        let (origin, path) = address.resolve(&region).map_err(invalid)?;
        let agent = http.agent(&parse_endpoint(&origin).map_err(invalid)?, REQUEST_TIMEOUT);
        Ok(Arc::new(Self { origin, path, region, agent }))
    }

    fn send(&self, request: &S3Request<'_>, credentials: &Credentials) -> io::Result<S3Response> {
        let mut builder = Request::builder().method(request.method).uri(self.url(request));
        for (name, value) in request.headers {
            builder = builder.header(name, value);
        }
        if let ("PUT", Some(body)) = (request.method, request.body) {
            // Object Lock demands a checksum, and every S3 server knows this one. The signed SHA-256 protects the body.
            builder = builder.header("content-md5", STANDARD.encode(Md5::digest(body)));
        }
        let (mut head, ()) = builder.body(()).map_err(io::Error::other)?.into_parts();
        let payload = request.body.unwrap_or_default();
        credentials.sign(calendar::now(), &mut head, payload, &self.region, S3)?;
        let response = match request.body {
            Some(body) => self.agent.run(Request::from_parts(head, body)),
            None => self.agent.run(Request::from_parts(head, ())),
        };
        let response = response.map_err(|e| {
            io::Error::other(format!(
                "{}: {e}. Check the endpoint, and for a private CA set AWS_CA_BUNDLE (on an appliance: --s3-ca-file)",
                self.origin
            ))
        })?;
        let (head, body) = response.into_parts();
        let text = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
        // No object that is read at once is larger than a part; a list has a thousand names.
        let body = body.into_with_config().limit(PART_BYTES + 1).read_to_vec();
        Ok(S3Response {
            status: head.status.as_u16(),
            content_length: text(header::CONTENT_LENGTH).and_then(|length| length.parse().ok()),
            etag: text(header::ETAG).map(str::to_owned),
            is_delete_marker: head
                .headers
                .get("x-amz-delete-marker")
                .is_some_and(|it| it == "true"),
            bucket_region: text(HeaderName::from_static("x-amz-bucket-region")).map(str::to_owned),
            body: body.map_err(io::Error::other)?,
        })
    }

    fn url(&self, request: &S3Request<'_>) -> String {
        let mut url = format!("{}{}", self.origin, self.path);
        if !request.key.is_empty() || self.path.is_empty() {
            url += &format!("/{}", percent_encode_path(request.key));
        }
        // The signature covers the parameters in the order of their names.
        let mut query = request.query.to_vec();
        query.sort_unstable();
        for (at, (name, value)) in query.into_iter().enumerate() {
            let separator = if at == 0 { '?' } else { '&' };
            url += &format!("{separator}{}={}", percent_encode(name), percent_encode(value));
        }
        url
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::credentials::FallbackSource;

    #[test]
    fn servers_error_text_is_escaped_and_bounded() {
        let message = "x".repeat(100_000);
        let body = format!("<Code>a\u{1b}[2J</Code><Message>b\n{message}</Message>");
        let response = S3Response::new(400, body.as_bytes());
        let error = response.to_error(&S3Request::get("key", &[])).to_string();
        assert!(error.starts_with(r"GET key: 400 a\u001b[2J b\u000axx"), "{error}");
        assert!(error.len() < 2 * ERROR_FIELD_CHARS_MAX);
    }

    #[test]
    fn at_aws_another_region_is_another_host() {
        let provider = CredentialProvider::new(None, FallbackSource::SharedFile, &|_| None);
        let http = HttpSettings::new(&|_| None).unwrap();
        let address = BucketAddress { bucket: "b".to_owned(), ..BucketAddress::default() };
        let client = S3Client::new(address, "cn-north-1".to_owned(), provider, http).unwrap();
        let origin_after = |region: &str| {
            let moved = S3Response {
                status: 301,
                content_length: None,
                etag: None,
                is_delete_marker: false,
                bucket_region: Some(region.to_owned()),
                body: Vec::new(),
            };
            let used = Arc::clone(&client.location.lock().unwrap());
            client.follow_region(&used, &moved).unwrap();
            client.location.lock().unwrap().origin.clone()
        };
        assert_eq!(origin_after("thief.example/"), "https://s3.cn-north-1.amazonaws.com.cn");
        assert_eq!(origin_after("cn-northwest-1"), "https://s3.cn-northwest-1.amazonaws.com.cn");
    }
}
