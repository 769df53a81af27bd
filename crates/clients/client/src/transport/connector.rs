//! Finds sockets to a token directory's process for a program that has given up its rights (`docs/spec/softhsm2.md`).

use std::io::{self, Write as _};
use std::sync::{Arc, Weak};

use strongroom_wire::frame::CONNECTOR_BYTE;

use super::socket::Socket;
use crate::client::ClientState;

/// Shared by the clients of a directory's tokens.
pub(super) struct DirectoryConnector {
    socket: Socket,
    /// They stay open when their connections are dropped, because a program that can't make sockets can't replace them.
    reserves: Vec<Socket>,
    clients: Vec<Weak<ClientState>>,
}

/// Why [`DirectoryConnector::connect`] has no socket.
pub(super) enum ConnectorError {
    /// The program can't make one, and its threads use all that it has.
    Busy,
    /// The process has ended.
    Closed,
}

impl DirectoryConnector {
    /// Makes a new connection to the process a connector. `reserve` is an idle connection's socket.
    pub(super) fn new(mut socket: Socket, reserve: Socket) -> io::Result<Self> {
        socket.write_all(&[CONNECTOR_BYTE])?;
        Ok(Self { socket, reserves: vec![reserve], clients: Vec::new() })
    }

    /// From now on, other tokens may take this client's idle connections.
    pub(super) fn add_client(&mut self, client: &Arc<ClientState>) {
        self.clients.push(Arc::downgrade(client));
    }

    /// A socket that is ready for Hello. If the program can't have a new one, it is that of another token's connection.
    pub(super) fn connect(&mut self) -> Result<Socket, ConnectorError> {
        // The process never writes to the connector.
        if !self.socket.is_quiet() {
            return Err(ConnectorError::Closed);
        }
        // A reserve comes first, because a seccomp filter may kill a program that asks for a socket.
        if let Some(free) = self.reserves.iter().find(|it| !it.is_shared() && it.is_quiet()) {
            return Ok(free.share());
        }
        if let Ok((ours, theirs)) = Socket::pair() {
            let passed = self.socket.pass(&theirs, CONNECTOR_BYTE);
            return passed.map(|()| ours).map_err(|_| ConnectorError::Closed);
        }
        let mut clients = self.clients.iter().filter_map(Weak::upgrade);
        let idle = clients.find_map(|client| client.pool.take_idle());
        let socket = idle.ok_or(ConnectorError::Busy)?.socket().share();
        if !socket.is_shared() {
            self.reserves.push(socket.share());
        }
        Ok(socket)
    }
}
