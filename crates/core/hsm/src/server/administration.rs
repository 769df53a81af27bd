//! Port 2224: answers the provisioner that started this HSM.
//!
//! The connection has proved the provisioner's key; nothing here acts for anybody else.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use strongroom_vault::level::HAS_RUNNING_TIME;
use strongroom_vault::{Command, Quota, Replicator};
use strongroom_wire::admin::{
    AdminOperation, AdminReply, AdminRequest, Initialize, SetQuota, UpdateAddress,
};
use strongroom_wire::frame::FrameError;
use strongroom_wire::limits::{FRAME_BYTES_MAX, RETURN_FRAME_BYTES_MAX};
use strongroom_wire::refusal::RefusalKind;
use strongroom_wire::write_buffer::WriteBuffer;
use strongroom_wire::{API_LEVEL_MAX, API_LEVEL_MIN, PORT_PEERS};

use crate::Error;
use crate::backup::{self, BackupKeys, BackupReceiver, BackupWriter};
use crate::certificates::check_owner;
use crate::cluster::joining::admit;
use crate::cluster::{recovery, removal};
use crate::hsm::invitation::Invitation;
use crate::hsm::{Hsm, Member, MembershipState};
use crate::net::request_loop::{MALFORMED_REQUEST, RequestHandler};
use crate::server::refusal::{AdminRefusal, AdminResult, require_level};
use crate::server::status::status;
use crate::server::{health, owner_requests, reports, supervision, unlock};
use crate::service::propose;

/// One connection's service.
pub(crate) struct AdminService {
    hsm: Arc<Hsm>,
    backup_keys: Arc<BackupKeys>,
    /// The outgoing backup.
    writer: Option<BackupWriter>,
    /// The incoming backup.
    receiver: Option<BackupReceiver>,
}

impl AdminService {
    pub(crate) fn new(hsm: Arc<Hsm>, backup_keys: Arc<BackupKeys>) -> Self {
        Self { hsm, backup_keys, writer: None, receiver: None }
    }

