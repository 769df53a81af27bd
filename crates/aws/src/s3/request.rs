//! One request to S3, signed by Signature Version 4, and sent again if that may help.

use std::io;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::encoding::percent;
use crate::sigv4::{ALGORITHM, TERMINATOR};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest as _, Md5};
use strongroom_files::hex;
use strongroom_pki::calendar::basic_time;
use ureq::Agent;
use ureq::http::{Request, header};

use super::PIECE_BYTES;
use super::credentials::{CredentialProvider, Credentials};
use crate::{http_client, xml};

/// The time-out of one request.
const PATIENCE: Duration = Duration::from_secs(60);
/// Beyond it the work on backups tries again later.
const RETRY_PATIENCE: Duration = Duration::from_secs(30);
const RETRIES_MAX: u32 = 3;
const FIRST_PAUSE: Duration = Duration::from_millis(100);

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

    /// Adds headers: names in lower case, and values.
    pub(super) fn with(self, headers: &'a [(String, String)]) -> Self {
        Self { headers, ..self }
    }
}

/// A response.
pub(super) struct S3Response {
    /// `Content-Length`.
    pub(super) length: Option<u64>,
    /// `ETag`.
    pub(super) tag: Option<String>,
    /// `x-amz-delete-marker`: a deletion has only hidden the object.
    pub(super) is_delete_marker: bool,
    pub(super) body: Vec<u8>,
}

impl S3Response {
    pub(super) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

/// A bucket's endpoint and credentials.
pub(super) struct S3Endpoint {
    /// `https://s3.eu-central-1.amazonaws.com`
    origin: String,
    /// `Host`.
    host: String,
    /// The path before an object's name.
    path: String,
    region: String,
    provider: CredentialProvider,
    agent: Agent,
}

impl S3Endpoint {
    /// # Errors
    /// If the endpoint is not a server's URL.
    pub(super) fn new(
        endpoint: &str,
        bucket: &str,
        region: String,
        provider: CredentialProvider,
    ) -> io::Result<Self> {
        let wrong = |problem: &str| {
            io::Error::new(
                io::ErrorKind::InvalidInput,
                format!("the endpoint `{endpoint}`: {problem}"),
            )
        };
        let uri = http_client::url(endpoint).map_err(wrong)?;
        let scheme = uri.scheme_str().unwrap_or_default();
        let host = uri.authority().ok_or_else(|| wrong("it names no server"))?.as_str();
        Ok(Self {
            origin: format!("{scheme}://{host}"),
            host: host.to_owned(),
            path: format!("{}/{}", uri.path().trim_end_matches('/'), percent(bucket, b"")),
            region,
            provider,
            agent: http_client::agent(PATIENCE),
        })
    }

    /// Asks, again if the server is busy or does not answer.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`] if there is no such object; else what the server says, or why there is no answer.
    pub(super) fn ask(&self, asked: &S3Request<'_>) -> io::Result<S3Response> {
        let begun = Instant::now();
        let mut pause = FIRST_PAUSE;
        let mut retries = 0;
        loop {
            let credentials = self.provider.credentials()?;
            let last = retries == RETRIES_MAX || begun.elapsed() > RETRY_PATIENCE;
            match self.ask_once(asked, &credentials) {
                Ok((429 | 500.., _)) | Err(_) if !last => {}
                Ok((200..=299, answer)) => return Ok(answer),
                Ok((status, answer)) => return Err(refusal(asked, status, &answer)),
                Err(e) => return Err(e),
            }
            thread::sleep(pause);
            pause *= 2;
            retries += 1;
        }
    }

