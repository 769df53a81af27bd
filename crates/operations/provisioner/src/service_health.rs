//! Whether the services beside the HSMs work: the gateways, and the control plane's API.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use strongroom_client::{Call as _, Client};
use strongroom_description::{ClusterDescription, GatewayKind};
use strongroom_protocols::message_kinds::{LockedUsers, with_gateway_cure};
use strongroom_protocols::server::ServerRequest;
use strongroom_wire::admin::StatusReply;
use strongroom_wire::health::ProblemKind;
use strongroom_wire::message::Role;

use crate::client_config;
use crate::directory::{ClusterDir, OwnerDir};
use crate::driver::ServerClient;
use crate::{Error, Result, driver};
use strongroom_wire::cure::Procedure;

const PROGRAM: &str = concat!("strongroom ", env!("CARGO_PKG_VERSION"));
/// The time for a gateway to log in and listen, with a few failed starts on a slow machine.
const GATEWAY_START_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// For each step of [`http_get`]. A loaded machine must not look like a hung one.
const HTTP_TIMEOUT: Duration = Duration::from_secs(5);
const HTTP_ANSWER_BYTES_MAX: u64 = 4096;

/// The crypto users that failed logins have locked, as far as they can be found out.
pub fn locked_crypto_users(cluster_dir: &ClusterDir, status: &StatusReply) -> Vec<String> {
    let Some(named) =
        status.problems_of(ProblemKind::CryptoUserLocked).find_map(|it| LockedUsers::of(&it))
    else {
        return Vec::new();
    };
    match named.is_complete {
        true => named.names,
        false => list_locked_crypto_users(cluster_dir).unwrap_or(named.names),
    }
}

/// The same from port 2223.
pub fn list_locked_crypto_users(cluster_dir: &ClusterDir) -> Result<Vec<String>> {
    let users =
        Client::open(client_config::read(cluster_dir)?, PROGRAM)?.session(0).list_users()?.users;
    let locked = users.into_iter().filter(|user| user.locked && user.role() == Role::CryptoUser);
    Ok(locked.map(|user| user.user).collect())
}

/// Describes the lock-out of a gateway's user, with its cure.
pub fn gateway_lock_out(cluster_dir: &ClusterDir, kind: GatewayKind) -> String {
    let effect = if logs_in_by_key(cluster_dir, kind) {
        format!("you cannot manage {}, which goes on serving with its key", kind.title())
    } else {
        format!("{} stays down after its next restart", kind.title())
    };
    format!(
        "failed logins have locked {}, so {effect}: stop the program that sends wrong passwords, and run {}",
        kind.user(),
        Procedure::UnlockGateway.print(&cluster_dir.cure_context())
    )
}

/// Whether this gateway has an enrolled key on all servers that respond.
fn logs_in_by_key(cluster_dir: &ClusterDir, kind: GatewayKind) -> bool {
    let Ok(description) = cluster_dir.description() else { return false };
    let owner_dir = OwnerDir::new(cluster_dir);
    let servers: Vec<_> = ServerClient::all(&owner_dir, &description).collect();
    let infos = driver::in_parallel(&servers, |server| server.call(&ServerRequest::Describe));
    let gateways: Vec<_> = infos
        .into_iter()
        .flatten()
        .flat_map(|it| it.gateways)
        .filter(|it| it.kind == kind)
        .collect();
    !gateways.is_empty() && gateways.iter().all(|it| it.has_key)
}

/// Waits until no server that responds reports a failed gateway.
///
/// # Errors
/// The failures that remain. At once if a gateway needs a password that is locked, because a restart would stop it for good.
pub fn wait_for_gateways(cluster_dir: &ClusterDir, description: &ClusterDescription) -> Result {
    if description.gateway_kinds().next().is_none() {
        return Ok(());
    }
    let deadline = Instant::now() + GATEWAY_START_TIMEOUT;
    loop {
        let statuses = driver::statuses(cluster_dir, &description.staying());
        let newest = statuses.iter().flatten().max_by_key(|status| status.applied);
        let locked =
            newest.map(|status| locked_crypto_users(cluster_dir, status)).unwrap_or_default();
        let locked = description.gateway_kinds().filter(|kind| {
            locked.iter().any(|it| it == kind.user()) && !logs_in_by_key(cluster_dir, *kind)
        });
        Error::if_any(locked.map(|kind| gateway_lock_out(cluster_dir, kind)).collect())?;
        let problems = statuses
            .iter()
            .flatten()
            .flat_map(|status| status.problems_of(ProblemKind::GatewayDown));
        let context = cluster_dir.cure_context();
        let failures: Vec<_> =
            problems.map(|it| with_gateway_cure(it).printed(&context).message).collect();
        if failures.is_empty() || Instant::now() > deadline {
            return Error::if_any(failures);
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// The answer of one of our own processes to [`http_get`].
pub struct HttpAnswer {
    /// Its status is 200.
    pub is_ok: bool,
    /// The first line of its body.
    pub text: String,
}

impl HttpAnswer {
    /// `None` if the header is incomplete.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let answer = String::from_utf8_lossy(bytes);
        let (head, body) = answer.split_once("\r\n\r\n")?;
        let text = body.lines().next().unwrap_or_default().to_owned();
        Some(Self { is_ok: head.starts_with("HTTP/1.1 200"), text })
    }
}

/// Sends a GET in plain HTTP to a process on this machine, past any proxy.
pub fn http_get(address: SocketAddr, path: &str) -> io::Result<HttpAnswer> {
    let mut stream = TcpStream::connect_timeout(&address, HTTP_TIMEOUT)?;
    stream.set_read_timeout(Some(HTTP_TIMEOUT))?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes())?;
    let mut answer = Vec::new();
    stream.take(HTTP_ANSWER_BYTES_MAX).read_to_end(&mut answer).map_err(|e| match e.kind() {
        io::ErrorKind::WouldBlock => io::ErrorKind::TimedOut.into(),
        _ => e,
    })?;
    HttpAnswer::parse(&answer).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}