    /// Runs a request. The caller adds the HSM's status to the reply.
    fn answer(&mut self, request: AdminRequest) -> AdminResult<AdminReply> {
        check_level(&request)?;
        let operation = request.operation.ok_or_else(|| {
            AdminRefusal::invalid(
                "unknown administration request; check that the HSM and provisioner versions match",
            )
        })?;
        let (hsm, keys) = (&self.hsm, &*self.backup_keys);
        let member = || member(hsm);
        let mut reply = AdminReply::default();
        match operation {
            AdminOperation::Status(_) => {}
            AdminOperation::ClusterCsr(_) => {
                reply.cluster_csr = service(&*member()?)?.ownership.request()?.pem
            }
            AdminOperation::Initialize(given) => initialise(&*member()?, &given)?,
            AdminOperation::Shutdown(_) => {
                tracing::info!("stopping at the provisioner's request");
                // The accept loop lets this reply leave before it closes the connection.
                hsm.stop.request();
            }
            AdminOperation::DeviceInfo(_) => {
                let device = hsm
                    .device
                    .as_ref()
                    .ok_or_else(|| AdminRefusal::invalid("a local HSM cannot join a cluster"))?;
                reply.device = Some(device.statement()?);
            }
            AdminOperation::Join(join) => {
                hsm.invite(Invitation::new(&join).map_err(AdminRefusal::invalid)?)
                    .map_err(AdminRefusal::invalid)?;
                tracing::info!(
                    cluster = join.cluster_id,
                    "waiting for a cluster member to admit this HSM"
                );
            }
            AdminOperation::AddHsm(request) => {
                if hsm.is_supervised() {
                    // Or an HSM that lags could check the endorsement against a former customerCA.
                    member()?.node.read_barrier()?;
                }
                reply.added = Some(admit(hsm, &*member()?, &request)?)
            }
            AdminOperation::UpdateAddress(moved) => update_address(hsm, &*member()?, &moved)?,
            AdminOperation::SetQuota(SetQuota { keys, asymmetric_keys, users }) => {
                let quota = Quota { keys, asymmetric_keys, users };
                propose(&*member()?.node, Command::SetQuota { quota })?;
            }
            AdminOperation::TransferLeadership(_) => transfer_leadership(&*member()?)?,
            AdminOperation::RaiseLevel(_) => raise_level(&*member()?)?,
            AdminOperation::ConfirmClock(_) => {
                let node = &*member()?.node;
                require_level(&node.state().read(), HAS_RUNNING_TIME)?;
                propose(node, Command::ConfirmClock)?;
            }
            AdminOperation::UnlockAdmin(request) => unlock::unlock_admin(&*member()?, &request)?,
            AdminOperation::SetOwnership(request) => {
                owner_requests::set_ownership(hsm, &*member()?, request)?
            }
            AdminOperation::ResetAdminPassword(request) => {
                let member = member()?;
                owner_requests::reset_admin_password(hsm, (&member, service(&member)?), &request)?
            }
            AdminOperation::ReplaceAdminKey(request) => {
                let member = member()?;
                unlock::replace_admin_key(hsm, (&member, service(&member)?), request)?
            }
            AdminOperation::ResetGatewayUser(request) => {
                let member = member()?;
                owner_requests::reset_gateway_user(hsm, (&member, service(&member)?), &request)?
            }
            AdminOperation::Reseal(request) => supervision::reseal(hsm, request)?,
            AdminOperation::ListAccess(_) => {
                reply.access = Some(owner_requests::list_access(hsm, &*member()?)?)
            }
            // Any other provisioner could log in as every bound user with a key of its own.
            AdminOperation::DueIssuers(_) => {
                supervision::check_supervised(hsm)?;
                reply.due_issuers = service(&*member()?)?.engine.start_due_fetches();
            }
            AdminOperation::FetchedIssuerKeys(fetched) => {
                supervision::check_supervised(hsm)?;
                service(&*member()?)?.engine.finish_issuer_fetch(fetched);
            }
            AdminOperation::CatchUp(_) => owner_requests::catch_up(&*member()?)?,
            AdminOperation::RecordCaller(request) => {
                owner_requests::record_caller(hsm, &*member()?, &request)?
            }
            AdminOperation::Activate(request) => {
                let member = member()?;
                supervision::activate(hsm, (&member, service(&member)?), &request)?
            }
            AdminOperation::OwnAuditLog(request) => {
                reply.audit =
                    Some(supervision::own_audit_log(hsm, service(&*member()?)?, &request)?)
            }
            AdminOperation::OpenGatewayPassword(request) => {
                reply.gateway_password = supervision::open_gateway_password(hsm, &request)?
            }
            AdminOperation::RemoveHsm(request) => {
                reply.removed =
                    Some(removal::remove(hsm, &*member()?, &request).map_err(removal_refused)?)
            }
            AdminOperation::Leave(request) => {
                check_addressee(hsm, &request.hsm_id)?;
                reply.removed =
                    Some(removal::leave_by_itself(hsm, &*member()?).map_err(removal_refused)?);
            }
            AdminOperation::PrepareLeave(request) => {
                check_addressee(hsm, &request.hsm_id)?;
                removal::prepare(hsm, &*member()?).map_err(removal_refused)?;
            }
            AdminOperation::Zeroise(request) => {
                check_addressee(hsm, &request.hsm_id)?;
                if request.unless_last {
                    removal::check_zeroisation(hsm).map_err(removal_refused)?;
                }
                // There is no reply. The closed connection and the record in the folder confirm it.
                hsm.zeroiser().zeroise("its provisioner says so")
            }
            AdminOperation::RecoveryStatement(request) => {
                reply.recovery = Some(
                    recovery::prepare(hsm, &*member()?, &request).map_err(AdminRefusal::other)?,
                )
            }
            AdminOperation::Recover(request) => {
                recovery::recover(hsm, member()?, &request).map_err(AdminRefusal::other)?
            }
            AdminOperation::ManagementLog(request) => {
                reply.management_log = Some(reports::management_log(&*member()?, request.from)?)
            }
            AdminOperation::Load(_) => reply.load = Some(reports::load(&*member()?)?),
            AdminOperation::MakeBackup(request) => {
                let (writer, part) = BackupWriter::begin(hsm, keys, &*member()?, &request)?;
                self.writer = Some(writer);
                reply.backup = Some(part);
            }
            AdminOperation::NextBackupPart(_) => {
                // The last part ends the backup, and so does an error.
                let mut writer = self.writer.take().ok_or_else(|| {
                    AdminRefusal::invalid(
                        "no backup is in progress on this connection; send MakeBackup first",
                    )
                })?;
                let part = writer.next()?;
                self.writer = (!part.last).then_some(writer);
                reply.backup = Some(part);
            }
            AdminOperation::GiveBackupPart(part) => {
                reply.contents = backup::receive_part(hsm, keys, &mut self.receiver, part)?
            }
            AdminOperation::DomainKey(_) => reply.shares = Some(keys.shares().describe()?),
            AdminOperation::GiveShare(share) => {
                let mut shares = keys.shares();
                shares.take(&share.sealed)?;
                reply.shares = Some(shares.describe()?);
            }
        }
        Ok(reply)
    }
}

