//! Markers outside the HSMs' directories, which a restored copy of such a directory does not roll back.
//!
//! An HSM can't tell that its directory was restored from a copy, so it records its disk's position in the region's
//! directory. A snapshot of another host would restore that marker too. The provisioner therefore keeps its own for such
//! HSMs, and sends it to the host's agent at each start.

use std::path::Path;

use strongroom_description::HsmDescription;
use strongroom_hsm::{BACKUP_KEY_FILE, RollbackMarker};
use strongroom_wire::admin::StatusReply;
use strongroom_wire::position::DiskPosition;

use super::{HostDir, Region, create_private_dir, read_json};
use crate::{Error, Result, usage};

const HAS_BACKUP_KEY: &str = "has-backup-key";

/// The rollback marker of the HSM with this data directory, if it is a region's: also when a person starts it by hand.
pub fn for_hsm_dir(hsm_dir: &Path) -> Option<RollbackMarker> {
    let dir = std::path::absolute(hsm_dir).ok()?;
    let region = HostDir::at(dir.parent().filter(|hsms| hsms.ends_with("hsms"))?.parent()?);
    let marker = region.markers_dir().join(dir.file_name()?);
    marker.is_dir().then(|| RollbackMarker::at(&marker))
}

/// Records the disk position of an HSM on another host.
pub fn record_position(host_dir: &HostDir, hsm: &HsmDescription, status: &StatusReply) {
    if let (Some(_), Some(disk), None) = (&hsm.host, status.disk, status.older_by)
        && let Err(e) = save(host_dir, hsm, &disk)
    {
        tracing::warn!("cannot record the disk position of {}: {e}", hsm.hsm_id);
    }
}

/// As a host's agent: takes the provisioner's position if it is newer than the host's own.
pub fn merge(host_dir: &HostDir, hsm: &HsmDescription, received: &DiskPosition) -> Result {
    let own = host_dir.rollback_marker(hsm).position().unwrap_or_default();
    let newer =
        std::cmp::max_by_key(own, *received, |position| (position.progress(), position.boot));
    save(host_dir, hsm, &DiskPosition { loss_accepted: received.loss_accepted, ..newer })
}

/// Remembers that the region has a backup key in `directory`. An HSM that finds none there would make a new one.
///
/// # Errors
/// If the region had one, and it is gone.
pub fn check_backup_key(host_dir: &HostDir, dir: &Path) -> Result {
    let markers = host_dir.region().markers_dir();
    let mark = markers.join(HAS_BACKUP_KEY);
    match (dir.join(BACKUP_KEY_FILE).exists(), mark.exists()) {
        (false, true) => Err(usage!(
            "the region's backup key is missing from {}: restore that directory. To create a new key, which cannot \
             open the older backups, remove {}",
            dir.display(),
            mark.display()
        )),
        (true, false) => {
            create_private_dir(&markers)?;
            std::fs::write(&mark, "").map_err(Error::file(&mark))
        }
        _ => Ok(()),
    }
}

/// Whether the owner of a region of `up` has removed the backup key, its mark, and its member in the region file.
pub fn is_backup_key_given_up(region: &Region, dir: &Path) -> bool {
    let names_none = |file: serde_json::Value| file["backups"]["fleet"].is_null();
    region.is_set_up()
        && !dir.exists()
        && !region.markers_dir().join(HAS_BACKUP_KEY).exists()
        && read_json(&region.region_file()).ok().flatten().is_some_and(names_none)
}

pub(crate) fn save(host_dir: &HostDir, hsm: &HsmDescription, position: &DiskPosition) -> Result {
    let marker = host_dir.rollback_marker(hsm);
    create_private_dir(marker.folder())?;
    Ok(marker.keep(position)?)
}
