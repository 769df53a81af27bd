//! Finds network mounts in the kernel's table. Unlike a look at the directory itself, that can't hang.

use std::path::{Path, PathBuf};

/// File systems whose server may stop responding. FUSE's types begin with `fuse`.
const NETWORK_TYPES: [&str; 8] = ["nfs", "nfs4", "cifs", "smb3", "ceph", "9p", "lustre", "autofs"];

/// The outermost network mount that has this absolute path.
pub(crate) fn network_mount(path: &Path) -> Option<PathBuf> {
    find_network_mount(&std::fs::read_to_string("/proc/self/mounts").ok()?, path)
}

/// What a unit's `ReadWritePaths` names for a directory. systemd looks at that path at each start, and would wait for a
/// file server. So it gets the local directory above the mount, unless that is `/`, which must stay read-only.
pub(crate) fn writable_path(dir: &Path) -> PathBuf {
    network_mount(dir)
        .and_then(|mount| Some(mount.parent()?.to_owned()))
        .filter(|above| above.parent().is_some())
        .unwrap_or_else(|| dir.to_owned())
}

fn find_network_mount(table: &str, path: &Path) -> Option<PathBuf> {
    let network = table.lines().filter_map(|line| {
        let [_, mount, kind] = Vec::from_iter(line.split(' ').take(3))[..] else { return None };
        (NETWORK_TYPES.contains(&kind) || kind.starts_with("fuse"))
            .then(|| PathBuf::from(mount.replace("\\040", " ")))
    });
    network.filter(|mount| path.starts_with(mount)).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outermost_network_mount_is_found() {
        let table = "/dev/vda / ext4 rw 0 0\nnas:/a /mnt/my\\040nas nfs4 rw 0 0\nnas:/b /mnt/my\\040nas/b nfs4 rw 0 0\n/dev/vdb /srv xfs rw 0 0\nbroken";
        let find = |path: &str| find_network_mount(table, path.as_ref());
        assert_eq!(find("/mnt/my nas/b/backups"), Some("/mnt/my nas".into()));
        assert_eq!((find("/mnt/my nas2"), find("/srv/backups")), (None, None));
    }
}
