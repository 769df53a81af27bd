//! Sends one request: picks a connection, waits for the answer, and fails over if needed.

use std::{
    collections::{BTreeMap, HashSet},
    sync::{Arc, atomic::Ordering},
    thread,
    time::{Duration, Instant},
};

use strongroom_wire::limits::SESSION_OBJECTS_MAX;
use strongroom_wire::message::{
    CloseSession, DestroyObject, Logout, Operation, Outcome, Reply, Request, RestoreObjects,
    Topology, TopologyReply,
};

use super::{ClientState, pending::BlockingWait};
use crate::{
    Error,
    load_balancer::{
        AttemptError, GiveUpReason, HealthEvent, HsmKey, HsmLoad, Liveness, RetryDecision,
        RetryState,
    },
    lock::try_lock,
    pkcs11::{
        CKR_DEVICE_MEMORY, CKR_KEY_HANDLE_INVALID, CKR_OBJECT_HANDLE_INVALID,
        CKR_UNWRAPPING_KEY_HANDLE_INVALID, CKR_USER_NOT_LOGGED_IN, CKR_WRAPPING_KEY_HANDLE_INVALID,
    },
    state::{
        login::{self, Login, LoginGeneration},
        session_objects::{DestroyedObject, PendingUpdates, needs_objects},
        watermarks::RequestIndices,
    },
    transport::{
        connection::{
            Connection, Deadline, PingResult, RequestFailure, as_unsent, broken, check_retry,
            check_status,
        },
        pool::PooledConnection,
        target::PING_IDLE_MAX,
    },
};

/// How long a program that ends waits for an HSM's answer.
const EXIT_LOGOUT_TIMEOUT: Duration = Duration::from_millis(500);
const INVALID_HANDLE_CODES: [u64; 4] = [
    CKR_OBJECT_HANDLE_INVALID,
    CKR_KEY_HANDLE_INVALID,
    CKR_WRAPPING_KEY_HANDLE_INVALID,
    CKR_UNWRAPPING_KEY_HANDLE_INVALID,
];

impl ClientState {
    /// Runs a request under a new sequence.
    pub(crate) fn request(&self, request: &mut Request) -> Result<Option<Outcome>, Error> {
        let is_change = request.operation.as_ref().is_some_and(Operation::is_change);
        let sequence = self.sequences.begin(is_change);
        request.sequence = sequence.number();
        let reply = self.send_with_retries(request).inspect_err(|_| {
            if let Some(Operation::CloseSession(_)) = request.operation {
                self.objects.closed(request.session, None);
            }
        });
        outcome(reply?)
    }

    /// Sends a request until it has a final reply, or the retry timeout expires.
    pub(crate) fn send_with_retries(&self, request: &mut Request) -> Result<Reply, Error> {
        self.with_retries(self.config.retry_timeout, true, |connection| {
            self.attempt(connection, request)
        })
    }

    /// Tries until there is an answer, a refusal, or the retry timeout expires. With `own`, it tries this thread's
    /// connection before it asks the load balancer.
    pub(crate) fn with_retries<T>(
        &self,
        timeout: Duration,
        own: bool,
        mut attempt: impl FnMut(&mut Connection) -> Result<T, RequestFailure>,
    ) -> Result<T, Error> {
        let mut retry_state = RetryState::new(timeout, self.config.options.retry);
        let mut errors = AttemptErrors::default();
        let mut chosen_anew = false;
        loop {
            let mine = if own && retry_state.is_fresh() { self.pool.own() } else { Err(None) };
            let (key, result) = match mine {
                Ok(lease) => self.run(lease, &mut attempt),
                Err(current) => match self.step(&mut retry_state, current) {
                    (RetryDecision::Go(key), chosen) => {
                        chosen_anew = current.is_some();
                        let lease = self.lease(key, retry_state.timeout_factor(key));
                        // From here on the lease's connection counts.
                        drop(chosen);
                        match lease {
                            Ok(lease) => self.run(lease, &mut attempt),
                            Err((key, failure)) => (key, Err(failure)),
                        }
                    }
                    (RetryDecision::Pause(pause), _) => {
                        thread::sleep(pause);
                        continue;
                    }
                    (RetryDecision::GiveUp(reason), _) => return Err(errors.error(reason)),
                },
            };
            let failure = match result {
                Ok(value) => {
                    if chosen_anew && retry_state.is_fresh() {
                        self.maintain(key);
                    }
                    return Ok(value);
                }
                Err(failure) => failure,
            };
            let (kind, sent) = errors.note(key, failure)?;
            let event = retry_state.record_failure(
                &mut self.balancer(),
                key,
                self.now(),
                random(),
                (kind, sent),
            );
            self.log_event(event);
            if !matches!(kind, AttemptError::Elsewhere | AttemptError::Again) {
                self.pool.close_dead(key);
            }
        }
    }

