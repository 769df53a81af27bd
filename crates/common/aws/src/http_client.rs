//! The HTTP client. It follows no redirect, and returns an error status as a normal response.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use strongroom_files::pem;
pub use strongroom_uri::parse_endpoint;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use ureq::Agent;
use ureq::config::ConfigBuilder;
use ureq::http::Uri;
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::typestate::AgentScope;
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{ConnectProxyConnector, Connector as _, TcpConnector};

use crate::Environment;
use crate::profile::AwsProfile;
use crate::proxy::ProxyRules;
use crate::trusted_certificates::TlsConnector;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A system's whole bundle fits.
const BUNDLE_CERTIFICATES_MAX: usize = 1000;

/// The CAs that a client trusts, and its proxies.
#[derive(Clone)]
pub struct HttpSettings {
    roots: RootCerts,
    /// Set together with other roots than the machine's.
    tls: Option<TlsConnector>,
    proxies: ProxyRules,
}

impl HttpSettings {
    /// The machine's CAs and the environment's proxies.
    ///
    /// # Errors
    /// If a proxy's variable is invalid.
    pub fn new(env: Environment<'_>) -> io::Result<Self> {
        Ok(Self { roots: RootCerts::PlatformVerifier, tls: None, proxies: ProxyRules::read(env)? })
    }

    /// The same for AWS's APIs: `AWS_CA_BUNDLE` or the profile's `ca_bundle` replaces the machine's CAs.
    ///
    /// # Errors
    /// Also if that file has no certificates.
    pub fn for_aws(env: Environment<'_>) -> io::Result<Self> {
        let mut settings = Self::new(env)?;
        if let Some(file) =
            env("AWS_CA_BUNDLE").or_else(|| AwsProfile::current(env).setting("ca_bundle"))
        {
            let certificates = strongroom_files::read(file.as_ref(), |bytes| {
                pem::certificates(bytes, BUNDLE_CERTIFICATES_MAX)
            })
            .map_err(|e| io::Error::other(format!("AWS_CA_BUNDLE {file}: {e}")))?;
            settings.trust_only(&certificates);
        }
        Ok(settings)
    }

    /// Verifies servers under these certificates (DER), in place of the system's.
    pub fn trust_only(&mut self, certificates: &[Vec<u8>]) {
        self.roots = certificates.iter().map(|der| Certificate::from_der(der).to_owned()).into();
        self.tls = TlsConnector::trusting(certificates);
    }

    /// An agent for requests to the server of `url`. `timeout` limits a whole request.
    pub fn agent(&self, url: &Uri, timeout: Duration) -> Agent {
        let config = self.without_proxy(timeout).proxy(self.proxies.for_url(url)).build();
        let Some(tls) = self.tls.clone() else { return config.into() };
        let connector =
            ().chain(ConnectProxyConnector::default()).chain(TcpConnector::default()).chain(tls);
        Agent::with_parts(config, connector, DefaultResolver::default())
    }

    /// The settings of an agent that connects directly.
    pub fn without_proxy(&self, timeout: Duration) -> ConfigBuilder<AgentScope> {
        let tls = TlsConfig::builder()
            .root_certs(self.roots.clone())
            .unversioned_rustls_crypto_provider(Arc::new(default_provider()));
        Agent::config_builder()
            .proxy(None)
            .tls_config(tls.build())
            .timeout_connect(Some(CONNECT_TIMEOUT))
            .timeout_global(Some(timeout))
            .http_status_as_error(false)
            .max_redirects(0)
    }
}
