//! An HSM process's start options. None is secret.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use strongroom_vault::Personality;
use strongroom_wire::{PORT_ADMINISTRATION, PORT_CLIENTS, PORT_PEERS};

use crate::SealConfig;

/// Everything that an HSM needs to know to start.
#[derive(Clone, Debug)]
pub struct Config {
    /// The data folder; made at the first start, mode 0700.
    pub folder: PathBuf,
    /// Where it listens.
    pub endpoint: Endpoint,
    /// The address at which members and clients reach it, if that is not the one that it listens on.
    pub advertise: Option<IpAddr>,
    /// The name of the server whose supervisor is its provisioner; `None` for any other HSM.
    pub server_name: Option<String>,
    /// The token's personality. The first start fixes it.
    pub personality: Personality,
    /// Whether a new cluster follows FIPS mode's rules. The first start fixes it. `None` keeps the mode, or means no
    /// for a new cluster.
    pub fips_mode: Option<bool>,
    /// How the root secret is kept.
    pub seal: SealConfig,
    /// `hsm-…`, given by the provisioner; random if `None`. Counts at the first start; later it must be the same or
    /// `None`.
    pub hsm_id: Option<String>,
    /// `cluster-…`, as with `hsm_id`.
    pub cluster_id: Option<String>,
    /// The cluster's id in its control plane's API, by which clients tell a clone from its original; may be empty.
    pub api_cluster_id: String,
    /// The availability zone that it reports to clients and members; may be empty.
    pub zone: String,
    /// At its first start, wait for a cluster's welcome instead of making a cluster.
    pub join: bool,
    /// Only vote, without the cluster's secrets. Counts at the first start.
    pub witness: bool,
    /// The join policy of the cluster that it makes. Counts at the first start; later admins change it.
    pub join_policy: FirstJoinPolicy,
    /// The folder with the region's backup key, if this HSM should restore backups of other clusters and let others
    /// restore its own.
    pub backup_key_dir: Option<PathBuf>,
    /// A file, a GPIO's value or a switch that reads `1` when the HSM's case is opened: then it destroys
    /// its secrets.
    pub tamper_input: Option<PathBuf>,
    /// The audit log's size limit. With a full log the HSM serves nobody until you export and prune it.
    pub audit_bytes_max: u64,
    /// The rollback marker, which records its disk's position.
    pub rollback_marker: Option<crate::RollbackMarker>,
    /// Started by [`crate::start_detached`]: own session, and one line on standard output when
    /// ready.
    pub detached: bool,
}

/// The join policy of a new cluster. Approval by admins comes later: a new cluster has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FirstJoinPolicy {
    /// The provisioner alone, who can then read keys: for one machine, where it can anyway.
    Automatic,
    /// The owner, by a certificate under its join key.
    Owner,
}

/// The name of a cluster's mode, as AWS's API has it.
#[must_use]
pub fn mode_name(fips: bool) -> &'static str {
    if fips { "FIPS" } else { "NON_FIPS" }
}

/// An HSM's listening address.
#[derive(Clone, Debug)]
pub enum Endpoint {
    /// TLS on an address of this host.
    Network {
        /// The address; on one machine each HSM has its own of 127.0.0.0/8.
        address: IpAddr,
        /// An additional IPv6 address.
        address_v6: Option<Ipv6Addr>,
        /// Added to each port, so that several HSMs can share an address.
        port_offset: u16,
        /// PEM file with the certificate whose key may administer the HSM.
        provisioner: PathBuf,
    },
    /// A UNIX socket in the data folder, for processes of this user.
    Local {
        /// The process ends after this long without a connection.
        idle: Duration,
    },
}

impl Endpoint {
    /// The address for clients; `None` for a UNIX socket, or a port beyond 65535.
    #[must_use]
    pub fn clients(&self) -> Option<SocketAddr> {
        self.port(PORT_CLIENTS)
    }

    /// The address for the provisioner, as with [`Endpoint::clients`].
    #[must_use]
    pub fn administration(&self) -> Option<SocketAddr> {
        self.port(PORT_ADMINISTRATION)
    }

    /// The address for other HSMs, as with [`Endpoint::clients`].
    #[must_use]
    pub fn peers(&self) -> Option<SocketAddr> {
        self.port(PORT_PEERS)
    }

    /// All of these, on each address; `None` as with [`Endpoint::clients`].
    #[must_use]
    pub fn listens(&self) -> Option<Vec<[SocketAddr; 3]>> {
        let Self::Network { address_v6, .. } = self else { return None };
        let ports = [self.clients()?, self.administration()?, self.peers()?];
        let v6 = address_v6.map(|v6| ports.map(|at| SocketAddr::new(v6.into(), at.port())));
        Some(std::iter::once(ports).chain(v6).collect())
    }

    fn port(&self, base: u16) -> Option<SocketAddr> {
        match self {
            Self::Network { address, port_offset, .. } => {
                Some(SocketAddr::new(*address, base.checked_add(*port_offset)?))
            }
            Self::Local { .. } => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_offset_moves_all_ports_and_cannot_wrap() {
        let endpoint = |port_offset| Endpoint::Network {
            address: IpAddr::from([127, 0, 1, 10]),
            address_v6: None,
            port_offset,
            provisioner: PathBuf::new(),
        };
        assert_eq!(endpoint(100).clients().unwrap().port(), 2323);
        assert_eq!(endpoint(100).administration().unwrap().port(), 2324);
        assert_eq!(endpoint(100).peers().unwrap().port(), 2325);
        assert_eq!(endpoint(u16::MAX).clients(), None);
    }
}
