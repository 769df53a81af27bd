//! A trial restore into a temporary cluster of one HSM on this machine.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use strongroom_console::DrillResult;
use strongroom_crypto::SecretBytes;
use strongroom_hsm::{BackupDescription, describe_backup, new_hsm_id, open_backup_file_key};
use strongroom_pki::calendar;
use strongroom_wire::admin::HsmState;
use strongroom_wire::backup::BackupContents;

use crate::admin::{AdminClient, BackupTransfer};
use crate::directory::{
    ClusterDescription, HsmDescription, Region, addresses, create_private_dir, write_json,
};
use crate::kit::RecoveryKit;
use crate::reconcile::{members, servers};
use crate::{Error, Progress, Result, certificates, driver, usage};

/// The time for the restored HSM to lead its cluster.
const SERVING_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Restores a backup into a throw-away cluster. Prints the outcome, and notes it for the console.
///
/// # Errors
/// If it does not restore, or is not the same afterwards: then the region could not be restored either.
pub fn run(region: &Region, file: &Path, progress: &Progress) -> Result {
    let outcome = restore_and_compare(region, file, progress);
    let drill = DrillResult {
        time: calendar::now(),
        failure: outcome.as_ref().err().map(Error::to_string),
    };
    outcome.and(write_json(&region.last_drill(), &drill))
}

fn restore_and_compare(region: &Region, file: &Path, progress: &Progress) -> Result {
    let description = region.description()?;
    let backup = describe_backup(file).map_err(Error::other)?;
    let age = backup_age(&backup);
    progress.step(format_args!("{}: {age} old", file.display()));

    let file_key = region.kit().map(|kit| kit_file_key(kit, file)).transpose()?;
    let transfer =
        |restore| BackupTransfer { restore, file_key: file_key.as_ref(), successor: None };
    let temporary = TemporaryCluster::new(region, &description)?;
    let contents = temporary.restore(file, &transfer(true))?;
    if let Some(kit) = region.kit() {
        servers::verify_backup(&contents, &kit.customer_ca().certificate, kit.cluster_id())?;
    }
    let BackupContents { users, objects, digest, .. } = &contents;
    progress.step(format_args!(
        "restored: {users} users, {objects} keys and other objects, all of which decrypt"
    ));
    if contents.scheduled_deletions > 0 {
        progress.step(format_args!(
            "{} KMS keys or other records are scheduled for deletion: after a restore each waits 30 days again",
            contents.scheduled_deletions
        ));
    }
    let again = temporary.connect()?.transfer_backup(file, &transfer(false))?;
    if again.digest != *digest || !again.differences.is_empty() {
        let problem = again.differences.join("; ");
        let problem = format!("the restored state differs from the backup: {problem}");
        return Err(Error::Program { program: "the drill", problem });
    }
    progress.step("compared: the restored cluster matches the backup");
    drop(temporary);

    let live = members::connect_to_leader(region, &description.hsms)
        .and_then(|(mut hsm, _)| hsm.transfer_backup(file, &transfer(false)));
    match live {
        Ok(live) if live.differences.is_empty() => {
            progress.step("the cluster has not changed since the backup")
        }
        Ok(live) => {
            progress.step(format_args!("{} changes since the backup:", live.differences.len()));
            live.differences
                .iter()
                .for_each(|line| progress.line(format_args!("             {line}")));
        }
        Err(e) => progress.step(format_args!("cannot compare with the live cluster: {e}")),
    }
    progress.line(format_args!(
        "The backup is good: {age} old, restored in {} ms.",
        progress.total_ms()
    ));
    Ok(())
}

fn kit_file_key(kit: &RecoveryKit, file: &Path) -> Result<SecretBytes> {
    let key = open_backup_file_key(file, kit.backup_key()).map_err(Error::file(file))?;
    key.ok_or_else(|| {
        Error::file(file)(
            "this recovery kit does not open the backup: it is another cluster's, or altered",
        )
    })
}

