//! The agent's server: starts, stops, inspects and erases HSMs on this machine, for the control plane that has enrolled
//! it.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::Child;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rustls::{ServerConfig, ServerConnection, StreamOwned};
use strongroom_hsm::LogDestination;
use strongroom_provisioner::certificates::pinned_tls;
use strongroom_provisioner::directory::{
    ClusterDescription, HsmDescription, Region, create_private_dir, markers, read_json, write_json,
};
use strongroom_provisioner::driver::agent_protocol::{
    AgentReply, AgentRequest, HostCapacity, HsmFiles, LINE_BYTES_MAX,
};
use strongroom_provisioner::driver::deadline_stream::DeadlineStream;
use strongroom_provisioner::driver::{Driver as _, Process, Supervisor};
use strongroom_provisioner::seal::SealSetting;
use strongroom_provisioner::{Error, Progress, Result, bail, certificates, usage};
use strongroom_seal::write_atomically;

use crate::token;

const CONTROL: &str = "control.json";
/// A process that was killed a moment ago holds its lock for this long at most.
const EXIT_GRACE: Duration = Duration::from_millis(200);
/// A control plane needs one for each HSM at most; strangers could take them all, for [`IO_TIMEOUT`].
const CONNECTIONS_MAX: usize = 64;
/// The time for a caller to authenticate and send its request, and again to read the answer.
const IO_TIMEOUT: Duration = Duration::from_secs(10);
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// An agent's settings.
pub struct AgentSettings {
    /// Its directory, with the data of its HSMs.
    pub dir: PathBuf,
    /// Where the control plane reaches it.
    pub listen: SocketAddr,
    /// Its zone, addresses and number of HSMs.
    pub capacity: HostCapacity,
    /// This machine's seal, which may differ from the control plane's.
    pub seal: SealSetting,
    /// The directory of the region's backup key on this machine.
    pub backup_key_dir: Option<PathBuf>,
}

/// Serves until the process ends, which may be at any time.
pub fn run(settings: AgentSettings, progress: &Progress) -> Result {
    let region = Region::at(&settings.dir);
    create_private_dir(region.dir())?;
    if settings.listen.ip().is_unspecified() {
        let message = "--listen needs the address at which the control plane reaches this machine";
        return Err(Error::Usage(message.to_owned()));
    }
    let files = token::identity(region.dir());
    certificates::create_identity(&files, "Strongroom host")?;
    let tls = pinned_tls::server(&files)?;
    let listening = format!("cannot listen on {}", settings.listen);
    let listener = TcpListener::bind(settings.listen).map_err(Error::io(listening))?;
    write_json(&region.dir().join(token::LISTEN), &settings.listen)?;
    progress.line(format_args!("This host's agent listens on {}", settings.listen));
    let agent = Arc::new(Agent { region, settings, children: Mutex::default() });
    loop {
        match listener.accept() {
            // Each connection's thread has one.
            Ok(_) if Arc::strong_count(&agent) > CONNECTIONS_MAX => {
                tracing::warn!("connection refused: the limit of {CONNECTIONS_MAX} is reached");
            }
            Ok((socket, peer)) => {
                let (agent, tls) = (Arc::clone(&agent), Arc::clone(&tls));
                std::thread::spawn(move || {
                    if let Err(e) = agent.serve(socket, tls) {
                        tracing::info!(%peer, "connection closed: {e}");
                    }
                });
            }
            Err(e) => {
                tracing::warn!("cannot accept a connection: {e}");
                std::thread::sleep(ACCEPT_PAUSE);
            }
        }
    }
}

struct Agent {
    region: Region,
    settings: AgentSettings,
    /// The HSMs that this process started and must reap.
    children: Mutex<Vec<Child>>,
}

impl Agent {
    fn serve(&self, socket: TcpStream, tls: Arc<ServerConfig>) -> std::io::Result<()> {
        let connection = ServerConnection::new(tls).map_err(std::io::Error::other)?;
        let mut stream = StreamOwned::new(connection, DeadlineStream::new(socket, IO_TIMEOUT));
        let mut line = String::new();
        BufReader::new((&mut stream).take(LINE_BYTES_MAX)).read_line(&mut line)?;
        let caller = stream.conn.peer_certificates().and_then(<[_]>::first);
        let caller = caller.map(|certificate| pinned_tls::fingerprint(certificate));
        let request = serde_json::from_str(&line).map_err(std::io::Error::other);
        zeroize::Zeroize::zeroize(&mut line);
        let reply = self.handle(&caller.unwrap_or_default(), request?).unwrap_or_else(|e| {
            tracing::warn!("{e}");
            AgentReply::Refused(e.to_string())
        });
        let mut line = serde_json::to_vec(&reply)?;
        line.push(b'\n');
        stream.sock.restart_timer();
        stream.write_all(&line)?;
        stream.conn.send_close_notify();
        stream.flush()
    }

