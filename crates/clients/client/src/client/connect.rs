//! Opens connections: for a request, for a ping, for a probe, or to one HSM behind a TCP load balancer.

use std::{collections::VecDeque, sync::atomic::Ordering, time::Duration};

use strongroom_wire::message::HelloReply;

use super::ClientState;
use crate::{
    Error,
    load_balancer::{AttemptError, HsmGreeting, HsmKey, LineageOrder, Liveness, LoadBalancer},
    lock::lock,
    transport::{
        connection::{ClientGreeting, Connection, PingResult, RequestFailure, unsent},
        endpoint::ConnectTimeout,
        pool::{AcquireResult, PooledConnection},
        socket::{IoDirection, Socket},
        target::HsmTarget,
    },
};

/// Connections for each HSM of the cluster that a search for one of them opens at most. A balancer that chooses at
/// random misses it once in 3,000 searches.
const SEARCH_ATTEMPTS_PER_HSM: usize = 8;
/// Connections to other HSMs that a search keeps open, for a balancer that chooses the HSM with the fewest.
const SEARCH_KEPT_MAX: usize = 32;
/// An HSM behind a balancer is silent after this many failed connections. One may be another HSM's fault.
const PING_FAILURES_MAX: u32 = 2;
/// A search for an HSM that no other can replace gives up after this many.
const SEARCH_FAILURES_MAX: u32 = 8;
/// A request waits for a probe. With this, the wait stays under half a second.
const PROBE_ALLOWANCE_MAX: Duration = Duration::from_millis(80);

