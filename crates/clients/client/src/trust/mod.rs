//! The chain that the client accepts: exactly leaf ← cluster ← customerCA.
//!
//! In: the certificates that an HSM presents in the TLS handshake, and the customer's CA from the
//! configuration. Out: the cluster's and the HSM's id, or the name of the check that failed and what
//! to do. Nothing that a public web client would accept matters here: no system roots, no host names.
//!
//! [`strongroom_pki::chain`] verifies the chain. Here the leaf must also name a cluster and an HSM in a URI, and the
//! configured id and pinned key must agree.
//!
//! The TLS handshake then proves that the peer has the leaf's key.
//!
//! - `binding`: the check of the greeting, for clusters that share their certified id.
//! - `customer_ca`: the CA, which follows the configuration file to a new recovery kit.
//! - `key_pins`: the accepted cluster keys, which follow the configuration file.
//! - `key_sequence`: the lowest accepted sequence of the cluster's certificate.
//! - `client_certificate`: the client's own certificate, for mTLS.

mod binding;
pub(crate) mod client_certificate;
mod customer_ca;
mod key_pins;
mod key_sequence;

use std::{path::PathBuf, sync::Arc};

use rustls::{OtherError, pki_types::CertificateDer};
use strongroom_files::hex;
use strongroom_pki::chain::{self, ChainError, ChainFault, ChainProfile};
use strongroom_pki::{
    Certificate, ClusterClaims, HsmName, ValidityError, calendar, tls::TlsVerifier,
};
use strongroom_wire::message::HelloReply;

use self::{binding::ClusterBinding, key_pins::KeyPins, key_sequence::MinimumSequence};
use crate::{
    Error,
    config::{ClusterConfig, Config, ConnectTarget, read_secret},
};

/// The check that failed, and what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CertificateError(pub String);

/// An HSM's identity, from its certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerIdentity {
    /// `cluster-…`.
    pub cluster_id: String,
    /// The cluster's id in its control plane's API. Only [`crate::identify_cluster`] asks for it.
    pub api_cluster_id: Option<String>,
    /// `hsm-…`.
    pub hsm_id: String,
    /// SHA-256 of the cluster key's SubjectPublicKeyInfo, which `cluster_key` pins.
    pub cluster_key: [u8; 32],
    /// The owner's claims in the cluster's certificate.
    pub claims: ClusterClaims,
    /// The cluster's certificate, in DER.
    pub cluster_certificate: Vec<u8>,
}

impl PeerIdentity {
    /// The id that users know the cluster by. A clone's is not the one in its certificate.
    #[must_use]
    pub fn known_cluster_id(&self) -> &str {
        self.api_cluster_id.as_deref().unwrap_or(&self.cluster_id)
    }

    /// The pin as `client.json` has it.
    #[must_use]
    pub fn cluster_key_hex(&self) -> String {
        hex(&self.cluster_key)
    }
}

/// The customer's CA and what is known about the cluster.
pub struct TrustAnchor {
    ca: customer_ca::CurrentCa,
    pins: KeyPins,
    cluster_id: Option<String>,
    binding: ClusterBinding,
}

impl Config {
    /// Problems that do not stop a client: ignored members, and a customerCA that has expired.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let expired = match &self.target {
            ConnectTarget::Cluster(cluster) => {
                TrustAnchor::open(cluster).ok().and_then(|anchor| anchor.expired())
            }
            ConnectTarget::Local { .. } | ConnectTarget::SoftHsm2Token { .. } => None,
        };
        self.ignored.iter().cloned().chain(expired).collect()
    }

    /// Reads the files that a connection needs, for a program that connects later: a server may have
    /// another root folder and another user by then. Errors show when it connects.
    pub fn read_ahead(&self) {
        let ConnectTarget::Cluster(cluster) = &self.target else { return };
        if let Ok(ca) = cluster.hsm_ca.certificate() {
            MinimumSequence::new(cluster, &ca);
        }
        if let Some(path) = self.login.as_ref().and_then(|it| it.path()) {
            let _ = read_secret(path);
        }
        if let Some(own) = &cluster.client_certificate {
            let _ = read_secret(&own.certificate_file);
            let _ = read_secret(&own.key_file);
        }
    }
}

impl TrustAnchor {
    /// Reads the customer's CA.
    ///
    /// # Errors
    /// [`Error::Config`] if the file cannot be read or is not a certificate, [`Error::Trust`] if it is unfit as a trust
    /// anchor.
    pub fn open(cluster: &ClusterConfig) -> Result<Self, Error> {
        let anchor = Self {
            ca: customer_ca::CurrentCa::new(cluster)?,
            pins: KeyPins::new(cluster),
            cluster_id: cluster.certified_id.as_ref().or(cluster.cluster_id.as_ref()).cloned(),
            binding: ClusterBinding::new(cluster),
        };
        chain::verify_root(&anchor.ca.get().certificate)
            .map_err(|fault| Error::Trust(anchor.explain(ChainError { depth: 0, fault }).0))?;
        Ok(anchor)
    }

