//! Finds servers under a directory's recovery kit that belong to another cluster than the directory's.

use strongroom_wire::admin::{HsmState, StatusReply};
use strongroom_wire::limits::MEMBERS_MAX;
use strongroom_wire::message::ClusterPhase;

use super::server_protocol::ServerRequest;
use super::{ServerConnection, ServerIdentity, in_parallel};
use crate::admin::AdminClient;
use crate::directory::{ClusterDir, HsmDescription, ServerLocation};

/// The list may come from a file's header, and each entry takes a thread.
const SERVERS_MAX: usize = 4 * MEMBERS_MAX;

/// Those of these servers whose HSM has the cluster's keys, each once, unless it is of `own_lineage`.
pub fn responding(
    cluster_dir: &ClusterDir,
    servers: &[String],
    own_lineage: Option<u64>,
) -> Vec<String> {
    let mut locations = Vec::<ServerLocation>::new();
    for location in servers.iter().take(SERVERS_MAX).filter_map(|server| server.parse().ok()) {
        if !locations.contains(&location) {
            locations.push(location);
        }
    }
    let answers = in_parallel(&locations, |location| {
        Ok(status(cluster_dir, location).map(|it| (it, location.to_string())))
    });
    let mut found: Vec<_> = answers.into_iter().flatten().flatten().collect();
    found.retain(|(status, _)| {
        status.phase() == ClusterPhase::Active
            && status.state() != HsmState::Retired
            && Some(status.lineage_id()) != own_lineage
    });
    found.sort_by_key(|(status, _)| (status.lineage_id(), status.node));
    found.dedup_by(|(a, _), (b, _)| a.hsm_id == b.hsm_id);
    found.into_iter().map(|(_, server)| server).collect()
}

/// Servers of a backup's header as people name them. It leaves out what is no server's name.
pub fn server_list(servers: &[String]) -> String {
    let parsed =
        servers.iter().take(SERVERS_MAX).filter_map(|it| it.parse::<ServerLocation>().ok());
    let names: Vec<_> = parsed.map(|it| it.to_string()).collect();
    if names.is_empty() { "unknown servers".to_owned() } else { names.join(", ") }
}

fn status(cluster_dir: &ClusterDir, location: &ServerLocation) -> Option<StatusReply> {
    let mut connection = ServerConnection::open(cluster_dir, location).ok()?;
    let ServerIdentity::Claimed(hsm_id) = connection.identity.clone() else { return None };
    let hsm = HsmDescription::new(hsm_id, connection.address, location.port_offset, "");
    connection.call_for_info(&ServerRequest::Relay).ok()?;
    AdminClient::over(connection.into_stream(), &hsm).ok()?.status().ok()
}
