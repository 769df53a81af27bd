//! Checkpoints: an HSM's signatures over its chain, and the trust in its key.
//!
//! ```text
//! customerCA ← cluster's certificate ← audit certificate (over the HSM's audit key) ← checkpoint
//! ```
//! The dates of certificates are not compared with a checkpoint's time, which only the HSM vouches for.

use aws_lc_rs::digest;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair as _};
use prost::Message;
use strongroom_pki::chain::{self, ChainError, ChainFault, ChainProfile};
use strongroom_pki::{Certificate, verify_message};

use crate::ChainHead;

const CONTEXT: &[u8] = b"strongroom audit checkpoint 1\0";
/// The DER before the uncompressed point in a SubjectPublicKeyInfo of P-256 (RFC 5480).
const P256_SPKI_PREFIX: [u8; 26] = [
    0x30, 0x59, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x08, 0x2a,
    0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07, 0x03, 0x42, 0x00,
];

/// An HSM's signed statement of its chain's head at one time. As a record, it follows the record that it signs.
#[derive(Clone, PartialEq, Message)]
pub struct Checkpoint {
    /// `hsm-…`.
    #[prost(string, tag = "1")]
    pub hsm_id: String,
    /// The record that it signs.
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    /// That record's hash.
    #[prost(bytes = "vec", tag = "3")]
    pub hash: Vec<u8>,
    /// Milliseconds since 1970.
    #[prost(uint64, tag = "4")]
    pub time_ms: u64,
    /// The number of the HSM's start.
    #[prost(uint64, tag = "5")]
    pub boot: u64,
    /// The audit key: SubjectPublicKeyInfo, DER.
    #[prost(bytes = "vec", tag = "6")]
    pub key: Vec<u8>,
    /// ECDSA with SHA-256, DER, over [`Checkpoint::signed`].
    #[prost(bytes = "vec", tag = "7")]
    pub signature: Vec<u8>,
    /// The chain's id: 16 random bytes. An HSM begins a new one with a new store.
    #[prost(bytes = "vec", tag = "8")]
    pub chain_id: Vec<u8>,
}

impl Checkpoint {
    /// Signs a chain's head.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn sign(
        key: &SigningKey,
        hsm_id: &str,
        chain_id: [u8; 16],
        chain: &ChainHead,
        time_ms: u64,
        boot: u64,
    ) -> Result<Self, KeyError> {
        let mut checkpoint = Self {
            hsm_id: hsm_id.to_owned(),
            sequence: chain.sequence,
            hash: chain.hash.to_vec(),
            time_ms,
            boot,
            key: key.public_key().to_vec(),
            signature: Vec::new(),
            chain_id: chain_id.to_vec(),
        };
        checkpoint.signature = key.sign(&checkpoint.signed())?;
        Ok(checkpoint)
    }

    /// The signed bytes.
    ///
    /// ```text
    /// "strongroom audit checkpoint 1\0" | length of hsm_id u8 | hsm_id | chain_id |
    /// sequence u64 | hash | time_ms u64 | boot u64
    /// ```
    #[must_use]
    pub fn signed(&self) -> Vec<u8> {
        let length = u8::try_from(self.hsm_id.len()).unwrap_or(u8::MAX);
        [
            CONTEXT,
            &[length],
            self.hsm_id.as_bytes(),
            &self.chain_id,
            &self.sequence.to_be_bytes(),
            &self.hash,
            &self.time_ms.to_be_bytes(),
            &self.boot.to_be_bytes(),
        ]
        .concat()
    }

    /// The head that it signs; `None` if its hash is malformed.
    #[must_use]
    pub fn chain(&self) -> Option<ChainHead> {
        Some(ChainHead { sequence: self.sequence, hash: self.hash.as_slice().try_into().ok()? })
    }

    /// Decodes it; `None` if it is malformed.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        Self::decode(bytes).ok()
    }

    /// Whether its own key made its signature. [`TrustAnchors`] checks whose key that is.
    #[must_use]
    pub fn is_signed(&self) -> bool {
        self.hash.len() == 32
            && self.chain_id.len() == 16
            && self.hsm_id.len() <= usize::from(u8::MAX)
            && verify_message(&self.key, &self.signed(), &self.signature).is_ok()
    }
}

/// An HSM's audit key, P-256.
pub struct SigningKey {
    pair: EcdsaKeyPair,
    public: [u8; 91],
}

/// The audit key is invalid, or the backend failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the audit key can't be used")]
pub struct KeyError;

impl SigningKey {
    /// Parses PKCS#8, DER.
    ///
    /// # Errors
    /// [`KeyError`].
    pub fn from_pkcs8(der: &[u8]) -> Result<Self, KeyError> {
        let pair =
            EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, der).map_err(|_| KeyError)?;
        let point = pair.public_key().as_ref();
        let mut public = [0; 91];
        let (prefix, rest) = public.split_at_mut(P256_SPKI_PREFIX.len());
        prefix.copy_from_slice(&P256_SPKI_PREFIX);
        if rest.len() != point.len() {
            return Err(KeyError);
        }
        rest.copy_from_slice(point);
        Ok(Self { pair, public })
    }

    /// SubjectPublicKeyInfo, DER.
    #[must_use]
    pub fn public_key(&self) -> &[u8] {
        &self.public
    }

    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, KeyError> {
        let signature = self.pair.sign(&SystemRandom::new(), message).map_err(|_| KeyError)?;
        Ok(signature.as_ref().to_vec())
    }
}

