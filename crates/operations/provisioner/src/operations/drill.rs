//! A trial restore into a temporary cluster of one HSM on this machine.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};
use strongroom_crypto::SecretBytes;
use strongroom_hsm::{BackupDescription, describe_backup, open_backup_file_key};
use strongroom_kit::RecoveryKit;
use strongroom_kit::verification::verify_backup;
use strongroom_monitoring::DrillResult;
use strongroom_pki::calendar;
use strongroom_protocols::server::ServerRequest;
use strongroom_wire::backup::BackupContents;
use strongroom_wire::cure;

use super::temporary_cluster::TemporaryCluster;
use crate::admin::BackupTransfer;
use crate::directory::{ClusterDir, write_json};
use crate::driver::connect_to_leader;
use crate::driver::{self, ServerClient};
use crate::{Error, Progress, Result};

/// Restores a backup into a throw-away cluster. Prints the outcome, and notes it for the console.
///
/// # Errors
/// If it does not restore, or is not the same afterwards: then the region could not be restored either.
pub fn run(
    cluster_dir: &ClusterDir,
    file: &Path,
    kit: Option<&RecoveryKit>,
    progress: &Progress,
) -> Result {
    let outcome = restore_and_compare(cluster_dir, file, kit, progress);
    // Damage can alter the header too.
    let is_damaged = matches!(outcome, Err(Error::InvalidBackup(..)));
    let is_own = is_of_this_cluster(cluster_dir, file).filter(|is_own| *is_own || !is_damaged);
    progress.set(json!({ "good": outcome.is_ok(), "of-this-cluster": is_own }));
    if is_own == Some(false) {
        progress.line(
            "Another cluster made this backup, so it does not count as this cluster's drill.",
        );
        return outcome;
    }
    if outcome.is_ok() {
        notify_servers(cluster_dir, progress)?;
    } else {
        let cure = cure!(cluster_dir, "backup create");
        progress.line(format_args!("! If the stored file is damaged, run {cure}, and repeat."));
    }
    let drill = DrillResult {
        time: calendar::now(),
        failure: outcome.as_ref().err().map(Error::to_string),
    };
    outcome.and(write_json(&cluster_dir.last_drill(), &drill))
}

/// `None` if the header does not read, or if it has this cluster's id and no HSM tells the cluster's lineage.
fn is_of_this_cluster(cluster_dir: &ClusterDir, file: &Path) -> Option<bool> {
    let (backup, description) = (describe_backup(file).ok()?, cluster_dir.description().ok()?);
    if backup.cluster_id != description.cluster_id
        && description.api_cluster_id.as_ref() != Some(&backup.cluster_id)
    {
        return Some(false);
    }
    let statuses = driver::statuses(cluster_dir, &description.hsms);
    let newest = statuses.iter().flatten().max_by_key(|status| status.applied)?;
    Some(newest.lineage_id() == backup.position.unwrap_or_default().lineage)
}

/// Servers keep the date for `status` and their metrics.
fn notify_servers(cluster_dir: &ClusterDir, progress: &Progress) -> Result {
    for server in ServerClient::all(cluster_dir, &cluster_dir.description()?) {
        let is_capable = server.call(&ServerRequest::Describe).is_ok_and(|it| !it.is_version_0_3());
        if is_capable && let Err(e) = server.call(&ServerRequest::RecordDrill) {
            progress.step(format_args!("! cannot record the drill: {e}"));
        }
    }
    Ok(())
}

fn restore_and_compare(
    cluster_dir: &ClusterDir,
    file: &Path,
    kit: Option<&RecoveryKit>,
    progress: &Progress,
) -> Result {
    let description = cluster_dir.description()?;
    let backup = describe_backup(file).map_err(Error::other)?;
    let age = backup_age(&backup);
    progress.step(format_args!("{}: {age} old", file.display()));
    progress.set(backup_facts(&backup));

    let kit = kit.map(|kit| kit_of_backup(kit, &backup));
    let file_key = kit.map(|kit| kit_file_key(kit, file)).transpose()?;
    let transfer = |restore| BackupTransfer {
        restore,
        file_key: file_key.as_ref(),
        ..BackupTransfer::default()
    };
    let temporary = TemporaryCluster::new(cluster_dir, &description)?;
    let contents = temporary.restore(file, &transfer(true))?;
    if let Some(kit) = kit {
        let former_ca = kit.predecessor().map(|it| &it.customer_ca().certificate);
        verify_backup(&contents, (&kit.customer_ca().certificate, former_ca), kit.cluster_id())?;
    }
    let BackupContents { users, objects, digest, .. } = &contents;
    progress.set(json!({
        "users": users,
        "objects": objects,
        "scheduled-deletions": contents.scheduled_deletions,
    }));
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

    let live = connect_to_leader(cluster_dir, &description.hsms)
        .and_then(|(mut hsm, _)| hsm.transfer_backup(file, &transfer(false)));
    progress.set(
        live.as_ref()
            .map_or_else(|_| json!({ "changes": null, "differences": [] }), difference_facts),
    );
    match live {
        Ok(live) if live.differences.is_empty() => {
            progress.step("the cluster has not changed since the backup")
        }
        Ok(live) => {
            match live.difference_count {
                Some(count) => progress.step(format_args!("{count} changes since the backup:")),
                None => progress.step("changes since the backup:"),
            }
            live.differences
                .iter()
                .for_each(|line| progress.line(format_args!("             {line}")));
        }
        Err(e) => progress.step(format_args!("cannot compare with the live cluster: {e}")),
    }
    progress.set(json!({ "duration-ms": progress.total_ms() as u64 }));
    progress.line(format_args!(
        "The backup is good: {age} old, restored in {} ms.",
        progress.total_ms()
    ));
    Ok(())
}

/// What a backup's header says, for `--json`.
#[must_use]
pub fn backup_facts(backup: &BackupDescription) -> Value {
    let made = backup.made_ms / 1000;
    json!({
        "cluster-id": backup.cluster_id,
        "made": calendar::extended_time(made),
        "age-seconds": calendar::now().saturating_sub(made),
        "version": backup.version,
        "level": backup.level,
    })
}

/// How a cluster differs from a backup, for `--json`.
#[must_use]
pub fn difference_facts(contents: &BackupContents) -> Value {
    let count = contents.difference_count.unwrap_or(contents.differences.len() as u64);
    json!({ "changes": count, "differences": contents.differences })
}

/// The predecessor of `kit` that a backup was made under, or else `kit` itself.
#[must_use]
pub fn kit_of_backup<'a>(kit: &'a RecoveryKit, backup: &BackupDescription) -> &'a RecoveryKit {
    let owner = strongroom_pki::Certificate::from_der(&backup.trust_anchor).ok();
    owner.and_then(|owner| kit.kit_of(&owner)).unwrap_or(kit)
}

/// Opens a backup file's key.
///
/// # Errors
/// If it is not sealed to this kit.
pub fn kit_file_key(kit: &RecoveryKit, file: &Path) -> Result<SecretBytes> {
    let key = open_backup_file_key(file, kit.backup_key()).map_err(Error::file(file))?;
    key.ok_or_else(|| {
        Error::file(file)(
            "this recovery kit does not open the backup: it is another cluster's or a newer kit's, or altered",
        )
    })
}

/// A backup's age in words: `3 h 20 min`.
pub fn backup_age(description: &BackupDescription) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    age_text(now.saturating_sub(Duration::from_millis(description.made_ms)).as_secs())
}

/// The same for a number of seconds.
pub fn age_text(age: u64) -> String {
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
