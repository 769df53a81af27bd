//! `strongroom control`: a region's control plane in this process; and, for `up`, beside its HSMs.
//!
//! ```text
//! DIR/control/region.json   what the region is made of; `up` writes one where there is none
//! DIR/control/api.json      its address and region file, for other commands
//! DIR/control/control.db    clusters, HSMs, tags, and what is under way
//! DIR/control/identity/     the hardware certificates; the two roots are for everybody
//! DIR/control/clusters/     the clusters that it has made
//! DIR/control/control.log   what a detached one logs
//! ```

use std::net::{IpAddr, SocketAddr};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use strongroom_control::{Config, ControlPlane, RegionAccess};
use strongroom_hsm::{LogDestination, ParentLink, start_detached};
use strongroom_seal::write_atomically;
use zeroize::Zeroizing;

use crate::api::Api;
use crate::arguments::ControlOptions;
use crate::clusters;
use crate::console;
use crate::error::Error;
use crate::fleet;
use crate::machine::Machine;
use crate::places::{ZONES, place};
use crate::private_folder;
use crate::process::Process;
use crate::region::{Description, Region};
use crate::steps::{Steps, say};

const PORT: u16 = 8550;
/// The region's name, to which the zones of `places` belong: it follows AWS's pattern, but AWS does not use it.
pub(crate) const REGION: &str = "sr-central-1";
const SECRET_CHARS: usize = 40;
/// The account of a region that `up` makes.
pub(crate) const ACCOUNT: &str = "111122223333";
const START_AGAIN: Duration = Duration::from_secs(5);

/// Runs a control plane until it is told to stop.
///
/// # Errors
/// Why it did not start.
pub(crate) fn run(options: &ControlOptions) -> Result<(), Error> {
    let starter = options.detached.then(ParentLink::leave_session);
    let started = start(options);
    match starter {
        Some(starter) => {
            starter.announce(started.as_ref().map(|_| ()).map_err(|e| e as &dyn std::fmt::Display));
        }
        None if started.is_ok() => {
            say(format_args!("The region's API is on http://{}", options.listen));
        }
        None => {}
    }
    let (control, told) = started?;
    if let Some(url) = control.console_url().filter(|_| !options.detached) {
        say(format_args!("The console is on {url}; `strongroom console` signs you in"));
    }
    control.serve(move || wait(told));
    tracing::info!("stopped");
    Ok(())
}

fn start(options: &ControlOptions) -> Result<(ControlPlane, UnixStream), Error> {
    let region = options.region.region();
    private_folder::make(region.dir())?;
    private_folder::make(&region.control())?;
    crate::moving::follow(&region)?;
    let told = crate::foreground::stop_signals()?;
    let config = Config {
        region_file: options.region_file.clone().unwrap_or_else(|| file(&region)),
        folder: region.control(),
        listen: options.listen,
    };
    fleet::check_seal(&options.seal)?;
    let machine = |settings| Arc::new(Machine::new(&region, settings, options.seal.clone()));
    let control = ControlPlane::start(&config, machine)?;
    let region_file =
        std::path::absolute(&config.region_file).map_err(Error::file(&config.region_file))?;
    Api { listen: config.listen, region_file, console: control.console_url() }.note(&region)?;
    strongroom_hsm::hold_process_lock(&region.control().join("process"))?;
    write_atomically(&pid_file(&region), std::process::id().to_string().as_bytes())?;
    Ok((control, told))
}

fn wait(mut told: UnixStream) {
    use std::io::Read;
    let _ = told.read_exact(&mut [0]);
}

/// The default region file.
pub(crate) fn file(region: &Region) -> PathBuf {
    region.control().join("region.json")
}

fn pid_file(region: &Region) -> PathBuf {
    region.control().join("pid")
}

fn process(region: &Region) -> Option<Process> {
    let [own, older] = ["process", "lock"].map(|name| region.control().join(name));
    Process::holding(&own).or_else(|| Process::noted(&pid_file(region), &older))
}

