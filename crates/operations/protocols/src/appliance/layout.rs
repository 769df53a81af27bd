//! Where things are on an appliance's disk and in its running system, and the format of its configuration.
//!
//! | offset | content |
//! |---|---|
//! | 0 | an MBR, which needs no repair when the disk grows |
//! | 1 MiB | the [`ApplianceConfiguration`] |
//! | 2 MiB, 3 MiB | two copies of the volume's sealed key, once the server has an owner |
//! | 4 MiB | the EFI system partition, with the unified kernel image at [`BOOT_FILE`] |
//! | 128 MiB | the encrypted volume, to the end of the disk |
//!
//! deploy/appliance/disk.py writes the same layout.

use std::fs::File;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::FileExt as _;
use std::str::FromStr;

use ipnet::Ipv4Net;
use zeroize::Zeroizing;

use crate::server::ClaimToken;

const MIB: u64 = 1 << 20;

/// Where the configuration begins.
pub const CONFIGURATION_OFFSET: u64 = MIB;
/// Its length, with the zeros that follow the text.
pub const CONFIGURATION_BYTES: usize = 64 << 10;
/// Its first line, which also marks a disk as an appliance's.
pub const CONFIGURATION_MAGIC: &str = "strongroom appliance configuration 1\n";
/// Where the copies of the volume's sealed key are, each behind its length in two big-endian bytes.
pub const SEAL_OFFSETS: [u64; 2] = [2 * MIB, 3 * MIB];
/// The room for a copy: one block, so that it is written at once. All zeros while the server has no owner.
pub const SEAL_BYTES: usize = 4096;
/// Where the EFI system partition begins. It ends at [`VOLUME_OFFSET`].
pub const ESP_OFFSET: u64 = 4 * MIB;
/// The unified kernel image in that partition.
pub const BOOT_FILE: &str = "EFI/BOOT/BOOTX64.EFI";
/// Where the volume begins. An image ends here.
pub const VOLUME_OFFSET: u64 = 128 * MIB;
/// The smallest disk that an appliance formats.
pub const DISK_BYTES_MIN: u64 = 1_000_000_000;

/// The server's directory, on the volume.
pub const SERVER_DIR: &str = "/data/server";
/// Exists while the server has an owner.
pub const CLAIM_FILE: &str = "/data/server/claim.json";
/// Has entries while the server has an HSM.
pub const HSMS_DIR: &str = "/data/server/hsms";
/// From the server for init: the time servers, one on each line.
pub const TIME_SERVERS_FILE: &str = "/data/server/time-servers";
/// From the server for init: the variables of its next start, as lines `NAME=VALUE`.
pub const ENVIRONMENT_FILE: &str = "/data/server/environment";
/// The files from init for the server.
pub const RUNTIME_DIR: &str = "/run/appliance";
/// The token that claims the server.
pub const TOKEN_FILE: &str = "/run/appliance/token";
/// A copy of the volume's sealed key, without its length.
pub const SEAL_FILE: &str = "/run/appliance/seal";
/// Why the volume stays shut, if it does.
pub const LOCKED_FILE: &str = "/run/appliance/locked";
/// Exists while the disk lacks something that this boot has used, and says what.
pub const DISK_CHANGED_FILE: &str = "/run/appliance/disk-changed";
/// Exists while no time server answers, and says why.
pub const TIME_FAILURE_FILE: &str = "/run/appliance/time-failure";
/// The last messages of init and the kernel.
pub const SYSTEM_LOG_FILE: &str = "/run/appliance/system.log";

/// glibc asks no more than these.
pub const RESOLVERS_MAX: usize = 3;
const TOKEN_BYTES_MAX: usize = 1024;

/// All that an appliance takes from outside before it is claimed. Anyone who can write the disk can change it.
#[derive(Default)]
pub struct ApplianceConfiguration {
    /// Without one, DHCP gives address and gateway.
    pub address: Option<Ipv4Net>,
    /// The default route.
    pub gateway: Option<Ipv4Addr>,
    /// DNS servers, which replace those from DHCP.
    pub resolvers: Vec<IpAddr>,
    /// Without one, the appliance makes a token and prints it on its console.
    pub token: Option<ClaimToken>,
}

/// Why a configuration is refused. No message repeats its text, which may be a token or terminal commands.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigurationError {
    /// It lacks the first line, or is not text followed by zeros.
    #[error("it is not an appliance's configuration")]
    Format,
    /// The line of this number is unknown, repeated or malformed.
    #[error("line {0} is invalid or repeated: expected address=, gateway=, resolver= or token=")]
    Line(usize),
    /// The values don't work, or not together.
    #[error("{0}")]
    Value(&'static str),
}

impl ApplianceConfiguration {
    /// Parses the bytes at [`CONFIGURATION_OFFSET`].
    pub fn parse(area: &[u8]) -> Result<Self, ConfigurationError> {
        let length = area.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        let text = str::from_utf8(&area[..length]).ok().filter(|_| length <= CONFIGURATION_BYTES);
        let text = text.filter(|it| it.ends_with('\n'));
        let lines = text.and_then(|it| it.strip_prefix(CONFIGURATION_MAGIC));
        let mut configuration = Self::default();
        for (index, line) in lines.ok_or(ConfigurationError::Format)?.lines().enumerate() {
            configuration.take_line(line).ok_or(ConfigurationError::Line(index + 2))?;
        }
        configuration.check().map(|()| configuration)
    }

