//! The virtual network: a message arrives late, in another order, twice, or never.
//!
//! Machines have numbers: HSMs from 1, clients from [`FIRST_CLIENT`]. A machine's address is `10.0.0.number`. A
//! message's fate is drawn when it is sent, so the same seed gives the same fates.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use strongroom_cluster::{CallFuture, DeviceKeyHash, Peer, Transport, TransportError};
use strongroom_vault::NodeId;
use strongroom_wire::peer::{PeerOperation, PeerReply, PeerRequest, PeerResult};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::mutant::Mutant;
use crate::random::SeededRng;
use crate::trace::Trace;

/// A machine's number.
pub type MachineId = u8;

/// Clients' machines have numbers from here on.
pub const FIRST_CLIENT: MachineId = 100;

/// A connection retransmits after this long.
const RESENT: Duration = Duration::from_millis(200);
/// A connection over a cut link breaks after this long.
const STREAM_TIMEOUT: Duration = Duration::from_secs(15);
/// How often a held message checks whether it may go on.
const HELD: Duration = Duration::from_millis(5);

/// The network's condition.
#[derive(Clone, Copy, Debug)]
pub struct NetworkConditions {
    /// Milliseconds that a message takes, at least and at most.
    pub delay_ms: (u64, u64),
    /// Lost messages per thousand.
    pub lost: u64,
    /// Messages per thousand that take ten times as long.
    pub late: u64,
    /// Messages per thousand between HSMs that arrive twice.
    pub twice: u64,
}

impl NetworkConditions {
    /// A good local network.
    pub const FAIR: Self = Self { delay_ms: (0, 2), lost: 0, late: 5, twice: 0 };
    /// A network with every kind of fault.
    pub const FOUL: Self = Self { delay_ms: (0, 12), lost: 20, late: 30, twice: 20 };
}

/// Where the machines are, clients' too. A message between two sites takes half of the round trip longer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SiteLayout {
    /// All are at one site.
    One,
    /// Every third machine is at a second site.
    OneFar {
        /// The round trip between the sites.
        round_trip_ms: u64,
    },
    /// The machines take turns among three sites.
    Three {
        /// The round trip between any two.
        round_trip_ms: u64,
    },
}

impl SiteLayout {
    fn delay_ms(self, way: Route) -> u64 {
        let (from, to) = (way.from % 3, way.to % 3);
        match self {
            Self::OneFar { round_trip_ms } if (from == 0) != (to == 0) => round_trip_ms / 2,
            Self::Three { round_trip_ms } if from != to => round_trip_ms / 2,
            _ => 0,
        }
    }
}

/// The server on a machine.
pub trait Host: Send + Sync {
    /// Answers a request of the HSM with this device key.
    fn handle(
        &self,
        from: DeviceKeyHash,
        request: PeerRequest,
    ) -> Pin<Box<dyn Future<Output = PeerReply> + Send>>;
}

/// The network. Clones share it.
#[derive(Clone)]
pub struct Network {
    trace: Trace,
    inner: Arc<Mutex<NetworkState>>,
}

struct NetworkState {
    rng: SeededRng,
    conditions: NetworkConditions,
    sites: SiteLayout,
    /// The blocked links, as (sender, receiver).
    cut: BTreeSet<(MachineId, MachineId)>,
    machines: BTreeMap<MachineId, MachineState>,
    mutant: Option<Mutant>,
}

#[derive(Default)]
struct MachineState {
    /// Rises with each start and each end of the machine's process.
    life: u64,
    host: Option<Arc<dyn Host>>,
    paused: bool,
}

/// A message's sender and receiver: a process that has ended since gets and sends nothing.
#[derive(Clone, Copy)]
struct Route {
    from: MachineId,
    from_life: u64,
    to: MachineId,
}

/// Why a message did not arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryError {
    /// The sender hears nothing.
    Silently,
    /// The machine says that nobody listens.
    Refused,
}

