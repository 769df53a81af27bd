//! The TLS side of a server, from its operator's files.

use std::path::Path;
use std::sync::Arc;

use strongroom_files::{key, pem, read};
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{ServerConfig, version};

const CHAIN_MAX: usize = 8;

/// The configuration of an HTTPS server.
///
/// # Errors
/// As [`read_identity`].
pub fn server_tls(certificate: &Path, private_key: &Path) -> Result<Arc<ServerConfig>, String> {
    let identity = SingleCertAndKey::from(read_identity(certificate, private_key)?);
    // Released versions take TLS 1.2 here, as AWS's endpoints do.
    let config = ServerConfig::builder_with_provider(default_provider().into())
        .with_protocol_versions(&[&version::TLS13, &version::TLS12])
        .map_err(|e| e.to_string())?;
    Ok(Arc::new(config.with_no_client_auth().with_cert_resolver(Arc::new(identity))))
}

/// Reads a certificate with its chain, and its private key.
///
/// # Errors
/// A message that names the file at fault.
pub fn read_identity(certificate: &Path, private_key: &Path) -> Result<CertifiedKey, String> {
    let (chain_file, key_file) = (certificate.display(), private_key.display());
    let chain = read(certificate, |file| pem::certificates(file, CHAIN_MAX))
        .map_err(|e| format!("{chain_file}: {e}"))?;
    let key = read(private_key, key::private).map_err(|e| format!("{key_file}: {e}"))?;
    let (chain, key) =
        (chain.into_iter().map(Into::into).collect(), PrivateKeyDer::Pkcs8(key.to_vec().into()));
    CertifiedKey::from_der(chain, key, &default_provider()).map_err(|e| {
        format!(
            "the key {key_file} does not fit the first certificate in {chain_file}, or the certificate is \
             not X.509 v3: {e}"
        )
    })
}
