//! A directory or bucket for backups or audit logs. It is a network service, and may hang at any time.
//!
//! So each request runs on a thread of its own, and its caller stops waiting. A hard NFS mount would never return.

use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::thread;
use std::time::{Duration, Instant};

use strongroom_aws::storage::{Storage, StorageLocation};
use strongroom_files::escape::shell_quote;
use strongroom_provisioner::Error;
use strongroom_wire::refusal::RefusalKind;

use crate::{Appliance, ServerSettings, lock, mounts};

/// It sorts after the names of all backups and audit logs.
pub(crate) const LAST_NAME: &str = "~";
/// The time for a small request. Storage that takes longer counts as hanging.
const TIMEOUT: Duration = Duration::from_secs(20);
/// During a transfer or a long listing, a small request is sent this often.
const PING_INTERVAL: Duration = Duration::from_secs(5);
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// For each request that still hangs, new ones fail at once for this long.
const PAUSE_PER_HUNG_REQUEST: Duration = Duration::from_secs(30);

/// The value of `--backup-to` or `--audit-to`.
pub(crate) struct Destination {
    location: StorageLocation,
    appliance: Option<Appliance>,
    /// Opened at first use, so that a wrong URL or variable does not keep the HSM from starting.
    storage: OnceLock<Arc<Storage>>,
    /// The requests that were given up, and when. Each one's thread holds its `Arc`.
    hung: Mutex<Vec<(Weak<()>, Instant)>>,
}

impl Destination {
    pub(crate) fn new(location: StorageLocation) -> Self {
        Self { location, appliance: None, storage: OnceLock::new(), hung: Mutex::default() }
    }

    /// One that is reached with this server's credentials.
    pub(crate) fn of(settings: &ServerSettings, location: StorageLocation) -> Self {
        Self { appliance: settings.appliance.clone(), ..Self::new(location) }
    }

    /// Opens this location or one below it. It sends no request.
    pub(crate) fn open(&self, location: &StorageLocation) -> io::Result<Storage> {
        self.appliance
            .as_ref()
            .map_or_else(|| Storage::open(location), |it| it.open_storage(location))
    }

    pub(crate) fn location(&self) -> &StorageLocation {
        &self.location
    }

