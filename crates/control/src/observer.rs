//! The control plane's view into HSMs: management records and load. It never sees a key or an individual key use.

use strongroom_audit::records::ChangeRecord;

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
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HsmReadings {
    /// Open connections of clients.
    pub connections: u64,
    /// Session objects of all clients.
    pub session_objects: u64,
    /// Token objects of the cluster.
    pub token_objects: u64,
    /// Users of the cluster.
    pub users: u64,
    /// How many it can have.
    pub users_max: u64,
    /// Memory of the process that is in RAM.
    pub memory_bytes: u64,
    /// Bytes of the audit log.
    pub audit_bytes: u64,
    /// The size at which it is full.
    pub audit_bytes_max: u64,
    /// Processor time.
    pub cpu_ms: u64,
    /// Requests that were answered.
    pub requests: u64,
    /// The requests that failed.
    pub refused: u64,
    /// Their total time.
    pub microseconds: u64,
    /// The latency histogram, by rising bound.
    pub latencies: Vec<LatencyBucket>,
    /// Uses of keys.
    pub key_uses: u64,
    /// The time until the first of the cluster's certificates expires; `None` before initialisation.
    pub certificate_seconds_left: Option<u64>,
}

/// Requests that took less than a bound, and not less than the bound before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LatencyBucket {
    /// The bound, in microseconds.
    pub below_us: u64,
    /// The number of requests.
    pub count: u64,
}
