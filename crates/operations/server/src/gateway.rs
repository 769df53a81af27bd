//! The gateways beside the HSM, if the owner has asked for them. A server's [`GatewayDirectory`] has:
//!
//! ```text
//! gateway.json     its PIN, sealed to the HSM: a copy of this disk is no better than the HSM's seal allows
//! login-key.json   the key that it logs in with, sealed likewise
//! tls.crt, .key    the KMS gateway's certificate, under the recovery kit's KMS CA
//! client.json      its HSMs
//! ```

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::Child;

use serde::{Deserialize, Serialize};
use strongroom_client::config::{ConfigDocument, ServerAddress};
use strongroom_description::{GatewayInfo, GatewayKind};
use strongroom_hsm::LogDestination;
use strongroom_pki::{Certificate, ClusterClaims};
use strongroom_protocols::server::{GatewayCredentials, PORT_GATEWAY, PORT_KMIP};
use strongroom_provisioner::directory::{create_private_dir, read_json, write_json};
use strongroom_provisioner::driver::{GatewayDirectory, GatewayListeners, GatewayLogin};
use strongroom_provisioner::{Error, Result};
use strongroom_seal::write_atomically;
use strongroom_wire::PORT_CLIENTS;
use strongroom_wire::admin::{HsmState, StatusReply};
use strongroom_wire::health::Problem;

use crate::child::SupervisedChild;
use crate::claim::ClaimedServer;
use crate::health::ServerTask;
use crate::supervisor::ServerSupervisor;
use crate::{addresses, gateway_health, gateway_key, lock};

/// `gateway.json`.
#[derive(Serialize, Deserialize)]
struct GatewayRecord {
    info: GatewayInfo,
    sealed_pin: Vec<u8>,
}

/// What its gateways were last given.
pub(crate) fn infos(server: &ServerSupervisor) -> impl Iterator<Item = GatewayInfo> {
    GatewayKind::ALL
        .into_iter()
        .filter_map(|kind| Some(read_json::<GatewayRecord>(&record_file(server, kind)).ok()??.info))
}

/// A gateway's `user:password`.
pub(crate) fn pin(
    server: &ServerSupervisor,
    claimed: &ClaimedServer,
    kind: GatewayKind,
) -> Result<String> {
    let record = read_json::<GatewayRecord>(&record_file(server, kind))?;
    let record = record.ok_or_else(|| Error::Usage(format!("it does not run {}", kind.title())))?;
    Ok(String::from_utf8_lossy(&server.connect(claimed)?.open_gateway_password(record.sealed_pin)?)
        .into_owned())
}

/// The public half of the gateway's login key.
pub(crate) fn public_key(
    server: &ServerSupervisor,
    claimed: &ClaimedServer,
    kind: GatewayKind,
) -> Result<Vec<u8>> {
    // Two commands at once must get the same key.
    let _process = lock(&server.gateway_processes[kind as usize]);
    gateway_key::ensure(&dir(server, kind).path(), &mut server.connect(claimed)?)
}

/// When the KMS gateway's certificate expires.
pub(crate) fn certificate_expiry(server: &ServerSupervisor) -> Option<u64> {
    infos(server).find_map(|info| info.expires)
}

/// Stores new credentials, and starts the gateway with them.
pub(crate) fn configure(
    server: &ServerSupervisor,
    claimed: &ClaimedServer,
    GatewayCredentials { info, sealed_pin, tls }: GatewayCredentials,
) -> Result {
    let kind = info.kind;
    let mut process = lock(&server.gateway_processes[kind as usize]);
    create_private_dir(&dir(server, kind).path())?;
    if let Some([certificate, key]) = tls {
        let files = dir(server, kind).tls_files();
        write_atomically(&files.key, key.as_bytes())?;
        write_atomically(&files.certificate, certificate.as_bytes())?;
    }
    write_json(&record_file(server, kind), &GatewayRecord { info, sealed_pin })?;
    stop(server, &mut process, kind);
    let started =
        server.record(ServerTask::of_gateway(kind), process.start(|| spawn(server, claimed, kind)));
    ping(server, &mut process, kind);
    started
}

