//! Scheduled backups, and their retention. No server has a lease on this: each makes a backup when the newest at its
//! destination is too old, and unique names make a duplicate harmless.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, UNIX_EPOCH};

use strongroom_pki::calendar;
use strongroom_provisioner::directory::create_private_dir;
use strongroom_provisioner::driver::server_protocol::StoredBackup;
use strongroom_provisioner::{Error, Result, usage};
use strongroom_wire::backup::MakeBackup;

use crate::backup_store::{backup_name, time_of};
use crate::claim::ClaimedServer;
use crate::health::ServerTask;
use crate::lock;
use crate::supervisor::ServerSupervisor;

/// The destination is listed this often: other servers add to it, and it may fail.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Each member waits this much longer than the one before it, so that one backup serves a shared destination.
const STAGGER: Duration = Duration::from_secs(120);
/// The directory of backups on their way in or out. A start empties it.
pub(crate) const SCRATCH_DIR: &str = "scratch";

/// When this server last looked at its destination.
#[derive(Default)]
pub(crate) struct BackupSchedule {
    last_check: Option<Instant>,
}

impl BackupSchedule {
    /// Makes a backup if one is due.
    pub(crate) fn run_if_due(&mut self, server: &ServerSupervisor) {
        let (Some(claimed), Some(sample)) = (server.claimed(), server.sample()) else { return };
        let interval = server.settings.backup_interval;
        if self.last_check.is_some_and(|last| last.elapsed() < CHECK_INTERVAL.min(interval / 2)) {
            return;
        }
        self.last_check = Some(Instant::now());
        let rank =
            sample.status.members.iter().filter(|member| member.node < sample.status.node).count();
        let age_max = interval + STAGGER.min(interval / 4) * u32::try_from(rank).unwrap_or(0);
        let is_current = |stored: &StoredBackup| {
            // A backup from the future, by a clock that was wrong, must not hold up all others.
            time_of(&stored.name)
                .is_some_and(|time| time.abs_diff(calendar::now()) < age_max.as_secs())
        };
        let result = list(server, &claimed).and_then(|stored| {
            if sample.is_ready() && !stored.iter().any(is_current) {
                create(server, &claimed)?;
            }
            Ok(())
        });
        // It is logged, and shown by `status` and the metrics.
        let _ = server.record(ServerTask::Backup, result);
    }
}

/// The cluster's backups at this server's destination, oldest first.
pub(crate) fn list(
    server: &ServerSupervisor,
    claimed: &ClaimedServer,
) -> Result<Vec<StoredBackup>> {
    let stored = server.backup_store.list(&claimed.claim().cluster_id)?;
    let times = stored.iter().filter_map(|stored| time_of(&stored.name));
    let latest = calendar::now() + server.settings.backup_interval.as_secs();
    lock(&server.health).last_backup = times.filter(|time| *time <= latest).max();
    Ok(stored)
}

/// Makes a backup, stores it and reads it back. Only then does it delete old ones.
pub(crate) fn create(server: &ServerSupervisor, claimed: &ClaimedServer) -> Result<StoredBackup> {
    let _turn = lock(&server.backup_turn);
    let (claim, store) = (claimed.claim(), &server.backup_store);
    let (made, read_back) = (ScratchFile::new(server)?, ScratchFile::new(server)?);
    let now_ms =
        u64::try_from(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis()).unwrap_or(u64::MAX);
    let name = backup_name(&claim.hsm_id, now_ms);
    server
        .connect(claimed)?
        .back_up_for(&made.0, MakeBackup { fleet: false, kit_key: claim.backup_key.clone() })?;
    store.put(&claim.cluster_id, &name, &made.0)?;
    store.get(&claim.cluster_id, &name, &read_back.0)?;
    let stored = store.describe(
        &claim.cluster_id,
        name,
        made.0.metadata().map_err(Error::file(&made.0))?.len(),
    );
    if !are_equal(&made.0, &read_back.0).map_err(Error::file(&made.0))? {
        store.remove(&claim.cluster_id, &stored.name)?;
        return Err(usage!(
            "{} read back differently than it was written: check that storage",
            stored.location
        ));
    }
    tracing::info!("backup stored as {}", stored.location);
    for old in expired(&list(server, claimed)?, &stored.name, server.settings.backups_kept) {
        // A bucket may forbid deletion on purpose.
        if let Err(e) = store.remove(&claim.cluster_id, &old.name) {
            tracing::warn!("cannot delete an old backup: {e}");
            break;
        }
    }
    Ok(stored)
}

/// The oldest backups beyond the `kept` newest. It counts rather than dates them, so that no clock can delete all.
fn expired<'a>(
    stored: &'a [StoredBackup],
    just_made: &'a str,
    kept: usize,
) -> impl Iterator<Item = &'a StoredBackup> {
    let others = stored.iter().filter(move |stored| stored.name != just_made);
    others.take(stored.len().saturating_sub(kept))
}

/// Opens a local copy of a stored backup.
pub(crate) fn fetch(
    server: &ServerSupervisor,
    claimed: &ClaimedServer,
    name: &str,
) -> Result<(StoredBackup, File)> {
    let stored = list(server, claimed)?.into_iter().find(|stored| stored.name == name);
    let stored = stored
        .ok_or_else(|| usage!("it has no backup {name:?}; `strongroom backup list` lists them"))?;
    let copy = ScratchFile::new(server)?;
    server.backup_store.get(&claimed.claim().cluster_id, name, &copy.0)?;
    Ok((stored, File::open(&copy.0).map_err(Error::file(&copy.0))?))
}

/// Deletes what a killed server has left.
pub(crate) fn clear_scratch_dir(server: &ServerSupervisor) {
    let _ = fs::remove_dir_all(server.host_dir.dir().join(SCRATCH_DIR));
}

fn are_equal(first: &Path, second: &Path) -> io::Result<bool> {
    let (mut first, mut second) =
        (BufReader::new(File::open(first)?), BufReader::new(File::open(second)?));
    loop {
        let (a, b) = (first.fill_buf()?, second.fill_buf()?);
        let length = a.len().min(b.len());
        if length == 0 || a[..length] != b[..length] {
            return Ok(a.is_empty() && b.is_empty());
        }
        first.consume(length);
        second.consume(length);
    }
}

/// The path of a file that is deleted when this is dropped.
struct ScratchFile(PathBuf);

impl ScratchFile {
    fn new(server: &ServerSupervisor) -> Result<Self> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let dir = server.host_dir.dir().join(SCRATCH_DIR);
        create_private_dir(&dir)?;
        Ok(Self(dir.join(NEXT.fetch_add(1, Ordering::Relaxed).to_string())))
    }
}

impl Drop for ScratchFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retention_keeps_the_newest_and_the_one_just_made() {
        let stored = ["1", "2", "3", "4"].map(|name| StoredBackup {
            name: name.into(),
            bytes: 0,
            location: String::new(),
        });
        let deleted = |just_made, kept| {
            expired(&stored, just_made, kept).map(|it| &*it.name).collect::<String>()
        };
        assert_eq!(deleted("4", 2), "12");
        assert_eq!(deleted("1", 2), "23", "this server's clock is behind");
        assert_eq!(deleted("4", 4), "");
    }
}
