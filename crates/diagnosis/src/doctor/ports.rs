//! Checks an HSM's ports. The failure shows the cause: an HSM that does not run refuses, its security group ends the
//! connection, a firewall is silent.

use std::io::{ErrorKind, Read as _};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::thread;
use std::time::Duration;

use strongroom_client::config::ServerAddress;
use strongroom_wire::{PORT_ADMINISTRATION, PORT_CLIENTS, PORT_PEERS};

use super::Place;
use super::report::{Finding, Report};

/// A first packet that is lost is sent again after a second.
const PATIENCE: Duration = Duration::from_secs(3);
/// An HSM that turns a connection away does so at once.
const FIRST_WORD_PATIENCE: Duration = Duration::from_millis(200);

/// How a port answers.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Answer {
    Open,
    /// The listener closes the connection at once.
    TurnedAway,
    /// The machine is there, and nothing listens.
    Refused,
    /// Nothing comes back.
    Silent,
    /// This machine or a router reports no route.
    NoWay(String),
}

/// Tries ports 2223 to 2225 of each HSM; returns those whose client port is open.
pub(super) fn look(places: &[Place], report: &mut Report) -> Vec<ServerAddress> {
    let answers: Vec<[(u16, Answer); 3]> = thread::scope(|scope| {
        let ports = |place: &Place| {
            // All are moved by the same offset.
            let offset = place.address.port().wrapping_sub(PORT_CLIENTS);
            [PORT_CLIENTS, PORT_ADMINISTRATION, PORT_PEERS].map(|port| port.wrapping_add(offset))
        };
        let tries: Vec<_> = places
            .iter()
            .map(|place| {
                ports(place).map(|port| {
                    let address = SocketAddr::new(place.address.ip(), port);
                    (port, scope.spawn(move || attempt(address)))
                })
            })
            .collect();
        let ended = |(port, attempt): (u16, thread::ScopedJoinHandle<'_, Answer>)| {
            (port, attempt.join().unwrap_or(Answer::Silent))
        };
        tries.into_iter().map(|tries| tries.map(ended)).collect()
    });
    let all = || {
        places.iter().zip(&answers).flat_map(|(place, answers)| {
            answers.iter().map(move |(port, answer)| (place.address.ip(), *port, answer))
        })
    };
    let open = answers.iter().position(|answers| answers[0].1 == Answer::Open);

    let closed: Vec<String> = all()
        .filter_map(|(ip, port, answer)| match answer {
            Answer::Refused => Some(format!("{ip} port {port}: nothing listens")),
            Answer::NoWay(why) => Some(format!("{ip} port {port}: {why}")),
            Answer::Open | Answer::TurnedAway | Answer::Silent => None,
        })
        .collect();
    let that = |wanted: Answer| -> Vec<String> {
        let such = all().filter(|(.., answer)| **answer == wanted);
        such.map(|(ip, port, _)| format!("{ip} port {port}")).collect()
    };
    let (silent, turned_away) = (that(Answer::Silent), that(Answer::TurnedAway));

    let remedy = "start the HSM (`strongroom status` on its machine shows its state), or correct the \
                  address in the configuration";
    report.add(if closed.is_empty() {
        let reached = all().filter(|(.., answer)| **answer == Answer::Open).count();
        Finding::good("ports", format!("{reached} of {} are open", 3 * places.len()))
    } else if open.is_none() && silent.is_empty() && turned_away.is_empty() {
        Finding::failed("ports", closed.join("; "), remedy)
    } else {
        Finding::warning("ports", closed.join("; "), remedy)
    });

    let from = places.first().and_then(|place| source(place.address));
    let from = from.map_or_else(String::new, |from| format!(" from {from}"));
    let (what, remedy) = if turned_away.is_empty() {
        (
            format!("no answer at all{from}: {}", silent.join(", ")),
            "allow TCP 2223 to 2225 from this machine in every firewall on the way. If none of an HSM's \
             ports answers, its machine may be down",
        )
    } else {
        (
            format!("turned away{from}: {}", turned_away.join(", ")),
            "let this machine's address in: `cloudhsm-cli cluster security-group set`, on a machine that \
             is let in. A cluster that is not initialised turns all clients away",
        )
    };
    report.add(match (silent.is_empty() && turned_away.is_empty(), open) {
        (true, _) => Finding::good("security group", "this machine is allowed"),
        (false, Some(_)) => Finding::warning("security group", what, remedy),
        (false, None) => Finding::failed("security group", what, remedy),
    });
    let reached = places.iter().zip(&answers).filter(|(_, answers)| answers[0].1 == Answer::Open);
    reached.map(|(place, _)| place.server.clone()).collect()
}

fn attempt(address: SocketAddr) -> Answer {
    match TcpStream::connect_timeout(&address, PATIENCE) {
        Ok(stream) if is_turned_away(&stream) => Answer::TurnedAway,
        Ok(_) => Answer::Open,
        Err(e) => match e.kind() {
            ErrorKind::ConnectionRefused => Answer::Refused,
            ErrorKind::TimedOut | ErrorKind::WouldBlock => Answer::Silent,
            _ => Answer::NoWay(e.to_string()),
        },
    }
}

/// Whether the peer closes the connection before we send anything.
fn is_turned_away(mut stream: &TcpStream) -> bool {
    let _ = stream.set_read_timeout(Some(FIRST_WORD_PATIENCE));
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
