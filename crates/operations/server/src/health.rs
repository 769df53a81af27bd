//! What a server last saw of its HSM and of its own tasks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use strongroom_description::GatewayKind;
use strongroom_protocols::message_kinds::{HSM_START_FAILURE, with_gateway_cure};
use strongroom_provisioner::Result;
use strongroom_wire::admin::{HsmState, LoadReply, StatusReply};
use strongroom_wire::health::Problem;
use strongroom_wire::health::ProblemKind;
use strongroom_wire::message::ClusterPhase;

/// An HSM that has not answered for this long counts as down, even if it has a process.
const SAMPLE_LIFETIME: Duration = Duration::from_secs(5);

/// A child that was started again after a crash is a problem for this long.
const CRASH_LIFETIME: Duration = Duration::from_secs(3600);

/// Something that a server does again and again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ServerTask {
    Hsm,
    KmsGateway,
    KmipGateway,
    Backup,
    AuditArchive,
    Seal,
    Names,
}

impl ServerTask {
    pub(crate) const ALL: [Self; 7] = [
        Self::Hsm,
        Self::KmsGateway,
        Self::KmipGateway,
        Self::Backup,
        Self::AuditArchive,
        Self::Seal,
        Self::Names,
    ];

    pub(crate) fn of_gateway(kind: GatewayKind) -> Self {
        match kind {
            GatewayKind::Kms => Self::KmsGateway,
            GatewayKind::Kmip => Self::KmipGateway,
        }
    }

    /// The value of the metrics' label.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Hsm => "hsm",
            Self::KmsGateway => "kms",
            Self::KmipGateway => "kmip",
            Self::Backup => "backup",
            Self::AuditArchive => "audit-archive",
            Self::Seal => "seal",
            Self::Names => "names",
        }
    }

    /// The kind of its failures.
    pub(crate) fn problem_kind(self) -> ProblemKind {
        match self {
            Self::Hsm => ProblemKind::HsmDown,
            Self::KmsGateway | Self::KmipGateway => ProblemKind::GatewayDown,
            Self::Backup => ProblemKind::BackupFailing,
            Self::AuditArchive => ProblemKind::AuditArchiveFailing,
            Self::Seal => ProblemKind::SealFailing,
            Self::Names => ProblemKind::NameUnresolved,
        }
    }

    fn failure(self) -> &'static str {
        match self {
            Self::Hsm => HSM_START_FAILURE,
            Self::KmsGateway => "its KMS gateway does not start",
            Self::KmipGateway => "its KMIP gateway does not start",
            Self::Backup => "it cannot make backups",
            Self::AuditArchive => "it cannot archive its audit log",
            Self::Seal => "its seal no longer opens, so its HSM would not start again",
            Self::Names => "it no longer resolves",
        }
    }
}

/// One answer of the HSM.
pub(crate) struct HsmSample {
    pub status: StatusReply,
    /// None for an HSM that waits to join.
    pub load: Option<LoadReply>,
    pub taken: Instant,
}

impl HsmSample {
    /// Whether it serves clients, and is in touch with a majority.
    pub(crate) fn is_ready(&self) -> bool {
        let status = &self.status;
        status.state() == HsmState::Serving
            && status.phase() == ClusterPhase::Active
            && !status.leader.is_empty()
    }
}

/// The facts behind `/metrics`, and behind the server's lines in `strongroom status`.
#[derive(Default)]
pub(crate) struct ServerHealth {
    pub sample: Option<Arc<HsmSample>>,
    /// The message of each task whose last run failed.
    pub failures: BTreeMap<ServerTask, String>,
    /// The message of each task whose destination fails its probe.
    pub unwritable: BTreeMap<ServerTask, String>,
    /// The last answer of each gateway that runs.
    pub pings: BTreeMap<GatewayKind, Result<(), String>>,
    /// The last crash of each task's child process.
    crashes: BTreeMap<ServerTask, (Instant, String)>,
    pub hsm_restarts: u64,
    /// Whether it is known that no server of `--peers` runs an HSM.
    pub are_peers_empty: bool,
}

impl ServerHealth {
    pub(crate) fn fresh_sample(&self) -> Option<Arc<HsmSample>> {
        self.sample.clone().filter(|sample| sample.taken.elapsed() < SAMPLE_LIFETIME)
    }

    /// Why a task fails. The probe of its destination comes first, because it knows the cure.
    pub(crate) fn failure(&self, task: ServerTask) -> Option<&String> {
        self.unwritable.get(&task).or_else(|| self.failures.get(&task))
    }

    /// Why a gateway that the server should run serves no client.
    pub(crate) fn gateway_outage(&self, kind: GatewayKind) -> Option<String> {
        match (self.pings.get(&kind), self.failure(ServerTask::of_gateway(kind))) {
            (Some(answer), _) => answer.clone().err(),
            (None, Some(failure)) => Some(failure.clone()),
            (None, None) => Some(format!(
                "{}answer yet: it starts as soon as its HSM serves",
                kind.failure_prefix()
            )),
        }
    }

    pub(crate) fn record_crash(&mut self, task: ServerTask, crash: Option<String>) {
        self.crashes.extend(crash.map(|crash| (task, (Instant::now(), crash))));
    }

    /// Why a task fails, or else how its child process has crashed of late.
    pub(crate) fn problem(&self, task: ServerTask) -> Option<String> {
        let crash = self.crashes.get(&task).filter(|(time, _)| time.elapsed() < CRASH_LIFETIME);
        self.failure(task).or(crash.map(|(_, message)| message)).cloned()
    }

    /// Records a task's result.
    pub(crate) fn record<T>(&mut self, task: ServerTask, result: &Result<T>) {
        Self::update(&mut self.failures, task, result);
    }

    /// Records whether a task's destination works.
    pub(crate) fn record_probe(&mut self, task: ServerTask, result: &Result) {
        Self::update(&mut self.unwritable, task, result);
    }

    /// A failure is logged once, however often it repeats.
    fn update<T>(
        failures: &mut BTreeMap<ServerTask, String>,
        task: ServerTask,
        result: &Result<T>,
    ) {
        let Err(error) = result else {
            failures.remove(&task);
            return;
        };
        let problem = Problem::new(task.problem_kind(), format!("{}: {error}", task.failure()));
        let message = with_gateway_cure(problem).message;
        if failures.insert(task, message.clone()).as_ref() != Some(&message) {
            tracing::error!("{message}; the server keeps trying");
        }
    }
}
