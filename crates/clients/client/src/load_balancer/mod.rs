//! The client's view of the HSMs. It decides where a request goes, when an HSM is dead, and when to try it again.
//!
//! In: the configured servers, topologies, the results of requests and pings. Out: decisions. It has no socket, clock,
//! thread or randomness of its own: the caller passes in the time and a random number. So the same code runs in
//! programs and in the simulation.
//!
//! - [`LoadBalancer`]: the HSMs. One for each client, behind a lock that no request takes while all is well.
//! - `routes`: which address leads to which HSM, also through a TCP load balancer.
//! - `allowance`: longer timeouts on starved machines.
//! - `lineage`: the move from a cluster to its successor, and back.
//! - [`HsmLoad`]: the state of one HSM that threads read without that lock.
//! - [`StallDetector`]: for one request that waits: when to ping, when to leave.
//! - [`RetryState`]: for one request that met trouble: where to go next, when to give up.
//!
//! An HSM is *alive*, *suspect* (a connection broke, or it sent a request elsewhere; others are preferred for new
//! connections) or *dead* (nothing is sent to it). One thread probes a suspect or dead HSM, with growing pauses; any
//! answer makes it alive.

mod allowance;
mod budget;
mod lineage;
mod load;
mod retry;
mod routes;
#[cfg(test)]
mod routes_tests;
mod stall;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use strongroom_wire::{limits::TOPOLOGY_HSMS_MAX, message::TopologyReply};

pub(crate) use self::lineage::LineageOrder;
use self::{allowance::DelayAllowance, budget::RetryBudget, lineage::LineageState};
pub use self::{
    load::{HsmLoad, Liveness},
    retry::{AttemptError, GiveUpReason, RetryDecision, RetryState},
    routes::HsmGreeting,
    stall::{OVERDUE, PONG, StallAction, StallDetector},
};
use crate::config::ServerAddress;

/// The time since a fixed origin.
pub type Timestamp = Duration;

/// Pause before a suspect or dead HSM is tried for the first time; each later one is twice as long.
const PROBE_PAUSE_MIN: Duration = Duration::from_millis(100);
/// No pause between two tries is longer.
const PROBE_PAUSE_MAX: Duration = Duration::from_secs(5);
/// While one thread tries an HSM, no other does.
const PROBE_TAKEN: Duration = Duration::from_secs(1);
/// A thread checks for a better HSM after one to two times this long.
pub const CHOSEN_FOR: Duration = Duration::from_secs(3);
/// The first check comes sooner: a program that lives this long is worth a ping connection.
pub const CHOSEN_FIRST_FOR: Duration = Duration::from_millis(250);
/// An HSM whose round trip is longer than another's by this much is used only if it has to be.
const FARTHER: Duration = Duration::from_millis(50);
/// Addresses remembered for one HSM: as configured, and as the cluster says.
const ADDRESSES_MAX: usize = 4;

/// One HSM's number within a load balancer; never given to another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct HsmKey(u32);

/// An event to log, once for each death and each return.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HealthEvent {
    /// An HSM counts as dead from now on.
    Died(String),
    /// A dead HSM answers again.
    Returned(String),
}

/// The changes that a topology brought.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopologyChanges {
    /// HSMs that were not known.
    pub added: Vec<String>,
    /// HSMs that have left the cluster.
    pub removed: Vec<String>,
}

/// The HSMs of one cluster, as one client knows them.
#[derive(Debug)]
pub struct LoadBalancer {
    hsms: BTreeMap<HsmKey, HsmEntry>,
    next_key: u32,
    /// The configured addresses.
    configured: Vec<ServerAddress>,
    /// The client's zone; empty if not configured.
    zone: String,
    /// All configured addresses are IPv6, so IPv4 may not work.
    over_v6: bool,
    /// The version of the newest known topology, 0 for none.
    topology: u64,
    budget: RetryBudget,
    allowance: DelayAllowance,
    lineage: LineageState,
}

