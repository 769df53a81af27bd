//! Sends one request: picks a connection, waits for the answer, and fails over if needed.

use std::{
    collections::{BTreeMap, HashSet},
    sync::{Arc, TryLockError},
    thread,
    time::{Duration, Instant},
};

use strongroom_wire::limits::SESSION_OBJECTS_MAX;
use strongroom_wire::message::{
    CloseSession, DestroyObject, Logout, Operation, Outcome, Reply, Request, RestoreObjects,
    Topology,
};

use super::{ClientState, pending::BlockingWait};
use crate::{
    Error,
    load_balancer::{
        AttemptError, GiveUpReason, HealthEvent, HsmKey, HsmLoad, Liveness, RetryDecision,
        RetryState,
    },
    pkcs11::{CKR_KEY_HANDLE_INVALID, CKR_OBJECT_HANDLE_INVALID, CKR_USER_NOT_LOGGED_IN},
    state::{
        login::{self, Login, LoginGeneration},
        session_objects::{DestroyedObject, PendingUpdates, needs_objects},
        watermarks::RequestIndices,
    },
    transport::{
        connection::{
            Connection, Deadline, PingResult, RequestFailure, broken, check_retry, check_status,
            not_the_callers, unsent,
        },
        endpoint::ConnectTimeout,
        pool::{Checkout, PooledConnection},
        socket::{IoDirection, Socket},
        target::{HsmTarget, PING_REST},
    },
};

/// How long a program that ends waits for an HSM's answer.
const LAST_PATIENCE: Duration = Duration::from_millis(500);

impl ClientState {
    /// Runs a request under a new sequence.
    pub(crate) fn request(&self, request: &mut Request) -> Result<Option<Outcome>, Error> {
        let is_change = request.operation.as_ref().is_some_and(Operation::is_change);
        let sequence = self.numbers.begin(is_change);
        request.sequence = sequence.number();
        let reply = self.persist_with(request).inspect_err(|_| {
            if let Some(Operation::CloseSession(_)) = request.operation {
                self.objects.closed(request.session, None);
            }
        });
        outcome(reply?)
    }

    /// Sends a request until it has a final reply, or no patience is left.
    pub(crate) fn persist_with(&self, request: &mut Request) -> Result<Reply, Error> {
        self.persist(self.config.patience, true, |connection, answers| {
            self.attempt(connection, request, answers)
        })
    }

    /// Tries until there is an answer, a refusal, or no patience left. With `own`, it tries this thread's connection
    /// before it asks the fleet.
    pub(crate) fn persist<T>(
        &self,
        patience: Duration,
        own: bool,
        mut attempt: impl FnMut(&mut Connection, u32) -> Result<T, RequestFailure>,
    ) -> Result<T, Error> {
        let mut journey = RetryState::new(patience, self.config.options.retry);
        let mut troubles = AttemptErrors::default();
        let mut chosen_anew = false;
        loop {
            let mine = if own && journey.is_fresh() { self.pool.own() } else { Err(None) };
            let (key, result) = match mine {
                Ok(lease) => self.run(lease, &mut attempt),
                Err(current) => match self.step(&mut journey, current) {
                    (RetryDecision::Go(key), chosen) => {
                        chosen_anew = current.is_some();
                        let lease = self.lease(key);
                        // From here on the lease's connection counts.
                        drop(chosen);
                        match lease {
                            Ok(lease) => self.run(lease, &mut attempt),
                            Err(failure) => (key, Err(failure)),
                        }
                    }
                    (RetryDecision::Pause(pause), _) => {
                        thread::sleep(pause);
                        continue;
                    }
                    (RetryDecision::GiveUp(reason), _) => return Err(troubles.error(reason)),
                },
            };
            let failure = match result {
                Ok(value) => {
                    if chosen_anew && journey.is_fresh() {
                        self.look_around(key);
                    }
                    return Ok(value);
                }
                Err(failure) => failure,
            };
            let setback = troubles.note(key, failure)?;
            let event = journey.setback(&mut self.fleet(), key, self.now(), random(), setback);
            self.tell(event);
            if !matches!(setback.0, AttemptError::Elsewhere | AttemptError::Again) {
                self.pool.close_dead(key);
            }
        }
    }

