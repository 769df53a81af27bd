//! The simulated world: its parts, and how they reach one another.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use strongroom_engine::Channel;
use strongroom_vault::{MajorityContact, Replicator};
use strongroom_wire::message::{Reply, Request};
use tokio::sync::{mpsc, oneshot};

use crate::history::History;
use crate::hsm::{EPOCH_MS, Hsm};
use crate::lockstep;
use crate::mutant::{Mutant, without_its_guard};
use crate::network::{DeliveryError, MachineId, Network, NetworkConditions};
use crate::random::SeededRng;
use crate::slow_machines::MachineSpeed;
use crate::trace::Trace;

/// All parts of one run.
pub struct World {
    /// The run's trace.
    pub trace: Trace,
    /// The clients' history.
    pub history: History,
    /// The network.
    pub network: Network,
    /// How slow the machines are, from their first start on.
    pub speed: MachineSpeed,
    root_rng: SeededRng,
    mutant: Mutex<Option<Mutant>>,
    hsms: Mutex<BTreeMap<MachineId, Arc<Hsm>>>,
    /// Former members, which may still run.
    gone: Mutex<BTreeMap<MachineId, Arc<Hsm>>>,
    recovered: AtomicBool,
    notes: AtomicBool,
    lost_entries: AtomicBool,
    clock_jumps: AtomicBool,
}

/// A reply, and the state of the HSM that gave it.
pub struct HsmResponse {
    /// The reply.
    pub reply: Reply,
    /// Whether the HSM knew that it was cut off.
    pub cut_off: bool,
    /// Whether it was cut off, or knew that it had not caught up since.
    pub stale: bool,
    /// When its process started, in milliseconds of the run.
    pub started_ms: u64,
    /// The last entry that it had applied before the request, and after it.
    pub applied: Range<u64>,
}

type QueuedRequest = (Request, oneshot::Sender<HsmResponse>);

/// A client's connection to one HSM.
pub struct ClientConnection {
    client: MachineId,
    hsm: MachineId,
    /// The number of the HSM's process.
    life: u64,
    requests: mpsc::UnboundedSender<QueuedRequest>,
    /// The TLS channel binding.
    pub binding: [u8; 32],
    /// The ticket that the client attached with.
    pub attached_with: Option<Vec<u8>>,
    /// Whether its HSM was cut off or catching up then.
    pub attached_while_stale: bool,
}

impl World {
    /// An empty world.
    #[must_use]
    pub fn new(seed: u64, speed: MachineSpeed, echo: bool) -> Arc<Self> {
        let (trace, root_rng) = (Trace::new(echo), SeededRng::new(seed));
        Arc::new(Self {
            history: History::new(trace.clone()),
            network: Network::new(trace.clone(), root_rng.fork(1), NetworkConditions::FAIR),
            speed,
            trace,
            root_rng,
            mutant: Mutex::default(),
            hsms: Mutex::default(),
            gone: Mutex::default(),
            recovered: AtomicBool::new(false),
            notes: AtomicBool::new(false),
            clock_jumps: AtomicBool::new(false),
            lost_entries: AtomicBool::new(false),
        })
    }

    /// Randomness for one part of the world.
    #[must_use]
    pub fn rng(&self, part: u64) -> SeededRng {
        self.root_rng.fork(part)
    }

    /// The true time, in milliseconds since 1970.
    #[must_use]
    pub fn true_time_ms(&self) -> u64 {
        EPOCH_MS + self.trace.now_ms()
    }

