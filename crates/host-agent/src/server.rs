//! `strongroom host run`: starts, stops, looks at and erases HSMs on this machine, for the control plane
//! that has enrolled it. It gives HSMs no orders: it has no key that they would listen to.
//!
//! ```text
//! DIR/agent.crt, .key   what it is known by
//! DIR/control.json      the fingerprint of its control plane's certificate
//! DIR/listen.json       where it listens
//! DIR/token.json        the token that counts
//! DIR/hsms/hsm-…/       each HSM's data
//! ```

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Child;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use rustls::{ServerConfig, ServerConnection, StreamOwned};
use strongroom_hsm::LogDestination;
use strongroom_seal::write_atomically;

use super::HostOptions;
use super::messages::{HsmPapers, LINE_BYTES_MAX, Offer, Reply, Request};
use super::token::redeem;
use crate::error::Error;
use crate::process::Process;
use crate::region::{Description, HsmDescription, KeyFiles, Region, read_json, write_json};
use crate::seal::SealArgument;
use crate::steps::say;
use crate::{fleet, owner, pinned, private_folder, remembered};

pub(super) const LISTEN: &str = "listen.json";
const CONTROL: &str = "control.json";
/// A process that was killed a moment ago holds its lock for this long at most.
const DYING: Duration = Duration::from_millis(200);
/// A control plane needs one for each HSM at most; strangers could take them all, for [`PATIENCE`].
const CONNECTIONS_MAX: usize = 64;
/// The time for a caller to authenticate and send its request, and again to read the answer.
const PATIENCE: Duration = Duration::from_secs(10);
/// The time for a stopping HSM to finish its requests and close its store.
const STOPPING: Duration = Duration::from_secs(15);
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The agent's key and certificate.
pub(super) fn identity(folder: &Path) -> KeyFiles {
    KeyFiles::new(folder, "agent")
}

/// Serves until the process ends, which may be at any time.
///
/// # Errors
/// Why it did not start.
pub(super) fn run(options: &HostOptions) -> Result<(), Error> {
    let region = Region::at(&options.dir);
    private_folder::make(region.dir())?;
    if options.listen.ip().is_unspecified() {
        let words = "--listen needs the address at which the control plane reaches this machine";
        return Err(Error::Usage(words.to_owned()));
    }
    let files = identity(region.dir());
    owner::make_identity(&files, "Strongroom host")?;
    let tls = pinned::server(&files)?;
    let listening = format!("listening on {}", options.listen);
    let listener = TcpListener::bind(options.listen).map_err(Error::io(listening))?;
    write_json(&region.dir().join(LISTEN), &options.listen)?;
    let offer = Offer {
        zone: options.zone.clone(),
        addresses: options.addresses.clone(),
        hsms_max: options.hsms_max.unwrap_or(options.addresses.len()),
    };
    let (fleet, seal) = (options.fleet.clone(), options.seal.clone());
    let agent = Arc::new(Agent { region, offer, fleet, seal, children: Mutex::default() });
    say(format_args!("This host's agent listens on {}", options.listen));
    loop {
        match listener.accept() {
            // Each connection's thread has one.
            Ok(_) if Arc::strong_count(&agent) > CONNECTIONS_MAX => {
                tracing::warn!("refused: {CONNECTIONS_MAX} connections are open");
            }
            Ok((socket, peer)) => {
                let (agent, tls) = (Arc::clone(&agent), Arc::clone(&tls));
                std::thread::spawn(move || {
                    if let Err(e) = agent.serve(socket, tls) {
                        tracing::info!(%peer, "closed: {e}");
                    }
                });
            }
            Err(e) => {
                tracing::warn!("cannot accept: {e}");
                std::thread::sleep(ACCEPT_PAUSE);
            }
        }
    }
}

struct Agent {
    region: Region,
    offer: Offer,
    /// The folder of the region's backup key on this machine.
    fleet: Option<PathBuf>,
    /// This machine's seal, which may differ from the control plane's.
    seal: SealArgument,
    /// The HSMs that this process started and must reap.
    children: Mutex<Vec<Child>>,
}

