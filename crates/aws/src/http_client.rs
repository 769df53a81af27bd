//! The HTTP client. It trusts the machine's CAs, follows no redirect, and returns an error status as a normal response.

use std::sync::Arc;
use std::time::Duration;

use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use ureq::Agent;
use ureq::config::ConfigBuilder;
use ureq::http::Uri;
use ureq::tls::{RootCerts, TlsConfig};
use ureq::typestate::AgentScope;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// An agent that uses the environment's proxy. `timeout` limits a whole request.
pub fn agent(timeout: Duration) -> Agent {
    config(timeout).build().into()
}

/// The settings of [`agent`], for callers that change some.
pub fn config(timeout: Duration) -> ConfigBuilder<AgentScope> {
    let tls = TlsConfig::builder()
        .root_certs(RootCerts::PlatformVerifier)
        .unversioned_rustls_crypto_provider(Arc::new(default_provider()));
    Agent::config_builder()
        .tls_config(tls.build())
        .timeout_connect(Some(CONNECT_TIMEOUT))
        .timeout_global(Some(timeout))
        .http_status_as_error(false)
        .max_redirects(0)
}

/// Parses a server's URL.
///
/// # Errors
/// A message, if it is not an HTTP or HTTPS URL with a host.
pub fn parse_endpoint(url: &str) -> Result<Uri, String> {
    let is_http = |uri: &Uri| matches!(uri.scheme_str(), Some("http" | "https"));
    url.parse().ok().filter(is_http).ok_or_else(|| {
        format!("invalid endpoint `{url}`: expected a URL that begins with https:// or http://")
    })
}
