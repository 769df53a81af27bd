//! The state that an HSM's connections share.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use strongroom_vault::{
    AuditPolicy, Command, Entry, Handle, LogIndex, LoginId, Object, Outcome, Refusal,
    ReplicationError, Replicator, UserId,
};

use crate::audit::last_use::LastUseTracker;
use crate::audit::refusals::RefusalLimiter;
use crate::audit::uses::{UseBuffers, UseLog};
use crate::auth::cut_off_logins::{MergeWait, PartitionLogins};
use crate::auth::password::PasswordHasher;
use crate::auth::password_cache::PasswordCache;
use crate::auth::ticket::TicketIssuer;
use crate::cluster::barrier::ReadBarriers;
use crate::cluster::host::EngineEnvironment;
use crate::cluster::time::RunningClock;
use crate::connection::{Channel, Connection};
use crate::error::Error;
use crate::keys::leases::UseLeases;
use crate::keys::scheduled_rotation::RotationFailures;
use crate::masking::cache::ContentCache;
use crate::masking::content::ObjectContent;
use crate::masking::mask::ObjectMasker;
use crate::masking::remask::{RemaskTask, SCANNED_MAX};
use crate::masking::secrets::EpochSecrets;
use crate::options::{Clock, Options};
use crate::sessions::clients::ClientTable;
use crate::sessions::masked_objects::SessionObjectSealer;
use crate::shares::low_priority::SlowWorkQueue;
use crate::workload::fetches::IssuerKeyFetches;

/// How often absent clients and logins are looked for, in milliseconds.
pub(crate) const ABSENCE_CHECK_MS: u64 = 60_000;

/// This HSM's identity.
#[derive(Clone, Debug)]
pub struct HsmIdentity {
    /// `hsm-…`.
    pub hsm_id: String,
    /// Whether FIPS mode's rules hold (the software is not validated).
    pub fips_mode: bool,
}

/// One HSM without a network. Shared by its connections.
pub struct Engine {
    pub(crate) replicator: Arc<dyn Replicator>,
    pub(crate) identity: HsmIdentity,
    pub(crate) clock: Clock,
    pub(crate) running_clock: RunningClock,
    pub(crate) masking: ObjectMasker,
    pub(crate) tickets: TicketIssuer,
    pub(crate) object_sealer: SessionObjectSealer,
    pub(crate) passwords: PasswordHasher,
    pub(crate) verified_passwords: PasswordCache,
    pub(crate) slow_work: SlowWorkQueue,
    pub(crate) shares: crate::shares::ShareLedger,
    pub(crate) contents: ContentCache,
    pub(crate) leases: UseLeases,
    pub(crate) clients: ClientTable,
    pub(crate) uses: UseBuffers,
    pub(crate) last_uses: LastUseTracker,
    pub(crate) host: Arc<dyn EngineEnvironment>,
    pub(crate) barriers: ReadBarriers,
    pub(crate) partition_logins: PartitionLogins,
    pub(crate) key_fetches: IssuerKeyFetches,
    pub(crate) refusals: RefusalLimiter,
    /// Apart from `refusals`, which a stranger can use up.
    pub(crate) refused_changes: RefusalLimiter,
    /// The gateways' own refusals, so that a flood of them hides no refused change.
    pub(crate) refused_requests: RefusalLimiter,
    /// Charges of attempts with a previous password that this HSM has yet to give back.
    pub(crate) failed_refunds: Mutex<Vec<(UserId, LogIndex)>>,
    pub(crate) remasking: RemaskTask,
    pub(crate) rotation_failures: RotationFailures,
    /// Since when none of the objects that wait for their links can be read.
    pub(crate) link_failing_since_ms: Mutex<Option<u64>>,
    /// The HSM is stopping, so clients go elsewhere.
    draining: AtomicBool,
    /// The audit log is full, so this HSM serves only requests to prune it.
    log_full: AtomicBool,
    /// The newest index that a client who is logged in has seen, if it was newer than this HSM.
    seen: AtomicU64,
    /// The newest index that a client has seen and the majority has not got.
    lost: AtomicU64,
    connections: AtomicU64,
    /// The index at the last sweep of the cache.
    swept: AtomicU64,
    absence_checked_ms: AtomicU64,
    /// How many checks in a row found the table of logins crowded, and this HSM in touch.
    pub(crate) crowded_checks: AtomicU64,
    /// The logins that the last check found absent for too long, and since when, by the monotonic clock.
    pub(crate) absent_since_ms: Mutex<BTreeMap<LoginId, u64>>,
}