impl Agent {
    fn serve(&self, socket: TcpStream, tls: Arc<ServerConfig>) -> std::io::Result<()> {
        let connection = ServerConnection::new(tls).map_err(std::io::Error::other)?;
        let mut stream = StreamOwned::new(connection, Timed::new(socket));
        let mut line = String::new();
        BufReader::new((&mut stream).take(LINE_BYTES_MAX)).read_line(&mut line)?;
        let caller = stream.conn.peer_certificates().and_then(<[_]>::first);
        let caller = caller.map(|certificate| pinned::fingerprint(certificate));
        let request = serde_json::from_str(&line).map_err(std::io::Error::other);
        zeroize::Zeroize::zeroize(&mut line);
        let reply = self.answer(&caller.unwrap_or_default(), request?).unwrap_or_else(|e| {
            tracing::warn!("{e}");
            Reply::Refused(e.to_string())
        });
        let mut answer = serde_json::to_vec(&reply)?;
        answer.push(b'\n');
        stream.sock.renew();
        stream.write_all(&answer)?;
        stream.conn.send_close_notify();
        stream.flush()
    }

    fn answer(&self, caller: &str, request: Request) -> Result<Reply, Error> {
        let control = self.region.dir().join(CONTROL);
        if let Request::Enrol(secret) = &request {
            if !redeem(self.region.dir(), secret)? {
                return Err(Error::Usage("the token is wrong, used or expired".to_owned()));
            }
            write_json(&control, &caller)?;
            tracing::info!("enrolled by the control plane {caller}");
            return Ok(Reply::Offer(self.offer.clone()));
        }
        if read_json::<String>(&control)?.is_none_or(|known| known != caller) {
            return Err(Error::Usage("it is not enrolled by this control plane".to_owned()));
        }
        let mut children = self.children.lock().unwrap_or_else(PoisonError::into_inner);
        children.retain_mut(|child| matches!(child.try_wait(), Ok(None)));
        drop(children);
        match request {
            Request::Enrol(_) | Request::Offer => Ok(Reply::Offer(self.offer.clone())),
            Request::Start { cluster, hsm, provisioner, remembered } => {
                check(&hsm)?;
                let ran = self.start(cluster, &hsm, &provisioner, &remembered)?;
                self.papers(&hsm, ran)
            }
            Request::Look(hsm) => {
                check(&hsm)?;
                self.papers(&hsm, Process::of(&self.region, &hsm).is_some())
            }
            Request::Report(hsm) => {
                check(&hsm)?;
                crate::console::host_report(&self.region, &hsm).map(Reply::Report)
            }
            Request::Stop(hsm) => {
                check(&hsm)?;
                let ran = self.end(&hsm, Process::terminate)?;
                self.papers(&hsm, ran)
            }
            Request::Erase(hsm) => {
                check(&hsm)?;
                let ran = self.end(&hsm, Process::kill)?;
                fleet::erase_here(&self.region, &hsm)?;
                tracing::info!("{} erased", hsm.hsm_id);
                self.papers(&hsm, ran)
            }
        }
    }

    /// Starts an HSM, unless it runs. Returns whether it did.
    fn start(
        &self,
        cluster: Description,
        hsm: &HsmDescription,
        provisioner: &str,
        remembered: &[u8],
    ) -> Result<bool, Error> {
        if !self.offer.addresses.contains(&hsm.address) {
            let words = format!("HSMs can't have {}: --addresses has others", hsm.address);
            return Err(Error::Usage(words));
        }
        if cluster.fleet.is_some() && self.fleet.is_none() {
            return Err(Error::Usage(
                "the region's HSMs restore one another's backups: copy the folder with their key here, and \
                 pass it as --fleet"
                    .to_owned(),
            ));
        }
        if let Some(process) = Process::of(&self.region, hsm)
            && !process.ends_within(DYING)?
        {
            return Ok(true);
        }
        if !remembered.is_empty() {
            let told =
                prost::Message::decode(remembered).map_err(Error::io("the HSM's position"))?;
            remembered::merge(&self.region, hsm, &told)?;
        }
        let fleet = cluster.fleet.and(self.fleet.clone());
        let cluster = Description { fleet, seal: self.seal.clone(), ..cluster };
        let folder = self.region.hsm_folder(hsm);
        private_folder::make(&folder)?;
        let certificate = folder.join("provisioner.crt");
        write_atomically(&certificate, provisioner.as_bytes())?;
        let log = self.region.hsm_log(hsm);
        let child =
            fleet::launch(&self.region, &cluster, hsm, &certificate, LogDestination::File(&log))?;
        self.children.lock().unwrap_or_else(PoisonError::into_inner).push(child);
        tracing::info!("{} of {} started", hsm.hsm_id, cluster.cluster_id);
        Ok(false)
    }

