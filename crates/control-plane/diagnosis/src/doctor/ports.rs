//! Checks an HSM's ports. The failure shows the cause: an HSM that does not run refuses, its security group ends the
//! connection, a firewall is silent.

use std::io::{ErrorKind, Read as _};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::thread;
use std::time::Duration;

use strongroom_client::config::ServerAddress;
use strongroom_wire::{PORT_ADMINISTRATION, PORT_CLIENTS, PORT_PEERS};
use strongroom_wire::{advice, command};

use super::ResolvedServer;
use crate::doctor::report::{DoctorReport, Finding};

/// A first packet that is lost is sent again after a second.
const TIMEOUT: Duration = Duration::from_secs(3);
/// An HSM that turns a connection away does so at once.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(200);

/// How a port answers.
#[derive(Clone, Debug, PartialEq, Eq)]
enum PortState {
    Open,
    /// The listener closes the connection at once.
    Closed,
    /// The machine is there, and nothing listens.
    Refused,
    /// Nothing comes back.
    Silent,
    /// This machine or a router reports no route.
    NoRoute(String),
}

/// Tries each HSM's ports; returns the HSMs whose client port is open. A server's other ports are rightly closed to clients.
pub(crate) fn check(
    resolved: &[ResolvedServer],
    is_on_servers: bool,
    report: &mut DoctorReport,
) -> Vec<ServerAddress> {
    let wanted: &[u16] = if is_on_servers {
        &[PORT_CLIENTS]
    } else {
        &[PORT_CLIENTS, PORT_ADMINISTRATION, PORT_PEERS]
    };
    let answers: Vec<Vec<(u16, PortState)>> = thread::scope(|scope| {
        let start = |entry: &ResolvedServer| -> Vec<_> {
            // All are moved by the same offset.
            let offset = entry.address.port().wrapping_sub(PORT_CLIENTS);
            let start_one = |port: &u16| {
                let address = SocketAddr::new(entry.address.ip(), port.wrapping_add(offset));
                (address.port(), scope.spawn(move || attempt(address)))
            };
            wanted.iter().map(start_one).collect()
        };
        let tries: Vec<_> = resolved.iter().map(start).collect();
        let ended = |(port, attempt): (u16, thread::ScopedJoinHandle<'_, PortState>)| {
            (port, attempt.join().unwrap_or(PortState::Silent))
        };
        tries.into_iter().map(|tries| tries.into_iter().map(ended).collect()).collect()
    });
    let all = || {
        resolved.iter().zip(&answers).flat_map(|(entry, answers)| {
            answers.iter().map(move |(port, answer)| (entry.address.ip(), *port, answer))
        })
    };
    let open = answers.iter().position(|answers| answers[0].1 == PortState::Open);

    let closed: Vec<String> = all()
        .filter_map(|(ip, port, answer)| match answer {
            PortState::Refused => Some(format!("{ip} port {port}: nothing listens")),
            PortState::NoRoute(why) => Some(format!("{ip} port {port}: {why}")),
            PortState::Open | PortState::Closed | PortState::Silent => None,
        })
        .collect();
    let that = |wanted: PortState| -> Vec<String> {
        let such = all().filter(|(.., answer)| **answer == wanted);
        such.map(|(ip, port, _)| format!("{ip} port {port}")).collect()
    };
    let (silent, rejected) = (that(PortState::Silent), that(PortState::Closed));

    let remedy = advice![
        "start the HSM (",
        command!("status"),
        " shows its state to its operator), or correct the \
                  address in the configuration"
    ];
    report.add(if closed.is_empty() {
        let reached = all().filter(|(.., answer)| **answer == PortState::Open).count();
        Finding::good("ports", format!("{reached} of {} are open", all().count()))
    } else if open.is_none() && silent.is_empty() && rejected.is_empty() {
        Finding::failed("ports", closed.join("; "), remedy)
    } else {
        Finding::warning("ports", closed.join("; "), remedy)
    });

    let from = resolved.first().and_then(|entry| source(entry.address));
    let from = from.map_or_else(String::new, |from| format!(" from {from}"));
    let (what, remedy) = if rejected.is_empty() {
        (
            format!("no response{from}: {}", silent.join(", ")),
            "allow these TCP ports from this machine in every firewall on the way. If none of an HSM's \
             ports answers, its machine may be down",
        )
    } else {
        (
            format!("connection rejected{from}: {}", rejected.join(", ")),
            "allow this machine's address: run `cloudhsm-cli cluster security-group set` on a machine that \
             is allowed. A cluster that is not initialised rejects all clients",
        )
    };
    report.add(match (silent.is_empty() && rejected.is_empty(), open) {
        (true, _) => Finding::good("security group", "this machine is allowed"),
        (false, Some(_)) => Finding::warning("security group", what, remedy),
        (false, None) => Finding::failed("security group", what, remedy),
    });
    let reached =
        resolved.iter().zip(&answers).filter(|(_, answers)| answers[0].1 == PortState::Open);
    reached.map(|(entry, _)| entry.server.clone()).collect()
}

fn attempt(address: SocketAddr) -> PortState {
    match TcpStream::connect_timeout(&address, TIMEOUT) {
        Ok(stream) if closes_at_once(&stream) => PortState::Closed,
        Ok(_) => PortState::Open,
        Err(e) => match e.kind() {
            ErrorKind::ConnectionRefused => PortState::Refused,
            ErrorKind::TimedOut | ErrorKind::WouldBlock => PortState::Silent,
            _ => PortState::NoRoute(e.to_string()),
        },
    }
}

/// Whether the peer closes the connection before we send anything.
fn closes_at_once(mut stream: &TcpStream) -> bool {
    let _ = stream.set_read_timeout(Some(CLOSE_TIMEOUT));
    match stream.read(&mut [0]) {
        Ok(read) => read == 0,
        Err(e) => e.kind() == ErrorKind::ConnectionReset,
    }
}

/// This machine's own address on the way there. Nothing is sent.
fn source(to: SocketAddr) -> Option<std::net::IpAddr> {
    let any: SocketAddr = if to.is_ipv4() { ([0; 4], 0).into() } else { ([0; 16], 0).into() };
    let socket = UdpSocket::bind(any).ok()?;
    socket.connect(to).ok()?;
    socket.local_addr().ok().map(|address| address.ip())
}
