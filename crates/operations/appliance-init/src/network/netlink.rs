//! The requests of rtnetlink(7) that the appliance needs. Names are those of the kernel's headers.

use std::io;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, recv, send, socket_with,
};

const HEADER_BYTES: usize = 16;
const NLM_F_REQUEST_ACK: u16 = 0x5;
const NLM_F_CREATE_REPLACE: u16 = 0x500;
const RTM_SETLINK: u16 = 19;
const RTM_NEWADDR: u16 = 20;
const RTM_DELADDR: u16 = 21;
const RTM_NEWROUTE: u16 = 24;
const AF_INET: u8 = 2;
const IFF_UP: u32 = 1;
const IFLA_MTU: u16 = 4;
const IFA_ADDRESS: u16 = 1;
const IFA_LOCAL: u16 = 2;
const RTA_OIF: u16 = 4;
const RTA_GATEWAY: u16 = 5;
const RT_TABLE_MAIN: u8 = 254;
const RTPROT_STATIC: u8 = 4;
const RTN_UNICAST: u8 = 1;
const RTNH_F_ONLINK: u32 = 4;

pub(super) fn set_link_up(index: u32) -> io::Result<()> {
    // struct ifinfomsg: family and type, index, flags, the flags to change.
    request(RTM_SETLINK, 0, [0, index, IFF_UP, IFF_UP].map(u32::to_ne_bytes).as_flattened(), &[])
}

pub(super) fn set_mtu(index: u32, mtu: u16) -> io::Result<()> {
    let link = [0, index, 0, 0].map(u32::to_ne_bytes);
    request(RTM_SETLINK, 0, link.as_flattened(), &[(IFLA_MTU, u32::from(mtu).to_ne_bytes())])
}

pub(super) fn add_address(index: u32, address: Ipv4Net) -> io::Result<()> {
    address_request(RTM_NEWADDR, NLM_F_CREATE_REPLACE, index, address)
}

/// The routes through it go too.
pub(super) fn remove_address(index: u32, address: Ipv4Net) -> io::Result<()> {
    address_request(RTM_DELADDR, 0, index, address)
}

/// The gateway may lie outside the card's network, as it does where a cloud hands out a /32.
pub(super) fn set_default_route(index: u32, gateway: Ipv4Addr) -> io::Result<()> {
    // struct rtmsg: family, two prefix lengths, type of service; table, protocol, scope, type; flags.
    let route = [
        [AF_INET, 0, 0, 0],
        [RT_TABLE_MAIN, RTPROT_STATIC, 0, RTN_UNICAST],
        RTNH_F_ONLINK.to_ne_bytes(),
    ];
    let attributes = [(RTA_GATEWAY, gateway.octets()), (RTA_OIF, index.to_ne_bytes())];
    request(RTM_NEWROUTE, NLM_F_CREATE_REPLACE, route.as_flattened(), &attributes)
}

fn address_request(kind: u16, flags: u16, index: u32, address: Ipv4Net) -> io::Result<()> {
    // struct ifaddrmsg: family, prefix length, flags, scope; index.
    let body = [[AF_INET, address.prefix_len(), 0, 0], index.to_ne_bytes()];
    request(
        kind,
        flags,
        body.as_flattened(),
        &[IFA_LOCAL, IFA_ADDRESS].map(|name| (name, address.addr().octets())),
    )
}

fn request(kind: u16, flags: u16, body: &[u8], attributes: &[(u16, [u8; 4])]) -> io::Result<()> {
    const ATTRIBUTE_BYTES: u16 = 8;
    let length = HEADER_BYTES + body.len() + attributes.len() * usize::from(ATTRIBUTE_BYTES);
    let mut message = (length as u32).to_ne_bytes().to_vec();
    message.extend([kind, flags | NLM_F_REQUEST_ACK].map(u16::to_ne_bytes).as_flattened());
    message.resize(HEADER_BYTES, 0);
    message.extend(body);
    for (name, value) in attributes {
        message.extend([ATTRIBUTE_BYTES, *name].map(u16::to_ne_bytes).as_flattened());
        message.extend(value);
    }
    let socket = socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, None)?;
    send(&socket, &message, SendFlags::empty())?;
    // The acknowledgement begins with 0 or a negative errno.
    let mut reply = [0; HEADER_BYTES + 4];
    recv(&socket, &mut reply, RecvFlags::empty())?;
    let [.., a, b, c, d] = reply;
    match i32::from_ne_bytes([a, b, c, d]) {
        0 => Ok(()),
        code => Err(io::Error::from_raw_os_error(-code)),
    }
}
