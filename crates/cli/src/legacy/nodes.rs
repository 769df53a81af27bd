//! The HSMs as numbered servers.

use strongroom_client::Call as _;
use strongroom_client::config::{ClusterConfig, Config, ConnectTarget, ServerAddress};

use crate::commands::Session;
use crate::error::Error;

/// One HSM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HsmNode {
    /// Its address.
    pub(crate) address: String,
    /// The port of clients.
    pub(crate) port: u16,
    /// `hsm-…`
    pub(crate) hsm_id: String,
    /// Whether it answered when the tool started.
    pub(crate) connected: bool,
}

/// The cluster's HSMs in order of creation, without witnesses. `probe` says whether each is reachable.
pub(crate) fn of(
    session: &mut Session,
    probe: &dyn Fn(&HsmNode) -> bool,
) -> Result<Vec<HsmNode>, Error> {
    let info = session.cluster_info()?;
    let mut nodes: Vec<HsmNode> = info
        .members
        .into_iter()
        .filter(|member| !member.witness)
        .map(|member| HsmNode {
            address: member.address,
            port: u16::try_from(member.port).unwrap_or(strongroom_wire::PORT_CLIENTS),
            hsm_id: member.hsm_id,
            connected: false,
        })
        .collect();
    if nodes.is_empty() {
        nodes.push(local());
    }
    for node in &mut nodes {
        node.connected = probe(node);
    }
    Ok(nodes)
}

/// The HSM on this machine that serves one user.
fn local() -> HsmNode {
    HsmNode { address: "localhost".into(), port: 0, hsm_id: "hsm-local".into(), connected: false }
}

/// Whether an HSM answers as one of the configured cluster.
pub(crate) fn answers(config: &Config, node: &HsmNode) -> bool {
    match &config.target {
        ConnectTarget::Cluster(cluster) => identify(cluster, node),
        _ => true,
    }
}

fn identify(cluster: &ClusterConfig, node: &HsmNode) -> bool {
    strongroom_client::identify(cluster, &ServerAddress::new(&node.address, node.port)).is_ok()
}
