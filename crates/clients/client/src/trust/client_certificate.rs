//! A client's own certificate, for clusters that ask for one (mTLS).
//!
//! In: two files. Out: the chain and signing key for TLS. The certificate may be X.509 v1, as `openssl x509 -req` makes
//! it, so it is not parsed here: the HSM checks it. No error may quote the private key.

use std::path::Path;
use std::sync::Arc;

use rustls::client::ResolvesClientCert;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use strongroom_files::{key, pem};

use crate::{
    Error,
    config::{ClientCertificate, read_secret},
};

/// The longest chain.
const CHAIN_MAX: usize = 8;

/// The certificate and key of these files.
///
/// # Errors
/// [`Error::Config`], naming the file.
pub(crate) fn load(
    client: &ClientCertificate,
    provider: &CryptoProvider,
) -> Result<Arc<dyn ResolvesClientCert>, Error> {
    let ClientCertificate { certificate_file, key_file } = client;
    let fault = |key: &str, file: &Path, what: &str| {
        Error::Config(format!("{key} {}: {what}", file.display()))
    };
    let of_certificate = |what: &str| fault("client_cert_hsm_tls_file", certificate_file, what);
    let of_key = |what: &str| fault("client_key_hsm_tls_file", key_file, what);
    let file = read_secret(certificate_file).map_err(|e| of_certificate(&e.to_string()))?;
    let chain = pem::certificates(&file, CHAIN_MAX).map_err(|e| of_certificate(&e.to_string()))?;
    let chain = chain.into_iter().map(CertificateDer::from).collect();
    let file = read_secret(key_file).map_err(|e| of_key(&e.to_string()))?;
    let key = key::private(&file).map_err(|e| of_key(&e.to_string()))?;
    let key = PrivateKeyDer::Pkcs8(key.to_vec().into());
    let key = provider.key_provider.load_private_key(key).map_err(|_| {
        of_key("TLS does not support this key type: use an RSA, ECDSA or Ed25519 key")
    })?;
    Ok(Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key))))
}