impl ClientState {
    /// An idle connection to an HSM, or a new one. `timeout_factor` is that of the request's
    /// [`crate::load_balancer::RetryState`].
    ///
    /// # Errors
    /// Names the entry that failed: `key`, or the entry point on the way to it.
    pub(crate) fn lease(
        &self,
        key: HsmKey,
        timeout_factor: u32,
    ) -> Result<PooledConnection<'_>, (HsmKey, RequestFailure)> {
        let keys = self.balancer().interchangeable(key);
        let permit = match self.pool.take(&keys) {
            AcquireResult::Idle(lease) => return Ok(lease),
            AcquireResult::Permit(permit) => permit,
        };
        let (key, timeout) = self.route(key, timeout_factor);
        let connection = self.connect(key, timeout).map_err(|failure| (key, failure))?;
        if connection.target.key != key {
            // Else each retry through an entry point would leave one more connection behind.
            self.pool.close_own(connection.target.key);
        }
        Ok(permit.fill(connection))
    }

    /// Where a new connection for `key` goes, and its time limit.
    fn route(&self, key: HsmKey, timeout_factor: u32) -> (HsmKey, ConnectTimeout) {
        let balancer = self.balancer();
        let key = balancer.shared_entry_point(key).unwrap_or(key);
        let timeout = if balancer.is_entry_point(key) {
            // Behind a TCP load balancer, a program that starts while an HSM hangs may lose a second on that HSM.
            ConnectTimeout::EntryPoint(timeout_factor)
        } else if balancer.has_alternative(key, self.now()) {
            ConnectTimeout::Short(timeout_factor)
        } else if self.endpoint.is_cluster() && balancer.topology() == 0 && timeout_factor == 1 {
            ConnectTimeout::First
        } else {
            ConnectTimeout::Full
        };
        (key, timeout)
    }

    /// Connects to the address of `key`. The connection's target is the HSM that answered there.
    pub(crate) fn connect(
        &self,
        key: HsmKey,
        timeout: ConnectTimeout,
    ) -> Result<Connection, RequestFailure> {
        let (address, load, round_trip) = {
            let balancer = self.balancer();
            let allowance = balancer.delay_allowance(self.now());
            // A distant HSM is not worth a request's time while a near one serves.
            let round_trip = match timeout {
                ConnectTimeout::Probe => {
                    balancer.nearest_round_trip() + allowance.min(PROBE_ALLOWANCE_MAX)
                }
                _ => balancer.round_trip(key) + allowance,
            };
            (balancer.address(key), balancer.load(key), round_trip)
        };
        let load = load.ok_or_else(|| unsent("the HSM is no longer in the cluster"))?;
        let target = self.targets.find(key, load);
        let deadlines = timeout.deadlines(round_trip);
        // Later connections are for pings, or attach with a ticket. No HSM gets that before its greeting is checked.
        let attach_as = if lock(&self.info).is_none() { &self.client_id[..] } else { &[] };
        let greeting = ClientGreeting { program: &self.program, attach_as };
        let (mut connection, hello) =
            self.endpoint.connect(target, address.as_ref(), deadlines, greeting)?;
        self.check_identity(&hello).map_err(|error| match error {
            Error::Trust(_) if self.endpoint.is_cluster() => RequestFailure::Untrusted(error),
            other => RequestFailure::Final(other),
        })?;
        let (known, load, via_entry_point) = {
            let (hsm_id, zone, peer) = (&hello.hsm_id, &hello.zone, connection.peer);
            let mut balancer = self.balancer();
            self.follow_lineage(&mut balancer, &connection, &hello)?;
            let known = balancer.greeted(key, &HsmGreeting { hsm_id, zone, address, peer });
            (known, balancer.load(known), balancer.is_entry_point(key))
        };
        if let Some(load) = load.filter(|_| known != key) {
            connection.target = self.targets.find(known, load);
        }
        let target = &connection.target;
        if target.load.standing() == Liveness::Gone {
            // It may have seemed dead because it is farther away than it was.
            target.batches.forget_round_trips();
        }
        target.batches.note_round_trip(connection.hello_round_trip);
        target.batches.set_cores(hello.cores);
        self.report_round_trip(target);
        self.mark_alive(known);
        if via_entry_point {
            self.mark_alive(key);
        }
        Ok(connection)
    }

    /// Leaves the present lineage if a new connection shows another one with a higher key sequence.
    fn follow_lineage(
        &self,
        balancer: &mut LoadBalancer,
        connection: &Connection,
        hello: &HelloReply,
    ) -> Result<(), RequestFailure> {
        let Some(sequence) = connection.key_sequence else { return Ok(()) };
        match balancer.follow_lineage(hello.lineage_id, sequence) {
            LineageOrder::Same => Ok(()),
            LineageOrder::Newer => {
                tracing::warn!(hsm = %hello.hsm_id, "moving to another lineage of the cluster, which has a higher key sequence");
                self.topology.store(0, Ordering::Relaxed);
                self.pool.retain(|_| false);
                self.targets.close_all();
                Ok(())
            }
            LineageOrder::NotNewer => Err(RequestFailure::Outdated(Error::Trust(format!(
                "key sequence: {} is of another lineage than the HSMs that this program uses, and its sequence \
                 {sequence} is no higher: check where the servers' names lead, or finish `strongroom restore`",
                hello.hsm_id
            )))),
        }
    }

    /// Passes an HSM's quickest round trip on to the load balancer, which requests don't lock.
    pub(crate) fn report_round_trip(&self, target: &HsmTarget) {
        self.balancer().measured(target.key, target.batches.quickest_round_trip());
    }

    /// A connection to exactly this HSM; `None` if it does not answer at its own address.
    ///
    /// # Errors
    /// [`Error::Connection`] if it is behind entry points, and they lead only to others.
    pub(crate) fn lease_exactly(
        &self,
        key: HsmKey,
        hsm_id: &str,
    ) -> Result<Option<PooledConnection<'_>>, Error> {
        let permit = match self.pool.take(&[key]) {
            AcquireResult::Idle(lease) => return Ok(Some(lease)),
            AcquireResult::Permit(permit) => permit,
        };
        let is_indirect = || {
            let balancer = self.balancer();
            balancer.is_out_of_reach(key) || balancer.shared_entry_point(key).is_some()
        };
        let directly = || {
            let connection = self.connect(key, ConnectTimeout::Short(4)).ok();
            connection.filter(|connection| connection.target.key == key)
        };
        let found = if is_indirect() { None } else { directly() };
        if found.is_some() || !is_indirect() {
            return Ok(found.map(|connection| permit.fill(connection)));
        }
        let entry_points = self.balancer().unidentified();
        let found = self.search(key, &entry_points, SEARCH_FAILURES_MAX, || false);
        let connection = found.or_else(directly).ok_or_else(|| {
            let balancer = self.balancer();
            let addresses = entry_points.iter().filter_map(|entry| balancer.address(*entry));
            let addresses: Vec<_> = addresses.map(|address| address.to_string()).collect();
            Error::Connection(format!(
                "cannot reach {hsm_id}: repeated connections to {} did not lead to it. Check that it runs, and that \
                 the load balancer spreads one client's connections over all HSMs (round robin, not by source \
                 address); or configure each HSM's own address",
                addresses.join(", ")
            ))
        })?;
        Ok(Some(permit.fill(connection)))
    }

    /// Connects to entry points in turn until `wanted` answers, the attempts run out, or `is_needless`.
    fn search(
        &self,
        wanted: HsmKey,
        entry_points: &[HsmKey],
        failures_max: u32,
        is_needless: impl Fn() -> bool,
    ) -> Option<Connection> {
        let attempts = SEARCH_ATTEMPTS_PER_HSM * self.balancer().listed_count();
        let (mut found, mut others, mut failures) = (None, VecDeque::new(), 0);
        for entry_point in entry_points.iter().cycle().take(attempts) {
            if failures == failures_max || is_needless() {
                break;
            }
            match self.connect(*entry_point, ConnectTimeout::EntryPoint(1 + failures)) {
                Ok(connection) if connection.target.key == wanted => {
                    found = Some(connection);
                    break;
                }
                Ok(other) => others.push_back(other),
                Err(_) => failures += 1,
            }
            if others.len() > SEARCH_KEPT_MAX {
                others.drain(..1).for_each(Connection::close);
            }
        }
        others.into_iter().for_each(Connection::close);
        found
    }

    /// Tries a suspect or dead HSM, and tells the load balancer.
    pub(crate) fn probe(&self, key: HsmKey) {
        let Some(permit) = self.pool.permit() else { return };
        match self.connect(key, ConnectTimeout::Probe) {
            Ok(connection) => permit.fill(connection).put_aside(),
            Err(RequestFailure::Untrusted(_) | RequestFailure::Final(_)) => {
                self.mark_failed(key, AttemptError::Untrusted);
            }
            Err(RequestFailure::Outdated(_)) => self.mark_failed(key, AttemptError::Elsewhere),
            Err(_) => self.mark_failed(key, AttemptError::NotConnected),
        }
    }

    /// How long an HSM may take to answer a ping.
    pub(crate) fn ping_timeout(&self, target: &HsmTarget) -> Duration {
        let allowance = self.balancer().delay_allowance(self.now());
        self.config.ping_timeout + 2 * (target.batches.quickest_round_trip() + allowance)
    }

    /// Asks an HSM whether it is there, and tells the load balancer. Ends early if `other` is ready.
    pub(crate) fn ping(
        &self,
        target: &HsmTarget,
        slot: &mut Option<Connection>,
        other: Option<(&Socket, IoDirection)>,
    ) {
        let sequence = self.sequences.begin(false).number();
        if let Some(connection) = slot {
            match connection.ping(sequence, other, self.ping_timeout(target)) {
                Ok(PingResult::Answered) => return self.mark_alive(target.key),
                Ok(PingResult::OtherReady) => {
                    *slot = None;
                    return self.mark_alive(target.key);
                }
                Ok(PingResult::Silence) => {
                    *slot = None;
                    return self.mark_failed(target.key, AttemptError::Silent);
                }
                // The HSM closes idle connections, so try a new one.
                Err(_) => *slot = None,
            }
        }
        let other_is_ready = || {
            other.is_some_and(|other| {
                matches!(Socket::wait_for(&[other], Duration::ZERO), Ok(Some(_)))
            })
        };
        match self.connect_for_pings(target.key, other_is_ready) {
            Ok(Some(connection)) => *slot = Some(connection),
            // It is there, which is all that a ping asks.
            Err(RequestFailure::Outdated(_)) => self.mark_alive(target.key),
            _ if other_is_ready() => self.mark_alive(target.key),
            _ => self.mark_failed(target.key, AttemptError::Silent),
        }
    }

    /// `None` if only other HSMs answer.
    fn connect_for_pings(
        &self,
        key: HsmKey,
        is_needless: impl Fn() -> bool,
    ) -> Result<Option<Connection>, RequestFailure> {
        // The first attempt may show that the address leads to another HSM.
        for _ in 0..2 {
            let shared = self.balancer().shared_entry_point(key);
            if let Some(entry_point) = shared {
                return Ok(self.search(key, &[entry_point], PING_FAILURES_MAX, is_needless));
            }
            match self.connect(key, ConnectTimeout::Ping(self.config.ping_timeout))? {
                connection if connection.target.key == key => return Ok(Some(connection)),
                other => other.close(),
            }
        }
        Ok(None)
    }
}
