//! The gateways that `up` starts beside its HSMs. Here, each one's [`GatewayDirectory`] has:
//!
//! ```text
//! gateway.json     its crypto user's password, and how far its set-up has come
//! health.json      its problems, for `status`; health-kinds.json has their kinds
//! left-out         exists after `up --no-kms`
//! kms.log          its log, or kmip.log
//! ```

pub mod kmip;
pub mod kms;

use std::net::IpAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use strongroom_description::GatewayKind;
use strongroom_hsm::LogDestination;
use strongroom_provisioner::directory::{
    ClusterDir, Login, StoredSecret, create_private_dir, read_json, write_json,
};
use strongroom_provisioner::driver::{GatewayDirectory, GatewayListeners, GatewayLogin};
use strongroom_provisioner::service_health::list_locked_crypto_users;
use strongroom_provisioner::users;
use strongroom_provisioner::{Error, Progress, Result, usage};
use strongroom_wire::command;
use strongroom_wire::cure::Advice;
use strongroom_wire::health::{Problem, ProblemKind};
use zeroize::Zeroizing;

/// `gateway.json`.
#[derive(Serialize, Deserialize)]
struct GatewayState {
    login: Login,
    /// The address in the certificate. It is set last, once the user and the account exist.
    address: Option<IpAddr>,
    /// More names for a KMIP gateway's certificate.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    names: Vec<String>,
}

impl GatewayState {
    fn pin(&self) -> Zeroizing<String> {
        Zeroizing::new(format!("{}:{}", self.login.user, self.login.password))
    }
}

/// One of a region's gateways, whether it exists or not.
#[derive(Clone, Copy)]
pub struct LocalGateway<'a> {
    /// Its region.
    pub cluster_dir: &'a ClusterDir,
    /// Which one.
    pub kind: GatewayKind,
}

impl<'a> LocalGateway<'a> {
    pub(crate) fn all(cluster_dir: &'a ClusterDir) -> impl Iterator<Item = Self> {
        GatewayKind::ALL.into_iter().map(move |kind| Self { cluster_dir, kind })
    }

    /// Gives `open` the `user:password`, unless the cluster has refused that before.
    pub fn log_in<T>(self, open: impl FnOnce(Zeroizing<String>) -> Result<T>) -> Result<T> {
        let missing = || {
            let up =
                command!("up").with_arguments((self.kind == GatewayKind::Kmip).then_some("--kmip"));
            let up = up.print(&self.cluster_dir.region().cure_context());
            usage!(
                "this region has no {} user: {up} creates one",
                self.kind.command().to_uppercase()
            )
        };
        let state = self.state()?.ok_or_else(missing)?;
        self.password().try_once(|| open(state.pin()))
    }

    /// As the gateway: reports its problems, whenever they change.
    pub fn report(self, problems: &[Problem]) {
        // Released programs read health.json, and refuse more members there.
        let kinds: Vec<_> = problems.iter().map(|it| it.kind).collect();
        let problems: Vec<_> = problems.iter().map(|it| (it.severity, &it.message)).collect();
        let written = write_json(&self.dir().join("health-kinds.json"), &kinds)
            .and_then(|()| write_json(&self.dir().join("health.json"), &problems));
        if let Err(e) = written {
            tracing::warn!("cannot save this gateway's health for `strongroom status`: {e}");
        }
    }

    /// As the gateway: remembers that the cluster has refused its password.
    pub fn record_refused_password(self) {
        // The error only repeats what the gateway has logged.
        let _ = self.password().try_once(|| Err::<(), _>(Error::PinIncorrect));
    }

    /// The file that the running gateway locks.
    pub fn process_lock(self) -> PathBuf {
        self.directory().process_lock()
    }

    /// Whether the region has this gateway, and the last `up` has not left it out.
    pub fn should_run(self) -> bool {
        self.state_file().exists() && (self.is_running() || !self.left_out_marker().exists())
    }

    fn set_left_out(self, is_left_out: bool) -> Result {
        let marker = self.left_out_marker();
        match (is_left_out && self.state_file().exists(), marker.exists()) {
            (true, false) => std::fs::write(&marker, "").map_err(Error::file(&marker)),
            (false, true) => std::fs::remove_file(&marker).map_err(Error::file(&marker)),
            _ => Ok(()),
        }
    }

    fn left_out_marker(self) -> PathBuf {
        self.dir().join("left-out")
    }

