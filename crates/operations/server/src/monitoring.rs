//! `/live`, `/ready` and `/metrics`, in plain HTTP and without authentication. They show no key and no user.

use std::io::ErrorKind;
use std::net::{IpAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Response, StatusCode};
use strongroom_aws::http::HttpServer;
use strongroom_monitoring::{DiskSpace, HsmMetricsInput, MetricType, PrometheusText, hsm_metrics};
use strongroom_pki::calendar;
use strongroom_provisioner::driver::Driver as _;
use strongroom_wire::PORT_CLIENTS;
use strongroom_wire::admin::HsmState;

use crate::claim::ClaimedServer;
use crate::health::ServerTask;
use crate::supervisor::ServerSupervisor;
use crate::{addresses, gateway, lock};

const CONNECTIONS_MAX: u32 = 64;
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// Serves until the process ends.
pub(crate) fn serve(server: Arc<ServerSupervisor>, listener: TcpListener) -> std::io::Result<()> {
    listener.set_nonblocking(true)?;
    let (_never_stops, stop) = tokio::sync::watch::channel(false);
    let handle = move |request: hyper::Request<_>, _| {
        std::future::ready(respond(&server, request.uri().path()))
    };
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let listener = listener.try_into()?;
        HttpServer { listener, tls: None, connections_max: CONNECTIONS_MAX, threads: None }
            .serve(handle, stop)
            .await;
        Ok(())
    })
}

fn respond(server: &ServerSupervisor, path: &str) -> Response<Full<Bytes>> {
    let (status, text) = match path {
        // It must not depend on the others: a restart does not bring a majority back.
        "/live" => (StatusCode::OK, "live\n".to_owned()),
        "/ready" => match why_not_ready(server) {
            None => (StatusCode::OK, "ready\n".to_owned()),
            Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {reason}\n")),
        },
        "/metrics" => (StatusCode::OK, metrics(server)),
        _ => (StatusCode::NOT_FOUND, "this port has /live, /ready and /metrics\n".to_owned()),
    };
    let mut response = Response::new(Full::new(text.into()));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8"));
    response
}

/// Records whether an unclaimed server is one of a set that has no cluster yet.
///
/// An orchestrator must be able to finish a roll-out before `init`. But an empty server beside running HSMs may be a
/// member that has lost its disk: if it counted as ready, the orchestrator could stop another, and so the majority.
pub(crate) fn check_peers(server: &ServerSupervisor) {
    let name = server.settings.peers.as_deref().filter(|_| server.claimed().is_none());
    let peers = name.map(addresses::resolve).unwrap_or_default();
    let port = server.settings.socket(PORT_CLIENTS).port();
    // A peer that does not answer may have an HSM.
    let has_no_hsm = |address: &IpAddr| {
        TcpStream::connect_timeout(&(*address, port).into(), PEER_TIMEOUT)
            .is_err_and(|e| e.kind() == ErrorKind::ConnectionRefused)
    };
    let are_peers_empty = !peers.is_empty() && peers.iter().all(has_no_hsm);
    lock(&server.health).are_peers_empty = are_peers_empty;
}

fn why_not_ready(server: &ServerSupervisor) -> Option<String> {
    if server.claimed().is_none() {
        return match &server.settings.peers {
            None => Some("the server waits for `strongroom init`".to_owned()),
            Some(_) if lock(&server.health).are_peers_empty => None,
            Some(peers) => Some(format!(
                "the server is empty, and {peers} has an HSM or does not respond: if the cluster exists, run \
                 `strongroom add` or `replace`"
            )),
        };
    }
    let Some(sample) = server.sample() else {
        return Some("the HSM does not run, or does not respond".to_owned());
    };
    if sample.status.problems.iter().any(|problem| problem.is_outage()) {
        return Some("the HSM refuses key operations; see `strongroom status`".to_owned());
    }
    (!sample.is_ready()).then(|| match sample.status.state() {
        HsmState::Serving => "the cluster has no leader, or no admin yet".to_owned(),
        state => format!("the HSM is {}", state.description()),
    })
}

