//! The addresses of a region's HSMs: one each, spread over three zones.
//!
//! HSM n of a region whose first one listens on 127.x.y.z has 127.x.(y + n mod 3).(z + n div 3), so
//! that each zone is a subnet. All have the same port offset: an HSM's process can reach no other
//! ports.

use std::net::{IpAddr, Ipv4Addr, TcpListener};

use strongroom_wire::{PORT_ADMINISTRATION, PORT_CLIENTS, PORT_PEERS};

use crate::{Result, usage};

/// The zones of `up`'s region. They follow AWS's pattern, but AWS does not use them.
pub const ZONES: [&str; 3] = ["sr-central-1a", "sr-central-1b", "sr-central-1c"];

/// One HSM's address and zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HsmLocation {
    /// Where it listens.
    pub address: IpAddr,
    /// Its availability zone.
    pub zone: &'static str,
}

/// The place of HSM `number`, from 0, of a region whose first one listens on `first`.
///
/// # Errors
/// If there is no such address.
pub fn hsm_location(first: IpAddr, number: usize) -> Result<HsmLocation> {
    let zone = ZONES[number % ZONES.len()];
    let none = || {
        usage!(
            "cannot assign addresses to {} HSMs starting at {first}: choose another --address in 127.0.0.0/8",
            number + 1,
        )
    };
    match first {
        first if number == 0 => Ok(HsmLocation { address: first, zone }),
        IpAddr::V4(v4) if v4.is_loopback() => {
            let [a, b, c, d] = v4.octets();
            let add = |octet: u8, more: usize| {
                usize::from(octet).checked_add(more).and_then(|sum| u8::try_from(sum).ok())
            };
            let c = add(c, number % ZONES.len()).ok_or_else(none)?;
            let d = add(d, number / ZONES.len()).ok_or_else(none)?;
            Ok(HsmLocation { address: Ipv4Addr::new(a, b, c, d).into(), zone })
        }
        // The machine may have such an address only once.
        _ => Err(none()),
    }
}

/// Whether an HSM could listen at this address of this machine.
pub fn is_free(address: IpAddr, port_offset: u16) -> bool {
    [PORT_CLIENTS, PORT_ADMINISTRATION, PORT_PEERS]
        .into_iter()
        .all(|port| TcpListener::bind((address, port.saturating_add(port_offset))).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hsms_are_spread_over_three_zones_each_on_its_own_address() {
        let first = IpAddr::from([127, 0, 1, 10]);
        let at = |number| {
            let location = hsm_location(first, number).unwrap();
            (location.address.to_string(), location.zone)
        };
        assert_eq!(at(0), ("127.0.1.10".to_owned(), "sr-central-1a"));
        assert_eq!(at(1), ("127.0.2.10".to_owned(), "sr-central-1b"));
        assert_eq!(at(2), ("127.0.3.10".to_owned(), "sr-central-1c"));
        assert_eq!(at(3), ("127.0.1.11".to_owned(), "sr-central-1a"));
        assert_eq!(at(27), ("127.0.1.19".to_owned(), "sr-central-1a"));
    }

    #[test]
    fn another_address_is_one_hsms() {
        let first = IpAddr::from([192, 168, 1, 5]);
        assert_eq!(hsm_location(first, 0).unwrap().address, first);
        assert!(hsm_location(first, 1).is_err());
    }

    #[test]
    fn there_is_no_place_beyond_the_last_address() {
        assert!(hsm_location(IpAddr::from([127, 0, 255, 10]), 1).is_err());
        assert!(hsm_location(IpAddr::from([127, 0, 1, 255]), 3).is_err());
    }
}
