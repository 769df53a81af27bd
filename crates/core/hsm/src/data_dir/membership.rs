//! The membership file. An HSM needs its node number before it reads the log, and its first peers before the log has
//! any.
//!
//! Nothing in it is secret. Anyone who could change it could also delete the folder, and peers are trusted only by
//! their device keys.

use std::net::SocketAddr;
use std::path::Path;

use serde::{Deserialize, Serialize};
use strongroom_cluster::Peer;
use strongroom_vault::{Member, NodeId, State};
use strongroom_wire::PORT_PEERS;
use strongroom_wire::limits::MEMBERS_MAX;
use strongroom_wire::peer::PeerMember;

use crate::Error;

const FILE: &str = "membership.json";
/// The first member's number. Numbers rise from here and are never reused.
const FIRST: u64 = 1;
/// Room for all members with long names.
const BYTES_MAX: u64 = 64 * 1024;

/// An HSM's identity as a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) struct Membership {
    /// `cluster-…`.
    pub(crate) cluster_id: String,
    node: u64,
    #[serde(default)]
    pub(crate) witness: bool,
    /// Whether it has taken part: its store is not empty from then on.
    #[serde(default)]
    took_part: bool,
    /// The members at the time it joined.
    #[serde(default)]
    peers: Vec<KnownPeer>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
struct KnownPeer {
    node: u64,
    hsm_id: String,
    address: String,
    device_key: [u8; 32],
    #[serde(default)]
    witness: bool,
}

impl KnownPeer {
    /// `None` if the member's device key has the wrong length.
    fn of(member: &PeerMember) -> Option<Self> {
        let PeerMember { node, hsm_id, address, device_key, witness, .. } = member.clone();
        Some(Self { node, hsm_id, address, device_key: device_key.try_into().ok()?, witness })
    }
}

impl Membership {
    /// The membership of a cluster's first HSM.
    pub(crate) fn first(cluster_id: String) -> Self {
        Self { cluster_id, node: FIRST, witness: false, took_part: false, peers: Vec::new() }
    }

    /// The membership from a welcome. Skips invalid peers.
    pub(crate) fn welcomed(
        cluster_id: String,
        node: u64,
        witness: bool,
        members: &[PeerMember],
    ) -> Self {
        let peers = members.iter().take(MEMBERS_MAX).filter_map(KnownPeer::of);
        Self { cluster_id, node, witness, took_part: false, peers: peers.collect() }
    }

    /// The same, once it takes part.
    pub(crate) fn taking_part(&self) -> Self {
        Self { took_part: true, ..self.clone() }
    }

    /// Whether it has taken part before.
    pub(crate) fn took_part(&self) -> bool {
        self.took_part
    }

    /// The same, with the members that there are now.
    pub(crate) fn with_peers(&self, state: &State) -> Self {
        let peers = state.members().filter(|member| member.node.0 != self.node);
        let peers =
            peers.filter_map(|member| KnownPeer::of(&peer_of(member)?.to_member(member.node.0)));
        Self { peers: peers.take(MEMBERS_MAX).collect(), ..self.clone() }
    }

    /// Adds the members whose device keys it does not list. Skips invalid ones.
    pub(crate) fn add_peers(&mut self, members: &[PeerMember]) {
        for peer in members.iter().filter_map(KnownPeer::of) {
            if self.peers.iter().all(|known| known.device_key != peer.device_key) {
                self.peers.push(peer);
            }
        }
    }

    /// Whether it is the HSM that the cluster began with: it makes the log's first entries.
    pub(crate) fn is_founder(&self) -> bool {
        self.node == FIRST
    }

    /// Raft's number.
    pub(crate) fn node(&self) -> NodeId {
        NodeId(self.node)
    }

    /// The peers that there were when it joined.
    pub(crate) fn peers(&self) -> impl Iterator<Item = (NodeId, Peer)> {
        self.peers.iter().map(|peer| {
            let known = Peer {
                hsm_id: peer.hsm_id.clone(),
                address: peer.address.clone(),
                device_key: peer.device_key,
                witness: peer.witness,
                ..Peer::default()
            };
            (NodeId(peer.node), known)
        })
    }

    /// Reads the file; `None` before this HSM is a member.
    ///
    /// # Errors
    /// If the file does not read.
    pub(crate) fn load(folder: &Path) -> Result<Option<Self>, Error> {
        Self::load_from(folder, FILE)
    }

    /// Reads a copy that [`Membership::save_as`] wrote; `None` if there is none.
    ///
    /// # Errors
    /// If the file does not read.
    pub(crate) fn load_from(folder: &Path, name: &str) -> Result<Option<Self>, Error> {
        let path = folder.join(name);
        let failed = |problem: String| Error::folder(folder, format!("{name}: {problem}"));
        let metadata = match path.metadata() {
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            metadata => metadata.map_err(|e| failed(e.to_string()))?,
        };
        if metadata.len() > BYTES_MAX {
            return Err(failed("the file is too large".to_owned()));
        }
        let text = std::fs::read(&path).map_err(|e| failed(e.to_string()))?;
        let membership: Self = serde_json::from_slice(&text).map_err(|e| failed(e.to_string()))?;
        if membership.node == 0 {
            return Err(failed("invalid node number 0".to_owned()));
        }
        Ok(Some(membership))
    }

    /// Replaces the file durably.
    ///
    /// # Errors
    /// If the file system fails.
    pub(crate) fn save(&self, folder: &Path) -> Result<(), Error> {
        self.save_as(folder, FILE)
    }

    /// Durably writes a copy under another file name.
    ///
    /// # Errors
    /// If the file system fails.
    pub(crate) fn save_as(&self, folder: &Path, name: &str) -> Result<(), Error> {
        let text =
            serde_json::to_vec_pretty(self).map_err(|e| Error::folder(folder, e.to_string()))?;
        Ok(strongroom_seal::write_atomically(&folder.join(name), &text)?)
    }
}

/// A member as Raft knows it; `None` if its address is invalid.
pub(crate) fn peer_of(member: &Member) -> Option<Peer> {
    let port = PORT_PEERS.checked_add(member.port_offset)?;
    Some(Peer {
        hsm_id: member.hsm_id.clone(),
        address: SocketAddr::new(member.address.parse().ok()?, port).to_string(),
        device_key: member.fingerprint(),
        witness: member.witness,
        zone: member.zone.clone(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_membership_outlives_the_process() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(Membership::load(folder.path()).unwrap(), None);
        let members = [
            PeerMember { node: 1, device_key: vec![7; 32], ..PeerMember::default() },
            PeerMember { node: 2, device_key: vec![7; 31], ..PeerMember::default() },
        ];
        let saved = Membership::welcomed("cluster-a".to_owned(), 5, false, &members);
        saved.save(folder.path()).unwrap();
        let loaded = Membership::load(folder.path()).unwrap().unwrap();
        assert_eq!(loaded, saved);
        assert_eq!(loaded.node(), NodeId(5));
        assert_eq!(loaded.peers().map(|(node, _)| node).collect::<Vec<_>>(), [NodeId(1)]);
    }

    #[test]
    fn a_damaged_file_is_no_new_hsm() {
        let folder = tempfile::tempdir().unwrap();
        for text in ["", "{}", r#"{"cluster-id": "c", "node": 0}"#] {
            std::fs::write(folder.path().join(FILE), text).unwrap();
            assert!(Membership::load(folder.path()).is_err(), "{text}");
        }
    }
}
