//! Passes port 2224's requests from a caller on port 2226 to the HSM, as far as the caller's role allows.

use std::io::{self, Read, Write};

use strongroom_pki::calendar;
use strongroom_provisioner::admin::{AdminClient, RESTORE_TIMEOUT};
use strongroom_provisioner::kit::certificates::CallerRole;
use strongroom_wire::admin::{AdminOperation, AdminReply, AdminRequest};
use strongroom_wire::frame;
use strongroom_wire::health::{Problem, ProblemKind};
use strongroom_wire::limits::FRAME_BYTES_MAX;
use strongroom_wire::supervision::GatewayStatus;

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
    role: CallerRole,
    caller: &mut (impl Read + Write),
    mut hsm: AdminClient,
) -> io::Result<()> {
    hsm.set_timeout(RESTORE_TIMEOUT).map_err(io::Error::other)?;
    while let Ok(request) = frame::read::<AdminRequest>(caller, FRAME_BYTES_MAX) {
        // The HSM gets what was decoded and checked here, not the caller's bytes.
        let mut reply = match request.operation.as_ref().and_then(required_role) {
            Some(required) if required <= role => {
                hsm.exchange(&request).map_err(io::Error::other)?
            }
            required => AdminReply { error: refusal(role, required), ..AdminReply::default() },
        };
        if let Some(status) = &mut reply.status {
            // So that a change counts as exposed as soon as it is acknowledged.
            lock(&server.backups).observe(status, &server.settings);
            status.backups = lock(&server.backups).report(&server.settings);
            let gateways = gateway::outages(server).into_iter();
            status.gateways = gateways
                .map(|(kind, outage)| GatewayStatus {
                    kind: kind.command().to_owned(),
                    is_up: outage.is_none(),
                })
                .collect();
            status.problems.extend(problems(server, claimed));
        }
        frame::write(caller, &reply, FRAME_BYTES_MAX).map_err(io::Error::other)?;
    }
    Ok(())
}

/// The least role that may ask for an operation; `None` if only the supervisor itself may.
fn required_role(operation: &AdminOperation) -> Option<CallerRole> {
    use AdminOperation as Op;
    match operation {
        Op::Status(_) | Op::Load(_) => Some(CallerRole::Viewer),
        Op::RemoveHsm(remove) if !remove.force => Some(CallerRole::Operator),
        Op::GiveBackupPart(part) if !part.restore => Some(CallerRole::Operator),
        Op::Leave(_)
        | Op::PrepareLeave(_)
        | Op::UpdateAddress(_)
        | Op::TransferLeadership(_)
        | Op::RaiseLevel(_)
        | Op::DomainKey(_)
        | Op::GiveShare(_) => Some(CallerRole::Operator),
        Op::ClusterCsr(_)
        | Op::Initialize(_)
        | Op::Activate(_)
        | Op::DeviceInfo(_)
        | Op::Join(_)
        | Op::AddHsm(_)
        | Op::RemoveHsm(_)
        | Op::Zeroise(_)
        | Op::RecoveryStatement(_)
        | Op::Recover(_)
        | Op::ConfirmClock(_)
        | Op::UnlockAdmin(_)
        | Op::GiveBackupPart(_) => Some(CallerRole::Owner),
        Op::OwnAuditLog(_)
        | Op::OpenGatewayPassword(_)
        | Op::ManagementLog(_)
        | Op::MakeBackup(_)
        | Op::NextBackupPart(_)
        | Op::SetQuota(_)
        | Op::Shutdown(_) => None,
    }
}

/// Why a caller may not do something that needs this role.
pub(crate) fn refusal(role: CallerRole, required: Option<CallerRole>) -> String {
    let cure = match required {
        Some(CallerRole::Owner) => "it needs the recovery kit",
        Some(_) => "it needs operator.key",
        None => "no server relays it",
    };
    format!("the {} may not send this request: {cure}", role.name())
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
    found.extend(lock(&server.backups).problems(&server.settings));
    let soon = calendar::now() + EXPIRY_WARNING_DAYS * calendar::DAY_SECONDS;
    if let Some(expires) = gateway::certificate_expiry(server).filter(|expires| *expires < soon) {
        let time = calendar::extended_time(expires);
        let message =
            format!("its KMS gateway's certificate is valid until {time}: run `strongroom renew`");
        found.push((ProblemKind::CertificateExpiring, message));
    }
    let name = &claimed.claim().name;
    found
        .into_iter()
        .map(|(kind, message)| Problem::new(kind, format!("the server {name}: {message}")))
        .collect()
}

#[cfg(test)]
mod tests {
    use strongroom_wire::admin::{AddHsm, RemoveHsm};
    use strongroom_wire::backup::GiveBackupPart;
    use strongroom_wire::supervision::{OpenGatewayPassword, OwnAuditLog};

    use super::*;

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
