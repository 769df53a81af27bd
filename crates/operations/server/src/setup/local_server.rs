//! The server on this machine, as its administrator sees it: through its directory and its HSM's port 2224.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde_json::json;
use strongroom_files::escape::shell_quote;
use strongroom_hsm::{
    RESEAL_REQUEST_FILE, ResealRequest, SEAL_KEY_FILE, prepare_reseal, present_seal,
};
use strongroom_protocols::server::{ServerClaim, server_fingerprint};
use strongroom_provisioner::admin::AdminClient;
use strongroom_provisioner::certificates::parse_certificate;
use strongroom_provisioner::directory::HostDir;
use strongroom_provisioner::driver::supervisor::try_seal_once;
use strongroom_provisioner::{Error, Progress, Result, bail};
use strongroom_seal::{SealHeader, SealKind, write_atomically};
use strongroom_seal_providers::SealSettingExt;
use strongroom_wire::PORT_CLIENTS;
use strongroom_wire::admin::{HsmState, MemberStatus, StatusReply};
use strongroom_wire::health::ProblemKind;
use strongroom_wire::message::MemberRole;

use super::SetupRequest;
use super::systemd::ServiceUnit;
use crate::ServerSettings;
use crate::check::seal_config;
use crate::claim::{ClaimRecord, TOKEN_FILE, identity, remove_if_present};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// It includes a passphrase's hash.
const RESEAL_TIMEOUT: Duration = Duration::from_secs(60);
const START_TIMEOUT: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A server with these options, and its directory as it was before any change.
pub(super) struct LocalServer {
    pub settings: ServerSettings,
    claim: Option<ServerClaim>,
    /// `None` while it has no HSM, or a running one has lost its sealed file.
    pub seal: Option<SealHeader>,
}

impl LocalServer {
    pub(super) fn new(settings: ServerSettings) -> Result<Self> {
        let claim = ClaimRecord::read(&settings.dir)?.map(|record| record.claim);
        let seal = claim.as_ref().map(|it| present_seal(&settings.hsm_dir(it))).transpose();
        let server = Self { settings, claim, seal: None };
        match seal {
            Ok(seal) => Ok(Self { seal: seal.flatten(), ..server }),
            // A running HSM can replace a damaged file.
            Err(_) if server.can_reseal() => Ok(server),
            Err(error) => Err(error.into()),
        }
    }

    pub(super) fn seal_kind(&self) -> Option<SealKind> {
        self.seal.as_ref().map(|it| it.kind)
    }

    /// Refuses a change that is not allowed or would do nothing. Returns whether the HSM is to reseal.
    pub(super) fn check_seal_change(&self, request: &SetupRequest) -> Result<bool> {
        let wanted = self.settings.seal.spec();
        let Some(present) = &self.seal else {
            if self.has_keys_open() {
                if request.rotate && self.can_reseal() {
                    return Ok(true);
                }
                bail!(
                    "the running HSM has lost its sealed file, and would not start again. Run `strongroom server reseal`; if it is older than 0.5.0, replace it"
                );
            }
            if request.rotate {
                bail!(
                    "{} has no server with an HSM, so there is nothing to reseal. For a new server, choose --seal with \
                     `strongroom server setup`",
                    self.settings.dir.display()
                );
            }
            return Ok(false);
        };
        self.check_weakening(request)?;
        // With --weaken, it is a repeated command.
        match (request.rotate && !request.weaken && wanted.matches(present), wanted.kind) {
            (true, SealKind::File) if !self.has_lost_key_file() => {
                bail!("a new key file would protect nothing: choose another seal with --seal")
            }
            (true, SealKind::Passphrase) => bail!(
                "to change the passphrase, restart the server with the new one as its credential strongroom-passphrase, \
                 and the old one as strongroom-previous-passphrase"
            ),
            _ => Ok(request.rotate || !wanted.matches(present)),
        }
    }

    fn has_lost_key_file(&self) -> bool {
        self.claim
            .as_ref()
            .is_some_and(|it| !self.settings.hsm_dir(it).join(SEAL_KEY_FILE).exists())
    }

    pub(super) fn check_weakening(&self, request: &SetupRequest) -> Result {
        let (wanted, Some(present)) = (self.settings.seal.spec(), &self.seal) else {
            return Ok(());
        };
        if wanted.is_weaker_than(present) && !request.weaken {
            let cure = match request.rotate {
                true => "add --weaken".to_owned(),
                false => format!(
                    "run `strongroom server reseal --seal {} --weaken`",
                    shell_quote(&wanted.setting)
                ),
            };
            bail!(
                "this server has seal {}, and {} is weaker. If you mean that, {cure}",
                present.setting,
                wanted.setting
            );
        }
        Ok(())
    }

