//! Passes port 2224's requests from a caller on port 2226 to the HSM, as far as the caller's role allows.

use std::io::{self, Read, Write};

use strongroom_kit::callers::CallerRole;
use strongroom_pki::calendar;
use strongroom_provisioner::Error;
use strongroom_provisioner::admin::{AdminClient, RESTORE_TIMEOUT};
use strongroom_wire::admin::{AdminOperation, AdminReply, AdminRequest};
use strongroom_wire::cure::Advice;
use strongroom_wire::frame;
use strongroom_wire::health::{Problem, ProblemKind};
use strongroom_wire::limits::{FRAME_BYTES_MAX, RETURN_FRAME_BYTES_MAX};
use strongroom_wire::refusal::RefusalKind;
use strongroom_wire::supervision::GatewayStatus;
use strongroom_wire::{advice, command};

use crate::authorization::{Peer, follow_owner};
use crate::claim::ClaimedServer;
use crate::health::ServerTask;
use crate::supervisor::ServerSupervisor;
use crate::{gateway, lock};

/// `status` warns this many days before a gateway's certificate expires.
const EXPIRY_WARNING_DAYS: u64 = 90;

/// Relays until either side closes.
pub(crate) fn run(
    server: &ServerSupervisor,
    claimed: &ClaimedServer,
    peer: &Peer,
    caller: &mut (impl Read + Write),
    mut hsm: AdminClient,
) -> io::Result<()> {
    hsm.set_timeout(RESTORE_TIMEOUT).map_err(io::Error::other)?;
    let mut is_in_backup = false;
    while let Ok(request) = frame::read::<AdminRequest>(caller, FRAME_BYTES_MAX) {
        let is_part = matches!(request.operation, Some(AdminOperation::GiveBackupPart(_)));
        let allowed = match request.operation.as_ref().and_then(requirement) {
            // A backup's parts share one record.
            Some((role, Some(action))) if !(is_part && is_in_backup) => {
                peer.authorise(server, role, &action)
            }
            Some((role, _)) => peer.check(server, role).map(drop),
            None => peer.check(server, CallerRole::Viewer).and_then(|it| {
                let message = format!(
                    "the {} may not send this request: no server relays it",
                    it.role.name()
                );
                Err(Error::Refusing(RefusalKind::Forbidden, message))
            }),
        };
        is_in_backup = is_part && allowed.is_ok();
        // The HSM gets what was decoded and checked here, not the caller's bytes.
        let mut reply = match allowed {
            Ok(()) => hsm.exchange(&request).map_err(io::Error::other)?,
            // The HSM is erased. A refusal would be taken for its own, but after a closed connection callers ask another.
            Err(_) if server.claimed().is_none() => break,
            Err(refusal) => AdminReply {
                error: refusal.to_string(),
                error_kind: refusal.refusal_kind().into(),
                ..AdminReply::default()
            },
        };
        if let Some(status) = &mut reply.status {
            follow_owner(server, status);
            status.backups = lock(&server.backups).report_for(status, &server.settings);
            let gateways = gateway::outages(server).into_iter();
            status.gateways = gateways
                .map(|(kind, outage)| GatewayStatus {
                    kind: kind.command().to_owned(),
                    is_up: outage.is_none(),
                })
                .collect();
            status.problems.extend(problems(server, claimed));
        }
        frame::write(caller, &reply, RETURN_FRAME_BYTES_MAX).map_err(io::Error::other)?;
    }
    Ok(())
}

