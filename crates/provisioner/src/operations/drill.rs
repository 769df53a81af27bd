//! A trial restore into a temporary cluster of one HSM on this machine.

use std::net::{IpAddr, SocketAddr, TcpListener};
use std::path::Path;
use std::time::{Duration, Instant};

use strongroom_console::DrillResult;
use strongroom_hsm::{describe_backup, new_hsm_id};
use strongroom_pki::calendar;
use strongroom_wire::admin::HsmState;
use strongroom_wire::backup::BackupContents;
use strongroom_wire::{PORT_ADMINISTRATION, PORT_CLIENTS, PORT_PEERS};

use super::{age, hsm_error};
use crate::administration::Administration;
use crate::error::Error;
use crate::region::{Description, HsmDescription, Region, write_json};
use crate::steps::{Steps, say};
use crate::{fleet, members, owner, private_folder};

/// The time for the restored HSM to lead its cluster.
const SERVES: Duration = Duration::from_secs(20);
const ASK_AGAIN: Duration = Duration::from_millis(20);

/// Restores a backup into a throw-away cluster. Prints the outcome, and notes it for the console.
///
/// # Errors
/// If it does not restore, or is not the same afterwards: then the region could not be restored either.
pub(super) fn run(region: &Region, file: &Path) -> Result<(), Error> {
    let outcome = rehearse(region, file);
    let drill = DrillResult {
        time: calendar::now(),
        failure: outcome.as_ref().err().map(Error::to_string),
    };
    outcome.and(write_json(&region.last_drill(), &drill))
}

fn rehearse(region: &Region, file: &Path) -> Result<(), Error> {
    let mut steps = Steps::begin();
    let description = region.description()?;
    let told = describe_backup(file).map_err(hsm_error)?;
    let age = age(&told);
    steps.done(format_args!("{}: {age} old", file.display()));

    let scene = Scene::new(region, &description)?;
    let contents = scene.restore(file)?;
    let BackupContents { users, objects, digest, .. } = &contents;
    steps.done(format_args!("restored: {users} users, {objects} keys and other objects, all open"));
    if contents.scheduled_deletions > 0 {
        steps.done(format_args!(
            "{} KMS keys or other records are scheduled for deletion: after a restore each waits 30 days again",
            contents.scheduled_deletions
        ));
    }
    let again = scene.compare(file)?;
    if again.digest != *digest || !again.differences.is_empty() {
        let problem = again.differences.join("; ");
        let problem = format!("the restored state differs from the backup: {problem}");
        return Err(Error::Program { program: "the drill", problem });
    }
    steps.done("compared: the restored cluster has what the backup has");
    drop(scene);

    let live = members::speaker(region, &description.hsms)
        .and_then(|(mut hsm, _)| hsm.give_backup(file, false));
    match live {
        Ok(live) if live.differences.is_empty() => steps.done("the cluster has not changed since"),
        Ok(live) => {
            steps.done(format_args!("{} changes since:", live.differences.len()));
            live.differences.iter().for_each(|line| say(format_args!("             {line}")));
        }
        Err(e) => steps.done(format_args!("the cluster itself does not answer: {e}")),
    }
    say(format_args!("The backup is good: {age} old, restored in {} ms.", steps.total_ms()));
    Ok(())
}

/// The throw-away cluster.
struct Scene {
    region: Region,
    hsm: HsmDescription,
}

impl Scene {
    fn new(of: &Region, description: &Description) -> Result<Self, Error> {
        let region = Region::at(&of.dir().join(format!("drill-{}", std::process::id())));
        let port_offset = description.hsms.first().map_or(0, |hsm| hsm.port_offset);
        let hsm = HsmDescription {
            hsm_id: new_hsm_id()?,
            address: free_address(port_offset)?,
            address_v6: None,
            port_offset,
            zone: String::new(),
            joins: true,
            witness: false,
            host: None,
            leaving: None,
        };
        private_folder::make(region.dir())?;
        let scene = Self { region, hsm };
        owner::make_provisioner(&scene.region.provisioner())?;
        let (cluster_id, fleet) = (description.cluster_id.clone(), description.fleet.clone());
        let hsms = vec![scene.hsm.clone()];
        let fips = description.fips;
        let description = Description { cluster_id, hsms, fips, fleet, ..Description::default() };
        scene.region.describe(&description)?;
        for started in fleet::start(&scene.region, &description, &description.hsms, false) {
            started?;
        }
        Ok(scene)
    }

    fn restore(&self, file: &Path) -> Result<BackupContents, Error> {
        let mut hsm = Administration::connect(&self.region, &self.hsm)?;
        let contents = hsm.give_backup(file, true)?;
        let deadline = Instant::now() + SERVES;
        while hsm.status()?.state() != HsmState::Serving {
            if Instant::now() > deadline {
                let problem = "the restored HSM does not serve".to_owned();
                return Err(Error::Program { program: "the drill", problem });
            }
            std::thread::sleep(ASK_AGAIN);
        }
        Ok(contents)
    }

    fn compare(&self, file: &Path) -> Result<BackupContents, Error> {
        Administration::connect(&self.region, &self.hsm)?.give_backup(file, false)
    }
}

impl Drop for Scene {
    fn drop(&mut self) {
        let ended = fleet::end(&self.region, &self.hsm);
        let removed = std::fs::remove_dir_all(self.region.dir());
        if let Err(e) = ended.and_then(|()| removed.map_err(Error::file(self.region.dir()))) {
            eprintln!("strongroom: the throw-away cluster of the drill could not be deleted: {e}");
        }
    }
}

/// A loopback address where nobody listens on an HSM's ports.
fn free_address(port_offset: u16) -> Result<IpAddr, Error> {
    let process = std::process::id();
    let number = |n: u32| (process / 200 % 200 + 1, process % 200 + 1, n);
    let addresses = (1..=250).map(number).map(|(b, c, d)| {
        // Other processes' drills have other ones.
        IpAddr::from([127, 50 + (b as u8), c as u8, d as u8])
    });
    let is_free = |address: &IpAddr| {
        [PORT_CLIENTS, PORT_ADMINISTRATION, PORT_PEERS].into_iter().all(|port| {
            let port = port.saturating_add(port_offset);
            TcpListener::bind(SocketAddr::new(*address, port)).is_ok()
        })
    };
    let mut addresses = addresses;
    addresses.find(is_free).ok_or_else(|| {
        Error::Usage("there is no free loopback address for a throw-away HSM".to_owned())
    })
}
