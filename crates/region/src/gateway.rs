//! The gateway that `up` starts beside its HSMs, on the three ports after the control plane's.
//!
//! ```text
//! DIR/kms/gateway.json     its crypto user's password, and how far its set-up has come
//! DIR/kms/tls.crt, .key    its TLS certificate
//! DIR/kms/events/          the newest events
//! DIR/kms/health.json      its problems, for `status`
//! DIR/kms/kms.log          its log
//! ```

use std::ffi::OsString;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use strongroom_control::RegionAccess;
use strongroom_hsm::{LogDestination, child_environment, start_detached};
use strongroom_kms::AccountOwner;
use strongroom_provisioner::directory::{
    ClusterDescription, KeyFiles, Login, Region, StoredSecret, create_private_dir, read_json,
    write_json,
};
use strongroom_provisioner::driver::Process;
use strongroom_provisioner::driver::server_protocol::{GATEWAY_USER, PORT_GATEWAY};
use strongroom_provisioner::reconcile::{client_config, members, users};
use strongroom_provisioner::{Error, Progress, Result, certificates, usage};
use strongroom_wire::health::{Problem, Severity};
use zeroize::Zeroizing;

use crate::control;
use crate::identity::SeedFile;

/// The variable with a gateway's `user:password`.
pub const PIN_VARIABLE: &str = "STRONGROOM_KMS_PIN";
const EXAMPLE: &str = "alias/example";
/// Events share their disk with the HSMs.
const EVENTS_MAX_MIB: &str = "256";

/// `gateway.json`.
#[derive(Serialize, Deserialize)]
struct GatewayState {
    login: Login,
    /// The address in the certificate. It is set last, once the user and the account exist.
    address: Option<IpAddr>,
}

impl GatewayState {
    fn pin(&self) -> Zeroizing<String> {
        Zeroizing::new(format!("{}:{}", self.login.user, self.login.password))
    }
}

/// Starts the gateway unless it runs. The seed's keys exist before a new gateway answers.
///
/// # Errors
/// If it does not start. A cluster of version 0.1.0 has no gateway, which is no error.
pub(crate) fn start(
    region: &Region,
    description: &ClusterDescription,
    seed: Option<&SeedFile>,
    foreground: bool,
    progress: &Progress,
) -> Result {
    let Some([plain, tls, metrics]) = ports(description) else { return Ok(()) };
    let has_level_0 = || {
        members::connect_to_leader(region, &description.serving())
            .is_ok_and(|(_, status)| status.level == 0)
    };
    if !state_file(region).exists() && has_level_0() {
        progress.step(format_args!(
            "! the KMS API was not started: it needs `strongroom upgrade --raise{}`, and then `up` again",
            region.dir_option()
        ));
        return Ok(());
    }
    // In a container, a published port does not reach loopback.
    let everywhere = description.hsms.first().map(|hsm| hsm.address);
    let everywhere =
        everywhere.filter(|address| description.kms_emulator && address.is_unspecified());
    let plain = SocketAddr::new(everywhere.unwrap_or(plain.ip()), plain.port());
    let bound = |address| control::bound_address(description, address);
    let apply_seed = || seed.map_or(Ok(()), |seed| seed.apply(region, progress));
    let start = || {
        set_up(region, description, tls.ip())?;
        apply_seed()?;
        let (files, log) = (tls_files(region), dir(region).join("kms.log"));
        let options: [(&str, OsString); 8] = [
            ("--dir", region.dir().into()),
            ("--listen", bound(plain).to_string().into()),
            ("--listen-tls", bound(tls).to_string().into()),
            ("--metrics", bound(metrics).to_string().into()),
            ("--certificate", files.certificate.into()),
            ("--private-key", files.key.into()),
            ("--events", dir(region).join("events").into()),
            ("--events-max-mib", EVENTS_MAX_MIB.into()),
        ];
        let arguments = ["kms".into()]
            .into_iter()
            .chain(options.into_iter().flat_map(|(name, value)| [name.into(), value]))
            .chain(bound(plain).ip().is_unspecified().then(|| "--allow-plain-http".into()));
        let log = if foreground { LogDestination::Inherited } else { LogDestination::File(&log) };
        start_detached(arguments, None, log, child_environment(false))?;
        Ok::<_, Error>(())
    };
    match Process::holding(&process_lock(region)) {
        Some(_) => apply_seed()?,
        None => start().map_err(Error::starting("the KMS API"))?,
    }
    progress.step(format_args!("the KMS API listens on http://{plain} and https://{tls}"));
    Ok(())
}

/// Stops the gateway, and returns whether it ran.
pub(crate) fn stop(region: &Region) -> Result<bool> {
    Process::holding(&process_lock(region))
        .map_or(Ok(false), |process| process.stop("the KMS gateway").map(|()| true))
}

/// The address of the region's gateway, if it has one, and whether it runs.
pub fn status(region: &Region) -> Option<(SocketAddr, bool)> {
    let [plain, ..] = ports(&region.find().ok()??).filter(|_| state_file(region).exists())?;
    Some((plain, Process::holding(&process_lock(region)).is_some()))
}