    fn ask_once(
        &self,
        asked: &S3Request<'_>,
        credentials: &Credentials,
    ) -> io::Result<(u16, S3Response)> {
        let path = match asked.key {
            "" => self.path.clone(),
            key => format!("{}/{}", self.path, percent(key, b"/")),
        };
        // The signature covers the parameters in the order of their names.
        let mut query = asked.query.to_vec();
        query.sort_unstable();
        let query = query
            .iter()
            .map(|(name, value)| format!("{}={}", percent(name, b""), percent(value, b"")));
        let query = query.collect::<Vec<_>>().join("&");
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let mut headers = asked.headers.to_vec();
        headers.push(("host".to_owned(), self.host.clone()));
        if let ("PUT", Some(body)) = (asked.method, asked.body) {
            // Object Lock demands a checksum, and every S3 server knows this one. The signed SHA-256 protects the body.
            headers.push(("content-md5".to_owned(), STANDARD.encode(Md5::digest(body))));
        }
        let request = UnsignedRequest {
            method: asked.method,
            path: &path,
            query: &query,
            body: asked.body.unwrap_or_default(),
            time: &basic_time(now),
            region: &self.region,
        };
        request.sign(&mut headers, credentials);

        let mut built = Request::builder()
            .method(asked.method)
            .uri(format!("{}{path}?{query}", self.origin).trim_end_matches('?'));
        for (name, value) in &headers {
            built = built.header(name, value);
        }
        let answered = match asked.body {
            Some(body) => self.agent.run(built.body(body).map_err(io::Error::other)?),
            None => self.agent.run(built.body(()).map_err(io::Error::other)?),
        };
        let mut answered =
            answered.map_err(|e| io::Error::other(format!("{}: {e}", self.origin)))?;
        let text = |name| answered.headers().get(name).and_then(|value| value.to_str().ok());
        let length = text(header::CONTENT_LENGTH).and_then(|length| length.parse().ok());
        let tag = text(header::ETAG).map(str::to_owned);
        let is_delete_marker =
            answered.headers().get("x-amz-delete-marker").is_some_and(|it| it == "true");
        let status = answered.status().as_u16();
        // No object that is read at once is larger than a piece; a list has a thousand names.
        let body = answered.body_mut().with_config().limit(PIECE_BYTES + 1).read_to_vec();
        Ok((
            status,
            S3Response { length, tag, is_delete_marker, body: body.map_err(io::Error::other)? },
        ))
    }
}

fn refusal(asked: &S3Request<'_>, status: u16, answer: &S3Response) -> io::Error {
    let text = answer.text();
    let part = |name| xml::element(&text, name).unwrap_or_default();
    let words =
        format!("{} {}: {status} {} {}", asked.method, asked.key, part("Code"), part("Message"));
    let kind = if status == 404 { io::ErrorKind::NotFound } else { io::ErrorKind::Other };
    io::Error::new(kind, words.trim_end().to_owned())
}

/// The signed parts of a request, besides its headers.
struct UnsignedRequest<'a> {
    method: &'a str,
    /// Encoded, as it is sent.
    path: &'a str,
    query: &'a str,
    body: &'a [u8],
    /// `20261124T150000Z`
    time: &'a str,
    region: &'a str,
}

impl UnsignedRequest<'_> {
    /// Adds the signature headers.
    fn sign(&self, headers: &mut Vec<(String, String)>, credentials: &Credentials) {
        let content = hex(digest(&SHA256, self.body).as_ref());
        headers.push(("x-amz-content-sha256".to_owned(), content.clone()));
        headers.push(("x-amz-date".to_owned(), self.time.to_owned()));
        if let Some(token) = &credentials.token {
            headers.push(("x-amz-security-token".to_owned(), token.text().to_owned()));
        }
        headers.sort();
        let lines: String =
            headers.iter().map(|(name, value)| format!("{name}:{}\n", value.trim())).collect();
        let names: Vec<&str> = headers.iter().map(|(name, _)| name.as_str()).collect();
        let names = names.join(";");
        let canonical =
            format!("{}\n{}\n{}\n{lines}\n{names}\n{content}", self.method, self.path, self.query);
        let canonical = hex(digest(&SHA256, canonical.as_bytes()).as_ref());

        let day = self.time.get(..8).unwrap_or_default();
        let scope = format!("{day}/{}/s3/{TERMINATOR}", self.region);
        let key = credentials.secret.signing_key(&scope);
        let to_sign = format!("{ALGORITHM}\n{}\n{scope}\n{canonical}", self.time);
        let signature = hex(hmac::sign(&key, to_sign.as_bytes()).as_ref());
        let id = &credentials.id;
        headers.push((
            "authorization".to_owned(),
            format!(
                "{ALGORITHM} Credential={id}/{scope},SignedHeaders={names},Signature={signature}"
            ),
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sigv4::SecretAccessKey;

    /// Amazon S3 API Reference, "Signature Calculations for the Authorization Header", GET Object and
    /// GET Bucket (List Objects).
    #[test]
    fn requests_are_signed_as_awss_examples_are() {
        let credentials = Credentials {
            id: "AKIAIOSFODNN7EXAMPLE".to_owned(),
            secret: SecretAccessKey::of("wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"),
            token: None,
        };
        let signature = |path: &str, query: &str, more: &[(&str, &str)]| {
            let more = more.iter().chain(&[("host", "examplebucket.s3.amazonaws.com")]);
            let mut headers: Vec<_> =
                more.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
            let (time, region) = ("20130524T000000Z", "us-east-1");
            UnsignedRequest { method: "GET", path, query, body: b"", time, region }
                .sign(&mut headers, &credentials);
            let signed = headers.pop().unwrap().1;
            signed.rsplit('=').next().unwrap().to_owned()
        };
        assert_eq!(
            signature("/test.txt", "", &[("range", "bytes=0-9")]),
            "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41"
        );
        assert_eq!(
            signature("/", "max-keys=2&prefix=J", &[]),
            "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7"
        );
    }
}
