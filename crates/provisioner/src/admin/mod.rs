//! The client of port 2224: how a region's provisioner asks an HSM.
//!
//! Both ends are pinned: the HSM shows the device certificate that it put into its folder, and the
//! provisioner proves the key that the HSM was started with.

use std::io::ErrorKind;
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use strongroom_control::ClusterQuota;
use strongroom_wire::admin::{
    AddHsm, AddHsmReply, AdminOperation, AdminReply, AdminRequest, ConfirmClock, DeviceInfo,
    Initialize, Join, Leave, Load, LoadReply, ManagementLog, ManagementLogReply, RaiseLevel,
    Recover, RecoverySignature, RecoveryStatement, RecoveryStatementReply, RemovalReply, RemoveHsm,
    SetQuota, Shutdown, SignedDevice, Status, StatusReply, UnlockAdmin, UpdateAddress, Zeroise,
};
use strongroom_wire::limits::FRAME_BYTES_MAX;
use strongroom_wire::message::ClusterCsr;
use strongroom_wire::{API_LEVEL_MAX, frame};

use crate::error::Error;
use crate::region::{HsmDescription, Region};
use crate::{owner, pinned};

/// The connect time-out.
const PATIENCE: Duration = Duration::from_secs(10);
/// The connect time-out for another machine. TCP repeats a lost first packet after a second.
const PATIENCE_AFAR: Duration = Duration::from_secs(3);
/// The answer time-out. Adding or removing a member needs consensus and new secrets.
const ANSWER_PATIENCE: Duration = Duration::from_secs(60);

/// A connection to one HSM's port 2224.
pub(crate) struct Administration {
    stream: StreamOwned<ClientConnection, TcpStream>,
    hsm: HsmDescription,
}

impl Administration {
    /// Connects, and verifies the HSM.
    ///
    /// # Errors
    /// [`Error::NotRunning`] if nothing listens; [`Error::Unreachable`] if the listener does not answer or is not this
    /// HSM; [`Error::File`] if the region's own files do not read.
    pub(crate) fn connect(region: &Region, hsm: &HsmDescription) -> Result<Self, Error> {
        let tls = tls(region, hsm)?;
        let unreachable = |e: &dyn std::fmt::Display| unreachable(hsm, e);
        let patience = if hsm.host.is_some() { PATIENCE_AFAR } else { PATIENCE };
        let stream = TcpStream::connect_timeout(&hsm.administration(), patience)
            .and_then(|stream| {
                stream.set_read_timeout(Some(ANSWER_PATIENCE))?;
                stream.set_write_timeout(Some(PATIENCE))?;
                stream.set_nodelay(true)?;
                Ok(stream)
            })
            .map_err(|e| match e.kind() {
                ErrorKind::ConnectionRefused => Error::NotRunning(hsm.hsm_id.clone()),
                _ => unreachable(&e),
            })?;
        let name = ServerName::IpAddress(hsm.address.into());
        let connection = ClientConnection::new(tls, name).map_err(|e| unreachable(&e))?;
        let mut administration =
            Self { stream: StreamOwned::new(connection, stream), hsm: hsm.clone() };
        let status = administration.status()?;
        if status.hsm_id != hsm.hsm_id {
            return Err(unreachable(&format!("{} answers there", status.hsm_id)));
        }
        Ok(administration)
    }

    /// The HSM's status.
    ///
    /// # Errors
    /// If it does not answer.
    pub(crate) fn status(&mut self) -> Result<StatusReply, Error> {
        self.look(false)
    }

    /// The HSM's status. `digest` adds a hash of its state, which takes a while.
    ///
    /// # Errors
    /// If it does not answer.
    pub(crate) fn look(&mut self, digest: bool) -> Result<StatusReply, Error> {
        let reply = self.ask(AdminOperation::Status(Status { digest }))?;
        reply.status.ok_or_else(|| self.says_nothing())
    }

    /// The cluster's certificate signing request, PEM.
    ///
    /// # Errors
    /// If the cluster is initialised, or the HSM does not answer.
    pub(crate) fn cluster_request(&mut self) -> Result<String, Error> {
        Ok(self.ask(AdminOperation::ClusterCsr(ClusterCsr {}))?.cluster_csr)
    }

