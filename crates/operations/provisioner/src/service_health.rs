//! Whether the services beside the HSMs work: the gateways, and the control plane's API.
//!
//! HSMs and servers report these problems as text, and those of version 0.3.0 use the same words.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use strongroom_client::{Call as _, Client};
use strongroom_wire::admin::StatusReply;
use strongroom_wire::health::ProblemKind;
use strongroom_wire::message::Role;

use crate::directory::{ClusterDescription, ClusterDir, GatewayKind};
use crate::driver::OperatorCommands;
use crate::reconcile::client_config;
use crate::{Error, Result, driver};

/// How an HSM's problem begins that lists the locked crypto users.
pub const LOCKED_CRYPTO_USERS: &str = "failed logins have locked the crypto user ";
/// Ends a server's message about a gateway that new credentials and a restart repair.
pub const RENEW_CURE: &str = "run `strongroom renew`";

const PROGRAM: &str = concat!("strongroom ", env!("CARGO_PKG_VERSION"));
/// The time for a gateway to log in and listen, with a few failed starts on a slow machine.
const GATEWAY_START_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// For each step of [`http_get`]. A loaded machine must not look like a hung one.
const HTTP_TIMEOUT: Duration = Duration::from_secs(5);
const HTTP_ANSWER_BYTES_MAX: u64 = 4096;

/// How a server's message begins if this gateway serves no client. "start", "answer" or "work" follows.
pub fn gateway_failure_prefix(kind: GatewayKind) -> String {
    format!("its {} gateway does not ", kind.command().to_uppercase())
}

/// The gateway that a server's message reports as failed.
pub fn failed_gateway(message: &str) -> Option<GatewayKind> {
    let (_, own) = message.strip_prefix("the server ")?.split_once(": ")?;
    GatewayKind::ALL.into_iter().find(|kind| own.starts_with(&gateway_failure_prefix(*kind)))
}

/// Corrects the cure in a message about a failed start. The HSM's advice for a locked user does not help a gateway,
/// whose password only the recovery kit knows.
pub fn with_gateway_cure(message: &str) -> String {
    let Some((before, _)) = message.split_once(" does not start: ") else {
        return message.to_owned();
    };
    let cause = if message.contains("locked after too many failed logins") {
        "its user is locked"
    } else if message.contains("its password is outdated") {
        "its password is outdated"
    } else {
        return message.to_owned();
    };
    format!("{before} does not start: {cause}: {RENEW_CURE}")
}

/// The crypto users that failed logins have locked, as far as they can be found out.
pub fn locked_crypto_users(cluster_dir: &ClusterDir, status: &StatusReply) -> Vec<String> {
    let names = status.problems.iter().find_map(|problem| {
        Some(problem.message.strip_prefix(LOCKED_CRYPTO_USERS)?.split_once(": ")?.0)
    });
    let Some(names) = names else { return Vec::new() };
    // An HSM names only the first few, and then how many more there are.
    let cut = names.split_once(" and ");
    let named = || cut.map_or(names, |(first, _)| first).split(", ").map(str::to_owned).collect();
    cut.and_then(|_| list_locked_crypto_users(cluster_dir).ok()).unwrap_or_else(named)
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
    format!(
        "failed logins have locked {}, so {} stays down after its next restart: stop the program that sends wrong \
         passwords, and run {}",
        kind.user(),
        kind.title(),
        OperatorCommands::of(cluster_dir).unlock_gateway()
    )
}

/// Waits until no server that responds reports a failed gateway.
///
/// # Errors
/// The failures that remain. At once if a gateway's user is locked, because a restart would stop that gateway for good.
pub fn wait_for_gateways(cluster_dir: &ClusterDir, description: &ClusterDescription) -> Result {
    let deadline = Instant::now() + GATEWAY_START_TIMEOUT;
    loop {
        let statuses = driver::statuses(cluster_dir, &description.staying());
        let newest = statuses.iter().flatten().max_by_key(|status| status.applied);
        let locked =
            newest.map(|status| locked_crypto_users(cluster_dir, status)).unwrap_or_default();
        let locked =
            description.gateway_kinds().filter(|kind| locked.iter().any(|it| it == kind.user()));
        Error::if_any(locked.map(|kind| gateway_lock_out(cluster_dir, kind)).collect())?;
        let problems = statuses
            .iter()
            .flatten()
            .flat_map(|status| status.problems_of(ProblemKind::GatewayDown));
        let cure = format!("run `strongroom renew{}`", cluster_dir.dir_option());
        let failures: Vec<_> = problems
            .map(|problem| with_gateway_cure(&problem.message).replace(RENEW_CURE, &cure))
            .collect();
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_servers_message_is_recognised_and_gets_a_working_cure() {
        let released = "the server a: its KMIP gateway does not start: the user is locked after too many failed \
                        logins: ask an admin (or the SO) to set a new password";
        assert_eq!(failed_gateway(released), Some(GatewayKind::Kmip));
        assert_eq!(
            with_gateway_cure(released),
            "the server a: its KMIP gateway does not start: its user is locked: run `strongroom renew`"
        );
        assert_eq!(failed_gateway("the server a: its KMS gateway's certificate is valid"), None);
    }
}