    /// Runs a small request.
    pub(crate) fn call<T: Send + 'static>(
        &self,
        request: impl FnOnce(&Storage) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let (result, thread) = self.start(request)?;
        result.recv_timeout(TIMEOUT).unwrap_or_else(|_| Err(self.give_up(thread)))
    }

    /// Runs a request that may take long, while the storage answers small ones.
    pub(crate) fn transfer<T: Send + 'static>(
        &self,
        request: impl FnOnce(&Storage) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let ((result, thread), deadline) =
            (self.start(request)?, Instant::now() + TRANSFER_TIMEOUT);
        loop {
            match result.recv_timeout(PING_INTERVAL) {
                Ok(result) => return result,
                Err(RecvTimeoutError::Timeout)
                    if Instant::now() < deadline && self.ping().is_ok() => {}
                Err(_) => return result.try_recv().unwrap_or_else(|_| Err(self.give_up(thread))),
            }
        }
    }

    /// Fails only if the storage hangs. No cache can answer this request.
    pub(crate) fn ping(&self) -> io::Result<()> {
        let answer = self.call(|storage| match storage {
            Storage::Directory { path, .. } => {
                let _ = path.ancestors().find_map(|it| rustix::fs::statvfs(it).ok());
                Ok(())
            }
            Storage::Bucket(_) => storage.list_after("", LAST_NAME).map(drop),
        });
        answer
            .or_else(|error| if error.kind() == ErrorKind::TimedOut { Err(error) } else { Ok(()) })
    }

    fn start<T: Send + 'static>(
        &self,
        request: impl FnOnce(&Storage) -> io::Result<T> + Send + 'static,
    ) -> io::Result<(Receiver<io::Result<T>>, Weak<()>)> {
        let mut hung = lock(&self.hung);
        hung.retain(|(thread, _)| thread.strong_count() > 0);
        let pause = PAUSE_PER_HUNG_REQUEST * u32::try_from(hung.len()).unwrap_or(u32::MAX);
        if hung.last().is_some_and(|(_, time)| time.elapsed() < pause) {
            return Err(no_response());
        }
        drop(hung);
        let storage = match self.storage.get() {
            Some(storage) => Arc::clone(storage),
            None => Arc::new(self.open(&self.location)?),
        };
        let storage = Arc::clone(self.storage.get_or_init(|| storage));
        let ((sender, receiver), running) = (mpsc::channel(), Arc::new(()));
        let thread = Arc::downgrade(&running);
        thread::Builder::new().name("storage".to_owned()).spawn(move || {
            let _ = sender.send(request(&storage));
            drop(running);
        })?;
        Ok((receiver, thread))
    }

    fn give_up(&self, thread: Weak<()>) -> io::Error {
        lock(&self.hung).push((thread, Instant::now()));
        no_response()
    }

    /// Whether it is a directory on the same file system as `dir`, or would be created there.
    pub(crate) fn is_on_file_system_of(&self, dir: &Path) -> io::Result<bool> {
        let StorageLocation::Directory(own) = self.location.clone() else { return Ok(false) };
        let device =
            |path: &Path| path.ancestors().find_map(|it| it.metadata().ok()).map(|it| it.dev());
        Ok(self.call(move |_| Ok(device(&own)))? == device(dir))
    }

    /// A request's error, with its cure. `action` is as in "cannot write to".
    pub(crate) fn error(&self, action: &str, subdirectory: &Path, error: &io::Error) -> Error {
        let cure = match &self.location {
            _ if error.kind() == ErrorKind::TimedOut => {
                ". Bring that storage back: keys work meanwhile, but are in no new backup"
                    .to_owned()
            }
            StorageLocation::Directory(path) => {
                format!(". {}", self.cure(path, subdirectory, error.kind()))
            }
            StorageLocation::Bucket(_) if self.appliance.is_some() => {
                ". `strongroom appliance set` changes an appliance's settings".to_owned()
            }
            // S3's errors have their cure.
            StorageLocation::Bucket(_) => String::new(),
        };
        Error::Refusing(
            RefusalKind::Storage,
            format!("cannot {action} {}: {error}{cure}", self.location),
        )
    }

    fn cure(&self, directory: &Path, subdirectory: &Path, kind: ErrorKind) -> String {
        let root = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
        let inner = root.join(subdirectory);
        let user = rustix::process::geteuid().as_raw();
        let install = || {
            let path = inner.clone();
            let has_inner = subdirectory.file_name().is_some()
                && self.call(move |_| Ok(path.exists())).unwrap_or(false);
            format!(
                "`install -d -o {user} {}`",
                shell_quote(&if has_inner { &inner } else { &root }.to_string_lossy())
            )
        };
        match kind {
            ErrorKind::ReadOnlyFilesystem => format!(
                "Under systemd, run `strongroom server setup`, which gives the unit `ReadWritePaths={}`. Elsewhere, \
                 mount the directory writable",
                mounts::writable_path(&root).display()
            ),
            ErrorKind::PermissionDenied if mounts::network_mount(&root).is_some() => format!(
                "This server's user has the id {user}, and the others may have other ids. For NFS, export the directory \
                 with `all_squash,anonuid=ID,anongid=ID`, and give it and its files to that ID on the file server. For SMB, \
                 mount it with `uid=strongroom`"
            ),
            // The unit's ProtectHome hides these.
            ErrorKind::PermissionDenied
                if root.starts_with("/home") || root.starts_with("/root") =>
            {
                format!(
                    "Under systemd, choose a directory outside /home and /root. Elsewhere, let the server's user write \
                 there: {}",
                    install()
                )
            }
            ErrorKind::PermissionDenied => {
                format!("Let the server's user write there: {}", install())
            }
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => "Free some space there".to_owned(),
            ErrorKind::NotADirectory | ErrorKind::AlreadyExists => {
                "Move away the file that is in the directory's place".to_owned()
            }
            _ => "Repair that storage, or restart the server with another destination".to_owned(),
        }
    }
}

fn no_response() -> io::Error {
    io::Error::new(
        ErrorKind::TimedOut,
        format!("the storage has not responded for {} s", TIMEOUT.as_secs()),
    )
}