impl Network {
    /// A network without machines.
    #[must_use]
    pub fn new(trace: Trace, rng: SeededRng, conditions: NetworkConditions) -> Self {
        let inner = NetworkState {
            rng,
            conditions,
            sites: SiteLayout::One,
            cut: BTreeSet::new(),
            machines: BTreeMap::new(),
            mutant: None,
        };
        Self { trace, inner: Arc::new(Mutex::new(inner)) }
    }

    fn lock(&self) -> MutexGuard<'_, NetworkState> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a process on a machine and returns its life's number.
    pub fn start(&self, machine: MachineId, host: Arc<dyn Host>) -> u64 {
        let mut inner = self.lock();
        let place = inner.machines.entry(machine).or_default();
        place.life += 1;
        place.host = Some(host);
        place.life
    }

    /// A machine's next life begins, and nobody listens yet.
    pub fn prepare(&self, machine: MachineId) -> u64 {
        let mut inner = self.lock();
        let place = inner.machines.entry(machine).or_default();
        place.life += 1;
        place.life
    }

    /// The process of a life that [`Network::prepare`] gave listens from now on.
    pub fn listen(&self, machine: MachineId, host: Arc<dyn Host>) {
        self.lock().machines.entry(machine).or_default().host = Some(host);
    }

    /// The process on a machine ends.
    pub fn end(&self, machine: MachineId) {
        let mut inner = self.lock();
        let place = inner.machines.entry(machine).or_default();
        place.life += 1;
        place.host = None;
        place.paused = false;
    }

    /// Pauses or resumes a machine's process. Its messages wait meanwhile.
    pub fn pause(&self, machine: MachineId, paused: bool) {
        self.lock().machines.entry(machine).or_default().paused = paused;
    }

    /// Whether a life is still the machine's.
    #[must_use]
    pub fn lives(&self, machine: MachineId, life: u64) -> bool {
        self.lock().machines.get(&machine).is_some_and(|place| place.life == life)
    }

    /// The number of the life of a machine's process.
    #[must_use]
    pub fn life(&self, machine: MachineId) -> u64 {
        self.lock().life(machine)
    }

    /// Whether a machine's process listens.
    #[must_use]
    pub fn listens(&self, machine: MachineId) -> bool {
        self.lock().machines.get(&machine).is_some_and(|place| place.host.is_some())
    }

    /// Applies a mutant to the replies between HSMs.
    pub fn plant(&self, mutant: Mutant) {
        self.lock().mutant = Some(mutant);
    }

    /// Sets the network's condition.
    pub fn set_conditions(&self, conditions: NetworkConditions) {
        self.lock().conditions = conditions;
    }

    /// Moves the machines.
    pub fn set_sites(&self, sites: SiteLayout) {
        self.lock().sites = sites;
    }

    /// Where the machines are.
    #[must_use]
    pub fn sites(&self) -> SiteLayout {
        self.lock().sites
    }

    /// The quickest round trip between two machines.
    #[must_use]
    pub fn round_trip(&self, from: MachineId, to: MachineId) -> Duration {
        let delay_ms = self.sites().delay_ms(Route { from, from_life: 0, to });
        Duration::from_millis(2 * delay_ms) + Duration::from_micros(100)
    }

    /// Blocks one direction between two machines.
    pub fn cut(&self, from: MachineId, to: MachineId) {
        self.lock().cut.insert((from, to));
    }

    /// Cuts both ways between one side and the other.
    pub fn part(&self, one: &[MachineId], other: &[MachineId]) {
        let mut inner = self.lock();
        for &a in one {
            for &b in other {
                inner.cut.insert((a, b));
                inner.cut.insert((b, a));
            }
        }
    }

    /// Restores every link.
    pub fn heal(&self) {
        self.lock().cut.clear();
    }

