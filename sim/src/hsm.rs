//! One simulated HSM: a machine with a disk and a clock, and the shipped node and engine on it.

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicI64, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use strongroom_cluster::removal::RemovalFlag;
use strongroom_cluster::{
    Clock, DeviceKeyHash, DiskLatency, Error, ExitReason, Node, NodeObserver, NodeOptions,
    NodeStatus, Peer, SecretRotator, StorageExecutor, Transport, take_rotation,
};
use strongroom_crypto::SecretBytes;
use strongroom_engine::{
    Engine, EpochSecrets, HsmIdentity, LocalCounters, LocalFailures, PasswordCost, UseLog,
};
use strongroom_store::{ClusterSecrets, EpochKey, KeyRing, RootSecrets};
use strongroom_vault::{Command, LEVEL, MajorityContact, Member, NodeId, Replicator, State};
use strongroom_wire::peer::{PeerReply, PeerRequest};
use strongroom_wire::position::DiskPosition;
use tokio::time::sleep;

use crate::disk::PhysicalDisk;
use crate::faulty_replicator::FaultyReplicator;
use crate::mutant::Mutant;
use crate::network::{self, Host, MachineId, SimulatedTransport};
use crate::world::World;
use crate::{cluster, lockstep};

/// The time when a run begins, in milliseconds since 1970.
pub const EPOCH_MS: u64 = 1_700_000_000_000;
/// Raft entries that a log keeps: few, so that short runs send snapshots.
const LOG_ENTRIES_KEPT: u64 = 40;

/// A machine's clock: virtual time, and how far it is from that.
pub struct MachineClock {
    offset_ms: AtomicI64,
    /// Milliseconds that it gains in a thousand seconds.
    drift: AtomicI64,
}

impl MachineClock {
    /// The clock's time when this much of the run has passed.
    #[must_use]
    pub fn at(&self, now_ms: u64) -> u64 {
        let now = i64::try_from(EPOCH_MS + now_ms).unwrap_or(i64::MAX);
        let ran = i64::try_from(now_ms).unwrap_or(0);
        let gained = ran * self.drift.load(Ordering::Relaxed) / 1_000_000;
        u64::try_from(now + gained + self.offset_ms.load(Ordering::Relaxed)).unwrap_or(0)
    }

    /// Sets the clock wrong.
    pub fn set(&self, offset_ms: i64, drift: i64) {
        self.offset_ms.store(offset_ms, Ordering::Relaxed);
        self.drift.store(drift, Ordering::Relaxed);
    }
}

/// A process of an HSM.
#[derive(Clone)]
pub struct HsmProcess {
    /// The node.
    pub node: Arc<Node>,
    /// The engine over it; a witness has none.
    pub engine: Option<Arc<Engine>>,
    /// The member whose removal it works on.
    pub removing: Arc<RemovalFlag>,
    /// The number of this process on its machine.
    pub life: u64,
    /// When it started, in milliseconds of the run.
    pub started_ms: u64,
}

/// A machine that is an HSM.
pub struct Hsm {
    /// Its number.
    pub machine: MachineId,
    /// The machine whose identity it has: its own, unless it runs on a copy.
    identity: MachineId,
    /// Whether it only votes.
    pub witness: bool,
    /// Its disk.
    pub drive: PhysicalDisk,
    /// Its clock.
    pub clock: MachineClock,
    /// Its own and the cluster's secrets. They are kept outside the store and survive its processes.
    pub secrets: Arc<RootSecrets>,
    inner: Mutex<HsmState>,
    starts: AtomicU64,
    software: AtomicU32,
}

#[derive(Default)]
struct HsmState {
    node: NodeId,
    running: Option<HsmProcess>,
    ended: Option<ExitReason>,
    failures: Vec<LocalFailures>,
    /// Its disk's position when its last process ended.
    noted: Option<DiskPosition>,
    welcomed_by: Vec<(NodeId, Peer)>,
    /// Its server's name, if it is on one.
    name: String,
}

impl Hsm {
    /// A machine with an empty disk.
    #[must_use]
    pub fn new(
        machine: MachineId,
        witness: bool,
        drive: PhysicalDisk,
        secrets: RootSecrets,
    ) -> Arc<Self> {
        Arc::new(Self::with(machine, witness, drive, Arc::new(secrets)))
    }