/// The throw-away cluster.
struct TemporaryCluster {
    region: Region,
    hsm: HsmDescription,
}

impl TemporaryCluster {
    fn new(of: &Region, description: &ClusterDescription) -> Result<Self> {
        // On an owner's laptop the keys should not reach a disk, even for a moment.
        let in_memory = std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from);
        let parent = in_memory.filter(|dir| description.has_servers() && dir.is_dir());
        let region = Region::at(
            &parent.as_deref().unwrap_or(of.dir()).join(format!("drill-{}", std::process::id())),
        );
        let port_offset = description.hsms.first().map_or(0, |hsm| hsm.port_offset);
        let hsm = HsmDescription::new(new_hsm_id()?, free_address(port_offset)?, port_offset, "");
        create_private_dir(region.dir())?;
        let temporary = Self { region, hsm };
        certificates::create_provisioner_identity(&temporary.region.provisioner())?;
        let (cluster_id, backup_key_dir) =
            (description.cluster_id.clone(), description.backup_key_dir.clone());
        let hsms = vec![temporary.hsm.clone()];
        let fips = description.fips;
        let description = ClusterDescription {
            cluster_id,
            hsms,
            fips,
            backup_key_dir,
            ..ClusterDescription::default()
        };
        temporary.region.save_description(&description)?;
        driver::of(&temporary.region, &temporary.hsm).start(&description, false)?;
        Ok(temporary)
    }

    fn restore(&self, file: &Path, transfer: &BackupTransfer<'_>) -> Result<BackupContents> {
        let mut hsm = self.connect()?;
        let contents = hsm.transfer_backup(file, transfer)?;
        let deadline = Instant::now() + SERVING_TIMEOUT;
        while hsm.status()?.state() != HsmState::Serving {
            if Instant::now() > deadline {
                let problem = "the restored HSM did not become ready in time".to_owned();
                return Err(Error::Program { program: "the drill", problem });
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(contents)
    }

    fn connect(&self) -> Result<AdminClient> {
        driver::connect(&self.region, &self.hsm)
    }
}

impl Drop for TemporaryCluster {
    fn drop(&mut self) {
        let ended = driver::of(&self.region, &self.hsm).force_stop();
        let removed = std::fs::remove_dir_all(self.region.dir());
        if let Err(e) = ended.and_then(|()| removed.map_err(Error::file(self.region.dir()))) {
            eprintln!("strongroom: cannot delete the drill's temporary cluster: {e}");
        }
    }
}

/// A loopback address where nobody listens on an HSM's ports.
fn free_address(port_offset: u16) -> Result<IpAddr> {
    let process = std::process::id();
    let number = |n: u32| (process / 200 % 200 + 1, process % 200 + 1, n);
    let mut addresses = (1..=250).map(number).map(|(b, c, d)| {
        // Other processes' drills have other ones.
        IpAddr::from([127, 50 + (b as u8), c as u8, d as u8])
    });
    addresses
        .find(|address| addresses::is_free(*address, port_offset))
        .ok_or_else(|| usage!("there is no free loopback address for the drill's temporary HSM"))
}

/// A backup's age in words: `3 h 20 min`.
pub fn backup_age(description: &BackupDescription) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let age = now.saturating_sub(Duration::from_millis(description.made_ms)).as_secs();
    match age {
        0..60 => format!("{age} s"),
        60..3600 => format!("{} min", age / 60),
        3600..172_800 => format!("{} h {} min", age / 3600, age / 60 % 60),
        _ => format!("{} days", age / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_age_uses_the_largest_fitting_unit() {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64;
        let of = |seconds: u64| {
            let made_ms = now - seconds * 1000;
            backup_age(&BackupDescription { made_ms, ..BackupDescription::default() })
        };
        assert_eq!(of(150), "2 min");
        assert_eq!(of(3 * 3600 + 1230), "3 h 20 min");
        assert_eq!(of(5 * 86_400 + 7), "5 days");
    }
}