/// The role that an operation needs, and its name in the audit log if it changes anything. `None` if only the supervisor
/// itself may ask for it.
fn requirement(operation: &AdminOperation) -> Option<(CallerRole, Option<String>)> {
    use AdminOperation as Op;
    use CallerRole::{Operator, Owner, Viewer};
    let (role, action, target) = match operation {
        Op::Status(_) | Op::Load(_) | Op::CatchUp(_) => return Some((Viewer, None)),
        // These are for an HSM without a cluster.
        Op::DomainKey(_) | Op::GiveShare(_) => return Some((Operator, None)),
        Op::ClusterCsr(_)
        | Op::DeviceInfo(_)
        | Op::Join(_)
        | Op::ListAccess(_)
        | Op::RecoveryStatement(_) => {
            return Some((Owner, None));
        }
        Op::GiveBackupPart(part) if part.restore => return Some((Owner, None)),
        Op::GiveBackupPart(part) if part.search.as_ref().is_some_and(|it| it.is_rescue) => {
            (Owner, "prepare-rescue", "")
        }
        Op::GiveBackupPart(_) => (Operator, "check-backup", ""),
        Op::RemoveHsm(it) => (if it.force { Owner } else { Operator }, "remove-hsm", &*it.hsm_id),
        Op::Leave(it) => (Operator, "leave", &*it.hsm_id),
        Op::PrepareLeave(it) => (Operator, "prepare-leave", &*it.hsm_id),
        Op::UpdateAddress(it) => (Operator, "update-address", &*it.hsm_id),
        Op::TransferLeadership(_) => (Operator, "transfer-leadership", ""),
        Op::RaiseLevel(_) => (Operator, "raise-level", ""),
        Op::Initialize(_) => (Owner, "sign-cluster-key", ""),
        Op::Activate(_) => (Owner, "activate", ""),
        Op::AddHsm(_) => (Owner, "add-hsm", ""),
        Op::Zeroise(it) => (Owner, "zeroise", &*it.hsm_id),
        Op::Recover(_) => (Owner, "recover", ""),
        Op::ConfirmClock(_) => (Owner, "confirm-clock", ""),
        Op::UnlockAdmin(it) => (Owner, "unlock-admin", it.admin.as_ref().map_or("", |it| &it.name)),
        Op::ResetAdminPassword(it) => (Owner, "reset-admin-password", &*it.name),
        Op::ReplaceAdminKey(it) => (Owner, "replace-signing-key", &*it.name),
        Op::ResetGatewayUser(it) => (Owner, "reset-gateway-user", &*it.name),
        Op::SetOwnership(it) => (Owner, &*it.action, ""),
        Op::OwnAuditLog(_)
        | Op::OpenGatewayPassword(_)
        | Op::RecordCaller(_)
        | Op::DueIssuers(_)
        | Op::FetchedIssuerKeys(_)
        | Op::ManagementLog(_)
        | Op::MakeBackup(_)
        | Op::NextBackupPart(_)
        | Op::Reseal(_)
        | Op::SetQuota(_)
        | Op::Shutdown(_) => return None,
    };
    Some((role, Some(format!("{action} {target}").trim_end().to_owned())))
}

/// The server's own problems, which `status`, `doctor` and the console show with its HSM's.
fn problems(server: &ServerSupervisor, claimed: &ClaimedServer) -> Vec<Problem> {
    let failure = |task: ServerTask| {
        let health = lock(&server.health);
        // A child that has crashed and runs again is no outage.
        let kind = health.failure(task).map_or(ProblemKind::HsmPanic, |_| task.problem_kind());
        Some((kind, health.problem(task)?))
    };
    let mut found: Vec<_> = ServerTask::ALL.into_iter().filter_map(failure).collect();
    // These are warnings too: an older console would take an outage for one of the HSM.
    for outage in gateway::outages(server).into_iter().filter_map(|(_, outage)| outage) {
        if found.iter().all(|(_, message)| *message != outage) {
            found.push((ProblemKind::GatewayDown, outage));
        }
    }
    found.extend(gateway::limit_messages(server).map(|it| (ProblemKind::LimitNear, it)));
    // These quote the server's child processes, which print only text.
    let mut found: Vec<_> =
        found.iter().map(|(kind, it)| (*kind, Advice::from_released(it))).collect();
    found.extend(lock(&server.backups).problems(&server.settings));
    let soon = calendar::now() + EXPIRY_WARNING_DAYS * calendar::DAY_SECONDS;
    if let Some(expires) = gateway::certificate_expiry(server).filter(|expires| *expires < soon) {
        let time = calendar::extended_time(expires);
        let message = advice![
            format!("its KMS gateway's certificate is valid until {time}: run "),
            command!("renew")
        ];
        found.push((ProblemKind::CertificateExpiring, message));
    }
    let name = &claimed.claim().name;
    found
        .into_iter()
        .map(|(kind, message)| Problem::new(kind, advice![format!("the server {name}: "), message]))
        .collect()
}

#[cfg(test)]
mod tests {
    use strongroom_wire::admin::{AddHsm, RemoveHsm};
    use strongroom_wire::backup::GiveBackupPart;
    use strongroom_wire::supervision::{OpenGatewayPassword, OwnAuditLog};

    use super::*;

    fn required_role(operation: &AdminOperation) -> Option<CallerRole> {
        requirement(operation).map(|(role, _)| role)
    }

    #[test]
    fn operator_can_neither_reach_keys_nor_see_their_uses() {
        let remove = |force| AdminOperation::RemoveHsm(RemoveHsm { force, ..RemoveHsm::default() });
        let restore = GiveBackupPart { restore: true, ..GiveBackupPart::default() };
        for (operation, role) in [
            (remove(false), Some(CallerRole::Operator)),
            (remove(true), Some(CallerRole::Owner)),
            (AdminOperation::AddHsm(AddHsm::default()), Some(CallerRole::Owner)),
            (AdminOperation::GiveBackupPart(restore), Some(CallerRole::Owner)),
            (AdminOperation::OwnAuditLog(OwnAuditLog::default()), None),
            (AdminOperation::OpenGatewayPassword(OpenGatewayPassword::default()), None),
        ] {
            assert_eq!(required_role(&operation), role);
        }
    }
}