#[derive(Debug, Default)]
struct HsmEntry {
    /// The first is tried next. Empty for the local HSM.
    addresses: Vec<ServerAddress>,
    /// Known once it has greeted, or from a topology.
    hsm_id: Option<String>,
    zone: String,
    /// The addresses at which it has answered, each with what it resolved to.
    reached: Vec<(ServerAddress, SocketAddr)>,
    /// Its sockets in the newest topology.
    listed_at: Vec<SocketAddr>,
    /// This is no HSM but a way to some: see [`routes`].
    entry_point: bool,
    /// The quickest round trip; zero until it is measured.
    round_trip: Duration,
    /// Named by the newest topology.
    listed: bool,
    health: HsmHealth,
    /// When it last answered a ping.
    heard: Timestamp,
    /// When a ping was sent that has no answer yet.
    pinged: Option<Timestamp>,
    /// How many of `load`'s answers the budget has credited.
    counted: u32,
    load: Arc<HsmLoad>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum HsmHealth {
    #[default]
    Alive,
    Suspect(ProbeSchedule),
    Dead(ProbeSchedule),
}

/// When to try again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ProbeSchedule {
    at: Timestamp,
    /// The pause before jitter.
    pause: Duration,
}

/// An HSM's rank; the lowest wins.
type HsmRank = (u8, (bool, bool), u32, u64);

impl LoadBalancer {
    /// The configured HSMs of a cluster, for a client in `zone` (empty for none).
    #[must_use]
    pub fn new(servers: &[ServerAddress], zone: &str) -> Self {
        let is_v6 = |server: &ServerAddress| server.hostname.parse::<Ipv6Addr>().is_ok();
        let mut balancer = Self {
            over_v6: !servers.is_empty() && servers.iter().all(is_v6),
            hsms: BTreeMap::new(),
            next_key: 0,
            configured: Vec::new(),
            zone: zone.to_owned(),
            topology: 0,
            budget: RetryBudget::new(),
            allowance: DelayAllowance::default(),
            lineage: LineageState::default(),
        };
        for server in servers {
            if !balancer.configured.contains(server) {
                balancer.configured.push(server.clone());
            }
        }
        balancer.update_entry_points();
        balancer
    }

    /// The local HSM alone.
    #[must_use]
    pub fn local() -> Self {
        let mut balancer = Self::new(&[], "");
        balancer.insert(HsmEntry::default());
        balancer
    }

    fn insert(&mut self, hsm: HsmEntry) -> HsmKey {
        let key = HsmKey(self.next_key);
        self.next_key += 1;
        self.hsms.insert(key, hsm);
        key
    }

    /// The known HSMs, in no particular order.
    pub fn keys(&self) -> impl Iterator<Item = HsmKey> {
        self.hsms.keys().copied()
    }

    /// Its load, while it is known.
    #[must_use]
    pub fn load(&self, key: HsmKey) -> Option<Arc<HsmLoad>> {
        self.hsms.get(&key).map(|hsm| Arc::clone(&hsm.load))
    }

    /// The version of the newest known topology, 0 for none. Fetch the topology if a reply names a newer one.
    #[must_use]
    pub fn topology(&self) -> u64 {
        self.topology
    }

