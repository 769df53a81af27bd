//! A bucket's credentials: the settings' access key, or those that AWS's own tools would find here.
//!
//! Without an access key in the settings: `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`; a role by web identity, as
//! Kubernetes gives it; a container's role; the machine's role (IMDSv2). Temporary credentials are renewed before they
//! expire.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::sigv4::seconds;
use serde::Deserialize;
use ureq::Agent;
use ureq::http::Request;

use crate::http_client;
use crate::sigv4::SecretAccessKey;
use crate::xml;

const PATIENCE: Duration = Duration::from_secs(10);
/// Credentials are renewed this long before they expire.
const MARGIN_SECONDS: u64 = 300;
/// The role endpoint of an AWS machine.
const MACHINE: &str = "http://169.254.169.254";
/// The role endpoint of an AWS container.
const CONTAINER: &str = "http://169.254.170.2";
/// The size limit of their answers.
const ANSWER_BYTES_MAX: u64 = 1 << 20;

/// An access key, with its session token if it is temporary.
pub(super) struct Credentials {
    pub(super) id: String,
    pub(super) secret: SecretAccessKey,
    pub(super) token: Option<SecretAccessKey>,
}

/// A source of temporary credentials.
#[derive(Debug, PartialEq, Eq)]
enum CredentialSource {
    WebIdentity { endpoint: String, role: String, session: String, token_file: String },
    Container { url: String, token_file: Option<String> },
    Machine { endpoint: String },
    Nobody,
}

/// Fixed credentials, or a source of temporary ones.
pub(super) struct CredentialProvider {
    /// `None` for permanent credentials.
    source: Option<CredentialSource>,
    /// Cached credentials and their expiry, in seconds since 1970.
    kept: Mutex<Option<(Arc<Credentials>, u64)>>,
    agent: Agent,
}

impl CredentialProvider {
    /// Sends no request yet.
    pub(super) fn find(
        given: Option<Credentials>,
        region: &str,
        variable: &dyn Fn(&str) -> Option<String>,
    ) -> Self {
        let lasting = given.or_else(|| {
            Some(Credentials {
                id: variable("AWS_ACCESS_KEY_ID")?,
                secret: variable("AWS_SECRET_ACCESS_KEY")?.into(),
                token: variable("AWS_SESSION_TOKEN").map(SecretAccessKey::from),
            })
        });
        let source = lasting.is_none().then(|| CredentialSource::find(region, variable));
        // Local endpoints bypass the proxy; AWS's token service may need one.
        let agent = match source {
            Some(CredentialSource::WebIdentity { .. }) => http_client::agent(PATIENCE),
            _ => http_client::local_agent(PATIENCE),
        };
        let lasting = lasting.map(|credentials| (Arc::new(credentials), u64::MAX));
        Self { source, kept: Mutex::new(lasting), agent }
    }

    /// The current credentials.
    ///
    /// # Errors
    /// No source gives credentials.
    pub(super) fn credentials(&self) -> io::Result<Arc<Credentials>> {
        let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        if let Some((credentials, until)) = &*kept
            && *until > now.saturating_add(MARGIN_SECONDS)
        {
            return Ok(Arc::clone(credentials));
        }
        let Some(source) = &self.source else {
            return Err(io::Error::other("the access key has expired"));
        };
        let (credentials, until) = source.ask(&self.agent).map_err(|e| {
            io::Error::other(format!(
                "no credentials for the bucket: {e}; name an access key in the region file, or give the \
                 machine a role"
            ))
        })?;
        let credentials = Arc::new(credentials);
        *kept = Some((Arc::clone(&credentials), until));
        Ok(credentials)
    }
}

