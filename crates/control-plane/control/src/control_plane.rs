//! The process's life: it opens the state, binds the port, and runs the workers and the API server until it is told to stop.

use std::fs::{File, TryLockError};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use strongroom_aws::s3::Bucket;
use strongroom_console::{ClusterInspector, Console, ConsoleListener};
use tokio::runtime::Runtime;
use tokio::sync::watch;

use crate::api::Api;
use crate::api::monitoring::MonitoringApi;
use crate::backups::BackupStore;
use crate::error::Error;
use crate::history::HistoryDatabase;
use crate::identity::HardwareIdentity;
use crate::metrics::{LatestReadings, OtlpExporter};
use crate::outbound::s3_environment;
use crate::poller::HsmPoller;
use crate::provisioner::{HsmSettings, Provisioner};
use crate::region_file::RegionFile;
use crate::retention::RetentionClock;
use crate::server::{ApiServer, MetricsEndpoint, serve};
use crate::state::{Backup, StateDatabase};
use crate::trail::{Trail, TrailDelivery};
use crate::worker::{WorkSignal, WorkerState};

/// Threads that wait for the state's disk, at most.
const BLOCKING_THREADS_MAX: usize = 16;
const BACKUPS: &str = "backups";
const DATABASE: &str = "control.db";
const HISTORY: &str = "history.db";
const IDENTITY: &str = "identity";
const LOCK: &str = "lock";
/// The file with the token for `/metrics`.
const SCRAPE_TOKEN: &str = "metrics-token";
/// The folder of event files, and their signing key.
const TRAIL: &str = "trail";
const TRAIL_KEY: &str = "trail.key";
/// The time for running answers when the process stops.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// A control plane's files and address.
#[derive(Clone, Debug)]
pub struct Config {
    /// The region file.
    pub region_file: PathBuf,
    /// The state, and the region's hardware certificates. Closed to other users.
    pub folder: PathBuf,
    /// The API's address.
    pub listen: SocketAddr,
    /// Serve the console on the API's address too, for browsers that use this URL.
    pub console_url: Option<strongroom_console::OriginUrl>,
}

/// A control plane that listens.
pub struct ControlPlane {
    runtime: Runtime,
    listener: tokio::net::TcpListener,
    api_server: Arc<ApiServer>,
    console: Option<(ConsoleListener, Console)>,
    worker: Arc<WorkerState>,
    poller: Arc<HsmPoller>,
    /// The folder's lock.
    lock: File,
}

