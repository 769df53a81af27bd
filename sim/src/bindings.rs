//! Logins by token and by key, while an admin adds and removes their bindings.
//!
//! No HSM may accept an expired token, or serve a login beyond its maximum age or its binding. Otherwise it must serve,
//! also while it is cut off. The checks assume correct clocks.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use cryptoki_sys::{CKR_KEY_HANDLE_INVALID, CKR_OBJECT_HANDLE_INVALID, CKR_OK};
use strongroom_wire::message::{LoginRenewal, Operation, Outcome, RemoveBinding, Role};

use crate::client::{CallResult, Client};
use crate::credentials::{Credential, TokenIssuer};
use crate::history::{Timestamp, moments};
use crate::lockstep::pass;
use crate::network::MachineId;
use crate::workload::{BEHIND_MS_MAX, KeyPool, encrypt_zeros, password};
use crate::world::World;

const MAX_AGE_MS: u64 = 2_000;
/// The admin removes all but the newest bindings.
const BINDINGS_KEPT: usize = 3;
/// Well beyond a token's life and any allowance for clock skew.
const EXPIRED_TOKEN_AGE_MS: u64 = 3_600_000;

/// All bindings that were added, oldest first.
#[derive(Clone, Default)]
pub(crate) struct BindingHistory(Arc<Mutex<Vec<Arc<Binding>>>>);

impl BindingHistory {
    fn lock(&self) -> MutexGuard<'_, Vec<Arc<Binding>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct Binding {
    id: u64,
    credential: Credential,
    has_max_age: bool,
    added: Timestamp,
    removal_requested: OnceLock<Timestamp>,
    removed: OnceLock<CallResult>,
}

impl Binding {
    /// Whether the HSM that answered must have had it. Only one that is cut off may miss a new binding.
    fn is_surely_present(&self, called: &CallResult) -> bool {
        self.removal_requested.get().is_none()
            && (!called.cut_off || self.added < oldest_state(called))
    }

    fn is_surely_removed(&self, called: &CallResult) -> bool {
        self.removed.get().is_some_and(|removal| {
            removal.applied.end <= called.applied.start || removal.until < oldest_state(called)
        })
    }
}

/// An admin that adds bindings to one user, and removes the older ones.
pub(crate) struct BindingManager {
    world: Arc<World>,
    client: Client,
    user: String,
    bindings: BindingHistory,
}

impl BindingManager {
    pub(crate) fn new(
        world: &Arc<World>,
        machine: MachineId,
        user: &str,
        bindings: &BindingHistory,
    ) -> Self {
        let client = Client::new(Arc::clone(world), machine, &world.servers());
        Self { world: Arc::clone(world), client, user: user.to_owned(), bindings: bindings.clone() }
    }

    /// Works until a moment of the run, in milliseconds.
    pub(crate) fn work(mut self, until_ms: u64) {
        let issuer = Arc::new(TokenIssuer::generate());
        // The first fault comes later than these.
        self.client.log_in("admin", Role::Admin, &password(0));
        self.change(&|| Operation::SetIssuer(issuer.trust_request()));
        while self.world.trace.now_ms() < until_ms {
            self.add(&issuer);
            self.remove_oldest();
            pass(Duration::from_millis(self.client.rng.between(500, 2_500)));
        }
    }

    fn add(&mut self, issuer: &Arc<TokenIssuer>) {
        let credential = if self.client.rng.chance(600) {
            let subject = format!("program-{}", self.world.trace.now_ms());
            Credential::Token { issuer: Arc::clone(issuer), subject }
        } else {
            Credential::generate_key()
        };
        let has_max_age = self.client.rng.chance(600);
        let max_age_seconds = if has_max_age { MAX_AGE_MS / 1000 } else { 0 };
        let request = credential.binding_request(&self.user, max_age_seconds);
        let called = self.change(&|| Operation::AddBinding(request.clone()));
        if let Some(Outcome::Binding(added)) = called.outcome() {
            self.bindings.lock().push(Arc::new(Binding {
                id: added.id,
                credential,
                has_max_age,
                added: called.until,
                removal_requested: OnceLock::new(),
                removed: OnceLock::new(),
            }));
        }
    }

