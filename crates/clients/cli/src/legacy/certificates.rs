//! The certificates that say who an HSM is, by the older tools' numbers.

use strongroom_client::Config;
use strongroom_client::config::{ConnectTarget, ServerAddress};
use strongroom_files::pem::encode;

use super::nodes::HsmNode;
use crate::error::{Result, bail, usage};

/// A certificate as PEM.
pub(crate) fn pem(config: Option<&Config>, node: &HsmNode, kind: &str) -> Result<String> {
    let Some(ConnectTarget::Cluster(cluster)) = config.map(|config| &config.target) else {
        bail!("A local HSM has no certificates: configure a cluster first")
    };
    match kind {
        "4" => Ok(encode("CERTIFICATE", cluster.hsm_ca.certificate()?.der())),
        // As this HSM shows it.
        "8" => {
            let server = ServerAddress::new(&node.address, node.port);
            let identity = strongroom_client::identify(cluster, &server)?;
            Ok(encode("CERTIFICATE", &identity.cluster_certificate))
        }
        "1" | "2" | "16" => Err(usage!("A software HSM has no manufacturer's certificate")),
        _ => Err(usage!("Unknown certificate type {kind}: expected 4 (customerCA) or 8 (cluster)")),
    }
}
