//! A server as its owner names it: `NAME[:PORT][=ADDRESS]`.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use strongroom_wire::PORT_SUPERVISOR;
use strongroom_wire::admin::MemberStatus;

/// RFC 1035, section 2.3.4.
const NAME_CHARS_MAX: usize = 253;
const LABEL_CHARS_MAX: usize = 63;
/// The highest port of a server is its metrics', 9226.
const PORT_OFFSET_MAX: u16 = u16::MAX - 9226;

/// Where a server is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ServerLocation {
    /// The DNS name or IP address by which members and clients know it, in canonical form.
    pub name: String,
    /// Added to all its ports.
    pub port_offset: u16,
    /// Where this machine reaches it, if not by its name.
    pub via: Option<String>,
}

impl ServerLocation {
    /// A member's server, as the cluster names it.
    pub fn of_member(member: &MemberStatus) -> Self {
        let port_offset = u16::try_from(member.port_offset).unwrap_or_default();
        Self { name: member.name.clone(), port_offset, via: None }
    }

    /// The host that this machine connects to.
    pub fn host(&self) -> &str {
        self.via.as_deref().unwrap_or(&self.name)
    }

    /// One of its ports, given by the default number.
    pub fn port(&self, default: u16) -> u16 {
        default.saturating_add(self.port_offset)
    }

    /// `HOST:PORT`, as in a URL, for a port given by the default number.
    pub fn authority(&self, default: u16) -> String {
        host_and_port(self.host(), self.port(default))
    }

    /// The offset of a server whose supervisor listens on `port`.
    ///
    /// # Errors
    /// If no server can have that port.
    pub fn offset_of(port: u16) -> Result<u16, String> {
        let offset = port.checked_sub(PORT_SUPERVISOR).filter(|offset| *offset <= PORT_OFFSET_MAX);
        offset.ok_or_else(|| {
            let highest = PORT_SUPERVISOR + PORT_OFFSET_MAX;
            format!("a server's port must be from {PORT_SUPERVISOR} to {highest}, and not {port}")
        })
    }
}

impl FromStr for ServerLocation {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, via) =
            text.split_once('=').map_or((text, None), |(name, via)| (name, Some(via)));
        // A bare IPv6 address has colons too.
        let (name, port) = match name.rsplit_once(':') {
            Some((host, port))
                if host.ends_with(']') || !(host.contains(':') || host.starts_with('[')) =>
            {
                (host, port.parse().map_err(|_| format!("invalid port {port:?}"))?)
            }
            _ => (name, PORT_SUPERVISOR),
        };
        Ok(Self {
            name: canonical_host(name)?,
            port_offset: Self::offset_of(port)?,
            via: via.map(canonical_host).transpose()?,
        })
    }
}

impl fmt::Display for ServerLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.port_offset {
            0 => f.write_str(&self.name)?,
            _ => f.write_str(&host_and_port(&self.name, self.port(PORT_SUPERVISOR)))?,
        }
        self.via.iter().try_for_each(|via| write!(f, "={via}"))
    }
}

impl TryFrom<String> for ServerLocation {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<ServerLocation> for String {
    fn from(location: ServerLocation) -> Self {
        location.to_string()
    }
}

fn host_and_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

fn canonical_host(text: &str) -> Result<String, String> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    if let Ok(address) = bare.parse::<IpAddr>() {
        if address.is_unspecified() {
            return Err(format!(
                "{address} is no machine's address: give the server's name or address"
            ));
        }
        return Ok(address.to_canonical().to_string());
    }
    let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
    let is_label = |label: &str| {
        (1..=LABEL_CHARS_MAX).contains(&label.len())
            && !label.starts_with('-')
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    // The resolver would read 10.1.2 or 010.0.0.1 as some other address.
    let is_numeric = name.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    if name.len() > NAME_CHARS_MAX || is_numeric || !name.split('.').all(is_label) {
        return Err(format!("{text:?} is neither a DNS name nor an IP address"));
    }
    Ok(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locations_have_one_canonical_form() {
        for (typed, canonical) in [
            ("HSM1.Example.", "hsm1.example"),
            ("hsm1:2226", "hsm1"),
            ("10.0.0.1:2326", "10.0.0.1:2326"),
            ("2001:DB8:0::1", "2001:db8::1"),
            ("[2001:db8::1]", "2001:db8::1"),
            ("[2001:db8::1]:2326=[::1]", "[2001:db8::1]:2326=::1"),
            ("pod-0.hsm=127.0.0.2", "pod-0.hsm=127.0.0.2"),
        ] {
            let location: ServerLocation = typed.parse().unwrap();
            assert_eq!(location.to_string(), canonical);
            assert_eq!(canonical.parse(), Ok(location));
        }
    }

    #[test]
    fn malformed_locations_are_refused() {
        for typed in
            ["", "a b", "a..b", "-x", "10.1.2", "0.0.0.0", "a:22", "a:x", "a=", "https://a", "a/b"]
        {
            assert!(typed.parse::<ServerLocation>().is_err(), "{typed}");
        }
    }
}
