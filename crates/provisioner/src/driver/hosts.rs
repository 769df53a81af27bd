//! The hosts that a control plane has enrolled, as files, so that commands and the control plane need not
//! talk to one another.
//!
//! ```text
//! hosts/control.crt, .key    what their agents know the control plane by
//! hosts/NAME/host.json       where its agent is, and what it offered when it was enrolled
//! hosts/NAME/erase/hsm-…     an HSM whose data it has to remove, and was not there to be told
//! ```

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};
use serde::{Deserialize, Serialize};

use super::messages::{LINE_BYTES_MAX, Offer, Reply, Request};
use crate::error::Error;
use crate::region::{HsmDescription, KeyFiles, read_json, write_json};
use crate::{owner, pinned, private_folder};

/// A first packet that is lost is sent again after a second.
const CONNECTING: Duration = Duration::from_secs(3);
/// The time-out of a simple answer.
const TELLING: Duration = Duration::from_secs(10);
/// The time-out for starting or stopping an HSM.
const WORKING: Duration = Duration::from_secs(60);
const FILE: &str = "host.json";
const ERASE: &str = "erase";

/// An enrolled host.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Host {
    #[serde(skip)]
    pub(crate) name: String,
    /// Its agent's address.
    pub(crate) address: SocketAddr,
    /// The fingerprint of its agent's certificate.
    pub(crate) fingerprint: String,
    pub(crate) offer: Offer,
}

impl Host {
    pub(crate) fn has(&self, address: IpAddr) -> bool {
        self.offer.addresses.contains(&address)
    }
}

/// The folder of enrolled hosts.
#[derive(Clone, Debug)]
pub(crate) struct Hosts {
    folder: PathBuf,
}

impl Hosts {
    pub(crate) fn new(folder: &Path) -> Self {
        Self { folder: folder.to_owned() }
    }

    /// All of them, by name.
    ///
    /// # Errors
    /// If a file does not read.
    pub(crate) fn all(&self) -> Result<Vec<Host>, Error> {
        let mut names = names(&self.folder)?;
        // The folder also holds the control plane's key and certificate.
        names.retain(|name| self.folder.join(name).is_dir());
        names.sort_unstable();
        names.iter().filter_map(|name| self.find(name).transpose()).collect()
    }

    /// # Errors
    /// If its file does not read.
    pub(crate) fn find(&self, name: &str) -> Result<Option<Host>, Error> {
        let host: Option<Host> = read_json(&self.folder.join(name).join(FILE))?;
        Ok(host.map(|host| Host { name: name.to_owned(), ..host }))
    }

    /// # Errors
    /// If it can't be written.
    pub(super) fn keep(&self, host: &Host) -> Result<(), Error> {
        let folder = self.folder.join(&host.name);
        private_folder::make(&folder)?;
        write_json(&folder.join(FILE), host)
    }

    /// # Errors
    /// If it can't be removed.
    pub(super) fn forget(&self, name: &str) -> Result<(), Error> {
        let folder = self.folder.join(name);
        std::fs::remove_dir_all(&folder).map_err(Error::file(&folder))
    }

    /// Asks an enrolled host.
    ///
    /// # Errors
    /// [`Error::HostAway`] if there is none of the name, or it does not answer; [`Error::Host`] if it refuses.
    pub(crate) fn ask(&self, name: &str, request: &Request) -> Result<Reply, Error> {
        let host = self.find(name)?.ok_or_else(|| Error::HostAway {
            host: name.to_owned(),
            problem: "it is not enrolled any more".to_owned(),
        })?;
        self.ask_at(&host, request)
    }

    /// # Errors
    /// As [`Hosts::ask`].
    pub(super) fn ask_at(&self, host: &Host, request: &Request) -> Result<Reply, Error> {
        let own = KeyFiles::new(&self.folder, "control");
        private_folder::make(&self.folder)?;
        owner::make_identity(&own, "Strongroom control plane")?;
        let tls = pinned::client(host.fingerprint.clone(), &own)?;
        let patience = match request {
            Request::Enrol(_) | Request::Offer | Request::Look(_) | Request::Report(_) => TELLING,
            Request::Start { .. } | Request::Stop(_) | Request::Erase(_) => WORKING,
        };
        let away = |e: std::io::Error| Error::HostAway {
            host: host.name.clone(),
            problem: format!("{}: {e}", host.address),
        };
        let exchange = || {
            let socket = TcpStream::connect_timeout(&host.address, CONNECTING)?;
            socket.set_read_timeout(Some(patience))?;
            socket.set_write_timeout(Some(TELLING))?;
            let name = ServerName::IpAddress(host.address.ip().into());
            let connection = ClientConnection::new(tls, name).map_err(std::io::Error::other)?;
            let mut stream = StreamOwned::new(connection, socket);
            let mut line = zeroize::Zeroizing::new(serde_json::to_vec(request)?);
            line.push(b'\n');
            stream.write_all(&line)?;
            let mut answer = String::new();
            BufReader::new(stream.take(LINE_BYTES_MAX)).read_line(&mut answer)?;
            Ok(serde_json::from_str(&answer)?)
        };
        match exchange().map_err(away)? {
            Reply::Refused(problem) => Err(Error::Host { host: host.name.clone(), problem }),
            reply => Ok(reply),
        }
    }

    /// Notes that a host must erase an HSM when it is back.
    ///
    /// # Errors
    /// If that can't be noted.
    pub(super) fn owe(&self, name: &str, hsm: &HsmDescription) -> Result<(), Error> {
        // A host that is no longer enrolled can't be told.
        if self.find(name)?.is_none() {
            return Ok(());
        }
        let folder = self.folder.join(name).join(ERASE);
        private_folder::make(&folder)?;
        write_json(&folder.join(&hsm.hsm_id), hsm)
    }

    /// Sends a returning host the orders that it missed.
    ///
    /// # Errors
    /// If it does not do it.
    pub(super) fn settle(&self, name: &str) -> Result<(), Error> {
        let folder = self.folder.join(name).join(ERASE);
        for hsm_id in names(&folder)? {
            let note = folder.join(&hsm_id);
            if let Some(hsm) = read_json::<HsmDescription>(&note)? {
                self.ask(name, &Request::Erase(hsm))?;
                std::fs::remove_file(&note).map_err(Error::file(&note))?;
                tracing::info!(host = name, "{hsm_id} erased");
            }
        }
        Ok(())
    }
}

/// A folder's entries; empty if it is missing.
fn names(folder: &Path) -> Result<Vec<String>, Error> {
    match std::fs::read_dir(folder) {
        Ok(entries) => {
            Ok(entries.flatten().filter_map(|entry| entry.file_name().into_string().ok()).collect())
        }
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(e) => Err(Error::file(folder)(e)),
    }
}
