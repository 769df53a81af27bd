//! The KMS gateway beside the HSM, if the owner has asked for one.
//!
//! ```text
//! DIR/kms/gateway.json     its PIN, sealed to the HSM: a copy of this disk is no better than the HSM's seal allows
//! DIR/kms/tls.crt, .key    its TLS certificate, under the recovery kit's KMS CA
//! DIR/kms/client.json      its HSMs
//! DIR/kms/events/          the newest events
//! ```

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;
use std::process::Child;

use serde::{Deserialize, Serialize};
use strongroom_client::config::{ConfigDocument, ServerAddress};
use strongroom_hsm::{LogDestination, child_environment, start_detached};
use strongroom_pki::{Certificate, ClusterClaims};
use strongroom_provisioner::directory::{
    KeyFiles, StoredSecret, create_private_dir, read_json, write_json,
};
use strongroom_provisioner::driver::Process;
use strongroom_provisioner::driver::server_protocol::{
    GATEWAY_USER, GatewayCredentials, GatewayInfo, PORT_GATEWAY, PORT_GATEWAY_METRICS,
};
use strongroom_provisioner::{Error, Result, usage};
use strongroom_seal::write_atomically;
use strongroom_wire::PORT_CLIENTS;
use strongroom_wire::admin::{HsmState, StatusReply};

use crate::claim::ClaimedServer;
use crate::health::ServerTask;
use crate::lock;
use crate::supervisor::ServerSupervisor;

/// Events share their disk with the HSM.
const EVENTS_MAX_MIB: &str = "256";

/// `gateway.json`.
#[derive(Serialize, Deserialize)]
struct GatewayRecord {
    info: GatewayInfo,
    sealed_pin: Vec<u8>,
}

/// What the gateway was last given, if there is one.
pub(crate) fn info(server: &ServerSupervisor) -> Option<GatewayInfo> {
    Some(read_json::<GatewayRecord>(&record_file(server)).ok()??.info)
}

/// Stores new credentials, and starts the gateway with them.
pub(crate) fn configure(
    server: &ServerSupervisor,
    claimed: &ClaimedServer,
    credentials: GatewayCredentials,
) -> Result {
    let mut process = lock(&server.gateway_process);
    create_private_dir(&dir(server))?;
    let files = KeyFiles::new(&dir(server), "tls");
    write_atomically(&files.key, credentials.key.as_bytes())?;
    write_atomically(&files.certificate, credentials.certificate.as_bytes())?;
    write_json(
        &record_file(server),
        &GatewayRecord { info: credentials.info, sealed_pin: credentials.sealed_pin },
    )?;
    process.stop();
    server.record(ServerTask::Gateway, process.start(|| spawn(server, claimed)))
}

/// Starts the gateway if there is one, it does not run, and its HSM serves.
pub(crate) fn ensure_running(server: &ServerSupervisor) {
    let mut process = lock(&server.gateway_process);
    let serves = server
        .sample()
        .is_some_and(|it| matches!(it.status.state(), HsmState::Serving | HsmState::CutOff));
    if let Some(claimed) = server.claimed()
        && serves
        && process.is_due()
        && !server.is_shutting_down()
        && record_file(server).exists()
    {
        // It is logged, and shown by `status` and the metrics.
        let _ = server.record(ServerTask::Gateway, process.start(|| spawn(server, &claimed)));
    }
}

/// Stops the gateway, and deletes its credentials. Its events stay.
pub(crate) fn remove(server: &ServerSupervisor) {
    let mut process = lock(&server.gateway_process);
    process.stop();
    for file in [record_file(server), KeyFiles::new(&dir(server), "tls").key] {
        let _ = std::fs::remove_file(file);
    }
}

fn spawn(server: &ServerSupervisor, claimed: &ClaimedServer) -> Result<Child> {
    let (file, dir, settings) = (record_file(server), dir(server), &server.settings);
    let record: GatewayRecord =
        read_json(&file)?.ok_or_else(|| Error::file(&file)("the file is missing"))?;
    let process_lock = dir.join("process");
    // A supervisor that was killed has left its gateway.
    if let Some(orphan) = Process::holding(&process_lock) {
        orphan.stop("the KMS gateway").or_else(|_| orphan.kill())?;
    }
    let mut hsm = server.connect(claimed)?;
    let pin = hsm.open_gateway_password(record.sealed_pin)?;
    let config = write_client_config(server, claimed, &hsm.status()?)?;
    let tls = KeyFiles::new(&dir, "tls");
    let mut metrics = settings.socket(PORT_GATEWAY_METRICS);
    metrics.set_ip(settings.metrics.map_or(settings.listen, |given| given.ip()));
    let options: [(&str, OsString); 7] = [
        ("--listen-tls", settings.socket(PORT_GATEWAY).to_string().into()),
        ("--metrics", metrics.to_string().into()),
        ("--certificate", tls.certificate.into()),
        ("--private-key", tls.key.into()),
        ("--events", dir.join("events").into()),
        ("--events-max-mib", EVENTS_MAX_MIB.into()),
        ("--process-lock", process_lock.into()),
    ];
    let arguments = ["kms".into()]
        .into_iter()
        .chain(options.into_iter().flat_map(|(name, value)| [name.into(), value]));
    // The gateway can't be dumped, so only root reads its environment.
    let mut environment = child_environment(false);
    environment.push(("STRONGROOM_CONFIG".into(), config.into()));
    environment.push(("STRONGROOM_KMS_PIN".into(), OsString::from_vec(pin.to_vec())));
    let start = || Ok(start_detached(arguments, None, LogDestination::Inherited, environment)?);
    StoredSecret::password(&server.region, &file, GATEWAY_USER).try_once(start).map_err(|error| {
        match error {
            Error::SecretRefused { .. } => {
                usage!("its password is outdated: run `strongroom renew` with the recovery kit")
            }
            error => error,
        }
    })
}

/// The gateway begins with the HSM beside it, and uses the others when that one fails.
fn write_client_config(
    server: &ServerSupervisor,
    claimed: &ClaimedServer,
    status: &StatusReply,
) -> Result<PathBuf> {
    let port = server.settings.socket(PORT_CLIENTS).port();
    let names = status.members.iter().map(|member| member.name.clone());
    let hosts = [server.settings.local_address().to_string()].into_iter().chain(names);
    let certificate = Certificate::from_der(&status.cluster_certificate).map_err(Error::other)?;
    let mut document = ConfigDocument::new(dir(server).join("client.json"));
    document.set_hsm_ca(&claimed.claim().customer_ca);
    document.set_servers(&hosts.map(|host| ServerAddress::new(host, port)).collect::<Vec<_>>());
    document.set_cluster_id(Some(&claimed.claim().cluster_id));
    document.set_cluster_key_sequence(ClusterClaims::of(&certificate).sequence);
    write_atomically(document.path(), document.to_json().as_bytes())?;
    Ok(document.path().to_owned())
}

fn dir(server: &ServerSupervisor) -> PathBuf {
    server.region.dir().join("kms")
}

fn record_file(server: &ServerSupervisor) -> PathBuf {
    dir(server).join("gateway.json")
}