    /// Ends an HSM's process. Returns whether there was one.
    fn end(
        &self,
        hsm: &HsmDescription,
        how: fn(&Process) -> Result<(), Error>,
    ) -> Result<bool, Error> {
        let Some(process) = Process::of(&self.region, hsm) else { return Ok(false) };
        how(&process)?;
        if !process.ends_within(STOPPING)? {
            let problem = format!("{} has not stopped within {STOPPING:?}", hsm.hsm_id);
            return Err(Error::Program { program: "the HSM", problem });
        }
        let _ = std::fs::remove_file(self.region.pid_file(hsm));
        tracing::info!("{} stopped", hsm.hsm_id);
        Ok(true)
    }

    fn papers(&self, hsm: &HsmDescription, ran: bool) -> Result<Reply, Error> {
        let read = |path: PathBuf| match std::fs::read(&path) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(e) => Err(Error::file(&path)(e)),
        };
        let certificate = read(self.region.device_certificate(hsm))?;
        Ok(Reply::Hsm(HsmPapers {
            ran,
            device_certificate: certificate.map(|pem| String::from_utf8_lossy(&pem).into_owned()),
            zeroised: read(self.region.zeroised_record(hsm))?,
        }))
    }
}

/// An HSM's id is a folder's name here.
fn check(hsm: &HsmDescription) -> Result<(), Error> {
    let id = hsm.hsm_id.strip_prefix("hsm-");
    match id.is_some_and(|id| !id.is_empty() && id.bytes().all(|b| b.is_ascii_alphanumeric())) {
        true => Ok(()),
        false => Err(Error::Usage("this is not an HSM's id".to_owned())),
    }
}

/// A socket with one deadline for the whole message.
struct Timed {
    socket: TcpStream,
    until: Instant,
}

impl Timed {
    fn new(socket: TcpStream) -> Self {
        Self { socket, until: Instant::now() + PATIENCE }
    }

    fn renew(&mut self) {
        self.until = Instant::now() + PATIENCE;
    }

    fn left(&self) -> std::io::Result<Option<Duration>> {
        let left = self.until.checked_duration_since(Instant::now());
        left.filter(|left| !left.is_zero()).map(Some).ok_or(std::io::ErrorKind::TimedOut.into())
    }
}

impl Read for Timed {
    fn read(&mut self, into: &mut [u8]) -> std::io::Result<usize> {
        self.socket.set_read_timeout(self.left()?)?;
        self.socket.read(into)
    }
}

impl Write for Timed {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.socket.set_write_timeout(self.left()?)?;
        self.socket.write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.socket.flush()
    }
}

/// The default of `--listen`, beside the HSMs' ports.
pub(super) const DEFAULT_LISTEN: &str = "127.0.0.1:2226";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_hsms_id_is_no_way_out_of_the_folder() {
        let hsm = |id: &str| HsmDescription {
            hsm_id: id.to_owned(),
            address: std::net::IpAddr::from([127, 0, 1, 10]),
            address_v6: None,
            port_offset: 0,
            zone: String::new(),
            joins: false,
            witness: false,
            host: None,
            leaving: None,
        };
        assert!(check(&hsm("hsm-abcdefghijk")).is_ok());
        for id in ["hsm-", "hsm-../../x", "hsm-a/b", "..", ""] {
            assert!(check(&hsm(id)).is_err(), "{id}");
        }
    }
}
