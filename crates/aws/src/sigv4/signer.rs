//! The caller's side, for tests and benchmarks.

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac;
use strongroom_files::hex;
use strongroom_pki::calendar::basic_time;

use super::{ALGORITHM, Request, SecretAccessKey, TERMINATOR, canonical_request};

/// A request that can be changed after it is signed.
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

/// Signs POST requests.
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
    /// Signs as the SDKs do.
    pub fn sign(&self, path: &str, extra: &[(&str, &str)], body: &[u8]) -> SignedRequest {
        let date = basic_time(self.time);
        let mut headers = vec![("x-amz-date".to_owned(), date.clone().into_bytes())];
        headers.extend(
            extra.iter().map(|(name, value)| ((*name).to_owned(), value.as_bytes().to_vec())),
        );
        let mut signed: Vec<&str> = headers.iter().map(|(name, _)| name.as_str()).collect();
        signed.retain(|name| !self.unsigned.contains(name));
        signed.sort_unstable();
        let request = Request { method: "POST", path, query: "", headers: &headers, body };
        let canonical = canonical_request(&request, &signed);
        let canonical = hex(digest(&SHA256, canonical.as_bytes()).as_ref());
        let scope = format!("{}/{}/{}/{TERMINATOR}", &date[..8], self.region, self.service);
        let to_sign = format!("{ALGORITHM}\n{date}\n{scope}\n{canonical}");
        let key = SecretAccessKey::of(self.secret).signing_key(&scope);
        let signature = hex(hmac::sign(&key, to_sign.as_bytes()).as_ref());
        let authorization = format!(
            "{ALGORITHM} Credential={}/{scope}, SignedHeaders={}, Signature={signature}",
            self.key,
            signed.join(";"),
        );
        headers.push(("authorization".to_owned(), authorization.into_bytes()));
        SignedRequest { path: path.to_owned(), query: String::new(), headers, body: body.to_vec() }
    }
}
