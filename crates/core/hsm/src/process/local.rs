//! Starts the local HSM of one user on demand.
//!
//! Many processes may find no HSM and start one at the same moment. One of them gets the folder's lock and serves; the
//! others wait until its socket listens, and then report success too.

use std::ffi::OsStr;
use std::fs::{DirBuilder, Permissions};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;
use std::time::{Duration, Instant};

use strongroom_store::DataDirectory;

use crate::data_dir::{self, LOG_FILE};
use crate::net::local_socket::listens;
use crate::os::detach::{LogDestination, start_detached};
use crate::{Config, Error, PassphraseSource};

/// How long another process that holds the folder may take to listen or to end, on a slow disk too.
const RACE_TIMEOUT: Duration = Duration::from_secs(45);
/// The polling interval for a folder that another process holds.
const RACE_PAUSE: Duration = Duration::from_millis(5);

/// Starts a local HSM in a process of its own by running this program again with `arguments`, if none listens yet.
/// Returns when one does.
///
/// # Errors
/// If no HSM could be started.
pub fn start_local(
    config: &Config,
    arguments: impl IntoIterator<Item = impl AsRef<OsStr>>,
) -> Result<(), Error> {
    let path = data_dir::check(&config.folder)?;
    let failed = |e: std::io::Error| Error::folder(&path, e.to_string());
    DirBuilder::new().recursive(true).mode(0o700).create(&path).map_err(failed)?;
    if listens(&path) {
        return Ok(());
    }
    // Checked just now; from here on nobody else can put anything into it.
    std::fs::set_permissions(&path, Permissions::from_mode(0o700)).map_err(failed)?;
    let inherited = match config.seal.passphrase {
        PassphraseSource::Descriptor(descriptor) => Some(descriptor),
        _ => None,
    };
    let mut seals = [&config.seal.wanted].into_iter().chain(&config.seal.previous);
    let environment = crate::child_environment(seals.any(|it| it.kind.inherits_environment()));
    start_detached(arguments, inherited, LogDestination::File(&path.join(LOG_FILE)), environment)?;
    Ok(())
}

/// Takes the folder, or finds that another process serves it by now (`None`).
///
/// # Errors
/// [`Error::Running`] if another process holds the folder for long without listening.
pub(crate) fn take_or_join(path: &Path) -> Result<Option<DataDirectory>, Error> {
    let end = Instant::now() + RACE_TIMEOUT;
    loop {
        match data_dir::open(path) {
            Ok(folder) => return Ok(Some(folder)),
            Err(Error::Running(_)) if listens(path) => return Ok(None),
            Err(Error::Running(_)) if Instant::now() < end => std::thread::sleep(RACE_PAUSE),
            Err(e) => return Err(e),
        }
    }
}
