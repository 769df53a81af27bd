//! The port's TLS: version 1.2 or 1.3, with a certificate on both sides.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::PrivateKeyDer;
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{ServerConfig, version};
use strongroom_aws::tls::read_identity;
use strongroom_gateway::lock;
use strongroom_pki::calendar::DAY_SECONDS;
use strongroom_pki::tls::TlsVerifier;

use crate::Cluster;
use crate::authority::{self, Authority};
use crate::error::{Error, Result};

const CERTIFICATE_DAYS: u32 = 90;
const RENEW_AFTER_SECONDS: u64 = 30 * DAY_SECONDS;

/// Where a gateway's certificate comes from.
pub enum ServerIdentity {
    /// The CA in the HSM signs one for these DNS names and IP addresses. Its key is never stored.
    Issued(Vec<String>),
    /// The operator's own.
    Files {
        /// The certificate, followed by its chain.
        certificate: PathBuf,
        /// Its private key.
        key: PathBuf,
    },
}

impl ServerIdentity {
    fn load(&self, cluster: &Cluster) -> Result<CertifiedKey> {
        let authority = Authority::open(cluster)?;
        match self {
            Self::Files { certificate, key } => {
                read_identity(certificate, key).map_err(Error::internal)
            }
            Self::Issued(hosts) => {
                let key = authority::generate_key()?;
                let certificate =
                    authority.sign(&authority::server_params(hosts, CERTIFICATE_DAYS)?, &key)?;
                CertifiedKey::from_der(
                    vec![certificate.into()],
                    PrivateKeyDer::Pkcs8(key.serialize_der().into()),
                    &default_provider(),
                )
                .map_err(Error::internal)
            }
        }
    }
}

/// The certificate that a gateway shows.
pub(crate) struct ServerCertificate {
    identity: ServerIdentity,
    /// With the time at which it was loaded.
    current: Mutex<(Arc<CertifiedKey>, i64)>,
}

impl ServerCertificate {
    pub(crate) fn new(identity: ServerIdentity, cluster: &Cluster) -> Result<Arc<Self>> {
        let current = Mutex::new((Arc::new(identity.load(cluster)?), crate::now()));
        Ok(Arc::new(Self { identity, current }))
    }

    /// Replaces an issued certificate long before it expires, also after the clock was set back.
    pub(crate) fn renew_if_due(&self, cluster: &Cluster) -> Result<()> {
        let age = crate::now() - lock(&self.current).1;
        if matches!(self.identity, ServerIdentity::Issued(_))
            && !(-DAY_SECONDS.cast_signed()..RENEW_AFTER_SECONDS.cast_signed()).contains(&age)
        {
            let renewed = Arc::new(self.identity.load(cluster)?);
            *lock(&self.current) = (renewed, crate::now());
        }
        Ok(())
    }

    /// The handshake proves only that a client has its certificate's key. Each request then looks the certificate up.
    pub(crate) fn config(self: &Arc<Self>) -> Result<Arc<ServerConfig>> {
        let mut config = ServerConfig::builder_with_provider(default_provider().into())
            .with_protocol_versions(&[&version::TLS13, &version::TLS12])
            .map_err(Error::internal)?
            .with_client_cert_verifier(Arc::new(TlsVerifier::accepting(|_| true).allowing_tls12()))
            .with_cert_resolver(Arc::clone(self) as _);
        // Each connection proves the certificate again.
        config.send_tls13_tickets = 0;
        config.session_storage = Arc::new(NoServerSessionStorage {});
        Ok(Arc::new(config))
    }
}

impl ResolvesServerCert for ServerCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&lock(&self.current).0))
    }
}

impl std::fmt::Debug for ServerCertificate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ServerCertificate")
    }
}