    /// Adopts a topology, unless it is older than the known one.
    pub fn learn(&mut self, topology: &TopologyReply) -> TopologyChanges {
        let mut learned = TopologyChanges::default();
        if topology.version < self.topology {
            return learned;
        }
        self.topology = topology.version;
        if topology.hsms.is_empty() || topology.hsms.len() > TOPOLOGY_HSMS_MAX {
            return learned;
        }
        for hsm in self.hsms.values_mut() {
            hsm.listed = false;
        }
        for told in &topology.hsms {
            let (Ok(address), Ok(port @ 1..)) =
                (told.address.parse::<IpAddr>(), u16::try_from(told.port))
            else {
                continue;
            };
            let v6 = told.address_v6.parse().ok().map(IpAddr::V6);
            let sockets = [address].into_iter().chain(v6).map(|ip| (ip, port).into()).collect();
            let address = v6.filter(|_| self.over_v6).unwrap_or(address);
            let server = ServerAddress::new(address.to_string(), port);
            let by_id = |hsm: &HsmEntry| hsm.hsm_id.as_ref() == Some(&told.hsm_id);
            let by_address = |hsm: &HsmEntry| {
                hsm.hsm_id.is_none() && !hsm.entry_point && hsm.addresses.contains(&server)
            };
            let known = self.find(by_id).or_else(|| self.find(by_address));
            let key = known.unwrap_or_else(|| {
                learned.added.push(format!("{} ({server})", told.hsm_id));
                self.insert(HsmEntry::default())
            });
            let Some(hsm) = self.hsms.get_mut(&key) else { continue };
            hsm.hsm_id = Some(told.hsm_id.clone());
            hsm.zone.clone_from(&told.zone);
            hsm.listed = true;
            hsm.list_at(sockets, &self.configured);
            if hsm.load.standing() == Liveness::Gone && !matches!(hsm.health, HsmHealth::Dead(_)) {
                hsm.load.set_standing(Liveness::Good);
            }
            if !hsm.addresses.contains(&server) {
                // A configured address that works stays first.
                hsm.addresses.truncate(ADDRESSES_MAX - 1);
                hsm.addresses.push(server);
            }
        }
        self.let_go(&mut learned);
        self.update_entry_points();
        learned
    }

    /// Forgets HSMs that have left the cluster. Configured ones stay as a last resort.
    fn let_go(&mut self, learned: &mut TopologyChanges) {
        let kept = self.hsms.iter().filter(|(_, hsm)| hsm.listed || self.is_configured(hsm));
        let kept: Vec<HsmKey> = kept.map(|(key, _)| *key).collect();
        self.hsms.retain(|key, hsm| {
            // A configured HSM that has not identified itself may be any of those listed.
            let known_as_gone = !hsm.listed && hsm.hsm_id.is_some();
            if known_as_gone && hsm.load.standing() != Liveness::Gone {
                hsm.load.set_standing(Liveness::Gone);
                learned.removed.push(hsm.name());
            }
            kept.contains(key)
        });
    }

    pub(crate) fn named(&self, hsm_id: &str) -> Option<HsmKey> {
        self.find(|hsm| hsm.hsm_id.as_deref() == Some(hsm_id))
    }

    fn find(&self, fits: impl Fn(&HsmEntry) -> bool) -> Option<HsmKey> {
        self.hsms.iter().find(|(_, hsm)| fits(hsm)).map(|(key, _)| *key)
    }

    /// Chooses an HSM outside `avoid`: own zone first, then a near one, then fewest requests under way. A request that
    /// is on `current` stays there unless another HSM is clearly better. `None` if `avoid` has them all.
    pub fn choose(
        &self,
        now: Timestamp,
        random: u64,
        current: Option<HsmKey>,
        avoid: &[HsmKey],
    ) -> Option<HsmKey> {
        // Behind a shared entry point, a new connection is as good as the present one.
        let stays = |key: &HsmKey| {
            let hsm = self.hsms.get(key).filter(|_| self.is_alive(*key) && !avoid.contains(key));
            hsm.is_some_and(|hsm| hsm.listed && self.is_balanced(hsm))
        };
        if let Some(current) = current.filter(stays) {
            return Some(current);
        }
        let is_candidate =
            |key: &HsmKey| !avoid.contains(key) && self.shared_entry_point(*key).is_none();
        let candidates = self.hsms.iter().filter(|(key, _)| is_candidate(key));
        let (best, best_rank) = candidates
            .map(|(key, hsm)| (*key, self.rank(*key, hsm, now, random)))
            .min_by_key(|(_, rank)| *rank)?;
        let Some(current) = current.filter(|key| *key != best && is_candidate(key)) else {
            return Some(best);
        };
        let Some(hsm) = self.hsms.get(&current) else { return Some(best) };
        let rank = self.rank(current, hsm, now, random);
        // The other HSM must have less load even with this request added.
        let clearly_better =
            (best_rank.0, best_rank.1) < (rank.0, rank.1) || best_rank.2 + 1 < rank.2;
        Some(if clearly_better { best } else { current })
    }

