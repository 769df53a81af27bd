//! The content of `region.json`: which HSMs a cluster should have, and where they run. And what a server reports of itself.
//!
//! These are plain values, so that the planner can use them without I/O. The provisioner reads and writes the file.

#![forbid(unsafe_code)]

mod gateway_kind;
pub mod seal;
mod server_info;
mod server_location;

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use strongroom_wire::{PORT_ADMINISTRATION, PORT_CLIENTS};

pub use self::gateway_kind::GatewayKind;
pub use self::seal::SealSetting;
pub use self::server_info::{ApplianceIdentity, ApplianceSystem, GatewayInfo, ServerInfo};
pub use self::server_location::ServerLocation;

/// The length of [`ClusterDescription::departed`].
const DEPARTED_MAX: usize = 28;

/// `region.json`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, PartialEq, Eq)]
pub struct ClusterDescription {
    /// `cluster-…`
    pub cluster_id: String,
    /// For a cluster of the control plane: its id in the API. A clone's `cluster_id` is its original's.
    ///
    /// A clone that version 0.3.0 or older restored has none, because its clients may name the original's id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api_cluster_id: Option<String>,
    /// For a cluster of servers: its lineage, once a member has reported it. Version 0.3.0 drops it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lineage_id: Option<u64>,
    /// In order of creation.
    pub hsms: Vec<HsmDescription>,
    /// The address of the control plane that `up` starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub control: Option<SocketAddr>,
    /// For clusters of the control plane: the owner decides on joins, not the operator.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub owner_admits: bool,
    /// `init` or `restore` has begun it on appliances. This counts before the cluster can say so itself.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub appliances_only: bool,
    /// Its HSMs keep FIPS mode's rules.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fips: bool,
    /// How those of its HSMs that run here keep their root secrets.
    #[serde(default, skip_serializing_if = "is_default")]
    pub seal: SealSetting,
    /// The directory of the region's backup key, with which its HSMs restore one another's backups.
    #[serde(rename = "fleet", default, skip_serializing_if = "Option::is_none")]
    pub backup_key_dir: Option<PathBuf>,
    /// For a cluster of servers with KMS gateways.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kms: Option<GatewayDescription>,
    /// The same for KMIP gateways.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kmip: Option<GatewayDescription>,
    /// The name that `up` has given the region, if not the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region_name: Option<String>,
    /// The id that `up` has given the account, if not the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// `up` has made the region with a KMS API that checks no credentials.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub kms_emulator: bool,
    /// In a container: the console's address in the browser. It and the APIs then listen on all addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub published_console: Option<String>,
    /// The HSMs that were removed last. They tell a repeated command from a mistyped one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub departed: Vec<HsmDescription>,
}

/// The KMS or KMIP gateways of a cluster of servers.
#[derive(Clone, Debug, Default, Serialize, Deserialize, PartialEq, Eq)]
pub struct GatewayDescription {
    /// The generation of the password that all of them have been given; 0 before the first.
    pub generation: u64,
    /// More DNS names or IP addresses for their TLS certificates, such as a load balancer's.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
}

/// The server that runs an HSM.
#[derive(Clone, Debug, Serialize, Deserialize, PartialEq, Eq)]
pub struct ServerDescription {
    /// Where it is.
    pub location: ServerLocation,
    /// Whether the cluster has ever listed it. If not, it is yet to join.
    #[serde(default)]
    pub has_joined: bool,
    /// The id of the HSM that `replace` has added it for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
}

/// One HSM of `region.json`.
#[derive(Clone, Debug, Serialize, Deserialize, PartialEq, Eq)]
pub struct HsmDescription {
    /// `hsm-…`
    pub hsm_id: String,
    /// Where it listens.
    pub address: IpAddr,
    /// An additional IPv6 address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address_v6: Option<Ipv6Addr>,
    /// Added to its ports.
    pub port_offset: u16,
    /// Availability zone.
    #[serde(default)]
    pub zone: String,
    /// It joins a cluster at its first start, instead of making one.
    #[serde(default)]
    pub joins: bool,
    /// It only votes, beside two HSMs: it has no keys and serves no client.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub witness: bool,
    /// The enrolled host that it runs on; else this machine. Its directory here has only what the provisioner
    /// needs of it then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// The server that it runs on. As for a host, its directory here has only what the provisioner needs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<ServerDescription>,
    /// Marks it for removal. This is written first, so that the next `up` can finish the removal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leaving: Option<PendingRemoval>,
}

/// How an HSM leaves.
#[derive(Clone, Debug, Default, Serialize, Deserialize, PartialEq, Eq)]
pub struct PendingRemoval {
    /// Remove it even without a receipt for its secrets.
    pub force: bool,
    /// Take no receipt even if it would give one, so that the cluster gets a new key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub distrusted: bool,
    /// The generation of the cluster's key that a distrusted HSM has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<u64>,
    /// `hsm-…` that takes its place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor: Option<String>,
}

/// A description has no HSM with this id or name.
#[derive(Debug, thiserror::Error)]
#[error("the region has no HSM {0}; `strongroom status` lists its HSMs")]
pub struct UnknownHsm(pub String);

impl PendingRemoval {
    /// For an HSM that may be lost.
    pub fn forced(successor: Option<String>) -> Self {
        Self { force: true, successor, ..Self::default() }
    }
}