    /// Draws a message's fate all at once, so that the draws don't depend on events.
    fn draw(&self, way: Route) -> (Option<Duration>, bool) {
        let mut inner = self.lock();
        let conditions = inner.conditions;
        let mut delay = inner.rng.between(conditions.delay_ms.0, conditions.delay_ms.1);
        let (lost, late) = (inner.rng.chance(conditions.lost), inner.rng.chance(conditions.late));
        let twice = inner.rng.chance(conditions.twice);
        if late {
            delay = (delay + 1) * 10;
        }
        delay += inner.sites.delay_ms(way);
        let gone = lost || inner.cut.contains(&(way.from, way.to)) || !inner.sends(way);
        ((!gone).then(|| Duration::from_millis(delay)), twice)
    }

    /// Delivers a message as TCP does: it retransmits, and waits up to [`STREAM_TIMEOUT`] for a cut link.
    ///
    /// # Errors
    /// If the connection is gone.
    pub async fn stream(
        &self,
        from: MachineId,
        from_life: u64,
        to: MachineId,
    ) -> Result<(), DeliveryError> {
        let way = Route { from, from_life, to };
        let (delay, _) = self.draw(way);
        sleep(delay.unwrap_or(RESENT)).await;
        let given_up = Instant::now() + STREAM_TIMEOUT;
        while self.lock().holds(way) || self.lock().cut.contains(&(from, to)) {
            if Instant::now() >= given_up {
                return Err(DeliveryError::Silently);
            }
            sleep(HELD).await;
        }
        let inner = self.lock();
        let listens = |place: &MachineState| place.host.is_some();
        let there = inner.machines.get(&to).is_none_or(listens);
        if inner.sends(way) && there { Ok(()) } else { Err(DeliveryError::Refused) }
    }

    async fn arrive(
        &self,
        way: Route,
        delay: Duration,
    ) -> Result<Option<Arc<dyn Host>>, DeliveryError> {
        sleep(delay).await;
        while self.lock().holds(way) {
            sleep(HELD).await;
        }
        let inner = self.lock();
        if inner.cut.contains(&(way.from, way.to)) {
            return Err(DeliveryError::Silently);
        }
        if !inner.sends(way) {
            // The connection is gone with the process.
            return Err(DeliveryError::Refused);
        }
        match inner.machines.get(&way.to) {
            Some(place) if place.host.is_some() => Ok(place.host.clone()),
            Some(_) => Err(DeliveryError::Refused),
            // A client's machine: its program takes what comes.
            None => Ok(None),
        }
    }

    /// Takes a request there and its reply back.
    async fn exchange(
        self,
        way: Route,
        key: DeviceKeyHash,
        request: PeerRequest,
        delay: Duration,
    ) -> Result<PeerReply, DeliveryError> {
        let what = describe(&request);
        let host = match self.arrive(way, delay).await {
            Ok(Some(host)) => host,
            Ok(None) => return Err(DeliveryError::Refused),
            Err(lost) => {
                self.trace.note(format_args!("{} > {} {what}: {lost:?}", way.from, way.to));
                return Err(lost);
            }
        };
        self.trace.note(format_args!("{} > {} {what}", way.from, way.to));
        let back = Route { from: way.to, from_life: self.lock().life(way.to), to: way.from };
        let mut reply = host.handle(key, request).await;
        match (self.lock().mutant, &mut reply.result) {
            (Some(Mutant::ForgetfulPeers), Some(PeerResult::Seen(seen))) => {
                (seen.boot, seen.vote, seen.acknowledged) = (0, None, None);
            }
            (Some(Mutant::OldMembers), Some(PeerResult::Seen(seen))) => seen.membership = None,
            (Some(Mutant::NoComparison), Some(PeerResult::Seen(seen))) => {
                (seen.compared, seen.leads_to) = (None, None);
            }
            (Some(Mutant::WildClock), _) => reply.clock_ms = 0,
            (Some(Mutant::NoFence), Some(PeerResult::Fenced(_))) => {
                return Err(DeliveryError::Silently);
            }
            _ => {}
        }
        let (delay, _) = self.draw(back);
        let delay = delay.ok_or(DeliveryError::Silently)?;
        sleep(delay).await;
        while self.lock().holds(back) {
            sleep(HELD).await;
        }
        let inner = self.lock();
        if !inner.sends(back) {
            return Err(DeliveryError::Refused);
        }
        if inner.cut.contains(&(back.from, back.to)) {
            Err(DeliveryError::Silently)
        } else {
            Ok(reply)
        }
    }
}

