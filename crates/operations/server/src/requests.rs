//! What a server does for a caller whose role is known.

use std::fs::{self, File};
use std::sync::{MutexGuard, TryLockError};
use std::thread;
use std::time::{Duration, Instant};

use strongroom_description::ServerInfo;
use strongroom_kit::callers::CallerRole;
use strongroom_pki::calendar;
use strongroom_protocols::server::{ServerReply, ServerRequest};
use strongroom_provisioner::admin::AdminClient;
use strongroom_provisioner::driver::Driver as _;
use strongroom_provisioner::{Error, Result, bail};
use strongroom_wire::admin::HsmState;
use strongroom_wire::refusal::RefusalKind;

use crate::audit_archive::AuditSchedule;
use crate::authorization::Peer;
use crate::backups::{BackupState, ClusterBackups};
use crate::claim::{ClaimState, ClaimedServer, HsmStart};
use crate::health::{ServerHealth, ServerTask};
use crate::supervisor::ServerSupervisor;
use crate::{Appliance, gateway, hsm_process, lock, recent_log, seal_probe};

/// A viewer must not be able to flood a seal's provider.
const PROBE_PAUSE: Duration = Duration::from_secs(2);

/// What follows the reply on a connection.
pub(crate) enum FollowUp<'a> {
    Close,
    Relay(Box<AdminClient>),
    SendFile(File),
    Restart,
    /// Holds the lock until the caller hangs up.
    Hold(MutexGuard<'a, ()>),
}