/// Starts a gateway that there is and that does not run, if the HSM serves, and records whether it answers.
pub(crate) fn supervise(server: &ServerSupervisor, kind: GatewayKind) {
    let (mut process, task) =
        (lock(&server.gateway_processes[kind as usize]), ServerTask::of_gateway(kind));
    let sample = server.sample();
    let status = sample.as_ref().map(|sample| &sample.status);
    // A fenced copy serves nobody, so its gateways stop.
    if status.is_some_and(|status| status.is_copy) {
        stop(server, &mut process, kind);
    } else if let Some(claimed) = server.claimed()
        && status.is_some_and(|it| matches!(it.state(), HsmState::Serving | HsmState::CutOff))
        && process.is_due()
        && !server.is_shutting_down()
        && record_file(server, kind).exists()
    {
        lock(&server.health).pings.remove(&kind);
        // It is logged, and shown by `status` and the metrics.
        let _ = server.record(task, process.start(|| spawn(server, &claimed, kind)));
    }
    ping(server, &mut process, kind);
    lock(&server.health).record_crash(task, process.take_crash());
}

/// Each gateway that it should run, and why that one serves no client.
pub(crate) fn outages(server: &ServerSupervisor) -> Vec<(GatewayKind, Option<String>)> {
    let kinds = GatewayKind::ALL.into_iter().filter(|kind| record_file(server, *kind).exists());
    kinds.map(|kind| (kind, lock(&server.health).gateway_outage(kind))).collect()
}

/// What its gateways say of the limits that they are near.
pub(crate) fn limit_messages(server: &ServerSupervisor) -> impl Iterator<Item = String> {
    let running = outages(server).into_iter().filter(|(_, outage)| outage.is_none());
    let files =
        running.map(|(kind, _)| GatewayDirectory::limit_file(&dir(server, kind).process_lock()));
    files.filter_map(|file| std::fs::read_to_string(file).ok()).filter(|it| !it.is_empty())
}

/// The caller holds the process's lock, so that an old process's answer never counts for a new one.
fn ping(server: &ServerSupervisor, process: &mut SupervisedChild, kind: GatewayKind) {
    if process.is_running() {
        let answer = gateway_health::ping(&server.settings, kind);
        lock(&server.health).pings.insert(kind, answer);
    } else {
        lock(&server.health).pings.remove(&kind);
    }
}

fn stop(server: &ServerSupervisor, process: &mut SupervisedChild, kind: GatewayKind) {
    lock(&server.health).pings.remove(&kind);
    process.stop();
    server.gateway_logs[kind as usize].finish();
}

/// Stops the gateways side by side, so that two take no longer than one. Unless the server is shutting down, they are
/// started again.
pub(crate) fn stop_all(server: &ServerSupervisor) {
    std::thread::scope(|scope| {
        for (process, kind) in server.gateway_processes.iter().zip(GatewayKind::ALL) {
            scope.spawn(move || stop(server, &mut lock(process), kind));
        }
    });
}

/// Stops the gateways, and deletes their credentials. Their events stay.
pub(crate) fn remove(server: &ServerSupervisor) {
    for kind in GatewayKind::ALL {
        let mut process = lock(&server.gateway_processes[kind as usize]);
        process.stop();
        let dir = dir(server, kind);
        for file in [dir.state_file(), dir.tls_files().key, dir.path().join(gateway_key::FILE)] {
            let _ = std::fs::remove_file(file);
        }
    }
}

fn listeners(server: &ServerSupervisor, info: GatewayInfo) -> GatewayListeners {
    GatewayListeners {
        tls: server.settings.socket(match info.kind {
            GatewayKind::Kms => PORT_GATEWAY,
            GatewayKind::Kmip => PORT_KMIP,
        }),
        metrics: gateway_health::metrics_address(&server.settings, info.kind),
        plain_http: None,
        names: info.names.into_iter().chain(info.via).collect(),
    }
}