impl Engine {
    /// An HSM over a state that others may change too. `use_log` takes the records of key use.
    #[must_use]
    pub fn new(
        replicator: Arc<dyn Replicator>,
        secrets: Arc<dyn EpochSecrets>,
        identity: HsmIdentity,
        use_log: Arc<dyn UseLog>,
        options: Options,
    ) -> Arc<Self> {
        let Options { clock, monotonic_clock, password_cost, host, local_counters, low_priority } =
            options;
        let first_handle = first_session_handle(clock());
        let passwords = PasswordHasher::new(password_cost, identity.fips_mode, low_priority);
        Arc::new(Self {
            replicator,
            identity,
            clock,
            running_clock: RunningClock::new(monotonic_clock),
            masking: ObjectMasker::new(Arc::clone(&secrets)),
            tickets: TicketIssuer::new(Arc::clone(&secrets)),
            object_sealer: SessionObjectSealer::new(secrets),
            passwords,
            verified_passwords: PasswordCache::default(),
            slow_work: SlowWorkQueue::new(low_priority),
            shares: Default::default(),
            contents: ContentCache::default(),
            leases: UseLeases::default(),
            clients: ClientTable::new(first_handle),
            uses: UseBuffers::new(use_log),
            last_uses: LastUseTracker::default(),
            host,
            barriers: ReadBarriers::default(),
            partition_logins: PartitionLogins::new(local_counters),
            key_fetches: IssuerKeyFetches::new(),
            refusals: RefusalLimiter::default(),
            refused_changes: RefusalLimiter::default(),
            refused_requests: RefusalLimiter::default(),
            failed_refunds: Mutex::default(),
            remasking: RemaskTask::default(),
            rotation_failures: RotationFailures::default(),
            link_failing_since_ms: Mutex::default(),
            draining: AtomicBool::new(false),
            log_full: AtomicBool::new(false),
            seen: AtomicU64::new(0),
            lost: AtomicU64::new(0),
            connections: AtomicU64::new(0),
            swept: AtomicU64::new(0),
            absence_checked_ms: AtomicU64::new(0),
            crowded_checks: AtomicU64::new(0),
            absent_since_ms: Mutex::default(),
        })
    }

    /// A new connection over a channel.
    #[must_use]
    pub fn connect(self: &Arc<Self>, channel: Channel) -> Connection {
        self.connections.fetch_add(1, Ordering::Relaxed);
        Connection::new(Arc::clone(self), channel)
    }

    /// How many connections are open.
    #[must_use]
    pub fn connections(&self) -> u64 {
        self.connections.load(Ordering::Relaxed)
    }

    /// How many key uses there were since the start.
    #[must_use]
    pub fn key_uses(&self) -> u64 {
        self.uses.taken()
    }

    /// How many session objects there are, of all clients.
    #[must_use]
    pub fn session_objects(&self) -> u64 {
        self.clients.session_objects()
    }

    /// How many logins since the start have needed the memory-hard hash.
    #[must_use]
    pub fn password_hashes(&self) -> u64 {
        self.passwords.checks.load(Ordering::Relaxed)
    }

    /// For how many users this HSM remembers a verified password.
    #[must_use]
    pub fn cached_passwords(&self) -> usize {
        self.verified_passwords.len()
    }

