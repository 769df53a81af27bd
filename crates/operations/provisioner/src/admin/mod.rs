//! The client of port 2224, on which a provisioner administers an HSM.
//!
//! Both ends are pinned: the HSM presents the device certificate in its directory, and the provisioner proves the key
//! that the HSM was started with.

mod backup;
mod clock;
mod ownership;
mod supervision;

use std::io::ErrorKind;
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use strongroom_description::HsmDescription;
use strongroom_planner::ReceiptRule;
use strongroom_protocols::message_kinds::refusal_kind;
use strongroom_wire::admin::{
    AddHsm, AddHsmReply, AdminOperation, AdminReply, AdminRequest, ConfirmClock, DeviceInfo,
    Initialize, Join, Leave, Load, LoadReply, ManagementLog, ManagementLogReply, RaiseLevel,
    Recover, RecoverySignature, RecoveryStatement, RecoveryStatementReply, RemovalReply, SetQuota,
    Shutdown, SignedDevice, Status, StatusReply, UnlockAdmin, UpdateAddress, Zeroise,
};
use strongroom_wire::limits::{FRAME_BYTES_MAX, RETURN_FRAME_BYTES_MAX};
use strongroom_wire::message::ClusterCsr;
use strongroom_wire::refusal::RefusalKind;
use strongroom_wire::{API_LEVEL_MAX, frame};

pub use self::backup::{BackupTransfer, RESTORE_TIMEOUT};
pub use self::clock::{CLOCK_SKEW_SECONDS_MAX, clock_offset};
pub use self::ownership::ownership_of;
use crate::certificates::pinned_tls;
use crate::directory::HostDir;
use crate::{Error, Result, certificates};

const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// The answer time-out. Adding or removing a member needs consensus and new secrets.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// A connection to one HSM's port 2224.
pub struct AdminClient {
    stream: StreamOwned<ClientConnection, TcpStream>,
    hsm: HsmDescription,
}

impl AdminClient {
    /// Connects, and verifies the HSM.
    ///
    /// # Errors
    /// [`Error::NotRunning`] if nothing listens; [`Error::Unreachable`] if the listener does not answer or is not this
    /// HSM; [`Error::File`] if the region's own files do not read.
    pub fn connect(host_dir: &HostDir, hsm: &HsmDescription, timeout: Duration) -> Result<Self> {
        Self::over(Self::open(host_dir, hsm, timeout)?, hsm)
    }

    /// The HSM's status, if it comes within about `timeout`.
    pub(crate) fn probe(
        host_dir: &HostDir,
        hsm: &HsmDescription,
        timeout: Duration,
    ) -> Result<StatusReply> {
        let mut admin = Self { stream: Self::open(host_dir, hsm, timeout)?, hsm: hsm.clone() };
        admin.set_timeout(timeout)?;
        admin.status()
    }

    fn open(
        host_dir: &HostDir,
        hsm: &HsmDescription,
        timeout: Duration,
    ) -> Result<StreamOwned<ClientConnection, TcpStream>> {
        let tls = tls(host_dir, hsm)?;
        let unreachable = |e: &dyn std::fmt::Display| unreachable(hsm, e);
        let stream = TcpStream::connect_timeout(&hsm.admin_address(), timeout)
            .and_then(|stream| {
                stream.set_write_timeout(Some(WRITE_TIMEOUT))?;
                stream.set_nodelay(true)?;
                Ok(stream)
            })
            .map_err(|e| match e.kind() {
                ErrorKind::ConnectionRefused => Error::NotRunning(hsm.hsm_id.clone()),
                _ => unreachable(&e),
            })?;
        let name = ServerName::IpAddress(hsm.address.into());
        let connection = ClientConnection::new(tls, name).map_err(|e| unreachable(&e))?;
        Ok(StreamOwned::new(connection, stream))
    }

    /// Takes an authenticated stream to the HSM, and checks the HSM's id.
    pub fn over(
        stream: StreamOwned<ClientConnection, TcpStream>,
        hsm: &HsmDescription,
    ) -> Result<Self> {
        let mut admin = Self { stream, hsm: hsm.clone() };
        admin.set_timeout(RESPONSE_TIMEOUT)?;
        let status = admin.status()?;
        if status.hsm_id != hsm.hsm_id {
            return Err(unreachable(hsm, &format!("{} answers there", status.hsm_id)));
        }
        Ok(admin)
    }

