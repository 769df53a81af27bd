//! Lets the service reach its token, its backup directories and the TPM.

use std::fs::{self, Permissions};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _, chown};
use std::path::Path;

use strongroom_aws::storage::StorageLocation;
use strongroom_description::SealSetting;
use strongroom_description::seal::tpm;
use strongroom_protocols::server::{ClaimToken, ProverSide};
use strongroom_provisioner::{Error, Result, bail};
use strongroom_seal::{SealKind, write_atomically};

use super::TOKEN_FILE;
use super::systemd::output_of;
use crate::ServerSettings;
use crate::claim::read_token;
use crate::destination::Destination;

/// The group to which the distributions' TPM packages give the device. With another one, installing them later would
/// lock the service out.
const TPM_GROUP: &str = "tss";
const UDEV_RULE_FILE: &str = "/etc/udev/rules.d/59-strongroom-tpm.rules";
/// The service can't see these, or loses what it writes there.
const UNSUITABLE_DIRS: [&str; 5] = ["/home", "/root", "/tmp", "/var/tmp", "/dev"];

/// The user that the package has made.
#[derive(Clone, Copy)]
pub(super) struct ServiceUser {
    id: u32,
}

impl ServiceUser {
    pub(super) fn find() -> Result<Self> {
        Ok(Self { id: output_of("id", &["-u", "strongroom"])?.parse().map_err(Error::other)? })
    }

    fn take(&self, path: &Path) -> Result {
        chown(path, Some(self.id), None).map_err(Error::file(path))
    }
}

/// Prepares the directories and the TPM. Returns the drop-in that opens the unit's sandbox for them.
pub(super) fn grant(
    settings: &ServerSettings,
    present_seal: Option<SealKind>,
    user: &ServiceUser,
) -> Result<String> {
    let mut lines = vec![
        "# `strongroom server setup` rewrites this file. Use `systemctl edit` for your own settings.".to_owned(),
        "[Unit]\nAfter=remote-fs.target\n[Service]".to_owned(),
    ];
    for location in [&settings.backup_to, &settings.audit_to] {
        if let Some(StorageLocation::Directory(dir)) = location {
            // It runs on a thread of its own, because the storage may hang. The check then says so.
            let (destination, path) =
                (Destination::new(StorageLocation::Directory(dir.clone())), dir.clone());
            let user = *user;
            destination.call(move |_| Ok(prepare_destination(&path, &user))).unwrap_or(Ok(()))?;
            // With the dash, lost storage does not keep the HSM from starting.
            lines.push(format!(
                "ReadWritePaths=\"-{}\"",
                crate::mounts::writable_path(dir).to_string_lossy().replace('%', "%%")
            ));
        }
    }
    let configured =
        [&settings.seal].into_iter().chain(&settings.previous_seal).filter_map(|seal| match seal {
            SealSetting::Tpm(tpm) => Some(tpm.device.as_path()),
            _ => None,
        });
    let present = (present_seal == Some(SealKind::Tpm)).then_some(Path::new(tpm::DEFAULT_DEVICE));
    // The check reports a device that is missing.
    for device in configured
        .chain(present)
        .filter(|it| it.exists())
        .collect::<std::collections::BTreeSet<_>>()
    {
        lines.push(format!("SupplementaryGroups={}", share_tpm(device)?));
        // DevicePolicy still forbids all others. The class covers a TPM that appears after the service has started.
        lines.push(format!(
            "PrivateDevices=no\nDeviceAllow=char-tpm rw\nDeviceAllow={} rw",
            device.display()
        ));
    }
    Ok(lines.join("\n") + "\n")
}

/// Gives a new or empty directory to the service. One with files may be somebody else's.
fn prepare_destination(dir: &Path, user: &ServiceUser) -> Result {
    let resolved = dir.ancestors().find_map(|it| it.canonicalize().ok()).unwrap_or_default();
    if let Some(parent) =
        UNSUITABLE_DIRS.iter().find(|it| dir.starts_with(it) || resolved.starts_with(it))
    {
        bail!(
            "the service cannot keep files in {}, which is below {parent}: use a place such as /var/backups/strongroom",
            dir.display()
        );
    }
    create_readable_dir(dir)?;
    let mut entries = dir.read_dir().map_err(Error::file(dir))?.flatten();
    if entries.all(|it| it.file_name() == "lost+found") {
        // Network storage may refuse that, and be writable all the same. The check finds out.
        let _ = user.take(dir);
    }
    Ok(())
}

/// Returns the group that may use the device.
fn share_tpm(device: &Path) -> Result<String> {
    let metadata = device.metadata().map_err(Error::file(device))?;
    if metadata.gid() != 0
        && metadata.mode() & 0o060 == 0o060
        && metadata.file_type().is_char_device()
    {
        return Ok(metadata.gid().to_string());
    }
    let name = device.to_string_lossy();
    if !name.starts_with("/dev/tpmrm") {
        bail!("{name} is not a TPM's resource manager, such as {}", tpm::DEFAULT_DEVICE);
    }
    output_of("groupadd", &["--system", "--force", TPM_GROUP])?;
    let rule = format!("KERNEL==\"tpmrm[0-9]*\", GROUP=\"{TPM_GROUP}\", MODE=\"0660\"\n");
    write_file(UDEV_RULE_FILE.as_ref(), &rule, 0o644)?;
    output_of("chgrp", &[TPM_GROUP, &name])?;
    set_mode(device, 0o660)?;
    Ok(device.metadata().map_err(Error::file(device))?.gid().to_string())
}

pub(super) fn has_token(token: &ClaimToken) -> bool {
    let proof = token.prove(ProverSide::Owner, &[0; 32]);
    read_token(TOKEN_FILE.as_ref()).is_ok_and(|it| it.accepts(ProverSide::Owner, &[0; 32], &proof))
}

pub(super) fn install_token(token: &ClaimToken, user: &ServiceUser) -> Result {
    write_file(TOKEN_FILE.as_ref(), &format!("{}\n", token.text()), 0o600)?;
    user.take(TOKEN_FILE.as_ref())
}

/// Writes a file durably, with its directories.
pub(super) fn write_file(path: &Path, text: &str, mode: u32) -> Result {
    path.parent().map(create_readable_dir).transpose()?;
    write_atomically(path, text.as_bytes())?;
    set_mode(path, mode)
}

/// Root's umask may be 077, and the service must pass through these directories.
fn create_readable_dir(dir: &Path) -> Result {
    if dir.is_dir() {
        return Ok(());
    }
    dir.parent().map(create_readable_dir).transpose()?;
    fs::create_dir(dir).map_err(Error::file(dir))?;
    set_mode(dir, 0o755)
}

fn set_mode(path: &Path, mode: u32) -> Result {
    fs::set_permissions(path, Permissions::from_mode(mode)).map_err(Error::file(path))
}
