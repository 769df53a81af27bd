//! The credential chain: finds the access key for a client's requests, as AWS's own tools would.
//!
//! The first of these wins: a configured key; `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`; the client's
//! [`FallbackSource`]. `source` follows a profile's settings. `role` fetches a role's temporary credentials,
//! which are renewed before they expire.

mod role;
mod source;

use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use strongroom_pki::calendar;
use ureq::http::{self, HeaderValue};

use crate::Environment;
use crate::encoding::sha256_hex;
use crate::http_client::HttpSettings;
use crate::profile;
use crate::sigv4::{Request, S3, SecretAccessKey, Signer};
use source::{CredentialSource, SourceResolver};

/// Credentials are renewed this long before they expire.
const RENEWAL_MARGIN_SECONDS: u64 = 300;

/// An access key.
pub struct Credentials {
    /// The access key's id.
    pub id: String,
    /// Its secret.
    pub secret: SecretAccessKey,
    /// The session token of a temporary key.
    pub token: Option<SecretAccessKey>,
}

impl Credentials {
    /// Signs a request with all its headers, at a time in seconds since 1970. Its query must be sorted by name.
    ///
    /// # Errors
    /// The key's id or token, or the region, has a character that a header cannot hold.
    pub fn sign(
        &self,
        time: u64,
        request: &mut http::request::Parts,
        body: &[u8],
        region: &str,
        service: &str,
    ) -> io::Result<()> {
        let http::request::Parts { method, uri, headers, .. } = request;
        let value = |text: &str| {
            HeaderValue::from_str(text).map_err(|_| {
                io::Error::other("invalid character in the access key id, session token or region")
            })
        };
        headers.insert("host", value(uri.authority().map_or("", |host| host.as_str()))?);
        headers.insert("x-amz-date", value(&calendar::basic_time(time))?);
        if service == S3 {
            headers.insert("x-amz-content-sha256", value(&sha256_hex(body))?);
        }
        if let Some(token) = &self.token {
            headers.insert("x-amz-security-token", value(token.text())?);
        }
        let (key, secret) = (&self.id, self.secret.text());
        let signer = Signer { key, secret, region, service, time, unsigned: &[] };
        let authorization = signer.authorization(&Request {
            method: method.as_str(),
            path: uri.path(),
            query: uri.query().unwrap_or_default(),
            headers: &crate::http::headers(headers),
            body,
        });
        headers.insert("authorization", value(&authorization)?);
        Ok(())
    }
}

/// Where a client looks if neither its settings nor the environment have an access key.
#[derive(Clone, Copy)]
pub enum FallbackSource<'a> {
    /// The profile in `~/.aws/credentials`, for tools that a person runs.
    SharedFile,
    /// For services: that profile's role; else a web identity, as Kubernetes gives it; else the profile's key; else the
    /// container's role; else the machine's (IMDSv2).
    Role {
        /// The region of the token service.
        region: &'a str,
        /// How to reach it.
        http: &'a HttpSettings,
    },
}

/// Provides a client's current credentials.
pub struct CredentialProvider {
    /// The configured key, or the environment's.
    fixed: Option<Arc<Credentials>>,
    resolver: Box<SourceResolver>,
    is_service: bool,
    /// An error counts only once a role is fetched.
    http: Result<HttpSettings, String>,
    /// A role's credentials and their expiry, in seconds since 1970.
    cached: Mutex<Option<(Arc<Credentials>, u64)>>,
}