    /// Another machine with this one's identity, and `drive` as a copy of its disk.
    #[must_use]
    pub fn copied(&self, machine: MachineId, drive: PhysicalDisk) -> Arc<Self> {
        let copy = Self {
            identity: self.identity,
            ..Self::with(machine, self.witness, drive, Arc::clone(&self.secrets))
        };
        copy.becomes(self.node_id(), Vec::new());
        Arc::new(copy)
    }

    fn with(
        machine: MachineId,
        witness: bool,
        drive: PhysicalDisk,
        secrets: Arc<RootSecrets>,
    ) -> Self {
        Self {
            machine,
            identity: machine,
            witness,
            drive,
            clock: MachineClock { offset_ms: AtomicI64::new(0), drift: AtomicI64::new(0) },
            secrets,
            inner: Mutex::default(),
            starts: AtomicU64::new(0),
            software: AtomicU32::new(LEVEL),
        }
    }

    fn lock(&self) -> MutexGuard<'_, HsmState> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A stand-in for its device key's SubjectPublicKeyInfo.
    fn device_key(&self) -> Vec<u8> {
        format!("device key {}", self.identity).into_bytes()
    }

    fn device_key_hash(&self) -> DeviceKeyHash {
        self.member().fingerprint()
    }

    /// Its record in the vault.
    #[must_use]
    pub fn member(&self) -> Member {
        Member {
            node: NodeId(0),
            hsm_id: self.hsm_id(),
            witness: self.witness,
            address: format!("10.0.0.{}", self.machine),
            address_v6: None,
            port_offset: 0,
            zone: String::new(),
            device_key: self.device_key(),
            sealing_key: self.secrets.sealing_key.public_key().to_vec(),
            level: self.software(),
            name: self.lock().name.clone(),
        }
    }

    /// Its entry in Raft's membership.
    #[must_use]
    pub fn peer(&self) -> Peer {
        Peer {
            hsm_id: self.hsm_id(),
            address: network::address(self.machine),
            device_key: self.device_key_hash(),
            witness: self.witness,
            zone: String::new(),
        }
    }

    /// `hsm-…`.
    #[must_use]
    pub fn hsm_id(&self) -> String {
        format!("hsm-{}", self.identity)
    }

    /// Its number in the cluster.
    #[must_use]
    pub fn node_id(&self) -> NodeId {
        self.lock().node
    }

    /// From its next start on it is this node, which these members have let in.
    pub fn becomes(&self, node: NodeId, welcomed_by: Vec<(NodeId, Peer)>) {
        let mut inner = self.lock();
        (inner.node, inner.welcomed_by) = (node, welcomed_by);
    }

    /// Puts it on a server with this name.
    pub fn set_name(&self, name: &str) {
        name.clone_into(&mut self.lock().name);
    }

    /// A person accepts that its disk may be older than the note says.
    pub fn accept_loss(&self) {
        if let Some(noted) = &mut self.lock().noted {
            noted.loss_accepted = true;
        }
    }

    /// The newest level of the log that its software knows.
    #[must_use]
    pub fn software(&self) -> u32 {
        self.software.load(Ordering::Relaxed)
    }

    /// From its next start on it has software that knows the log up to this level.
    pub fn install(&self, level: u32) {
        self.software.store(level, Ordering::Relaxed);
    }

    /// Its process, if one runs.
    #[must_use]
    pub fn running(&self) -> Option<HsmProcess> {
        self.lock().running.clone()
    }

    /// Its node's view, if a process runs.
    #[must_use]
    pub fn status(&self) -> Option<NodeStatus> {
        self.running().map(|running| running.node.status())
    }

    /// Why it may not go on as the member that it was.
    #[must_use]
    pub fn ended(&self) -> Option<ExitReason> {
        self.lock().ended
    }

