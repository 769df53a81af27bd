//! The region's one backup key on its hosts: its fingerprint, its hand-over at an enrolment, and the verdict on a host.
//!
//! A host with a key of its own would make backups that no other machine can restore. The running control plane compares
//! fingerprints only; it never reads the file that opens the key.

use std::collections::BTreeSet;
use std::path::Path;

use strongroom_files::{from_hex, hex};
use strongroom_hsm::{BACKUP_KEY_FILE, BACKUP_KEY_SEAL_FILE};
use strongroom_protocols::agent::{BackupKeyFiles, HostBackupKey};
use strongroom_seal::write_atomically;
use zeroize::Zeroizing;

use super::EnrolledHost;
use crate::certificates::pinned_tls;
use crate::directory::create_private_dir;
use crate::{Error, Result, bail, usage};

/// The key that a region's hosts must have.
pub struct RegionBackupKey<'a> {
    /// Its directory on this machine; `None` if the region has no backup key.
    dir: Option<&'a Path>,
    /// The fingerprint of the key there. An operator may keep the key on the hosts alone.
    local: Option<String>,
    /// The fingerprints of the hosts' keys.
    of_hosts: BTreeSet<&'a str>,
}

impl<'a> RegionBackupKey<'a> {
    /// The key in `dir`, or else the one that all these hosts agree on.
    pub fn of(dir: Option<&'a Path>, hosts: &'a [EnrolledHost]) -> Self {
        let of_hosts = hosts.iter().filter_map(|host| match &host.capacity.backup_key {
            Some(HostBackupKey::Present(fingerprint)) => Some(fingerprint.as_str()),
            _ => None,
        });
        Self { dir, local: dir.and_then(fingerprint), of_hosts: of_hosts.collect() }
    }

    /// Why a host must not get a new HSM, with the cure. A released agent does not report its key, and passes.
    pub fn problem(&self, host: &EnrolledHost) -> Option<String> {
        let (dir, name) = (self.dir?.display(), &host.name);
        let problem = match (host.capacity.backup_key.as_ref()?, &self.local) {
            (HostBackupKey::NoDirectory, _) => format!(
                "the host {name} has no directory for the region's backup key: start its agent with --fleet DIR, and \
                 enrol it with a new token"
            ),
            (HostBackupKey::Missing, Some(_)) => {
                format!("the host {name} lacks the region's backup key: enrol it with a new token")
            }
            (HostBackupKey::Missing, None) => format!(
                "the host {name} lacks the region's backup key: if another host has it, copy that one's --fleet \
                 directory to {dir}; then enrol {name} with a new token"
            ),
            (HostBackupKey::Present(own), Some(local)) if own != local => format!(
                "the host {name} has another backup key than {dir}: move its --fleet directory away, keep that for \
                 the backups that it has made, and enrol it with a new token"
            ),
            (HostBackupKey::Present(_), None) if self.of_hosts.len() > 1 => format!(
                "the hosts have different backup keys, so {name} may have the wrong one: choose one, and copy its \
                 --fleet directory to {dir}"
            ),
            (HostBackupKey::Present(_), _) => return None,
        };
        Some(problem)
    }

    /// The same for this machine, where an HSM would make a second key.
    pub fn local_problem(&self) -> Option<String> {
        let dir = self.dir.filter(|_| self.local.is_none() && !self.of_hosts.is_empty())?;
        Some(format!(
            "only the hosts have the region's backup key: copy a host's --fleet directory to {}",
            dir.display()
        ))
    }
}

/// What a machine has in its directory for the key.
pub fn state(dir: Option<&Path>) -> HostBackupKey {
    dir.map_or(HostBackupKey::NoDirectory, |dir| {
        fingerprint(dir).map_or(HostBackupKey::Missing, HostBackupKey::Present)
    })
}

/// Reads the key, to hand it over.
pub fn read(dir: &Path) -> Result<BackupKeyFiles> {
    let read = |name: &str| {
        let file = dir.join(name);
        std::fs::read(&file).map(|bytes| hex(&Zeroizing::new(bytes))).map_err(Error::file(&file))
    };
    Ok(BackupKeyFiles { sealed: read(BACKUP_KEY_FILE)?, seal: read(BACKUP_KEY_SEAL_FILE)? })
}

/// Stores a key that was handed over. It never replaces one.
pub fn install(dir: &Path, files: &BackupKeyFiles) -> Result {
    match std::fs::read(dir.join(BACKUP_KEY_FILE)) {
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => {}
        Err(e) => return Err(Error::file(dir)(e)),
        // An agent on the control plane's machine may share its directory.
        Ok(sealed) if hex(&sealed) == files.sealed => return Ok(()),
        Ok(_) => bail!("{} has another backup key already", dir.display()),
    }
    create_private_dir(dir)?;
    // The sealed key comes last: with it, the directory counts as complete.
    for (name, text) in [(BACKUP_KEY_SEAL_FILE, &files.seal), (BACKUP_KEY_FILE, &files.sealed)] {
        let bytes: Vec<u8> = from_hex(text).ok_or_else(|| usage!("{name} is not in hex"))?;
        write_atomically(&dir.join(name), &Zeroizing::new(bytes))?;
    }
    Ok(())
}

/// The sealed file is written once, so all copies of a key have the same bytes. Their hash reveals nothing.
fn fingerprint(dir: &Path) -> Option<String> {
    std::fs::read(dir.join(BACKUP_KEY_FILE)).ok().map(|sealed| pinned_tls::fingerprint(&sealed))
}

#[cfg(test)]
mod tests {
    use super::*;
    use strongroom_protocols::agent::HostCapacity;

    fn host(backup_key: Option<HostBackupKey>) -> EnrolledHost {
        let capacity = HostCapacity { backup_key, ..HostCapacity::default() };
        let (name, address, fingerprint) = Default::default();
        EnrolledHost { name, address, fingerprint, capacity }
    }

    #[test]
    fn hosts_must_have_this_machines_backup_key_or_else_all_the_same() {
        let root = tempfile::tempdir().unwrap();
        let [here, copy, other, empty] = ["a", "b", "c", "d"].map(|name| root.path().join(name));
        strongroom_hsm::ensure_backup_key(&here).unwrap();
        strongroom_hsm::ensure_backup_key(&other).unwrap();
        install(&copy, &read(&here).unwrap()).unwrap();
        strongroom_hsm::ensure_backup_key(&copy).unwrap();
        assert!(install(&other, &read(&here).unwrap()).is_err(), "a key is never replaced");

        let at = |dir: &Path| host(Some(state(Some(dir))));
        let hosts = [at(&copy), host(None), at(&empty), host(Some(state(None))), at(&other)];
        let refused = |dir: Option<&Path>, hosts: &[EnrolledHost]| -> Vec<bool> {
            let key = RegionBackupKey::of(dir, hosts);
            hosts.iter().map(|host| key.problem(host).is_some()).collect()
        };
        assert_eq!(refused(Some(&here), &hosts), [false, false, true, true, true]);
        assert_eq!(refused(Some(&empty), &hosts), [true, false, true, true, true]);
        assert_eq!(refused(Some(&empty), &hosts[..2]), [false; 2]);
        assert_eq!(refused(None, &hosts), [false; 5]);
        assert!(RegionBackupKey::of(Some(&empty), &hosts).local_problem().is_some());
        assert!(RegionBackupKey::of(Some(&empty), &[]).local_problem().is_none());
    }
}
