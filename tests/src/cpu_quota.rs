//! A control group with a CPU quota, as a container's limit makes one. Needs root.

use std::fs;
use std::path::{Path, PathBuf};

use crate::{Program, program};

/// The group is removed when this is dropped, so stop its processes first.
pub struct CpuQuota(PathBuf);

impl CpuQuota {
    /// Gives all its processes together 10 ms in each 100 ms.
    ///
    /// # Panics
    /// If the machine has no CPU controller, or forbids a new group.
    #[must_use]
    pub fn tenth_of_a_core() -> Self {
        let (root, name) =
            (Path::new("/sys/fs/cgroup"), format!("strongroom-test-{}", std::process::id()));
        // The unified hierarchy, or version 1.
        let (group, file, value) = if root.join("cgroup.controllers").exists() {
            (root.join(name), "cpu.max", "10000 100000")
        } else {
            (root.join("cpu").join(name), "cpu.cfs_quota_us", "10000")
        };
        fs::create_dir(&group).expect("a control group");
        let quota = Self(group);
        fs::write(quota.0.join(file), value).expect("a CPU controller");
        quota
    }

    /// Runs the program that the caller adds as an argument, in the group.
    #[must_use]
    pub fn wrapper(&self) -> Program {
        program("sh")
            .args(["-c", r#"echo $$ > "$0" && exec "$@""#])
            .arg(self.0.join("cgroup.procs"))
    }
}

impl Drop for CpuQuota {
    fn drop(&mut self) {
        let removed = fs::remove_dir(&self.0);
        assert!(removed.is_ok() || std::thread::panicking(), "{}: {removed:?}", self.0.display());
    }
}