    /// Whether its HSM runs, and is of a version that takes a new seal then.
    pub(super) fn can_reseal(&self) -> bool {
        self.status().is_some_and(|it| it.is_at_least_0_5_0())
    }

    /// Keeps a second `reseal --now` out. It also refuses another user, for whom a seal may open that the server can't.
    pub(super) fn lock_for_reseal(&self) -> Result<Option<File>> {
        let Some(dir) = self.claim.as_ref().map(|it| self.settings.hsm_dir(it)) else {
            return Ok(None);
        };
        let file = File::open(&dir).map_err(Error::file(&dir))?;
        let user = file.metadata().map_err(Error::file(&dir))?.uid();
        if user != rustix::process::geteuid().as_raw() {
            bail!(
                "run this command as the server's user, with its variables: `sudo -u '#{user}' …`"
            );
        }
        if file.try_lock().is_err() {
            bail!("another `strongroom server reseal` is running: wait for its end");
        }
        Ok(Some(file))
    }

    /// Has the provider make a new key, and hands that to the running HSM.
    pub(super) fn reseal(&self) -> Result {
        let ServerSettings { dir, seal, .. } = &self.settings;
        let Some(claim) = self.claim.as_ref().filter(|_| self.can_reseal()) else {
            bail!(
                "no HSM of version 0.5.0 or newer in {} responds on {}: check --dir and --listen",
                dir.display(),
                self.settings.local_address()
            );
        };
        let (host_dir, config) = (HostDir::at(dir), seal_config(&self.settings, &claim.cluster_id));
        let prepare = || Ok(prepare_reseal(&config, &self.settings.hsm_dir(claim))?);
        let (request, secret) = try_seal_once(&host_dir, seal, prepare)?;
        AdminClient::connect(&host_dir, &self.settings.hsm(claim), RESEAL_TIMEOUT)?
            .reseal(request, secret.as_bytes())
    }

    pub(super) fn request_reseal(&self, weaken: bool) -> Result {
        let Some(file) = self.request_file() else { return Ok(()) };
        let owner = self.settings.dir.metadata().map_err(Error::file(&self.settings.dir))?.uid();
        let request = if weaken { ResealRequest::Weaken } else { ResealRequest::Rotate };
        write_atomically(&file, request.text(&self.settings.seal.spec()).as_bytes())?;
        if rustix::process::geteuid().is_root() {
            lchown(&file, Some(owner), None)
                .and_then(|()| File::open(&file)?.sync_all())
                .map_err(Error::file(&file))?;
        }
        Ok(())
    }

    pub(super) fn cancel_reseal(&self) -> Result {
        let Some(file) = self.request_file().filter(|it| it.exists()) else { return Ok(()) };
        let dir = file.with_file_name("");
        remove_if_present(file)?;
        // Or a power cut would bring the request back.
        File::open(&dir).and_then(|it| it.sync_all()).map_err(Error::file(&dir))
    }

    fn request_file(&self) -> Option<PathBuf> {
        Some(self.settings.hsm_dir(self.claim.as_ref()?).join(RESEAL_REQUEST_FILE))
    }

    fn status(&self) -> Option<StatusReply> {
        let (dir, hsm) = (HostDir::at(&self.settings.dir), self.settings.hsm(self.claim.as_ref()?));
        AdminClient::connect(&dir, &hsm, CONNECT_TIMEOUT).ok()?.status().ok()
    }

    /// Whether its HSM is part of a working majority.
    pub(super) fn is_serving(&self) -> bool {
        self.status().is_some_and(|it| it.state() == HsmState::Serving && !it.leader.is_empty())
    }

    /// Whether its HSM runs as a member, or listens and may only be too busy to say so.
    fn has_keys_open(&self) -> bool {
        let address = (self.settings.local_address(), self.settings.socket(PORT_CLIENTS).port());
        self.status().map_or_else(
            || {
                self.claim.is_some()
                    && TcpStream::connect_timeout(&address.into(), CONNECT_TIMEOUT).is_ok()
            },
            |status| !status.members.is_empty(),
        )
    }