    /// Starts its process, in the runtime.
    ///
    /// # Panics
    /// If a member's disk does not open, which would be a bug.
    pub async fn start(self: &Arc<Self>, world: &Arc<World>) {
        let starts = self.starts.fetch_add(1, Ordering::Relaxed);
        let life = world.network.prepare(self.machine);
        self.lock().ended = None;
        let clock: Clock = {
            let (hsm, trace) = (Arc::clone(self), world.trace.clone());
            let (world, highest_ms) = (Arc::downgrade(world), AtomicU64::new(0));
            Arc::new(move || {
                let now_ms = hsm.clock.at(trace.now_ms());
                match world.upgrade().and_then(|world| world.mutant()) {
                    Some(Mutant::HighestTime) => {
                        highest_ms.fetch_max(now_ms, Ordering::Relaxed).max(now_ms)
                    }
                    _ => now_ms,
                }
            })
        };
        let mut opened = self.open(world, life, starts, &clock).await;
        if let Err(Error::Outdated { level, .. }) = &opened {
            // The operator installs the software that the error asks for.
            self.install(*level);
            opened = self.open(world, life, starts, &clock).await;
        }
        let node = match opened {
            Ok(node) => node,
            // Its log may have entries sealed with secrets that were made without it.
            Err(error) if world.gone().iter().any(|gone| gone.machine == self.machine) => {
                world.trace.note(format_args!("{} does not open: {error}", self.machine));
                return;
            }
            Err(error) => panic!("the node of {} does not open: {error}", self.machine),
        };
        let engine = (!self.witness).then(|| self.engine(world, &node, clock));
        let started_ms = world.trace.now_ms();
        let running = HsmProcess {
            removing: Arc::default(),
            node: Arc::clone(&node),
            engine: engine.clone(),
            life,
            started_ms,
        };
        self.lock().running = Some(running);
        world.network.listen(self.machine, Arc::new(NodeHost(Arc::clone(&node))));
        world.trace.note(format_args!("{} starts", self.machine));
        let Some(engine) = engine else { return };
        let (hsm, world) = (Arc::clone(self), Arc::clone(world));
        tokio::spawn(async move {
            while world.network.lives(hsm.machine, life) {
                let housekeeper = Housekeeper {
                    hsm: Arc::clone(&hsm),
                    engine: Arc::clone(&engine),
                    node: Arc::clone(&node),
                    mutant: world.mutant(),
                };
                lockstep::run("housekeeping", move || housekeeper.keep()).await;
                sleep(Duration::from_secs(1)).await;
            }
        });
    }

    /// Opens its node from its disk.
    async fn open(
        self: &Arc<Self>,
        world: &Arc<World>,
        life: u64,
        starts: u64,
        clock: &Clock,
    ) -> Result<Arc<Node>, Error> {
        let (disk, state) = match self.drive.open() {
            Ok(opened) => opened,
            Err(error) => panic!("the disk of {} does not open: {error}", self.machine),
        };
        let port = SimulatedTransport::new(
            world.network.clone(),
            self.machine,
            life,
            self.device_key_hash(),
        );
        let drive = self.drive.clone();
        let latency: DiskLatency = Arc::new(move |batch| drive.begin(batch));
        let remembered = self.lock().noted.filter(|_| world.keeps_notes());
        let welcomed_by = self.lock().welcomed_by.clone();
        let broken = |mutant| world.mutant() == Some(mutant);
        let options = NodeOptions {
            node: self.node_id(),
            remembered: remembered.filter(|_| !broken(Mutant::NoNotes)),
            address: if broken(Mutant::NoAddress) { String::new() } else { self.peer().address },
            welcomed_by: if broken(Mutant::OldMembers) { Vec::new() } else { welcomed_by },
            clock: Arc::clone(clock),
            level: self.software(),
            seed: Some(world.rng(u64::from(self.machine) << 32 | starts).draw()),
            fatal: self.fatal(world, life),
            observer: Some(Arc::new(EventObserver {
                hsm: Arc::clone(self),
                world: Arc::clone(world),
            })),
            log_entries_kept: LOG_ENTRIES_KEPT,
            storage: StorageExecutor::Task(latency),
            ..NodeOptions::default()
        };
        let transport: Arc<dyn Transport> = Arc::new(port);
        let secrets = (!self.witness).then(|| Arc::clone(&self.secrets));
        Node::open(Box::new(disk), state, secrets, transport, options).await
    }

