//! A DHCP client (RFC 2131). It takes address, gateway, resolvers and MTU from the network, and nothing else.
//!
//! It has a UDP socket and no raw one, so until it has an address it asks servers to answer by broadcast.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

use ipnet::Ipv4Net;
use nix::sys::socket::{setsockopt, sockopt::BindToDevice};
use smoltcp::wire::{
    DHCP_CLIENT_PORT, DHCP_SERVER_PORT, DhcpMessageType, DhcpPacket, DhcpRepr, EthernetAddress,
};
use strongroom_files::from_hex;
use strongroom_protocols::appliance::layout::is_interface_address;

use super::{CARD_NAME, NetworkCard, NetworkSettings};
use crate::{Result, failed, log};

const OPTION_SUBNET_MASK: u8 = 1;
const OPTION_ROUTER: u8 = 3;
const OPTION_RESOLVERS: u8 = 6;
const OPTION_MTU: u8 = 26;
/// What every IPv4 host must take.
const MTU_MIN: u16 = 576;
/// BOOTP's size. Some relays drop shorter packets.
const REQUEST_BYTES: usize = 300;
const REPLY_TIMEOUT: Duration = Duration::from_secs(4);
/// So that no server can make the client send without a pause.
const LEASE_SECONDS_MIN: u32 = 10;

#[derive(Debug, PartialEq, Eq)]
struct DhcpLease {
    settings: NetworkSettings,
    server: Ipv4Addr,
    duration: Duration,
}

#[derive(Debug, PartialEq, Eq)]
enum DhcpReply {
    Offer { address: Ipv4Addr, server: Ipv4Addr },
    Ack(DhcpLease),
    Nak,
}

struct DhcpClient {
    socket: UdpSocket,
    hardware_address: EthernetAddress,
    transaction_id: u32,
}

/// Keeps the card configured. Returns only if it can't begin.
pub(super) fn run(card: &mut NetworkCard) -> Result {
    let mut client = DhcpClient::new()?;
    let mut apply = |settings| card.apply(settings).unwrap_or_else(log::print);
    loop {
        log::print("asking for an address by DHCP");
        let mut lease = Some(client.acquire());
        while let Some(current) = lease {
            apply(Some(current.settings.clone()));
            lease = client.renew(&current);
        }
        apply(None);
    }
}

impl DhcpClient {
    fn new() -> Result<Self> {
        let address = from_hex(&NetworkCard::attribute("address")?.replace(':', ""));
        let hardware_address = EthernetAddress(address.ok_or("the card has no Ethernet address")?);
        let socket =
            UdpSocket::bind((Ipv4Addr::UNSPECIFIED, DHCP_CLIENT_PORT)).map_err(failed("DHCP"))?;
        socket.set_broadcast(true).map_err(failed("DHCP"))?;
        // Without an address there is no route that would choose the card.
        setsockopt(&socket, BindToDevice, &CARD_NAME.into()).map_err(failed("DHCP"))?;
        Ok(Self { socket, hardware_address, transaction_id: 0 })
    }

    fn acquire(&mut self) -> DhcpLease {
        loop {
            let retry_at = Instant::now() + REPLY_TIMEOUT;
            let discover = self.begin(DhcpMessageType::Discover);
            if let Some(DhcpReply::Offer { address, server }) =
                self.exchange(&discover, Ipv4Addr::BROADCAST)
            {
                let request = DhcpRepr {
                    message_type: DhcpMessageType::Request,
                    requested_ip: Some(address),
                    server_identifier: Some(server),
                    ..discover
                };
                if let Some(DhcpReply::Ack(lease)) = self.exchange(&request, Ipv4Addr::BROADCAST) {
                    return lease;
                }
            }
            sleep_until(retry_at);
        }
    }

    /// Section 4.4.5: asks the lease's server from half of its time on, and any server in the last eighth.
    fn renew(&mut self, lease: &DhcpLease) -> Option<DhcpLease> {
        let end = Instant::now() + lease.duration;
        loop {
            let left = end.checked_duration_since(Instant::now())?;
            std::thread::sleep((left / 2).max(Duration::from_secs(1)));
            let is_rebinding = end.saturating_duration_since(Instant::now()) <= lease.duration / 8;
            let client_ip = lease.settings.address.addr();
            let request =
                DhcpRepr { client_ip, broadcast: false, ..self.begin(DhcpMessageType::Request) };
            match self
                .exchange(&request, if is_rebinding { Ipv4Addr::BROADCAST } else { lease.server })
            {
                Some(DhcpReply::Ack(renewed)) => return Some(renewed),
                Some(DhcpReply::Nak) => return None,
                _ => {}
            }
        }
    }

    /// The first message of a new transaction.
    fn begin(&mut self, message_type: DhcpMessageType) -> DhcpRepr<'static> {
        let mut id = [0; 4];
        // A repeated id only lets a late reply through.
        let _ = strongroom_crypto::random(&mut id);
        self.transaction_id = u32::from_ne_bytes(id);
        message(message_type, self.transaction_id, self.hardware_address)
    }

    /// `None` if no fitting reply comes in time.
    fn exchange(&self, request: &DhcpRepr<'_>, server: Ipv4Addr) -> Option<DhcpReply> {
        self.socket.send_to(&encode(request)?, (server, DHCP_SERVER_PORT)).ok()?;
        let (deadline, mut buffer) = (Instant::now() + REPLY_TIMEOUT, [0; 1500]);
        loop {
            self.socket
                .set_read_timeout(Some(deadline.checked_duration_since(Instant::now())?))
                .ok()?;
            let length = self.socket.recv(&mut buffer).ok()?;
            let reply = parse_reply(&buffer[..length], self.transaction_id, self.hardware_address);
            // A second server's offer may come after the request.
            let wants_offer = request.message_type == DhcpMessageType::Discover;
            if let Some(reply) =
                reply.filter(|it| matches!(it, DhcpReply::Offer { .. }) == wants_offer)
            {
                return Some(reply);
            }
        }
    }
}

