//! The credential chain: finds the access key for a client's requests, as AWS's own tools would.
//!
//! The first of these wins: a configured key; `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`; the client's
//! [`FallbackSource`]. `role` fetches a role's temporary credentials, which are renewed before they expire.

mod role;

use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use strongroom_pki::calendar;
use ureq::http::{self, HeaderValue};
use zeroize::Zeroizing;

use crate::Environment;
use crate::encoding::sha256_hex;
use crate::http_client::HttpSettings;
use crate::profile::AwsProfile;
use crate::sigv4::{Request, S3, SecretAccessKey, Signer};
use role::RoleSource;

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
            headers: &Zeroizing::new(crate::http::headers(headers)),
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
    /// For services: a role by web identity, as Kubernetes gives it; else that profile; else the container's role; else the
    /// machine's (IMDSv2).
    Role {
        /// The region of the token service.
        region: &'a str,
        /// How to reach it.
        http: &'a HttpSettings,
    },
}

/// Provides a client's current credentials.
pub struct CredentialProvider {
    /// Asked before `role`.
    profile: Option<AwsProfile>,
    role: Option<(RoleSource, HttpSettings)>,
    /// The credentials and their expiry, in seconds since 1970.
    cached: Mutex<Option<(Arc<Credentials>, u64)>>,
}

impl CredentialProvider {
    /// Chooses the source. It sends no request yet.
    pub fn new(
        configured: Option<Credentials>,
        fallback: FallbackSource<'_>,
        env: Environment<'_>,
    ) -> Self {
        let fixed = configured.or_else(|| {
            Some(Credentials {
                id: env("AWS_ACCESS_KEY_ID")?,
                secret: env("AWS_SECRET_ACCESS_KEY")?.into(),
                token: env("AWS_SESSION_TOKEN").map(SecretAccessKey::from),
            })
        });
        let role = match fallback {
            FallbackSource::Role { region, http } => {
                Some((RoleSource::find(region, env), http.clone()))
            }
            FallbackSource::SharedFile => None,
        };
        let is_web_identity = matches!(role, Some((RoleSource::WebIdentity { .. }, _)));
        let profile = (!is_web_identity).then(|| AwsProfile::current(env));
        Self { profile, role, cached: Mutex::new(fixed.map(|fixed| (Arc::new(fixed), u64::MAX))) }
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
        if let Some(found) = self.profile.as_ref().map_or(Ok(None), AwsProfile::credentials)? {
            return Ok(Arc::new(found));
        }
        let unreadable = self.profile.as_ref().and_then(AwsProfile::unreadable_file);
        let Some((role, http)) = &self.role else {
            let missing = || io::Error::new(io::ErrorKind::NotFound, "no AWS access key found");
            return Err(unreadable.map_or_else(missing, io::Error::other));
        };
        let (credentials, expiry) = role.fetch(http).map_err(|e| {
            let unreadable = unreadable.map(|problem| format!("{problem}; ")).unwrap_or_default();
            io::Error::other(format!(
                "{unreadable}{e}; set an access key in a control plane's region file, the environment or ~/.aws/credentials, or give \
                 the machine an IAM role"
            ))
        })?;
        Ok(Arc::clone(&cached.insert((Arc::new(credentials), expiry)).0))
    }
}

#[cfg(test)]
mod tests;