    /// Asks the load balancer for the next step. The request counts towards the chosen HSM's load from now on.
    fn step(
        &self,
        retry_state: &mut RetryState,
        current: Option<HsmKey>,
    ) -> (RetryDecision, Option<RoutedRequest>) {
        let mut balancer = self.balancer();
        let step = retry_state.next(&mut balancer, self.now(), random(), current);
        let RetryDecision::Go(key) = step else { return (step, None) };
        let chosen = balancer.load(key).map(|load| {
            load.begin();
            RoutedRequest(load)
        });
        (step, chosen)
    }

    fn run<T>(
        &self,
        mut lease: PooledConnection<'_>,
        attempt: &mut impl FnMut(&mut Connection) -> Result<T, RequestFailure>,
    ) -> (HsmKey, Result<T, RequestFailure>) {
        let key = lease.target.key;
        lease.begin();
        let result = match self.make_ready(&mut lease) {
            Err(full @ RequestFailure::Refused { status: CKR_DEVICE_MEMORY, .. })
                if self.pool.note_refusal() =>
            {
                lease.answered();
                return (key, Err(full));
            }
            ready => ready.and_then(|()| attempt(&mut lease)),
        };
        let connection_is_good = match &result {
            // Only a new connection can be outdated, never the leased one.
            Ok(_) | Err(RequestFailure::Refused { .. } | RequestFailure::Outdated(_)) => true,
            Err(RequestFailure::Final(error)) => {
                matches!(error, Error::Caller { .. } | Error::Hsm { .. })
            }
            Err(
                RequestFailure::Lost { .. }
                | RequestFailure::RelatedCluster(_)
                | RequestFailure::Untrusted(_),
            ) => false,
        };
        if connection_is_good && !lease.is_unusable {
            lease.answered();
            if result.is_ok() && lease.target.load.standing() != Liveness::Good {
                self.mark_alive(key);
            }
            lease.put_back();
        } else {
            // The HSM itself may have died with the connection.
            lease.target.objects.invalidate();
        }
        (key, result)
    }

    /// An HSM gave a sign of life.
    pub(crate) fn mark_alive(&self, key: HsmKey) {
        let event = self.balancer().answered(key, self.now());
        self.log_event(event);
    }

    /// An attempt to reach an HSM has failed.
    pub(crate) fn mark_failed(&self, key: HsmKey, error: AttemptError) {
        let event = self.balancer().failed(key, self.now(), random(), error);
        self.log_event(event);
    }

    fn log_event(&self, event: Option<HealthEvent>) {
        match event {
            None => {}
            Some(HealthEvent::Died(hsm)) => {
                tracing::warn!(%hsm, "the HSM does not answer; marking it as down")
            }
            Some(HealthEvent::Returned(hsm)) => {
                tracing::warn!(%hsm, "the HSM is back and responding")
            }
        }
    }

    /// A firewall may have forgotten a connection while its process was frozen, as in AWS Lambda. A ping shows that
    /// sooner than TCP does. Other rested connections are then not worth a ping each.
    fn check_idle(&self, connection: &mut Connection) -> Result<(), RequestFailure> {
        if !self.endpoint.is_cluster() || !connection.is_long_idle() {
            return Ok(());
        }
        let timeout = self.ping_timeout(&connection.target);
        if let Ok(PingResult::Answered) =
            connection.ping(self.sequences.begin(false).number(), None, timeout)
        {
            return Ok(());
        }
        self.pool.retain(|other| !other.is_long_idle());
        Err(as_unsent(broken("no response to a ping on an idle connection")))
    }

    /// Makes sure that a connection works, and has the current login.
    pub(crate) fn make_ready(&self, connection: &mut Connection) -> Result<(), RequestFailure> {
        self.check_idle(connection)?;
        if connection.attached == Some(self.logins.generation()) {
            return Ok(());
        }
        self.attach_current(connection)
    }

    /// Attaches under the client's login. If that is by token or key and has ended, logs in again.
    fn attach_current(&self, connection: &mut Connection) -> Result<(), RequestFailure> {
        let (generation, login) = self.logins.current();
        let attached = self.attach(connection, generation, login.as_deref());
        if let Err(RequestFailure::Final(Error::Hsm { status: CKR_USER_NOT_LOGGED_IN, .. })) =
            attached
            && let Some(user) = login.and_then(|login| login.workload_user)
        {
            self.repeat_login(connection, generation, user)?;
            let (generation, login) = self.logins.current();
            return self.attach(connection, generation, login.as_deref());
        }
        attached
    }

