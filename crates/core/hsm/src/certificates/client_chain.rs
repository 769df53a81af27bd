//! Checks client certificates on port 2223 against the registered trust anchors.
//!
//! In: the trust anchors of the replicated state, and a client's chain. Out: the anchor's number, or why the chain is
//! refused. The anchor may be an intermediate, and its dates count.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use rustls::CertificateError;
use rustls::pki_types::CertificateDer;
use strongroom_files::pem;
use strongroom_pki::chain::{ChainError, ChainProfile, check_dates, verify, verify_root};
use strongroom_pki::{Certificate, tls::TlsVerifier};
use strongroom_vault::{State, limits};

/// Certificates that a client's chain may have beside its own.
const CHAIN_MAX: usize = 8;

/// The registered trust anchors, and whether clients must have a certificate.
pub(crate) struct ClientAnchors {
    anchors: Vec<(u32, String, Certificate)>,
    enforced: bool,
}

impl ClientAnchors {
    /// The state's anchors. They were checked before they were registered.
    pub(crate) fn of(state: &State) -> Self {
        let anchors = state.trust_anchors().filter_map(|(reference, pem)| {
            let chain = pem::certificates(pem.as_bytes(), limits::TRUST_ANCHOR_CHAIN_MAX).ok()?;
            Some((reference, pem.to_owned(), Certificate::from_der(chain.first()?).ok()?))
        });
        Self { anchors: anchors.collect(), enforced: state.mtls_enforced() }
    }

    pub(crate) fn to_der(&self) -> Vec<Vec<u8>> {
        self.anchors.iter().map(|(_, _, anchor)| anchor.der().to_vec()).collect()
    }

    /// Whether the state still has just these.
    pub(crate) fn is_of(&self, state: &State) -> bool {
        let same =
            |((one, pem, _), (other, registered)): (&(u32, String, Certificate), (u32, &str))| {
                *one == other && pem == registered
            };
        self.enforced == state.mtls_enforced()
            && self.anchors.len() == state.trust_anchors().count()
            && self.anchors.iter().zip(state.trust_anchors()).all(same)
    }

    /// The anchor that a client's chain leads to.
    ///
    /// # Errors
    /// No anchor fits. The reason is for the log.
    pub(crate) fn anchor_of(&self, chain: &[CertificateDer<'_>], now: u64) -> Result<u32, String> {
        let anchors: Vec<_> =
            self.anchors.iter().map(|(number, _, anchor)| (*number, anchor)).collect();
        anchor_of(&anchors, chain, now)
    }
}

/// The number of the anchor that a client's chain leads to. The client may send its CAs in any order.
pub(crate) fn anchor_of(
    anchors: &[(u32, &Certificate)],
    chain: &[impl AsRef<[u8]>],
    now: u64,
) -> Result<u32, String> {
    let (leaf, others) = chain.split_first().ok_or("the client sent no certificate")?;
    if others.len() > CHAIN_MAX {
        return Err("the client's certificate chain is too long".to_owned());
    }
    let leaf = Certificate::from_der(leaf.as_ref()).map_err(|e| e.to_string())?;
    let others: Vec<_> =
        others.iter().filter_map(|der| Certificate::from_der(der.as_ref()).ok()).collect();
    let mut problem = "the certificate chain does not lead to a registered trust anchor".to_owned();
    // From the top down. It grows upwards, by a CA under which it is good so far.
    let mut path = vec![&leaf];
    for _ in 0..=others.len() {
        let check = |issuer: &Certificate| {
            check_dates(issuer, now).map_err(|fault| ChainError { depth: 0, fault })?;
            verify(ChainProfile::TlsClient, issuer, &path, Some(now))
        };
        for (number, anchor) in
            anchors.iter().filter(|(_, anchor)| anchor.subject == path[0].issuer)
        {
            match check(anchor) {
                Ok(()) => return Ok(*number),
                Err(ChainError { depth, fault }) => {
                    problem =
                        format!("certificate {depth} of the chain (0 is the trust anchor) {fault}")
                }
            }
        }
        let Some(above) =
            others.iter().find(|it| it.subject == path[0].issuer && check(it).is_ok())
        else {
            break;
        };
        path.insert(0, above);
    }
    Err(problem)
}

/// Checks a new trust anchor: a root, or an intermediate with its chain up to the root.
///
/// # Errors
/// The problem, for the admin.
pub(crate) fn check_trust_anchor(pem: &str, now: SystemTime) -> Result<(), String> {
    let chain = pem::certificates(pem.as_bytes(), limits::TRUST_ANCHOR_CHAIN_MAX)
        .map_err(|e| format!("the trust anchor is not a chain of certificates in PEM form: {e}"))?;
    // The text is replicated and listed as it is, and HSMs of 0.1.0 read only strict PEM.
    let text = pem.replace('\r', "");
    let is_strict = |der: &Vec<u8>| text.contains(pem::encode("CERTIFICATE", der).trim_end());
    if text.matches("-----BEGIN ").count() != chain.len() || !chain.iter().all(is_strict) {
        return Err("send only certificates, in PEM form as `openssl x509` writes it".to_owned());
    }
    let now = now.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
    let chain = chain.iter().rev().map(|der| Certificate::from_der(der).map_err(|e| e.to_string()));
    let chain = chain.collect::<Result<Vec<_>, _>>()?;
    let (root, below) = chain.split_first().ok_or("the trust anchor has no certificate")?;
    let of_root = verify_root(root).and_then(|()| check_dates(root, now));
    let verified = of_root.map_err(|fault| ChainError { depth: 0, fault });
    let verified = verified.and_then(|()| {
        verify(ChainProfile::Authorities, root, &below.iter().collect::<Vec<_>>(), Some(now))
    });
    verified.map_err(|ChainError { depth, fault }| {
        format!(
            "certificate {} {fault}. The trust anchor and its chain must be certificates of CAs, and lead up to a \
             self-signed root",
            chain.len() - depth
        )
    })
}

/// [`ClientAnchors`] as a rustls verifier.
pub(crate) fn verifier(anchors: Arc<ClientAnchors>) -> TlsVerifier {
    let (asked, required) = (!anchors.anchors.is_empty(), anchors.enforced);
    let verifier = TlsVerifier::new(move |leaf, rest, now| {
        let chain = [&[leaf.into()], rest].concat();
        anchors.anchor_of(&chain, now).map(drop).map_err(|why| {
            tracing::info!("refused a client's certificate: {why}");
            CertificateError::UnknownIssuer.into()
        })
    });
    verifier.client_certificate(asked, required)
}