/// The address of `up`'s control plane. It follows from the first HSM's, so regions on one machine don't collide.
pub(crate) fn listens(first: IpAddr, port_offset: u16) -> Option<SocketAddr> {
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
pub(crate) fn start_beside(
    region: &Region,
    description: &Description,
    foreground: bool,
    steps: &mut Steps,
) -> Result<(), Error> {
    let Some(listen) = description.control else { return Ok(()) };
    if process(region).is_some() {
        steps.done(format_args!("the region's API runs already on http://{listen}"));
        console::announce(region, steps);
        return Ok(());
    }
    let (owned, description) = (region.clone(), description.clone());
    let start = move || {
        let region = &owned;
        private_folder::make(&region.control())?;
        write_file(region, &description)?;
        let arguments: [std::ffi::OsString; 7] = [
            "control".into(),
            "--dir".into(),
            region.dir().into(),
            "--listen".into(),
            listen.to_string().into(),
            "--seal".into(),
            description.seal.name().into(),
        ];
        let log = region.control().join("control.log");
        let log = if foreground { LogDestination::Inherited } else { LogDestination::File(&log) };
        let mut environment = description.seal.environment();
        environment.extend(strongroom_control::outbound_variables(&file(region)));
        Ok::<_, Error>(start_detached(arguments, None, log, environment)?)
    };
    match start() {
        Ok(_) => {
            steps.done(format_args!("the region's API listens on http://{listen}"));
            console::announce(region, steps);
            Ok(())
        }
        Err(e) => {
            // A service outlasts a database that is late at boot. The HSMs run, so systemd restarts nothing.
            if foreground && RegionAccess::read(&file(region)).is_ok_and(|it| it.has_database()) {
                let region = region.clone();
                std::thread::spawn(move || {
                    while !runs(&region) && start().is_err() {
                        std::thread::sleep(START_AGAIN);
                    }
                });
            }
            Err(Error::starting("the region's API")(e))
        }
    }
}

/// Stops the control plane, if it runs. Returns whether it ran.
///
/// # Errors
/// If it does not stop.
pub(crate) fn stop(region: &Region) -> Result<bool, Error> {
    let Some(process) = process(region) else { return Ok(false) };
    process.stop("the control plane").map(|()| true)
}

/// The region file of a region of `up`: three zones beside its HSMs, one account, a key that may do
/// everything and one that may read.
fn write_file(region: &Region, description: &Description) -> Result<(), Error> {
    let path = file(region);
    let (Some(first), false) = (description.hsms.first(), path.exists()) else { return Ok(()) };
    let mut subnets = Vec::new();
    for (number, zone) in ZONES.iter().enumerate() {
        let Ok(IpAddr::V4(address)) = place(first.address, number).map(|place| place.address)
        else {
            break;
        };
        let [a, b, c, _] = address.octets();
        let addresses = format!("{a}.{b}.{c}.0/24");
        subnets.push(json!({ "id": hex_id("subnet-")?, "zone": zone, "addresses": addresses }));
    }
    let key = |user: &str, policy: &str| {
        let secret = random(
            SECRET_CHARS,
            b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/",
        )?;
        let id = random(16, b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567")?;
        let id = format!("AKIA{}", &*id);
        Ok::<_, Error>(json!({ "id": id, "secret": &*secret, "user": user, "policy": policy }))
    };
    // Room for the HSMs of `up` beside AWS's quotas.
    let room = 28;
    let mut text = serde_json::to_string_pretty(&json!({
        "region": REGION,
        "join_policy": "automatic",
        "port_offset": first.port_offset,
        "backups": { "fleet": description.fleet },
        "accounts": [{
            "id": ACCOUNT,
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

pub(crate) fn runs(region: &Region) -> bool {
    process(region).is_some()
}

/// The API of a region, or of one of its clusters.
///
/// # Errors
/// The control plane does not run.
pub(crate) fn running_api(folder: &Region) -> Result<Api, Error> {
    Api::of(folder)?.filter(|_| runs(&clusters::region_of(folder))).ok_or_else(|| {
        Error::Usage(format!(
            "this needs the control plane, which does not run; {}",
            how_to_start(folder)
        ))
    })
}

/// Tells the user how to start the stopped parts in this folder.
pub(crate) fn how_to_start(folder: &Region) -> String {
    let region = clusters::region_of(folder);
    if clusters::is_made_by_api(folder) && runs(&region) {
        "the control plane restarts it".to_owned()
    } else if region.find().is_ok_and(|own| own.is_some()) {
        format!("`strongroom up{}` starts it", region.option())
    } else {
        "`strongroom control`, or its service, starts it".to_owned()
    }
}

fn hex_id(prefix: &str) -> Result<String, Error> {
    Ok(format!("{prefix}0{}", &*random(16, b"0123456789abcdef")?))
}

/// Random characters from an alphabet of 16, 32 or 64, so that all are equally likely.
fn random(count: usize, of: &[u8]) -> Result<Zeroizing<String>, Error> {
    let mut bytes = Zeroizing::new(vec![0; count]);
    aws_lc_rs::rand::fill(&mut bytes)
        .map_err(|_| Error::Usage("the system gives no random bytes".to_owned()))?;
    let char = |byte: &u8| char::from(of[usize::from(*byte) % of.len()]);
    Ok(Zeroizing::new(bytes.iter().map(char).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_region_has_its_api_at_an_address_of_its_own() {
        let at = |first: &str, offset| {
            listens(first.parse().unwrap(), offset).map(|address| address.to_string())
        };
        assert_eq!(at("127.0.1.10", 0).as_deref(), Some("127.0.0.1:8550"));
        assert_eq!(at("127.0.1.10", 100).as_deref(), Some("127.0.0.1:8650"));
        assert_eq!(at("127.9.1.20", 0).as_deref(), Some("127.9.1.20:8550"));
        assert_eq!(at("192.168.1.5", 0).as_deref(), Some("127.0.0.1:8550"));
        assert_eq!(at("::1", 0), None);
        assert_eq!(at("127.0.1.10", u16::MAX), None);
    }
}
