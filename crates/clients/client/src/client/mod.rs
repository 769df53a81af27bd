//! [`Client`]: one application's use of one cluster.
//!
//! In: operations. Out: outcomes. A request uses the calling thread's own connection. If that fails, `dispatch` tries
//! other HSMs until the retry timeout runs out. Reads and key uses simply run again. A change keeps its client id and
//! sequence, so the cluster repeats its first answer.
//!
//! - `session`: the typed operations of a session.
//! - `login`: login, logout and re-login.
//! - `workload`: logins by token or key, and their renewal.
//! - `dispatch`, `pending`: sending one request, waiting for it, and failover.
//! - `approval`: waiting for a quorum request.
//! - `connect`: new connections, pings and probes.
//! - `pipeline`: many requests of one thread, without waiting for each.
//! - `audit`, `key_value`, `last_use`: tasks that take several requests.

mod approval;
mod audit;
mod connect;
mod dispatch;
mod key_value;
mod last_use;
mod login;
mod pending;
#[cfg(unix)]
mod pipeline;
mod remembered;
mod session;
mod workload;

use std::{
    path::PathBuf,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use strongroom_wire::message::{
    self, ClusterPhase, HelloReply, Operation, Outcome, Personality, Request,
};

pub use self::approval::{APPROVAL_LOG_TARGET, MessageCopy};
pub use self::last_use::{KeyActivity, LastUseReader};
#[cfg(unix)]
pub use self::pipeline::{Pipeline, PipelineReply};
pub use self::{
    key_value::key_value, login::StoredPin, remembered::RememberedLogin, session::Session,
    workload::WorkloadUser,
};
use crate::{
    Config, Error,
    config::personality_name,
    load_balancer::{LoadBalancer, Timestamp},
    lock::lock,
    state::{
        login::LoginState, sequences::SequenceAllocator, session_objects::SessionObjectCache,
        watermarks::IndexWatermarks,
    },
    transport::{
        endpoint::{ConnectTimeout, Endpoint},
        pool::ConnectionPool,
        target::HsmTargets,
    },
};

/// The first connection times out sooner, so that a starting program fails fast.
const FIRST_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Describes the program that opens a client.
#[derive(Clone, Debug, Default)]
pub struct ClientOptions {
    /// Name and version, for the HSM's audit log: `strongroom-pkcs11 0.1.0`.
    pub program: String,
    /// The folder of the program's Strongroom library. The client looks for the `strongroom` binary there.
    pub library_dir: Option<PathBuf>,
}

/// The HSM's description of itself and its cluster, from the newest connection.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HsmIdentity {
    /// `hsm-…`.
    pub hsm_id: String,
    /// `cluster-…`.
    pub cluster_id: String,
    /// How far the cluster's set-up has come.
    pub phase: ClusterPhase,
    /// The token's personality.
    pub personality: Personality,
    /// Whether FIPS mode's rules hold (the software is not validated).
    pub fips_mode: bool,
    /// HSMs in the cluster.
    pub hsms: u32,
    /// The version of the HSM's software, such as `0.3.0`.
    pub version: String,
}

/// Extra data that accompanies an operation.
#[derive(Clone, Debug, Default)]
pub struct CallOptions {
    /// Quorum approvals.
    pub approvals: Vec<message::Approval>,
    /// The users who share the keys that it makes.
    pub access: Option<message::KeyAccess>,
    /// The versions of the records that allowed it.
    pub conditions: Vec<message::RecordVersion>,
    /// Lets it file or use a quorum request.
    pub intent: Option<message::RequestIntent>,
    /// For a gateway: its own client.
    pub caller: Option<Box<message::Caller>>,
    /// With `intent`: waits for the approvals, and calls this with a line that says so.
    pub wait: Option<fn(&str)>,
}

impl CallOptions {
    pub(crate) fn into_request(self, session: u64, operation: Operation) -> Request {
        let Self { approvals, access, conditions, intent, caller, wait: _ } = self;
        let operation = Some(operation);
        Request {
            session,
            operation,
            approvals,
            access,
            conditions,
            intent: intent.map(Box::new),
            caller,
            ..Request::default()
        }
    }
}

/// An application's handle to a cluster: connections, login and sequence numbers. Clones share them; all methods may be
/// called from any thread.
///
/// After fork, the child must not use its parent's client: it calls [`Client::forget`] and opens
/// its own.
#[derive(Clone)]
pub struct Client(pub(crate) Arc<ClientState>);