impl CredentialSource {
    fn find(region: &str, variable: &dyn Fn(&str) -> Option<String>) -> Self {
        let identity = variable("AWS_WEB_IDENTITY_TOKEN_FILE").zip(variable("AWS_ROLE_ARN"));
        if let Some((token_file, role)) = identity {
            let endpoint = variable("AWS_ENDPOINT_URL_STS")
                .unwrap_or_else(|| format!("https://sts.{region}.amazonaws.com"));
            let session =
                variable("AWS_ROLE_SESSION_NAME").unwrap_or_else(|| "strongroom".to_owned());
            return Self::WebIdentity { endpoint, role, session, token_file };
        }
        if let Some(path) = variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") {
            return Self::Container { url: format!("{CONTAINER}{path}"), token_file: None };
        }
        if let Some(url) = variable("AWS_CONTAINER_CREDENTIALS_FULL_URI") {
            let token_file = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
            return Self::Container { url, token_file };
        }
        if variable("AWS_EC2_METADATA_DISABLED").is_some_and(|it| it.eq_ignore_ascii_case("true")) {
            return Self::Nobody;
        }
        let endpoint = variable("AWS_EC2_METADATA_SERVICE_ENDPOINT")
            .or_else(|| variable("AWS_METADATA_ENDPOINT"))
            .unwrap_or_else(|| MACHINE.to_owned());
        Self::Machine { endpoint: endpoint.trim_end_matches('/').to_owned() }
    }

    /// Credentials, and the second at which they end.
    fn ask(&self, agent: &Agent) -> io::Result<(Credentials, u64)> {
        match self {
            Self::WebIdentity { endpoint, role, session, token_file } => {
                let token = read(token_file)?;
                let form = [
                    ("Action", "AssumeRoleWithWebIdentity"),
                    ("DurationSeconds", "3600"),
                    ("RoleArn", role),
                    ("RoleSessionName", session),
                    ("Version", "2011-06-15"),
                    ("WebIdentityToken", token.text()),
                ];
                let answered = agent.post(endpoint).send_form(form);
                let text = body(answered.map_err(io::Error::other)?)?;
                CredentialResponse::in_xml(text.text())
                    .and_then(CredentialResponse::into_credentials)
            }
            Self::Container { url, token_file } => {
                let token = token_file.as_deref().map(read).transpose()?;
                let headers = token.iter().map(|token| ("authorization", token.text()));
                json(&send(agent, "GET", url, headers)?)
            }
            Self::Nobody => Err(io::Error::other("AWS_EC2_METADATA_DISABLED is set")),
            Self::Machine { endpoint } => {
                let lasts = [("x-aws-ec2-metadata-token-ttl-seconds", "600")];
                let token = send(agent, "PUT", &format!("{endpoint}/latest/api/token"), lasts)?;
                let token = [("x-aws-ec2-metadata-token", token.text())];
                let roles = format!("{endpoint}/latest/meta-data/iam/security-credentials/");
                let role = send(agent, "GET", &roles, token)?;
                let role = role.text().lines().next().unwrap_or_default();
                json(&send(agent, "GET", &format!("{roles}{role}"), token)?)
            }
        }
    }
}

/// The fields of such an answer.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CredentialResponse {
    access_key_id: String,
    secret_access_key: SecretAccessKey,
    token: Option<SecretAccessKey>,
    /// `2026-11-24T15:00:00Z`
    expiration: String,
}

impl CredentialResponse {
    fn in_xml(text: &str) -> io::Result<Self> {
        let part = |name| {
            xml::element(text, name).ok_or_else(|| {
                let message = xml::element(text, "Message");
                io::Error::other(message.unwrap_or_else(|| format!("the answer has no {name}")))
            })
        };
        Ok(Self {
            access_key_id: part("AccessKeyId")?,
            secret_access_key: part("SecretAccessKey")?.into(),
            token: Some(part("SessionToken")?.into()),
            expiration: part("Expiration")?,
        })
    }

    fn into_credentials(self) -> io::Result<(Credentials, u64)> {
        // Parts of a second don't matter.
        let basic = self.expiration.replace(['-', ':'], "");
        let basic = basic.split('.').next().unwrap_or_default().trim_end_matches('Z');
        let until = seconds(&format!("{basic}Z"))
            .ok_or_else(|| io::Error::other(format!("no time: {}", self.expiration)))?;
        let (id, secret, token) = (self.access_key_id, self.secret_access_key, self.token);
        Ok((Credentials { id, secret, token }, until))
    }
}

fn json(text: &SecretAccessKey) -> io::Result<(Credentials, u64)> {
    serde_json::from_str::<CredentialResponse>(text.text())
        .map_err(io::Error::other)?
        .into_credentials()
}

fn read(file: &str) -> io::Result<SecretAccessKey> {
    let text = strongroom_files::read(file.as_ref(), strongroom_files::text::decode)
        .map_err(|e| io::Error::other(format!("{file}: {e}")))?;
    Ok(SecretAccessKey::from(text.trim().to_owned()))
}

fn send<'a>(
    agent: &Agent,
    method: &str,
    url: &str,
    headers: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> io::Result<SecretAccessKey> {
    let mut request = Request::builder().method(method).uri(url);
    for (name, value) in headers {
        request = request.header(name, value);
    }
    if method == "PUT" {
        // Without a length, the empty body goes in chunks, and its end may meet a closed connection.
        request = request.header("content-length", "0");
    }
    body(agent.run(request.body(()).map_err(io::Error::other)?).map_err(io::Error::other)?)
}