impl ControlPlane {
    /// Opens everything, takes the port, and resumes the journal's tasks. The provisioner is made for HSMs as the
    /// region file has them.
    ///
    /// # Errors
    /// If a file does not read, or the port is taken.
    pub fn start<P: Provisioner + 'static>(
        config: &Config,
        provisioner: impl FnOnce(HsmSettings) -> Arc<P>,
        inspector: Arc<impl ClusterInspector + 'static>,
    ) -> Result<Self, Error> {
        let lock = lock(&config.folder.join(LOCK))?;
        let file = Arc::new(RegionFile::read(&config.region_file)?);
        for member in &file.ignored {
            tracing::warn!("{}: {member}", config.region_file.display());
        }
        let backups = file.backups.as_ref();
        let provisioner = provisioner(HsmSettings {
            port_offset: file.port_offset,
            backup_key_dir: backups.and_then(|backups| backups.fleet.clone()),
            local_hsms_max: file.here_max(),
            host_timeout: Duration::from_secs(file.host_lost_seconds),
        });
        let listening = |e| Error::io(format!("cannot listen on {}", config.listen))(e);
        let listener = TcpListener::bind(config.listen).map_err(listening)?;
        listener.set_nonblocking(true).map_err(listening)?;
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .max_blocking_threads(BLOCKING_THREADS_MAX)
            .enable_all()
            .build()
            .map_err(Error::io("cannot start the async runtime"))?;
        let store = backups.map(|backups| {
            let folder = backups.folder.clone().unwrap_or_else(|| config.folder.join(BACKUPS));
            let store = BackupStore::open(&folder);
            let store = store.and_then(|it| it.with_remotes(backups, &s3_environment(&file)));
            store.map(Arc::new).map_err(Error::io(folder.display().to_string()))
        });
        let store = store.transpose()?;
        let listener = {
            let _inside = runtime.enter();
            tokio::net::TcpListener::from_std(listener).map_err(listening)?
        };
        let database = config.folder.join(DATABASE);
        let state = Arc::new(StateDatabase::open(&database, file.database.as_ref(), &file.region)?);
        let identity = Arc::new(HardwareIdentity::open(&config.folder.join(IDENTITY))?);
        let wake = WorkSignal::default();
        let console = file.console.published(config.listen, config.console_url.as_ref());
        // The API must start even if another program has the console's port.
        let port = runtime.block_on(ConsoleListener::open(&console, config.listen));
        let port = port.inspect_err(|why| tracing::error!("cannot start the console: {why}"));
        let console = port.as_ref().map(ConsoleListener::sessions).map_err(Clone::clone);
        let api =
            Api { state, file: Arc::clone(&file), identity, provisioner, store, wake, console };
        let last_backup_ms = api.state.read(Backup::last_created_ms)?;
        let retention = Arc::new(RetentionClock::open(&config.folder, last_backup_ms));
        let worker = Arc::new(WorkerState::new(&api, now_ms, Arc::clone(&retention)));
        if let Err(e) = worker.mark_parked() {
            tracing::warn!(
                "cannot mark the clusters without HSMs, so `strongroom status` may report a deleted HSM as failed: {}",
                e.message()
            );
        }
        // Watch once now, so that the first answer knows the clusters of `up`.
        worker.watch();
        let history = Arc::new(HistoryDatabase::open(&config.folder.join(HISTORY))?);
        let trail = Trail::new(Arc::clone(&history), &file.region)?;
        let bucket = file
            .trail_bucket
            .as_ref()
            .map(|it| Bucket::open(it, &s3_environment(&file)))
            .transpose();
        let delivery = Arc::new(TrailDelivery::new(
            Arc::clone(&history),
            &file.region,
            (config.folder.join(TRAIL), bucket.map_err(Error::io("invalid `trail_bucket`"))?),
            config.folder.join(IDENTITY).join(TRAIL_KEY),
        ));
        let latest = Arc::new(LatestReadings::default());
        let otlp = file.otlp.as_ref();
        let otlp = otlp
            .map(|it| OtlpExporter::open(it, Arc::clone(&latest), runtime.handle()))
            .transpose();
        let otlp = otlp.map_err(|problem| Error::RegionFile {
            path: config.region_file.clone(),
            problem: format!("otlp: {problem}"),
        })?;
        let poller = HsmPoller::new(
            &api,
            Arc::clone(&history),
            Arc::clone(&delivery),
            (Arc::clone(&latest), otlp),
            retention,
            now_ms,
        );
        let metrics_endpoint = MetricsEndpoint::open(&config.folder.join(SCRAPE_TOKEN), latest)?;
        let state = Arc::clone(&api.state);
        let monitoring = MonitoringApi { state, file, history, delivery };
        let api_server = Arc::new(ApiServer::new(api, monitoring, trail, metrics_endpoint, now_ms));
        let console = port.ok().map(|port| {
            let console = Console::new(Arc::clone(&api_server) as _, inspector, port.sessions());
            (port, console)
        });
        Ok(Self { runtime, listener, api_server, console, worker, poller: Arc::new(poller), lock })
    }

    /// The console's address, unless it has failed to start.
    pub fn console_url(&self) -> Option<String> {
        self.console.as_ref().map(|(port, _)| port.url())
    }

    /// Serves until `wait_for_stop` returns. Tasks that are under way are done by the next process.
    pub fn serve(self, wait_for_stop: impl FnOnce()) {
        let Self { runtime, listener, api_server, console, worker, poller, lock: _lock } = self;
        let (stop, stopped) = watch::channel(false);
        Arc::clone(&worker).start();
        let polling = Arc::clone(&poller).start();
        if let Some((port, console)) = console {
            // Live pages never finish, so nothing waits for this task. It ends with the runtime.
            runtime.spawn(port.serve(console, stopped.clone()));
        }
        let serving = runtime.spawn(serve(listener, api_server, stopped));
        wait_for_stop();
        worker.stop();
        let _ = stop.send(true);
        let _ = runtime.block_on(serving);
        // This also delivers the events of the last calls.
        poller.stop();
        let _ = polling.join();
        runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    }
}

/// Keeps a second control plane out of the folder.
fn lock(path: &Path) -> Result<File, Error> {
    let open = File::options().create(true).truncate(false).write(true).open(path);
    let file = open.map_err(Error::io(path.display().to_string()))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => {
            let problem =
                format!("another control plane is running: it holds the lock {}", path.display());
            Err(Error::OtherState(problem))
        }
        Err(TryLockError::Error(e)) => Err(Error::io(path.display().to_string())(e)),
    }
}

/// Milliseconds since 1970.
pub(crate) fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