fn spawn(server: &ServerSupervisor, claimed: &ClaimedServer, kind: GatewayKind) -> Result<Child> {
    let (file, dir) = (record_file(server, kind), dir(server, kind));
    let record: GatewayRecord =
        read_json(&file)?.ok_or_else(|| Error::file(&file)("the file is missing"))?;
    // A supervisor that was killed has left its gateway.
    if let Some(orphan) = dir.process() {
        orphan.stop(kind.title()).or_else(|_| orphan.kill())?;
    }
    let mut hsm = server.connect(claimed)?;
    let has_key = record.info.has_key;
    let pin = if has_key {
        gateway_key::open(&dir.path(), &mut hsm)?
    } else {
        hsm.open_gateway_password(record.sealed_pin)?
    };
    let config =
        write_client_config(server, claimed, &hsm.status()?, dir.path().join("client.json"))?;
    let login = GatewayLogin::Environment { config: &config, pin: &pin };
    let log = LogDestination::Buffered(&server.gateway_logs[kind as usize]);
    let start = || dir.spawn(listeners(server, record.info), login, log);
    // A refused key locks nobody, so it is tried again.
    let started = if has_key { start() } else { dir.password().try_once(start) };
    started.map_err(|error| {
        match error {
            Error::SecretRefused { .. } => Error::Failed("its password is outdated".to_owned()),
            Error::Hsm(strongroom_hsm::Error::PinRefused(_)) => {
                Error::Failed("its key is not enrolled".to_owned())
            }
            // Its own text is about an HSM.
            Error::Hsm(strongroom_hsm::Error::Start(problem)) => Error::Failed(problem),
            error => error,
        }
    })
}

/// The addresses at which a gateway begins. None is a name, because a silent resolver would hold up its requests.
///
/// If its own HSM is well, that one gets the password, and names the others. Behind NAT this machine reaches it at an
/// address that the cluster does not list, and then a client does not count on the listed ones unless it is given them.
fn first_addresses(server: &ServerSupervisor, status: &StatusReply) -> Vec<IpAddr> {
    let advertised = *lock(&server.advertised);
    let direct =
        advertised.filter(|address| addresses::is_listening_on(&server.settings, *address));
    let is_well = status.state() == HsmState::Serving
        && !status.disk_full
        && !status.problems.iter().any(Problem::is_outage);
    let mut first = vec![direct.unwrap_or_else(|| server.settings.local_address())];
    if direct.is_none() || !is_well {
        let listed = status.members.iter().filter_map(|member| member.address.parse().ok());
        first.extend(listed.filter(|address| Some(*address) != direct));
    }
    first
}

fn write_client_config(
    server: &ServerSupervisor,
    claimed: &ClaimedServer,
    status: &StatusReply,
    path: PathBuf,
) -> Result<PathBuf> {
    let port = server.settings.socket(PORT_CLIENTS).port();
    let hosts = first_addresses(server, status).into_iter().map(|address| address.to_string());
    let certificate = Certificate::from_der(&status.cluster_certificate).map_err(Error::other)?;
    let mut document = ConfigDocument::new(path);
    match claimed.former_cas().first().filter(|_| certificate.issuer != claimed.customer_ca.subject)
    {
        // A rotation of the kit was interrupted before the new key was signed.
        Some(former) => document.set_hsm_ca(&strongroom_files::pem::encode("CERTIFICATE", former)),
        None => document.set_hsm_ca(&claimed.claim().customer_ca),
    }
    document.set_servers(&hosts.map(|host| ServerAddress::new(host, port)).collect::<Vec<_>>());
    document.set_cluster_id(Some(&claimed.claim().cluster_id));
    // The other members' addresses may be a successor's by now, where this password would lock the user.
    document.set_lineage_id(status.lineage_id());
    document.set_cluster_key_sequence(ClusterClaims::of(&certificate).sequence);
    write_atomically(document.path(), document.to_json().as_bytes())?;
    Ok(document.path().to_owned())
}

fn dir(server: &ServerSupervisor, kind: GatewayKind) -> GatewayDirectory<'_> {
    GatewayDirectory::new(&server.host_dir, kind)
}

fn record_file(server: &ServerSupervisor, kind: GatewayKind) -> PathBuf {
    dir(server, kind).state_file()
}
