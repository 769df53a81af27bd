//! TLS 1.3 between HSMs: each side shows its device certificate, and is known by the key in it.
//!
//! The certificates are self-signed and their names say nothing: what counts is the SHA-256 of the
//! SubjectPublicKeyInfo, which the cluster's membership holds. The caller expects exactly one key. The
//! receiver takes any P-256 key here, and its [`super::Responder`] then says whether it admits that one.

use std::sync::Arc;

use rustls::client::Resumption;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, ServerConfig, SignatureScheme};
use strongroom_cluster::DeviceKeyHash;
use strongroom_pki::{Certificate, tls::TlsVerifier};

use crate::Error;
use crate::net::tls;

/// SHA-256 of the public key in a device's certificate.
///
/// # Errors
/// If it is not a certificate.
pub(super) fn device_key(certificate: &[u8]) -> Result<DeviceKeyHash, rustls::Error> {
    let certificate =
        Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?;
    Ok(certificate.public_key_sha256())
}

/// This HSM towards others: its device certificate and key.
#[derive(Clone)]
pub(crate) struct DeviceIdentity {
    pub(crate) certified: Arc<CertifiedKey>,
    key: DeviceKeyHash,
}

impl DeviceIdentity {
    /// Takes the device's certificate and key.
    ///
    /// # Errors
    /// If it is not a certificate.
    pub(crate) fn new(certified: CertifiedKey) -> Result<Self, Error> {
        let certificate = certified.end_entity_cert()?;
        let key = device_key(certificate)?;
        Ok(Self { certified: Arc::new(certified), key })
    }

    /// SHA-256 of its public key.
    pub(crate) fn key(&self) -> &DeviceKeyHash {
        &self.key
    }

    /// The configuration for incoming connections.
    ///
    /// # Errors
    /// If rustls does not take the configuration.
    pub(super) fn server(&self) -> Result<Arc<ServerConfig>, Error> {
        tls::server(devices(|_| true), Arc::clone(&self.certified))
    }

    /// The configuration for a connection to the HSM of this key, and no other.
    ///
    /// # Errors
    /// If rustls does not take the configuration.
    pub(super) fn client(&self, expected: DeviceKeyHash) -> Result<Arc<ClientConfig>, Error> {
        let verifier = devices(move |shown| shown.public_key_sha256() == expected);
        let identity = SingleCertAndKey::from(Arc::clone(&self.certified));
        let mut config = ClientConfig::builder_with_provider(tls::provider())
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_client_cert_resolver(Arc::new(identity));
        config.resumption = Resumption::disabled();
        config.enable_sni = false;
        Ok(Arc::new(config))
    }
}

/// Device keys are P-256, so no other scheme is offered.
fn devices(accepts: impl Fn(&Certificate) -> bool + Send + Sync + 'static) -> Arc<TlsVerifier> {
    Arc::new(TlsVerifier::accepting(accepts).offering(SignatureScheme::ECDSA_NISTP256_SHA256))
}