    fn attach(
        &self,
        connection: &mut Connection,
        generation: LoginGeneration,
        login: Option<&Login>,
    ) -> Result<(), RequestFailure> {
        if connection.attached.is_none() {
            connection.may_lack_objects = !self.objects.is_empty();
        }
        let ticket = login.map(Login::ticket).unwrap_or_default();
        if let Some(done) = connection.implicit_attach.take().filter(|done| *done.ticket == ticket)
        {
            connection.set_attached(generation, login.is_some());
            if let Some(topology) = done.topology.filter(|it| self.is_new_topology(it.version)) {
                self.learn_topology(connection, topology.version, Some(&topology));
            }
            return Ok(());
        }
        let attach = login::attach(&self.client_id, &connection.binding, login);
        let reply = self.ask(connection, 0, Operation::Attach(attach))?;
        check_retry(&reply)?;
        if reply.status == CKR_USER_NOT_LOGGED_IN
            && login.is_some_and(|it| it.workload_user.is_none())
        {
            tracing::warn!("the login is no longer valid at the HSM: log in again");
            self.logins.end(generation);
            self.objects.clear();
        }
        check_status(&reply)?;
        connection.set_attached(generation, login.is_some());
        self.report_round_trip(&connection.target);
        self.follow_topology(connection, reply.topology)
    }

    /// One attempt at an application request.
    fn attempt(
        &self,
        connection: &mut Connection,
        request: &mut Request,
    ) -> Result<Reply, RequestFailure> {
        match &request.operation {
            Some(Operation::DestroyObject(destroy))
                if self.objects.defer_destruction(destroy.handle, &connection.target.objects) =>
            {
                connection.skip(request);
                return Ok(Reply::default());
            }
            // It may forbid the destruction, or make a token object.
            Some(Operation::SetAttributes(set)) => {
                self.objects.set_destroyable(&[set.handle], false)
            }
            // Other requests fail if their object is missing, and are repeated. A search would just leave it out.
            Some(Operation::FindObjects(_)) if connection.may_lack_objects => {
                connection.may_lack_objects = false;
                connection.target.objects.invalidate();
            }
            _ => {}
        }
        let needs_objects = request.operation.as_ref().is_some_and(needs_objects);
        if needs_objects && self.objects.is_behind(&connection.target.objects) {
            self.sync_objects(connection)?;
        }
        let mut reply = self.exchange_logged_in(connection, request)?;
        if INVALID_HANDLE_CODES.contains(&reply.status) && needs_objects {
            // The HSM may have been restarted behind connections that were idle.
            connection.target.objects.invalidate();
            if self.objects.is_behind(&connection.target.objects) {
                self.sync_objects(connection)?;
                reply = self.exchange_logged_in(connection, request)?;
            }
        }
        check_retry(&reply)?;
        self.keep_objects(connection, request, &mut reply);
        // We have the answer. If the connection fails now, it is not used again.
        let _ = self.follow_topology(connection, reply.topology);
        Ok(reply)
    }

    /// Exchanges a request, and again if its login had to be renewed or repeated.
    fn exchange_logged_in(
        &self,
        connection: &mut Connection,
        request: &mut Request,
    ) -> Result<Reply, RequestFailure> {
        let reply = self.exchange(connection, request)?;
        if self.follow_renewal(connection, &reply)?
            || (reply.status == CKR_USER_NOT_LOGGED_IN
                && connection.with_ticket
                && self.check_login(connection)?)
        {
            return self.exchange(connection, request);
        }
        Ok(reply)
    }

    fn exchange(
        &self,
        connection: &mut Connection,
        request: &mut Request,
    ) -> Result<Reply, RequestFailure> {
        let indices = self.stamp(connection, request);
        let is_login =
            matches!(request.operation, Some(Operation::Login(_) | Operation::WorkloadLogin(_)));
        if is_login {
            request.attach_as = self.client_id.to_vec();
        }
        let wait = &mut BlockingWait::new(self, connection.answers);
        let reply = if connection.short.has(request) {
            Arc::clone(&connection.target).batches.exchange(connection, request, wait)?
        } else {
            connection.exchange(request, wait)?
        };
        if is_login {
            connection.note_login(&reply);
        }
        connection.target.objects.confirm_destructions(&request.destroyed);
        connection.short.learn(request, &reply);
        self.watermarks.answered(indices, &reply);
        Ok(reply)
    }

