//! The TLS side of an HTTP server, from its operator's files.

use std::path::Path;
use std::sync::Arc;

use strongroom_files::{key, pem, read};
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;

const CHAIN_MAX: usize = 8;

/// Reads a certificate with its chain, and its private key.
///
/// # Errors
/// A message that names the file at fault.
pub fn server_tls(certificate: &Path, private_key: &Path) -> Result<Arc<ServerConfig>, String> {
    let (chain_file, key_file) = (certificate.display(), private_key.display());
    let chain = read(certificate, |file| pem::certificates(file, CHAIN_MAX))
        .map_err(|e| format!("{chain_file}: {e}"))?;
    let key = read(private_key, key::private).map_err(|e| format!("{key_file}: {e}"))?;
    ServerConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .map_err(|e| e.to_string())?
        .with_no_client_auth()
        .with_single_cert(chain.into_iter().map(Into::into).collect(), PrivateKeyDer::Pkcs8(key.to_vec().into()))
        .map(Arc::new)
        .map_err(|e| {
            format!(
                "the key {key_file} does not fit the first certificate in {chain_file}, or the certificate is \
                 not X.509 v3: {e}"
            )
        })
}