    fn engine(self: &Arc<Self>, world: &Arc<World>, node: &Arc<Node>, clock: Clock) -> Arc<Engine> {
        let replicator: Arc<dyn Replicator> =
            Arc::new(FaultyReplicator { node: Arc::clone(node), world: Arc::clone(world) });
        let trace = world.trace.clone();
        Engine::new(
            replicator,
            Arc::new(EngineKeys(Arc::clone(&self.secrets))),
            HsmIdentity { hsm_id: self.hsm_id(), fips_mode: false },
            Arc::new(UseRecorder(Arc::clone(node))),
            strongroom_engine::Options {
                clock,
                monotonic_clock: Arc::new(move || trace.now_ms()),
                password_cost: PasswordCost::CHEAPEST,
                local_counters: Some(Arc::new(FailedLoginStore(Arc::clone(self)))),
                ..strongroom_engine::Options::default()
            },
        )
    }

    /// A node's handler for a failed disk: the process ends at once.
    fn fatal(self: &Arc<Self>, world: &Arc<World>, life: u64) -> Box<dyn Fn(&Error) + Send + Sync> {
        let (hsm, world) = (Arc::clone(self), Arc::clone(world));
        Box::new(move |error| {
            if world.network.lives(hsm.machine, life) {
                world.trace.note(format_args!("{} fails: {error}", hsm.machine));
                if let Error::Outdated { level, .. } = error {
                    hsm.install(*level);
                }
                hsm.crash(&world);
            }
        })
    }

    /// Its process ends at once, whatever it was doing.
    pub fn crash(&self, world: &World) {
        let running = self.lock().running.take();
        world.network.end(self.machine);
        self.drive.crash();
        if let Some(running) = running {
            world.trace.note(format_args!("{} crashes", self.machine));
            let status = running.node.status();
            if status.older_than.is_none() {
                self.lock().noted = Some(status.disk);
            }
            // The network and the disk know that it is gone, so its remaining tasks have no effect.
            tokio::spawn(async move { running.node.shutdown().await });
        }
    }
}

/// An HSM's housekeeping, once a second.
struct Housekeeper {
    hsm: Arc<Hsm>,
    engine: Arc<Engine>,
    node: Arc<Node>,
    mutant: Option<Mutant>,
}

impl Housekeeper {
    fn keep(&self) {
        match self.mutant {
            Some(Mutant::TrustedClock) => drop(cluster::propose(&self.node, Command::ConfirmClock)),
            Some(Mutant::HastyLogout) if self.node.leads() => {
                let state = self.node.state().read();
                let now_ms = self.engine.now(&state).wall_ms;
                let absent = state
                    .logins()
                    .filter(|login| now_ms.saturating_sub(login.seen_ms) > 86_400_000);
                let logins = absent.map(|login| login.id).collect();
                drop(state);
                cluster::propose(&self.node, Command::CloseLogins { logins });
            }
            _ => {}
        }
        self.engine.housekeeping();
        let secrets = &self.hsm.secrets;
        if self.mutant != Some(Mutant::NoRotation) {
            let rotator = SecretRotator::new(Arc::clone(&self.node) as _, Arc::clone(secrets));
            // A failed proposal is retried next time.
            let _ = rotator.rotate_if_due();
        }
        self.say_what_it_knows();
        if self.node.has_unlogged_loss() && self.node.contact() == MajorityContact::Connected {
            let _ = self.node.log_loss();
        }
        let needed = match self.mutant {
            Some(Mutant::ForgottenMasking) => secrets.cluster().map_or(0, |c| c.epoch()),
            _ => self.engine.masked_from(),
        };
        if let Err(error) = secrets.forget_masking_before(needed) {
            panic!("secrets in memory are kept: {error}");
        }
    }

    /// Reports its log level, because its software may have changed.
    fn say_what_it_knows(&self) {
        let Member { address, address_v6, port_offset, zone, level, name, .. } = self.hsm.member();
        let node = self.hsm.node_id();
        let known = self.node.state().read().member(node).map(|member| member.level);
        if known.is_some_and(|known| known != level)
            && self.node.contact() == MajorityContact::Connected
        {
            let update =
                Command::UpdateMember { node, address, address_v6, port_offset, zone, level, name };
            let _ = cluster::propose(&self.node, update);
        }
    }
}

