//! The HSMs as numbered servers.

use strongroom_client::Call as _;
use strongroom_client::config::{Config, ConnectTarget, ServerAddress};

use crate::commands::Session;
use crate::error::Result;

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
pub(crate) fn of(session: &mut Session, probe: &dyn Fn(&HsmNode) -> bool) -> Result<Vec<HsmNode>> {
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

/// Connects to the cluster as `program`, and lists its HSMs.
pub(crate) fn connect(config: &Config, program: &str) -> Result<(Session, Vec<HsmNode>)> {
    let mut session = Session::new(Box::new(crate::backend::connect(config.clone(), program)?));
    let nodes = of(&mut session, &|node| answers(config, node))?;
    Ok((session, nodes))
}

/// The HSM on this machine that serves one user.
fn local() -> HsmNode {
    HsmNode { address: "localhost".into(), port: 0, hsm_id: "hsm-local".into(), connected: false }
}

/// Whether an HSM answers as one of the configured cluster.
fn answers(config: &Config, node: &HsmNode) -> bool {
    match &config.target {
        ConnectTarget::Cluster(cluster) => {
            let server = ServerAddress::new(&node.address, node.port);
            strongroom_client::identify(cluster, &server).is_ok()
        }
        _ => true,
    }
}
