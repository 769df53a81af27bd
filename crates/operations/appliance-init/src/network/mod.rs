//! Gives the first network card its IPv4 address, from the configuration or by DHCP. The server does not wait for it.

pub(crate) mod dhcp;
mod netlink;

use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use ipnet::Ipv4Net;
use strongroom_protocols::appliance::layout::ApplianceConfiguration;

use crate::{Result, failed, log};

const CARD_NAME: &str = "eth0";
const LOOPBACK_INDEX: u32 = 1;
/// /etc/resolv.conf links to it.
const RESOLVERS_FILE: &str = "/run/resolv.conf";
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, PartialEq, Eq)]
struct NetworkSettings {
    address: Ipv4Net,
    gateway: Option<Ipv4Addr>,
    resolvers: Vec<IpAddr>,
    mtu: Option<u16>,
}

struct NetworkCard {
    index: u32,
    /// The configuration's, which replace those from DHCP.
    resolvers: Vec<IpAddr>,
    address: Option<Ipv4Net>,
    /// Only once all of them are in force, so that the next call repeats a step that has failed.
    settings: Option<NetworkSettings>,
}

pub(crate) fn start(configuration: &ApplianceConfiguration) -> Result {
    netlink::set_link_up(LOOPBACK_INDEX).map_err(failed("cannot start the loopback interface"))?;
    let (address, gateway, resolvers) =
        (configuration.address, configuration.gateway, configuration.resolvers.clone());
    std::thread::spawn(move || {
        let configured = NetworkCard::wait(resolvers).and_then(|mut card| match address {
            Some(address) => {
                let settings =
                    NetworkSettings { address, gateway, resolvers: Vec::new(), mtu: None };
                while let Err(problem) = card.apply(Some(settings.clone())) {
                    log::print(format_args!("the network does not work yet: {problem}"));
                    std::thread::sleep(RETRY_INTERVAL);
                }
                Ok(())
            }
            None => dhcp::run(&mut card),
        });
        if let Err(problem) = configured {
            log::print(format_args!("the network does not work: {problem}"));
        }
    });
    Ok(())
}

impl NetworkCard {
    fn wait(resolvers: Vec<IpAddr>) -> Result<Self> {
        if Self::attribute("ifindex").is_err() {
            log::print(
                "waiting for a network card: it must be virtio, e1000, e1000e, vmxnet3, ENA, gVNIC or Hyper-V's",
            );
            while Self::attribute("ifindex").is_err() {
                std::thread::sleep(Duration::from_secs(1));
            }
        }
        let index = Self::attribute("ifindex")?.parse().map_err(failed(CARD_NAME))?;
        netlink::set_link_up(index).map_err(failed(CARD_NAME))?;
        Ok(Self { index, resolvers, address: None, settings: None })
    }

    fn attribute(name: &str) -> Result<String> {
        let text = fs::read_to_string(format!("/sys/class/net/{CARD_NAME}/{name}"));
        Ok(text.map_err(failed(CARD_NAME))?.trim().to_owned())
    }

    /// Connections survive a change that keeps the address.
    fn apply(&mut self, settings: Option<NetworkSettings>) -> Result {
        if settings.is_some() && settings == self.settings {
            return Ok(());
        }
        self.settings = None;
        if let Some(old) =
            self.address.take_if(|old| settings.as_ref().is_none_or(|new| new.address != *old))
        {
            netlink::remove_address(self.index, old).map_err(failed(old))?;
            log::print(format_args!("gave up the address {old}"));
        }
        let Some(new) = settings else { return Ok(()) };
        if let Some(mtu) = new.mtu.filter(|it| Self::attribute("mtu") != Ok(it.to_string())) {
            // Smaller packets still work with the card's own.
            match netlink::set_mtu(self.index, mtu) {
                Ok(()) => log::print(format_args!("MTU {mtu}")),
                Err(error) => log::print(format_args!("cannot set the MTU {mtu}: {error}")),
            }
        }
        netlink::add_address(self.index, new.address).map_err(failed(new.address))?;
        if self.address.replace(new.address).is_none() {
            log::print(format_args!("address {}", new.address));
        }
        let resolvers = if self.resolvers.is_empty() { &new.resolvers } else { &self.resolvers };
        let lines: Vec<_> = resolvers.iter().map(|it| format!("nameserver {it}\n")).collect();
        fs::write(RESOLVERS_FILE, lines.concat()).map_err(failed(RESOLVERS_FILE))?;
        if let Some(gateway) = new.gateway {
            netlink::set_default_route(self.index, gateway)
                .map_err(failed(format!("the gateway {gateway}")))?;
        }
        self.settings = Some(new);
        Ok(())
    }
}
