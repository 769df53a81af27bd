//! Files and processes on Windows.

use std::{
    env, fs, io,
    os::windows::fs::MetadataExt,
    path::{Path, PathBuf},
};

/// The configuration of all users. The folder's access list, which `configure-ksp` sets, keeps others from
/// writing there.
pub(crate) fn configuration() -> PathBuf {
    let data = env::var_os("ProgramData").filter(|folder| !folder.is_empty());
    PathBuf::from(data.unwrap_or_else(|| r"C:\ProgramData".into())).join(r"Strongroom\client.json")
}

/// A user's configuration and data folders.
pub(crate) fn homes() -> (Option<PathBuf>, Option<PathBuf>) {
    let folder = |name| env::var_os(name).filter(|folder| !folder.is_empty()).map(PathBuf::from);
    (folder("APPDATA"), folder("LOCALAPPDATA"))
}

/// A user's state folder.
pub(crate) fn state_home() -> Option<PathBuf> {
    homes().1
}

/// Windows has no folder in memory, so no login is remembered.
pub(crate) fn runtime_dir(_creates: bool) -> io::Result<PathBuf> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Options for a file under the access list of its folder.
pub(crate) fn new_private_file() -> fs::OpenOptions {
    let mut options = fs::OpenOptions::new();
    options.write(true).create(true).truncate(true);
    options
}

/// Creates a folder and its parents, under the access list of the user's profile.
pub(crate) fn create_own_dir(dir: &Path) -> io::Result<()> {
    fs::create_dir_all(dir)
}

/// Windows has no set-user-ID: a privileged process gets its environment from its privileged parent.
pub(crate) fn is_setuid() -> bool {
    false
}

/// Rights are in access lists, which metadata does not show.
pub(crate) fn open_to_all(_: &fs::Metadata) -> Option<&'static str> {
    None
}

/// Options for a new file, under its folder's access list.
pub(crate) fn new_public_file() -> fs::OpenOptions {
    let mut options = fs::OpenOptions::new();
    options.write(true).create_new(true);
    options
}

/// Changes with a file's content, or when another file takes its place.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileVersion {
    made: u64,
    length: u64,
    changed: u64,
}

impl FileVersion {
    pub(crate) fn of(metadata: &fs::Metadata) -> Self {
        Self {
            made: metadata.creation_time(),
            length: metadata.file_size(),
            changed: metadata.last_write_time(),
        }
    }
}

/// A process's root folder and user never change on Windows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct ProcessIdentity;

impl ProcessIdentity {
    pub(crate) fn now() -> Self {
        Self
    }
}

/// Windows does not tell a thread's core without unsafe code, so all count as one.
pub(crate) fn core() -> usize {
    0
}