impl CredentialProvider {
    /// Chooses the source. It sends no request yet.
    pub fn new(
        configured: Option<Credentials>,
        fallback: FallbackSource<'_>,
        env: Environment<'_>,
    ) -> Self {
        let is_configured = configured.is_some();
        let fixed = configured.or_else(|| {
            // A Kubernetes Secret that was made with `echo` ends with a line feed.
            let trimmed = |name| env(name).map(|it| zeroize::Zeroizing::new(it).trim().to_owned());
            Some(Credentials {
                id: trimmed("AWS_ACCESS_KEY_ID")?,
                secret: trimmed("AWS_SECRET_ACCESS_KEY")?.into(),
                token: trimmed("AWS_SESSION_TOKEN").map(SecretAccessKey::from),
            })
        });
        let (region, http, is_service) = match fallback {
            FallbackSource::Role { region, http } => (region.to_owned(), Ok(http.clone()), true),
            FallbackSource::SharedFile => {
                (profile::region(env), HttpSettings::for_aws(env).map_err(|e| e.to_string()), false)
            }
        };
        let resolver = Box::new(SourceResolver::new(&region, is_service, env));
        if let [Some(used), Some(other)] = profile::NAME_VARIABLES.map(env)
            && used != other
        {
            tracing::warn!(
                "AWS_PROFILE `{used}` wins over AWS_DEFAULT_PROFILE `{other}`: unset one of them"
            );
        }
        if fixed.is_none() {
            if let Some(problem) = resolver.profile.unreadable_file() {
                tracing::warn!("{problem}; its AWS profiles are not used");
            }
        } else if !is_configured && let Some(role) = resolver.profile.setting("role_arn") {
            tracing::warn!(
                "AWS_ACCESS_KEY_ID wins over the AWS profile, so {role} is not assumed: move the key into the profile to use the role"
            );
        }
        Self { fixed: fixed.map(Arc::new), resolver, is_service, http, cached: Mutex::default() }
    }

    /// The id of the access key that signs, or that assumes the role, unless it is a temporary one.
    pub(crate) fn long_term_key_id(&self) -> Option<String> {
        let source = self.source().ok()??;
        source.first_key().filter(|key| key.token.is_none()).map(|key| key.id.clone())
    }

    /// A service's refusal, with its cause and cure if a profile's role has signed the request.
    pub(crate) fn explain_denial(&self, denial: io::Error) -> io::Error {
        let Ok(Some(CredentialSource::Role(role))) = self.source() else { return denial };
        match self.resolver.role_advice(&role, "give the role access") {
            Some(advice) => io::Error::new(denial.kind(), format!("{denial}; {advice}")),
            None => denial,
        }
    }

    /// The current credentials.
    ///
    /// # Errors
    /// No source has any.
    pub fn credentials(&self) -> io::Result<Arc<Credentials>> {
        let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((credentials, expiry)) = &*cached
            && *expiry > calendar::now().saturating_add(RENEWAL_MARGIN_SECONDS)
        {
            return Ok(Arc::clone(credentials));
        }
        let unreadable = || self.resolver.profile.unreadable_file();
        let role = match self.source()? {
            Some(CredentialSource::Key(key)) => return Ok(key),
            Some(CredentialSource::Role(role)) => *role,
            None if self.is_service => self.resolver.host_role().clone(),
            None => {
                let missing = || io::Error::new(io::ErrorKind::NotFound, "no AWS access key found");
                return Err(unreadable().map_or_else(missing, io::Error::other));
            }
        };
        let http = self.http.clone().map_err(io::Error::other)?;
        let (credentials, expiry) = role.fetch(&http).map_err(|e| {
            let unreadable = unreadable().map(|problem| format!("{problem}; ")).unwrap_or_default();
            let advice = self.resolver.role_advice(&role, "check the role's trust policy and the route to STS");
            let cure = advice.as_deref().unwrap_or(
                "set an access key in a control plane's region file, the environment or ~/.aws/credentials, or give \
                 the machine an IAM role",
            );
            io::Error::other(format!("{unreadable}{e}; {cure}"))
        })?;
        Ok(Arc::clone(&cached.insert((Arc::new(credentials), expiry)).0))
    }

    fn source(&self) -> io::Result<Option<CredentialSource>> {
        match &self.fixed {
            Some(key) => Ok(Some(CredentialSource::Key(Arc::clone(key)))),
            None => self.resolver.resolve(),
        }
    }
}

#[cfg(test)]
mod botocore_tests;
#[cfg(test)]
mod tests;