    /// The [`CONFIGURATION_BYTES`] that [`Self::parse`] accepts.
    pub fn encode(&self) -> Result<Zeroizing<Vec<u8>>, ConfigurationError> {
        self.check()?;
        let mut area = Zeroizing::new(Vec::with_capacity(CONFIGURATION_BYTES));
        area.extend(CONFIGURATION_MAGIC.bytes());
        let mut add = |name: &str, value: &str| {
            [name, "=", value, "\n"].iter().for_each(|part| area.extend(part.bytes()));
        };
        self.address.iter().for_each(|it| add("address", &it.to_string()));
        self.gateway.iter().for_each(|it| add("gateway", &it.to_string()));
        self.resolvers.iter().for_each(|it| add("resolver", &it.to_string()));
        self.token.iter().for_each(|it| add("token", it.text()));
        area.resize(CONFIGURATION_BYTES, 0);
        Ok(area)
    }

    fn take_line(&mut self, line: &str) -> Option<()> {
        fn set_once<T: FromStr>(field: &mut Option<T>, value: &str) -> Option<()> {
            field.replace(value.parse().ok()?).is_none().then_some(())
        }
        match line.split_once('=')? {
            ("address", value) => set_once(&mut self.address, value)?,
            ("gateway", value) => set_once(&mut self.gateway, value)?,
            ("resolver", value) => self.resolvers.push(value.parse().ok()?),
            ("token", value) if self.token.is_none() => {
                self.token = Some(ClaimToken::parse(value).ok()?);
            }
            _ => return None,
        }
        Some(())
    }

    fn check(&self) -> Result<(), ConfigurationError> {
        let is_unfit =
            |token: &str| token.len() > TOKEN_BYTES_MAX || token.contains(char::is_control);
        let problem = if self.address.is_some_and(|it| !is_interface_address(it)) {
            "the address is not a machine's: write it as in 192.0.2.10/24"
        } else if self.gateway.is_some() && self.address.is_none() {
            "a gateway needs an address: give both, or neither for DHCP"
        } else if self
            .gateway
            .is_some_and(|it| !is_unicast(it) || Some(it) == self.address.map(|own| own.addr()))
        {
            "the gateway is not another machine's address"
        } else if self.resolvers.len() > RESOLVERS_MAX {
            "there are more than 3 resolvers"
        } else if self.token.as_ref().is_some_and(|it| is_unfit(it.text())) {
            "the token has control characters, or more than 1024 bytes"
        } else {
            return Ok(());
        };
        Err(ConfigurationError::Value(problem))
    }
}

/// Whether a machine has written to this raw disk. One that had no owner has left a volume, but no seal.
pub fn has_booted(disk: &File) -> bool {
    SEAL_OFFSETS.into_iter().chain([VOLUME_OFFSET]).any(|offset| {
        let mut block = [0; SEAL_BYTES];
        disk.read_exact_at(&mut block, offset).is_ok() && block != [0; SEAL_BYTES]
    })
}

/// Whether a network card can have this address.
pub fn is_interface_address(address: Ipv4Net) -> bool {
    // RFC 3021: a network of one or two addresses has no reserved ones.
    let is_reserved = address.prefix_len() < 31
        && [address.network(), address.broadcast()].contains(&address.addr());
    is_unicast(address.addr()) && address.prefix_len() > 0 && !is_reserved
}

fn is_unicast(address: Ipv4Addr) -> bool {
    !(address.is_unspecified()
        || address.is_loopback()
        || address.is_multicast()
        || address.is_broadcast())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(lines: &str) -> Result<ApplianceConfiguration, ConfigurationError> {
        ApplianceConfiguration::parse(format!("{CONFIGURATION_MAGIC}{lines}\0\0").as_bytes())
    }

    #[test]
    fn appliance_configuration_survives_round_trip() {
        let lines = "address=192.0.2.10/24\ngateway=192.0.2.1\nresolver=2001:db8::1\ntoken=a token of enough characters=\n";
        let area = parse(lines).unwrap().encode().unwrap();
        assert_eq!(area.len(), CONFIGURATION_BYTES);
        assert!(area.starts_with(format!("{CONFIGURATION_MAGIC}{lines}\0").as_bytes()));
        assert!(parse("").unwrap().token.is_none());
    }

    #[test]
    fn invalid_appliance_configuration_is_refused() {
        assert_eq!(ApplianceConfiguration::parse(&[0; 64]).err(), Some(ConfigurationError::Format));
        assert_eq!(
            parse("resolver=192.0.2.1\nseal=file\n").err(),
            Some(ConfigurationError::Line(3))
        );
        for lines in [
            "address=192.0.2.10/24",
            "address=192.0.2.10\n",
            "address=192.0.2.0/24\n",
            "address=127.0.0.2/8\n",
            "address=192.0.2.10/24\naddress=192.0.2.11/24\n",
            "address=192.0.2.10/24\ngateway=192.0.2.10\n",
            "gateway=192.0.2.1\n",
            "resolver=192.0.2.1 options\n",
            &"resolver=192.0.2.1\n".repeat(4),
            "token=short\n",
            "token=a token of enough \x1b characters\n",
            "\0\n",
        ] {
            assert!(parse(lines).is_err(), "{lines:?}");
        }
    }
}
