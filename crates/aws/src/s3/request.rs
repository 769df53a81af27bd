//! Sends one signed request to S3, and retries it if that may help.

use std::io;
use std::thread;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest as _, Md5};
use strongroom_pki::calendar;
use ureq::Agent;
use ureq::http::{Request, header};

use super::PART_BYTES;
use crate::credentials::{CredentialProvider, Credentials};
use crate::encoding::{percent_encode, percent_encode_path};
use crate::sigv4::S3;
use crate::{http_client, xml};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// No retry begins after this time. Callers try again later.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const RETRIES_MAX: u32 = 3;
const FIRST_BACKOFF: Duration = Duration::from_millis(100);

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

pub(super) struct S3Response {
    status: u16,
    pub(super) content_length: Option<u64>,
    pub(super) etag: Option<String>,
    /// `x-amz-delete-marker`: a deletion has only hidden the object.
    pub(super) is_delete_marker: bool,
    pub(super) body: Vec<u8>,
}

impl S3Response {
    pub(super) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    fn to_error(&self, request: &S3Request<'_>) -> io::Error {
        let (text, status, S3Request { method, key, .. }) = (self.text(), self.status, request);
        let element = |name| xml::element(&text, name).unwrap_or_default();
        let message =
            format!("{method} {key}: {status} {} {}", element("Code"), element("Message"));
        let kind = if status == 404 { io::ErrorKind::NotFound } else { io::ErrorKind::Other };
        io::Error::new(kind, message.trim_end())
    }
}

/// A bucket's URL and credentials.
pub(super) struct S3Client {
    /// `https://s3.eu-central-1.amazonaws.com`
    origin: String,
    /// The path before an object's name.
    path: String,
    region: String,
    provider: CredentialProvider,
    agent: Agent,
}

impl S3Client {
    /// # Errors
    /// The endpoint is not a server's URL.
    pub(super) fn new(
        endpoint: &str,
        bucket: &str,
        region: String,
        provider: CredentialProvider,
    ) -> io::Result<Self> {
        let uri = http_client::parse_endpoint(endpoint)
            .map_err(|message| io::Error::new(io::ErrorKind::InvalidInput, message))?;
        let host = uri.authority().map_or("", |host| host.as_str());
        Ok(Self {
            origin: format!("{}://{host}", uri.scheme_str().unwrap_or_default()),
            path: format!("{}/{}", uri.path().trim_end_matches('/'), percent_encode(bucket)),
            region,
            provider,
            agent: http_client::agent(REQUEST_TIMEOUT),
        })
    }

    /// Sends a request, and retries if the server is busy or does not respond.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`] if there is no such object; else the server's error or the network's.
    pub(super) fn send(&self, request: &S3Request<'_>) -> io::Result<S3Response> {
        let started = Instant::now();
        let mut retries = 0;
        loop {
            let credentials = self.provider.credentials()?;
            let is_last = retries == RETRIES_MAX || started.elapsed() > RETRY_TIMEOUT;
            match self.send_once(request, &credentials) {
                Ok(S3Response { status: 429 | 500.., .. }) | Err(_) if !is_last => {}
                Ok(response @ S3Response { status: 200..=299, .. }) => return Ok(response),
                Ok(response) => return Err(response.to_error(request)),
                Err(e) => return Err(e),
            }
            thread::sleep(FIRST_BACKOFF * (1 << retries));
            retries += 1;
        }
    }

    fn send_once(
        &self,
        request: &S3Request<'_>,
        credentials: &Credentials,
    ) -> io::Result<S3Response> {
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
        let response = response.map_err(|e| io::Error::other(format!("{}: {e}", self.origin)))?;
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
            body: body.map_err(io::Error::other)?,
        })
    }

    fn url(&self, request: &S3Request<'_>) -> String {
        let mut url = format!("{}{}", self.origin, self.path);
        if !request.key.is_empty() {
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
