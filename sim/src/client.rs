//! A client program: the logic of `strongroom-client` over the virtual network.
//!
//! The shipped [`strongroom_client::load_balancer`] routes and retries requests. This module replaces only the sockets. A
//! client runs on a thread of the bridge.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use strongroom_client::config::{RetryMode, ServerAddress};
use strongroom_client::load_balancer::{
    AttemptError, HsmGreeting, HsmKey, LoadBalancer, PONG, RetryDecision, RetryState, StallAction,
    StallDetector,
};
use strongroom_client::{IndexWatermarks, RequestIndices};
use strongroom_wire::message::{
    Attach, Hello, KeyAccess, Login, Operation, Outcome, RenewLogin, Reply, Request, RequestIntent,
    Retry, Role, Topology, WorkloadLogin, WorkloadProof,
};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::history::{Timestamp, moments};
use crate::lockstep::{block_on, pass};
use crate::network::{DeliveryError, MachineId};
use crate::random::SeededRng;
use crate::workload::CUT_OFF_SECONDS;
use crate::world::{ClientConnection, HsmResponse, World};

/// A client gives a request up after this long without any HSM that serves it.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit for connecting to a near HSM.
const CONNECT: Duration = Duration::from_millis(500);
/// An HSM's port for clients.
const PORT: u16 = 2223;
const OK: u64 = 0;

/// One attempt at a request.
#[derive(Clone, Copy, Debug)]
pub struct Attempt {
    /// When it was sent.
    pub from: Timestamp,
    /// The answer's time and status, and whether the HSM was cut off.
    pub answer: Option<(Timestamp, u64, bool)>,
}

/// A request's result.
pub struct CallResult {
    /// When it was sent first.
    pub from: Timestamp,
    /// When its answer came.
    pub until: Timestamp,
    /// Every attempt.
    pub attempts: Vec<Attempt>,
    /// The last answer; `None` if the client gave up.
    pub reply: Option<Reply>,
    /// Whether the HSM that answered was cut off.
    pub cut_off: bool,
    /// As in [`HsmResponse`].
    pub stale: bool,
    /// As in [`HsmResponse`].
    pub started_ms: u64,
    /// As in [`HsmResponse`].
    pub applied: Range<u64>,
}

impl CallResult {
    /// The age that the cut-off policy allows a stale HSM's state. A restarted HSM does not know how long it was down,
    /// so for the policy's time its state may be as old as the run.
    #[must_use]
    pub fn policy_age_ms(&self) -> u64 {
        let policy_ms = CUT_OFF_SECONDS * 1000;
        let expires_ms = self.started_ms + policy_ms;
        if self.last_sent() < moments(expires_ms) { expires_ms } else { policy_ms }
    }

    /// The status of the answer.
    #[must_use]
    pub fn status(&self) -> Option<u64> {
        self.reply.as_ref().map(|reply| reply.status)
    }

    /// When the answered attempt was sent.
    #[must_use]
    pub fn last_sent(&self) -> Timestamp {
        self.attempts.last().map_or(self.from, |attempt| attempt.from)
    }

    /// Whether an attempt before the last may have done it: its login may have ended before the next
    /// attempt, which was then refused.
    #[must_use]
    pub fn may_have_happened_before(&self) -> bool {
        self.attempts.len() > 1
    }

    /// The answer's content.
    #[must_use]
    pub fn outcome(&self) -> Option<&Outcome> {
        self.reply.as_ref()?.outcome.as_ref()
    }
}

/// The parts of a request beside its operation.
#[derive(Default)]
pub struct RequestOptions {
    /// The sharing and quorum of a new key.
    pub access: Option<KeyAccess>,
    /// Lets the operation file or spend a quorum request.
    pub intent: Option<RequestIntent>,
}

