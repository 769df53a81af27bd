//! Calls to a service with AWS's KMS API: a seal's Encrypt and Decrypt, and the activation of an application.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use strongroom_pki::calendar;
use ureq::Agent;
use ureq::http::{Request, Uri};
use zeroize::Zeroizing;

use crate::credentials::{CredentialProvider, Credentials, FallbackSource};
use crate::http_client::{HttpSettings, parse_endpoint};
use crate::{Environment, partition, profile};

/// Names the cluster whose HSM is being sealed. That cluster's own gateway refuses the request.
pub const SEALED_CLUSTER_HEADER: &str = "x-strongroom-sealed-cluster";
/// The `X-Amz-Target` with which an application's access key becomes known to a gateway of ours.
pub const ACTIVATE_APPLICATION: &str = "Strongroom.ActivateApplication";

const TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: u64 = 64 * 1024;
const MESSAGE_CHARS_MAX: usize = 500;

#[derive(serde::Deserialize)]
struct UsedKey {
    #[serde(rename = "KeyId")]
    arn: String,
}

/// A client with the credentials of this moment.
pub struct KmsClient {
    agent: Agent,
    endpoint: Uri,
    region: String,
    credentials: Arc<Credentials>,
    long_term_key_id: Option<String>,
    provider: CredentialProvider,
}

impl KmsClient {
    /// Finds region, endpoint and credentials as AWS's tools do.
    ///
    /// # Errors
    /// If one is missing or invalid, or a key would cross the network in plaintext.
    pub fn new(env: Environment<'_>) -> io::Result<Self> {
        let region = profile::region(env);
        if !partition::is_region_name(&region) {
            return Err(io::Error::other(format!("`{region}` is not a region's name")));
        }
        let url = env("AWS_ENDPOINT_URL_KMS").or_else(|| env("AWS_ENDPOINT_URL"));
        let profile = profile::AwsProfile::current(env);
        // Not the profile's general `endpoint_url`: that is often a storage provider, which must not get the seal's key.
        let url = url.map_or_else(|| profile.service_endpoint("kms"), |url| Ok(Some(url)))?;
        let is_fips = profile.uses_fips_endpoint(env);
        let url = url.unwrap_or_else(|| partition::endpoint("kms", &region, is_fips));
        let endpoint = parse_endpoint(&url).map_err(io::Error::other)?;
        let http = HttpSettings::for_aws(env)?;
        let agent = match endpoint.scheme_str() {
            Some("https") => http.agent(&endpoint, TIMEOUT),
            _ if is_loopback(&endpoint) => http.without_proxy(TIMEOUT).build().into(),
            _ => {
                return Err(io::Error::other(format!(
                    "{url} would carry the seal's key in plaintext: add endpoint=https://… to the seal"
                )));
            }
        };
        let role = FallbackSource::Role { region: &region, http: &http };
        let provider = CredentialProvider::new(None, role, env);
        let credentials =
            provider.credentials().map_err(|e| io::Error::other(format!("no credentials: {e}")))?;
        Ok(Self {
            agent,
            endpoint,
            region,
            credentials,
            long_term_key_id: provider.long_term_key_id(),
            provider,
        })
    }

    /// The id of its access key, or of the key that assumed its role, unless that is a temporary one.
    pub fn long_term_key_id(&self) -> Option<&str> {
        self.long_term_key_id.as_deref()
    }

    #[cfg(test)]
    pub(crate) fn url(&self) -> String {
        self.endpoint.to_string()
    }

    /// Encrypts the seal's key of an HSM of `cluster_id`.
    ///
    /// # Errors
    /// The service's refusal, or why it was not reached.
    pub fn encrypt(&self, key_id: &str, plaintext: &[u8], cluster_id: &str) -> io::Result<Vec<u8>> {
        let input = json!({ "KeyId": key_id, "Plaintext": STANDARD.encode(plaintext) });
        Ok(self.call("Encrypt", input, cluster_id, "CiphertextBlob")?.0.to_vec())
    }

    /// Decrypts it. The ciphertext names its KMS key, so an alias may have moved since. Also returns that key's ARN.
    ///
    /// # Errors
    /// As [`KmsClient::encrypt`].
    pub fn decrypt(&self, ciphertext: &[u8]) -> io::Result<(Zeroizing<Vec<u8>>, String)> {
        self.call(
            "Decrypt",
            json!({ "CiphertextBlob": STANDARD.encode(ciphertext) }),
            "",
            "Plaintext",
        )
    }

