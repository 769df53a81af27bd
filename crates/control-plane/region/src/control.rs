//! The control plane's process: `up` starts it beside the HSMs, and `down` stops it.
//!
//! ```text
//! DIR/control/region.json   what the region is made of; `up` writes one where there is none
//! DIR/control/api.json      its address and region file, for other commands
//! DIR/control/control.db    clusters, HSMs, tags, and what is under way
//! DIR/control/identity/     the hardware certificates; the two roots are for everybody
//! DIR/control/clusters/     the clusters that it has made
//! DIR/control/hosts/        the enrolled hosts, and its key for them
//! DIR/control/history.db    events, metrics and the HSMs' log records
//! DIR/control/trail/        the events as files
//! DIR/control/control.log   what a detached one logs
//! ```

use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use serde_json::json;
use strongroom_control::RegionAccess;
use strongroom_description::ClusterDescription;
use strongroom_hsm::{LogDestination, start_detached};
use strongroom_provisioner::directory::addresses::{ZONES, hsm_location};
use strongroom_provisioner::directory::{ClusterDir, Region, clusters, create_private_dir};
use strongroom_provisioner::driver::Process;
use strongroom_provisioner::{Error, Progress, Result, usage};
use strongroom_seal::write_atomically;
use strongroom_seal_providers::SealSettingExt;
use strongroom_wire::cure;
use strongroom_wire::cure::DeploymentMode;
use strongroom_wire::health::{Problem, ProblemKind};
use zeroize::Zeroizing;

use crate::api::RegionApi;
use crate::layout;

pub(crate) const PORT: u16 = 8550;
const PORT_CONSOLE: u16 = 8554;
/// Added to the ports of the API's HSMs, if the first HSM of `up` holds its own on every address.
const API_HSMS_PORT_OFFSET: u16 = 200;
/// A region's default name, to which the zones of `places` belong: it follows AWS's pattern, but AWS does not use it.
pub const REGION: &str = "sr-central-1";
const SECRET_CHARS: usize = 40;
/// The default account of a region that `up` makes.
pub const ACCOUNT: &str = "111122223333";
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The services of a region in a container. A published port does not reach loopback, so they listen on all addresses.
pub struct PublishedServices {
    /// The API's address for commands in the container.
    pub(crate) api: SocketAddr,
    /// The console's address in the browser.
    pub(crate) console_url: String,
}

impl PublishedServices {
    /// `None` if the offset is too large.
    pub(crate) fn new(port_offset: u16, console_url: Option<String>) -> Option<Self> {
        let console = PORT_CONSOLE.checked_add(port_offset)?;
        Some(Self {
            api: (Ipv4Addr::LOCALHOST, PORT + port_offset).into(),
            console_url: console_url.unwrap_or_else(|| format!("http://127.0.0.1:{console}")),
        })
    }
}

/// The address that a service binds, so that this machine reaches it at `local`.
pub(crate) fn bound_address(description: &ClusterDescription, local: SocketAddr) -> SocketAddr {
    match description.published_console {
        Some(_) => (Ipv4Addr::UNSPECIFIED, local.port()).into(),
        None => local,
    }
}

/// Called by the control plane once it listens, so that other commands find it.
pub fn register(region: &Region, api: RegionApi) -> Result {
    api.save(region)?;
    strongroom_hsm::hold_process_lock(&region.control_process_lock())?;
    Ok(write_atomically(&pid_file(region), std::process::id().to_string().as_bytes())?)
}

fn pid_file(region: &Region) -> PathBuf {
    region.control().join("pid")
}

pub(crate) fn process(region: &Region) -> Option<Process> {
    Process::holding(&region.control_process_lock())
        .or_else(|| Process::from_pid_file(&pid_file(region), &region.control().join("lock")))
}

/// The address of `up`'s control plane. It follows from the first HSM's, so regions on one machine don't collide.
pub(crate) fn default_address(first: IpAddr, port_offset: u16) -> Option<SocketAddr> {
    let port = PORT.checked_add(port_offset)?;
    match first {
        IpAddr::V4(v4) if v4.is_loopback() && v4.octets() != [127, 0, 1, 10] => {
            Some(SocketAddr::new(first, port))
        }
        // Its HTTP is for this machine alone, wherever the HSMs are.
        IpAddr::V4(_) => Some(([127, 0, 0, 1], port).into()),
        // The API's networks are IPv4.
        IpAddr::V6(_) => None,
    }
}