fn body(mut answered: ureq::http::Response<ureq::Body>) -> io::Result<SecretAccessKey> {
    let status = answered.status();
    let text = answered.body_mut().with_config().limit(ANSWER_BYTES_MAX).read_to_string();
    let text = SecretAccessKey::from(text.map_err(io::Error::other)?);
    // The token service's error has a useful message.
    if status.is_success() || text.text().contains("<Message>") {
        Ok(text)
    } else {
        Err(io::Error::other(format!("the answer is {status}")))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::super::tests::{Server, ok};
    use super::*;

    fn provider(variables: &[(&str, &str)]) -> CredentialProvider {
        let variables: BTreeMap<_, _> = variables.iter().copied().collect();
        CredentialProvider::find(None, "eu-central-1", &|name| {
            variables.get(name).map(|it| (*it).to_owned())
        })
    }

    const JSON: &str = r#"{"AccessKeyId": "ASIAROLE", "SecretAccessKey": "secret", "Token": "token",
        "Expiration": "2999-01-01T00:00:00Z", "Code": "Success"}"#;

    #[test]
    fn a_machines_role_is_asked_once_and_again_before_its_credentials_end() {
        let ending = JSON.replace("2999-01-01T00:00:00Z", "2020-01-01T00:00:00.5Z");
        let round = |last: &str| [ok("a-token"), ok("the-role"), ok(last)];
        let server = Server::answering([round(&ending), round(JSON)].concat());
        let provider = provider(&[("AWS_EC2_METADATA_SERVICE_ENDPOINT", &server.url())]);
        for _ in 0..3 {
            let credentials = provider.credentials().unwrap();
            assert_eq!(credentials.id, "ASIAROLE");
            assert_eq!(credentials.token.as_ref().unwrap().text(), "token");
        }
        let asked = server.asked();
        assert_eq!(asked.len(), 6, "{asked:?}");
        assert!(asked[0].starts_with("PUT /latest/api/token "));
        let last = "GET /latest/meta-data/iam/security-credentials/the-role ";
        assert!(
            asked[5].starts_with(last) && asked[5].contains("x-aws-ec2-metadata-token: a-token")
        );
    }

    #[test]
    fn a_container_and_a_web_identity_give_a_role_too() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("token");
        std::fs::write(&file, "a-token\n").unwrap();
        let file = file.to_str().unwrap();

        let server = Server::answering(vec![ok(JSON)]);
        let container = provider(&[
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &format!("{}/role", server.url())),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", file),
        ]);
        assert_eq!(container.credentials().unwrap().id, "ASIAROLE");
        assert!(server.asked()[0].contains("authorization: a-token"));

        let xml = "<Credentials><AccessKeyId>ASIAWEB</AccessKeyId><SecretAccessKey>s</SecretAccessKey>\
            <SessionToken>t</SessionToken><Expiration>2999-01-01T00:00:00Z</Expiration></Credentials>";
        let server = Server::answering(vec![ok(xml)]);
        let web = provider(&[
            ("AWS_WEB_IDENTITY_TOKEN_FILE", file),
            ("AWS_ROLE_ARN", "arn:aws:iam::1:role/hsm"),
            ("AWS_ENDPOINT_URL_STS", &server.url()),
        ]);
        assert_eq!(web.credentials().unwrap().id, "ASIAWEB");
        assert!(server.asked()[0].contains("WebIdentityToken=a-token"));
    }

    #[test]
    fn a_refusal_says_why_and_what_to_do() {
        let refusal = "<Error><Code>AccessDenied</Code><Message>Not authorized</Message></Error>";
        let server = Server::answering(vec![(403, refusal.to_owned())]);
        let web = provider(&[
            ("AWS_WEB_IDENTITY_TOKEN_FILE", "/dev/null"),
            ("AWS_ROLE_ARN", "arn:aws:iam::1:role/hsm"),
            ("AWS_ENDPOINT_URL_STS", &server.url()),
        ]);
        let said = web.credentials().map(drop).unwrap_err().to_string();
        assert!(said.contains("Not authorized") && said.contains("region file"), "{said}");
    }

    #[test]
    fn the_environments_access_key_stands_before_roles() {
        let given =
            [("AWS_ACCESS_KEY_ID", "AKIA"), ("AWS_SECRET_ACCESS_KEY", "s"), ("AWS_ROLE_ARN", "r")];
        assert_eq!(provider(&given).credentials().unwrap().id, "AKIA");
    }
}
