//! Entry points for the fuzz targets: what a provisioner, an owner and any peer can send.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use prost::Message as _;
use rcgen::SigningKey as _;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier as _;
use strongroom_pki::tls::TlsVerifier;
use strongroom_wire::admin::{DEVICE_CONTEXT, DeviceStatement, SignedDevice};
use strongroom_wire::read_buffer::ReadBuffer;

pub use crate::backup::fuzzing::{BackupRecipients, backup_of_cluster};
use crate::certificates::client_chain::{ClientAnchors, anchor_of, check_trust_anchor, verifier};
use crate::certificates::{
    CertificateError, CertificateRole, LeafContent, P256Key, check_owner, device_certificate,
    pem_certificate, public_key_of,
};
use crate::cluster::joining::check_endorsement;
use crate::hsm::device_statement::verified;

/// As Initialize, checks the cluster's certificate and its anchor, both PEM, for a cluster's key (SubjectPublicKeyInfo)
/// and id.
///
/// # Errors
/// The first check that fails.
pub fn owner(
    cluster_public_key: &[u8],
    cluster_id: &str,
    signed_certificate: &str,
    trust_anchor: &str,
    now: SystemTime,
) -> Result<(), CertificateError> {
    check_owner(cluster_public_key, cluster_id, signed_certificate, trust_anchor, now).map(drop)
}

/// The key that a provisioner's certificate pins, from PEM.
///
/// # Errors
/// If it is not a certificate.
pub fn provisioner(pem: &str) -> Result<Vec<u8>, CertificateError> {
    public_key_of(&pem_certificate(CertificateRole::Provisioner, pem)?)
}

/// Verifies a new HSM's signed statement.
///
/// # Errors
/// The reason for the refusal.
pub fn newcomer(statement: &[u8], signature: &[u8]) -> Result<(), String> {
    let signed = SignedDevice { statement: statement.to_vec(), signature: signature.to_vec() };
    verified(&signed).map(drop).map_err(|e| e.to_string())
}

/// A backup: 32 bytes of its key, and then its file.
#[must_use]
pub fn backup(data: &[u8]) -> bool {
    let Some((key, backup)) = data.split_first_chunk::<32>() else { return false };
    let key = strongroom_crypto::SecretBytes::copied(key);
    let _ = crate::is_backup_of_appliances(backup, &key);
    crate::backup::is_readable(backup, &key)
}

/// Makes an input for [`backup`].
#[must_use]
pub fn backup_of(parts: &[&[u8]]) -> Vec<u8> {
    let key = [7; 32];
    let backup = crate::backup::from_parts(parts, &strongroom_crypto::SecretBytes::copied(&key));
    [&key[..], &backup].concat()
}

/// Issues leaves under cluster certificates; and signs as a device.
pub struct Issuer(P256Key);

impl Issuer {
    /// Takes the cluster's key, PKCS#8 DER.
    ///
    /// # Errors
    /// If it is malformed.
    pub fn new(cluster_key: &[u8]) -> Result<Self, CertificateError> {
        P256Key::from_pkcs8("cluster key", cluster_key).map(Self)
    }

    /// A valid statement for this device key.
    #[must_use]
    pub fn statement(&self) -> Vec<u8> {
        let pem = device_certificate(&self.0, "hsm-abcdefghijk").unwrap_or_default();
        let statement = DeviceStatement {
            hsm_id: "hsm-abcdefghijk".to_owned(),
            address: "127.0.1.10".to_owned(),
            device_certificate: pem_certificate(CertificateRole::Device, &pem).unwrap_or_default(),
            sealing_key: vec![1; 32],
            ..DeviceStatement::default()
        };
        statement.encode_to_vec()
    }

    /// A device's signature under a statement of itself.
    #[must_use]
    pub fn signed_statement(&self, statement: &[u8]) -> Vec<u8> {
        self.0.sign(&[DEVICE_CONTEXT, statement].concat()).unwrap_or_default()
    }

    /// The chain of a leaf under a cluster certificate, DER, leaf first.
    ///
    /// # Errors
    /// If that certificate is malformed.
    pub fn leaf(
        &self,
        cluster_certificate: &[u8],
        now: SystemTime,
    ) -> Result<Vec<Vec<u8>>, CertificateError> {
        let leaf = LeafContent {
            cluster_id: "cluster-7kzqyl3m2ab".to_owned(),
            hsm_id: "hsm-lgavqitns2a".to_owned(),
            addresses: vec![std::net::Ipv4Addr::LOCALHOST.into()],
        };
        let certified = leaf.issue(&self.0, cluster_certificate, now)?;
        Ok(certified.cert.iter().map(|der| der.to_vec()).collect())
    }
}

/// Cuts a stream that arrives in pieces of `step` bytes (at least 1) into payloads of at most
/// `limit` bytes, up to the first frame that is too long.
#[must_use]
pub fn frames(stream: &[u8], step: usize, limit: usize) -> Vec<Vec<u8>> {
    let mut buffer = ReadBuffer::default();
    let mut payloads = Vec::new();
    for piece in stream.chunks(step.max(1)) {
        buffer.extend(piece);
        loop {
            match buffer.payload(limit) {
                Err(_) => return payloads,
                Ok(None) => break,
                Ok(Some(payload)) => payloads.push(payload.to_vec()),
            }
            buffer.consume(payloads.last().map_or(0, Vec::len));
        }
    }
    payloads
}

/// Whether an HSM would join under these certificates (DER): the join certificate first, and the device's last.
#[must_use]
pub fn endorsement(chain: &[Vec<u8>], trust_anchor: &[u8], device_key: &[u8]) -> bool {
    check_endorsement(chain, Some(trust_anchor), device_key, SystemTime::now()).is_ok()
}

/// Whether a TLS client with this chain (DER, its own certificate first) may connect under this trust anchor.
#[must_use]
pub fn client_chain(chain: &[Vec<u8>], trust_anchor: &[u8]) -> bool {
    let Ok(anchor) = strongroom_pki::Certificate::from_der(trust_anchor) else { return false };
    anchor_of(&[(1, &anchor)], chain, strongroom_pki::calendar::now()).is_ok()
}

/// The verifier of port 2223, for the trust anchors of this state.
#[must_use]
pub fn client_verifier(state: &strongroom_vault::State) -> TlsVerifier {
    verifier(Arc::new(ClientAnchors::of(state)))
}

/// Passes a client's chain (DER, its own certificate first) to a verifier, as rustls does in a handshake.
#[must_use]
pub fn accepts_client(verifier: &TlsVerifier, chain: &[Vec<u8>], now: u64) -> bool {
    let chain: Vec<_> = chain.iter().map(|der| CertificateDer::from(der.as_slice())).collect();
    let Some((leaf, rest)) = chain.split_first() else { return false };
    let now = UnixTime::since_unix_epoch(Duration::from_secs(now));
    verifier.verify_client_cert(leaf, rest, now).is_ok()
}

/// Whether an admin could register this chain (PEM) as a trust anchor.
#[must_use]
pub fn trust_anchor(pem: &str) -> bool {
    check_trust_anchor(pem, SystemTime::now()).is_ok()
}
