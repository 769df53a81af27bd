//! An HSM's listeners: bound before the process is confined, served once the HSM exists.

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use strongroom_files::pem::strict_certificates;

use crate::backup::BackupKeys;
use crate::certificates::{CertificateRole, pem_certificate};
use crate::hsm::Hsm;
use crate::net::local_socket::LocalSocket;
use crate::net::peers::{IDLE_TIMEOUT, PeerServer};
use crate::net::tls;
use crate::server::listener::{AdminPort, Listener, bind};
use crate::server::peer_requests::PeerRequests;
use crate::{Config, Endpoint, Error};

/// The resources that the process must acquire before it is confined.
pub(crate) enum StartupResources {
    Network {
        /// The listeners for clients, the provisioner and other HSMs, on each address.
        listeners: Vec<[TcpListener; 3]>,
        /// The provisioner's certificate, DER.
        provisioner: Vec<u8>,
        /// The port of other HSMs.
        peer_port: u16,
    },
    Local {
        folder: PathBuf,
        socket: PathBuf,
        idle: Duration,
    },
}

/// An HSM's open listeners.
pub(crate) struct Listeners {
    /// Those that the accept loop polls.
    pub(crate) polled: Vec<Listener>,
    /// On each address; none for a local HSM.
    pub(crate) peers: Vec<PeerServer>,
}

impl StartupResources {
    /// Binds, and reads the files outside the data folder.
    ///
    /// # Errors
    /// If a port is taken, or the provisioner's certificate does not read.
    pub(crate) fn prepare(config: &Config, folder: &Path) -> Result<Self, Error> {
        match &config.endpoint {
            Endpoint::Local { idle } => Ok(Self::Local {
                folder: folder.to_owned(),
                socket: LocalSocket::place(folder)?,
                idle: *idle,
            }),
            Endpoint::Network { provisioner, .. } => {
                let (Some(addresses), Some(peers)) =
                    (config.endpoint.listens(), config.endpoint.peers())
                else {
                    return Err(Error::Configuration(
                        "the port offset is too large: a port would exceed 65535".to_owned(),
                    ));
                };
                let pem = strongroom_files::read(provisioner, strict_certificates).map_err(
                    Error::io(format!("provisioner's certificate {}", provisioner.display())),
                )?;
                let bind_all = |[clients, administration, peers]: [_; 3]| {
                    Ok([bind(clients)?, bind(administration)?, bind(peers)?])
                };
                Ok(Self::Network {
                    listeners: addresses.into_iter().map(bind_all).collect::<Result<_, Error>>()?,
                    peer_port: peers.port(),
                    provisioner: pem_certificate(CertificateRole::Provisioner, &pem)?,
                })
            }
        }
    }

    /// Another folder that the process still needs once it is confined.
    pub(crate) fn socket_folder(&self) -> Option<&Path> {
        match self {
            Self::Network { .. } => None,
            Self::Local { socket, .. } => socket.parent(),
        }
    }

    /// The port of other HSMs that the process still calls once it is confined.
    pub(crate) fn peer_port(&self) -> Option<u16> {
        match self {
            Self::Network { peer_port, .. } => Some(*peer_port),
            Self::Local { .. } => None,
        }
    }

    /// Starts serving.
    ///
    /// # Errors
    /// If a certificate cannot be made, or the socket not bound.
    pub(crate) fn open(
        self,
        hsm: &Arc<Hsm>,
        backup_keys: Arc<BackupKeys>,
    ) -> Result<Listeners, Error> {
        match (self, &hsm.device) {
            (Self::Network { listeners, provisioner, .. }, Some(device)) => {
                let tls = tls::for_administration(device.identity.certified.clone(), &provisioner)?;
                let port = AdminPort { hsm: Arc::clone(hsm), tls, backup_keys };
                let (mut polled, mut servers) = (Vec::new(), Vec::new());
                for [clients, administration, peers] in listeners {
                    polled.push(Listener::Clients { listener: clients, hsm: Arc::clone(hsm) });
                    polled.push(Listener::Administration {
                        listener: administration,
                        port: port.clone(),
                    });
                    servers.push(PeerServer::start(
                        &hsm.runtime,
                        peers,
                        &device.identity,
                        Arc::clone(&hsm.versions),
                        Arc::new(PeerRequests(Arc::clone(hsm))),
                        IDLE_TIMEOUT,
                    )?);
                }
                Ok(Listeners { polled, peers: servers })
            }
            (Self::Local { folder, socket, idle }, None) => {
                let socket = LocalSocket::bind(&folder, socket)?;
                let polled = vec![Listener::Local { socket, hsm: Arc::clone(hsm), idle }];
                Ok(Listeners { polled, peers: Vec::new() })
            }
            _ => Err(Error::Start(
                "internal error: the HSM's device identity does not match its endpoint".to_owned(),
            )),
        }
    }
}