/// A client program with one thread.
pub struct Client {
    world: Arc<World>,
    machine: MachineId,
    /// Its client id.
    pub id: [u8; 16],
    fleet: LoadBalancer,
    lines: BTreeMap<HsmKey, ClientConnection>,
    current: Option<HsmKey>,
    key: Ed25519KeyPair,
    ticket: Vec<u8>,
    sequence: u64,
    /// Those of the current request.
    options: RequestOptions,
    seen: IndexWatermarks,
    /// The HSM's answer count when the current request was sent.
    answers: u32,
    /// The client's source of randomness.
    pub rng: SeededRng,
    /// When it requested its last successful change. Its reads are never older.
    pub wrote: Timestamp,
}

impl Client {
    /// A program that starts on a client's machine, and knows where some HSMs are.
    ///
    /// # Panics
    /// If no key can be generated.
    #[must_use]
    pub fn new(world: Arc<World>, machine: MachineId, servers: &[MachineId]) -> Self {
        let servers: Vec<_> =
            servers.iter().map(|hsm| ServerAddress::new(format!("10.0.0.{hsm}"), PORT)).collect();
        let rng = world.rng(1000 + u64::from(machine));
        let mut id = [0; 16];
        id[0] = machine;
        id[8..].copy_from_slice(&rng.clone().draw().to_be_bytes());
        let key = Ed25519KeyPair::generate().expect("the backend makes keys");
        Self {
            fleet: LoadBalancer::new(&servers, ""),
            world,
            machine,
            id,
            lines: BTreeMap::new(),
            current: None,
            key,
            ticket: Vec::new(),
            sequence: 0,
            options: RequestOptions::default(),
            seen: IndexWatermarks::new(),
            answers: 0,
            rng,
            wrote: 0,
        }
    }

    fn now(&self) -> Duration {
        Duration::from_millis(self.world.trace.now_ms())
    }

    /// Sends a request until it is answered or given up, under one number.
    pub fn call(&mut self, operation: &dyn Fn() -> Operation) -> CallResult {
        self.call_on_channel(&|_| operation())
    }

    /// The same with options.
    pub fn call_with(
        &mut self,
        options: RequestOptions,
        operation: &dyn Fn() -> Operation,
    ) -> CallResult {
        self.options = options;
        let called = self.call(operation);
        self.options = RequestOptions::default();
        called
    }

    /// The same for a request that depends on its connection's channel binding.
    fn call_on_channel(&mut self, operation: &dyn Fn(&[u8; 32]) -> Operation) -> CallResult {
        self.sequence += 1;
        let mut called = CallResult {
            from: self.world.history.moment(),
            until: 0,
            attempts: Vec::new(),
            reply: None,
            cut_off: false,
            stale: false,
            started_ms: 0,
            applied: 0..0,
        };
        let mut retry_state = RetryState::new(TIMEOUT, RetryMode::Standard);
        loop {
            self.probe();
            let (now, random) = (self.now(), self.rng.draw());
            let key = match retry_state.next(&mut self.fleet, now, random, self.current) {
                RetryDecision::Go(key) => key,
                RetryDecision::Pause(time) => {
                    pass(time);
                    continue;
                }
                RetryDecision::GiveUp(reason) => {
                    self.world.trace.note(format_args!("c{} gives up: {reason:?}", self.machine));
                    self.world.history.gave_up();
                    break;
                }
            };
            let load = self.fleet.load(key);
            self.answers = load.as_ref().map_or(0, |load| load.begin());
            let from = self.world.history.moment();
            let attempt = self.attempt(key, retry_state.timeout_factor(key), operation);
            let until = self.world.history.moment();
            let setback = match attempt {
                Ok(answer) => {
                    load.iter().for_each(|load| load.answered());
                    let status = answer.reply.status;
                    let retry = answer.reply.retry();
                    self.world
                        .trace
                        .note(format_args!("c{} got {status:x} {retry:?}", self.machine));
                    let kept = (until, status, answer.cut_off);
                    called.attempts.push(Attempt { from, answer: Some(kept) });
                    match retry {
                        Retry::Never | Retry::Alone => {
                            self.fleet.answered(key, self.now());
                            self.current = Some(key);
                            called.cut_off = answer.cut_off;
                            called.stale = answer.stale;
                            called.started_ms = answer.started_ms;
                            called.applied = answer.applied;
                            self.took(&answer.reply);
                            called.reply = Some(answer.reply);
                            break;
                        }
                        Retry::Elsewhere => (AttemptError::Elsewhere, true),
                        Retry::Again => (AttemptError::Again, true),
                    }
                }
                Err(setback) => {
                    load.iter().for_each(|load| load.failed());
                    if setback.1 {
                        called.attempts.push(Attempt { from, answer: None });
                    }
                    self.lines.remove(&key);
                    setback
                }
            };
            let (now, random) = (self.now(), self.rng.draw());
            self.world.trace.note(format_args!("c{} {:?}", self.machine, setback.0));
            retry_state.record_failure(&mut self.fleet, key, now, random, setback);
            if self.current == Some(key) {
                self.current = None;
            }
        }
        called.until = self.world.history.moment();
        called
    }

