//! [`Client`]: one application's use of one cluster.
//!
//! In: operations. Out: outcomes. A request uses the calling thread's own connection. If that fails, `requests` tries
//! other HSMs until the patience runs out. Reads and key uses simply run again. A change keeps its client id and
//! sequence, so the cluster repeats its first answer.

mod audit;
mod dispatch;
mod key_value;
mod pending;
#[cfg(unix)]
mod pipeline;
mod session;

use std::{
    path::PathBuf,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use strongroom_wire::message::{
    self, ClusterPhase, HelloReply, LoginReply, Logout, Operation, Outcome, Personality, Request,
    Role,
};

use zeroize::Zeroizing;

#[cfg(unix)]
pub use self::pipeline::{Pipeline, PipelineReply};
pub use self::session::{Session, StoredPin};
use crate::{
    Call, Config, Error,
    config::personality_name,
    load_balancer::{LoadBalancer, Timestamp},
    pin,
    pkcs11::{
        CKR_ARGUMENTS_BAD, CKR_DEVICE_ERROR, CKR_USER_ALREADY_LOGGED_IN,
        CKR_USER_ANOTHER_ALREADY_LOGGED_IN, CKR_USER_NOT_LOGGED_IN,
    },
    state::{
        login::{Login, LoginState, ProofKey},
        sequences::SequenceAllocator,
        session_objects::SessionObjectCache,
        watermarks::IndexWatermarks,
    },
    transport::{
        endpoint::{ConnectTimeout, Endpoint},
        pool::ConnectionPool,
        target::HsmTargets,
    },
};

/// The first connection times out sooner, so that a starting program fails fast.
const FIRST_PATIENCE: Duration = Duration::from_secs(2);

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
}

