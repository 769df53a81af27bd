//! `restored.json`: by it, a repeated `restore` knows that the servers' cluster is its own work.

use serde::{Deserialize, Serialize};
use strongroom_description::ClusterDescription;
use strongroom_files::hex;
use strongroom_hsm::BackupDescription;
use strongroom_provisioner::directory::{OwnerDir, read_json, write_json};
use strongroom_provisioner::{Result, bail};
use strongroom_wire::backup::BackupContents;
use strongroom_wire::cure;

use super::{RestoreSettings, is_running};

const FILE: &str = "restored.json";

/// What a directory's cluster was restored from, and how.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct RestoreRecord {
    /// The salt of the backup's header, in hexadecimal digits.
    backup: String,
    /// The file or destination that the owner has named. A destination soon has newer backups.
    source: String,
    /// Whether a security group came back with it.
    has_security_group: bool,
    is_copy: bool,
    shares_masking_key: bool,
    /// Whether the backup is of servers, whose gateways' passwords follow from a kit.
    pub had_kit: bool,
}

impl RestoreRecord {
    pub(super) fn new(
        header: &BackupDescription,
        contents: &BackupContents,
        settings: &RestoreSettings,
    ) -> Self {
        Self {
            backup: hex(&header.salt),
            source: settings.canonical_source().to_string(),
            has_security_group: !contents.security_group.is_empty()
                && !settings.clear_security_group,
            is_copy: settings.copy.is_some(),
            shares_masking_key: settings.replicate_to().is_some(),
            had_kit: header.kit,
        }
    }

    pub(super) fn save(&self, owner_dir: &OwnerDir) -> Result {
        write_json(&owner_dir.dir().join(FILE), self)
    }

    /// Servers that have a cluster restore nothing. So this must be the command that has restored them. `header` is that
    /// of the local file that it names.
    pub(super) fn of_repeated(
        owner_dir: &OwnerDir,
        found: &ClusterDescription,
        settings: &RestoreSettings,
        header: Option<&BackupDescription>,
    ) -> Result<Self> {
        let (dir, source) = (owner_dir.dir().display(), &settings.source);
        let record = match (read_json::<Self>(&owner_dir.dir().join(FILE))?, header) {
            (Some(record), Some(header)) if record.backup == hex(&header.salt) => record,
            (Some(record), None) if record.source == settings.canonical_source().to_string() => {
                record
            }
            // Version 0.3.0 began this restore, and wrote no record.
            (None, Some(header)) if !is_running(found) && found.cluster_id == header.cluster_id => {
                Self { had_kit: header.kit, ..Self::default() }
            }
            _ => bail!(
                "{source} was not restored: {dir} is the directory of {}, whose servers have their keys already. A \
                 restore needs empty servers, a new --dir and --kit. {} shows what it would change",
                found.cluster_id,
                cure!(
                    owner_dir,
                    "backup compare {}",
                    header.map_or_else(|| "FILE".to_owned(), |_| source.to_string())
                )
            ),
        };
        if settings.clear_security_group && record.has_security_group {
            bail!(
                "{source} was restored without --clear-security-group: leave that out, and run `cloudhsm-cli cluster \
                 security-group set --networks any`"
            );
        }
        check_same_option(owner_dir, "--copy", record.is_copy, settings.copy.is_some())?;
        check_same_option(
            owner_dir,
            "--replicate-to",
            record.shares_masking_key,
            settings.replicate_to().is_some(),
        )?;
        Ok(record)
    }
}

/// Refuses a repeated command that differs in an option that can't change any more.
pub(super) fn check_same_option(
    owner_dir: &OwnerDir,
    option: &str,
    was_given: bool,
    is_given: bool,
) -> Result {
    if was_given != is_given {
        bail!(
            "the cluster in {} was begun {} {option}. To change that, stop its servers, empty their --dir, and restore \
             with a new --dir",
            owner_dir.dir().display(),
            if was_given { "with" } else { "without" }
        );
    }
    Ok(())
}
