//! Tells apart clusters that share their certified id: a control plane's clones, and the lineages of servers.
//!
//! It takes the HSM's word from the greeting. So it prevents accidents with addresses and names, and is no defence
//! against someone who has the cluster's key.

use std::sync::OnceLock;

use strongroom_wire::message::HelloReply;

use crate::config::ClusterConfig;

/// The one cluster that a client uses.
pub(super) struct ClusterBinding {
    /// From the configuration, or else from the first greeting.
    cluster_id: OnceLock<String>,
    lineage_id: Option<u64>,
}

impl ClusterBinding {
    pub(super) fn new(cluster: &ClusterConfig) -> Self {
        let cluster_id = cluster.cluster_id.clone().map(OnceLock::from).unwrap_or_default();
        Self { cluster_id, lineage_id: cluster.lineage_id }
    }

    /// # Errors
    /// The reason for refusing the HSM, and the cure.
    pub(super) fn check(&self, hello: &HelloReply) -> Result<(), String> {
        if let Some(own) = self.lineage_id.filter(|own| *own != hello.lineage_id) {
            return Err(format!(
                "lineage: the HSM is of lineage {:016x} and not of {own:016x}, so a restore has separated its cluster \
                 from this one: check where the server's name leads, or use that cluster's own directory",
                hello.lineage_id
            ));
        }
        // Servers and older HSMs report none. The configuration may then call the cluster by any id.
        let reported = Some(&hello.api_cluster_id).filter(|id| !id.is_empty());
        let own = self.cluster_id.get_or_init(|| reported.unwrap_or(&hello.cluster_id).clone());
        match reported {
            Some(other) if other != own => Err(format!(
                "cluster id: the HSM belongs to {other}, but this client uses {own}. Run `configure-cli --cluster-id ID` \
                 with the one that you mean, which also gets its present addresses"
            )),
            _ => Ok(()),
        }
    }
}
