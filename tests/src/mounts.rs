//! File systems that a test mounts. They exist only in the test's own mount namespace. Needs root.

use std::io::Write as _;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};

use crate::{Scratch, program};

/// The private mount namespace of the thread that entered it, and of the threads and programs that it starts afterwards.
pub struct MountNamespace(PhantomData<*const ()>);

impl MountNamespace {
    /// Leaves the machine's mount namespace. Call it before you start a program that must see the mounts.
    ///
    /// # Panics
    /// If that is not allowed.
    #[must_use]
    pub fn enter() -> Self {
        // SAFETY: unshare changes the calling thread's namespace alone; no memory is involved.
        let result = unsafe { libc::unshare(libc::CLONE_NEWNS) };
        assert_eq!(result, 0, "a mount namespace: {}", std::io::Error::last_os_error());
        program("mount").args(["--make-rprivate", "/"]).ok();
        Self(PhantomData)
    }

    /// Mounts a file system of this many MiB.
    ///
    /// # Panics
    /// If that is not allowed.
    #[must_use]
    pub fn small_disk(&self, scratch: &Scratch, mib: u32) -> SmallDisk {
        let path = scratch.file("small-disk");
        std::fs::create_dir(&path).expect("a folder");
        program("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={mib}m,mode=700"), "strongroom-test"])
            .arg(&path)
            .ok();
        SmallDisk(path)
    }
}

/// A file system of a few megabytes, gone when dropped.
pub struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Where it is mounted.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Fills it to the last byte with a file, and returns its path.
    ///
    /// # Panics
    /// If the disk never is full.
    #[must_use]
    pub fn fill(&self) -> PathBuf {
        let path = self.0.join("filler");
        let mut file =
            std::fs::File::options().create(true).append(true).open(&path).expect("a file");
        for size in [1 << 20, 1 << 12, 1] {
            while file.write_all(&vec![0; size]).is_ok() {}
        }
        path
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Lazily: a process that dies with the test may still hold it.
        let _ = std::process::Command::new("umount").arg("-l").arg(&self.0).status();
    }
}
