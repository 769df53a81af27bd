//! Files and processes on Linux.

use std::{
    env, fs,
    os::unix::fs::{MetadataExt, OpenOptionsExt},
    path::PathBuf,
};

/// A world-writable file can't be trusted.
const OTHERS_WRITE: u32 = 0o002;

/// The configuration of all users.
pub(crate) fn configuration() -> PathBuf {
    "/etc/strongroom/client.json".into()
}

/// A user's configuration and data folders, unless the XDG variables say otherwise.
pub(crate) fn homes() -> (Option<PathBuf>, Option<PathBuf>) {
    let home = env::var_os("HOME").filter(|home| !home.is_empty()).map(PathBuf::from);
    let under = |folder: &str| home.as_ref().map(|home| home.join(folder));
    (under(".config"), under(".local/share"))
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
