//! The UNIX socket of a local HSM. Only processes of the same user may connect.

use std::ffi::OsStr;
use std::fs::{DirBuilder, Permissions};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};

use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use strongroom_crypto::Hash;

use crate::Error;
use crate::data_dir::{SOCKET_FILE, SOCKET_POINTER_FILE};
use crate::net::link::Socket;

/// A UNIX socket's path has at most 107 bytes (unix(7)). Clients decide by the same number.
const SOCKET_PATH_BYTES_MAX: usize = 107;
/// The longest pointer file that is read.
const POINTER_BYTES_MAX: u64 = 4096;

/// Whether a local HSM listens for the folder now.
pub(crate) fn listens(folder: &Path) -> bool {
    let path = folder.join(SOCKET_FILE);
    let path = if fits(&path) { path } else { pointed_to(folder).unwrap_or(path) };
    UnixStream::connect(path).is_ok()
}

/// The listening socket of a local HSM, removed when dropped.
pub(crate) struct LocalSocket {
    listener: UnixListener,
    path: PathBuf,
}

impl LocalSocket {
    /// The path of a folder's socket. Creates the socket's folder if it is a different one.
    ///
    /// # Errors
    /// If there is no safe place.
    pub(crate) fn place(folder: &Path) -> Result<PathBuf, Error> {
        let direct = folder.join(SOCKET_FILE);
        if fits(&direct) {
            return Ok(direct);
        }
        let digest = Hash::Sha256.digest(folder.as_os_str().as_bytes());
        let name = strongroom_files::hex(&digest[..8]);
        let short = short_folder()?.join(format!("{name}.sock"));
        if fits(&short) {
            return Ok(short);
        }
        Err(Error::folder(
            folder,
            "its path is too long for a UNIX socket, and so is the runtime directory's; use a shorter \
             path or XDG_RUNTIME_DIR",
        ))
    }

    /// Listens at `path`, as [`LocalSocket::place`] gave it. The caller holds the folder, so any existing socket is
    /// stale.
    ///
    /// # Errors
    /// [`Error::Listen`].
    pub(crate) fn bind(folder: &Path, path: PathBuf) -> Result<Self, Error> {
        let listener = listen(&path)?;
        if path.parent() != Some(folder) {
            let pointer = folder.join(SOCKET_POINTER_FILE);
            strongroom_seal::write_atomically(&pointer, path.as_os_str().as_bytes())?;
        }
        Ok(Self { listener, path })
    }

    /// Listens again at the same place after [`LocalSocket::remove`].
    ///
    /// # Errors
    /// [`Error::Listen`].
    pub(crate) fn bind_again(&mut self) -> Result<(), Error> {
        self.listener = listen(&self.path)?;
        Ok(())
    }

    /// Removes the socket. Clients that have connected already may still be accepted.
    pub(crate) fn remove(&self) {
        let _ = std::fs::remove_file(&self.path);
    }

    pub(crate) fn listener(&self) -> &UnixListener {
        &self.listener
    }
}

/// Takes one connection, of this user only. Also returns the peer's name for the log.
///
/// # Errors
/// `PermissionDenied` for another user's process, or a system error.
pub(crate) fn accept_own_user(listener: &UnixListener) -> io::Result<(Socket, String)> {
    let (stream, _) = listener.accept()?;
    let peer = getsockopt(&stream, PeerCredentials)?;
    if peer.uid() != rustix::process::geteuid().as_raw() {
        // A socket's mode lets root pass, and an abstract socket has no mode.
        tracing::warn!(
            "refused a process of user {}: only the local HSM's own user may connect",
            peer.uid()
        );
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    Ok((Socket::Unix(stream), format!("process {} of user {}", peer.pid(), peer.uid())))
}

impl Drop for LocalSocket {
    fn drop(&mut self) {
        self.remove();
    }
}

fn listen(path: &Path) -> Result<UnixListener, Error> {
    let failed = |source| Error::Listen { address: path.display().to_string(), source };
    match std::fs::remove_file(path) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(failed(e)),
        _ => {}
    }
    // The umask of this process already keeps others out between the two calls.
    let listener = UnixListener::bind(path).map_err(failed)?;
    std::fs::set_permissions(path, Permissions::from_mode(0o600)).map_err(failed)?;
    listener.set_nonblocking(true).map_err(failed)?;
    Ok(listener)
}

fn fits(path: &Path) -> bool {
    path.as_os_str().len() <= SOCKET_PATH_BYTES_MAX
}

fn pointed_to(folder: &Path) -> Option<PathBuf> {
    let mut path = Vec::new();
    let file = std::fs::File::open(folder.join(SOCKET_POINTER_FILE)).ok()?;
    file.take(POINTER_BYTES_MAX).read_to_end(&mut path).ok()?;
    Some(PathBuf::from(OsStr::from_bytes(&path)))
}

/// `$XDG_RUNTIME_DIR/strongroom` or `/tmp/strongroom-UID`, made, and ours alone.
fn short_folder() -> Result<PathBuf, Error> {
    let user = rustix::process::geteuid().as_raw();
    let runtime = std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from);
    let path = match runtime.filter(|path| path.is_absolute() && path.is_dir()) {
        Some(runtime) => runtime.join("strongroom"),
        None => PathBuf::from(format!("/tmp/strongroom-{user}")),
    };
    match DirBuilder::new().mode(0o700).create(&path) {
        Err(e) if e.kind() != io::ErrorKind::AlreadyExists => {
            return Err(Error::folder(&path, e.to_string()));
        }
        _ => {}
    }
    // In /tmp anybody may have made it first: a link, or a folder of theirs.
    let metadata = path.symlink_metadata().map_err(|e| Error::folder(&path, e.to_string()))?;
    if !metadata.is_dir() || metadata.uid() != user || metadata.mode() & 0o077 != 0 {
        return Err(Error::folder(
            &path,
            format!("it must be a directory owned by user {user} with mode 0700"),
        ));
    }
    Ok(path)
}
