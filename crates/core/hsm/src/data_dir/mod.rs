//! One HSM's data folder: its permissions and file names.
//!
//! The folder's content is sealed, but anyone who can write a file can swap it. So the HSM refuses a folder that others
//! could write, and closes one that they could only read.
//!
//! [`seal`] protects the secrets, [`membership`] stores the HSM's node number and peers, [`rollback_marker`] detects an
//! older copy of the directory, and [`zeroise`] destroys the secrets.

pub(crate) mod membership;
pub(crate) mod rollback_marker;
pub(crate) mod seal;
pub(crate) mod zeroise;

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use strongroom_store::DataDirectory;

use crate::Error;

/// The device's self-signed certificate, PEM, in the data folder. Port 2224 presents it.
pub const DEVICE_CERTIFICATE_FILE: &str = "device.crt";
/// The log of a detached HSM, in the data folder.
pub const LOG_FILE: &str = "hsm.log";
/// The UNIX socket of a local HSM, in the data folder.
pub const SOCKET_FILE: &str = "hsm.sock";
/// Holds the socket's path if the folder's own path is too long for a socket.
pub const SOCKET_POINTER_FILE: &str = "socket";
/// Holds a [`ResealRequest`](crate::ResealRequest).
pub const RESEAL_REQUEST_FILE: &str = "reseal";
/// The key of seal `file`.
pub const SEAL_KEY_FILE: &str = "seal.key";

/// The second cure for a directory that is not ours alone.
const FOR_TESTS: &str =
    "To share tokens between users or containers in tests, load libstrongroom_softhsm2.so instead";

/// Makes the folder if it is missing, checks that it is ours alone, and locks it.
///
/// # Errors
/// [`Error::Running`] if another process holds it; [`Error::Folder`] if it is not ours alone.
pub(crate) fn open(path: &Path) -> Result<DataDirectory, Error> {
    let path = check(path)?;
    DataDirectory::open(&path).map_err(|e| match e {
        strongroom_store::Error::InUse(path) => Error::Running(path),
        other => other.into(),
    })
}

/// Checks a folder that may not exist yet. Gives its absolute path.
///
/// # Errors
/// [`Error::Folder`] if it is another user's, or others could have written into it.
pub(crate) fn check(path: &Path) -> Result<PathBuf, Error> {
    let path = std::path::absolute(path).map_err(Error::io(path.display().to_string()))?;
    let refusal = |problem: String| Error::folder(&path, problem);
    let metadata = match path.metadata() {
        Ok(metadata) => metadata,
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(path),
        Err(e) => return Err(refusal(e.to_string())),
    };
    let (owner, user) = (metadata.uid(), rustix::process::geteuid().as_raw());
    if owner != user {
        return Err(refusal(format!(
            "it belongs to user {owner}, but the HSM runs as user {user}: run `chown -R {user}` on it. {FOR_TESTS}"
        )));
    }
    let empty = path.read_dir().map_err(|e| refusal(e.to_string()))?.next().is_none();
    if metadata.mode() & 0o022 != 0 && !empty {
        return Err(refusal(format!(
            "others can write to it (mode {:04o}), so its content cannot be trusted: if you trust it, run `chmod -R \
             go-rwx` on it. {FOR_TESTS}",
            metadata.mode() & 0o7777
        )));
    }
    Ok(path)
}

/// A new random `hsm-…`.
///
/// # Errors
/// If the system gives no random bytes.
pub fn new_hsm_id() -> Result<String, Error> {
    id_or_new(None, "hsm-")
}

/// The id that was given, or a new one.
///
/// # Errors
/// [`Error::Configuration`] if the given one is malformed.
pub(crate) fn id_or_new(given: Option<&str>, prefix: &str) -> Result<String, Error> {
    match given {
        Some(id) if is_id(id, prefix) => Ok(id.to_owned()),
        Some(id) => Err(Error::Configuration(format!(
            "{id} is not a valid id: expected {prefix} followed by 11 to 16 characters of a-z, A-Z, 2-7"
        ))),
        None => Ok(strongroom_store::random_id(prefix)?),
    }
}

/// Whether it is an id of an HSM.
pub(crate) fn is_hsm_id(id: &str) -> bool {
    is_id(id, "hsm-")
}

/// Whether it is an id of a cluster.
pub(crate) fn is_cluster_id(id: &str) -> bool {
    is_id(id, "cluster-")
}

fn is_id(id: &str, prefix: &str) -> bool {
    id.strip_prefix(prefix).is_some_and(|rest| {
        (11..=16).contains(&rest.len())
            && rest.bytes().all(|b| b.is_ascii_alphabetic() || (b'2'..=b'7').contains(&b))
    })
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_folder_that_others_could_have_written_into_is_refused() {
        let root = tempfile::tempdir().unwrap();
        let set = |mode| std::fs::set_permissions(root.path(), Permissions::from_mode(mode));
        set(0o777).unwrap();
        // Nothing is in it yet: it is closed and used.
        drop(open(root.path()).unwrap());
        assert_eq!(root.path().metadata().unwrap().mode() & 0o777, 0o700);
        set(0o770).unwrap();
        let error = open(root.path()).unwrap_err();
        assert!(error.to_string().contains("others can write"), "{error}");
    }

    #[test]
    fn a_folder_serves_one_process_at_a_time() {
        let root = tempfile::tempdir().unwrap();
        let held = open(&root.path().join("hsm")).unwrap();
        assert!(matches!(open(&root.path().join("hsm")), Err(Error::Running(_))));
        drop(held);
    }

    #[test]
    fn ids_follow_the_pattern_of_the_service() {
        let id = new_hsm_id().unwrap();
        assert!(is_id(&id, "hsm-"), "{id}");
        for wrong in
            ["hsm-", "hsm-abc", "hsm-abcdefghij1", "cluster-abcdefghijk", "hsm-../../etc/pa"]
        {
            assert!(id_or_new(Some(wrong), "hsm-").is_err(), "{wrong}");
        }
    }
}
