//! The way to the HSMs, and why a cache of records can't give a wrong answer.
//!
//! A request runs as a function of an [`Attempt`], which notes the version of each record that it hands out. Every call to
//! an HSM names those versions, and the HSM refuses if one has changed. The function then runs again on fresh records.
//! It also runs again if it ends on cached records that no HSM has confirmed, as a refusal does.

mod cache;
mod keys;
mod records;

use std::cell::{Cell, RefCell};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use strongroom_client::config::WorkloadCredential;
use strongroom_client::pin::{token_user, user_and_password};
use strongroom_client::pkcs11::CKR_USER_NOT_LOGGED_IN;
use strongroom_client::{Call, CallOptions, Client, StoredPin, UnexpectedReply};
use strongroom_wire::message::{
    Caller, Operation, Outcome, Personality, RecordRefusal, RecordVersion, Role,
};
use strongroom_wire::vendor::CKR_STRONGROOM_RECORD_CHANGED;
use zeroize::Zeroizing;

use cache::RecordCache;
pub use keys::{Plaintext, TemplateBuilder, held};
pub use records::{Record, RecordFilter, RecordValue};

/// How often a request may lose against other writers.
const ATTEMPTS_MAX: u64 = 64;

/// The part that differs between gateways.
pub trait Protocol: Default {
    /// The protocol's name, as in messages.
    const NAME: &str;
    /// A failed request.
    type Error;

    /// The protocol's error for a failure here.
    fn error(cause: ClusterError) -> Self::Error;
    /// An error's message.
    fn message(error: &Self::Error) -> &str;
    /// How the audit log takes an error; `None` if it is no refusal.
    fn refusal(error: &Self::Error) -> Option<RefusalKind>;
    /// Whether a record with this name is a key's.
    fn is_key_record(name: &str) -> bool;
}

/// An error that is the caller's doing.
pub struct RefusalKind {
    /// Its name in the protocol.
    pub name: &'static str,
    /// Whether the caller lacks a right. That is logged even if the request names no key.
    pub is_denial: bool,
}

/// Why a request has no answer from the cluster.
pub enum ClusterError {
    /// An HSM has refused it, or none has answered.
    Hsm(strongroom_client::Error),
    /// It has lost against other writers too often.
    Contention,
    /// A record or a key is not what this version expects.
    Unexpected(String),
}

impl From<UnexpectedReply> for ClusterError {
    fn from(reply: UnexpectedReply) -> Self {
        Self::Unexpected(reply.to_string())
    }
}

/// One crypto user's login to a cluster.
pub struct Cluster<P> {
    /// Its connections.
    pub client: Client,
    /// The crypto user's name.
    user: String,
    /// For a new login.
    pin: StoredPin,
    /// Whether the cluster has refused the token or key since the last health check.
    pub(crate) is_key_refused: AtomicBool,
    /// The log's level at the last read.
    level: AtomicU32,
    cache: RecordCache,
    /// What the protocol keeps in memory.
    pub protocol: P,
    sessions: AtomicU64,
    /// How many attempts have session keys now.
    open_sessions: AtomicU64,
    /// Whether a key was used since the last [`Cluster::wipe_connections`].
    used: AtomicBool,
}

/// Where a request's first attempt gets its records.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RecordSource {
    /// From the cache if possible. For requests that end in the use of a key.
    Cached,
    /// From an HSM that has all that the cluster has committed.
    Fresh,
}

impl<P: Protocol> Cluster<P> {
    /// Logs in with `user:password`, or with a private key in PEM. If `pin` is empty, it uses the configuration's token
    /// or key.
    pub fn open(
        mut config: strongroom_client::Config,
        pin: Zeroizing<String>,
    ) -> Result<Self, strongroom_client::Error> {
        let program =
            format!("strongroom {} {}", P::NAME.to_lowercase(), env!("CARGO_PKG_VERSION"));
        if pin.starts_with("-----BEGIN ") {
            config.login = Some(WorkloadCredential::Key(pin.as_bytes().to_vec().into()));
        } else if !pin.is_empty() {
            config.login = None;
        }
        let client = Client::open(config, &program)?;
        let user = if client.config().login.is_some() {
            client.login_workload(Role::CryptoUser)?.name
        } else {
            client.login_with_pin(pin.as_bytes())?;
            match (client.info().personality, user_and_password(pin.as_bytes())) {
                (Personality::CloudHsm, Some((user, _))) => user.to_owned(),
                _ => token_user(Role::CryptoUser).to_owned(),
            }
        };
        Ok(Self {
            client,
            user,
            pin: StoredPin::new(pin.as_bytes()),
            is_key_refused: AtomicBool::new(false),
            level: AtomicU32::new(0),
            cache: RecordCache::default(),
            protocol: P::default(),
            sessions: AtomicU64::new(1),
            open_sessions: AtomicU64::new(0),
            used: AtomicBool::new(false),
        })
    }

