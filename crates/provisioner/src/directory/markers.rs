//! The provisioner's notes outside its HSMs' folders, and `strongroom accept-loss`.
//!
//! An HSM can't tell that its folder was put back from a copy, so it notes in the region's folder how far its disk has
//! come. A snapshot of another host would bring those notes back too. The provisioner therefore keeps its own for such
//! HSMs, and hands them to the host's agent at each start.

use std::path::Path;

use strongroom_hsm::{BACKUP_KEY_FILE, RollbackMarker};
use strongroom_wire::admin::StatusReply;
use strongroom_wire::position::DiskPosition;

use crate::administration::Administration;
use crate::error::Error;
use crate::region::{HsmDescription, Region, read_json};
use crate::steps::say;
use crate::{clusters, control, fleet, private_folder};

const HAS_BACKUP_KEY: &str = "has-backup-key";

/// The notes of the HSM with this data folder, if it is a region's: also when a person starts it by hand.
pub(crate) fn beside(hsm_folder: &Path) -> Option<RollbackMarker> {
    let folder = std::path::absolute(hsm_folder).ok()?;
    let region = Region::at(folder.parent().filter(|hsms| hsms.ends_with("hsms"))?.parent()?);
    let notes = region.remembered().join(folder.file_name()?);
    notes.is_dir().then(|| RollbackMarker::at(&notes))
}

/// Notes how far the disk of an HSM on another host has come.
pub(crate) fn note(region: &Region, hsm: &HsmDescription, status: &StatusReply) {
    if let (Some(_), Some(disk), None) = (&hsm.host, status.disk, status.older_by)
        && let Err(e) = keep(region, hsm, &disk)
    {
        tracing::warn!("the position of {} is not noted: {e}", hsm.hsm_id);
    }
}

/// As a host's agent: takes the provisioner's note if it knows more than the host's own.
///
/// # Errors
/// If it can't be written.
pub(crate) fn merge(
    region: &Region,
    hsm: &HsmDescription,
    told: &DiskPosition,
) -> Result<(), Error> {
    let own = region.notes(hsm).position().unwrap_or_default();
    let newer = std::cmp::max_by_key(own, *told, |position| (position.progress(), position.boot));
    keep(region, hsm, &DiskPosition { loss_accepted: told.loss_accepted, ..newer })
}

/// `strongroom accept-loss`: from their next start on these HSMs take part with the disks that they have.
///
/// # Errors
/// If one is unknown, or runs on a current disk.
pub(crate) fn accept_loss(region: &Region, hsm_ids: &[String]) -> Result<(), Error> {
    for id in hsm_ids {
        let region = &clusters::of_hsm(region, id)?;
        let description = region.description()?;
        let hsm = description.hsms.iter().find(|hsm| hsm.hsm_id == *id);
        let hsm = hsm.ok_or_else(|| Error::Usage(format!("the region has no HSM {id}")))?;
        let current =
            || Error::Usage(format!("{id} has a current disk: there is no loss to accept"));
        let noted = region.notes(hsm).position().ok_or_else(current)?;
        let lost = match Administration::connect(region, hsm).and_then(|mut hsm| hsm.status()) {
            Ok(status) => format!("at least {} log entries", status.older_by.ok_or_else(current)?),
            Err(Error::NotRunning(_)) => "the log entries that its disk lacks".to_owned(),
            Err(e) => return Err(e),
        };
        keep(region, hsm, &DiskPosition { loss_accepted: true, ..noted })?;
        fleet::stop(region, std::slice::from_ref(hsm)).pop().transpose()?;
        say(format_args!("accepted: {id} goes on without {lost}, up to entry {}", noted.last));
    }
    say(format_args!(
        "`strongroom up` starts what is stopped; a control plane restarts its HSMs by itself."
    ));
    Ok(())
}

/// Remembers that the region has a backup key in `folder`. An HSM that finds none there would make a new one.
///
/// # Errors
/// If the region had one, and it is gone.
pub(crate) fn check_backup_key(region: &Region, folder: &Path) -> Result<(), Error> {
    let remembered = clusters::region_of(region).remembered();
    let mark = remembered.join(HAS_BACKUP_KEY);
    match (folder.join(BACKUP_KEY_FILE).exists(), mark.exists()) {
        (false, true) => Err(Error::Usage(format!(
            "the region's backup key is missing from {}: put that folder back. To make a new key, which opens none of \
             the older backups, remove {}",
            folder.display(),
            mark.display()
        ))),
        (true, false) => {
            private_folder::make(&remembered)?;
            std::fs::write(&mark, "").map_err(Error::file(&mark))
        }
        _ => Ok(()),
    }
}

/// Whether the owner of a region of `up` has removed the backup key, its mark, and its member in the region file.
pub(crate) fn is_backup_key_given_up(region: &Region, folder: &Path) -> bool {
    let names_none = |file: serde_json::Value| file["backups"]["fleet"].is_null();
    region.is_set_up()
        && !folder.exists()
        && !region.remembered().join(HAS_BACKUP_KEY).exists()
        && read_json(&control::file(region)).ok().flatten().is_some_and(names_none)
}

fn keep(region: &Region, hsm: &HsmDescription, position: &DiskPosition) -> Result<(), Error> {
    let notes = region.notes(hsm);
    private_folder::make(notes.folder())?;
    Ok(notes.keep(position)?)
}