    /// Asks the fleet for the next step. The request counts towards the chosen HSM's load from now on.
    fn step(
        &self,
        journey: &mut RetryState,
        current: Option<HsmKey>,
    ) -> (RetryDecision, Option<RoutedRequest>) {
        let mut fleet = self.fleet();
        let step = journey.next(&mut fleet, self.now(), random(), current);
        let RetryDecision::Go(key) = step else { return (step, None) };
        let chosen = fleet.load(key).map(|load| {
            load.begin();
            RoutedRequest(load)
        });
        (step, chosen)
    }

    fn run<T>(
        &self,
        mut lease: PooledConnection<'_>,
        attempt: &mut impl FnMut(&mut Connection, u32) -> Result<T, RequestFailure>,
    ) -> (HsmKey, Result<T, RequestFailure>) {
        let key = lease.site.key;
        let answers = lease.begin();
        let result =
            self.make_ready(&mut lease, answers).and_then(|()| attempt(&mut lease, answers));
        let connection_is_good = match &result {
            Ok(_) | Err(RequestFailure::Refused { .. }) => true,
            Err(RequestFailure::Final(error)) => {
                matches!(error, Error::Caller { .. } | Error::Hsm { .. })
            }
            Err(RequestFailure::Lost { .. } | RequestFailure::Distrusted(_)) => false,
        };
        if connection_is_good {
            lease.answered();
            if result.is_ok() && lease.site.load.standing() != Liveness::Good {
                self.heard(key);
            }
            lease.put_back();
        } else {
            // The HSM itself may have died with the connection.
            lease.site.objects.doubt();
        }
        (key, result)
    }

