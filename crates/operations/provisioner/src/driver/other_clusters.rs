//! Finds servers with a directory's cluster id that belong to another cluster than the directory's.

use strongroom_description::{HsmDescription, ServerLocation};
use strongroom_protocols::server::ServerRequest;
use strongroom_wire::admin::{HsmState, StatusReply};
use strongroom_wire::limits::MEMBERS_MAX;
use strongroom_wire::message::ClusterPhase;
use strongroom_wire::refusal::RefusalKind;

use super::{ServerConnection, ServerIdentity, in_parallel};
use crate::admin::AdminClient;
use crate::directory::ClusterDir;
use crate::{Error, Result};

/// The list may come from a file's header, and each entry takes a thread.
const SERVERS_MAX: usize = 4 * MEMBERS_MAX;

/// Those of these servers whose HSM has the cluster's keys, each once, unless it is of `own_lineage`. A server with this
/// cluster's id under another kit counts too: it is the same cluster before or after a rotation.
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
    let (mut found, mut under_other_kit) = (Vec::new(), Vec::new());
    for (location, answer) in
        locations.iter().zip(in_parallel(&locations, |it| status(cluster_dir, it)))
    {
        match answer {
            Ok(Some(status)) => found.push((status, location.to_string())),
            Err(Error::Server { kind: RefusalKind::OtherKit, .. }) => {
                under_other_kit.push(format!("{location} (under another recovery kit)"))
            }
            Ok(None) | Err(_) => {}
        }
    }
    found.retain(|(status, _)| {
        status.phase() == ClusterPhase::Active
            && status.state() != HsmState::Retired
            && Some(status.lineage_id()) != own_lineage
    });
    found.sort_by_key(|(status, _)| (status.lineage_id(), status.node));
    found.dedup_by(|(a, _), (b, _)| a.hsm_id == b.hsm_id);
    found.into_iter().map(|(_, server)| server).chain(under_other_kit).collect()
}

/// Servers of a backup's header as people name them. It leaves out what is no server's name.
pub fn server_list(servers: &[String]) -> String {
    let parsed =
        servers.iter().take(SERVERS_MAX).filter_map(|it| it.parse::<ServerLocation>().ok());
    let names: Vec<_> = parsed.map(|it| it.to_string()).collect();
    if names.is_empty() { "unknown servers".to_owned() } else { names.join(", ") }
}

fn status(cluster_dir: &ClusterDir, location: &ServerLocation) -> Result<Option<StatusReply>> {
    let mut connection = ServerConnection::open(cluster_dir, location)?;
    let ServerIdentity::Claimed(hsm_id) = connection.identity.clone() else { return Ok(None) };
    let hsm = HsmDescription::new(hsm_id, connection.address, location.port_offset, "");
    connection.call_for_info(&ServerRequest::Relay)?;
    AdminClient::over(connection.into_stream(), &hsm)?.status().map(Some)
}