    fn handle(&self, caller: &str, request: AgentRequest) -> Result<AgentReply> {
        let control = self.region.dir().join(CONTROL);
        if let AgentRequest::Enrol(secret) = &request {
            if !token::redeem(self.region.dir(), secret)? {
                bail!("the token is wrong, used or expired");
            }
            write_json(&control, &caller)?;
            tracing::info!("enrolled by the control plane {caller}");
            return Ok(AgentReply::Capacity(self.settings.capacity.clone()));
        }
        if read_json::<String>(&control)?.is_none_or(|known| known != caller) {
            bail!("this host is not enrolled with this control plane");
        }
        let mut children = self.children.lock().unwrap_or_else(PoisonError::into_inner);
        children.retain_mut(|child| matches!(child.try_wait(), Ok(None)));
        drop(children);
        match request {
            AgentRequest::Enrol(_) | AgentRequest::Capacity => {
                Ok(AgentReply::Capacity(self.settings.capacity.clone()))
            }
            AgentRequest::Start { cluster, hsm, provisioner, position } => {
                check_id(&hsm)?;
                let ran = self.start(cluster, &hsm, &provisioner, &position)?;
                self.files(&hsm, ran)
            }
            AgentRequest::Status(hsm) => {
                check_id(&hsm)?;
                self.files(&hsm, self.supervisor(&hsm).process().is_some())
            }
            AgentRequest::Report(hsm) => {
                check_id(&hsm)?;
                self.supervisor(&hsm).report().map(AgentReply::Report)
            }
            AgentRequest::Stop(hsm) => {
                check_id(&hsm)?;
                let ran = self.end(&hsm, Process::terminate)?;
                self.files(&hsm, ran)
            }
            AgentRequest::Erase(hsm) => {
                check_id(&hsm)?;
                let ran = self.end(&hsm, Process::kill)?;
                self.supervisor(&hsm).erase()?;
                tracing::info!("{} erased", hsm.hsm_id);
                self.files(&hsm, ran)
            }
        }
    }

    /// Starts an HSM, unless it runs. Returns whether it did.
    fn start(
        &self,
        cluster: ClusterDescription,
        hsm: &HsmDescription,
        provisioner: &str,
        position: &[u8],
    ) -> Result<bool> {
        if !self.settings.capacity.addresses.contains(&hsm.address) {
            let message = format!(
                "cannot start an HSM on {}: that address is not in the agent's --addresses",
                hsm.address
            );
            return Err(Error::Usage(message));
        }
        if cluster.backup_key_dir.is_some() && self.settings.backup_key_dir.is_none() {
            bail!(
                "this host lacks the region's backup key: copy its directory here, and pass it as --fleet"
            );
        }
        if let Some(process) = self.supervisor(hsm).process()
            && !process.wait_for_exit(EXIT_GRACE)?
        {
            return Ok(true);
        }
        if !position.is_empty() {
            let received =
                prost::Message::decode(position).map_err(Error::io("the HSM's position"))?;
            markers::merge(&self.region, hsm, &received)?;
        }
        let backup_key_dir = cluster.backup_key_dir.and(self.settings.backup_key_dir.clone());
        let cluster =
            ClusterDescription { backup_key_dir, seal: self.settings.seal.clone(), ..cluster };
        let dir = self.region.hsm_dir(hsm);
        create_private_dir(&dir)?;
        let certificate = dir.join("provisioner.crt");
        write_atomically(&certificate, provisioner.as_bytes())?;
        let log = self.region.hsm_log(hsm);
        let child =
            self.supervisor(hsm).spawn(&cluster, &certificate, LogDestination::File(&log))?;
        self.children.lock().unwrap_or_else(PoisonError::into_inner).push(child);
        tracing::info!("{} of {} started", hsm.hsm_id, cluster.cluster_id);
        Ok(false)
    }

    /// Ends an HSM's process. Returns whether there was one.
    fn end(&self, hsm: &HsmDescription, how: fn(&Process) -> Result) -> Result<bool> {
        let Some(process) = self.supervisor(hsm).process() else { return Ok(false) };
        how(&process)?;
        self.supervisor(hsm).await_exit(Some(&process))?;
        tracing::info!("{} stopped", hsm.hsm_id);
        Ok(true)
    }

    fn supervisor<'a>(&'a self, hsm: &'a HsmDescription) -> Supervisor<'a> {
        Supervisor { region: &self.region, hsm }
    }

    fn files(&self, hsm: &HsmDescription, ran: bool) -> Result<AgentReply> {
        let read = |path: PathBuf| match std::fs::read(&path) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(e) => Err(Error::file(&path)(e)),
        };
        let certificate = read(self.region.device_certificate(hsm))?;
        Ok(AgentReply::Hsm(HsmFiles {
            ran,
            device_certificate: certificate.map(|pem| String::from_utf8_lossy(&pem).into_owned()),
            zeroised: read(self.region.zeroised_record(hsm))?,
        }))
    }
}

/// An HSM's id is a directory's name here.
fn check_id(hsm: &HsmDescription) -> Result {
    let id = hsm.hsm_id.strip_prefix("hsm-");
    match id.is_some_and(|id| !id.is_empty() && id.bytes().all(|b| b.is_ascii_alphanumeric())) {
        true => Ok(()),
        false => {
            Err(usage!("invalid HSM id {:?}: expected hsm- and letters or digits", hsm.hsm_id))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hsm_id_cannot_escape_the_directory() {
        let hsm = |id: &str| HsmDescription::new(id.to_owned(), [127, 0, 1, 10].into(), 0, "");
        assert!(check_id(&hsm("hsm-abcdefghijk")).is_ok());
        for id in ["hsm-", "hsm-../../x", "hsm-a/b", "..", ""] {
            assert!(check_id(&hsm(id)).is_err(), "{id}");
        }
    }
}