    /// Redirects all new requests to other HSMs, and lets running ones finish. Call it before the process closes its
    /// connections.
    pub fn drain(&self) {
        self.draining.store(true, Ordering::Release);
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Acquire)
    }

    /// While the audit log is full, the HSM serves only the requests that an admin needs to prune it.
    pub fn set_log_full(&self, full: bool) {
        if self.log_full.swap(full, Ordering::AcqRel) != full {
            tracing::warn!(
                full,
                "the audit log {}",
                if full { "is full" } else { "has room again" }
            );
        }
    }

    pub(crate) fn log_is_full(&self) -> bool {
        self.log_full.load(Ordering::Acquire)
    }

    /// Records key uses as the cluster's policy says now. Housekeeping calls it, so all HSMs follow within a second.
    pub(crate) fn follow_audit_policy(&self) {
        let policy = self.replicator.state().read().audit_policy();
        self.uses.set_counted(policy == AuditPolicy::Counted);
    }

    /// The newest log index that a client who is logged in has seen and this HSM had not. If the HSM never reaches it,
    /// it or its cluster was rolled back.
    #[must_use]
    pub fn newest_seen_by_clients(&self) -> LogIndex {
        LogIndex(self.seen.load(Ordering::Relaxed))
    }

    pub(crate) fn seen_by_client(&self, index: LogIndex) {
        self.seen.fetch_max(index.0, Ordering::Relaxed);
    }

    pub(crate) fn note_lost_entry(&self, index: LogIndex) {
        if self.lost.fetch_max(index.0, Ordering::Relaxed) < index.0 {
            tracing::error!(%index, "changes were lost: a client has seen a log entry that the cluster no longer has");
        }
    }

    /// Whether a client has seen entries that the majority has not got.
    pub(crate) fn lost_entries(&self) -> bool {
        self.lost.load(Ordering::Relaxed) > self.replicator.state().durable().0
    }

    pub(crate) fn disconnected(&self) {
        self.connections.fetch_sub(1, Ordering::Relaxed);
    }

    /// Periodic work; the process calls it every second. It flushes and reports key uses, drops destroyed objects and
    /// long-absent clients and logins, settles logins from a cut-off, re-masks and links objects, returns leased uses, and
    /// rotates due keys. It may wait for the majority.
    pub fn housekeeping(&self) {
        self.follow_audit_policy();
        self.uses.lower_allowance();
        self.uses.drain();
        let connected = !self.is_cut_off();
        if connected && let Err(error) = self.merge_partition_logins(MergeWait::Nothing) {
            tracing::warn!(
                "cannot report the logins made while this HSM was cut off; will retry: {error}"
            );
        }
        if connected && let Err(error) = self.retry_refunds() {
            tracing::warn!("cannot correct a count of failed logins; will retry: {error}");
        }
        if let Err(error) = self.track_last_uses() {
            tracing::warn!("cannot report when keys were last used; will retry: {error}");
        }
        self.sweep();
        self.clients.drop_leftovers_if_crowded();
        self.verified_passwords.sweep(&self.replicator.state().read(), (self.clock)());
        if connected && let Err(error) = self.remask_step(SCANNED_MAX) {
            tracing::warn!(
                "cannot re-encrypt objects with the new masking key; will retry: {error}"
            );
        }
        if connected {
            if let Err(error) = self.tick_if_needed() {
                tracing::warn!("cannot update the cluster's time; will retry: {error}");
            }
            self.release_idle_leases();
            if let Err(error) = self.expire_deleted() {
                tracing::warn!(
                    "cannot destroy deleted keys whose period has ended; will retry: {error}"
                );
            }
            if let Err(error) = self.expire_requests() {
                tracing::warn!("cannot remove an expired quorum request; will retry: {error}");
            }
            if self.replicator.leads()
                && let Err(error) = self.link_objects()
            {
                tracing::warn!(
                    "cannot link public keys and certificates to their keys; will retry: {error}"
                );
            }
            if let Err(error) = self.run_schedules() {
                tracing::warn!("cannot run a scheduled rotation or deletion; will retry: {error}");
            }
            if let Err(error) = self.rotate_due() {
                tracing::warn!("cannot rotate a key that is due; will retry: {error}");
            }
        }
        let now_ms = (self.clock)();
        let checked_ms = self.absence_checked_ms.load(Ordering::Relaxed);
        if now_ms.abs_diff(checked_ms) >= ABSENCE_CHECK_MS {
            self.absence_checked_ms.store(now_ms, Ordering::Relaxed);
            self.clients.forget_absent(now_ms);
            if connected {
                self.see_and_close_logins(now_ms);
            } else {
                self.crowded_checks.store(0, Ordering::Relaxed);
            }
        }
    }

    /// Evicts objects that were destroyed through another HSM, or with their owner.
    fn sweep(&self) {
        let shared = self.replicator.state();
        let index = shared.durable().0;
        if self.swept.swap(index, Ordering::Relaxed) != index {
            let state = shared.read();
            self.contents
                .retain(|handle, id| state.object(handle).is_some_and(|object| object.id == id));
            // A login that ended by way of another HSM has ended its private session objects.
            self.clients.destroy_objects_where(|object| {
                object.needs().is_some_and(|login| {
                    state.login(login).is_none() && self.partition_logins.login(login).is_none()
                })
            });
        }
    }

    /// Proposes an entry. Returns its index and outcome.
    pub(crate) fn propose(&self, entry: Entry) -> Result<(LogIndex, Outcome), Error> {
        self.check_shares(&entry)?;
        let committed = match self.replicator.propose(entry) {
            Err(ReplicationError::CutOff) => return Err(self.no_change()),
            committed => committed?,
        };
        Ok((committed.index, committed.result?))
    }

    /// Proposes a system entry, which is not retried under an idempotency key.
    pub(crate) fn propose_own(&self, command: Command) -> Result<(LogIndex, Outcome), Error> {
        self.propose(Entry { time_ms: (self.clock)(), ..Entry::of_system(command) })
    }

    /// Runs the backend's known-answer tests before the process first uses any algorithm; afterwards
    /// costs one load.
    pub(crate) fn self_tested(&self) -> Result<(), Error> {
        // The backend is one for the process, so its test is, too.
        static PASSED: OnceLock<bool> = OnceLock::new();
        let passed = *PASSED.get_or_init(|| match strongroom_crypto::self_test() {
            Ok(()) => true,
            Err(error) => {
                tracing::error!(%error, "the self-test failed: all key operations are disabled");
                false
            }
        });
        if passed { Ok(()) } else { Err(Error::SelfTest) }
    }

    /// A token object's content, from the cache or unmasked. The caller has waited for the index at
    /// which it saw the object.
    pub(crate) fn content(
        &self,
        domain: &[u8; 16],
        object: &Object,
    ) -> Result<Arc<ObjectContent>, Error> {
        if let Some(content) = self.contents.get(object.id) {
            content.check_metadata(&object.meta)?;
            return Ok(content);
        }
        self.self_tested()?;
        let blob = match self.replicator.blob(object.id)? {
            Some(blob) => blob,
            None => self.reload_blob(object)?,
        };
        let content = self.masking.unmask(domain, object.id, &object.meta, &blob)?;
        self.contents.put(object.handle, object.id, Arc::clone(&content));
        // It may have been destroyed since the caller saw it: then nobody else would drop it.
        if !self.is_there(object) {
            self.contents.drop_object(object.id);
            return Err(Refusal::no_such_object().into());
        }
        Ok(content)
    }

    fn is_there(&self, object: &Object) -> bool {
        let state = self.replicator.state().read();
        state.object(object.handle).is_some_and(|present| present.id == object.id)
    }

    /// Retries a missing blob. The object may be gone, the disk may already have a snapshot that the state lacks, or
    /// the store may have lost it.
    fn reload_blob(&self, object: &Object) -> Result<Vec<u8>, Error> {
        match self.replicator.read_barrier() {
            // An HSM that is cut off gets no snapshot.
            Ok(_) | Err(ReplicationError::CutOff) => {}
            Err(error) => return Err(error.into()),
        }
        if let Some(blob) = self.replicator.blob(object.id)? {
            return Ok(blob);
        }
        if !self.is_there(object) {
            return Err(Refusal::no_such_object().into());
        }
        const MISSING: &str = "an object's encrypted content is missing";
        self.replicator.damaged(MISSING);
        Err(Error::Damaged(MISSING))
    }
}

/// Handles of session objects count on from a random place, so that one from before a restart does
/// not name another object after it.
fn first_session_handle(now_ms: u64) -> Handle {
    let mut place = [0; 8];
    let place = match strongroom_crypto::random(&mut place) {
        Ok(()) => u64::from_le_bytes(place),
        // The time of the start serves as well: 2^20 handles for each millisecond.
        Err(_) => now_ms << 20,
    };
    // Leave room above, so that handles can rise.
    Handle(Handle::SESSION_BIT | (place >> 2))
}
