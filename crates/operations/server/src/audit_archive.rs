//! Archives this server's own audit log, and prunes it before it can fill up and stop the HSM.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use strongroom_audit::TrustAnchors;
use strongroom_audit_tools::AuditLogAccess;
use strongroom_audit_tools::archive::{AuditArchive, Pruning};
use strongroom_client::{Call, UnexpectedReply, read_audit_records};
use strongroom_provisioner::admin::AdminClient;
use strongroom_provisioner::{Error, Progress, Result};
use strongroom_wire::message::{
    AuditRecord, AuditStatus, AuditStatusReply, ClusterPhase, Operation, Outcome, PruneAudit,
};

use crate::backups::SCRATCH_DIR;
use crate::claim::ClaimedServer;
use crate::health::ServerTask;
use crate::lock;
use crate::supervisor::ServerSupervisor;

/// The log is pruned from this part of its limit on. Below it, `strongroom audit query` finds recent records on the HSM.
const PRUNE_FROM_PERCENT: u64 = 25;
/// The pause after a failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// One request lists all keys or prunes gigabytes. If the list timed out, each retry would add it to the log again.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20 * 60);

/// When this server last archived.
pub(crate) struct AuditSchedule {
    last_run: Instant,
    has_failed: bool,
    /// The day on which the archive last got the list of keys.
    inventory_day: Option<u64>,
}

impl AuditSchedule {
    pub(crate) fn new() -> Self {
        Self { last_run: Instant::now(), has_failed: false, inventory_day: None }
    }

    /// Archives if it is time, or if the log is filling up.
    pub(crate) fn run_if_due(&mut self, server: &ServerSupervisor) {
        let (Some(claimed), Some(sample)) = (server.claimed(), server.sample()) else { return };
        // A copy's log branches off its original's, and the archive has one chain for both.
        let has_own_log = sample.status.phase() == ClusterPhase::Active && !sample.status.is_copy;
        let Some(load) = sample.load.as_ref().filter(|_| has_own_log) else { return };
        let prune = load.audit_bytes.saturating_mul(100) / load.audit_bytes_max.max(1)
            >= PRUNE_FROM_PERCENT;
        let is_due = match self.has_failed {
            true => self.last_run.elapsed() >= RETRY_INTERVAL.min(server.settings.audit_interval),
            false if prune => sample.taken > self.last_run,
            false => self.last_run.elapsed() >= server.settings.audit_interval,
        };
        if is_due {
            // The server's health has the error.
            let _ = self.run(server, &claimed, prune);
        }
    }

    /// Archives at a caller's request. A round on a mount that hangs keeps the lock, so it asks the storage first.
    pub(crate) fn run_on_request(server: &ServerSupervisor, claimed: &ClaimedServer) -> Result {
        ping(server)?;
        lock(&server.audit).run(server, claimed, false)
    }

    fn run(&mut self, server: &ServerSupervisor, claimed: &ClaimedServer, prune: bool) -> Result {
        let result = server.record(ServerTask::AuditArchive, self.archive(server, claimed, prune));
        (self.has_failed, self.last_run) = (result.is_err(), Instant::now());
        result
    }

    fn archive(
        &mut self,
        server: &ServerSupervisor,
        claimed: &ClaimedServer,
        prune: bool,
    ) -> Result {
        ping(server)?;
        let trust = TrustAnchors::under(claimed.customer_ca.der())
            .and_then(|it| it.and_former(claimed.former_cas()))
            .map_err(Error::other)?;
        let progress = Progress::new(|line| tracing::info!("audit log archived as {line}"));
        let destination = server.settings.audit_destination();
        let storage = server.audit_destination.open(&destination);
        let storage = storage.map_err(Error::io(destination.to_string()))?;
        let mut archive = AuditArchive::new((destination, storage), trust, &progress);
        archive.inventory_day = self.inventory_day;
        // A container may have no writable /tmp.
        archive.scratch_dir = server.host_dir.dir().join(SCRATCH_DIR);
        let hsm = server.connect(claimed)?;
        hsm.set_timeout(REQUEST_TIMEOUT)?;
        let log = OwnAuditLog { claimed, hsm: RefCell::new(hsm) };
        let result =
            archive.round(&log, &[], if prune { Pruning::Prune(None) } else { Pruning::Keep });
        self.inventory_day = archive.inventory_day;
        result
    }
}

fn ping(server: &ServerSupervisor) -> Result {
    let destination = &server.audit_destination;
    destination.ping().map_err(Error::io(destination.location().to_string()))
}

/// The log of this server's HSM, over port 2224.
struct OwnAuditLog<'a> {
    claimed: &'a ClaimedServer,
    hsm: RefCell<AdminClient>,
}

/// The error of [`Call`], which must be this crate's own type.
struct AuditCallError(Error);

impl From<UnexpectedReply> for AuditCallError {
    fn from(reply: UnexpectedReply) -> Self {
        Self(Error::Client(reply.into()))
    }
}

impl From<AuditCallError> for Error {
    fn from(AuditCallError(error): AuditCallError) -> Self {
        error
    }
}

impl Call for &OwnAuditLog<'_> {
    type Error = AuditCallError;

    fn call(self, operation: Operation) -> Result<Option<Outcome>, AuditCallError> {
        self.hsm.borrow_mut().own_audit_log(operation).map_err(AuditCallError)
    }
}

impl AuditLogAccess for OwnAuditLog<'_> {
    fn cluster_id(&self) -> String {
        self.claimed.claim().cluster_id.clone()
    }

    fn audited_hsms(&self) -> Result<Vec<String>> {
        Ok(vec![self.claimed.claim().hsm_id.clone()])
    }

    fn signed_status(&self, hsm_id: &str) -> Result<AuditStatusReply> {
        Ok(self.audit_status(AuditStatus {
            hsm_id: hsm_id.to_owned(),
            sign: true,
            ..AuditStatus::default()
        })?)
    }

    fn record_inventory(&self, hsm_id: &str, inventory_keys: bool) -> Result<bool> {
        let request =
            AuditStatus { hsm_id: hsm_id.to_owned(), sign: true, inventory: true, inventory_keys };
        Ok(self.audit_status(request)?.inventory)
    }

    fn audit_records(&self, hsm_id: &str, from: u64) -> Result<Vec<AuditRecord>> {
        Ok(read_audit_records(hsm_id, from, |request| self.read_audit(request))?)
    }

    fn prune_audit(&self, request: PruneAudit, _reason: Option<&str>) -> Result {
        Ok(Call::prune_audit(self, request)?)
    }
}
