//! A folder that is removed when dropped.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

static COUNT: AtomicU32 = AtomicU32::new(0);

/// A private folder for one test.
#[derive(Debug)]
pub struct Scratch(PathBuf);

impl Scratch {
    /// A new folder; `name` shows in its path.
    ///
    /// # Panics
    /// If it can't be made: the test can't go on.
    #[must_use]
    pub fn new(name: &str) -> Self {
        loop {
            let (number, process) = (COUNT.fetch_add(1, Ordering::Relaxed), std::process::id());
            let path = std::env::temp_dir().join(format!("strongroom-{name}-{process}-{number}"));
            match fs::DirBuilder::new().mode(0o700).create(&path) {
                // An earlier process with this id has left it: a folder in a static is never dropped.
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                made => return made.map(|()| Self(path)).expect("a scratch folder"),
            }
        }
    }

    /// The folder's path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// A file in it, which need not exist.
    #[must_use]
    pub fn file(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// Writes a file in it and returns its path.
    ///
    /// # Panics
    /// If it can't be written.
    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        let path = self.file(name);
        fs::write(&path, content).expect("a scratch file");
        path
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if std::env::var_os("STRONGROOM_KEEP").is_none() {
            remove_up_to_mount_points(&self.0);
        }
    }
}

/// Removes a tree, but never enters a mount point: what is mounted there may be the machine's `/dev`.
///
/// `rmdir` fails with EBUSY on every mount point. Device numbers would miss a bind mount of the same file system.
fn remove_up_to_mount_points(path: &Path) {
    match fs::remove_dir(path).map_err(|error| error.kind()) {
        Err(ErrorKind::NotADirectory) => drop(fs::remove_file(path)),
        Err(ErrorKind::DirectoryNotEmpty) => {
            for entry in fs::read_dir(path).into_iter().flatten().flatten() {
                remove_up_to_mount_points(&entry.path());
            }
            let _ = fs::remove_dir(path);
        }
        _ => {}
    }
}
