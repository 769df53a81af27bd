//! Installs packages on the machine, for `cargo xtask test --system` alone.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::packages::Package;
use super::{listed, names};
use crate::run::{Result, at, run};

/// Debian's packages ask this program whether they may start a service.
const POLICY: &str = "/usr/sbin/policy-rc.d";
const DENY_ALL: &str = "#!/bin/sh\n# `cargo xtask test --system` is installing packages: start no service.\nexit 101\n";

/// Whether this process may install packages.
pub(crate) fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Fails unless this process may install packages.
pub(crate) fn require_root() -> Result {
    if is_root() {
        return Ok(());
    }
    Err("--system needs root: it installs Debian packages and runs system daemons. \
         Use it on a throw-away machine, or leave it out"
        .to_owned())
}

/// Prints the packages, and installs them without starting their services.
pub(super) fn install(packages: &[Package]) -> Result {
    if packages.is_empty() {
        return Ok(());
    }
    eprintln!("Installing these packages. Their services are not started.\n{}", listed(packages));
    run(Command::new("apt-get").args(["-q", "update"]))?;
    let _policy = DenyServices::at(Path::new(POLICY))?;
    run(Command::new("apt-get")
        .args(["-q", "-y", "--no-install-recommends", "install"])
        .args(names(packages))
        .env("DEBIAN_FRONTEND", "noninteractive"))
}

/// A policy that denies every service. Dropping it restores the machine's own policy.
struct DenyServices {
    policy: PathBuf,
    saved: PathBuf,
}

impl DenyServices {
    fn at(policy: &Path) -> Result<Self> {
        let this =
            Self { policy: policy.to_owned(), saved: policy.with_extension("d.before-xtask") };
        // A run that was killed has left its policy, and has saved the machine's already.
        let is_ours = fs::read(policy).is_ok_and(|text| text == DENY_ALL.as_bytes());
        if !is_ours && policy.symlink_metadata().is_ok() {
            fs::rename(policy, &this.saved).map_err(at(policy))?;
        }
        fs::write(policy, DENY_ALL).map_err(at(policy))?;
        fs::set_permissions(policy, fs::Permissions::from_mode(0o755)).map_err(at(policy))?;
        Ok(this)
    }
}

impl Drop for DenyServices {
    fn drop(&mut self) {
        if fs::read(&self.policy).is_ok_and(|text| text == DENY_ALL.as_bytes()) {
            let _ = fs::remove_file(&self.policy);
        }
        let _ = fs::rename(&self.saved, &self.policy);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_policy_denies_services_and_restores_the_machines_own_even_after_a_kill() {
        let folder = crate::run::root().join(format!("target/tmp/policy-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let policy = folder.join("policy-rc.d");

        let denial = DenyServices::at(&policy).unwrap();
        assert_eq!(Command::new("sh").arg(&policy).status().unwrap().code(), Some(101));
        drop(denial);
        assert!(!policy.exists());

        fs::write(&policy, "the machine's").unwrap();
        std::mem::forget(DenyServices::at(&policy).unwrap());
        drop(DenyServices::at(&policy).unwrap());
        assert_eq!(fs::read_to_string(&policy).unwrap(), "the machine's");
        fs::remove_dir_all(folder).unwrap();
    }
}