    fn rank(&self, key: HsmKey, hsm: &HsmEntry, now: Timestamp, random: u64) -> HsmRank {
        let health = match hsm.health {
            HsmHealth::Alive => 0,
            HsmHealth::Suspect(_) => 1,
            HsmHealth::Dead(probe) if probe.at <= now => 3,
            HsmHealth::Dead(_) => 4,
        };
        let tier = if hsm.entry_point {
            (health + 1).min(4)
        } else if self.is_out_of_reach(key) {
            health + 7
        } else if self.may_be_member(hsm) {
            health
        } else {
            health + 2
        };
        let elsewhere = !self.zone.is_empty() && hsm.zone != self.zone;
        // One that is not measured yet counts as near, so that it is tried.
        let is_nearer =
            |other: &HsmEntry| other.listed && other.round_trip + FARTHER < hsm.round_trip;
        let farther = self.hsms.values().any(is_nearer);
        (tier, (elsewhere, farther), hsm.load.under_way(), mix(random, key))
    }

    /// An HSM that the topology does not list is a last resort, unless the listed addresses may be out of reach.
    fn may_be_member(&self, hsm: &HsmEntry) -> bool {
        hsm.listed || self.topology == 0 || (hsm.hsm_id.is_none() && self.has_entry_points())
    }

    /// Hands one caller a suspect or dead HSM whose probe is due; others get it only after a pause. The caller
    /// connects, then calls [`LoadBalancer::answered`] or [`LoadBalancer::failed`].
    pub fn due_probe(&mut self, now: Timestamp, random: u64) -> Option<HsmKey> {
        let (&key, _) = self.hsms.iter().find(|(key, hsm)| {
            matches!(hsm.health, HsmHealth::Suspect(probe) | HsmHealth::Dead(probe) if probe.at <= now)
                && self.may_be_member(hsm)
                && !self.is_out_of_reach(**key)
                && self.shared_entry_point(**key).is_none()
        })?;
        let hsm = self.hsms.get_mut(&key)?;
        if let HsmHealth::Suspect(probe) | HsmHealth::Dead(probe) = &mut hsm.health {
            probe.at = now + jittered(PROBE_TAKEN, random);
        }
        Some(key)
    }

    /// An HSM has answered, on whatever connection.
    pub fn answered(&mut self, key: HsmKey, now: Timestamp) -> Option<HealthEvent> {
        let hsm = self.hsms.get_mut(&key)?;
        self.allowance.record_answer(key);
        hsm.heard = hsm.heard.max(now);
        hsm.pinged = None;
        let was = std::mem::replace(&mut hsm.health, HsmHealth::Alive);
        let removed = self.topology > 0 && !hsm.listed && hsm.hsm_id.is_some();
        hsm.load.set_standing(if removed { Liveness::Gone } else { Liveness::Good });
        matches!(was, HsmHealth::Dead(_)).then(|| HealthEvent::Returned(hsm.name()))
    }

    /// Records an HSM's failure; see [`AttemptError`].
    pub fn failed(
        &mut self,
        key: HsmKey,
        now: Timestamp,
        random: u64,
        error: AttemptError,
    ) -> Option<HealthEvent> {
        if matches!(error, AttemptError::NotConnected | AttemptError::Untrusted) {
            // The HSM's next address may be out of reach. Then probes of its entry point have to find it again.
            for entry_point in self.entry_points_of(key).into_iter().filter(|other| *other != key) {
                self.failed(entry_point, now, random, AttemptError::Broken);
            }
        }
        self.update_allowance(key, now, error);
        let hsm = self.hsms.get_mut(&key)?;
        match error {
            AttemptError::Again => None,
            AttemptError::Broken | AttemptError::Elsewhere => {
                if hsm.health == HsmHealth::Alive {
                    // After a broken connection, probe again at once.
                    let wait = error == AttemptError::Elsewhere;
                    let pause = if wait { PROBE_PAUSE_MIN } else { Duration::ZERO };
                    hsm.health = HsmHealth::Suspect(ProbeSchedule { at: now + pause, pause });
                    hsm.load.set_standing(Liveness::Doubtful);
                }
                None
            }
            AttemptError::NotConnected | AttemptError::Untrusted | AttemptError::Silent => {
                hsm.pinged = None;
                if error != AttemptError::Silent && hsm.addresses.len() > 1 {
                    hsm.addresses.rotate_left(1);
                }
                let last = match hsm.health {
                    HsmHealth::Dead(probe) => Some(probe.pause),
                    HsmHealth::Alive | HsmHealth::Suspect(_) => None,
                };
                let pause = last.map_or(PROBE_PAUSE_MIN, |last| (last * 2).min(PROBE_PAUSE_MAX));
                hsm.health =
                    HsmHealth::Dead(ProbeSchedule { at: now + jittered(pause, random), pause });
                hsm.load.set_standing(Liveness::Gone);
                last.is_none().then(|| HealthEvent::Died(hsm.name()))
            }
        }
    }

