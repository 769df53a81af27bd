//! Decides what is mounted for the server: its volume, a new volume, or, if that stays shut, an empty tmpfs.
//!
//! Sealing needs no secret, so any system on this machine can plant a volume whose key it knows. A server is therefore
//! unclaimed only on a volume whose key was made just before that start.
//!
//! The sealed key reaches the disk only with a claim. Until then there is nothing to lose, and every boot finds a new disk.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use strongroom_crypto::SecretBytes;
use strongroom_description::seal::tpm::DEFAULT_DEVICE;
use strongroom_protocols::appliance::layout::{
    CLAIM_FILE, DISK_BYTES_MIN, HSMS_DIR, LOCKED_FILE, SEAL_FILE,
};
use strongroom_seal_providers::tpm::{ApplianceTpm, BootMeasurements};

use crate::disk::BootDisk;
use crate::disk_watch::{self, ExpectedSeal};
use crate::server::{self, ServerMode};
use crate::volume::{self, MOUNT_POINT};
use crate::{Result, failed, kernel, log};

pub(crate) enum ServerStorage {
    Unlocked(Box<UnlockedDisk>),
    /// The reason is not reported yet.
    Failed(String),
    /// The tmpfs is mounted.
    Locked,
}

/// A disk that is new, or whose volume is mounted.
pub(crate) struct UnlockedDisk {
    disk: BootDisk,
    tpm: ApplianceTpm,
    boot: BootMeasurements,
    /// The mounted volume's sealed key.
    sealed: Vec<u8>,
    /// Empty until the disk has that in both copies.
    stored_seal: ExpectedSeal,
}

impl ServerStorage {
    /// Unseals the volume's key, and makes sure that nothing can do so again in this boot.
    pub(crate) fn open(disk: Result<BootDisk>) -> Self {
        UnlockedDisk::open(disk).map_or_else(Self::Failed, |it| Self::Unlocked(Box::new(it)))
    }

    /// Call this before each start of the server.
    pub(crate) fn prepare(&mut self) -> Result<ServerMode> {
        let reason = match self {
            Self::Unlocked(disk) => match disk.prepare() {
                Ok(mode) => return Ok(mode),
                Err(reason) => reason,
            },
            Self::Failed(reason) => std::mem::take(reason),
            Self::Locked => return Ok(ServerMode::Locked),
        };
        log::print(format_args!("the volume stays shut: {reason}"));
        volume::close()?;
        kernel::mount("tmpfs", MOUNT_POINT, "tmpfs", "mode=755,size=16m")?;
        server::make_directory()?;
        server::share_file(LOCKED_FILE, reason.as_bytes())?;
        *self = Self::Locked;
        Ok(ServerMode::Locked)
    }

    /// Has the next [`Self::prepare`] shut the volume.
    pub(crate) fn give_up(&mut self, reason: String) {
        *self = Self::Failed(reason);
    }

    pub(crate) fn close(self) {
        if !matches!(self, Self::Locked) {
            log::print(volume::close().err().unwrap_or_else(|| "the volume is closed".to_owned()));
        }
    }
}

impl UnlockedDisk {
    fn open(disk: Result<BootDisk>) -> Result<Self> {
        let tpm = ApplianceTpm::new(DEFAULT_DEVICE);
        let unsealed = tpm.machine_hash().and_then(|machine| {
            log::print(format_args!("machine {machine}"));
            let (disk, boot) = (disk?, tpm.boot_measurements()?);
            let opened = disk.open_seal(|sealed| tpm.unseal_volume_key(sealed))?;
            Ok((disk, boot, opened))
        });
        // Also after a failure, and before the kernel parses anything in the volume.
        let capped = tpm.cap().and_then(|()| server::grant_tpm());
        let (disk, boot, opened) = unsealed?;
        capped?;
        let (sealed, key) = opened.unzip();
        if let Some(key) = key {
            volume::open(&disk, &key)?;
        }
        let stored_seal = ExpectedSeal::default();
        disk_watch::start(&disk.path, stored_seal.clone())?;
        Ok(Self { disk, tpm, boot, sealed: sealed.unwrap_or_default(), stored_seal })
    }

    fn prepare(&mut self) -> Result<ServerMode> {
        if is_claimed(Path::new(CLAIM_FILE), Path::new(HSMS_DIR))? {
            self.store_seal().map(|()| ServerMode::Claimed)
        } else {
            self.format().map(|()| ServerMode::New)
        }
    }

    /// Writes a new volume's seal, or repairs one copy of an old one's. A power cut before that loses only the claim,
    /// which the owner can repeat: the server takes no keys before its restart.
    fn store_seal(&self) -> Result {
        let mut stored = self.stored_seal.lock();
        if stored.is_none() {
            rustix::fs::sync();
            *stored = Some(self.disk.set_seal(&self.sealed)?);
            server::share_file(SEAL_FILE, &self.sealed)?;
        }
        Ok(())
    }

    fn format(&mut self) -> Result {
        if self.disk.size_bytes()? < DISK_BYTES_MIN {
            return Err("the disk is smaller than 1 GB: enlarge it, or use `strongroom appliance configure`".to_owned());
        }
        log::print("the server has no owner: formatting the volume under a new key");
        *self.stored_seal.lock() = None;
        self.disk.set_seal(&[])?;
        let mut key = SecretBytes::zeroed(volume::KEY_BYTES);
        strongroom_crypto::random(key.as_mut_bytes()).map_err(failed("cannot make a key"))?;
        self.sealed = self.tpm.seal_volume_key(&self.boot, &key)?;
        volume::close()?;
        volume::format(&self.disk, &key)?;
        server::make_directory()
    }
}

/// `false` only if formatting would lose nothing. A damaged sector is no reason to erase the others.
fn is_claimed(claim: &Path, hsms: &Path) -> Result<bool> {
    let problem = match fs::symlink_metadata(claim) {
        Ok(found) if found.is_file() => return Ok(true),
        Ok(_) => format!("{} is not a regular file", claim.display()),
        Err(error) if error.kind() != ErrorKind::NotFound => {
            format!("{}: {error}", claim.display())
        }
        Err(_) => match fs::read_dir(hsms).and_then(|mut it| it.next().transpose()) {
            Ok(Some(_)) => format!("it has an HSM's data, but no {}", claim.display()),
            Err(error) if error.kind() != ErrorKind::NotFound => {
                format!("{}: {error}", hsms.display())
            }
            _ => return Ok(false),
        },
    };
    Err(format!("the volume is damaged or was changed: {problem}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volume_with_keys_or_a_linked_claim_is_neither_new_nor_claimed() {
        let dir = tempfile::tempdir().unwrap();
        let [claim, hsms, link] = ["claim", "hsms", "link"].map(|it| dir.path().join(it));
        assert_eq!(is_claimed(&claim, &hsms), Ok(false));
        fs::create_dir(&hsms).unwrap();
        assert_eq!(is_claimed(&claim, &hsms), Ok(false));
        fs::create_dir(hsms.join("hsm-1")).unwrap();
        assert!(is_claimed(&claim, &hsms).unwrap_err().contains("an HSM's data"));
        fs::write(&claim, "{}").unwrap();
        assert_eq!(is_claimed(&claim, &hsms), Ok(true));
        std::os::unix::fs::symlink(&claim, &link).unwrap();
        assert!(is_claimed(&link, &hsms).unwrap_err().contains("not a regular file"));
    }
}
