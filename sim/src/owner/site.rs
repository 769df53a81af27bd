//! The servers and the owner's directories. A supervisor is a few fields here; its HSM is the shipped one.
//!
//! No lock is held while virtual time passes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use strongroom_cluster::Node;
use strongroom_description::{ClusterDescription, GatewayInfo, ServerLocation};
use strongroom_planner::MemberTarget;
use strongroom_vault::{Departure, Member, Replicator as _, State};
use strongroom_wire::cure::DeploymentMode;
use strongroom_wire::ownership::AccessList;

use crate::client::Client;
use crate::hsm::Hsm;
use crate::lockstep::{block_on, pass};
use crate::network::{FIRST_CLIENT, MachineId};
use crate::world::World;

pub(super) const CLUSTER_ID: &str = "cluster-simulated";
/// The machine of the owner's laptops, and of whoever knows the gateways' password.
const LAPTOP: MachineId = FIRST_CLIENT - 1;

/// A recovery kit. Its successor has the next number, which also stands for its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Kit(pub u8);

impl Kit {
    /// The kit that a cluster obeys.
    pub(super) fn of(state: &State) -> Option<Self> {
        state.trust_anchor()?.first().copied().map(Self)
    }

    pub(super) fn successor(self) -> Self {
        Self(self.0 + 1)
    }

    /// Stands for its customerCA, its backup key, and a certificate that it has signed.
    pub(super) fn bytes(self) -> Vec<u8> {
        vec![self.0]
    }

    pub(super) fn gateway_password(self, generation: u64) -> String {
        format!("gateway-{}-{generation}", self.0)
    }
}

/// One machine that runs `strongroom server`. In a region, it is the place of the HSM whose id is its name.
#[derive(Clone, Default)]
pub(super) struct Server {
    pub is_off: bool,
    /// Whether its HSM is opening its disk.
    is_starting: bool,
    /// Whether a region's `upgrade` has its marker.
    pub is_restarting: bool,
    /// How often it was erased.
    pub erasures: u32,
    pub claim: Option<Claim>,
}

/// What a claimed server keeps.
#[derive(Clone)]
pub(super) struct Claim {
    pub machine: MachineId,
    pub kit: Kit,
    pub founds: bool,
    pub is_witness: bool,
    pub is_started: bool,
    /// Its HSM, from the first attempt to admit it on.
    pub hsm: Option<Arc<Hsm>>,
    pub has_joined: bool,
    pub is_zeroised: bool,
    pub gateways: Vec<GatewayInfo>,
}

impl Claim {
    pub(super) fn hsm_id(&self) -> String {
        hsm_id(self.machine)
    }

    /// Its HSM's node, if that runs.
    pub(super) fn node(&self) -> Option<Arc<Node>> {
        Some(self.hsm.as_ref()?.running()?.node)
    }
}

pub(super) fn hsm_id(machine: MachineId) -> String {
    format!("hsm-{machine}")
}

/// One copy of the owner's directory.
#[derive(Clone, Default)]
pub(super) struct OwnerDirectory {
    pub description: Option<ClusterDescription>,
    pub client_config: Option<(Vec<MemberTarget>, u64)>,
}

/// All that the commands of one run share.
#[derive(Default)]
pub(super) struct SiteState {
    pub servers: BTreeMap<String, Server>,
    /// `None` for servers.
    pub region: Option<DeploymentMode>,
    pub directories: [OwnerDirectory; 2],
    /// The newest kit that is in its file.
    pub saved_kit: Option<Kit>,
    /// Whether a command has said that a forced removal has brought no new key.
    pub has_reported_kept_key: bool,
    /// The server that has last refused to be erased, because it has keys.
    pub refused_erasure: Option<String>,
    /// The log level that the program on the servers knows.
    pub installed_level: u32,
    /// What `kit rotate` has printed last.
    pub listed_access: Option<AccessList>,
    /// The ids of all HSMs that have got the cluster's secrets.
    pub has_had_keys: BTreeSet<String>,
    pub last_machine: MachineId,
    last_client: u32,
}

/// A handle to the site. Clones share it.
#[derive(Clone)]
pub(super) struct Site {
    pub world: Arc<World>,
    state: Arc<Mutex<SiteState>>,
}

pub(super) fn location(name: &str) -> ServerLocation {
    ServerLocation { name: name.to_owned(), port_offset: 0, via: None }
}