    /// Runs `request` until its result rests on current records. A write must be its last call to an HSM.
    pub fn run<T>(
        &self,
        mut source: RecordSource,
        mut request: impl FnMut(&Attempt<'_, P>) -> Result<T, P::Error>,
    ) -> Result<T, P::Error> {
        for retries in 0..ATTEMPTS_MAX {
            let validity = Cell::new(AttemptValidity::Final);
            let attempt = Attempt {
                cluster: self,
                source,
                read: RefCell::default(),
                caller: RefCell::default(),
                validity,
                session: Cell::new(0),
                hsm_time_ms: Cell::new(0),
                has_logged_refusal: Cell::new(false),
            };
            let result = request(&attempt);
            if attempt.validity.get() == AttemptValidity::Final {
                return result.inspect_err(|error| attempt.log_refusal(error));
            }
            source = RecordSource::Fresh;
            // Writers that meet again and again spread out.
            let [jitter] = crate::random().map_err(P::error)?;
            std::thread::sleep(Duration::from_micros(retries * 8 * u64::from(jitter)));
        }
        Err(P::error(ClusterError::Contention))
    }

    /// rustls decrypts in place, so a connection holds its last answer. Closing it has the allocator wipe that.
    pub fn wipe_connections(&self) {
        // An HSM drops the session keys of a client without connections.
        if self.open_sessions.load(Ordering::Relaxed) == 0
            && self.used.swap(false, Ordering::Relaxed)
        {
            self.client.close_idle_connections();
        }
    }

    /// The log's level at the last read; 0 from an HSM before version 0.3.0.
    pub fn level(&self) -> u32 {
        self.level.load(Ordering::Relaxed)
    }

    /// Logs in again if the login has ended, as it does when a cluster is recovered. Returns the code with which the
    /// cluster has refused the PIN, now or before.
    pub fn keep_login(&self) -> Option<u64> {
        if self.pin.rejection().is_none() {
            // After any other error, the next round tries again.
            let _ = self.client.ensure_login(|| self.pin.login(&self.client));
            let e = self.pin.rejection()?;
            tracing::error!(
                "the cluster no longer takes this PIN: {e}. Restart the gateway with the new one"
            );
        }
        self.pin.rejection().map(strongroom_client::Error::ckr)
    }
}

impl<P> Drop for Cluster<P> {
    fn drop(&mut self) {
        self.client.log_out_at_once();
    }
}

/// One attempt at a request.
pub struct Attempt<'a, P> {
    /// Where it runs.
    pub cluster: &'a Cluster<P>,
    source: RecordSource,
    read: RefCell<Vec<RecordVersion>>,
    caller: RefCell<Option<Box<Caller>>>,
    validity: Cell<AttemptValidity>,
    /// The session of the keys that this attempt has made; 0 if none.
    session: Cell<u64>,
    /// The clock of the HSM that has answered its last read; 0 if unknown.
    pub hsm_time_ms: Cell<u64>,
    /// Whether an HSM has refused a use or a change, which puts that in its audit log.
    has_logged_refusal: Cell<bool>,
}

/// Whether an attempt's result may be given to the caller.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AttemptValidity {
    Final,
    /// It has read a record that may be old.
    Unconfirmed,
    /// An HSM has said that a record has changed, or that the login has ended.
    Stale,
}