impl RequestHandler for AdminService {
    type Request = AdminRequest;
    type Reply = AdminReply;

    fn frame_bytes_max(&self) -> usize {
        // The caller has proved the provisioner's key, and may bring backups.
        FRAME_BYTES_MAX
    }

    fn encode(reply: AdminReply, outgoing: &mut WriteBuffer) -> Result<(), FrameError> {
        outgoing.push(&reply, RETURN_FRAME_BYTES_MAX)
    }

    fn idle_timeout(&self) -> Option<Duration> {
        // The caller has proved the provisioner's key.
        None
    }

    fn handle(&mut self, request: AdminRequest) -> AdminReply {
        let digest =
            matches!(&request.operation, Some(AdminOperation::Status(request)) if request.digest);
        let reply = self.answer(request).unwrap_or_else(|error| {
            tracing::warn!("administration: {error}");
            error.into()
        });
        let mut status = status(&self.hsm, digest);
        status.problems.extend(health::last_panic(&status.hsm_id));
        AdminReply { status: Some(status), ..reply }
    }

    fn panicked(&self, _sequence: u64, error: String) -> Option<AdminReply> {
        Some(AdminRefusal::new(RefusalKind::Panic, error).into())
    }

    fn malformed(&self) -> AdminReply {
        AdminRefusal::invalid(MALFORMED_REQUEST).into()
    }
}

fn check_level(request: &AdminRequest) -> AdminResult {
    if (API_LEVEL_MIN..=API_LEVEL_MAX).contains(&request.api_level) {
        return Ok(());
    }
    Err(AdminRefusal::invalid(format!(
        "unsupported API level {}: this HSM supports {API_LEVEL_MIN} to {API_LEVEL_MAX}; upgrade the older side",
        request.api_level
    )))
}

/// The cluster keeps a member, or this HSM its secrets, because keys could be lost.
fn removal_refused(reason: String) -> AdminRefusal {
    AdminRefusal::new(RefusalKind::Prohibited, reason)
}

/// A request that destroys secrets must name this HSM.
fn check_addressee(hsm: &Hsm, hsm_id: &str) -> AdminResult {
    let own = &hsm.secrets.hsm_id;
    if hsm_id == own {
        Ok(())
    } else {
        Err(AdminRefusal::invalid(format!(
            "the request is for {hsm_id}, but this HSM is {own}; check the address"
        )))
    }
}

