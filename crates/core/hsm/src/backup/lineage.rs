//! A state's position in its cluster's history, and the history that a restore passes on.

use prost::Message as _;
use strongroom_vault::State;
use strongroom_wire::PORT_SUPERVISOR;
use strongroom_wire::backup::{BackupPosition, LineageHistory, LineageOrigin};

use super::format::BackupError;
use crate::os::clock;

/// The history is part of one record. Backups of an ancestor beyond these count as diverged.
const ORIGINS_MAX: usize = 64;

/// The position of a backup of this state.
pub(crate) fn position(state: &State) -> BackupPosition {
    BackupPosition { lineage: state.lineage_id(), fence: state.fence(), index: state.applied().0 }
}

/// Where the state comes from: its restores and its recoveries.
pub(crate) fn history(state: &State) -> LineageHistory {
    let mut history = LineageHistory::decode(state.lineage_history()).unwrap_or_default();
    history.origins.extend(state.fence_ends().map(|(fence, index)| LineageOrigin {
        position: Some(BackupPosition { lineage: state.lineage_id(), fence, index }),
        made_ms: 0,
    }));
    history
}

/// The name and the address of each server, as `HOST:PORT`. A successor may take over the names.
pub(super) fn servers(state: &State) -> Vec<String> {
    let mut servers = Vec::new();
    for member in state.members().filter(|member| !member.name.is_empty()) {
        let port = PORT_SUPERVISOR.saturating_add(member.port_offset);
        servers.extend([&member.name, &member.address].map(|host| match host.contains(':') {
            true => format!("[{host}]:{port}"),
            false => format!("{host}:{port}"),
        }));
    }
    servers.dedup();
    servers
}

/// The id and the encoded history of a lineage that begins with this backup's state.
pub(super) fn begin(state: &State, made_ms: u64) -> Result<(u64, Vec<u8>), BackupError> {
    let mut origins = history(state).origins;
    origins.push(LineageOrigin { position: Some(position(state)), made_ms });
    origins.drain(..origins.len().saturating_sub(ORIGINS_MAX));
    let history =
        LineageHistory { origins, restored_ms: clock::now_ms(), former_servers: servers(state) };
    let mut id = [0; 8];
    strongroom_crypto::random(&mut id)?;
    Ok((u64::from_be_bytes(id).max(1), history.encode_to_vec()))
}
