//! Members as Raft knows them.

/// SHA-256 of a device certificate's SPKI. HSMs identify one another by it.
pub type DeviceKeyHash = [u8; 32];

/// A member's address and identity. It is part of Raft's membership, so in every log and snapshot, and known to a
/// witness too.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peer {
    /// `hsm-…`.
    pub hsm_id: String,
    /// IP address and port of its 2225.
    pub address: String,
    /// The hash of its device key.
    pub device_key: DeviceKeyHash,
    /// Whether it votes without the cluster's secrets.
    pub witness: bool,
    /// Availability zone; may be empty.
    pub zone: String,
}

impl Peer {
    /// The peer as member `node`, in the form of messages and of the log.
    #[must_use]
    pub fn to_member(&self, node: u64) -> strongroom_wire::peer::PeerMember {
        let Self { hsm_id, address, device_key, witness, zone } = self.clone();
        let device_key = device_key.to_vec();
        strongroom_wire::peer::PeerMember { node, hsm_id, address, device_key, witness, zone }
    }
}