    fn remove_oldest(&mut self) {
        let oldest = self.bindings.lock().iter().nth_back(BINDINGS_KEPT).cloned();
        let Some(binding) = oldest else { return };
        if binding.removal_requested.set(self.world.history.moment()).is_ok() {
            let called =
                self.change(&|| Operation::RemoveBinding(RemoveBinding { id: binding.id }));
            if called.status() == Some(CKR_OK) {
                binding.removed.get_or_init(|| called);
            }
        }
    }

    fn change(&mut self, operation: &dyn Fn() -> Operation) -> CallResult {
        let called = self.client.call(operation);
        report_refusal(&self.world, "a change of trust", &called);
        called
    }
}

/// A program that logs in by a binding and uses keys. It sometimes presents an expired token, or stops renewing.
pub(crate) struct BoundProgram {
    world: Arc<World>,
    client: Client,
    pool: KeyPool,
    bindings: BindingHistory,
}

impl BoundProgram {
    pub(crate) fn new(
        world: &Arc<World>,
        machine: MachineId,
        pool: KeyPool,
        bindings: &BindingHistory,
    ) -> Self {
        let client = Client::new(Arc::clone(world), machine, &world.servers());
        Self { world: Arc::clone(world), client, pool, bindings: bindings.clone() }
    }

    /// Works until a moment of the run, in milliseconds.
    pub(crate) fn work(mut self, until_ms: u64) {
        while self.pause() < until_ms {
            // These include one that has been removed.
            let recent: Vec<_> =
                self.bindings.lock().iter().rev().take(BINDINGS_KEPT + 1).cloned().collect();
            let Some(binding) = self.client.rng.pick(&recent) else { continue };
            self.client.hang_up();
            let login = self.present(binding, ProofPurpose::Login);
            if self.client.is_logged_in() {
                self.use_login(binding, &login, until_ms);
            }
        }
    }

    /// Uses keys until the login ends.
    fn use_login(&mut self, binding: &Binding, login: &CallResult, until_ms: u64) {
        let renews_until_ms = self.world.trace.now_ms() + self.client.rng.below(3 * MAX_AGE_MS);
        // No HSM has seen a valid proof after this. Unknown once one was unanswered, because that may arrive at any time.
        let mut last_proof = Some(login.until);
        while self.pause() < until_ms {
            // Another HSM knows nothing of the renewals.
            if self.client.rng.chance(100) {
                self.client.hang_up();
            }
            let Some((_, handle)) = self.pool.pick(&mut self.client.rng) else { continue };
            let called = self.client.call(&|| encrypt_zeros(handle));
            let Some(reply) = &called.reply else { continue };
            if matches!(reply.status, CKR_OK | CKR_KEY_HANDLE_INVALID | CKR_OBJECT_HANDLE_INVALID) {
                self.check_served(binding, last_proof, &called);
            } else if reply.renewal() != LoginRenewal::Required {
                // A login that was made without a majority is not replicated.
                if binding.is_surely_present(&called) && !login.cut_off {
                    report_refusal(&self.world, "a use under a binding", &called);
                }
                return;
            } else if !binding.has_max_age || called.until < login.from + moments(MAX_AGE_MS - 1) {
                return self.world.history.problem("a login expires before its maximum age");
            } else if self.world.trace.now_ms() >= renews_until_ms {
                return;
            }
            if reply.renewal() != LoginRenewal::NotDue
                && self.world.trace.now_ms() < renews_until_ms
            {
                let connection = self.client.channel_binding();
                let renewal =
                    self.present(binding, ProofPurpose::Renewal { is_replicated: !login.cut_off });
                if renewal.attempts.iter().any(|attempt| attempt.answer.is_none()) {
                    last_proof = None;
                } else if renewal.status() == Some(CKR_OK) {
                    last_proof = last_proof.map(|_| renewal.until);
                    self.check_renewed(connection, handle, &renewal);
                }
            }
        }
    }