    /// The HSM's status.
    pub fn status(&mut self) -> Result<StatusReply> {
        self.status_with_digest(false)
    }

    /// The HSM's status. `digest` adds a hash of its state, which takes a while.
    pub fn status_with_digest(&mut self, digest: bool) -> Result<StatusReply> {
        let reply = self.call(AdminOperation::Status(Status { digest }))?;
        reply.status.ok_or_else(|| self.incomplete_reply())
    }

    /// The cluster's certificate signing request, PEM.
    pub fn cluster_request(&mut self) -> Result<String> {
        Ok(self.call(AdminOperation::ClusterCsr(ClusterCsr {}))?.cluster_csr)
    }

    /// Gives the HSM its owner's certificates, PEM.
    pub fn initialize(&mut self, signed_certificate: String, trust_anchor: String) -> Result {
        self.call(AdminOperation::Initialize(Initialize { signed_certificate, trust_anchor }))
            .map(drop)
    }

    /// The HSM's identity, signed by its device key.
    pub(crate) fn device(&mut self) -> Result<SignedDevice> {
        let reply = self.call(AdminOperation::DeviceInfo(DeviceInfo {}))?;
        reply.device.ok_or_else(|| self.incomplete_reply())
    }

    /// Tells a waiting HSM whose welcome to accept.
    pub fn join(
        &mut self,
        cluster_id: &str,
        welcomers: Vec<Vec<u8>>,
        trust_anchor: String,
    ) -> Result {
        let cluster_id = cluster_id.to_owned();
        self.call(AdminOperation::Join(Join { cluster_id, welcomers, trust_anchor })).map(drop)
    }

    /// Asks a member to admit an HSM.
    pub fn add(&mut self, device: SignedDevice, endorsement: Vec<Vec<u8>>) -> Result<AddHsmReply> {
        let add = AddHsm { device: Some(device), endorsement };
        let reply = self.call(AdminOperation::AddHsm(add))?;
        reply.added.ok_or_else(|| self.incomplete_reply())
    }

    /// Asks a member to remove another one.
    pub fn remove(&mut self, hsm_id: &str, receipt: ReceiptRule) -> Result<RemovalReply> {
        let reply = self.call(AdminOperation::RemoveHsm(receipt.request(hsm_id)))?;
        reply.removed.ok_or_else(|| self.incomplete_reply())
    }

    /// Tells the HSM to get its cluster's release, and to send its clients away.
    pub(crate) fn prepare_leave(&mut self) -> Result {
        self.call(AdminOperation::PrepareLeave(Leave { hsm_id: self.hsm.hsm_id.clone() })).map(drop)
    }

    /// Tells the HSM to destroy its secrets. There is no reply: its `record` confirms it.
    pub fn zeroise(&mut self, record: &Path, unless_last: bool) -> Result {
        let zeroise = Zeroise { hsm_id: self.hsm.hsm_id.clone(), unless_last };
        match self.call(AdminOperation::Zeroise(zeroise)) {
            Err(Error::Unreachable { .. }) if record.exists() => Ok(()),
            Ok(_) => Err(self.incomplete_reply()),
            Err(e) => Err(e),
        }
    }

    /// Tells a member where another one listens now.
    pub fn update_address(&mut self, hsm: &HsmDescription) -> Result {
        self.call(AdminOperation::UpdateAddress(UpdateAddress {
            hsm_id: hsm.hsm_id.clone(),
            address: hsm.address.to_string(),
            port_offset: hsm.port_offset.into(),
        }))
        .map(drop)
    }

    /// Raises the log's level to the highest that all HSMs have reported.
    pub fn raise_level(&mut self) -> Result {
        self.call(AdminOperation::RaiseLevel(RaiseLevel {})).map(drop)
    }

    /// Releases the scheduled destructions that wait for time that the clock has skipped.
    pub fn confirm_clock(&mut self) -> Result {
        self.call(AdminOperation::ConfirmClock(ConfirmClock {})).map(drop)
    }