impl CallOptions {
    pub(crate) fn into_request(self, session: u64, operation: Operation) -> Request {
        let Self { approvals, access, conditions } = self;
        let operation = Some(operation);
        Request { session, operation, approvals, access, conditions, ..Request::default() }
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
    fleet: Mutex<LoadBalancer>,
    pub(crate) sites: HsmTargets,
    /// The zero of the fleet's clock.
    origin: Instant,
    /// The version of the topology that was last asked for.
    topology: AtomicU64,
    /// Lets only one thread fetch the topology.
    pub(crate) learning: Mutex<()>,
    /// Identifies this process. A forked child gets a new one.
    pub(crate) client_id: [u8; 16],
    process: u32,
    pub(crate) numbers: SequenceAllocator,
    pub(crate) seen: IndexWatermarks,
    pub(crate) logins: LoginState,
    pub(crate) objects: SessionObjectCache,
    pub(crate) pool: ConnectionPool,
    info: Mutex<Option<HsmIdentity>>,
    /// One login or logout at a time.
    login_turn: Mutex<()>,
    /// One [`Client::ensure_login`] at a time. Taken before the lock above.
    pub(crate) relogin_lock: Mutex<()>,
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
    /// configured patience, if that is less).
    pub fn open_with(config: Config, options: ClientOptions) -> Result<Self, Error> {
        let mut client_id = [0; 16];
        aws_lc_rs::rand::fill(&mut client_id)
            .map_err(|_| Error::Connection("no random numbers for a client id".into()))?;
        if tracing::event_enabled!(tracing::Level::WARN) {
            config.warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
        }
        let (endpoint, fleet) = Endpoint::new(&config, options.library_dir)?;
        let inner = ClientState {
            endpoint,
            fleet: Mutex::new(fleet),
            sites: HsmTargets::new(),
            origin: Instant::now(),
            topology: AtomicU64::new(0),
            learning: Mutex::new(()),
            program: options.program,
            client_id,
            process: std::process::id(),
            numbers: SequenceAllocator::new(),
            seen: IndexWatermarks::new(),
            logins: LoginState::new(),
            objects: SessionObjectCache::new(),
            pool: ConnectionPool::new(),
            info: Mutex::new(None),
            login_turn: Mutex::new(()),
            relogin_lock: Mutex::new(()),
            config,
        };
        let patience = inner.config.patience.min(FIRST_PATIENCE);
        inner.persist(patience, false, |_, _| Ok(()))?;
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
        let info = self.0.info();
        // A client exists only after its first connection; see `open_with`.
        info.clone().expect("a client has connected once")
    }

    /// Fetches a fresh greeting over a new connection. Call it when the phase may have changed.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub fn refresh(&self) -> Result<HsmIdentity, Error> {
        let inner = &*self.0;
        inner.persist(inner.config.patience, true, |connection, _| {
            if let Some(vacancy) = inner.pool.vacancy() {
                vacancy.fill(inner.connect(connection.site.key, ConnectTimeout::None)?).put_back();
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
    /// patience.
    pub fn call(&self, session: u64, operation: Operation) -> Result<Option<Outcome>, Error> {
        self.call_with(session, operation, CallOptions::default())
    }

    /// As [`Client::call`], with approvals or key access.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub fn call_with(
        &self,
        session: u64,
        operation: Operation,
        options: CallOptions,
    ) -> Result<Option<Outcome>, Error> {
        self.0.request(&mut options.into_request(session, operation))
    }

    /// Proves a password and puts all connections under the login.
    ///
    /// # Errors
    /// CKR_USER_ALREADY_LOGGED_IN, CKR_USER_ANOTHER_ALREADY_LOGGED_IN, or as [`Client::call`].
    pub fn login(&self, user: &str, role: Role, password: &[u8]) -> Result<(), Error> {
        self.prove(user, role, password, |_| Ok(None))
    }

    /// As [`Client::login`], for a user with a second factor: `sign` gets the bytes that the user's key has to sign
    /// (RSASSA-PKCS1-v1_5 with SHA-256), and gives the signature.
    ///
    /// # Errors
    /// As [`Client::login`], or those of `sign`.
    pub fn login_signed<E: From<Error>>(
        &self,
        user: &str,
        role: Role,
        password: &[u8],
        sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<(), E> {
        self.prove(user, role, password, |key| {
            let challenge = message::MfaChallenge {
                user: user.to_owned(),
                client_public_key: key.public_key(),
            };
            let approval_data = self.session(0).mfa_challenge(challenge)?.approval_data;
            let signature = sign(&approval_data)?;
            Ok(Some(message::MfaProof { approval_data, signature }))
        })
    }

    fn prove<E: From<Error>>(
        &self,
        user: &str,
        role: Role,
        password: &[u8],
        factor: impl FnOnce(&ProofKey) -> Result<Option<message::MfaProof>, E>,
    ) -> Result<(), E> {
        pin::check_possible(self.info().personality, password)?;
        let inner = &*self.0;
        let _turn = inner.login_turn();
        match inner.logins.role() {
            // PKCS#11 2.40, section 5.6: "CKR_USER_ALREADY_LOGGED_IN", "CKR_USER_ANOTHER_ALREADY_
            // LOGGED_IN" for another role.
            Some(present) if present == role => {
                return Err(Error::caller(CKR_USER_ALREADY_LOGGED_IN, "already logged in").into());
            }
            Some(_) => {
                return Err(Error::caller(
                    CKR_USER_ANOTHER_ALREADY_LOGGED_IN,
                    "another user is logged in: log out first",
                )
                .into());
            }
            None => {}
        }
        let key = ProofKey::generate()?;
        let factor = factor(&key)?;
        let prove = |only_in_touch| {
            let login = message::Login {
                user: user.to_owned(),
                role: role.into(),
                password: password.to_vec(),
                client_public_key: key.public_key(),
                mfa: factor.clone(),
                only_in_touch,
            };
            self.session(0).call_as::<LoginReply>(Operation::Login(login))
        };
        // A login from a cut-off HSM works only on that HSM, so accept one only as a last resort.
        let reply = match prove(true) {
            Err(Error::Hsm { status: CKR_DEVICE_ERROR, .. }) => prove(false)?,
            reply => reply?,
        };
        Ok(inner.go_on_with(Login::new(role, reply.ticket, key))?)
    }

    /// Exports the login for [`Client::resume`] in another process. It is as secret as the password. `None` if logged
    /// out.
    #[must_use]
    pub fn login_to_share(&self) -> Option<Zeroizing<Vec<u8>>> {
        self.0.logins.current().1.and_then(|login| login.to_bytes())
    }

    /// Resumes another process's login, without a password. It ends for both if one logs out.
    ///
    /// # Errors
    /// CKR_USER_NOT_LOGGED_IN if the login has ended, else as [`Client::login`].
    pub fn resume(&self, login: &[u8]) -> Result<(), Error> {
        let inner = &*self.0;
        let _turn = inner.login_turn();
        if inner.logins.role().is_some() {
            return Err(Error::caller(CKR_USER_ALREADY_LOGGED_IN, "already logged in"));
        }
        let login = Login::from_bytes(login).ok_or_else(|| {
            Error::caller(CKR_USER_NOT_LOGGED_IN, "the shared login is malformed")
        })?;
        inner.go_on_with(login)
    }

    /// After [`Client::resume`]: trades the parent's ticket for one that only this process can use, and that
    /// can't end the parent's login. A cluster at the level of 0.1.0 gives none, and the parent's ticket stays.
    ///
    /// # Errors
    /// CKR_USER_NOT_LOGGED_IN, or as [`Client::call`].
    pub fn take_own_ticket(&self) -> Result<(), Error> {
        let inner = &*self.0;
        let _turn = inner.login_turn();
        let (_, Some(parent)) = inner.logins.current() else {
            return Err(Error::caller(CKR_USER_NOT_LOGGED_IN, "nobody is logged in"));
        };
        let key = ProofKey::generate()?;
        let ask = Operation::ChildTicket(parent.endorse(&inner.client_id, &key));
        match self.session(0).call_as::<LoginReply>(ask) {
            Ok(reply) => {
                tracing::debug!("this process has a ticket of its own");
                inner.go_on_with(Login::new(reply.role(), reply.ticket, key))
            }
            Err(Error::Hsm { status: CKR_ARGUMENTS_BAD, .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Ends the login at the HSM. The local login ends even if that fails.
    ///
    /// # Errors
    /// CKR_USER_NOT_LOGGED_IN, or as [`Client::call`].
    pub fn logout(&self) -> Result<(), Error> {
        let inner = &*self.0;
        let _turn = inner.login_turn();
        let (generation, Some(_)) = inner.logins.current() else {
            return Err(Error::caller(CKR_USER_NOT_LOGGED_IN, "nobody is logged in"));
        };
        let result = self.call(0, Operation::Logout(Logout {}));
        inner.logins.end(generation);
        inner.objects.clear();
        match result {
            // It had ended at the HSM already.
            Err(Error::Hsm { status: CKR_USER_NOT_LOGGED_IN, .. }) => Ok(()),
            other => other.map(drop),
        }
    }

    /// Logs out in one attempt, if this thread has a connection: an exiting program must not wait for a dead HSM. A
    /// login that stays open expires after a day.
    pub fn log_out_at_once(&self) {
        let inner = &*self.0;
        if let (generation, Some(_)) = inner.logins.current() {
            inner.log_out_by_own_connection(generation);
            inner.logins.end(generation);
        }
    }

    /// Closes the connections that no request is using, which frees their TLS buffers. The login stays.
    pub fn close_idle_connections(&self) {
        self.0.pool.close_all();
    }

    /// The role that is logged in, as far as this client knows.
    #[must_use]
    pub fn logged_in(&self) -> Option<Role> {
        self.0.logins.role()
    }

    /// In a child after fork: closes the parent's idle connections without writing to them (TLS records of two
    /// processes must not mix, and the parent goes on using them) and wipes the login. Never waits for a lock: the
    /// thread that holds it may not exist in the child. A connection that another of the parent's threads was using at
    /// the fork stays open, unused, until the child ends or executes another program.
    pub fn forget(self) {
        self.0.pool.forget();
        self.0.sites.forget();
        self.0.logins.forget();
        self.0.objects.forget();
    }
}

impl ClientState {
    /// Puts all connections under a login, this thread's at once.
    fn go_on_with(&self, login: Login) -> Result<(), Error> {
        self.logins.begin(login);
        let generation = self.logins.generation();
        self.persist(self.config.patience, true, |_, _| Ok(()))
            .inspect_err(|_| self.logins.end(generation))
    }

    pub(crate) fn fleet(&self) -> MutexGuard<'_, LoadBalancer> {
        self.fleet.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The time on the fleet's clock.
    pub(crate) fn now(&self) -> Timestamp {
        self.origin.elapsed()
    }

    pub(crate) fn topology(&self) -> u64 {
        self.topology.load(Ordering::Relaxed)
    }

    pub(crate) fn set_topology(&self, version: u64) {
        self.topology.fetch_max(version, Ordering::Relaxed);
    }

    /// CloudHSM's clients refuse keys that exist on only one HSM. In a cluster of one that is every key, so we only log
    /// a warning, once per process.
    fn warn_of_one_hsm(&self) {
        static WARNED: AtomicBool = AtomicBool::new(false);
        let one = self.info().as_ref().is_some_and(|info| info.hsms == 1);
        if one
            && self.endpoint.is_cluster()
            && !self.config.options.disable_key_availability_check
            && !WARNED.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(
                "the cluster has one HSM: keys are lost with it (add HSMs, or set \
                 disable_key_availability_check)"
            );
        }
    }

    /// Checks that a new connection leads to the same place as the earlier ones.
    pub(crate) fn note(&self, hello: &HelloReply) -> Result<(), Error> {
        let unknown = |what: &str| Error::Protocol(format!("the HSM is in an unknown {what}"));
        let info = HsmIdentity {
            hsm_id: hello.hsm_id.clone(),
            cluster_id: hello.cluster_id.clone(),
            phase: ClusterPhase::try_from(hello.phase).map_err(|_| unknown("phase"))?,
            personality: Personality::try_from(hello.personality)
                .map_err(|_| unknown("personality"))?,
            fips_mode: hello.fips_mode,
            hsms: hello.hsms,
        };
        if let Some(expected) = self.config.personality
            && expected != info.personality
        {
            return Err(Error::Config(format!(
                "the configuration (or STRONGROOM_PERSONALITY) asks for personality {}, the HSM has {}",
                personality_name(expected),
                personality_name(info.personality)
            )));
        }
        let mut known = self.info();
        if let Some(known) = &*known
            && known.cluster_id != info.cluster_id
        {
            return Err(Error::Trust(format!(
                "cluster id: this program began with {}, and now {} answers: restart the program",
                known.cluster_id, info.cluster_id
            )));
        }
        *known = Some(info);
        Ok(())
    }

    fn info(&self) -> MutexGuard<'_, Option<HsmIdentity>> {
        self.info.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn login_turn(&self) -> MutexGuard<'_, ()> {
        self.login_turn.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for ClientState {
    fn drop(&mut self) {
        // In a forked child the connections belong to the parent: close them without writing.
        if std::process::id() == self.process {
            self.pool.close_all();
            self.sites.close_all();
        }
    }
}
