//! Checks client certificates on port 2223 against the registered trust anchors.
//!
//! In: the trust anchors of the replicated state, and a client's chain. Out: the anchor's number, or why the chain is
//! refused. As everywhere here the check is our own: a client's certificate may be X.509 v1, as `openssl x509 -req`
//! makes it, and the anchor may be an intermediate. A chain must end at a registered anchor.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use rustls::CertificateError;
use rustls::pki_types::CertificateDer;
use strongroom_files::pem;
use strongroom_pki::{CA_EXTENSIONS, Certificate, LEAF_EXTENSIONS, tls::Verifier};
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
        let (leaf, others) = chain.split_first().ok_or("it has no certificate")?;
        if others.len() > CHAIN_MAX {
            return Err("its chain is too long".to_owned());
        }
        let leaf = checked(leaf, LEAF_EXTENSIONS, now)?;
        if leaf.is_ca == Some(true) || leaf.may_sign_data == Some(false) {
            return Err("its certificate is not for signatures of a client".to_owned());
        }
        if leaf.for_clients == Some(false) {
            return Err("its certificate is not for TLS clients (clientAuth)".to_owned());
        }
        let mut at = leaf;
        for _ in 0..=others.len() {
            let signed = |(_, _, anchor): &&(u32, String, Certificate)| {
                at.issuer == anchor.subject && at.check_signed_by(anchor).is_ok()
            };
            if let Some((reference, _, anchor)) = self.anchors.iter().find(signed) {
                anchor.check_time(now).map_err(|_| "its trust anchor is out of its time")?;
                return Ok(*reference);
            }
            let above = others.iter().find_map(|der| {
                let above = checked(der, CA_EXTENSIONS, now).ok()?;
                let issued = above.subject == at.issuer && at.check_signed_by(&above).is_ok();
                (issued && may_issue(&above)).then_some(above)
            });
            at = above.ok_or("its chain ends at no registered trust anchor")?;
        }
        Err("its chain ends at no registered trust anchor".to_owned())
    }
}

fn may_issue(certificate: &Certificate) -> bool {
    certificate.is_ca == Some(true) && certificate.may_sign_certificates != Some(false)
}

fn checked(
    der: &[u8],
    known: &[strongroom_pki::ObjectIdentifier],
    now: u64,
) -> Result<Certificate, String> {
    let certificate = Certificate::from_der(der).map_err(|e| e.to_string())?;
    certificate.check_key().map_err(|e| e.to_string())?;
    certificate.check_time(now).map_err(|_| "a certificate is out of its time".to_owned())?;
    match certificate.critical_extension_beyond(known) {
        Some(id) => Err(format!("a certificate has a critical extension {id} that is not known")),
        None => Ok(certificate),
    }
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
    let chain = chain.iter().map(|der| checked(der, CA_EXTENSIONS, now));
    let chain = chain.collect::<Result<Vec<_>, _>>()?;
    if !chain.iter().all(may_issue) {
        return Err("the trust anchor and its chain must be certificates of CAs".to_owned());
    }
    for (at, certificate) in chain.iter().enumerate() {
        // The root signs itself.
        let above = chain.get(at + 1).unwrap_or(certificate);
        if certificate.issuer != above.subject || certificate.check_signed_by(above).is_err() {
            return Err(
                "the chain must lead from the trust anchor up to its self-signed root".to_owned()
            );
        }
    }
    Ok(())
}

/// [`ClientAnchors`] as a rustls verifier.
pub(crate) fn verifier(anchors: Arc<ClientAnchors>) -> Verifier {
    let (asked, required) = (!anchors.anchors.is_empty(), anchors.enforced);
    let verifier = Verifier::new(move |leaf, rest, now| {
        let chain = [&[leaf.into()], rest].concat();
        anchors.anchor_of(&chain, now).map(drop).map_err(|why| {
            tracing::info!("a client's certificate is refused: {why}");
            CertificateError::UnknownIssuer.into()
        })
    });
    verifier.client_certificate(asked, required)
}