    fn update_allowance(&mut self, key: HsmKey, now: Timestamp, error: AttemptError) {
        // An entry that is not listed may be another address of the same HSM.
        let is_listed = self.hsms.get(&key).is_some_and(|hsm| hsm.listed);
        if !is_listed || !matches!(error, AttemptError::Silent | AttemptError::NotConnected) {
            return;
        }
        // Each waiting thread reports the same silence. A failed probe is no news while some HSM serves.
        let is_news = !self.is_dead(key);
        let are_all_dead = self.hsms.iter().all(|(key, hsm)| !hsm.listed || self.is_dead(*key));
        if (is_news || are_all_dead) && self.allowance.record_failure(key, now) {
            return;
        }
        if is_news && error == AttemptError::Silent {
            self.allowance.record_silence(key, now);
        }
    }

    /// What timeouts add to each round trip, after several HSMs have failed at once.
    #[must_use]
    pub fn delay_allowance(&self, now: Timestamp) -> Duration {
        self.allowance.at(now)
    }

    /// The ping that a [`StallDetector`] asked for was not sent.
    pub(crate) fn ping_postponed(&mut self, key: HsmKey) {
        self.hsms.entry(key).and_modify(|hsm| hsm.pinged = None);
    }

    /// Whether there is somewhere else to go than `key`.
    #[must_use]
    pub fn has_alternative(&self, key: HsmKey, now: Timestamp) -> bool {
        self.hsms.iter().any(|(other, hsm)| {
            *other != key
                && match hsm.health {
                    HsmHealth::Alive | HsmHealth::Suspect(_) => true,
                    HsmHealth::Dead(probe) => probe.at <= now,
                }
        })
    }

    /// Pays for one retry, if the budget allows.
    fn pay_for_retry(&mut self) -> bool {
        for hsm in self.hsms.values_mut() {
            let answers = hsm.load.answers();
            self.budget.earn(answers.wrapping_sub(std::mem::replace(&mut hsm.counted, answers)));
        }
        self.budget.pay()
    }

    fn is_dead_for_now(&self, key: HsmKey, now: Timestamp) -> bool {
        let health = self.hsms.get(&key).map(|hsm| hsm.health);
        matches!(health, Some(HsmHealth::Dead(probe)) if probe.at > now)
    }

    fn is_alive(&self, key: HsmKey) -> bool {
        self.hsms.get(&key).is_some_and(|hsm| hsm.health == HsmHealth::Alive)
    }

    fn is_dead(&self, key: HsmKey) -> bool {
        self.hsms.get(&key).is_none_or(|hsm| matches!(hsm.health, HsmHealth::Dead(_)))
    }
}

impl HsmEntry {
    fn name(&self) -> String {
        match (&self.hsm_id, self.addresses.first()) {
            (Some(id), Some(server)) => format!("{id} ({server})"),
            (Some(id), None) => id.clone(),
            (None, Some(server)) => server.to_string(),
            (None, None) => "the local HSM".to_owned(),
        }
    }
}

/// From half of `pause` to all of it: clients that lost the same HSM must not come back in step.
fn jittered(pause: Duration, random: u64) -> Duration {
    pause.mul_f64(0.5 + 0.5 * ((random >> 32) as f64 / f64::from(u32::MAX)))
}

/// Another order of HSMs for each random number.
fn mix(random: u64, key: HsmKey) -> u64 {
    (random ^ u64::from(key.0)).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29)
}
