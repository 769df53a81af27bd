//! The cache of registry packages between runs, in `target/suites`.
//!
//! Under `cargo xtask test --system`, tests of root and of an ordinary user share it. It belongs to that user, so root
//! hands over all that it adds.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use crate::{program, release};

/// A folder of the cache.
///
/// # Panics
/// If it can't be made.
#[must_use]
pub fn kept(name: &str) -> PathBuf {
    let path = root().join(name);
    fs::create_dir_all(root()).expect("a folder");
    // Nobody may use a new folder before it has its owner.
    let _lock = lock(&root());
    if !path.exists() {
        fs::create_dir(&path).expect("a folder");
        hand_over(&path);
    }
    path
}

/// Locks a cache folder against other test processes. Hold the lock while you add to the folder.
///
/// # Panics
/// If the folder can't be opened.
#[must_use]
pub fn alone_in(folder: &Path) -> CacheLock {
    CacheLock { _file: lock(folder), folder: folder.to_owned() }
}

/// The lock of a cache folder, released on drop.
#[derive(Debug)]
pub struct CacheLock {
    _file: File,
    folder: PathBuf,
}

impl Drop for CacheLock {
    fn drop(&mut self) {
        hand_over(&self.folder);
    }
}

/// A package manager's own cache. Each user has their own, because no lock of ours covers it.
pub(crate) fn package_manager_cache(name: &str) -> PathBuf {
    release().with_file_name("package-caches").join(name)
}

fn root() -> PathBuf {
    release().with_file_name("suites")
}

fn lock(folder: &Path) -> File {
    let file = File::open(folder).expect("a cache folder");
    file.lock().expect("locking");
    file
}

/// Gives a tree to the cache's owner, if that is another user.
fn hand_over(tree: &Path) {
    // SAFETY: geteuid takes no argument and can't fail.
    let user = unsafe { libc::geteuid() };
    if root().metadata().is_ok_and(|cache| cache.uid() != user) {
        // It fails if a running test deletes a file meanwhile, but still changes all others.
        program("chown").args(["-R", "-h", "--reference"]).args([&root(), tree]).output();
    }
}
