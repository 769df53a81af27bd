//! The control plane's view into HSMs: management records and load. It never sees a key or an individual key use.

use strongroom_audit::records::ChangeRecord;
use strongroom_monitoring::DiskSpace;
use strongroom_wire::admin::{LoadReply, StatusReply};

use crate::provisioner::ProvisionError;

/// Asks HSMs.
pub trait HsmObserver: Send + Sync {
    /// An HSM's load, and its management log from record `from` of its audit log on.
    ///
    /// # Errors
    /// Why the HSM does not answer.
    fn poll(&self, cluster_id: &str, hsm_id: &str, from: u64) -> Result<HsmReport, ProvisionError>;
}

/// An HSM's report.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct HsmReport {
    /// A part of its management log.
    pub log: LogPage,
    /// Its load.
    pub readings: HsmReadings,
}

/// A part of an HSM's management log.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LogPage {
    /// The chain's id. A new store begins a new chain.
    pub chain_id: Vec<u8>,
    /// The management records in order; may be empty.
    pub changes: Vec<ChangeRecord>,
    /// The next record to read.
    pub next: u64,
    /// The log's last record.
    pub last: u64,
}

/// An HSM's gauges, and counters since it started.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct HsmReadings {
    /// Its status.
    pub status: StatusReply,
    /// Its load.
    pub load: LoadReply,
    /// The file system with its data, if its host has answered.
    pub disk: Option<DiskSpace>,
    /// The certificates that its status lacks: each one's name, and its expiry in seconds since 1970.
    pub certificates: Vec<(&'static str, u64)>,
}
