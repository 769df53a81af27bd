//! The client's side: signs a request as the SDKs do.

use aws_lc_rs::hmac;
use strongroom_files::hex;
use strongroom_pki::calendar::basic_time;
use zeroize::Zeroizing;

use super::{ALGORITHM, Request, SecretAccessKey, TERMINATOR, canonical_request, string_to_sign};

/// Signs requests with one access key, at one time. Clients call it through [`crate::credentials::Credentials::sign`].
pub struct Signer<'a> {
    /// The access key's id.
    pub key: &'a str,
    /// Its secret.
    pub secret: &'a str,
    /// The scope's region.
    pub region: &'a str,
    /// The scope's service.
    pub service: &'a str,
    /// Seconds since 1970.
    pub time: u64,
    /// Headers to leave out of the signature.
    pub unsigned: &'a [&'a str],
}

impl Signer<'_> {
    /// The Authorization header for a request. Its `x-amz-date` must be the signer's time, and its query must be sorted.
    pub(crate) fn authorization(&self, request: &Request<'_>) -> String {
        let mut signed: Vec<&str> = request.headers.iter().map(|(name, _)| *name).collect();
        signed.retain(|name| !self.unsigned.contains(name));
        signed.sort_unstable();
        let date = basic_time(self.time);
        let scope = format!("{}/{}/{}/{TERMINATOR}", &date[..8], self.region, self.service);
        // It may hold a session token.
        let canonical = Zeroizing::new(canonical_request(request, self.service, &signed));
        let key = SecretAccessKey::of(self.secret).signing_key(&scope);
        let signature = hmac::sign(&key, string_to_sign(&date, &scope, &canonical).as_bytes());
        format!(
            "{ALGORITHM} Credential={}/{scope}, SignedHeaders={}, Signature={}",
            self.key,
            signed.join(";"),
            hex(signature.as_ref()),
        )
    }

    /// Builds a signed POST request, for tests and benchmarks.
    pub fn sign(&self, path: &str, extra: &[(&str, &str)], body: &[u8]) -> SignedRequest {
        let mut headers = vec![("x-amz-date".to_owned(), basic_time(self.time).into_bytes())];
        headers.extend(
            extra.iter().map(|(name, value)| ((*name).to_owned(), value.as_bytes().to_vec())),
        );
        let request = Request {
            method: "POST",
            path,
            query: "",
            headers: &super::borrow_headers(&headers),
            body,
        };
        let authorization = self.authorization(&request);
        headers.push(("authorization".to_owned(), authorization.into_bytes()));
        SignedRequest { path: path.to_owned(), query: String::new(), headers, body: body.to_vec() }
    }
}

/// A signed request that a test can still change.
#[derive(Clone)]
pub struct SignedRequest {
    /// As in [`Request`].
    pub path: String,
    /// As in [`Request`].
    pub query: String,
    /// With the date and the signature.
    pub headers: Vec<(String, Vec<u8>)>,
    /// The whole body.
    pub body: Vec<u8>,
}