    /// Fills in the fields that may differ from one attempt to the next.
    pub(crate) fn stamp(&self, connection: &Connection, request: &mut Request) -> RequestIndices {
        request.api_level = connection.api_level;
        request.lowest_unanswered = self.sequences.lowest_unanswered();
        // Before Attach, the HSM does not know whose objects they are.
        request.destroyed = match connection.attached {
            Some(_) => connection.target.objects.deferred_destructions(),
            None => Vec::new(),
        };
        let indices =
            request.operation.as_ref().map(|o| self.watermarks.ask(o)).unwrap_or_default();
        (request.seen_index, request.needs_index) = (indices.seen, indices.needs);
        indices
    }

    /// Logs out if this thread has a connection under the login, and does not wait for long.
    pub(crate) fn log_out_on_own_connection(&self, generation: LoginGeneration) {
        let Ok(mut lease) = self.pool.own() else { return };
        if lease.attached != Some(generation) {
            return;
        }
        let sequence = self.sequences.begin(true);
        let mut request = Request {
            api_level: lease.api_level,
            sequence: sequence.number(),
            lowest_unanswered: self.sequences.lowest_unanswered(),
            operation: Some(Operation::Logout(Logout {})),
            ..Request::default()
        };
        let _ = lease.exchange(&mut request, &mut Deadline(Instant::now() + EXIT_LOGOUT_TIMEOUT));
    }

    /// Sends an internal request, before or after the application's.
    pub(super) fn ask(
        &self,
        connection: &mut Connection,
        session: u64,
        operation: Operation,
    ) -> Result<Reply, RequestFailure> {
        let sequence = if operation.is_change() { 0 } else { self.sequences.begin(false).number() };
        let mut request =
            Request { sequence, session, operation: Some(operation), ..Request::default() };
        let reply = self.exchange(connection, &mut request).map_err(as_unsent);
        connection.is_unusable |= reply.is_err();
        reply
    }

    /// CKR_USER_NOT_LOGGED_IN may also mean that the login lacks a right. Attaching again shows whether the login has
    /// ended. Returns whether the connection has a new login by token or key.
    fn check_login(&self, connection: &mut Connection) -> Result<bool, RequestFailure> {
        let (_, Some(login)) = self.logins.current() else { return Ok(false) };
        let before = connection.attached;
        let attached = self.attach_current(connection);
        if login.workload_user.is_none() {
            // The login's state records the result.
            return Ok(false);
        }
        attached.map(|()| connection.attached != before)
    }

    /// Asks for the topology if an HSM knows a newer one.
    pub(crate) fn follow_topology(
        &self,
        connection: &mut Connection,
        version: u64,
    ) -> Result<(), RequestFailure> {
        if !self.is_new_topology(version) {
            return Ok(());
        }
        let Some(_one_at_a_time) = try_lock(&self.topology_lock) else { return Ok(()) };
        let reply = self.ask(connection, 0, Operation::Topology(Topology {}))?;
        let topology = match &reply.outcome {
            Some(Outcome::Topology(topology)) => Some(topology),
            _ => None,
        };
        self.learn_topology(connection, version, topology);
        Ok(())
    }

    fn is_new_topology(&self, version: u64) -> bool {
        version > self.topology.load(Ordering::Relaxed)
    }

    /// `topology` is `None` if the HSM has refused to give it. That version is not asked for again.
    fn learn_topology(
        &self,
        connection: &Connection,
        version: u64,
        topology: Option<&TopologyReply>,
    ) {
        let mut balancer = self.balancer();
        if balancer.is_abandoned(connection.target.key) {
            return;
        }
        self.topology.fetch_max(version, Ordering::Relaxed);
        let Some(topology) = topology else { return };
        let learned = balancer.learn(topology);
        self.targets.retain(|key| balancer.load(key).is_some());
        drop(balancer);
        if !learned.added.is_empty() || !learned.removed.is_empty() {
            let (added, removed) = (learned.added.join(", "), learned.removed.join(", "));
            tracing::info!(%added, %removed, "the cluster's list of HSMs changed");
        }
    }

