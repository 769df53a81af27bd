//! Facts that AWS's API lacks: who leads, how busy an HSM is, and what its host knows.

use std::path::{Path, PathBuf};

use strongroom_monitoring::{DrillResult, HostReport};
use strongroom_wire::admin::{LoadReply, StatusReply};
use strongroom_wire::cure::{Cure, CureContext, DeploymentMode};
use strongroom_wire::health::Problem;

/// Looks at clusters, and changes nothing. The console passes only ids that the API has shown to the viewer.
pub trait ClusterInspector: Send + Sync {
    /// A probe for one HSM. It connects at its first sample.
    fn probe(&self, cluster_id: &str, hsm_id: &str) -> Box<dyn HsmSampler>;

    /// Runs doctor's checks on one HSM, and asks its host. This may take long.
    fn check_up(&self, cluster_id: &str, hsm_id: &str) -> HsmDiagnostics;

    /// Reads the cluster's folder on the console's machine.
    fn folder(&self, cluster_id: &str) -> ClusterFolder;

    /// Verifies an exported audit log, as `strongroom audit verify` does. This may take long.
    /// It checks one file alone; only that command also compares the files with each other.
    ///
    /// # Errors
    /// The first fault, with its position.
    fn verify(&self, cluster_id: &str, export: &Path) -> Result<VerifiedRange, String>;
}

/// A lasting connection to one HSM.
pub trait HsmSampler: Send {
    /// Asks the HSM how it is. This blocks while the HSM hangs.
    ///
    /// # Errors
    /// The HSM gave no answer.
    fn sample(&mut self) -> Result<HsmSample, SampleError>;
}

/// One answer of an HSM.
#[derive(Debug, Default)]
pub struct HsmSample {
    /// Its state, and its view of the cluster.
    pub status: StatusReply,
    /// Its counters; all zero if it serves no clients.
    pub load: LoadReply,
    /// SHA-256 of its device key.
    pub fingerprint: [u8; 32],
    /// Trouble that keeps it from voting, with the cure.
    pub trouble: Option<String>,
    /// All its problems.
    pub problems: Vec<Problem>,
    /// The problems of its cluster's KMS gateway and control plane.
    pub service_problems: Vec<Problem>,
}

/// Why there is no sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SampleError {
    /// Nothing listens on the HSM's port.
    Stopped,
    /// The HSM hangs, or the control plane can't reach it.
    NoAnswer,
}

/// The slow part of an HSM's page.
#[derive(Clone, Debug)]
pub struct HsmDiagnostics {
    /// Doctor's findings.
    pub findings: Vec<Finding>,
    /// The enrolled host that runs the HSM; `None` for the control plane's machine.
    pub host: Option<String>,
    /// That machine's answer, or why it gave none.
    pub report: Result<HostReport, String>,
}

/// One line of `strongroom doctor`.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The check's name.
    pub part: &'static str,
    /// The verdict.
    pub tone: StatusLevel,
    /// The result.
    pub what: String,
    /// The cure; empty if all is well.
    pub remedy: String,
}

/// How good a piece of news is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatusLevel {
    /// All is well.
    Good,
    /// Neither good nor bad.
    Neutral,
    /// It works, but needs attention.
    Warning,
    /// It is broken.
    Bad,
}

/// A cluster's files on the console's machine.
#[derive(Debug)]
pub struct ClusterFolder {
    /// Its path, and how it is run.
    pub cures: CureContext,
    /// The owner's certificate. The file is missing until the cluster is initialised.
    pub customer_ca: PathBuf,
    /// The last `strongroom backup drill`.
    pub drill: Option<DrillResult>,
    /// The folder for audit logs that an admin shares with the console's viewers, quoted for a shell.
    pub exports_dir: String,
    /// The audit logs in it.
    pub exports: Vec<AuditExport>,
}

impl ClusterFolder {
    pub(crate) fn is_run_by(&self, mode: DeploymentMode) -> bool {
        self.cures.mode == Some(mode)
    }

    /// A command for this cluster, as it is typed.
    pub(crate) fn line(&self, command: Cure) -> String {
        command.command_line(&self.cures)
    }
}

/// A file from `strongroom audit export`.
#[derive(Debug)]
pub struct AuditExport {
    /// The file's name.
    pub name: String,
    /// Its path.
    pub path: PathBuf,
    /// Its length.
    pub bytes: u64,
    /// A number that changes whenever the file does.
    pub version: u64,
}

/// How far an exported log is whole and signed.
#[derive(Clone, Debug)]
pub struct VerifiedRange {
    /// The last record.
    pub last: u64,
    /// When the HSM signed it, in seconds since 1970.
    pub time: u64,
    /// Gaps that the log itself admits, such as pruned records.
    pub remarks: Vec<String>,
}