/// The state that clones share.
pub(crate) struct ClientState {
    pub(crate) config: Config,
    pub(crate) program: String,
    pub(crate) endpoint: Endpoint,
    /// Locked only after a failure, and now and then to rebalance.
    balancer: Mutex<LoadBalancer>,
    pub(crate) targets: HsmTargets,
    /// The zero of the load balancer's clock.
    origin: Instant,
    /// The version of the topology that was last asked for.
    topology: AtomicU64,
    approved_calls: AtomicU64,
    /// The quorum requests that threads wait for.
    awaited_requests: Mutex<std::collections::BTreeSet<u32>>,
    /// Lets only one thread fetch the topology.
    pub(crate) topology_lock: Mutex<()>,
    /// Identifies this process. A forked child gets a new one.
    pub(crate) client_id: [u8; 16],
    process: u32,
    pub(crate) sequences: SequenceAllocator,
    pub(crate) watermarks: IndexWatermarks,
    pub(crate) logins: LoginState,
    pub(crate) objects: SessionObjectCache,
    pub(crate) pool: ConnectionPool,
    info: Mutex<Option<HsmIdentity>>,
    /// One login or logout at a time.
    login_lock: Mutex<()>,
    remembered_use: Mutex<remembered::RememberedUse>,
    /// One [`Client::ensure_login`] at a time. Taken before the lock above.
    pub(crate) relogin_lock: Mutex<()>,
    /// Lets one thread repeat a login by token or key. Taken after the locks above.
    repeat_lock: Mutex<()>,
    /// Held by the one thread that renews the login early.
    renewal: Mutex<workload::RenewalBackoff>,
}

impl Client {
    /// Connects, for a program of this name and version.
    ///
    /// # Errors
    /// As [`Client::open_with`].
    pub fn open(config: Config, program: &str) -> Result<Self, Error> {
        Self::open_with(config, ClientOptions { program: program.into(), library_dir: None })
    }

    /// Connects once, so that a wrong configuration or an untrusted or missing HSM shows at once. Starts a local HSM if
    /// needed.
    ///
    /// # Errors
    /// [`Error::Config`], [`Error::Trust`], [`Error::Start`], or [`Error::Connection`] after two seconds (or the
    /// configured retry timeout, if that is less).
    pub fn open_with(config: Config, options: ClientOptions) -> Result<Self, Error> {
        Self::open_beside(config, options, None)
    }

    /// `sibling` is the client of another token in the same directory.
    pub(crate) fn open_beside(
        config: Config,
        options: ClientOptions,
        sibling: Option<&Self>,
    ) -> Result<Self, Error> {
        let mut client_id = [0; 16];
        aws_lc_rs::rand::fill(&mut client_id).map_err(|_| {
            Error::Connection(
                "cannot generate a client id: the system's random generator failed".into(),
            )
        })?;
        if tracing::event_enabled!(tracing::Level::WARN) {
            config.warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
        }
        let (endpoint, balancer) =
            Endpoint::new(&config, options.library_dir, sibling.map(|it| &it.0.endpoint))?;
        let inner = ClientState {
            endpoint,
            balancer: Mutex::new(balancer),
            targets: HsmTargets::default(),
            origin: Instant::now(),
            topology: AtomicU64::new(0),
            approved_calls: AtomicU64::new(0),
            awaited_requests: Mutex::default(),
            topology_lock: Mutex::new(()),
            program: options.program,
            client_id,
            process: std::process::id(),
            sequences: SequenceAllocator::new(),
            watermarks: IndexWatermarks::new(),
            logins: LoginState::default(),
            objects: SessionObjectCache::default(),
            pool: ConnectionPool::new(),
            info: Mutex::new(None),
            login_lock: Mutex::new(()),
            remembered_use: Mutex::default(),
            relogin_lock: Mutex::new(()),
            repeat_lock: Mutex::new(()),
            renewal: Mutex::default(),
            config,
        };
        let timeout = inner.config.retry_timeout.min(FIRST_CONNECT_TIMEOUT);
        inner.with_retries(timeout, false, |_| Ok(()))?;
        inner.warn_of_one_hsm();
        Ok(Self(Arc::new(inner)))
    }

