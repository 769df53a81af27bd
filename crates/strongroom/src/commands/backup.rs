//! `strongroom backup …`: creates, inspects, unlocks and tests backups.
//!
//! Each works on the folder of `up` or of `strongroom control`, or on one cluster's
//! (`DIR/control/clusters/cluster-…`).

#[path = "../../../provisioner/src/operations/drill.rs"]
mod drill;
#[path = "../../../provisioner/src/control_plane/backups.rs"]
mod provisioning;
#[path = "../../../provisioner/src/admin/backup.rs"]
mod transfer;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use strongroom_files::pem;
use strongroom_hsm::{BackupDescription, describe_backup};
use strongroom_seal::write_atomically;
use strongroom_wire::admin::HsmState;

use crate::administration::Administration;
use crate::api::Api;
use crate::arguments::RegionOptions;
use crate::error::Error;
use crate::region::Region;
use crate::steps::say;
use crate::{clusters, control, members};

/// The time for the control plane to make a backup.
const PATIENCE: Duration = Duration::from_secs(10 * 60);
const ASK_AGAIN: Duration = Duration::from_millis(200);

#[derive(Subcommand)]
pub(crate) enum BackupCommand {
    /// Back up a cluster now
    Create {
        /// The cluster [default: the one of `up`, or the only one]
        #[arg(value_name = "cluster-…")]
        cluster_id: Option<String>,
        #[command(flatten)]
        region: RegionOptions,
    },
    /// Show a backup's cluster, and who can open it
    Show {
        #[command(flatten)]
        backup: BackupOptions,
        /// Write the share of each key holder into this folder, sealed as it is
        #[arg(long, value_name = "DIR")]
        shares: Option<PathBuf>,
    },
    /// Say which keys and users a restore would bring back, and which it would lose
    Compare(BackupOptions),
    /// Restore the last backup into a throw-away cluster, check it, and say how old it is and how long it took
    Drill(BackupOptions),
    /// Give a restoring HSM the key holders' shares. Without shares, print the key to seal them to
    Share {
        /// Shares, each sealed to this HSM's key
        #[arg(value_name = "FILE")]
        shares: Vec<PathBuf>,
        #[command(flatten)]
        region: RegionOptions,
    },
}

#[derive(Args)]
pub(crate) struct BackupOptions {
    /// Its id or its file [default: the newest of the cluster]
    #[arg(value_name = "BACKUP")]
    backup: Option<String>,
    #[command(flatten)]
    region: RegionOptions,
}

/// # Errors
/// Why it can't be done.
pub(crate) fn run(command: &BackupCommand) -> Result<(), Error> {
    match command {
        BackupCommand::Create { cluster_id, region } => {
            create(&region.region(), cluster_id.as_deref())
        }
        BackupCommand::Show { backup, shares } => show(&backup.find()?, shares.as_deref()),
        BackupCommand::Compare(backup) => compare(&backup.cluster()?, &backup.find()?),
        BackupCommand::Drill(backup) => drill::run(&backup.cluster()?, &backup.find()?),
        BackupCommand::Share { shares, region } => share(&region.region(), shares),
    }
}

fn hsm_error(e: strongroom_hsm::BackupError) -> Error {
    Error::Usage(e.to_string())
}

impl BackupOptions {
    /// The cluster that the backup is of, or else the default one.
    fn cluster(&self) -> Result<Region, Error> {
        let region = self.region.region();
        let source = describe_backup(&self.find()?).map_err(hsm_error)?.cluster_id;
        let mut folders = clusters::all(&region)?.into_iter().map(|(folder, _)| folder);
        let found = folders.find(|folder| clusters::id(folder).is_ok_and(|id| id == source));
        found.map_or_else(|| clusters::default(&region), Ok)
    }