impl NetworkState {
    fn life(&self, machine: MachineId) -> u64 {
        self.machines.get(&machine).map_or(0, |place| place.life)
    }

    /// Whether the sender's process is still there.
    fn sends(&self, way: Route) -> bool {
        self.life(way.from) == way.from_life
    }

    fn holds(&self, way: Route) -> bool {
        let paused = |machine| self.machines.get(&machine).is_some_and(|place| place.paused);
        paused(way.from) || paused(way.to)
    }
}

/// A machine's address on port 2225.
#[must_use]
pub fn address(machine: MachineId) -> String {
    format!("10.0.0.{machine}:2225")
}

/// The machine at an address.
#[must_use]
pub fn machine_at(address: &str) -> Option<MachineId> {
    address.strip_prefix("10.0.0.")?.split(':').next()?.parse().ok()
}

/// An HSM process's transport to its peers.
pub struct SimulatedTransport {
    network: Network,
    machine: MachineId,
    life: u64,
    key: DeviceKeyHash,
}

impl SimulatedTransport {
    /// The transport of a process with this device key.
    #[must_use]
    pub fn new(network: Network, machine: MachineId, life: u64, key: DeviceKeyHash) -> Self {
        Self { network, machine, life, key }
    }
}

impl Transport for SimulatedTransport {
    fn call(
        &self,
        _: NodeId,
        peer: &Peer,
        request: PeerRequest,
        call_timeout: Duration,
    ) -> CallFuture {
        let Some(to) = machine_at(&peer.address) else {
            let reason = "no such address".to_owned();
            return Box::pin(async { Err(TransportError::Unreachable(reason)) });
        };
        let way = Route { from: self.machine, from_life: self.life, to };
        let (network, key) = (self.network.clone(), self.key);
        Box::pin(async move {
            let deadline = Instant::now() + call_timeout;
            let (answer, answered) = oneshot::channel();
            let (delay, twice) = network.draw(way);
            if let Some(delay) = delay {
                if twice {
                    let again = network.clone().exchange(way, key, request.clone(), delay * 3);
                    tokio::spawn(again);
                }
                // A separate task, so that the message travels on if the caller stops waiting.
                tokio::spawn(async move {
                    let _ = answer.send(network.exchange(way, key, request, delay).await);
                });
            }
            match timeout(call_timeout, answered).await {
                Ok(Ok(Ok(reply))) => Ok(reply),
                Ok(Ok(Err(DeliveryError::Refused))) => {
                    Err(TransportError::Unreachable("nobody listens".to_owned()))
                }
                Ok(Ok(Err(DeliveryError::Silently)) | Err(_)) => {
                    sleep_until(deadline).await;
                    Err(TransportError::TimedOut)
                }
                Err(_) => Err(TransportError::TimedOut),
            }
        })
    }
}