/// Runs one request.
pub(crate) fn handle<'a>(
    server: &'a ServerSupervisor,
    claimed: &ClaimedServer,
    peer: &Peer,
    request: ServerRequest,
) -> Result<(ServerReply, FollowUp<'a>)> {
    match requirement(&request) {
        (role, Some(action)) => peer.authorise(server, role, &action)?,
        (role, None) => drop(peer.check(server, role)?),
    }
    if server.is_shutting_down() {
        return Err(Error::Refusing(RefusalKind::Stopping, "it is stopping or restarting".into()));
    }
    let (hsm, backups) = (server.hsm(claimed), ClusterBackups::new(server, claimed));
    let mut follow_up = FollowUp::Close;
    match request {
        ServerRequest::Claim(_)
        | ServerRequest::Attest
        | ServerRequest::ActivateCredential(_)
        | ServerRequest::ClaimAppliance(..) => bail!("it has an owner already"),
        ServerRequest::ReadLog(from) => {
            return Ok((ServerReply::Log(recent_log::read(from)), follow_up));
        }
        ServerRequest::ReadSettings => {
            let settings = server.settings.require_appliance()?.stored_settings()?;
            return Ok((ServerReply::Settings(settings.into()), follow_up));
        }
        ServerRequest::StoreSettings(settings) => {
            server.settings.require_appliance()?.store_settings(&settings)?
        }
        ServerRequest::Describe | ServerRequest::RecordCommand(_) => {}
        ServerRequest::GatewayPin(kind, _) => {
            return Ok((ServerReply::Pin(gateway::pin(server, claimed, kind)?), follow_up));
        }
        ServerRequest::GatewayKey(kind) => {
            return Ok((
                ServerReply::PublicKey(gateway::public_key(server, claimed, kind)?),
                follow_up,
            ));
        }
        ServerRequest::Start { founds } => start(server, claimed, peer, founds)?,
        ServerRequest::Restart => {
            // Otherwise the server would end for good.
            let program = strongroom_hsm::installed_program()?;
            program.metadata().map_err(Error::file(&program))?;
            seal_probe::check_before_stop(server)?;
            server.begin_shutdown();
            follow_up = FollowUp::Restart;
        }
        ServerRequest::LockUpgrade => {
            follow_up = FollowUp::Hold(match server.upgrade_turn.try_lock() {
                Ok(turn) => turn,
                Err(TryLockError::Poisoned(turn)) => turn.into_inner(),
                Err(TryLockError::WouldBlock) => {
                    let message = match server.settings.appliance {
                        None => "another `strongroom upgrade` is running: wait for its end",
                        Some(_) => {
                            "another command is restarting the servers or changing the members, such as `appliance set`: wait for its end"
                        }
                    };
                    return Err(Error::Refusing(RefusalKind::Busy, message.into()));
                }
            });
        }
        ServerRequest::Rename(name) if name == claimed.claim().name => {}
        ServerRequest::Rename(name) => {
            seal_probe::check_before_stop(server)?;
            server.update_claim(|record| record.claim.name = name)?;
            hsm_process::stop(server);
            hsm_process::ensure_running(server, true)?;
        }
        ServerRequest::Erase { force } => {
            let caller = peer.check(server, CallerRole::Operator)?;
            follow_up = erase(server, claimed, force)?;
            tracing::warn!("{} is erased at the request of {caller}", hsm.hsm_id);
        }
        ServerRequest::CheckSeal => {
            crate::check::check_new_seal(&server.settings, claimed.claim())?
        }
        ServerRequest::Report => {
            let mut report = server.driver(&hsm).report()?;
            (report.log_file, report.log_tail) = (String::new(), server.hsm_log.tail());
            return Ok((ServerReply::Report(report), follow_up));
        }
        ServerRequest::Relay => follow_up = FollowUp::Relay(Box::new(server.connect(claimed)?)),
        ServerRequest::ArchiveAudit => AuditSchedule::run_on_request(server, claimed)?,
        ServerRequest::CreateBackup => {
            let stored = server.record(ServerTask::Backup, backups.create())?;
            return Ok((ServerReply::Backups(vec![stored]), follow_up));
        }
        ServerRequest::ListBackups => {
            return Ok((ServerReply::backup_list(backups.list()?), follow_up));
        }
        ServerRequest::ListBackupsBefore(name) => {
            let mut older = backups.list()?;
            older.retain(|stored| stored.name < name);
            return Ok((ServerReply::backup_list(older), follow_up));
        }
        ServerRequest::ListAllBackups(before) => {
            let mut all = backups.list_all_lineages()?;
            all.retain(|stored| before.as_ref().is_none_or(|name| stored.name < *name));
            return Ok((ServerReply::backup_list(all), follow_up));
        }
        ServerRequest::FetchBackup(name) => {
            let (stored, file) = backups.fetch(&name)?;
            return Ok((ServerReply::Backups(vec![stored]), FollowUp::SendFile(file)));
        }
        ServerRequest::RecordDrill => {
            backups.edit_notes(|notes| notes.drill_time = Some(calendar::now()))?
        }
        ServerRequest::DismissBackups(names) => {
            backups.edit_notes(|notes| notes.dismissed.extend(names))?
        }
        ServerRequest::Probe => probe(server, &backups),
        ServerRequest::RefreshBackups => backups.refresh_on_request()?,
        ServerRequest::ListBackupServers => {
            return Ok((ServerReply::Servers(backups.servers_of_all_lineages()?), follow_up));
        }
        ServerRequest::SetGateway(credentials) => gateway::configure(server, claimed, credentials)?,
    }
    let info = ServerInfo {
        fips: claimed.claim().fips,
        device_certificate: fs::read_to_string(server.host_dir.device_certificate(&hsm)).ok(),
        zeroised: fs::read(server.host_dir.zeroised_record(&hsm)).ok(),
        caller: Some(peer.address),
        gateways: gateway::infos(server).collect(),
        unwritable: server.unwritable(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        founds: claimed.claim().founds,
        ..server.settings.appliance.as_ref().map(Appliance::settings_info).unwrap_or_default()
    };
    Ok((ServerReply::Info(info), follow_up))
}

/// The role that a request needs, and its name in the audit log if it changes or reveals anything.
fn requirement(request: &ServerRequest) -> (CallerRole, Option<String>) {
    use CallerRole::{Gateways, Operator, Owner, Viewer};
    let (role, action) = match request {
        ServerRequest::Describe
        | ServerRequest::Report
        | ServerRequest::ReadLog(_)
        | ServerRequest::Relay
        | ServerRequest::Probe
        | ServerRequest::RefreshBackups
        | ServerRequest::ListBackupServers
        | ServerRequest::ListAllBackups(_)
        | ServerRequest::ListBackups
        | ServerRequest::ListBackupsBefore(_) => return (Viewer, None),
        // These are for an HSM that does not run, or has no keys.
        ServerRequest::Start { .. } | ServerRequest::Erase { force: false } => {
            return (Operator, None);
        }
        ServerRequest::Claim(_)
        | ServerRequest::Attest
        | ServerRequest::ActivateCredential(_)
        | ServerRequest::ClaimAppliance(..)
        | ServerRequest::CheckSeal => return (Owner, None),
        ServerRequest::ReadSettings => (Owner, "read-appliance-settings".to_owned()),
        ServerRequest::StoreSettings(it) => (Owner, format!("set-appliance {}", it.backup_to)),
        ServerRequest::Restart => (Operator, "restart".to_owned()),
        ServerRequest::LockUpgrade => (Operator, "upgrade".to_owned()),
        ServerRequest::ArchiveAudit => (Operator, "archive-audit-log".to_owned()),
        ServerRequest::CreateBackup => (Operator, "create-backup".to_owned()),
        ServerRequest::FetchBackup(name) => (Operator, format!("fetch-backup {name}")),
        ServerRequest::GatewayPin(kind, command) => {
            (Gateways, format!("manage-{} {command}", kind.command()))
        }
        ServerRequest::Rename(name) => (Owner, format!("rename {name}")),
        ServerRequest::Erase { force: true } => (Owner, "erase".to_owned()),
        ServerRequest::RecordDrill => (Owner, "drill".to_owned()),
        ServerRequest::DismissBackups(_) => (Owner, "dismiss-backups".to_owned()),
        ServerRequest::SetGateway(it) => (Owner, format!("set-gateway {}", it.info.kind.command())),
        ServerRequest::GatewayKey(_) => return (Owner, None),
        ServerRequest::RecordCommand(command) => (Owner, command.clone()),
    };
    (role, Some(action))
}

/// Runs all probes. Their results are in the next status.
fn probe(server: &ServerSupervisor, backups: &ClusterBackups<'_>) {
    let (asked, mut last) = (Instant::now(), lock(&server.last_requested_probe));
    if *last > Some(asked) {
        return;
    }
    thread::sleep(last.map_or(Duration::ZERO, |it| PROBE_PAUSE.saturating_sub(it.elapsed())));
    *last = Some(Instant::now());
    thread::scope(|scope| {
        for probe in &server.destination_probes {
            // Without a thread, the schedule runs it.
            let _ = thread::Builder::new().spawn_scoped(scope, || lock(probe).run(server, true));
        }
        let _ = thread::Builder::new().spawn_scoped(scope, || {
            // The probe and the schedule report a failure.
            let _ = backups.refresh_on_request();
            backups
                .replace_newest_if_damaged()
                .or_else(|error| server.record(ServerTask::Backup, Err(error)))
        });
        let mut seal = lock(&server.seal_probe);
        if server.settings.seal_probe_interval.is_some() || seal.has_failed() {
            let _ = seal.run(server);
        }
    });
}

fn start(server: &ServerSupervisor, claimed: &ClaimedServer, peer: &Peer, founds: bool) -> Result {
    if claimed.record.start == HsmStart::NotYet {
        peer.check(server, CallerRole::Owner)?;
        server.update_claim(|record| {
            record.start = if founds { HsmStart::Founding } else { HsmStart::Joining }
        })?;
    }
    hsm_process::ensure_running(server, true)
}

/// Makes the server as new. Without `force`, its HSM must be known to have no keys.
fn erase<'a>(
    server: &ServerSupervisor,
    claimed: &ClaimedServer,
    force: bool,
) -> Result<FollowUp<'a>> {
    let hsm = server.hsm(claimed);
    let mut process = lock(&server.hsm_process);
    let has_no_keys = || {
        claimed.record.start == HsmStart::NotYet
            || server.host_dir.zeroised_record(&hsm).exists()
            || server
                .connect(claimed)
                .and_then(|mut hsm| hsm.status())
                .is_ok_and(|it| it.state() == HsmState::Waiting)
    };
    if !force && !has_no_keys() {
        let message = format!(
            "its HSM {} may still have keys. If nobody needs them, stop the server and empty its --dir, or give an appliance a new disk",
            hsm.hsm_id
        );
        return Err(Error::Refusing(RefusalKind::Prohibited, message));
    }
    gateway::remove(server);
    process.stop();
    server.driver(&hsm).erase()?;
    let mut ownership = lock(&server.ownership);
    *ownership = ClaimState::reset(&server.settings)?;
    if server.settings.appliance.is_some() {
        // Before any caller sees it unclaimed: only a new volume may be claimed.
        server.begin_shutdown();
        return Ok(FollowUp::Restart);
    }
    drop(ownership);
    *lock(&server.advertised) = None;
    *lock(&server.health) = ServerHealth::default();
    *lock(&server.backups) = BackupState::default();
    Ok(FollowUp::Close)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_owner_reads_or_changes_appliance_settings() {
        for request in [ServerRequest::ReadSettings, ServerRequest::StoreSettings(Box::default())] {
            assert!(matches!(requirement(&request), (CallerRole::Owner, Some(_))));
        }
    }
}