/// Starts the control plane of a region of `up`, if it does not run. The region works without it, so a failure is only
/// reported.
pub fn start(
    region: &Region,
    description: &ClusterDescription,
    foreground: bool,
    progress: &Progress,
) -> Result {
    let Some(listen) = description.control else { return Ok(()) };
    if process(region).is_some() {
        progress.step(format_args!("the region's API is already running on http://{listen}"));
        announce_console(region, progress);
        return Ok(());
    }
    let (owned, description) = (region.clone(), description.clone());
    let spawn = move || {
        let region = &owned;
        create_private_dir(&region.control())?;
        write_region_file(region, &description)?;
        let mut arguments: Vec<OsString> = vec![
            "control".into(),
            "--dir".into(),
            region.dir().into(),
            "--listen".into(),
            bound_address(&description, listen).to_string().into(),
            "--seal".into(),
            description.seal.name().into(),
        ];
        if let Some(url) = &description.published_console {
            arguments.extend(["--console-url".into(), url.into()]);
        }
        let log = log_file(region);
        let log = if foreground { LogDestination::Inherited } else { LogDestination::File(&log) };
        let mut environment = description.seal.environment();
        environment.extend(strongroom_control::outbound_variables(&region.region_file()));
        Ok::<_, Error>(start_detached(arguments, None, log, environment)?)
    };
    match spawn() {
        Ok(_) => {
            progress.step(format_args!("the region's API listens on http://{listen}"));
            announce_console(region, progress);
            Ok(())
        }
        Err(e) => {
            // A service outlasts a database that is late at boot. The HSMs run, so systemd restarts nothing.
            if foreground
                && RegionAccess::read(&region.region_file()).is_ok_and(|it| it.has_database())
            {
                let region = region.clone();
                std::thread::spawn(move || {
                    while !is_running(&region) && spawn().is_err() {
                        std::thread::sleep(RETRY_INTERVAL);
                    }
                });
            }
            Err(Error::starting("the region's API")(e))
        }
    }
}

/// The fatal errors of a control plane of `up` that does not run.
pub fn crash(region: &Region) -> Option<Problem> {
    let errors = strongroom_hsm::final_errors(&log_file(region)).filter(|_| !is_running(region))?;
    Some(Problem::new(
        ProblemKind::ControlPlaneFailed,
        format!("the region's API has failed: {errors}"),
    ))
}

/// The backups and deletions that the control plane has failed to make for a cluster.
pub fn failed_tasks(folder: &ClusterDir) -> Vec<Problem> {
    let problems = clusters::problems(folder);
    let backup = problems.backup.map(|failure| {
        let id = clusters::id(folder).unwrap_or_default();
        format!("{failure}. Fix that, then run {}", cure!(folder.region(), "backup create {}", id))
    });
    let messages = backup.into_iter().chain(problems.deletions);
    messages.map(|message| Problem::new(ProblemKind::ControlTaskFailed, message)).collect()
}

fn log_file(region: &Region) -> PathBuf {
    region.control().join("control.log")
}

/// Stops the control plane, if it runs. Returns whether it ran.
pub(crate) fn stop(region: &Region) -> Result<bool> {
    let Some(process) = process(region) else { return Ok(false) };
    process.stop("the control plane").map(|()| true)
}