    /// Handles the parts of a reply other than its outcome.
    fn took(&mut self, reply: &Reply) {
        if reply.topology > self.fleet.topology()
            && let Some(key) = self.current
            && let Ok(answer) = self.exchange(key, 0, Operation::Topology(Topology {}))
            && let Some(Outcome::Topology(topology)) = answer.reply.outcome
        {
            self.fleet.learn(&topology);
        }
    }

    /// Tries an HSM that was dead, when its time has come.
    fn probe(&mut self) {
        let random = self.rng.draw();
        let Some(key) = self.fleet.due_probe(self.now(), random) else { return };
        if self.ping(key) {
            self.fleet.answered(key, self.now());
        } else {
            let random = self.rng.draw();
            self.fleet.failed(key, self.now(), random, AttemptError::NotConnected);
        }
    }

    fn machine_of(&self, key: HsmKey) -> Option<MachineId> {
        crate::network::machine_at(&self.fleet.address(key)?.to_string())
    }

    fn round_trip_with_allowance(&self, key: HsmKey) -> Duration {
        self.fleet.round_trip(key) + self.fleet.delay_allowance(self.now())
    }

    fn ping_timeout(&self, key: HsmKey) -> Duration {
        PONG + 2 * self.round_trip_with_allowance(key)
    }

    fn ping(&self, key: HsmKey) -> bool {
        let Some(to) = self.machine_of(key) else { return false };
        let (world, from) = (Arc::clone(&self.world), self.machine);
        let limit = self.ping_timeout(key);
        block_on(async move { timeout(limit, world.ping(from, to)).await }).is_ok_and(|pong| pong)
    }

    /// Sends the request to one HSM.
    fn attempt(
        &mut self,
        key: HsmKey,
        timeout_factor: u32,
        operation: &dyn Fn(&[u8; 32]) -> Operation,
    ) -> Result<HsmResponse, (AttemptError, bool)> {
        if self.lines.get(&key).is_some_and(|line| !line.is_open()) {
            self.lines.remove(&key);
        }
        if !self.lines.contains_key(&key) {
            self.connect(key, timeout_factor)?;
        }
        let ticket = self.ticket.clone();
        if self.lines.get(&key).is_some_and(|line| line.attached_with.as_ref() != Some(&ticket))
            && let Some(refusal) = self.attach(key)?
        {
            return Ok(refusal);
        }
        let binding = self.lines.get(&key).ok_or((AttemptError::Broken, false))?.binding;
        self.exchange(key, self.sequence, operation(&binding))
    }