    /// Makes the pins follow the configuration's file: see [`crate::config::ClusterConfig::cluster_keys`].
    #[must_use]
    pub fn following(mut self, file: PathBuf) -> Self {
        self.pins.follow(file);
        self
    }

    /// The TLS server name, which tells an HSM which CA this client trusts.
    pub(crate) fn server_name(&self) -> String {
        self.ca.server_name()
    }

    /// A warning if customerCA's own certificate has expired.
    pub(crate) fn expired(&self) -> Option<String> {
        let Err(ValidityError::Expired(at)) = self.ca.get().certificate.check_time(calendar::now())
        else {
            return None;
        };
        Some(format!(
            "customerCA ({}) expired at {at}. Connections still work; run `strongroom renew` to renew it",
            self.ca.get().source
        ))
    }

    /// Checks a chain as presented, leaf first, at `now` in seconds since 1970. Its sequence is checked after the
    /// handshake.
    ///
    /// # Errors
    /// The first check that failed.
    pub fn check(
        &self,
        leaf: &[u8],
        rest: &[&[u8]],
        now: u64,
    ) -> Result<PeerIdentity, CertificateError> {
        let [cluster] = rest else {
            return refuse(format!(
                "chain length: expected 2 certificates from the HSM (its own and its cluster's) but got {}",
                rest.len() + 1
            ));
        };
        let cluster = parse("the cluster's certificate", cluster)?;
        let leaf = parse("the HSM's certificate", leaf)?;

        let ca = self.ca.update(|| self.pins.read_again());
        let name = hsm_name(&leaf);
        // A fault of the chain says more than a missing name does.
        let claimed = name.as_ref().map_or(cluster.common_name(), |name| Some(&name.cluster_id));
        let profile = ChainProfile::HsmServer { cluster_id: claimed.unwrap_or_default() };
        chain::verify(profile, &ca.certificate, &[&cluster, &leaf], Some(now))
            .map_err(|error| self.explain(error))?;
        self.check_identity(name?, &cluster)
    }

    /// Checks the sequence of an HSM that has completed its handshake.
    pub(crate) fn check_sequence(&self, hsm: &PeerIdentity) -> Result<(), String> {
        let Some(minimum) = &self.ca.get().sequence else { return Ok(()) };
        minimum.check(&hsm.cluster_id, hsm.claims.sequence)
    }

    /// Checks that an HSM with the right certificate is in the right cluster too.
    pub(crate) fn check_greeting(&self, hello: &HelloReply) -> Result<(), String> {
        self.binding.check(hello)
    }

    /// Refuses sequences below that of this accepted HSM from now on. Returns it, if the client follows sequences.
    pub(crate) fn adopt_sequence(&self, hsm: &PeerIdentity) -> Option<u64> {
        let shown = hsm.claims.sequence?;
        self.ca.get().sequence.as_ref()?.adopt(&hsm.cluster_id, shown);
        Some(shown)
    }