/// The region file of a region of `up`: three zones beside its HSMs, one account, a key that may do
/// everything and one that may read.
fn write_region_file(region: &Region, description: &ClusterDescription) -> Result {
    let path = region.region_file();
    let (Some(first), false) = (description.hsms.first(), path.exists()) else { return Ok(()) };
    let (first_address, port_offset) = match first.address {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => {
            (layout::ADDRESS, first.port_offset + API_HSMS_PORT_OFFSET)
        }
        address => (address, first.port_offset),
    };
    let mut subnets = Vec::new();
    for (number, zone) in ZONES.iter().enumerate() {
        let Ok(IpAddr::V4(address)) =
            hsm_location(first_address, number).map(|location| location.address)
        else {
            break;
        };
        let [a, b, c, _] = address.octets();
        let addresses = format!("{a}.{b}.{c}.0/24");
        subnets.push(json!({ "id": hex_id("subnet-")?, "zone": zone_name(description, zone), "addresses": addresses }));
    }
    let key = |user: &str, policy: &str| {
        let secret = random(
            SECRET_CHARS,
            b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/",
        )?;
        let id = random(16, b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567")?;
        let id = format!("AKIA{}", *id);
        Ok::<_, Error>(json!({ "id": id, "secret": &*secret, "user": user, "policy": policy }))
    };
    // Room for the HSMs of `up` beside AWS's quotas.
    let room = 28;
    let mut text = serde_json::to_string_pretty(&json!({
        "region": description.region_name.as_deref().unwrap_or(REGION),
        "join_policy": "automatic",
        "port_offset": port_offset,
        "backups": { "fleet": description.backup_key_dir },
        "accounts": [{
            "id": description.account.as_deref().unwrap_or(ACCOUNT),
            "access_keys": [key("admin", "full")?, key("reader", "read-only")?],
            "vpcs": [{ "id": hex_id("vpc-")?, "subnets": subnets }],
        }],
        "hosts": [{ "name": "this", "hsms_max": 2 * room }],
        "quotas": { "hsms_per_cluster": room, "hsms": 6 + room, "clusters": 4 + 1 },
        "hsm_types": [
            { "name": "hsm2m.medium", "modes": ["NON_FIPS", "FIPS"] },
            { "name": "hsm1.medium", "modes": ["FIPS"], "creatable": false },
        ],
    }))
    .map_err(Error::file(&path))?;
    text.push('\n');
    Ok(write_atomically(&path, Zeroizing::new(text).as_bytes())?)
}

/// One of the [`ZONES`], under the region's own name.
pub(crate) fn zone_name(description: &ClusterDescription, zone: &str) -> String {
    zone.replace(REGION, description.region_name.as_deref().unwrap_or(REGION))
}

/// Whether the control plane runs.
pub fn is_running(region: &Region) -> bool {
    process(region).is_some()
}

/// The API of a region, or of one of its clusters.
///
/// # Errors
/// The control plane does not run.
pub fn running_api(folder: &ClusterDir) -> Result<RegionApi> {
    RegionApi::of(folder)?.filter(|_| is_running(&folder.region())).ok_or_else(|| {
        usage!(
            "this command needs the control plane, which is not running; {}",
            how_to_start(folder)
        )
    })
}

/// Tells the user how to start the stopped parts in this directory.
pub fn how_to_start(folder: &ClusterDir) -> String {
    let region = folder.region();
    match folder.deployment() {
        DeploymentMode::ControlPlane if is_running(&region) => {
            "the control plane restarts it".to_owned()
        }
        DeploymentMode::Servers => "its server restarts it, and logs why it stopped".to_owned(),
        _ if region.find().is_ok_and(|own| own.is_some()) => {
            format!("{} starts it", cure!(region, "up"))
        }
        _ => "`strongroom control`, or its service, starts it".to_owned(),
    }
}

fn hex_id(prefix: &str) -> Result<String> {
    Ok(format!("{prefix}0{}", *random(16, b"0123456789abcdef")?))
}

/// Random characters from an alphabet of 16, 32 or 64, so that all are equally likely.
fn random(count: usize, of: &[u8]) -> Result<Zeroizing<String>> {
    let mut bytes = Zeroizing::new(vec![0; count]);
    strongroom_crypto::random(&mut bytes).map_err(Error::other)?;
    let char = |byte: &u8| char::from(of[usize::from(*byte) % of.len()]);
    Ok(Zeroizing::new(bytes.iter().map(char).collect()))
}

/// Tells the user of `up` where the running control plane has its console.
fn announce_console(region: &Region, progress: &Progress) {
    match RegionApi::of(region).ok().flatten().and_then(|api| api.console) {
        Some(url) => progress.step(format_args!("the console is on {url}")),
        None => progress.step("! the console is not running; `strongroom console` says why"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_region_has_its_api_at_an_address_of_its_own() {
        let at = |first: &str, offset| {
            default_address(first.parse().unwrap(), offset).map(|address| address.to_string())
        };
        assert_eq!(at("127.0.1.10", 0).as_deref(), Some("127.0.0.1:8550"));
        assert_eq!(at("127.0.1.10", 100).as_deref(), Some("127.0.0.1:8650"));
        assert_eq!(at("127.9.1.20", 0).as_deref(), Some("127.9.1.20:8550"));
        assert_eq!(at("192.168.1.5", 0).as_deref(), Some("127.0.0.1:8550"));
        assert_eq!(at("::1", 0), None);
        assert_eq!(at("127.0.1.10", u16::MAX), None);
    }
}
