//! The HTTP client, for buckets, metric collectors and credential sources.

use std::sync::Arc;
use std::time::Duration;

use ureq::Agent;
use ureq::http::Uri;
use ureq::tls::{RootCerts, TlsConfig};

const CONNECT_PATIENCE: Duration = Duration::from_secs(5);

/// An HTTP agent that uses the machine's CAs and the environment's proxy. An error status is a normal response.
pub fn agent(patience: Duration) -> Agent {
    configured(patience).build().into()
}

/// The same without a proxy, for this machine or its network.
pub fn local_agent(patience: Duration) -> Agent {
    configured(patience).proxy(None).build().into()
}

/// Parses a server's URL.
///
/// # Errors
/// If the URL is unusable.
pub fn url(text: &str) -> Result<Uri, &'static str> {
    let url: Uri = text.parse().map_err(|_| "it is not a URL")?;
    if url.scheme_str().is_some_and(|scheme| ["http", "https"].contains(&scheme)) {
        Ok(url)
    } else {
        Err("it does not begin with https:// or http://")
    }
}

fn configured(patience: Duration) -> ureq::config::ConfigBuilder<ureq::typestate::AgentScope> {
    let provider = Arc::new(tokio_rustls::rustls::crypto::aws_lc_rs::default_provider());
    let tls = TlsConfig::builder()
        .root_certs(RootCerts::PlatformVerifier)
        .unversioned_rustls_crypto_provider(provider);
    Agent::config_builder()
        .tls_config(tls.build())
        .timeout_connect(Some(CONNECT_PATIENCE))
        .timeout_global(Some(patience))
        .http_status_as_error(false)
        .max_redirects(0)
}