fn message(
    message_type: DhcpMessageType,
    transaction_id: u32,
    hardware_address: EthernetAddress,
) -> DhcpRepr<'static> {
    DhcpRepr {
        message_type,
        transaction_id,
        secs: 0,
        client_hardware_address: hardware_address,
        client_ip: Ipv4Addr::UNSPECIFIED,
        your_ip: Ipv4Addr::UNSPECIFIED,
        server_ip: Ipv4Addr::UNSPECIFIED,
        router: None,
        subnet_mask: None,
        relay_agent_ip: Ipv4Addr::UNSPECIFIED,
        broadcast: true,
        requested_ip: None,
        client_identifier: Some(hardware_address),
        server_identifier: None,
        parameter_request_list: Some(&[
            OPTION_SUBNET_MASK,
            OPTION_ROUTER,
            OPTION_RESOLVERS,
            OPTION_MTU,
        ]),
        dns_servers: None,
        max_size: None,
        lease_duration: None,
        renew_duration: None,
        rebind_duration: None,
        additional_options: &[],
    }
}

fn encode(message: &DhcpRepr<'_>) -> Option<[u8; REQUEST_BYTES]> {
    let mut bytes = [0; REQUEST_BYTES];
    message.emit(&mut DhcpPacket::new_unchecked(&mut bytes)).ok()?;
    Some(bytes)
}

fn parse_reply(
    bytes: &[u8],
    transaction_id: u32,
    hardware_address: EthernetAddress,
) -> Option<DhcpReply> {
    let packet = DhcpPacket::new_checked(bytes).ok()?;
    let reply = DhcpRepr::parse(&packet).ok()?;
    if (reply.transaction_id, reply.client_hardware_address) != (transaction_id, hardware_address) {
        return None;
    }
    let server = reply.server_identifier?;
    match reply.message_type {
        DhcpMessageType::Offer => Some(DhcpReply::Offer { address: reply.your_ip, server }),
        DhcpMessageType::Nak => Some(DhcpReply::Nak),
        DhcpMessageType::Ack => {
            let address = Ipv4Net::with_netmask(reply.your_ip, reply.subnet_mask?).ok();
            // `reply.router` is empty if the option lists several.
            let routers = packet.options().find(|option| option.kind == OPTION_ROUTER);
            let mtu = packet.options().find(|option| option.kind == OPTION_MTU);
            let mtu = mtu.and_then(|option| option.data.try_into().ok()).map(u16::from_be_bytes);
            let settings = NetworkSettings {
                mtu: mtu.filter(|it| *it >= MTU_MIN),
                address: address.filter(|it| is_interface_address(*it))?,
                gateway: routers
                    .and_then(|option| option.data.first_chunk::<4>().copied())
                    .map(Ipv4Addr::from),
                resolvers: reply.dns_servers.iter().flatten().copied().map(IpAddr::from).collect(),
            };
            let duration = Duration::from_secs(reply.lease_duration?.max(LEASE_SECONDS_MIN).into());
            Some(DhcpReply::Ack(DhcpLease { settings, server, duration }))
        }
        _ => None,
    }
}

fn sleep_until(time: Instant) {
    std::thread::sleep(time.saturating_duration_since(Instant::now()));
}

/// Whether a client whose transaction id and hardware address are zero accepts this reply.
pub fn parse_for_fuzzing(bytes: &[u8]) -> bool {
    parse_reply(bytes, 0, EthernetAddress([0; 6])).is_some()
}

#[cfg(test)]
mod tests {
    use smoltcp::wire::DhcpOption;

    use super::*;

    #[test]
    fn dhcp_lease_needs_own_transaction_and_usable_address() {
        let (card, server) = (EthernetAddress([2; 6]), Ipv4Addr::new(192, 0, 2, 1));
        let parse = |address: [u8; 4], transaction_id| {
            let ack = DhcpRepr {
                your_ip: address.into(),
                subnet_mask: Some(Ipv4Addr::new(255, 255, 255, 0)),
                server_identifier: Some(server),
                lease_duration: Some(0),
                additional_options: &[
                    DhcpOption { kind: OPTION_ROUTER, data: &[192, 0, 2, 1, 192, 0, 2, 2] },
                    DhcpOption { kind: OPTION_MTU, data: &[5, 180] },
                ],
                ..message(DhcpMessageType::Ack, transaction_id, card)
            };
            parse_reply(&encode(&ack).unwrap(), 7, card)
        };
        let address = "192.0.2.10/24".parse().unwrap();
        let settings = NetworkSettings {
            address,
            gateway: Some(server),
            resolvers: Vec::new(),
            mtu: Some(1460),
        };
        let lease = DhcpLease { settings, server, duration: Duration::from_secs(10) };
        assert_eq!(parse([192, 0, 2, 10], 7), Some(DhcpReply::Ack(lease)));
        assert_eq!(parse([192, 0, 2, 10], 8), None);
        assert_eq!(parse([127, 0, 0, 1], 7), None);
    }
}