/// The current epoch's keys, for the engine.
struct EngineKeys(Arc<RootSecrets>);

impl EngineKeys {
    fn key(&self, epoch: u64, of: impl FnOnce(&ClusterSecrets) -> &KeyRing) -> Option<SecretBytes> {
        let cluster = self.0.cluster().ok()?;
        of(&cluster).at(epoch).map(EpochKey::bytes).map(SecretBytes::copied)
    }
}

impl EpochSecrets for EngineKeys {
    fn epoch(&self) -> u64 {
        self.0.cluster().map_or(0, |cluster| cluster.epoch())
    }

    fn masking(&self, epoch: u64) -> Option<SecretBytes> {
        self.key(epoch, |cluster| &cluster.masking)
    }

    fn ticket(&self, epoch: u64) -> Option<SecretBytes> {
        self.key(epoch, |cluster| &cluster.ticket)
    }
}

/// Key-use records go into the node's disk.
struct UseRecorder(Arc<Node>);

impl UseLog for UseRecorder {
    fn append(&self, block: strongroom_engine::UseBlock) {
        // A node that is stopping takes none: its process is ending.
        let _ = self.0.append_use_records(block);
    }
}

/// Failed logins while cut off, in a file beside the store.
struct FailedLoginStore(Arc<Hsm>);

impl LocalCounters for FailedLoginStore {
    fn load(&self) -> Result<Vec<LocalFailures>, String> {
        Ok(self.0.lock().failures.clone())
    }

    fn save(&self, failures: &[LocalFailures]) -> Result<(), String> {
        self.0.lock().failures = failures.to_vec();
        Ok(())
    }
}

struct NodeHost(Arc<Node>);

impl Host for NodeHost {
    fn handle(
        &self,
        from: DeviceKeyHash,
        request: PeerRequest,
    ) -> Pin<Box<dyn Future<Output = PeerReply> + Send>> {
        let node = Arc::clone(&self.0);
        Box::pin(async move { node.handle(&from, request).await })
    }
}

struct EventObserver {
    hsm: Arc<Hsm>,
    world: Arc<World>,
}

impl NodeObserver for EventObserver {
    fn damaged(&self, _: &str) {}

    fn secrets_rotated(
        &self,
        epoch: u64,
        generation_max: Option<u64>,
        sealed: &[u8],
    ) -> Result<(), Error> {
        take_rotation(&self.hsm.secrets, epoch, generation_max, sealed)?;
        self.world.trace.note(format_args!("{} has secrets {epoch}", self.hsm.machine));
        Ok(())
    }

    fn members_changed(&self, state: &State) {
        let count = state.members().count();
        self.world.trace.note(format_args!("{} knows {count} members", self.hsm.machine));
    }

    fn ended(&self, why: ExitReason) {
        self.world.trace.note(format_args!("{} ended: {why:?}", self.hsm.machine));
        self.hsm.lock().ended = Some(why);
        if why == ExitReason::RolledBack && !self.hsm.drive.is_old() {
            let machine = self.hsm.machine;
            self.world.history.problem(format!("{machine}'s disk is taken for an old one"));
        }
        let is_copy = self.hsm.identity != self.hsm.machine;
        if (why == ExitReason::Copy && !is_copy)
            || (matches!(why, ExitReason::Ahead { .. }) && !self.world.has_lost_entries())
        {
            self.world.history.problem(format!("{} ends without cause: {why:?}", self.hsm.machine));
        }
        if matches!(why, ExitReason::Fenced { .. }) && !self.world.was_recovered() {
            let machine = self.hsm.machine;
            self.world.history.problem(format!("{machine} is fenced by nobody"));
        }
        // The caller is a task of the node, which ends with its process.
        let (hsm, world) = (Arc::clone(&self.hsm), Arc::clone(&self.world));
        let life = world.network.life(hsm.machine);
        tokio::spawn(async move {
            if world.network.lives(hsm.machine, life) {
                hsm.crash(&world);
            }
        });
    }
}