/// The certificates that a verifier trusts.
#[derive(Clone, Default)]
pub struct TrustAnchors {
    anchor: Option<Certificate>,
    /// Those of earlier recovery kits.
    former: Vec<Certificate>,
    /// SubjectPublicKeyInfo by HSM.
    keys: Vec<(String, Vec<u8>)>,
    /// SHA-256 of keys that are trusted without a certificate.
    pinned: Vec<[u8; 32]>,
}

/// Why a certificate is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UntrustedCertificate {
    /// The cluster's certificate is the owner's, but is not the audit certificate's issuer.
    #[error("the audit certificate {0}")]
    OtherIssuer(ChainFault),
    /// Any other fault.
    #[error("{0}")]
    Invalid(String),
}

impl TrustAnchors {
    /// Trusts certificates under this customerCA (DER).
    ///
    /// # Errors
    /// [`UntrustedCertificate`] if it is not a certificate.
    pub fn under(anchor: &[u8]) -> Result<Self, UntrustedCertificate> {
        let anchor = Certificate::from_der(anchor).map_err(|e| {
            UntrustedCertificate::Invalid(format!("the owner's certificate does not parse: {e}"))
        })?;
        Ok(Self { anchor: Some(anchor), ..Self::default() })
    }

    /// Also trusts the owner's earlier CAs, in DER.
    ///
    /// # Errors
    /// If one does not parse.
    pub fn and_former(mut self, anchors: &[Vec<u8>]) -> Result<Self, UntrustedCertificate> {
        for anchor in anchors {
            self.former.extend(Self::under(anchor)?.anchor);
        }
        Ok(self)
    }

    /// Also trusts the key with this SHA-256 of its SubjectPublicKeyInfo, for an HSM without an owner.
    #[must_use]
    pub fn and_key(mut self, sha256: [u8; 32]) -> Self {
        self.pinned.push(sha256);
        self
    }

    /// Takes an HSM's audit certificate and its cluster's, DER, if they are good and of the cluster `cluster_id`.
    ///
    /// # Errors
    /// [`UntrustedCertificate`] with the first check that failed.
    pub fn admit(
        &mut self,
        audit: &[u8],
        cluster: &[u8],
        cluster_id: &str,
    ) -> Result<(), UntrustedCertificate> {
        let refuse = |why: &str| Err(UntrustedCertificate::Invalid(why.to_owned()));
        let parse = |what: &str, der: &[u8]| {
            Certificate::from_der(der).map_err(|e| {
                UntrustedCertificate::Invalid(format!("the {what} certificate does not parse: {e}"))
            })
        };
        let Some(anchor) = &self.anchor else { return Ok(()) };
        let (audit, cluster) = (parse("audit", audit)?, parse("cluster's", cluster)?);
        // Only the HSM vouches for a checkpoint's time, so dates don't count.
        let verify = |anchor| {
            chain::verify(
                ChainProfile::AuditSigner { cluster_id },
                anchor,
                &[&cluster, &audit],
                None,
            )
        };
        let is_other_signer = |verified: &Result<(), ChainError>| {
            matches!(
                verified,
                Err(ChainError { depth: 1, fault: ChainFault::Issuer | ChainFault::Signature(_) })
            )
        };
        // Several CAs may have the issuer's name: `restore --new-kit` gives the new CA the name of the cluster's first.
        let candidates = self.former.iter().filter(|it| it.subject == cluster.issuer);
        let verified = candidates
            .map(verify)
            .find(|it| !is_other_signer(it))
            .unwrap_or_else(|| verify(anchor));
        match verified {
            Ok(()) => {}
            Err(_) if is_other_signer(&verified) => {
                return refuse("the cluster's certificate is not signed by the owner's");
            }
            Err(ChainError {
                depth: 2,
                fault: fault @ (ChainFault::Issuer | ChainFault::Signature(_)),
            }) => {
                return Err(UntrustedCertificate::OtherIssuer(fault));
            }
            Err(ChainError { depth, fault }) => {
                let which = ["owner's", "cluster's"].get(depth).unwrap_or(&"audit");
                return refuse(&format!("the {which} certificate {fault}"));
            }
        }
        let Some((named_cluster, hsm_id)) = audit.uris.first().and_then(|uri| audit_name(uri))
        else {
            return refuse("the audit certificate does not name an HSM");
        };
        if named_cluster != cluster_id {
            return refuse("the audit certificate is from another cluster");
        }
        let key = (hsm_id.to_owned(), audit.public_key.clone());
        if !self.keys.contains(&key) {
            self.keys.push(key);
        }
        Ok(())
    }

    /// Whether the named HSM signed this checkpoint.
    #[must_use]
    pub fn believes(&self, checkpoint: &Checkpoint) -> bool {
        let certified = self
            .keys
            .iter()
            .any(|(hsm_id, key)| *hsm_id == checkpoint.hsm_id && *key == checkpoint.key);
        let pinned = || self.pinned.contains(&key_sha256(&checkpoint.key));
        (certified || pinned()) && checkpoint.is_signed()
    }
}

/// The SHA-256 of an audit key's SubjectPublicKeyInfo, by which it is pinned.
#[must_use]
pub fn key_sha256(key: &[u8]) -> [u8; 32] {
    let mut sha256 = [0; 32];
    sha256.copy_from_slice(digest::digest(&digest::SHA256, key).as_ref());
    sha256
}

/// Cluster and HSM of `strongroom://CLUSTER/HSM/audit`.
fn audit_name(uri: &str) -> Option<(&str, &str)> {
    let (cluster_id, rest) = uri.strip_prefix("strongroom://")?.split_once('/')?;
    let hsm_id = rest.strip_suffix("/audit")?;
    (!cluster_id.is_empty() && !hsm_id.is_empty() && !hsm_id.contains('/'))
        .then_some((cluster_id, hsm_id))
}