    /// The configuration that it was opened with.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.0.config
    }

    /// The HSM's greeting on the newest connection.
    #[must_use]
    pub fn info(&self) -> HsmIdentity {
        let info = lock(&self.0.info);
        // A client exists only after its first connection; see `open_with`.
        info.clone().expect("a client has connected once")
    }

    /// Fetches a fresh greeting over a new connection. Call it when the phase may have changed.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub fn refresh(&self) -> Result<HsmIdentity, Error> {
        let inner = &*self.0;
        inner.with_retries(inner.config.retry_timeout, true, |connection| {
            if let Some(permit) = inner.pool.permit() {
                permit.fill(inner.connect(connection.target.key, ConnectTimeout::Full)?).put_back();
            }
            Ok(())
        })?;
        Ok(self.info())
    }

    /// Runs an operation in a session (0 for none). Returns `None` if it succeeds without a result.
    /// [`Client::session`] has a typed method for each operation.
    ///
    /// # Errors
    /// [`Error::Hsm`] if the HSM refuses; [`Error::Connection`] if the connection fails for longer than the configured
    /// retry timeout.
    pub fn call(&self, session: u64, operation: Operation) -> Result<Option<Outcome>, Error> {
        self.0.request_for_program(&mut CallOptions::default().into_request(session, operation))
    }

    /// As [`Client::call`], with approvals or key access. It ignores `approval_wait`.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub fn call_with(
        &self,
        session: u64,
        operation: Operation,
        options: CallOptions,
    ) -> Result<Option<Outcome>, Error> {
        match (options.wait, &mut options.into_request(session, operation)) {
            (Some(notify), request) => self.0.request_and_wait(request, notify),
            (None, request) => self.0.request(request),
        }
    }

    /// Closes the connections that no request is using, which frees their TLS buffers. The login stays.
    pub fn close_idle_connections(&self) {
        self.0.pool.close_all();
    }

    /// In a child after fork: closes the parent's idle connections without writing to them (TLS records of two
    /// processes must not mix, and the parent goes on using them) and wipes the login. Never waits for a lock: the
    /// thread that holds it may not exist in the child. A connection that another of the parent's threads was using at
    /// the fork stays open, unused, until the child ends or executes another program.
    pub fn forget(self) {
        if let Some(local) = self.0.endpoint.local() {
            local.forget_connector();
        }
        self.0.pool.forget();
        self.0.targets.forget();
        self.0.logins.forget();
        self.0.objects.forget();
    }
}

impl ClientState {
    pub(crate) fn balancer(&self) -> MutexGuard<'_, LoadBalancer> {
        lock(&self.balancer)
    }

    /// The time on the load balancer's clock.
    pub(crate) fn now(&self) -> Timestamp {
        self.origin.elapsed()
    }

    /// CloudHSM's clients refuse keys that exist on only one HSM. In a cluster of one that is every key, so we only log
    /// a warning, once per process.
    fn warn_of_one_hsm(&self) {
        static WARNED: AtomicBool = AtomicBool::new(false);
        let one = lock(&self.info).as_ref().is_some_and(|info| info.hsms == 1);
        if one
            && self.endpoint.is_cluster()
            && !self.config.options.disable_key_availability_check
            && !WARNED.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(
                "the cluster has only one HSM, so losing it loses your keys: add HSMs, or set \
                 disable_key_availability_check to silence this warning"
            );
        }
    }

    /// Checks that a new connection leads to the same place as the earlier ones.
    pub(crate) fn check_identity(&self, hello: &HelloReply) -> Result<(), Error> {
        let unknown = |what: &str, value: i32| {
            Error::Protocol(format!(
                "the HSM reports an unknown {what} ({value}): upgrade this client"
            ))
        };
        let info = HsmIdentity {
            hsm_id: hello.hsm_id.clone(),
            cluster_id: hello.cluster_id.clone(),
            phase: ClusterPhase::try_from(hello.phase)
                .map_err(|_| unknown("cluster phase", hello.phase))?,
            personality: Personality::try_from(hello.personality)
                .map_err(|_| unknown("personality", hello.personality))?,
            fips_mode: hello.fips_mode,
            hsms: hello.hsms,
            version: hello.version.clone(),
        };
        if let Some(expected) = self.config.personality
            && expected != info.personality
        {
            return Err(Error::Config(format!(
                "the configuration (or STRONGROOM_PERSONALITY) asks for personality {}, but the HSM has {}",
                personality_name(expected),
                personality_name(info.personality)
            )));
        }
        let mut known = lock(&self.info);
        if let Some(known) = &*known
            && known.cluster_id != info.cluster_id
        {
            return Err(Error::Trust(format!(
                "cluster id: this program first connected to {}, but the HSM now belongs to {}: restart the program",
                known.cluster_id, info.cluster_id
            )));
        }
        *known = Some(info);
        Ok(())
    }
}

impl Drop for ClientState {
    fn drop(&mut self) {
        // In a forked child the connections belong to the parent: close them without writing.
        if std::process::id() == self.process {
            self.pool.close_all();
            self.targets.close_all();
        }
    }
}
