//! TLS settings: version 1.3 only, AES-256-GCM first, the hybrid key exchange first, no session tickets, on port 2224
//! only with the provisioner's key, and on port 2225 with both sides' device keys.

use std::sync::Arc;

use rustls::ServerConfig;
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::{self, cipher_suite, kx_group};
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use strongroom_pki::tls::TlsVerifier;

use crate::Error;
use crate::certificates::public_key_of;

/// TLS for administration (2224): the device's certificate, and a client that holds the private
/// key of the provisioner's certificate.
///
/// # Errors
/// If rustls does not take the certificate, or `provisioner` is malformed.
pub(crate) fn for_administration(
    device: Arc<CertifiedKey>,
    provisioner: &[u8],
) -> Result<Arc<ServerConfig>, Error> {
    // The pin is on the key. To replace it, the operator restarts the HSM with another file.
    let key = public_key_of(provisioner)?;
    let verifier = TlsVerifier::accepting(move |shown| shown.public_key == key);
    server(Arc::new(verifier), device)
}

/// The offered algorithms.
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider {
        cipher_suites: vec![
            cipher_suite::TLS13_AES_256_GCM_SHA384,
            cipher_suite::TLS13_AES_128_GCM_SHA256,
        ],
        kx_groups: vec![kx_group::X25519MLKEM768, kx_group::X25519, kx_group::SECP256R1],
        ..aws_lc_rs::default_provider()
    })
}

/// TLS for a port that presents `identity`, and accepts the callers that `verifier` accepts. For clients (2223) that is
/// the leaf certificate, and client certificates if a trust anchor is registered: passwords and tickets identify the
/// user. For other HSMs (2225) it is the devices' certificates.
///
/// # Errors
/// If rustls does not take the configuration.
pub(crate) fn server(
    verifier: Arc<TlsVerifier>,
    identity: Arc<CertifiedKey>,
) -> Result<Arc<ServerConfig>, Error> {
    server_with_resolver(verifier, Arc::new(SingleCertAndKey::from(identity)))
}

/// The same for a listener that chooses its certificate for each connection.
pub(crate) fn server_with_resolver(
    verifier: Arc<TlsVerifier>,
    resolver: Arc<dyn rustls::server::ResolvesServerCert>,
) -> Result<Arc<ServerConfig>, Error> {
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(resolver);
    config.ignore_client_order = true;
    // Each connection proves the certificate again: a resumed one would outlive a changed certificate, and early data
    // could be replayed. Connections are long; there is little to save.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config.max_early_data_size = 0;
    Ok(Arc::new(config))
}