    /// Gives the HSM its owner's certificates, PEM.
    ///
    /// # Errors
    /// The check that they failed.
    pub(crate) fn initialize(
        &mut self,
        signed_certificate: String,
        trust_anchor: String,
    ) -> Result<(), Error> {
        self.ask(AdminOperation::Initialize(Initialize { signed_certificate, trust_anchor }))?;
        Ok(())
    }

    /// The HSM's identity, signed by its device key.
    ///
    /// # Errors
    /// If it does not answer.
    pub(crate) fn device(&mut self) -> Result<SignedDevice, Error> {
        let reply = self.ask(AdminOperation::DeviceInfo(DeviceInfo {}))?;
        reply.device.ok_or_else(|| self.says_nothing())
    }

    /// Tells a waiting HSM whose welcome to accept.
    ///
    /// # Errors
    /// If it has a cluster already, or does not answer.
    pub(crate) fn join(
        &mut self,
        cluster_id: &str,
        welcomers: Vec<Vec<u8>>,
        trust_anchor: String,
    ) -> Result<(), Error> {
        let cluster_id = cluster_id.to_owned();
        self.ask(AdminOperation::Join(Join { cluster_id, welcomers, trust_anchor }))?;
        Ok(())
    }

    /// Asks a member to admit an HSM.
    ///
    /// # Errors
    /// If the cluster refuses, or the member does not answer.
    pub(crate) fn add(
        &mut self,
        device: SignedDevice,
        endorsement: Vec<Vec<u8>>,
    ) -> Result<AddHsmReply, Error> {
        let add = AddHsm { device: Some(device), endorsement };
        let reply = self.ask(AdminOperation::AddHsm(add))?;
        reply.added.ok_or_else(|| self.says_nothing())
    }

    /// Asks a member to remove another one.
    ///
    /// # Errors
    /// If the cluster refuses, or the member does not answer.
    pub(crate) fn remove(&mut self, hsm_id: &str, force: bool) -> Result<RemovalReply, Error> {
        let remove = RemoveHsm { hsm_id: hsm_id.to_owned(), force, receipt: Vec::new() };
        let reply = self.ask(AdminOperation::RemoveHsm(remove))?;
        reply.removed.ok_or_else(|| self.says_nothing())
    }

    /// Tells the HSM to leave its cluster.
    ///
    /// # Errors
    /// If it refuses, or does not answer.
    pub(crate) fn leave(&mut self) -> Result<RemovalReply, Error> {
        let leave = Leave { hsm_id: self.hsm.hsm_id.clone() };
        let reply = self.ask(AdminOperation::Leave(leave))?;
        reply.removed.ok_or_else(|| self.says_nothing())
    }

    /// Tells the HSM to destroy its secrets. There is no reply: its `record` confirms it.
    ///
    /// # Errors
    /// If it refuses, or there is no record of it.
    pub(crate) fn zeroise(&mut self, record: &Path) -> Result<(), Error> {
        let zeroise = Zeroise { hsm_id: self.hsm.hsm_id.clone() };
        match self.ask(AdminOperation::Zeroise(zeroise)) {
            Err(Error::Unreachable { .. }) if record.exists() => Ok(()),
            Ok(_) => Err(self.says_nothing()),
            Err(e) => Err(e),
        }
    }

    /// Tells a member where another one listens now.
    ///
    /// # Errors
    /// If it knows no such member, or does not answer.
    pub(crate) fn update_address(&mut self, hsm: &HsmDescription) -> Result<(), Error> {
        self.ask(AdminOperation::UpdateAddress(UpdateAddress {
            hsm_id: hsm.hsm_id.clone(),
            address: hsm.address.to_string(),
            port_offset: hsm.port_offset.into(),
        }))?;
        Ok(())
    }

    /// Raises the log's level to the highest that all HSMs have reported.
    ///
    /// # Errors
    /// If the cluster has no majority, or the HSM does not answer.
    pub(crate) fn raise_level(&mut self) -> Result<(), Error> {
        self.ask(AdminOperation::RaiseLevel(RaiseLevel {}))?;
        Ok(())
    }

    /// Releases the scheduled destructions that wait for time that the clock has skipped.
    ///
    /// # Errors
    /// If the cluster has no majority, or the HSM does not answer.
    pub(crate) fn confirm_clock(&mut self) -> Result<(), Error> {
        self.ask(AdminOperation::ConfirmClock(ConfirmClock {})).map(drop)
    }