/// Describes a request, without random data or keys.
fn describe(request: &PeerRequest) -> String {
    match &request.operation {
        Some(PeerOperation::Append(append)) => format!("append {}", append.entries.len()),
        Some(PeerOperation::Vote(vote)) => {
            format!("vote {}", vote.vote.as_ref().map_or(0, |ballot| ballot.term))
        }
        Some(PeerOperation::PreVote(vote)) => format!("pre-vote {}", vote.term),
        Some(PeerOperation::Seen(_)) => "seen".to_owned(),
        Some(PeerOperation::Forward(_)) => "forward".to_owned(),
        Some(PeerOperation::ReadIndex(_)) => "read-index".to_owned(),
        Some(PeerOperation::SnapshotBegin(_)) => "snapshot-begin".to_owned(),
        Some(PeerOperation::SnapshotChunk(_)) => "snapshot-chunk".to_owned(),
        Some(PeerOperation::SnapshotEnd(_)) => "snapshot-end".to_owned(),
        Some(PeerOperation::Stand(_)) => "stand".to_owned(),
        Some(PeerOperation::Welcome(_)) => "welcome".to_owned(),
        Some(PeerOperation::Leave(_)) => "leave".to_owned(),
        Some(PeerOperation::Survey(_)) => "survey".to_owned(),
        Some(PeerOperation::Rejoin(_)) => "rejoin".to_owned(),
        None => "nothing".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Echo;
    impl Host for Echo {
        fn handle(
            &self,
            _: DeviceKeyHash,
            request: PeerRequest,
        ) -> Pin<Box<dyn Future<Output = PeerReply> + Send>> {
            Box::pin(async move { PeerReply { fence: request.fence, ..PeerReply::default() } })
        }
    }

    fn simulated<T>(work: impl Future<Output = T>) -> T {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.enable_time().start_paused(true).build().unwrap().block_on(work)
    }

    fn network(conditions: NetworkConditions) -> (Network, SimulatedTransport, Peer) {
        let network = Network::new(Trace::new(false), SeededRng::new(1), conditions);
        let life = network.start(1, Arc::new(Echo));
        network.start(2, Arc::new(Echo));
        let port = SimulatedTransport::new(network.clone(), 1, life, [1; 32]);
        let peer = Peer {
            hsm_id: "hsm-2".to_owned(),
            address: address(2),
            device_key: [2; 32],
            zone: String::new(),
            witness: false,
        };
        (network, port, peer)
    }

    fn ask(port: &SimulatedTransport, peer: &Peer) -> CallFuture {
        let request = PeerRequest { fence: 7, ..PeerRequest::default() };
        port.call(NodeId(2), peer, request, Duration::from_secs(1))
    }

    #[test]
    fn a_request_crosses_unless_the_way_is_cut_or_nobody_listens() {
        simulated(async {
            let (network, port, peer) = network(NetworkConditions::FAIR);
            assert_eq!(ask(&port, &peer).await.unwrap().fence, 7);
            for way in [(1, 2), (2, 1)] {
                network.cut(way.0, way.1);
                let began = Instant::now();
                assert_eq!(ask(&port, &peer).await, Err(TransportError::TimedOut));
                assert_eq!(began.elapsed(), Duration::from_secs(1));
                network.heal();
            }
            network.end(2);
            assert!(matches!(ask(&port, &peer).await, Err(TransportError::Unreachable(_))));
            network.start(2, Arc::new(Echo));
            assert_eq!(ask(&port, &peer).await.unwrap().fence, 7);
            network.end(1);
            assert_eq!(ask(&port, &peer).await, Err(TransportError::TimedOut), "of a dead process");
        });
    }

    #[test]
    fn what_is_sent_to_a_paused_machine_arrives_when_it_goes_on() {
        simulated(async {
            let (network, port, peer) = network(NetworkConditions::FAIR);
            network.pause(2, true);
            let call = tokio::spawn(ask(&port, &peer));
            sleep(Duration::from_millis(300)).await;
            assert!(!call.is_finished());
            network.pause(2, false);
            assert_eq!(call.await.unwrap().unwrap().fence, 7);
        });
    }

    #[test]
    fn in_foul_weather_some_messages_are_lost_and_always_the_same_ones() {
        let fates = || {
            simulated(async {
                let (_, port, peer) = network(NetworkConditions::FOUL);
                let mut fates = Vec::new();
                for _ in 0..300 {
                    fates.push(ask(&port, &peer).await.is_ok());
                }
                fates
            })
        };
        let first = fates();
        assert!(first.contains(&false) && first.contains(&true));
        assert_eq!(first, fates());
    }
}