    /// Unlocks an admin.
    pub fn unlock_admin(&mut self, request: UnlockAdmin) -> Result {
        self.call(AdminOperation::UnlockAdmin(request)).map(drop)
    }

    /// Sets the cluster's capacity, which depends on its HSM type.
    pub fn set_quota(&mut self, quota: SetQuota) -> Result {
        self.call(AdminOperation::SetQuota(quota)).map(drop)
    }

    /// The statement to sign for a recovery with these HSMs, and its explanation.
    pub(crate) fn recovery_statement(
        &mut self,
        survivors: Vec<String>,
    ) -> Result<RecoveryStatementReply> {
        let reply =
            self.call(AdminOperation::RecoveryStatement(RecoveryStatement { survivors }))?;
        reply.recovery.ok_or_else(|| self.incomplete_reply())
    }

    /// Goes on without the majority.
    pub fn recover(&mut self, statement: Vec<u8>, signatures: Vec<RecoverySignature>) -> Result {
        self.call(AdminOperation::Recover(Recover { statement, signatures })).map(drop)
    }

    /// The management part of its audit log, from a record on.
    pub fn management_log(&mut self, from: u64) -> Result<ManagementLogReply> {
        let reply = self.call(AdminOperation::ManagementLog(ManagementLog { from }))?;
        reply.management_log.ok_or_else(|| self.incomplete_reply())
    }

    /// The HSM's status and load.
    pub fn load(&mut self) -> Result<(StatusReply, LoadReply)> {
        let reply = self.call(AdminOperation::Load(Load {}))?;
        reply.status.zip(reply.load).ok_or_else(|| self.incomplete_reply())
    }

    /// Asks the HSM to stop; it will, after it has answered.
    pub(crate) fn shut_down(&mut self) -> Result {
        self.call(AdminOperation::Shutdown(Shutdown {})).map(drop)
    }

    /// Waits this long for each answer from now on.
    pub fn set_timeout(&self, timeout: Duration) -> Result {
        let set = self.stream.sock.set_read_timeout(Some(timeout));
        set.map_err(|e| unreachable(&self.hsm, &e))
    }

    pub(crate) fn incomplete_reply(&self) -> Error {
        unreachable(
            &self.hsm,
            &"its reply is incomplete; check that the HSM and this program have the same version",
        )
    }

    pub(crate) fn call(&mut self, operation: AdminOperation) -> Result<AdminReply> {
        let reply =
            self.exchange(&AdminRequest { api_level: API_LEVEL_MAX, operation: Some(operation) })?;
        if reply.error.is_empty() {
            return Ok(reply);
        }
        Err(match refusal_kind(reply.error_kind(), &reply.error) {
            // The HSM closes the connection.
            RefusalKind::Panic => unreachable(&self.hsm, &reply.error),
            kind => Error::Refused(kind, reply.error),
        })
    }

    /// Sends any request, and returns the reply even if it is a refusal.
    pub fn exchange(&mut self, request: &AdminRequest) -> Result<AdminReply> {
        let written = frame::write(&mut self.stream, request, FRAME_BYTES_MAX);
        written.and_then(|()| frame::read(&mut self.stream, RETURN_FRAME_BYTES_MAX)).map_err(|e| {
            match e {
                frame::FrameError::Io(e) if e.kind() == ErrorKind::WouldBlock => unreachable(
                    &self.hsm,
                    &"the request timed out; its process may hang or be stopped",
                ),
                e => unreachable(&self.hsm, &e),
            }
        })
    }
}

fn unreachable(hsm: &HsmDescription, problem: &dyn std::fmt::Display) -> Error {
    Error::Unreachable {
        hsm: hsm.hsm_id.clone(),
        address: hsm
            .location()
            .map_or_else(|| hsm.admin_address().to_string(), ToString::to_string),
        problem: problem.to_string(),
    }
}

fn tls(host_dir: &HostDir, hsm: &HsmDescription) -> Result<Arc<ClientConfig>> {
    let device_file = host_dir.device_certificate(hsm);
    if !device_file.exists() {
        return Err(Error::NotRunning(hsm.hsm_id.clone()));
    }
    let device = certificates::read_certificate(&device_file)?;
    pinned_tls::client(pinned_tls::fingerprint(&device), &host_dir.provisioner())
}