impl<P: Protocol> Attempt<'_, P> {
    /// For any request to an HSM.
    pub fn hsm(&self) -> Hsm<'_, P> {
        Hsm(self)
    }

    /// Names the gateway's client in the HSMs' audit log, from the next request on.
    pub fn set_caller(&self, caller: Caller) {
        self.caller.replace(Some(Box::new(caller)));
    }

    /// Says that the refusal that follows does not depend on records.
    pub fn settle(&self) {
        self.set(AttemptValidity::Final);
    }

    /// Notes that the attempt has used something that may be old. Returns false if it must not do that.
    pub fn use_cache(&self) -> bool {
        if self.source == RecordSource::Cached {
            self.set(AttemptValidity::Unconfirmed);
        }
        self.source == RecordSource::Cached
    }

    /// Has an HSM log a request that the gateway has refused to a known caller.
    fn log_refusal(&self, error: &P::Error) {
        let refusal = P::refusal(error).filter(|_| !self.has_logged_refusal.get());
        let (Some(refusal), Some(caller)) = (refusal, self.caller.take()) else { return };
        let names = self.read.take().into_iter().map(|record| record.name);
        let records = Vec::from_iter(names.filter(|name| P::is_key_record(name)));
        if records.is_empty() && !refusal.is_denial {
            return;
        }
        let refusal =
            RecordRefusal { error: refusal.name.to_owned(), records, ..RecordRefusal::default() };
        let options = CallOptions { caller: Some(caller), ..CallOptions::default() };
        // The refusal stands either way, and an HSM before version 0.6.0 does not know the operation.
        let _ = self.cluster.client.call_with(0, Operation::RecordRefusal(refusal), options);
    }

    fn set(&self, validity: AttemptValidity) {
        if self.validity.get() != AttemptValidity::Stale {
            self.validity.set(validity);
        }
    }

    /// The session in which this attempt makes keys. They vanish with it, or with a killed gateway.
    fn open_session(&self) -> u64 {
        if self.session.get() == 0 {
            self.cluster.open_sessions.fetch_add(1, Ordering::Relaxed);
            self.session.set(self.cluster.sessions.fetch_add(1, Ordering::Relaxed));
        }
        self.session.get()
    }
}

impl<P> Attempt<'_, P> {
    /// Forgets the session, which has no keys any more.
    fn release_session(&self) {
        self.session.set(0);
        self.cluster.open_sessions.fetch_sub(1, Ordering::Relaxed);
    }
}

impl<P> Drop for Attempt<'_, P> {
    fn drop(&mut self) {
        if self.session.get() != 0 {
            // If this fails, the client closes the session when it reaches the HSM again.
            let _ = self.cluster.client.session(self.session.get()).close_session();
            self.release_session();
        }
    }
}

/// Sends an attempt's requests, on the condition that no record read so far has changed.
pub struct Hsm<'a, P>(&'a Attempt<'a, P>);

impl<P> Clone for Hsm<'_, P> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<P> Copy for Hsm<'_, P> {}

impl<P: Protocol> Call for Hsm<'_, P> {
    type Error = ClusterError;

    fn call(self, operation: Operation) -> Result<Option<Outcome>, ClusterError> {
        let Self(attempt @ Attempt { cluster, read, session, .. }) = self;
        let is_use = !matches!(
            operation,
            Operation::ReadRecords(_) | Operation::FindObjects(_) | Operation::GetAttributes(_)
        );
        let caller = attempt.caller.borrow().as_ref().filter(|_| is_use).cloned();
        let options =
            CallOptions { conditions: read.borrow().clone(), caller, ..CallOptions::default() };
        let result = cluster.client.call_with(session.get(), operation, options);
        cluster.used.fetch_or(is_use, Ordering::Relaxed);
        if is_use {
            attempt.has_logged_refusal.set(result.is_err());
        }
        let is_stale = result.as_ref().is_err_and(|e| match e.ckr() {
            CKR_STRONGROOM_RECORD_CHANGED => true,
            // The client has tried a new login already.
            CKR_USER_NOT_LOGGED_IN if cluster.client.config().login.is_some() => {
                cluster.is_key_refused.store(true, Ordering::Relaxed);
                false
            }
            // A read or the use of a key is safe to repeat under a new login. A write may have been made under the old one.
            CKR_USER_NOT_LOGGED_IN => {
                (!is_use || attempt.source == RecordSource::Cached)
                    && cluster.keep_login().is_none()
            }
            _ => false,
        });
        attempt.set(if is_stale { AttemptValidity::Stale } else { AttemptValidity::Final });
        result.map_err(ClusterError::Hsm)
    }
}