    /// Finds the backup's file.
    fn find(&self) -> Result<PathBuf, Error> {
        let region = self.region.region();
        let folder = shelf(&region);
        match &self.backup {
            Some(id) if id.starts_with("backup-") && !id.contains('/') => Ok(folder.join(id)),
            Some(file) => Ok(file.into()),
            None => newest(&folder, &clusters::default(&region)?.description()?.cluster_id),
        }
    }
}

/// The folder in which the region's control plane keeps backups.
fn shelf(region: &Region) -> PathBuf {
    let access = Api::of(region).ok().flatten().and_then(|api| api.access().ok());
    let named = access.and_then(|access| access.backups_folder());
    named.unwrap_or_else(|| clusters::region_of(region).control().join("backups"))
}

/// The newest backup of a cluster.
fn newest(folder: &Path, cluster_id: &str) -> Result<PathBuf, Error> {
    let entries = std::fs::read_dir(folder).map_err(Error::file(folder))?;
    let files = entries
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.is_file() && path.extension().is_none());
    let described = files.filter_map(|path| Some((describe_backup(&path).ok()?, path)));
    let own = described.filter(|(description, _)| description.cluster_id == cluster_id);
    let newest = own.max_by_key(|(description, _)| description.made_ms);
    newest.map(|(_, path)| path).ok_or_else(|| {
        let folder = folder.display();
        Error::Usage(format!("there is no backup of {cluster_id} in {folder}"))
    })
}

/// In words: `3 h 20 min`.
fn age(description: &BackupDescription) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let age = now.saturating_sub(Duration::from_millis(description.made_ms)).as_secs();
    match age {
        0..60 => format!("{age} s"),
        60..3600 => format!("{} min", age / 60),
        3600..172_800 => format!("{} h {} min", age / 3600, age / 60 % 60),
        _ => format!("{} days", age / 86_400),
    }
}

fn create(region: &Region, cluster_id: Option<&str>) -> Result<(), Error> {
    let cluster_id = match cluster_id {
        Some(id) => id.to_owned(),
        None => clusters::id(&clusters::default(region)?)?,
    };
    control::running_api(region)?.as_owner_of(&cluster_id, |ask| back_up(&cluster_id, ask))
}

fn back_up(
    cluster_id: &str,
    ask: &dyn Fn(&str, Value) -> Result<Value, Error>,
) -> Result<(), Error> {
    let made = ask("CreateBackup", json!({ "ClusterId": cluster_id }))?;
    let id = made["Backup"]["BackupId"].as_str().unwrap_or_default().to_owned();
    let deadline = Instant::now() + PATIENCE;
    let mut told = std::collections::BTreeSet::new();
    loop {
        // A cluster's tasks run in order, so a backup waits for an HSM that is stuck.
        let clusters =
            ask("DescribeClusters", json!({ "Filters": { "clusterIds": [cluster_id] } }))?;
        for hsm in clusters["Clusters"][0]["Hsms"].as_array().into_iter().flatten() {
            if let (Some(id), Some(why)) = (hsm["HsmId"].as_str(), hsm["StateMessage"].as_str())
                && hsm["State"] != "ACTIVE"
                && told.insert(why.to_owned())
            {
                eprintln!("the backup waits for {id}: {why}");
            }
        }
        let found = ask("DescribeBackups", json!({ "Filters": { "backupIds": [id] } }))?;
        match found["Backups"][0]["BackupState"].as_str() {
            Some("READY") => {
                say(&id);
                return Ok(());
            }
            Some(_) if Instant::now() < deadline => std::thread::sleep(ASK_AGAIN),
            _ => {
                let words = "the backup failed. The control plane's log says why: DIR/control/control.log, or the service's journal";
                return Err(Error::Usage(words.to_owned()));
            }
        }
    }
}