    fn connect(&mut self, key: HsmKey, timeout_factor: u32) -> Result<(), (AttemptError, bool)> {
        let to = self.machine_of(key).ok_or((AttemptError::NotConnected, false))?;
        let (world, from) = (Arc::clone(&self.world), self.machine);
        let limit = CONNECT * timeout_factor + 2 * self.round_trip_with_allowance(key);
        let line = block_on(async move { timeout(limit, world.connect(from, to)).await });
        let line = line.ok().flatten().ok_or((AttemptError::NotConnected, false))?;
        self.lines.insert(key, line);
        // A client keeps the quickest of all its round trips.
        self.fleet.measured(key, self.world.network.round_trip(self.machine, to));
        let hello = Hello {
            api_level_min: 1,
            api_level_max: 1,
            client_name: "simulated".to_owned(),
            ..Default::default()
        };
        let not_connected = |(setback, _)| (setback, false);
        let answer = self.exchange(key, 0, Operation::Hello(hello)).map_err(not_connected)?;
        if let Some(Outcome::Hello(hello)) = answer.reply.outcome {
            let (hsm_id, zone, address) = (&hello.hsm_id, &hello.zone, self.fleet.address(key));
            let now = self.fleet.greeted(key, &HsmGreeting { hsm_id, zone, address, peer: None });
            if now != key
                && let Some(line) = self.lines.remove(&key)
            {
                self.lines.insert(now, line);
                return Err((AttemptError::Broken, false));
            }
            return Ok(());
        }
        self.lines.remove(&key);
        Err((AttemptError::Elsewhere, false))
    }

    /// Attaches the connection. Returns the HSM's refusal if the login has ended.
    fn attach(&mut self, key: HsmKey) -> Result<Option<HsmResponse>, (AttemptError, bool)> {
        let Some(line) = self.lines.get(&key) else { return Err((AttemptError::Broken, false)) };
        let ticket = self.ticket.clone();
        let proof = if ticket.is_empty() {
            Vec::new()
        } else {
            let statement = strongroom_wire::attach_statement(&line.binding, &self.id);
            self.key.sign(&statement).as_ref().to_vec()
        };
        let attach = Attach { client_id: self.id.to_vec(), ticket: ticket.clone(), proof };
        let answer = self
            .exchange(key, 0, Operation::Attach(attach))
            .map_err(|(setback, _)| (setback, false))?;
        match answer.reply.retry() {
            Retry::Never | Retry::Alone => {}
            Retry::Elsewhere => return Err((AttemptError::Elsewhere, false)),
            Retry::Again => return Err((AttemptError::Again, false)),
        }
        if answer.reply.status != OK {
            return Ok(Some(answer));
        }
        if let Some(line) = self.lines.get_mut(&key) {
            line.attached_with = Some(ticket);
            line.attached_while_stale = answer.stale;
        }
        Ok(None)
    }

    /// Whether the HSM that last answered was cut off or catching up when it attached this client.
    #[must_use]
    pub fn attached_while_stale(&self) -> bool {
        self.current.and_then(|key| self.lines.get(&key)).is_some_and(|it| it.attached_while_stale)
    }

    /// One request and its reply, watched.
    fn exchange(
        &mut self,
        key: HsmKey,
        sequence: u64,
        operation: Operation,
    ) -> Result<HsmResponse, (AttemptError, bool)> {
        let Some(line) = self.lines.get(&key) else { return Err((AttemptError::Broken, false)) };
        let asked = self.seen.ask(&operation);
        // Messages without a sequence only set the connection up.
        let options = (sequence != 0).then_some(&self.options);
        let request = Request {
            api_level: 1,
            sequence,
            lowest_unanswered: sequence,
            seen_index: asked.seen,
            needs_index: asked.needs,
            session: 1,
            access: options.and_then(|it| it.access.clone()),
            intent: options.and_then(|it| it.intent.clone()).map(Box::new),
            operation: Some(operation),
            ..Request::default()
        };
        let mut watch = StallDetector::new(self.now(), self.answers);
        let mut waiting = line.send(&self.world, request);
        loop {
            let now = self.now();
            let time = match watch.check(&mut self.fleet, key, now) {
                StallAction::Wait(time) => time,
                StallAction::Ping => {
                    let (world, from) = (Arc::clone(&self.world), self.machine);
                    let to = self.machine_of(key).unwrap_or(0);
                    let limit = self.ping_timeout(key);
                    let (back, pong);
                    (back, pong, waiting) = block_on(async move {
                        let ping = timeout(limit, world.ping(from, to));
                        tokio::select! {
                            biased;
                            answer = &mut waiting => (Some(answer), None, waiting),
                            pong = ping => (None, Some(pong.is_ok_and(|pong| pong)), waiting),
                        }
                    });
                    if let Some(answer) = back {
                        self.fleet.answered(key, self.now());
                        return self.received(asked, answer);
                    }
                    if pong == Some(true) {
                        self.fleet.answered(key, self.now());
                    } else {
                        let random = self.rng.draw();
                        self.fleet.failed(key, self.now(), random, AttemptError::Silent);
                    }
                    continue;
                }
                StallAction::Leave => return Err((AttemptError::Silent, true)),
            };
            let answer;
            (answer, waiting) = block_on(async move {
                let answer = timeout(time, &mut waiting).await.ok();
                (answer, waiting)
            });
            if let Some(answer) = answer {
                return self.received(asked, answer);
            }
        }
    }

