//! TLS between processes that pin one another's certificates, without a CA.

use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use rustls::crypto::aws_lc_rs as backend;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ServerConfig};
use strongroom_files::hex;
use strongroom_pki::tls::TlsVerifier;

use crate::directory::KeyFiles;
use crate::{Error, Result, certificates};

/// SHA-256 of a certificate, in hexadecimal digits.
pub fn fingerprint(certificate: &[u8]) -> String {
    hex(digest(&SHA256, certificate).as_ref())
}

/// The configuration of a client that shows `own`, and takes the one server with this certificate.
pub fn client(server: String, own: &KeyFiles) -> Result<Arc<ClientConfig>> {
    let provider = Arc::new(backend::default_provider());
    let verifier = TlsVerifier::accepting(move |shown| fingerprint(shown.der()) == server);
    let (certificate, key) = identity(own)?;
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
    let provider = Arc::new(backend::default_provider());
    let verifier = TlsVerifier::accepting(|_| true);
    let (certificate, key) = identity(own)?;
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

fn identity(own: &KeyFiles) -> Result<(CertificateDer<'static>, PrivateKeyDer<'static>)> {
    let certificate = certificates::read_certificate(&own.certificate)?;
    let key = certificates::read_key(&own.key)?.serialize_der();
    Ok((certificate, key.try_into().map_err(Error::file(&own.key))?))
}

fn failed(problem: rustls::Error) -> Error {
    Error::Certificate {
        what: "cannot set up TLS to another Strongroom process",
        problem: problem.to_string(),
    }
}