    fn call(
        &self,
        operation: &str,
        mut input: Value,
        cluster_id: &str,
        member: &str,
    ) -> io::Result<(Zeroizing<Vec<u8>>, String)> {
        input["EncryptionContext"] = json!({ "strongroom": "seal" });
        let body = Zeroizing::new(serde_json::to_vec(&input)?);
        let mut request = Request::post(&self.endpoint)
            .header("content-type", "application/x-amz-json-1.1")
            .header("x-amz-target", format!("TrentService.{operation}"));
        if !cluster_id.is_empty() {
            request = request.header(SEALED_CLUSTER_HEADER, cluster_id);
        }
        let (mut head, ()) = request.body(()).map_err(io::Error::other)?.into_parts();
        self.credentials.sign(calendar::now(), &mut head, &body, &self.region, "kms")?;
        let unreachable = |e| io::Error::other(format!("cannot reach {}: {e}", self.endpoint));
        let (head, body) =
            self.agent.run(Request::from_parts(head, &body[..])).map_err(unreachable)?.into_parts();
        let body =
            body.into_with_config().limit(RESPONSE_BYTES_MAX).read_to_vec().map_err(unreachable)?;
        let body = Zeroizing::new(body);
        let key = serde_json::from_slice(&body).map(|UsedKey { arn }| truncate(&arn));
        parse_response(head.status.as_u16(), &body, member)
            .map(|bytes| (bytes, key.unwrap_or_default()))
            .map_err(|problem| {
                let error =
                    io::Error::other(format!("{operation} at {} failed: {problem}", self.endpoint));
                if problem.is_denial() { self.provider.explain_denial(error) } else { error }
            })
    }
}

/// Sends a gateway of ours the access key that an admin's request has named. Returns the ARN of the application's key.
///
/// # Errors
/// The outer one if the gateway was not reached.
pub fn activate_application(
    http: &HttpSettings,
    url: &str,
    id: &str,
    secret: &str,
) -> io::Result<Result<String, KmsError>> {
    let endpoint = parse_endpoint(url).map_err(io::Error::other)?;
    let body = Zeroizing::new(format!(r#"{{"AccessKeyId":{id:?},"SecretAccessKey":{secret:?}}}"#));
    let request = Request::post(&endpoint)
        .header("content-type", "application/x-amz-json-1.1")
        .header("x-amz-target", ACTIVATE_APPLICATION);
    let unreachable = |e| io::Error::other(format!("cannot reach {url}: {e}"));
    let request = request.body(body.as_bytes()).map_err(io::Error::other)?;
    let (head, body) =
        http.agent(&endpoint, TIMEOUT).run(request).map_err(unreachable)?.into_parts();
    let body =
        body.into_with_config().limit(RESPONSE_BYTES_MAX).read_to_vec().map_err(unreachable)?;
    Ok(match serde_json::from_slice(&body) {
        Ok(UsedKey { arn }) if head.status == 200 => Ok(truncate(&arn)),
        _ => Err(parse_error(
            head.status.as_u16(),
            &serde_json::from_slice(&body).unwrap_or_default(),
        )),
    })
}

/// A response without the wanted member.
#[derive(Debug)]
pub enum KmsError {
    /// The service's error.
    Service {
        /// Its `__type`.
        code: String,
        /// May be empty.
        message: String,
    },
    /// The HTTP status of something that is no KMS response.
    Malformed(u16),
}

impl KmsError {
    /// A code may have a namespace before `#`.
    fn is_denial(&self) -> bool {
        let Self::Service { code, .. } = self else { return false };
        matches!(code.rsplit('#').next(), Some("AccessDenied" | "AccessDeniedException"))
    }
}

impl fmt::Display for KmsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Service { code, message } if message.is_empty() => f.write_str(code),
            Self::Service { code, message } => write!(f, "{code}: {message}"),
            Self::Malformed(status) => write!(f, "HTTP status {status} without a KMS response"),
        }
    }
}

/// One binary member of a response.
///
/// # Errors
/// If the response lacks it.
pub fn parse_response(
    status: u16,
    body: &[u8],
    member: &str,
) -> Result<Zeroizing<Vec<u8>>, KmsError> {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let text = |name: &str| body.get(name).and_then(Value::as_str);
    if let (200, Some(Ok(bytes))) = (status, text(member).map(|it| STANDARD.decode(it))) {
        return Ok(bytes.into());
    }
    Err(parse_error(status, &body))
}

fn parse_error(status: u16, body: &Value) -> KmsError {
    let text = |name: &str| body.get(name).and_then(Value::as_str);
    let Some(code) = text("__type") else { return KmsError::Malformed(status) };
    let message = text("message").or(text("Message")).unwrap_or_default().trim_end_matches('.');
    KmsError::Service { code: truncate(code), message: truncate(message) }
}

fn truncate(text: &str) -> String {
    text.chars().take(MESSAGE_CHARS_MAX).collect()
}

fn is_loopback(endpoint: &Uri) -> bool {
    let host = endpoint.host().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|it| it.is_loopback())
}