    /// An idle connection to an HSM, or a new one.
    pub(crate) fn lease(&self, key: HsmKey) -> Result<PooledConnection<'_>, RequestFailure> {
        match self.pool.take(key) {
            Checkout::Idle(lease) => Ok(lease),
            Checkout::Vacancy(vacancy) => {
                let alternative = self.fleet().has_alternative(key, self.now());
                let haste = if alternative { ConnectTimeout::Some } else { ConnectTimeout::None };
                Ok(vacancy.fill(self.connect(key, haste)?))
            }
        }
    }

    pub(crate) fn connect(
        &self,
        key: HsmKey,
        haste: ConnectTimeout,
    ) -> Result<Connection, RequestFailure> {
        let (address, load) = {
            let fleet = self.fleet();
            (fleet.address(key), fleet.load(key))
        };
        let load = load.ok_or_else(|| unsent("the cluster has this HSM no more"))?;
        let site = self.sites.find(key, || load);
        let (mut connection, hello) =
            self.endpoint.connect(site, address.as_ref(), haste, &self.program)?;
        self.note(&hello).map_err(|error| match error {
            Error::Trust(_) if self.endpoint.is_cluster() => RequestFailure::Distrusted(error),
            other => RequestFailure::Final(other),
        })?;
        let (known, load) = {
            let mut fleet = self.fleet();
            let known = fleet.greeted(key, &hello.hsm_id, &hello.zone);
            (known, fleet.load(known))
        };
        if let Some(load) = load.filter(|_| known != key) {
            connection.site = self.sites.find(known, || load);
        }
        connection.site.batches.set_cores(hello.cores);
        self.heard(known);
        Ok(connection)
    }

    /// An HSM gave a sign of life.
    pub(crate) fn heard(&self, key: HsmKey) {
        let event = self.fleet().answered(key, self.now());
        self.tell(event);
    }

    pub(crate) fn tell(&self, event: Option<HealthEvent>) {
        match event {
            None => {}
            Some(HealthEvent::Died(hsm)) => tracing::warn!(%hsm, "the HSM does not answer"),
            Some(HealthEvent::Returned(hsm)) => tracing::warn!(%hsm, "the HSM is back"),
        }
    }

    /// A firewall may have forgotten a connection while its process was frozen, as in AWS Lambda. A ping shows that
    /// sooner than TCP does. Other rested connections are then not worth a ping each.
    fn check_rested(&self, connection: &mut Connection) -> Result<(), RequestFailure> {
        if !self.endpoint.is_cluster() || !connection.has_rested() {
            return Ok(());
        }
        let patience = self.config.ping_timeout + connection.site.batches.quickest_round_trip();
        if let Ok(PingResult::Answered) =
            connection.ping(self.numbers.begin(false).number(), None, patience)
        {
            return Ok(());
        }
        self.pool.retain(|other| !other.has_rested());
        Err(not_the_callers(broken("an idle connection does not answer")))
    }

    /// Makes sure that a connection works, and has the current login.
    pub(crate) fn make_ready(
        &self,
        connection: &mut Connection,
        answers: u32,
    ) -> Result<(), RequestFailure> {
        self.check_rested(connection)?;
        if connection.attached == Some(self.logins.generation()) {
            return Ok(());
        }
        let (generation, login) = self.logins.current();
        self.attach(connection, generation, login.as_deref(), answers)
    }

    fn attach(
        &self,
        connection: &mut Connection,
        generation: LoginGeneration,
        login: Option<&Login>,
        answers: u32,
    ) -> Result<(), RequestFailure> {
        let attach = login::attach(&self.client_id, &connection.binding, login);
        let reply = self.ask(connection, 0, Operation::Attach(attach), answers)?;
        check_retry(&reply)?;
        if reply.status == CKR_USER_NOT_LOGGED_IN && login.is_some() {
            tracing::warn!("the HSM has ended the login");
            self.logins.end(generation);
            self.objects.clear();
        }
        check_status(&reply)?;
        connection.set_attached(generation, login.is_some());
        self.follow_topology(connection, reply.topology, answers)
    }

    /// One attempt at an application request.
    fn attempt(
        &self,
        connection: &mut Connection,
        request: &mut Request,
        answers: u32,
    ) -> Result<Reply, RequestFailure> {
        let needs_objects = request.operation.as_ref().is_some_and(needs_objects);
        if needs_objects && self.objects.is_behind(&connection.site.objects) {
            self.bring_objects(connection, answers)?;
        }
        let mut reply = self.exchange(connection, request, answers)?;
        let missing = [CKR_OBJECT_HANDLE_INVALID, CKR_KEY_HANDLE_INVALID].contains(&reply.status);
        if missing && needs_objects {
            // The HSM may have been restarted behind connections that were idle.
            connection.site.objects.doubt();
            if self.objects.is_behind(&connection.site.objects) {
                self.bring_objects(connection, answers)?;
                reply = self.exchange(connection, request, answers)?;
            }
        }
        if reply.status == CKR_USER_NOT_LOGGED_IN && connection.with_ticket {
            self.check_login(connection, answers);
        }
        check_retry(&reply)?;
        self.keep_objects(connection, request, &mut reply);
        // We have the answer. If the connection fails now, the next request notices.
        let _ = self.follow_topology(connection, reply.topology, answers);
        Ok(reply)
    }

    fn exchange(
        &self,
        connection: &mut Connection,
        request: &mut Request,
        answers: u32,
    ) -> Result<Reply, RequestFailure> {
        let asked = self.stamp(connection, request);
        let wait = &mut BlockingWait::new(self, answers);
        let reply = if connection.short.has(request) {
            Arc::clone(&connection.site).batches.exchange(connection, request, wait)?
        } else {
            connection.exchange(request, wait)?
        };
        connection.short.learn(request, &reply);
        self.seen.answered(asked, &reply);
        Ok(reply)
    }

    /// Fills in the fields that may differ from one attempt to the next.
    pub(crate) fn stamp(&self, connection: &Connection, request: &mut Request) -> RequestIndices {
        request.api_level = connection.api_level;
        request.lowest_unanswered = self.numbers.lowest_unanswered();
        let asked = request.operation.as_ref().map(|o| self.seen.ask(o)).unwrap_or_default();
        (request.seen_index, request.needs_index) = (asked.seen, asked.needs);
        asked
    }

    /// Logs out if this thread has a connection under the login, and does not wait for long.
    pub(crate) fn log_out_by_own_connection(&self, generation: LoginGeneration) {
        let Ok(mut lease) = self.pool.own() else { return };
        if lease.attached != Some(generation) {
            return;
        }
        let sequence = self.numbers.begin(true);
        let mut request = Request {
            api_level: lease.api_level,
            sequence: sequence.number(),
            lowest_unanswered: self.numbers.lowest_unanswered(),
            operation: Some(Operation::Logout(Logout {})),
            ..Request::default()
        };
        let _ = lease.exchange(&mut request, &mut Deadline(Instant::now() + LAST_PATIENCE));
    }

    /// Sends an internal request, before or after the application's.
    fn ask(
        &self,
        connection: &mut Connection,
        session: u64,
        operation: Operation,
        answers: u32,
    ) -> Result<Reply, RequestFailure> {
        let sequence = if operation.is_change() { 0 } else { self.numbers.begin(false).number() };
        let mut request =
            Request { sequence, session, operation: Some(operation), ..Request::default() };
        self.exchange(connection, &mut request, answers).map_err(not_the_callers)
    }

    /// CKR_USER_NOT_LOGGED_IN may also mean that the login lacks a right. Attaching again shows whether the login has
    /// ended.
    fn check_login(&self, connection: &mut Connection, answers: u32) {
        if let (generation, Some(login)) = self.logins.current() {
            // The login's state records the result. The next request notices a lost connection.
            let _ = self.attach(connection, generation, Some(&login), answers);
        }
    }

    /// Asks for the topology if an HSM knows a newer one.
    pub(crate) fn follow_topology(
        &self,
        connection: &mut Connection,
        version: u64,
        answers: u32,
    ) -> Result<(), RequestFailure> {
        if version <= self.topology() {
            return Ok(());
        }
        let _one_at_a_time = match self.learning.try_lock() {
            Ok(guard) => guard,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => return Ok(()),
        };
        let reply = self.ask(connection, 0, Operation::Topology(Topology {}), answers)?;
        self.set_topology(version);
        let Some(Outcome::Topology(topology)) = &reply.outcome else { return Ok(()) };
        let mut fleet = self.fleet();
        let learned = fleet.learn(topology);
        self.sites.retain(|key| fleet.load(key).is_some());
        drop(fleet);
        if !learned.added.is_empty() || !learned.removed.is_empty() {
            let (added, removed) = (learned.added.join(", "), learned.removed.join(", "));
            tracing::info!(%added, %removed, "the cluster's HSMs");
        }
        Ok(())
    }

    /// Sends an HSM the session objects that it lacks.
    pub(crate) fn bring_objects(
        &self,
        connection: &mut Connection,
        answers: u32,
    ) -> Result<(), RequestFailure> {
        let PendingUpdates { gone, mut restore, sent } =
            self.objects.lack(&connection.site.objects);
        if connection.takes_destroyed {
            let handles: Vec<u64> = gone.iter().map(|gone| gone.handle).collect();
            for (at, destroyed) in handles.chunks(SESSION_OBJECTS_MAX).enumerate() {
                if at == restore.len() {
                    restore.push(RestoreObjects::default());
                }
                restore[at].destroyed = destroyed.to_vec();
            }
        } else {
            let mut closed = HashSet::new();
            for DestroyedObject { session, handle, with_session, .. } in gone {
                let operation = match with_session {
                    false => Operation::DestroyObject(DestroyObject { handle }),
                    true if closed.insert(session) => Operation::CloseSession(CloseSession {}),
                    true => continue,
                };
                // It is fine if the object is already gone.
                check_retry(&self.ask(connection, session, operation, answers)?)?;
            }
        }
        for objects in restore {
            let reply = self.ask(connection, 0, Operation::RestoreObjects(objects), answers)?;
            check_retry(&reply)?;
            if reply.status != 0 {
                // The request itself shows what that means.
                tracing::warn!(why = %reply.message, "the HSM refuses the session objects");
            }
        }
        self.objects.delivered(&connection.site.objects, &sent);
        Ok(())
    }

    pub(crate) fn keep_objects(
        &self,
        connection: &Connection,
        request: &Request,
        reply: &mut Reply,
    ) {
        let hsm = &connection.site.objects;
        self.objects.keep(std::mem::take(&mut reply.session_objects), hsm);
        match &request.operation {
            Some(Operation::CloseSession(_)) => self.objects.closed(request.session, Some(hsm)),
            Some(Operation::DestroyObject(destroy)) if reply.status == 0 => {
                self.objects.destroyed(destroy.handle, hsm);
            }
            _ => {}
        }
    }

    /// Housekeeping after a thread has chosen its HSM: probes a dead HSM, and keeps a ping connection to its own.
    pub(crate) fn look_around(&self, key: HsmKey) {
        let now = self.now();
        let (probe, alone) = {
            let mut fleet = self.fleet();
            (fleet.due_probe(now, random()), fleet.keys().nth(1).is_none())
        };
        if let Some(probe) = probe {
            // An application request is waiting, so the ping connection has to wait for the next choice.
            return self.probe(probe);
        }
        if alone {
            return;
        }
        let load = self.fleet().load(key);
        let Some(load) = load else { return };
        let site = self.sites.find(key, || load);
        let Some(mut slot) = site.try_ping() else { return };
        let rested = slot.as_ref().map(|connection| connection.last_used.elapsed());
        if rested.is_none_or(|rested| rested > PING_REST) {
            self.ping(&site, &mut slot, None);
        }
    }

    fn probe(&self, key: HsmKey) {
        let Some(vacancy) = self.pool.vacancy() else { return };
        match self.connect(key, ConnectTimeout::Great) {
            Ok(connection) => vacancy.fill(connection).put_aside(),
            Err(failure) => {
                let setback = match failure {
                    RequestFailure::Distrusted(_) | RequestFailure::Final(_) => {
                        AttemptError::Untrusted
                    }
                    RequestFailure::Lost { .. } | RequestFailure::Refused { .. } => {
                        AttemptError::NotConnected
                    }
                };
                let event = self.fleet().failed(key, self.now(), random(), setback);
                self.tell(event);
            }
        }
    }

    /// Asks an HSM whether it is there, and tells the fleet. Ends early if `other` is ready.
    pub(crate) fn ping(
        &self,
        site: &HsmTarget,
        slot: &mut Option<Connection>,
        other: Option<(&Socket, IoDirection)>,
    ) {
        let sequence = self.numbers.begin(false).number();
        if let Some(connection) = slot {
            match connection.ping(sequence, other, self.config.ping_timeout) {
                Ok(PingResult::Answered) => return self.heard(site.key),
                Ok(PingResult::OtherReady) => {
                    *slot = None;
                    return self.heard(site.key);
                }
                Ok(PingResult::Silence) => {
                    *slot = None;
                    let event =
                        self.fleet().failed(site.key, self.now(), random(), AttemptError::Silent);
                    return self.tell(event);
                }
                // The HSM closes idle connections, so try a new one.
                Err(_) => *slot = None,
            }
        }
        match self.connect(site.key, ConnectTimeout::Ask(self.config.ping_timeout)) {
            Ok(connection) => *slot = Some(connection),
            Err(_) => {
                let event =
                    self.fleet().failed(site.key, self.now(), random(), AttemptError::Silent);
                self.tell(event);
            }
        }
    }
}