    fn received(
        &self,
        asked: RequestIndices,
        answer: ReceiveResult,
    ) -> Result<HsmResponse, (AttemptError, bool)> {
        let Ok(Ok(answer)) = answer else { return Err((AttemptError::Broken, true)) };
        self.seen.answered(asked, &answer.reply);
        Ok(answer)
    }

    /// Runs a whole login. Returns the status.
    pub fn log_in(&mut self, user: &str, role: Role, password: &str) -> CallResult {
        let public_key = self.key.public_key().as_ref().to_vec();
        let (user, password) = (user.to_owned(), password.to_owned());
        let called = self.call(&move || {
            let mut login = Login::default();
            login.user.clone_from(&user);
            login.role = role.into();
            login.password = password.clone().into_bytes();
            login.client_public_key.clone_from(&public_key);
            Operation::Login(login)
        });
        self.keep_ticket(called)
    }

    /// Logs in by a token or a key. `prove` gets the statement that a key must sign.
    ///
    /// # Panics
    /// If no key can be generated.
    pub fn log_in_by_proof(&mut self, prove: &dyn Fn(&[u8]) -> WorkloadProof) -> CallResult {
        // With the same key, the HSM would take it for a retry of the last login.
        self.key = Ed25519KeyPair::generate().expect("the backend makes keys");
        self.forget_login();
        let public_key = self.key.public_key().as_ref().to_vec();
        let called = self.call_on_channel(&|binding| {
            Operation::WorkloadLogin(WorkloadLogin {
                proof: Some(prove(&strongroom_wire::key_login_statement(binding, &public_key))),
                client_public_key: public_key.clone(),
                ..WorkloadLogin::default()
            })
        });
        self.keep_ticket(called)
    }

    /// Restarts the maximum age of such a login, on the HSM that answers.
    pub fn renew_login(&mut self, prove: &dyn Fn(&[u8]) -> WorkloadProof) -> CallResult {
        self.call_on_channel(&|binding| {
            let proof = Some(prove(&strongroom_wire::key_login_statement(binding, &[])));
            Operation::RenewLogin(RenewLogin { proof })
        })
    }

    /// Identifies the connection that gave the last answer.
    #[must_use]
    pub fn channel_binding(&self) -> Option<[u8; 32]> {
        Some(self.lines.get(&self.current?)?.binding)
    }

    /// The HSM that gave the last answer.
    #[must_use]
    pub fn current_hsm(&self) -> Option<MachineId> {
        self.machine_of(self.current?)
    }

    fn keep_ticket(&mut self, mut called: CallResult) -> CallResult {
        if let Some(Reply { outcome: Some(Outcome::Login(reply)), .. }) = &mut called.reply {
            self.ticket = std::mem::take(&mut reply.ticket);
        }
        called
    }

    /// Closes its connections, and chooses an HSM again for its next request.
    pub fn hang_up(&mut self) {
        self.lines.clear();
        self.current = None;
    }

    /// Forgets its login, without telling any HSM.
    pub fn forget_login(&mut self) {
        self.ticket.clear();
    }

    /// Whether it has a login, as far as it knows.
    #[must_use]
    pub fn is_logged_in(&self) -> bool {
        !self.ticket.is_empty()
    }
}

type ReceiveResult = Result<Result<HsmResponse, DeliveryError>, oneshot::error::RecvError>;