fn member(hsm: &Hsm) -> AdminResult<Arc<Member>> {
    match hsm.membership_state() {
        MembershipState::Member(member) => Ok(member),
        MembershipState::Waiting(_) => Err(AdminRefusal::new(
            RefusalKind::NotMember,
            "this HSM is not a member of a cluster yet",
        )),
        MembershipState::Retired(why) => Err(AdminRefusal::new(RefusalKind::NotMember, why)),
    }
}

/// The member's client service, which the owner's certificates are for.
fn service(member: &Member) -> Result<&crate::hsm::ClientComponents, Error> {
    let witness = || {
        Error::Configuration(
            "this HSM is a witness and has no keys; send the request to another HSM".to_owned(),
        )
    };
    member.service.as_ref().ok_or_else(witness)
}

/// Checks the owner's certificates and commits them, so that every HSM shows them to its clients.
fn initialise(member: &Member, given: &Initialize) -> Result<(), Error> {
    let ownership = &service(member)?.ownership;
    let cluster_id = {
        let state = member.node.state().read();
        if state.trust_anchor().is_some() && state.certified_generation() < state.generation() {
            drop(state);
            // The owner is known: the certificate is for the key that follows a removal or a restore.
            return ownership.install(&given.signed_certificate);
        }
        if state.cluster_certificate().is_some() {
            drop(state);
            return ownership.extend(&given.signed_certificate);
        }
        state.cluster_id().to_owned()
    };
    let owner = check_owner(
        &ownership.newest_key()?.public_key(),
        &cluster_id,
        &given.signed_certificate,
        &given.trust_anchor,
        SystemTime::now(),
    )?;
    propose(&*member.node, owner.into_command())?;
    tracing::info!(cluster = cluster_id, "cluster initialised: clients can connect now");
    Ok(())
}

/// Another member has moved. Call it at its new address at once, so that the cluster can commit the move.
fn update_address(hsm: &Hsm, member: &Member, moved: &UpdateAddress) -> AdminResult {
    let transport = hsm.transport.as_ref().ok_or_else(|| {
        AdminRefusal::invalid("this is a local HSM, which cannot contact other HSMs")
    })?;
    let address = moved
        .address
        .parse()
        .map_err(|_| AdminRefusal::invalid(format!("invalid IP address {:?}", moved.address)))?;
    let port = u16::try_from(moved.port_offset).ok().and_then(|n| PORT_PEERS.checked_add(n));
    let port = port.ok_or_else(|| {
        AdminRefusal::invalid("the port offset is too large: a port would exceed 65535")
    })?;
    if hsm.secrets.hsm_id == moved.hsm_id {
        return Err(AdminRefusal::invalid(
            "cannot change this HSM's own address while it runs; restart it at the new address",
        ));
    }
    let status = member.node.status();
    let state = member.node.state().read();
    let device = state
        .members()
        .find(|other| other.hsm_id == moved.hsm_id)
        .map(strongroom_vault::Member::fingerprint)
        .or_else(|| {
            let peers = status.members.iter().map(|other| &other.peer);
            peers.filter(|peer| peer.hsm_id == moved.hsm_id).map(|peer| peer.device_key).next()
        })
        .ok_or_else(|| {
            AdminRefusal::invalid(format!("{} is not a member of the cluster", moved.hsm_id))
        })?;
    transport.moved(device, std::net::SocketAddr::new(address, port));
    Ok(())
}

fn transfer_leadership(member: &Member) -> AdminResult {
    let status = member.node.status();
    if status.leader != Some(status.node) {
        return Err(AdminRefusal::invalid(
            "cannot transfer leadership: this HSM is not the leader",
        ));
    }
    member.node.hand_over().map_err(AdminRefusal::other)
}

/// Raises the log's level to the highest that all HSMs know.
fn raise_level(member: &Member) -> AdminResult {
    let (level, known) = {
        let state = member.node.state().read();
        (state.level(), state.level_known())
    };
    if known <= level {
        return Ok(());
    }
    propose(&*member.node, Command::RaiseLevel { level: known })?;
    tracing::info!(
        "raised the cluster's log to level {known}: HSMs with older software can no longer take part"
    );
    Ok(())
}