    /// The active mutant, if any.
    #[must_use]
    pub fn mutant(&self) -> Option<Mutant> {
        *self.mutant.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Breaks something on purpose, from now on.
    pub fn plant(&self, mutant: Mutant) {
        *self.mutant.lock().unwrap_or_else(PoisonError::into_inner) = Some(mutant);
        mutant.plant(self);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<MachineId, Arc<Hsm>>> {
        self.hsms.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds an HSM.
    pub fn add(&self, hsm: Arc<Hsm>) {
        self.lock().insert(hsm.machine, hsm);
    }

    /// Takes an HSM away.
    pub fn remove(&self, machine: MachineId) -> Option<Arc<Hsm>> {
        self.lock().remove(&machine)
    }

    /// Ends an HSM's membership. Its machine stays, and its process may run on.
    pub fn expel(&self, machine: MachineId) {
        if let Some(hsm) = self.remove(machine) {
            self.gone.lock().unwrap_or_else(PoisonError::into_inner).insert(machine, hsm);
        }
    }

    /// The expelled HSMs.
    #[must_use]
    pub fn gone(&self) -> Vec<Arc<Hsm>> {
        self.gone.lock().unwrap_or_else(PoisonError::into_inner).values().cloned().collect()
    }

    /// From now on members may be fenced.
    pub fn recover(&self) {
        self.recovered.store(true, Ordering::Relaxed);
    }

    /// Whether the cluster was recovered from a lost majority.
    #[must_use]
    pub fn was_recovered(&self) -> bool {
        self.recovered.load(Ordering::Relaxed)
    }

    /// Sets whether HSMs have notes outside their disks.
    pub fn keep_notes(&self, notes: bool) {
        self.notes.store(notes, Ordering::Relaxed);
    }

    /// Whether HSMs have notes outside their disks.
    #[must_use]
    pub fn keeps_notes(&self) -> bool {
        self.notes.load(Ordering::Relaxed)
    }

    /// From now on the cluster lacks committed entries, as a person has accepted.
    pub fn lose_entries(&self) {
        self.lost_entries.store(true, Ordering::Relaxed);
    }

    /// Whether the cluster lacks committed entries.
    #[must_use]
    pub fn has_lost_entries(&self) -> bool {
        self.lost_entries.load(Ordering::Relaxed)
    }

    /// From now on applied time may be far from the truth, and go back.
    pub fn allow_clock_jumps(&self) {
        self.clock_jumps.store(true, Ordering::Relaxed);
    }

    /// Whether that is so.
    #[must_use]
    pub fn has_clock_jumps(&self) -> bool {
        self.clock_jumps.load(Ordering::Relaxed)
    }

    /// All members, by machine; a witness is among them.
    #[must_use]
    pub fn hsms(&self) -> Vec<Arc<Hsm>> {
        self.lock().values().cloned().collect()
    }

    /// The members that clients may speak to.
    #[must_use]
    pub fn servers(&self) -> Vec<MachineId> {
        let servers = self.hsms().into_iter().filter(|hsm| !hsm.witness);
        servers.map(|hsm| hsm.machine).collect()
    }

    /// The machine of a current or former member.
    #[must_use]
    pub fn hsm(&self, machine: MachineId) -> Option<Arc<Hsm>> {
        let member = self.lock().get(&machine).cloned();
        member.or_else(|| {
            self.gone.lock().unwrap_or_else(PoisonError::into_inner).get(&machine).cloned()
        })
    }

    /// Whether an HSM answers a ping, which its engine has no part in.
    pub async fn ping(&self, from: MachineId, to: MachineId) -> bool {
        let there = self.network.stream(from, 0, to).await.is_ok();
        there && self.network.stream(to, self.network.life(to), from).await.is_ok()
    }

    /// Connects a client to an HSM; `None` if nobody listens.
    pub async fn connect(&self, from: MachineId, to: MachineId) -> Option<ClientConnection> {
        self.network.stream(from, 0, to).await.ok()?;
        let running = self.hsm(to)?.running().filter(|running| running.node.may_serve())?;
        let mut binding = [0; 32];
        binding[..8].copy_from_slice(&self.trace.now_ms().to_be_bytes());
        binding[8] = from;
        binding[9] = to;
        let channel = Channel { binding, local: false, peer: format!("c{from}"), anchor: None };
        let (requests, mut letters) = mpsc::unbounded_channel::<QueuedRequest>();
        let (engine, node, mutant) = (running.engine?, running.node, self.mutant());
        let started_ms = running.started_ms;
        tokio::spawn(async move {
            let serve = move || {
                let mut connection = engine.connect(channel);
                loop {
                    let letter;
                    (letter, letters) = lockstep::block_on(async move {
                        let letter = letters.recv().await;
                        (letter, letters)
                    });
                    let Some((request, answer)) = letter else { break };
                    let is_cut_off = || node.contact() != MajorityContact::Connected;
                    let was_stale = node.stale_for().is_some();
                    let (before, applied_before) = (is_cut_off(), node.state().durable().0);
                    let reply = without_its_guard(mutant, || connection.handle(request));
                    let cut_off = before || is_cut_off();
                    let stale = was_stale || cut_off;
                    let applied = applied_before..node.state().read().applied().0;
                    // A client that is gone needs no answer.
                    let _ = answer.send(HsmResponse { reply, cut_off, stale, started_ms, applied });
                }
            };
            lockstep::run("connection", serve).await;
        });
        self.network.stream(to, running.life, from).await.ok()?;
        let life = running.life;
        Some(ClientConnection {
            client: from,
            hsm: to,
            life,
            requests,
            binding,
            attached_with: None,
            attached_while_stale: false,
        })
    }
}

impl ClientConnection {
    /// Whether the HSM's end is still open.
    #[must_use]
    pub fn is_open(&self) -> bool {
        !self.requests.is_closed()
    }

    /// Sends a request, which yields an answer or a lost connection.
    #[must_use]
    pub fn send(
        &self,
        world: &Arc<World>,
        request: Request,
    ) -> oneshot::Receiver<Result<HsmResponse, DeliveryError>> {
        let (give, given) = oneshot::channel();
        let (client, hsm, life) = (self.client, self.hsm, self.life);
        let (network, requests) = (world.network.clone(), self.requests.clone());
        tokio::spawn(async move {
            let exchange = async {
                network.stream(client, 0, hsm).await?;
                let (answer, answered) = oneshot::channel();
                if !network.lives(hsm, life) || requests.send((request, answer)).is_err() {
                    return Err(DeliveryError::Refused);
                }
                let answer = answered.await.map_err(|_| DeliveryError::Refused)?;
                network.stream(hsm, life, client).await?;
                Ok(answer)
            };
            let _ = give.send(exchange.await);
        });
        given
    }
}
