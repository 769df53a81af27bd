//! A connection that passes sockets instead of requests (`docs/spec/softhsm2.md`).
//!
//! Its user was checked when it was accepted. So a program that has given up its rights since can still reach its tokens.

use std::io::{self, IoSliceMut};
use std::mem::MaybeUninit;
use std::time::Duration;

use rustix::io::retry_on_intr;
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recv, recvmsg};
use strongroom_wire::frame::CONNECTOR_BYTE;
use strongroom_wire::limits::HANDSHAKE_MS_MAX;

use crate::net::link::Socket;

/// Waits for a new connection's first byte, and leaves it unread.
pub(crate) fn is_connector(socket: &Socket) -> io::Result<bool> {
    let mut first = [0];
    socket.set_read_timeout(Some(Duration::from_millis(HANDSHAKE_MS_MAX)))?;
    retry_on_intr(|| recv(socket, &mut first, RecvFlags::PEEK))?;
    socket.set_read_timeout(None)?;
    Ok(first == [CONNECTOR_BYTE])
}

/// Gives each passed socket to `accept`, until the connector is closed.
pub(crate) fn receive_sockets(
    connector: &Socket,
    mut accept: impl FnMut(Socket),
) -> io::Result<()> {
    loop {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let received = retry_on_intr(|| {
            recvmsg(
                connector,
                &mut [IoSliceMut::new(&mut [0])],
                &mut control,
                RecvFlags::CMSG_CLOEXEC,
            )
        })?;
        if received.bytes == 0 {
            return Ok(());
        }
        for message in control.drain() {
            if let RecvAncillaryMessage::ScmRights(sockets) = message {
                sockets.for_each(|socket| accept(Socket::Unix(socket.into())));
            }
        }
    }
}