/// A request that has an HSM and no connection yet.
struct RoutedRequest(Arc<HsmLoad>);

impl Drop for RoutedRequest {
    fn drop(&mut self) {
        self.0.failed();
    }
}

/// A final reply as its caller sees it.
pub(crate) fn outcome(reply: Reply) -> Result<Option<Outcome>, Error> {
    match reply.status {
        0 => Ok(reply.outcome),
        status => Err(Error::Hsm { status, message: reply.message }),
    }
}

/// A request's failures, collected for its final error.
#[derive(Default)]
struct AttemptErrors {
    refused: Option<(u64, String)>,
    distrusted: Option<Error>,
    lost: BTreeMap<HsmKey, String>,
}

impl AttemptErrors {
    /// Returns the setback, and whether the HSM may have received the request.
    ///
    /// # Errors
    /// If a retry would not help.
    fn note(
        &mut self,
        key: HsmKey,
        failure: RequestFailure,
    ) -> Result<(AttemptError, bool), Error> {
        match failure {
            RequestFailure::Final(error) => Err(error),
            RequestFailure::Lost { setback, sent, reason } => {
                tracing::debug!(%reason, "connection to the HSM failed");
                self.lost.insert(key, reason);
                Ok((setback, sent))
            }
            RequestFailure::Refused { setback, status, message } => {
                self.refused = Some((status, message));
                // A redirected request has not run.
                Ok((setback, setback == AttemptError::Again))
            }
            RequestFailure::Distrusted(error) => {
                self.distrusted.get_or_insert(error);
                Ok((AttemptError::Untrusted, false))
            }
        }
    }

    fn error(self, reason: GiveUpReason) -> Error {
        let lost: Vec<String> = self.lost.into_values().collect();
        let unreachable = Error::Connection(lost.join("; "));
        let refused = |(status, message)| Error::Hsm { status, message };
        match reason {
            GiveUpReason::Refused => self.refused.map_or(unreachable, refused),
            GiveUpReason::Untrusted => self.distrusted.unwrap_or(unreachable),
            GiveUpReason::NotAgain if lost.is_empty() => self.refused.map_or(unreachable, refused),
            GiveUpReason::NotAgain | GiveUpReason::Unreachable => unreachable,
        }
    }
}

/// Different in each thread and moment; not for anything secret.
pub(crate) fn random() -> u64 {
    use std::hash::{BuildHasher, RandomState};
    RandomState::new().hash_one(0)
}