    /// Sends an HSM the session objects that it lacks.
    pub(crate) fn sync_objects(&self, connection: &mut Connection) -> Result<(), RequestFailure> {
        let PendingUpdates { gone, mut restore, sent } =
            self.objects.pending_updates(&connection.target.objects);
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
                check_retry(&self.ask(connection, session, operation)?)?;
            }
        }
        for objects in restore {
            let reply = self.ask(connection, 0, Operation::RestoreObjects(objects))?;
            check_retry(&reply)?;
            if reply.status != 0 {
                // The request itself shows what that means.
                tracing::warn!(why = %reply.message, "the HSM refused to restore this client's session objects");
            }
        }
        self.objects.delivered(&connection.target.objects, &sent);
        Ok(())
    }

    pub(crate) fn keep_objects(
        &self,
        connection: &Connection,
        request: &Request,
        reply: &mut Reply,
    ) {
        let hsm = &connection.target.objects;
        self.objects.keep(std::mem::take(&mut reply.session_objects), hsm);
        self.objects.set_destroyable(&reply.destroyable, true);
        match &request.operation {
            Some(Operation::CloseSession(_)) => self.objects.closed(request.session, Some(hsm)),
            Some(Operation::DestroyObject(destroy)) if reply.status == 0 => {
                self.objects.destroyed(destroy.handle, hsm);
            }
            _ => {}
        }
    }

    /// Housekeeping after a thread has chosen its HSM: probes a dead HSM, and keeps a ping connection to its own.
    pub(crate) fn maintain(&self, key: HsmKey) {
        self.pool.drop_closed_spares();
        let now = self.now();
        let (probe, alone) = {
            let mut balancer = self.balancer();
            (balancer.due_probe(now, random()), balancer.keys().nth(1).is_none())
        };
        if let Some(probe) = probe {
            // An application request is waiting, so the ping connection has to wait for the next choice.
            return self.probe(probe);
        }
        if alone {
            return;
        }
        let (load, is_balanced) = {
            let balancer = self.balancer();
            (balancer.load(key), balancer.shared_entry_point(key).is_some())
        };
        let Some(load) = load else { return };
        let target = self.targets.find(key, load);
        self.report_round_trip(&target);
        let Some(mut slot) = target.try_ping() else { return };
        let rested = slot.as_ref().map(|connection| connection.last_used.elapsed());
        // Through a shared entry point it takes several connections to find the HSM. That can wait for a stall.
        if rested.map_or(!is_balanced, |rested| rested > PING_IDLE_MAX) {
            self.ping(&target, &mut slot, None);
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
        _ if reply.pending_request != 0 => {
            Err(Error::Pending { id: reply.pending_request, message: reply.message })
        }
        status => Err(Error::Hsm { status, message: reply.message }),
    }
}

/// A request's failures, collected for its final error.
#[derive(Default)]
struct AttemptErrors {
    refused: Option<(u64, String)>,
    untrusted: Option<Error>,
    outdated: Option<Error>,
    related_cluster: Option<String>,
    lost: BTreeMap<HsmKey, String>,
}

impl AttemptErrors {
    /// Returns the failure, and whether the HSM may have received the request.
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
            RequestFailure::Lost { kind, sent, reason } => {
                tracing::debug!(%reason, "connection to the HSM failed");
                self.lost.insert(key, reason);
                Ok((kind, sent))
            }
            RequestFailure::Refused { kind, status, message } => {
                self.refused = Some((status, message));
                // A redirected request has not run.
                Ok((kind, kind == AttemptError::Again))
            }
            RequestFailure::Untrusted(error) => {
                self.untrusted.get_or_insert(error);
                Ok((AttemptError::Untrusted, false))
            }
            RequestFailure::RelatedCluster(reason) => {
                tracing::debug!(%reason, "the HSM is in another cluster");
                self.lost.remove(&key);
                self.related_cluster = Some(reason);
                Ok((AttemptError::NotConnected, false))
            }
            RequestFailure::Outdated(error) => {
                self.outdated = Some(error);
                Ok((AttemptError::Elsewhere, false))
            }
        }
    }

    fn error(self, reason: GiveUpReason) -> Error {
        let lost: Vec<String> = self.lost.into_values().collect();
        let unreachable = match self.related_cluster {
            Some(reason) if lost.is_empty() => Error::Trust(reason),
            Some(reason) => Error::Connection(format!("{}; {reason}", lost.join("; "))),
            None => Error::Connection(lost.join("; ")),
        };
        let refused = |(status, message)| Error::Hsm { status, message };
        // An HSM that refuses many connections also closes some.
        let is_full = matches!(self.refused, Some((CKR_DEVICE_MEMORY, _)));
        match if is_full && reason == GiveUpReason::Unreachable {
            GiveUpReason::Refused
        } else {
            reason
        } {
            GiveUpReason::Refused => {
                self.refused.map(refused).or(self.outdated).unwrap_or(unreachable)
            }
            GiveUpReason::Untrusted => self.untrusted.unwrap_or(unreachable),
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
