//! Files and processes on Linux.

use std::{
    env, fs, io,
    os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

/// A world-writable file can't be trusted.
const OTHERS_WRITE: u32 = 0o002;

/// The configuration of all users.
pub(crate) fn configuration() -> PathBuf {
    "/etc/strongroom/client.json".into()
}

/// A user's configuration and data folders, unless the XDG variables say otherwise.
pub(crate) fn homes() -> (Option<PathBuf>, Option<PathBuf>) {
    (in_home(".config"), in_home(".local/share"))
}

/// A user's state folder, unless `XDG_STATE_HOME` says otherwise. A missing home is not created.
pub(crate) fn state_home() -> Option<PathBuf> {
    in_home(".local/state").filter(|_| in_home("").is_some_and(|home| home.is_dir()))
}

fn in_home(folder: &str) -> Option<PathBuf> {
    env::var_os("HOME").filter(|home| !home.is_empty()).map(|home| Path::new(&home).join(folder))
}

/// Creates a private folder and its parents. Root under `sudo -E` must leave nothing in its caller's home.
pub(crate) fn create_own_dir(dir: &Path) -> io::Result<()> {
    let owner = dir.ancestors().find_map(|folder| Some(fs::metadata(folder).ok()?.uid()));
    if owner.is_some_and(|owner| owner != 0 && owner != rustix::process::geteuid().as_raw()) {
        return Err(io::Error::other(format!("{} is in another user's folder", dir.display())));
    }
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

/// The user's private directory in memory, which ends with the machine's run.
pub(crate) fn runtime_dir(creates: bool) -> io::Result<PathBuf> {
    if is_setuid() {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    let user = rustix::process::geteuid().as_raw();
    let base = env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from);
    let base =
        base.filter(|it| it.is_absolute() && fs::metadata(it).is_ok_and(|it| it.uid() == user));
    let dir = base.map_or_else(
        || format!("/dev/shm/strongroom-{user}").into(),
        |it| it.join("strongroom-logins"),
    );
    if creates {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
    }
    let found = fs::symlink_metadata(&dir)?;
    if !found.is_dir() || found.uid() != user || found.mode() & 0o077 != 0 {
        return Err(io::Error::other(format!(
            "{} is not a private directory of yours",
            dir.display()
        )));
    }
    Ok(dir)
}

/// Options for a file that only its owner may read.
pub(crate) fn new_private_file() -> fs::OpenOptions {
    let mut options = fs::OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(0o600);
    options
}

/// Whether the process runs with more rights than its caller (set-user-ID).
pub(crate) fn is_setuid() -> bool {
    use rustix::process::{getegid, geteuid, getgid, getuid};
    getuid() != geteuid() || getgid() != getegid()
}

/// The remedy, if anyone may write to a file.
pub(crate) fn open_to_all(metadata: &fs::Metadata) -> Option<&'static str> {
    (metadata.mode() & OTHERS_WRITE != 0).then_some("run `chmod o-w` on it")
}

/// Options for a new file that everybody may read.
pub(crate) fn new_public_file() -> fs::OpenOptions {
    let mut options = fs::OpenOptions::new();
    options.write(true).create_new(true).mode(0o644);
    options
}

/// Changes with a file's content, or when another file takes its place.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileVersion {
    file: (u64, u64),
    length: u64,
    changed: (i64, i64),
}

impl FileVersion {
    pub(crate) fn of(metadata: &fs::Metadata) -> Self {
        Self {
            file: (metadata.dev(), metadata.ino()),
            length: metadata.len(),
            // Unlike mtime, ctime can't be set by a program.
            changed: (metadata.ctime(), metadata.ctime_nsec()),
        }
    }
}

/// The process's root folder and user, which decide what it can read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct ProcessIdentity {
    root: Option<(u64, u64)>,
    user: rustix::process::Uid,
}

impl ProcessIdentity {
    pub(crate) fn now() -> Self {
        let root = fs::metadata("/").ok().map(|root| (root.dev(), root.ino()));
        Self { root, user: rustix::process::geteuid() }
    }
    /// An identity that no process has.
    #[cfg(test)]
    pub(crate) fn without_root() -> Self {
        Self { root: None, ..Self::now() }
    }
}

/// The core that this thread runs on.
pub(crate) fn core() -> usize {
    rustix::thread::sched_getcpu()
}
