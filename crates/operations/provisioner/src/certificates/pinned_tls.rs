//! TLS between processes that pin one another's certificates, without a CA.

use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use rcgen::KeyPair;
use rustls::crypto::aws_lc_rs as backend;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ServerConfig};
use strongroom_files::hex;
use strongroom_pki::tls::TlsVerifier;

use crate::directory::KeyFiles;
use crate::{Error, Result, certificates};

type TlsIdentity = (CertificateDer<'static>, PrivateKeyDer<'static>);

/// SHA-256 of a certificate, in hexadecimal digits.
pub fn fingerprint(certificate: &[u8]) -> String {
    hex(digest(&SHA256, certificate).as_ref())
}

/// The configuration of a client that shows `own`, and takes the one server with this certificate.
pub fn client(server: String, own: &KeyFiles) -> Result<Arc<ClientConfig>> {
    client_with(
        TlsVerifier::accepting(move |shown| fingerprint(shown.der()) == server),
        identity(own)?,
    )
}

/// The same for a server that proves the key with this SHA-256, in whatever certificate.
pub fn client_for_key(key: [u8; 32], own: &KeyFiles) -> Result<Arc<ClientConfig>> {
    client_with(
        TlsVerifier::accepting(move |shown| shown.public_key_sha256() == key),
        identity(own)?,
    )
}

/// The configuration of a client that shows a PEM certificate, and accepts any server that proves its certificate's
/// key. The client must check afterwards whose certificate it is.
pub(crate) fn unpinned_client(certificate: &str, key: &KeyPair) -> Result<Arc<ClientConfig>> {
    client_with(TlsVerifier::accepting(|_| true), identity_of(certificate, key)?)
}

fn client_with(
    verifier: TlsVerifier,
    (certificate, key): TlsIdentity,
) -> Result<Arc<ClientConfig>> {
    let provider = Arc::new(backend::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(failed)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_client_auth_cert(vec![certificate], key)
        .map_err(failed)?;
    Ok(Arc::new(config))
}

/// The configuration of a server that shows `own`, and accepts any client that proves its certificate's key. The server
/// must check afterwards whose certificate it is.
pub fn server(own: &KeyFiles) -> Result<Arc<ServerConfig>> {
    server_with(identity(own)?)
}

/// The same with a PEM certificate and its key.
pub fn server_showing(certificate: &str, key: &KeyPair) -> Result<Arc<ServerConfig>> {
    server_with(identity_of(certificate, key)?)
}

fn server_with((certificate, key): TlsIdentity) -> Result<Arc<ServerConfig>> {
    let provider = Arc::new(backend::default_provider());
    let verifier = TlsVerifier::accepting(|_| true);
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(failed)?
        .with_client_cert_verifier(Arc::new(verifier))
        .with_single_cert(vec![certificate], key)
        .map_err(failed)?;
    // Each connection proves the certificate again.
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

fn identity_of(certificate: &str, key: &KeyPair) -> Result<TlsIdentity> {
    let certificate = strongroom_files::pem::certificate(certificate.as_bytes()).map_err(failed)?;
    Ok((certificate.into(), key.serialize_der().try_into().map_err(failed)?))
}

fn identity(own: &KeyFiles) -> Result<TlsIdentity> {
    let certificate = certificates::read_certificate(&own.certificate)?;
    let key = certificates::read_key(&own.key)?.serialize_der();
    Ok((certificate, key.try_into().map_err(Error::file(&own.key))?))
}

fn failed(problem: impl std::fmt::Display) -> Error {
    Error::Certificate {
        what: "cannot set up TLS to another Strongroom process",
        problem: problem.to_string(),
    }
}