    /// If failed logins have locked its user: sets the stored password again, and stops the gateway, which may have given
    /// up logging in.
    fn unlock_user(self, progress: &Progress) -> Result {
        let Some(state) = self.state()? else { return Ok(()) };
        // If no HSM answers, the start reports that.
        let locked = list_locked_crypto_users(self.cluster_dir).unwrap_or_default();
        if !locked.contains(&state.login.user) {
            return Ok(());
        }
        // A password that an admin has replaced must not come back.
        self.password().check()?;
        users::unlock_crypto_user(self.cluster_dir, &state.login)?;
        progress.step(format_args!("{} is unlocked", state.login.user));
        self.stop().map(drop)
    }

    /// Stops it, and returns whether it ran.
    pub(crate) fn stop(self) -> Result<bool> {
        self.directory()
            .process()
            .map_or(Ok(false), |process| process.stop(self.kind.title()).map(|()| true))
    }

    fn log_file(self) -> PathBuf {
        self.dir().join(format!("{}.log", self.kind.command()))
    }

    pub(crate) fn is_running(self) -> bool {
        self.directory().process().is_some()
    }

    fn spawn(self, listeners: GatewayListeners, foreground: bool) -> Result {
        let log = self.log_file();
        let log = if foreground { LogDestination::Inherited } else { LogDestination::File(&log) };
        self.directory().spawn(listeners, GatewayLogin::RegionDirectory, log).map(drop)
    }

    /// The problems that the running gateway has reported, or else why it can't start.
    fn problems(self) -> Vec<Problem> {
        if !self.is_running() {
            let problem = |e| {
                Problem::new(
                    ProblemKind::GatewayDown,
                    format!("{} can't start: {e}", self.kind.title()),
                )
            };
            let crash = || {
                let errors = strongroom_hsm::final_errors(&self.log_file())?;
                Some(Problem::new(
                    ProblemKind::GatewayDown,
                    Advice::from_released(&format!("{} has failed: {errors}", self.kind.title())),
                ))
            };
            return Vec::from_iter(self.password().check().err().map(problem).or_else(crash));
        }
        let reported =
            read_json::<Vec<(i32, String)>>(&self.dir().join("health.json")).ok().flatten();
        let kinds = read_json::<Vec<i32>>(&self.dir().join("health-kinds.json")).ok().flatten();
        let kinds = kinds.into_iter().flatten().chain(std::iter::repeat(ProblemKind::Other.into()));
        reported
            .unwrap_or_default()
            .into_iter()
            .zip(kinds)
            .map(|((severity, message), kind)| {
                Problem { severity, kind, ..Problem::default() }
                    .with_message(Advice::from_released(&message))
            })
            .collect()
    }

    /// Its state, after making its user if its set-up is not finished. The password is on disk before an HSM hears of it.
    fn ensure_user(self) -> Result<GatewayState> {
        let user = self.kind.user();
        let state = match self.state()? {
            Some(state) => state,
            None if users::user_exists(self.cluster_dir, user)? => {
                return Err(Error::file(&self.state_file())(format!(
                    "the file with the password of {user} is missing: restore it from a copy"
                )));
            }
            None => {
                let state = GatewayState {
                    login: Login { user: user.to_owned(), password: users::new_password()? },
                    address: None,
                    names: Vec::new(),
                };
                create_private_dir(&self.dir())?;
                write_json(&self.state_file(), &state)?;
                state
            }
        };
        if state.address.is_none() {
            users::add_crypto_user(self.cluster_dir, &state.login)?;
        }
        Ok(state)
    }

    fn state(self) -> Result<Option<GatewayState>> {
        read_json(&self.state_file())
    }

    fn password(self) -> StoredSecret {
        self.directory().password()
    }

    fn state_file(self) -> PathBuf {
        self.directory().state_file()
    }

    fn dir(self) -> PathBuf {
        self.directory().path()
    }

    fn directory(self) -> GatewayDirectory<'a> {
        GatewayDirectory::new(self.cluster_dir, self.kind)
    }
}

/// Stops the region's gateways, and returns those that ran.
pub(crate) fn stop(cluster_dir: &ClusterDir) -> Result<Vec<GatewayKind>> {
    LocalGateway::all(cluster_dir)
        .filter_map(|gateway| gateway.stop().map(|ran| ran.then_some(gateway.kind)).transpose())
        .collect()
}

/// The gateways' problems. Being an emulator is one.
pub fn problems(cluster_dir: &ClusterDir) -> Vec<Problem> {
    let warning =
        "the KMS API is an emulator for tests: anyone who can reach it can use and delete its keys";
    let emulator =
        kms::is_emulator(cluster_dir).then(|| Problem::new(ProblemKind::KmsEmulator, warning));
    emulator
        .into_iter()
        .chain(LocalGateway::all(cluster_dir).flat_map(LocalGateway::problems))
        .collect()
}