fn metrics(server: &ServerSupervisor) -> String {
    let claimed = server.claimed();
    let of_hsm = claimed.as_ref().map(|claimed| of_hsm(server, claimed)).unwrap_or_default();
    let gateways = gateway::outages(server);
    let health = lock(&server.health);
    let mut text = PrometheusText::default();
    text.family("strongroom_server_claimed", MetricType::Gauge, "Whether the server has an owner.")
        .sample(&[], u8::from(claimed.is_some()));
    let help = "How often the server has restarted its HSM.";
    text.family("strongroom_server_hsm_restarts_total", MetricType::Counter, help)
        .sample(&[], health.hsm_restarts);
    text.family(
        "strongroom_server_task_failing",
        MetricType::Gauge,
        "Whether the task's last run failed.",
    );
    for task in ServerTask::ALL {
        text.sample(&[("task", task.label())], u8::from(health.failure(task).is_some()));
    }
    text.family("strongroom_gateway_up", MetricType::Gauge, "Whether the gateway can use an HSM.");
    for (kind, outage) in gateways {
        text.sample(&[("gateway", kind.command())], u8::from(outage.is_none()));
    }
    if let Some(claimed) = &claimed {
        add_backups(&mut text, server, &claimed.claim().cluster_id);
    }
    of_hsm + &text.finish()
}

fn add_backups(text: &mut PrometheusText, server: &ServerSupervisor, cluster_id: &str) {
    let state = lock(&server.backups);
    let Some(report) = state.report(&server.settings) else { return };
    for (name, help, value) in [
        (
            "strongroom_server_backup_exposure_seconds",
            "The age of the oldest change that no backup at this server's destination has.",
            report.exposure_seconds.unwrap_or(0),
        ),
        (
            "strongroom_server_last_drill_timestamp_seconds",
            "When a drill last passed; 0 for never.",
            report.drill_time.unwrap_or(0),
        ),
        (
            "strongroom_server_backups_missing",
            "Whether the destination has lost earlier backups.",
            state.has_lost_backups().into(),
        ),
        (
            "strongroom_server_backups_on_own_disk",
            "Whether the destination is on the file system of the server's data.",
            state.is_on_data_file_system().into(),
        ),
        (
            "strongroom_server_diverged_clusters",
            "Other clusters with this id whose backups may have changes that this one lacks.",
            report.diverged.len() as u64,
        ),
    ] {
        text.family(name, MetricType::Gauge, help).sample(&[("cluster_id", cluster_id)], value);
    }
}

fn of_hsm(server: &ServerSupervisor, claimed: &ClaimedServer) -> String {
    let (sample, hsm) = (server.sample(), server.hsm(claimed));
    let disk = server.driver(&hsm).report().ok();
    let gateway = gateway::certificate_expiry(server).map(|expires| ("kms", expires));
    let credentials =
        claimed.ownership.credentials.iter().filter(|it| it.is_near_expiry(calendar::now()));
    let credentials = credentials.map(|it| ("credential", it.expires));
    let certificates: Vec<_> = [("customerCA", claimed.customer_ca.expires())]
        .into_iter()
        .chain(gateway)
        .chain(credentials)
        .collect();
    let last_backup_seconds = lock(&server.backups).newest_time();
    hsm_metrics(&[HsmMetricsInput {
        cluster_id: &claimed.claim().cluster_id,
        hsm_id: &hsm.hsm_id,
        status: sample.as_ref().map(|sample| &sample.status),
        load: sample.as_ref().and_then(|sample| sample.load.as_ref()),
        disk: disk
            .map(|disk| DiskSpace { bytes: disk.disk_bytes, free_bytes: disk.disk_free_bytes }),
        last_backup_seconds,
        certificates: &certificates,
    }])
}
