//! A server's start options. None is secret, except an appliance's access key, and all may change from one start to the next.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use strongroom_aws::storage::StorageLocation;
use strongroom_description::{HsmDescription, SealSetting};
use strongroom_protocols::server::{PORT_MONITORING, ServerClaim};
use strongroom_provisioner::directory::HostDir;

use crate::Appliance;

/// The audit archive's directory in the backups' destination, unless `--audit-to` names another.
pub(crate) const AUDIT_BELOW_BACKUPS: &str = "audit";

/// What a server is started with.
pub struct ServerSettings {
    /// Its directory.
    pub dir: PathBuf,
    /// The address of all its ports; it may be a wildcard.
    pub listen: IpAddr,
    /// Added to all its ports.
    pub port_offset: u16,
    /// The address at which others reach it; `None` finds it out.
    pub advertise: Option<IpAddr>,
    /// Where it serves `/live`, `/ready` and `/metrics`; `None` for port 9226 of `listen`.
    pub metrics: Option<SocketAddr>,
    /// A DNS name with the addresses of all the cluster's servers; it decides whether an unclaimed server is ready.
    pub peers: Option<String>,
    /// The file with its token; `None` makes one.
    pub token_file: Option<PathBuf>,
    /// Its availability zone; may be empty.
    pub zone: String,
    /// How its HSM keeps its root secret.
    pub seal: SealSetting,
    /// The seal that its HSM may still have.
    pub previous_seal: Option<SealSetting>,
    /// The time between two tries of the seal; `None` for none.
    pub seal_probe_interval: Option<Duration>,
    /// A directory or `s3://BUCKET/PREFIX` for backups; `None` for `DIR/backups`.
    pub backup_to: Option<StorageLocation>,
    /// The age at which the newest scheduled backup needs a successor.
    pub backup_interval: Duration,
    /// The number of backups to keep, of the scheduled ones and of the manual ones.
    pub backups_kept: usize,
    /// The bytes a day for backups after changes; 0 makes none.
    pub backup_budget_bytes: u64,
    /// A directory or bucket for audit logs; `None` for `audit` below the backups.
    pub audit_to: Option<StorageLocation>,
    /// The time between two additions to the audit archive.
    pub audit_interval: Duration,
    /// Set by [`Self::on_appliance`].
    pub appliance: Option<Appliance>,
}

impl ServerSettings {
    /// One of its listening addresses, given by the default port.
    pub(crate) fn socket(&self, default_port: u16) -> SocketAddr {
        SocketAddr::new(self.listen, default_port.saturating_add(self.port_offset))
    }

    /// The address at which this machine reaches those ports.
    pub(crate) fn local_address(&self) -> IpAddr {
        if self.listen.is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { self.listen }
    }

    /// Its HSM, as this machine reaches it.
    pub(crate) fn hsm(&self, claim: &ServerClaim) -> HsmDescription {
        HsmDescription::new(
            claim.hsm_id.clone(),
            self.local_address(),
            self.port_offset,
            &self.zone,
        )
    }

    /// Its HSM's data directory.
    pub(crate) fn hsm_dir(&self, claim: &ServerClaim) -> PathBuf {
        HostDir::at(&self.dir).hsm_dir(&self.hsm(claim))
    }

    pub(crate) fn monitoring_socket(&self) -> SocketAddr {
        self.metrics.unwrap_or(self.socket(PORT_MONITORING))
    }

    pub(crate) fn backup_destination(&self) -> StorageLocation {
        self.backup_to
            .clone()
            .unwrap_or_else(|| StorageLocation::Directory(self.dir.join("backups")))
    }

    pub(crate) fn audit_destination(&self) -> StorageLocation {
        self.audit_to.clone().unwrap_or_else(|| self.backup_destination().join(AUDIT_BELOW_BACKUPS))
    }
}