    /// Presents the binding's token or key, and checks the answer.
    fn present(&mut self, binding: &Binding, purpose: ProofPurpose) -> CallResult {
        let is_token = matches!(binding.credential, Credential::Token { .. });
        let is_expired = is_token && self.client.rng.chance(250);
        let issued_ms =
            self.world.true_time_ms() - if is_expired { EXPIRED_TOKEN_AGE_MS } else { 0 };
        let prove = |statement: &[u8]| binding.credential.proof(issued_ms, statement);
        let connection = self.client.channel_binding();
        let (called, works_on_any_hsm) = match purpose {
            ProofPurpose::Login => (self.client.log_in_by_proof(&prove), true),
            ProofPurpose::Renewal { is_replicated } => {
                (self.client.renew_login(&prove), is_replicated)
            }
        };
        let (status, cut_off) = (called.status(), called.cut_off);
        self.world.trace.note(format_args!(
            "{purpose:?} gets {status:x?}; token: {is_token}, cut off: {cut_off}"
        ));
        // After a failover, the renewal may not be due. The HSM then ignores the proof.
        let was_needed =
            matches!(purpose, ProofPurpose::Login) || self.client.channel_binding() == connection;
        if status == Some(CKR_OK) && is_expired && was_needed {
            self.world.history.problem("an expired token is accepted");
        } else if status == Some(CKR_OK) && binding.is_surely_removed(&called) {
            self.world.history.problem("a proof for a removed binding is accepted");
        } else if !is_expired && works_on_any_hsm && binding.is_surely_present(&called) {
            report_refusal(&self.world, "a valid proof", &called);
        }
        called
    }

    fn check_served(&self, binding: &Binding, last_proof: Option<Timestamp>, called: &CallResult) {
        if binding.is_surely_removed(called) {
            self.world.history.problem("a login outlives its binding");
        }
        let is_too_old = |proof| called.last_sent() > proof + moments(MAX_AGE_MS + 1);
        if binding.has_max_age && last_proof.is_some_and(is_too_old) {
            self.world.history.problem("a login outlives its maximum age");
        }
    }

    /// The HSM that asked for a renewal on `connection`, and got it, must not ask again.
    fn check_renewed(&mut self, connection: Option<[u8; 32]>, handle: u64, renewal: &CallResult) {
        // Unlike the shipped client's, this renewal may have failed over to another HSM.
        let was_renewed_there = self.client.channel_binding() == connection;
        let called = self.client.call(&|| encrypt_zeros(handle));
        if was_renewed_there
            && self.client.channel_binding() == connection
            && called.until < renewal.from + moments(MAX_AGE_MS / 2 - 1)
            && called.reply.is_some_and(|reply| reply.renewal() != LoginRenewal::NotDue)
        {
            self.world.history.problem("a renewal has no effect");
        }
    }

    /// Returns the run's time afterwards, in milliseconds.
    fn pause(&mut self) -> u64 {
        pass(Duration::from_millis(self.client.rng.between(20, 300)));
        self.world.trace.now_ms()
    }
}

#[derive(Clone, Copy, Debug)]
enum ProofPurpose {
    Login,
    Renewal { is_replicated: bool },
}

/// The HSM that answered had applied all changes that were acknowledged before this.
fn oldest_state(called: &CallResult) -> Timestamp {
    let policy_ms = if called.stale { called.policy_age_ms() } else { 0 };
    called.last_sent().saturating_sub(moments(BEHIND_MS_MAX + policy_ms))
}

fn report_refusal(world: &World, what: &str, called: &CallResult) {
    if let Some(reply) = called.reply.as_ref().filter(|reply| reply.status != CKR_OK) {
        world.history.problem(format!("{what} gets {:x}: {}", reply.status, reply.message));
    }
}