impl ClusterDescription {
    /// Its servers' gateways of one kind.
    pub fn gateways(&mut self, kind: GatewayKind) -> &mut Option<GatewayDescription> {
        match kind {
            GatewayKind::Kms => &mut self.kms,
            GatewayKind::Kmip => &mut self.kmip,
        }
    }

    /// The kinds of gateways that its servers have.
    pub fn gateway_kinds(&self) -> impl Iterator<Item = GatewayKind> + use<> {
        let kinds =
            [(GatewayKind::Kms, self.kms.is_some()), (GatewayKind::Kmip, self.kmip.is_some())];
        kinds.into_iter().filter_map(|(kind, exists)| exists.then_some(kind))
    }

    /// A cluster without HSMs.
    pub fn new(cluster_id: &str, fips: bool) -> Self {
        Self { cluster_id: cluster_id.to_owned(), fips, ..Self::default() }
    }

    /// Where its servers are.
    pub fn locations(&self) -> impl Iterator<Item = &ServerLocation> {
        self.hsms.iter().filter_map(HsmDescription::location)
    }

    /// The HSM with this id.
    pub fn hsm(&self, hsm_id: &str) -> Result<&HsmDescription, UnknownHsm> {
        self.hsms
            .iter()
            .find(|hsm| hsm.hsm_id == hsm_id)
            .ok_or_else(|| UnknownHsm(hsm_id.to_owned()))
    }

    /// Whether its HSMs run on servers, which `strongroom init` has claimed.
    pub fn has_servers(&self) -> bool {
        self.hsms.iter().any(|hsm| hsm.server.is_some())
    }

    /// The HSM with this id, or the first on the server of this name.
    pub fn find_hsm(&self, id_or_name: &str) -> Option<&HsmDescription> {
        self.hsms.iter().find(|hsm| hsm.is_named(id_or_name))
    }

    /// Marks an HSM for removal.
    pub fn mark_for_removal(&mut self, hsm_id: &str, leaving: PendingRemoval) {
        if let Some(hsm) = self.hsms.iter_mut().find(|hsm| hsm.hsm_id == hsm_id) {
            // An interrupted `leave --force` must still end with a new key.
            let earlier = hsm.leaving.take().unwrap_or_default();
            let distrusted = leaving.distrusted || earlier.distrusted;
            let generation = earlier.generation.or(leaving.generation);
            hsm.leaving = Some(PendingRemoval {
                force: leaving.force || distrusted,
                distrusted,
                generation,
                ..leaving
            });
        }
    }

    /// Moves the other HSMs to [`Self::departed`].
    pub fn retain_hsms(&mut self, keep: impl Fn(&HsmDescription) -> bool) {
        self.departed.extend(self.hsms.extract_if(.., |hsm| !keep(hsm)));
        self.departed.drain(..self.departed.len().saturating_sub(DEPARTED_MAX));
    }

    /// The removed HSM with this id, or the last one on the server of this name.
    pub fn find_departed(&self, id_or_name: &str) -> Option<&HsmDescription> {
        self.departed.iter().rfind(|hsm| hsm.is_named(id_or_name))
    }

    /// The HSMs that are not leaving.
    pub fn staying(&self) -> Vec<HsmDescription> {
        self.hsms.iter().filter(|hsm| hsm.leaving.is_none()).cloned().collect()
    }

    /// The HSMs that have the keys.
    pub fn serving(&self) -> Vec<HsmDescription> {
        self.staying().into_iter().filter(|hsm| !hsm.witness).collect()
    }
}

impl HsmDescription {
    /// An HSM on this machine that joins an existing cluster.
    pub fn new(hsm_id: String, address: IpAddr, port_offset: u16, zone: &str) -> Self {
        Self {
            hsm_id,
            address,
            address_v6: None,
            port_offset,
            zone: zone.to_owned(),
            joins: true,
            witness: false,
            host: None,
            server: None,
            leaving: None,
        }
    }

    /// Its server's location, if it runs on one.
    pub fn location(&self) -> Option<&ServerLocation> {
        self.server.as_ref().map(|server| &server.location)
    }

    /// Whether it runs on the server of this name.
    pub fn is_on(&self, server: &ServerLocation) -> bool {
        self.location().is_some_and(|own| own.name == server.name)
    }

    fn is_named(&self, id_or_name: &str) -> bool {
        self.hsm_id == id_or_name || id_or_name.parse().is_ok_and(|server| self.is_on(&server))
    }

    /// Whether it is leaving, or has left, only with a receipt for its secrets.
    pub fn leaves_cleanly(&self) -> bool {
        self.leaving.as_ref().is_some_and(|leaving| !leaving.force)
    }

    /// Whether it stays, or has a successor at its address.
    pub fn keeps_place(&self) -> bool {
        self.leaving.as_ref().is_none_or(|leaving| leaving.successor.is_some())
    }

    /// As commands take it: its server's name, or else its id.
    pub fn name(&self) -> String {
        self.location().map_or_else(|| self.hsm_id.clone(), |server| server.name.clone())
    }

    /// For people: its server's name, or else the address of its port 2223.
    pub fn whereabouts(&self) -> String {
        self.location().map_or_else(|| self.client_address().to_string(), ToString::to_string)
    }

    /// Port 2223.
    pub fn client_address(&self) -> SocketAddr {
        SocketAddr::new(self.address, PORT_CLIENTS.saturating_add(self.port_offset))
    }

    /// Port 2224.
    pub fn admin_address(&self) -> SocketAddr {
        SocketAddr::new(self.address, PORT_ADMINISTRATION.saturating_add(self.port_offset))
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