fn show(file: &Path, shares: Option<&Path>) -> Result<(), Error> {
    let description = describe_backup(file).map_err(hsm_error)?;
    let BackupDescription { cluster_id, users, objects, version, .. } = &description;
    say(file.display());
    say(format_args!("  of {cluster_id}, made {} ago by version {version}", age(&description)));
    say(format_args!("  about {users} users, {objects} keys and other objects"));
    if description.fleet {
        say("  opened by: the HSMs of its region");
    }
    let Some(domain) = &description.domain else {
        return match shares {
            Some(_) => Err(Error::Usage("its cluster has no security domain".to_owned())),
            None => Ok(()),
        };
    };
    let count = domain.holders.len();
    say(format_args!("  opened by: {} of {count} key holders", domain.threshold));
    let Some(folder) = shares else { return Ok(()) };
    crate::private_folder::make(folder)?;
    for (number, (holder, share)) in (1..).zip(domain.holders.iter().zip(&domain.shares)) {
        let path = folder.join(format!("share-{number}.sealed"));
        write_atomically(&path, share)?;
        let key = folder.join(format!("share-{number}.holder.pem"));
        write_atomically(&key, pem::encode("PUBLIC KEY", holder).as_bytes())?;
        say(format_args!("  {}: for the holder of {}", path.display(), key.display()));
    }
    Ok(())
}

fn compare(region: &Region, file: &Path) -> Result<(), Error> {
    let hsms = region.description()?.hsms;
    let (mut hsm, _) = members::speaker(region, &hsms)?;
    let contents = hsm.give_backup(file, false)?;
    let description = describe_backup(file).map_err(hsm_error)?;
    say(format_args!("a restore of {}, {} old:", file.display(), age(&description)));
    if contents.differences.is_empty() {
        say("  changes nothing");
    }
    contents.differences.iter().for_each(|line| say(format_args!("  {line}")));
    Ok(())
}

fn share(region: &Region, shares: &[PathBuf]) -> Result<(), Error> {
    let mut waiting = Vec::new();
    for (cluster, description) in clusters::all(region)? {
        let connected =
            description.hsms.iter().filter_map(|hsm| Administration::connect(&cluster, hsm).ok());
        let waits = |mut hsm: Administration| {
            hsm.status().is_ok_and(|status| status.state() == HsmState::Waiting).then_some(hsm)
        };
        waiting.extend(connected.filter_map(waits).take(1));
    }
    let mut hsm = waiting.pop().ok_or_else(|| {
        Error::Usage("no HSM of this cluster waits for a backup: create one first".to_owned())
    })?;
    if !waiting.is_empty() {
        let words = "HSMs of several clusters are waiting; choose one with --dir DIR/control/clusters/cluster-…";
        return Err(Error::Usage(words.to_owned()));
    }
    let mut standing = hsm.domain_key()?;
    if shares.is_empty() {
        say(standing.key.trim_end());
        return Ok(());
    }
    for path in shares {
        standing = hsm.give_share(
            strongroom_files::read(path, pem::binary).map_err(Error::file(path))?.to_vec(),
        )?;
    }
    say(format_args!("{} of {} shares are there", standing.given, standing.needed));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_age_is_told_as_people_say_it() {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64;
        let of = |seconds: u64| {
            let made_ms = now - seconds * 1000;
            age(&BackupDescription { made_ms, ..BackupDescription::default() })
        };
        assert_eq!(of(150), "2 min");
        assert_eq!(of(3 * 3600 + 1230), "3 h 20 min");
        assert_eq!(of(5 * 86_400 + 7), "5 days");
    }

    #[test]
    fn the_backups_of_a_cluster_of_the_control_plane_lie_beside_its_state() {
        let dir = tempfile::tempdir().unwrap();
        let region = Region::at(dir.path());
        let cluster = Region::at(&region.control().join("clusters/cluster-abcdefghijk"));
        let folder = region.control().join("backups");
        std::fs::create_dir_all(&folder).unwrap();
        assert_eq!(shelf(&region), folder);
        assert_eq!(shelf(&cluster), folder);
        assert!(newest(&folder, "cluster-abcdefghijk").is_err());
    }
}
