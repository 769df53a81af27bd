//! Turns this machine's DNS names in the agent's options into addresses, once at its start.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, ToSocketAddrs};

use strongroom_provisioner::{Error, Result, usage};

/// Debian's `/etc/hosts` gives a machine's own name this address, which no other machine reaches.
const HOSTNAME_LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 1, 1));

/// The address of `IP:PORT` or `NAME:PORT`.
pub(crate) fn socket_address(text: &str) -> Result<SocketAddr> {
    text.parse().or_else(|_| own_address(text, text))
}

/// The address of `IP` or `NAME`.
pub(crate) fn ip_address(text: &str) -> Result<IpAddr> {
    text.parse().or_else(|_| own_address(text, (text, 0)).map(|address| address.ip()))
}

/// The lowest of a name's addresses that this machine has. IPv4 comes first, so that all hosts choose one family.
fn own_address(text: &str, name: impl ToSocketAddrs) -> Result<SocketAddr> {
    let found = name.to_socket_addrs().map_err(Error::io(format!("cannot resolve {text}")))?;
    let found: Vec<SocketAddr> = found.collect();
    let is_own = |ip: IpAddr| ip != HOSTNAME_LOOPBACK && TcpListener::bind((ip, 0)).is_ok();
    found.iter().copied().filter(|address| is_own(address.ip())).min().ok_or_else(|| {
        let found: Vec<_> = found.iter().map(|address| address.ip().to_string()).collect();
        usage!(
            "{text} resolves to {}, not to an address at which others reach this machine: correct DNS or /etc/hosts",
            found.join(", ")
        )
    })
}