    /// Unlocks an admin.
    ///
    /// # Errors
    /// If the signature or the join policy does not allow it, or the HSM does not answer.
    pub(crate) fn unlock_admin(&mut self, request: UnlockAdmin) -> Result<(), Error> {
        self.ask(AdminOperation::UnlockAdmin(request)).map(drop)
    }

    /// Sets the cluster's capacity, which depends on its HSM type.
    ///
    /// # Errors
    /// If the cluster has no majority, or the HSM does not answer.
    pub(crate) fn set_quota(&mut self, quota: ClusterQuota) -> Result<(), Error> {
        let ClusterQuota { keys, asymmetric_keys, users } = quota;
        self.ask(AdminOperation::SetQuota(SetQuota { keys, asymmetric_keys, users }))?;
        Ok(())
    }

    /// The statement to sign for a recovery with these HSMs, and its explanation.
    ///
    /// # Errors
    /// If there is nothing to recover, or the HSM does not answer.
    pub(crate) fn recovery_statement(
        &mut self,
        survivors: Vec<String>,
    ) -> Result<RecoveryStatementReply, Error> {
        let reply = self.ask(AdminOperation::RecoveryStatement(RecoveryStatement { survivors }))?;
        reply.recovery.ok_or_else(|| self.says_nothing())
    }

    /// Goes on without the majority.
    ///
    /// # Errors
    /// If the signatures are not enough, or the HSM does not answer.
    pub(crate) fn recover(
        &mut self,
        statement: Vec<u8>,
        signatures: Vec<RecoverySignature>,
    ) -> Result<(), Error> {
        self.ask(AdminOperation::Recover(Recover { statement, signatures }))?;
        Ok(())
    }

    /// The management part of its audit log, from a record on.
    ///
    /// # Errors
    /// If it is not a member, or does not answer.
    pub(crate) fn management_log(&mut self, from: u64) -> Result<ManagementLogReply, Error> {
        let reply = self.ask(AdminOperation::ManagementLog(ManagementLog { from }))?;
        reply.management_log.ok_or_else(|| self.says_nothing())
    }

    /// The HSM's status and load.
    ///
    /// # Errors
    /// If it serves no clients, or does not answer.
    pub(crate) fn load(&mut self) -> Result<(StatusReply, LoadReply), Error> {
        let reply = self.ask(AdminOperation::Load(Load {}))?;
        reply.status.zip(reply.load).ok_or_else(|| self.says_nothing())
    }

    /// Asks the HSM to stop; it will, after it has answered.
    ///
    /// # Errors
    /// If it does not answer.
    pub(crate) fn shut_down(&mut self) -> Result<(), Error> {
        self.ask(AdminOperation::Shutdown(Shutdown {}))?;
        Ok(())
    }

    /// Waits this long for each answer from now on.
    ///
    /// # Errors
    /// If the system refuses.
    pub(crate) fn be_patient(&self, patience: Duration) -> Result<(), Error> {
        let set = self.stream.sock.set_read_timeout(Some(patience));
        set.map_err(|e| unreachable(&self.hsm, &e))
    }

    pub(crate) fn says_nothing(&self) -> Error {
        unreachable(&self.hsm, &"its answer says nothing")
    }

    pub(crate) fn ask(&mut self, operation: AdminOperation) -> Result<AdminReply, Error> {
        let request = AdminRequest { api_level: API_LEVEL_MAX, operation: Some(operation) };
        frame::write(&mut self.stream, &request, FRAME_BYTES_MAX)
            .map_err(|e| unreachable(&self.hsm, &e))?;
        let reply: AdminReply = frame::read(&mut self.stream, FRAME_BYTES_MAX)
            .map_err(|e| unreachable(&self.hsm, &e))?;
        if reply.error.is_empty() { Ok(reply) } else { Err(Error::Refused(reply.error)) }
    }
}

fn unreachable(hsm: &HsmDescription, problem: &dyn std::fmt::Display) -> Error {
    Error::Unreachable {
        hsm: hsm.hsm_id.clone(),
        address: hsm.administration().to_string(),
        problem: problem.to_string(),
    }
}

fn tls(region: &Region, hsm: &HsmDescription) -> Result<Arc<ClientConfig>, Error> {
    let device_file = region.device_certificate(hsm);
    if !device_file.exists() {
        return Err(Error::NotRunning(hsm.hsm_id.clone()));
    }
    let device = owner::read_certificate(&device_file)?;
    pinned::client(pinned::fingerprint(&device), &region.provisioner())
}