impl Site {
    pub(super) fn new(world: &Arc<World>, installed_level: u32) -> Self {
        let state = SiteState { installed_level, ..SiteState::default() };
        Self { world: Arc::clone(world), state: Arc::new(Mutex::new(state)) }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, SiteState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A server, after it has followed its HSM to a new kit. Any name leads to one.
    pub(super) fn server(&self, name: &str) -> Server {
        let mut state = self.lock();
        let server = state.servers.entry(name.to_owned()).or_default();
        if let Some(claim) = &mut server.claim
            && let Some(kit) = claim.node().and_then(|node| Kit::of(&node.state().read()))
        {
            claim.kit = claim.kit.max(kit);
        }
        server.clone()
    }

    /// The name and the claim of the server with this HSM.
    pub(super) fn find(&self, hsm_id: &str) -> Option<(String, Claim)> {
        let state = self.lock();
        let mut claims =
            state.servers.iter().filter_map(|(name, it)| Some((name, it.claim.as_ref()?)));
        claims.find(|it| it.1.hsm_id() == hsm_id).map(|(name, it)| (name.clone(), it.clone()))
    }

    /// The number of a machine that has not been used.
    pub(super) fn new_machine(&self) -> MachineId {
        let mut state = self.lock();
        state.last_machine += 1;
        state.last_machine
    }

    /// Changes a server's claim, if it has one.
    pub(super) fn edit(&self, name: &str, change: impl FnOnce(&mut Claim)) {
        self.lock().servers.get_mut(name).and_then(|it| it.claim.as_mut()).map(change);
    }

    /// Reads the state of the running HSM that has applied most.
    pub(super) fn read<T>(&self, read: impl FnOnce(&State) -> T) -> Option<T> {
        let nodes = self.world.hsms().into_iter().filter_map(|hsm| Some(hsm.running()?.node));
        let newest = nodes.max_by_key(|node| node.state().read().applied())?;
        Some(read(&newest.state().read()))
    }

    /// The members' names, and their HSMs' ids.
    pub(super) fn members(&self) -> BTreeMap<String, String> {
        let members = |state: &State| {
            let name = |it: &Member| if it.name.is_empty() { &it.hsm_id } else { &it.name }.clone();
            state.members().map(|it| (name(it), it.hsm_id.clone())).collect()
        };
        self.read(members).unwrap_or_default()
    }

    /// A program with a new id, which knows all members.
    pub(super) fn client(&self) -> Client {
        let mut client = Client::new(Arc::clone(&self.world), LAPTOP, &self.world.servers());
        let mut state = self.lock();
        state.last_client += 1;
        client.id[1..5].copy_from_slice(&state.last_client.to_be_bytes());
        client
    }

    /// Waits for a start to end. The simulation can't interrupt one.
    pub(super) fn await_start(&self, name: &str) {
        while self.server(name).is_starting {
            pass(Duration::from_millis(1));
        }
    }

    pub(super) fn switch_off(&self, name: &str) {
        self.await_start(name);
        self.world.trace.note(format_args!("{name} is switched off"));
        self.lock().servers.entry(name.to_owned()).or_default().is_off = true;
        self.server(name).claim.and_then(|it| it.hsm).inspect(|hsm| hsm.crash(&self.world));
    }

    pub(super) fn switch_on(&self, name: &str) {
        self.world.trace.note(format_args!("{name} is switched on"));
        self.lock().servers.entry(name.to_owned()).or_default().is_off = false;
        self.start(name);
    }

    /// Starts the server's HSM, if that has a cluster and does not run.
    pub(super) fn start(&self, name: &str) {
        self.await_start(name);
        let server = self.server(name);
        let claim = server.claim.filter(|it| !server.is_off && it.has_joined && !it.is_zeroised);
        if let Some(hsm) =
            claim.and_then(|it| it.hsm).filter(|it| it.running().is_none() && it.ended().is_none())
        {
            let world = Arc::clone(&self.world);
            let set_starting =
                |value| self.lock().servers.entry(name.to_owned()).or_default().is_starting = value;
            set_starting(true);
            block_on(async move { hsm.start(&world).await });
            set_starting(false);
        }
    }

    /// A command erases a server. That must never be a member that the cluster counts on.
    pub(super) fn erase(&self, name: &str) {
        let hsm = self.server(name).claim.filter(|it| it.has_joined).and_then(|it| it.hsm);
        let is_needed = |state: &State| {
            hsm.as_ref().map(|it| it.node_id()).is_some_and(|node| {
                state.member(node).is_some() && state.departure(node) != Some(Departure::Released)
            })
        };
        if self.read(is_needed) == Some(true) {
            self.world.history.problem("a command erases a member");
        }
        self.wipe(name);
    }

    /// A server loses its disk.
    pub(super) fn wipe(&self, name: &str) {
        self.await_start(name);
        self.world.trace.note(format_args!("{name} is erased"));
        let claim = {
            let mut state = self.lock();
            let server = state.servers.entry(name.to_owned()).or_default();
            server.erasures += 1;
            server.claim.take()
        };
        if let Some(hsm) = claim.and_then(|it| it.hsm) {
            hsm.crash(&self.world);
            self.world.remove(hsm.machine);
        }
    }
}