    /// An HSM listens once its seal is open.
    fn listens(&self, member: &MemberStatus) -> bool {
        let port = self.settings.socket(PORT_CLIENTS).port();
        member.address.parse().is_ok_and(|it: IpAddr| {
            TcpStream::connect_timeout(&(it, port).into(), CONNECT_TIMEOUT).is_ok()
        })
    }

    /// Whether its HSM runs as a member, and no other is known to.
    pub(super) fn has_last_open_copy(&self) -> bool {
        let status = self.status().unwrap_or_default();
        self.has_keys_open()
            && status.members.iter().all(|it| it.hsm_id == status.hsm_id || !self.listens(it))
    }

    /// Refuses a restart while other members are down, unless a majority remains.
    pub(super) fn check_majority_without_it(&self) -> Result {
        let status = self.status().unwrap_or_default();
        let voters = status.members.iter().filter(|it| it.role() != MemberRole::Learner);
        let (up, down): (Vec<_>, Vec<_>) =
            voters.partition(|it| it.hsm_id == status.hsm_id || self.listens(it));
        match down.first() {
            Some(member) if up.len() <= down.len() + 2 => bail!(
                "{} does not respond, so restarting this server would cost the cluster its majority. Change one server at a time",
                member.name
            ),
            _ => Ok(()),
        }
    }

    /// Waits for the supervisor. With `needs_hsm` it also waits for the HSM, which must be in a majority if it `was_serving`.
    pub(super) fn wait_until_started(
        &self,
        unit: &ServiceUnit,
        needs_hsm: bool,
        was_serving: bool,
    ) -> Result {
        let deadline = Instant::now() + START_TIMEOUT;
        let is_started = || match (needs_hsm && self.seal.is_some(), was_serving) {
            (true, true) => self.is_serving(),
            (true, false) => self.status().is_some(),
            (false, _) => is_live(self.settings.monitoring_socket()),
        };
        loop {
            // Also before the first look: if another program has the ports, the service needs a moment to fail.
            std::thread::sleep(POLL_INTERVAL);
            let is_started = is_started();
            if !unit.is_running()? || Instant::now() > deadline {
                bail!(
                    "the options are stored, but the server has not started. Its log ends with:\n{}",
                    unit.log_tail()
                );
            }
            if is_started {
                return Ok(());
            }
        }
    }

    pub(super) fn print_summary(&self, progress: &Progress) -> Result {
        let dir = &self.settings.dir;
        let status = self.status();
        let token_file = self.settings.token_file.clone().unwrap_or_else(|| dir.join(TOKEN_FILE));
        progress.set(json!({
            "seal": self.settings.seal.name(),
            "cluster-id": self.claim.as_ref().map(|it| &it.cluster_id),
            "hsm-id": self.claim.as_ref().map(|it| &it.hsm_id),
            "running": status.is_some(),
            "token-file": self.claim.is_none().then(|| token_file.to_string_lossy()),
        }));
        match (&self.claim, status) {
            (Some(claim), Some(status)) => {
                progress.line(format_args!("{} runs {} of {}, with seal {}.", claim.name, claim.hsm_id, claim.cluster_id, status.seal));
                for problem in status.problems_of(ProblemKind::FormerFileSeal) {
                    progress.line(format_args!("! {}", problem.message));
                }
            }
            (Some(claim), None) => progress.line(format_args!(
                "The server runs, but its HSM {} does not yet: see `strongroom status` on the owner's machine.",
                claim.hsm_id
            )),
            (None, _) => progress.line(format_args!(
                "The server waits for `strongroom init`, `add`, `replace` or `restore`. Its token is in {}.",
                token_file.display()
            )),
        }
        let certificate = parse_certificate(&identity(dir).certificate)?;
        let fingerprint = server_fingerprint(&certificate);
        progress.line(format_args!("Fingerprint: {fingerprint}"));
        progress.set(json!({ "fingerprint": fingerprint }));
        Ok(())
    }
}

/// The port is bound early, and responds only once the server has its identity.
fn is_live(address: SocketAddr) -> bool {
    let responds = |mut stream: TcpStream| {
        stream.set_read_timeout(Some(CONNECT_TIMEOUT))?;
        stream.write_all(b"GET /live HTTP/1.0\r\n\r\n")?;
        stream.read_exact(&mut [0])
    };
    let ip = if address.ip().is_unspecified() { [127, 0, 0, 1].into() } else { address.ip() };
    TcpStream::connect_timeout(&(ip, address.port()).into(), CONNECT_TIMEOUT)
        .and_then(responds)
        .is_ok()
}
