//! When the certificates that a cluster depends on expire.

use std::path::Path;

use strongroom_files::pem;
use strongroom_pki::{Certificate, calendar};
use strongroom_wire::admin::StatusReply;

use crate::certificates;
use crate::directory::ClusterDir;

/// The name in warnings.
pub const CUSTOMER_CA: &str = "customerCA's certificate";

/// The name in warnings.
pub const CLUSTER: &str = "the cluster's certificate";

/// A certificate's purpose, and how to replace it.
type PurposeAndRemedy = (&'static str, &'static str);

const ANCHOR: PurposeAndRemedy = (
    "the mTLS trust anchor",
    "register its successor with `cloudhsm-cli cluster mtls register-trust-anchor`, move the clients to it, \
     and deregister this one",
);

const JOIN: PurposeAndRemedy = (
    "the join certificate",
    "have the owner sign it again, and replace host.crt in the cluster's folder",
);

/// A warning if the certificate expires soon, or has expired.
pub fn warning(name: &str, certificate: &Certificate) -> Option<String> {
    certificate.expiry_warning(calendar::now()).map(|when| format!("{name} {when}"))
}

/// Warnings, each with its cure, about the certificates that admit clients and new HSMs.
pub fn admission_warnings(
    cluster_dir: &ClusterDir,
    status: &StatusReply,
) -> impl Iterator<Item = (String, &'static str)> {
    admission_certificates(cluster_dir, status).filter_map(|((kind, remedy), certificate)| {
        let name = format!("{kind} \"{}\"", certificate.common_name().unwrap_or_default());
        Some((warning(&name, &certificate)?, remedy))
    })
}

/// The certificates in a cluster's directory: each one's name in metrics, and its expiry in seconds since 1970.
pub fn of_directory(cluster_dir: &ClusterDir) -> Vec<(&'static str, u64)> {
    let files = [("customerCA", cluster_dir.customer_ca()), ("join", cluster_dir.host())];
    let chains = files.into_iter().flat_map(|(name, files)| {
        read_chain(&files.certificate).into_iter().map(move |it| (name, it.expires()))
    });
    chains.collect()
}

/// The certificates in a file; none if it can't be read.
pub fn read_chain(file: &Path) -> Vec<Certificate> {
    let chain = strongroom_files::read(file, |file| pem::certificates(file, usize::MAX));
    chain.iter().flatten().filter_map(|der| Certificate::from_der(der).ok()).collect()
}

fn admission_certificates(
    cluster_dir: &ClusterDir,
    status: &StatusReply,
) -> impl Iterator<Item = (PurposeAndRemedy, Certificate)> {
    let anchors = status.trust_anchors.iter().filter_map(|der| Certificate::from_der(der).ok());
    let joining = read_chain(&cluster_dir.host().certificate).into_iter();
    anchors
        .map(|certificate| (ANCHOR, certificate))
        .chain(joining.map(|certificate| (JOIN, certificate)))
}

/// customerCA's and the cluster's certificate, each with its name.
pub fn owner_certificates(
    cluster_dir: &ClusterDir,
    status: &StatusReply,
) -> impl Iterator<Item = (&'static str, Certificate)> {
    let ca = certificates::parse_certificate(&cluster_dir.customer_ca().certificate).ok();
    let both = [(CUSTOMER_CA, ca), (CLUSTER, cluster_certificate(status))];
    both.into_iter().filter_map(|(name, certificate)| Some((name, certificate?)))
}

/// `None` before initialisation, and from an HSM of 0.1.0.
pub fn cluster_certificate(status: &StatusReply) -> Option<Certificate> {
    Certificate::from_der(&status.cluster_certificate).ok()
}