    /// Names the check that failed, and the cure.
    fn explain(&self, ChainError { depth, fault }: ChainError) -> CertificateError {
        use ChainFault as Fault;
        let source = &self.ca.get().source;
        let (file, member) = (source.to_string(), source.member());
        let what = [file.as_str(), "the cluster's certificate"]
            .get(depth)
            .copied()
            .unwrap_or("the HSM's certificate");
        let check_file =
            format!("check that {member} is the customerCA that signed this cluster's CSR");
        CertificateError(match (depth, &fault) {
            (0, Fault::Issuer) => format!(
                "anchor: {file} is not self-signed (it was issued by another CA): {member} must be the customerCA \
                 certificate itself"
            ),
            (0, Fault::Signature(why) | Fault::Key(why)) => {
                format!("anchor: {file} is not validly self-signed: {why}")
            }
            (_, Fault::CriticalExtension(_)) => format!("extensions: {what} {fault}"),
            (0, _) => format!("anchor: {file} {fault}"),
            (1, Fault::Issuer) => {
                format!(
                    "issuer: {what} was not issued by the CA in {file}: {check_file}. After `strongroom kit rotate`, use the new client.json"
                )
            }
            (1, Fault::Signature(why)) => {
                format!("signature: {what} is not signed by the CA in {file}: {why}: {check_file}")
            }
            (_, Fault::Issuer) => format!(
                "issuer: {what} was not issued by the cluster certificate that the HSM sent with it"
            ),
            (_, Fault::Signature(why)) => {
                format!("signature: {what} is not signed by its cluster: {why}")
            }
            (_, Fault::NotCa | Fault::CannotIssue | Fault::PathLength) => format!(
                "CA: {what} is not allowed to issue certificates: sign the cluster's CSR again with `openssl x509 \
                 -req`, without extensions"
            ),
            (_, Fault::Name(id)) => format!(
                "cluster id: the HSM says that it belongs to {id}, but the cluster certificate was issued \
                 for another cluster: sign the CSR of {id}"
            ),
            (_, Fault::NoCluster(_)) => format!("cluster id: {what} {fault}"),
            (_, Fault::NotYetValid(_)) => {
                format!("validity: {what} {fault}: check this machine's clock, and the HSM's")
            }
            (1, Fault::Expired(_)) => format!(
                "validity: {what} {fault}: check this machine's clock, or run `strongroom renew`"
            ),
            (_, Fault::Expired(_)) => {
                format!("validity: {what} {fault}: check this machine's clock, or the HSM's")
            }
            (_, Fault::Key(why)) => format!("key: {what}: {why}"),
            (_, Fault::Version(_)) => format!("version: {what} is not X.509 v3"),
            (_, Fault::IsCa) => format!("CA: {what} {fault}"),
            (_, Fault::CannotSign) => format!("key usage: {what} {fault}"),
            (_, Fault::Purpose(_)) => format!("extended key usage: {what} {fault}"),
            (_, Fault::Length) => format!("chain length: {what} {fault}"),
        })
    }

    fn check_identity(
        &self,
        name: HsmName,
        cluster: &Certificate,
    ) -> Result<PeerIdentity, CertificateError> {
        let HsmName { cluster_id, hsm_id } = name;
        if let Some(expected) = &self.cluster_id
            && *expected != cluster_id
        {
            return refuse(format!(
                "cluster id: the HSM belongs to {cluster_id}, but the configuration names {expected}: \
                 check the server addresses"
            ));
        }
        let cluster_key = cluster.public_key_sha256();
        self.pins
            .check(&cluster_key)
            .map_err(|why| CertificateError(format!("pinned key: {why}")))?;
        let (claims, cluster_certificate) = (ClusterClaims::of(cluster), cluster.der().to_vec());
        Ok(PeerIdentity {
            cluster_id,
            api_cluster_id: None,
            hsm_id,
            cluster_key,
            claims,
            cluster_certificate,
        })
    }
}

fn hsm_name(leaf: &Certificate) -> Result<HsmName, CertificateError> {
    if leaf.uris.len() > 1 {
        return refuse("name: the HSM's certificate carries more than one URI".into());
    }
    leaf.uris.first().and_then(|uri| HsmName::from_uri(uri)).ok_or_else(|| {
        CertificateError(
            "name: the HSM's certificate lacks a URI of the form strongroom://<cluster>/<HSM>"
                .into(),
        )
    })
}

fn parse(what: &str, der: &[u8]) -> Result<Certificate, CertificateError> {
    Certificate::from_der(der)
        .map_err(|why| CertificateError(format!("form: {what} is not an X.509 certificate: {why}")))
}

fn refuse<T>(why: String) -> Result<T, CertificateError> {
    Err(CertificateError(why))
}

/// [`TrustAnchor`] as a rustls verifier.
pub(crate) fn verifier(anchor: Arc<TrustAnchor>) -> TlsVerifier {
    TlsVerifier::new(move |leaf, rest, now| {
        let rest: Vec<&[u8]> = rest.iter().map(AsRef::as_ref).collect();
        let refusal = |error: CertificateError| {
            rustls::CertificateError::Other(OtherError(Arc::new(error))).into()
        };
        anchor.check(leaf, &rest, now).map(drop).map_err(refusal)
    })
}

/// The identity in the leaf's URI, for a verified chain.
pub(crate) fn identity(
    anchor: &TrustAnchor,
    chain: &[CertificateDer<'_>],
) -> Result<PeerIdentity, Error> {
    let [leaf, cluster, ..] = chain else {
        return Err(Error::Trust("the HSM presented no certificate".into()));
    };
    let untrusted = |CertificateError(why)| Error::Trust(why);
    let name =
        parse("the HSM's certificate", leaf).and_then(|leaf| hsm_name(&leaf)).map_err(untrusted)?;
    let cluster = parse("the cluster's certificate", cluster).map_err(untrusted)?;
    let identity = anchor.check_identity(name, &cluster).map_err(untrusted)?;
    // The handshake is over: the HSM has proved its leaf's key, and the cluster has issued it.
    anchor.pins.shown(&identity.cluster_key);
    Ok(identity)
}