/// The gateway's part of `strongroom env`.
pub fn variables(region: &Region) -> Result<Vec<(&'static str, String)>> {
    if let Some(cluster) = region.find()?.filter(|cluster| cluster.kms.is_some())
        && let Some(server) = cluster.hsms.iter().find_map(|hsm| hsm.location())
    {
        return Ok(vec![
            ("AWS_ENDPOINT_URL_KMS", format!("https://{}", server.authority(PORT_GATEWAY))),
            ("STRONGROOM_KMS_TLS", server.authority(PORT_GATEWAY)),
            ("STRONGROOM_KMS_CA_FILE", region.kms_ca().display().to_string()),
        ]);
    }
    let state =
        read_json::<GatewayState>(&state_file(region))?.filter(|state| state.address.is_some());
    let (Some(state), Some([plain, tls, _])) = (state, region.find()?.as_ref().and_then(ports))
    else {
        return Ok(Vec::new());
    };
    let mut variables = vec![
        ("AWS_ENDPOINT_URL_KMS", format!("http://{plain}")),
        ("STRONGROOM_KMS_TLS", tls.to_string()),
        ("STRONGROOM_KMS_CA_FILE", tls_files(region).certificate.display().to_string()),
        (PIN_VARIABLE, state.pin().to_string()),
    ];
    if is_emulator(region) {
        variables.push(("AWS_ENDPOINT_URL_STS", format!("http://{plain}")));
    }
    Ok(variables)
}

/// Whether `up --kms-emulator` has made this region.
pub fn is_emulator(region: &Region) -> bool {
    !region.has_servers() && region.find().ok().flatten().is_some_and(|it| it.kms_emulator)
}

/// Logs in as the region's KMS user.
pub fn log_in(region: &Region) -> Result<AccountOwner> {
    let missing = || {
        usage!("this region has no KMS user: `strongroom up{}` creates one", region.dir_option())
    };
    let state: GatewayState = read_json(&state_file(region))?.ok_or_else(missing)?;
    password(region).try_once(|| Ok(AccountOwner::open(client_config::read(region)?, state.pin())?))
}

/// The gateway's problems. Being an emulator is one.
pub fn problems(region: &Region) -> Vec<Problem> {
    let warning =
        "the KMS API is an emulator for tests: anyone who can reach it can use and delete its keys";
    let emulator = is_emulator(region).then(|| Problem::new(Severity::Notice, warning));
    emulator.into_iter().chain(process_problems(region)).collect()
}

/// The problems that the running gateway has reported, or else why it can't start.
fn process_problems(region: &Region) -> Vec<Problem> {
    if Process::holding(&process_lock(region)).is_none() {
        let refusal = password(region).check().err();
        let problem =
            |e| Problem::new(Severity::Warning, format!("the KMS gateway can't start: {e}"));
        return refusal.map(problem).into_iter().collect();
    }
    let reported = read_json::<Vec<(i32, String)>>(&health_file(region)).ok().flatten();
    let problem = |(severity, message)| Problem { severity, message };
    reported.unwrap_or_default().into_iter().map(problem).collect()
}

/// As the gateway: reports its problems, whenever they change.
pub fn report(region: &Region, problems: &[Problem]) {
    let problems: Vec<_> = problems.iter().map(|it| (it.severity, &it.message)).collect();
    if let Err(e) = write_json(&health_file(region), &problems) {
        tracing::warn!("cannot save this gateway's health for `strongroom status`: {e}");
    }
}

/// As the gateway: remembers that the cluster has refused its password.
pub fn record_refused_password(region: &Region) {
    // The error only repeats what the gateway has logged.
    let _ = password(region).try_once(|| Err::<(), _>(Error::PinIncorrect));
}

fn password(region: &Region) -> StoredSecret {
    StoredSecret::password(region, &state_file(region), GATEWAY_USER)
}

fn health_file(region: &Region) -> PathBuf {
    dir(region).join("health.json")
}

/// The file that the running gateway locks.
pub fn process_lock(region: &Region) -> PathBuf {
    dir(region).join("process")
}

/// Makes the user, the account and the certificate. The next `up` finishes what a killed one began.
fn set_up(region: &Region, description: &ClusterDescription, address: IpAddr) -> Result {
    let file = state_file(region);
    let mut state = match read_json(&file)? {
        Some(state) => state,
        None => first_state(region)?,
    };
    if state.address.is_none() {
        users::add_crypto_user(region, &state.login)?;
        // Only here does an access key of the region file count: its operator is the owner.
        let access = RegionAccess::read(&region.region_file())?;
        let key =
            access.keys().next().ok_or_else(|| usage!("the region file has no access key"))?;
        let account = description.account.as_deref().unwrap_or(control::ACCOUNT);
        log_in(region)?
            .init_with_example(account, access.region(), description.kms_emulator, key, EXAMPLE)
            .map_err(Error::other)?;
    }
    if state.address != Some(address) {
        certificates::create_server_certificate(&tls_files(region), "Strongroom KMS", address)?;
        state.address = Some(address);
        write_json(&file, &state)?;
    }
    Ok(())
}

/// The password is on disk before an HSM hears of it.
fn first_state(region: &Region) -> Result<GatewayState> {
    if users::user_exists(region, GATEWAY_USER)? {
        return Err(Error::file(&state_file(region))(format!(
            "the file with the password of {GATEWAY_USER} is missing: restore it from a copy"
        )));
    }
    let state = GatewayState {
        login: Login { user: GATEWAY_USER.to_owned(), password: users::new_password()? },
        address: None,
    };
    create_private_dir(&dir(region))?;
    write_json(&state_file(region), &state)?;
    Ok(state)
}

/// Plain HTTP, TLS and metrics.
fn ports(description: &ClusterDescription) -> Option<[SocketAddr; 3]> {
    let control = description.control.filter(|control| control.port() <= u16::MAX - 3)?;
    Some([1, 2, 3].map(|step| SocketAddr::new(control.ip(), control.port() + step)))
}

fn dir(region: &Region) -> PathBuf {
    region.dir().join("kms")
}

fn state_file(region: &Region) -> PathBuf {
    dir(region).join("gateway.json")
}

fn tls_files(region: &Region) -> KeyFiles {
    KeyFiles::new(&dir(region), "tls")
}
