//! A running HSM: the state that its ports share.
//!
//! An HSM is waiting for a cluster, a member of one, or retired. That [`MembershipState`] alone decides what each port
//! may do. [`device`] and [`device_statement`] are its identity, [`invitation`] names the cluster that it waits for,
//! and [`replica`] opens its Raft node.

pub(crate) mod device;
pub(crate) mod device_statement;
pub(crate) mod invitation;
mod replica;

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock, RwLockWriteGuard};
use std::time::Instant;

use strongroom_cluster::removal::RemovalFlag;
use strongroom_cluster::{DeviceKeyHash, Node, NodeObserver, NodeOptions, Peer, SecretRotator};
use strongroom_crypto::SecretBytes;
use strongroom_engine::{Engine, HsmIdentity, Options};
use strongroom_store::{DataDirectory, DiskReserve, RootSecrets};
use strongroom_vault::Replicator;
use strongroom_wire::health::Problem;
use tokio::runtime::Handle;

use crate::data_dir::membership::{Membership, peer_of};
use crate::data_dir::zeroise::{Zeroiser, exclude_zeroisation};
use crate::hsm::device::Device;
use crate::hsm::invitation::Invitation;
use crate::net::peers::{PeerTransport, PeerVersions};
use crate::net::registry::ConnectionRegistry;
use crate::os::stop::StopHandle;
use crate::service::audit::{AuditLog, KeyUseAudit};
use crate::service::client_tls::ClientTrust;
use crate::service::engine_host::EngineHost;
use crate::service::engine_keys::EngineKeys;
use crate::service::failed_logins::FailedLoginStore;
use crate::service::ownership::OwnerCertificateHandler;
use crate::{Config, Error, RollbackMarker, lock};

/// It exists while most members contradict the state of this HSM.
const CONTRADICTED_FILE: &str = "contradicted";

/// An HSM's components at its start.
pub(crate) struct Components {
    pub(crate) folder: DataDirectory,
    pub(crate) secrets: Arc<RootSecrets>,
    /// `None` for a local HSM: it has no network.
    pub(crate) device: Option<Device>,
    pub(crate) seal: crate::DiskProtection,
    pub(crate) stop: StopHandle,
    pub(crate) started: Instant,
    pub(crate) runtime: Handle,
    pub(crate) new_observer: ObserverFactory,
}

/// Creates the receiver of a Raft node's events, each time that the HSM starts a node.
type ObserverFactory = fn(&Arc<Hsm>, Membership) -> Arc<dyn NodeObserver>;

/// One HSM.
pub(crate) struct Hsm {
    /// Set if the process could not lock its memory.
    pub(crate) unlocked_memory: OnceLock<Problem>,
    pub(crate) secrets: Arc<RootSecrets>,
    pub(crate) device: Option<Device>,
    /// `strongroom server reseal` changes it.
    pub(crate) seal: Arc<Mutex<crate::DiskProtection>>,
    pub(crate) stop: StopHandle,
    pub(crate) started: Instant,
    pub(crate) runtime: Handle,
    pub(crate) versions: Arc<PeerVersions>,
    /// The mode of a cluster that it may begin; `None`: any.
    pub(crate) fips_mode: Option<bool>,
    /// As [`Config::api_cluster_id`].
    pub(crate) api_cluster_id: String,
    new_observer: ObserverFactory,
    /// The audit log counts as full from this many bytes on.
    audit_bytes_max: u64,
    /// Locked while a position is saved, so that an older one never follows a newer.
    rollback_marker: Mutex<Option<RollbackMarker>>,
    /// The transport to the other HSMs; `None` for a local one.
    pub(crate) transport: Option<Arc<PeerTransport>>,
    /// The connections of its clients.
    pub(crate) clients: Arc<ConnectionRegistry>,
    pub(crate) shares: Arc<crate::server::shares::SharedResources>,
    path: PathBuf,
    /// The data folder's lock, until the store has it. Held while the membership state changes.
    folder: Mutex<Option<DataDirectory>>,
    membership_state: RwLock<MembershipState>,
    /// The receipt that it has given, once it leaves.
    pub(crate) left: Mutex<Option<Vec<u8>>>,
    /// The fence of the last recovery that ended its membership in this process; 0 if none did.
    pub(crate) fenced_by: AtomicU64,
}

/// Whether an HSM belongs to a cluster.
#[derive(Clone)]
pub(crate) enum MembershipState {
    /// It waits for the welcome that its invitation names.
    Waiting(Option<Arc<Invitation>>),
    /// It is a member.
    Member(Arc<Member>),
    /// It has left for good, for this reason.
    Retired(&'static str),
}

/// Excludes other starts, recoveries and rejoins.
pub(crate) struct MembershipGuard<'a> {
    _folder: MutexGuard<'a, Option<DataDirectory>>,
}

/// An HSM as a member of a cluster.
pub(crate) struct Member {
    pub(crate) membership: Membership,
    pub(crate) node: Arc<Node>,
    /// The client service; `None` on a witness.
    pub(crate) service: Option<ClientComponents>,
    /// Names further HSMs whose member list it accepts.
    pub(crate) invitation: Mutex<Option<Arc<Invitation>>>,
    pub(crate) removing: RemovalFlag,
}

/// The components that serve clients.
pub(crate) struct ClientComponents {
    pub(crate) engine: Arc<Engine>,
    /// `None` for a local HSM: a UNIX socket has no certificates.
    pub(crate) trust: Option<ClientTrust>,
    pub(crate) rotator: SecretRotator,
    pub(crate) ownership: OwnerCertificateHandler,
    pub(crate) audit: Arc<AuditLog>,
}

impl Member {
    /// Whether a device key is a member's, as far as it is known here. One that was just let in may
    /// lead before this HSM knows it: the node then hears of it from others.
    ///
    /// A removed member is admitted too, so that it can learn of its removal.
    fn admits(&self, device: &DeviceKeyHash) -> bool {
        let invitation = lock(&self.invitation).clone();
        if invitation.is_some_and(|invitation| invitation.welcomers.contains(device)) {
            return true;
        }
        let state = self.node.state().read();
        self.node.knows(device)
            || state.is_revoked(device)
            || state.member_by_key(device).is_some()
            // Nothing has come from the others yet.
            || (state.members().next().is_none()
                && self.membership.peers().any(|(_, peer)| peer.device_key == *device))
    }
}

impl Hsm {
    /// An HSM that is not a member yet.
    pub(crate) fn new(config: &Config, components: Components) -> Arc<Self> {
        let Components { folder, secrets, device, seal, stop, started, runtime, .. } = components;
        let versions = Arc::new(PeerVersions::default());
        let transport = device.as_ref().map(|device| {
            let (identity, source) = (device.identity.clone(), device.location.listen);
            PeerTransport::new(runtime.clone(), identity, Arc::clone(&versions), source)
        });
        Arc::new(Self {
            unlocked_memory: OnceLock::new(),
            secrets,
            device,
            seal: Arc::new(Mutex::new(seal)),
            stop,
            started,
            runtime,
            versions,
            fips_mode: config.fips_mode,
            new_observer: components.new_observer,
            api_cluster_id: config.api_cluster_id.clone(),
            audit_bytes_max: config.audit_bytes_max,
            rollback_marker: Mutex::new(config.rollback_marker.clone()),
            transport,
            clients: ConnectionRegistry::new(),
            shares: Arc::default(),
            path: folder.path().to_owned(),
            folder: Mutex::new(Some(folder)),
            membership_state: RwLock::new(MembershipState::Waiting(None)),
            left: Mutex::default(),
            fenced_by: AtomicU64::new(0),
        })
    }

    /// The data folder.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The disk space that it has set aside.
    pub(crate) fn reserve(&self) -> DiskReserve {
        DiskReserve::of(&self.path)
    }

    /// Saves the disk's log position in the rollback marker.
    pub(crate) fn save_position(&self, node: &Node) {
        let marker = lock(&self.rollback_marker);
        let Some(marker) = &*marker else { return };
        let status = node.status();
        let position = match status.older_than {
            None => status.disk,
            // A member has said so, and may be down at the next start.
            Some(reached)
                if marker.position().is_some_and(|it| it.progress() < reached.progress()) =>
            {
                reached
            }
            Some(_) => return,
        };
        if !node.disk_is_full()
            && !node.has_unlogged_loss()
            && let Err(e) = marker.keep(&position)
        {
            tracing::warn!("cannot write the rollback marker: {e}");
        }
    }

    /// Keeps a contradiction for the next start, which may be followed by a backup at once.
    pub(crate) fn save_comparison(&self, node: &Node) {
        let marker = self.path.join(CONTRADICTED_FILE);
        let result = match (node.comparison().is_contradicted, marker.exists()) {
            (true, false) => std::fs::write(&marker, ""),
            (false, true) => std::fs::remove_file(&marker),
            _ => Ok(()),
        };
        result.unwrap_or_else(|e| tracing::warn!("cannot update {}: {e}", marker.display()));
    }

    /// Its current membership state.
    pub(crate) fn membership_state(&self) -> MembershipState {
        self.membership_state.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Its member state; `None` if it is not a member.
    pub(crate) fn member(&self) -> Option<Arc<Member>> {
        match self.membership_state() {
            MembershipState::Member(member) => Some(member),
            MembershipState::Waiting(_) | MembershipState::Retired(_) => None,
        }
    }

    /// Whether the cluster's security group lets an address in.
    pub(crate) fn lets_in(&self, from: IpAddr) -> bool {
        self.member().is_none_or(|member| member.node.state().read().lets_in(from))
    }

    /// The same on the ports of other HSMs and of the provisioner, which are always open to this machine.
    pub(crate) fn allows_management_from(&self, from: IpAddr) -> bool {
        let is_own = |device: &Device| device.location.listen == from;
        from.is_loopback()
            || self.device.as_ref().is_some_and(is_own)
            || self.lets_in(from)
            // If all members move at once, none can commit its new address before another lets it in.
            || self.transport.as_ref().is_some_and(|peers| peers.is_alternative_address(from))
    }

    /// Whether port 2224 takes this connection. A server's disk has the key for that port, so a copy of the disk must
    /// not be able to use it from another machine.
    pub(crate) fn allows_provisioner_from(&self, from: IpAddr) -> bool {
        // A connection to a secondary address comes from the primary one. Only an own address can be bound.
        let is_own = || from.is_loopback() || std::net::UdpSocket::bind((from, 0)).is_ok();
        if self.is_supervised() { is_own() } else { self.allows_management_from(from) }
    }

    /// Whether it is a server's HSM, whose provisioner is the supervisor on its machine.
    pub(crate) fn is_supervised(&self) -> bool {
        self.device.as_ref().is_some_and(|device| !device.location.name.is_empty())
    }

    /// Opens what the owner has sealed to this HSM for the purpose `info`.
    pub(crate) fn open_sealed(&self, info: &[u8], sealed: &[u8]) -> Option<SecretBytes> {
        self.secrets.sealing_key.open(info, self.secrets.hsm_id.as_bytes(), sealed).ok()
    }

    /// Sets whose welcome to accept, replacing any earlier invitation. A member uses the welcome to learn the current
    /// members, since those that it knows may all be gone.
    ///
    /// # Errors
    /// If the HSM is a member of another cluster, or was one.
    pub(crate) fn invite(&self, invitation: Invitation) -> Result<(), String> {
        let mut state = self.write_membership_state();
        match &*state {
            MembershipState::Waiting(_) => {
                *state = MembershipState::Waiting(Some(Arc::new(invitation)));
                Ok(())
            }
            MembershipState::Member(member)
                if member.membership.cluster_id == invitation.cluster_id =>
            {
                let mut current = lock(&member.invitation);
                *current = Some(Arc::new(invitation));
                Ok(())
            }
            MembershipState::Member(member) => {
                Err(format!("this HSM is already a member of {}", member.membership.cluster_id))
            }
            MembershipState::Retired(why) => Err((*why).to_owned()),
        }
    }

    /// Starts as a member, from the stored secrets and membership. Call it only once.
    ///
    /// # Errors
    /// If the store or the replication does not open.
    pub(crate) fn start_member(
        self: &Arc<Self>,
        membership: Membership,
    ) -> Result<Arc<Member>, Error> {
        let mut folder = lock(&self.folder);
        let Some(taken) = folder.take() else {
            return self.member().ok_or_else(already_member);
        };
        let member = Arc::new(self.open_member(taken, membership, None)?);
        *self.write_membership_state() = MembershipState::Member(Arc::clone(&member));
        Ok(member)
    }

    /// Restarts as a member: saves `membership`, lets `prepare` change the closed folder, and reopens it. With a fence
    /// it becomes a cluster of its own.
    ///
    /// # Errors
    /// If the folder does not open: the HSM then takes no part.
    pub(crate) fn restart_member(
        self: &Arc<Self>,
        _guard: MembershipGuard<'_>,
        fence: Option<u64>,
        membership: Membership,
        prepare: impl FnOnce(&DataDirectory) -> Result<(), Error>,
    ) -> Result<(), Error> {
        if let Some(old) = self.member() {
            self.retire("it is restarting as a cluster member");
            old.node.stop();
        }
        // A connection keeps its engine, and with it the stopped node. Clients connect again and get the new one.
        self.clients.close_all();
        let folder = DataDirectory::open(&self.path)?;
        // Save the new identity first: the next steps make no sense for the old one.
        membership.save(&self.path)?;
        prepare(&folder)?;
        let member = Arc::new(self.open_member(folder, membership, fence)?);
        *self.write_membership_state() = MembershipState::Member(member);
        Ok(())
    }

    /// Waits for a start or restart that is in progress, and excludes the next.
    pub(crate) fn lock_membership(&self) -> MembershipGuard<'_> {
        MembershipGuard { _folder: lock(&self.folder) }
    }

    /// The same, but `None` if `member` has been retired or replaced.
    pub(crate) fn lock_if_current(&self, member: &Arc<Member>) -> Option<MembershipGuard<'_>> {
        let guard = self.lock_membership();
        self.member().is_some_and(|current| Arc::ptr_eq(&current, member)).then_some(guard)
    }

    /// Its member state after any start that is in progress. A node can report events before its HSM has set that state.
    pub(crate) fn started_member(&self) -> Option<Arc<Member>> {
        let _guard = self.lock_membership();
        self.member()
    }

    /// Runs `change` on the unused data folder of a waiting HSM.
    ///
    /// # Errors
    /// If `change` fails, or the HSM already takes part.
    pub(crate) fn while_waiting<E: From<Error>>(
        &self,
        change: impl FnOnce(DataDirectory) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut folder = lock(&self.folder);
        let taken = folder.take().ok_or_else(already_member)?;
        let changed = change(taken);
        *folder = Some(DataDirectory::open(&self.path).map_err(Error::from)?);
        changed
    }

    /// A member has said that this HSM was removed. After it has left by itself there is nothing more to
    /// destroy on disk; else its secrets go now.
    pub(crate) fn was_removed(&self) {
        if lock(&self.left).is_some() {
            self.stop.request();
        } else {
            self.zeroiser().zeroise("it was removed from its cluster");
        }
    }

    /// A handle that destroys its secrets.
    pub(crate) fn zeroiser(&self) -> Zeroiser {
        Zeroiser::new(&self.path, Arc::clone(&self.secrets))
    }

    /// Stops taking part, and refuses all further requests with this reason.
    pub(crate) fn retire(&self, why: &'static str) {
        tracing::warn!("this HSM stopped serving: {why}");
        *self.write_membership_state() = MembershipState::Retired(why);
    }

    /// Whether it admits this device key: a member's, or while it has no cluster, an invited welcomer's.
    pub(crate) fn admits(&self, device: &DeviceKeyHash) -> bool {
        match self.membership_state() {
            MembershipState::Waiting(invitation) => {
                invitation.is_some_and(|invitation| invitation.welcomers.contains(device))
            }
            MembershipState::Retired(_) => false,
            MembershipState::Member(member) => member.admits(device),
        }
    }

    fn open_member(
        self: &Arc<Self>,
        folder: DataDirectory,
        membership: Membership,
        fence: Option<u64>,
    ) -> Result<Member, Error> {
        let remembered = lock(&self.rollback_marker).as_ref().and_then(RollbackMarker::position);
        let abort = NodeOptions::default().fatal;
        let options = NodeOptions {
            fatal: Box::new(move |error| {
                let _until_the_abort = exclude_zeroisation();
                abort(error);
            }),
            node: membership.node(),
            observer: Some((self.new_observer)(self, membership.taking_part())),
            // The signers of a recovery have accepted this disk as it is.
            remembered: remembered.filter(|_| fence.is_none()),
            address: self.peer().address,
            welcomed_by: membership.peers().collect(),
            // A server's snapshot includes the rollback marker. Only the process's start meets this condition.
            was_contradicted: self.path.join(CONTRADICTED_FILE).exists(),
            awaits_introductions: self.is_supervised() && membership.took_part() && fence.is_none(),
            ..NodeOptions::default()
        };
        let node = self.open_node(folder, &membership, fence, options)?;
        self.save_position(&node);
        if !membership.took_part() {
            membership.taking_part().save(&self.path)?;
        }
        let service = if membership.witness { None } else { Some(self.service(&node)?) };
        Ok(Member {
            membership,
            node,
            service,
            invitation: Mutex::default(),
            removing: RemovalFlag::default(),
        })
    }

    /// This HSM as Raft knows it; a local one has no address.
    pub(crate) fn peer(&self) -> Peer {
        let local = || Peer { hsm_id: self.secrets.hsm_id.clone(), ..Peer::default() };
        self.device.as_ref().and_then(|device| peer_of(&device.as_member())).unwrap_or_else(local)
    }

    fn service(&self, node: &Arc<Node>) -> Result<ClientComponents, Error> {
        let replicator = Arc::clone(node) as Arc<dyn Replicator>;
        let ownership =
            OwnerCertificateHandler::new(Arc::clone(&replicator), Arc::clone(&self.secrets));
        let audit =
            AuditLog::new(Arc::clone(node), Arc::clone(&self.secrets), self.audit_bytes_max);
        let audit = Arc::new(audit?);
        let host = EngineHost {
            node: Arc::clone(node),
            ownership: ownership.clone(),
            audit: Arc::clone(&audit),
            seal: Arc::clone(&self.seal),
            is_supervised: self.is_supervised(),
        };
        let options = Options {
            host: Arc::new(host),
            local_counters: Some(Arc::new(FailedLoginStore::new(&self.path, &self.secrets)?)),
            low_priority: crate::os::priority::low_priority(),
            ..Options::default()
        };
        let engine = Engine::new(
            Arc::clone(&replicator),
            Arc::new(EngineKeys(Arc::clone(&self.secrets))),
            HsmIdentity {
                hsm_id: self.secrets.hsm_id.clone(),
                fips_mode: self.secrets.cluster()?.fips_mode,
            },
            Arc::new(KeyUseAudit::new(Arc::clone(node), self.stop.clone())),
            options,
        );
        let addresses = self.device.as_ref().map(|device| device.location.addresses());
        let trust =
            addresses.map(|addresses| ClientTrust::new(Arc::clone(&self.secrets), addresses));
        let rotator = SecretRotator::new(replicator, Arc::clone(&self.secrets));
        Ok(ClientComponents { engine, trust, rotator, ownership, audit })
    }

    fn write_membership_state(&self) -> RwLockWriteGuard<'_, MembershipState> {
        self.membership_state.write().unwrap_or_else(PoisonError::into_inner)
    }
}

fn already_member() -> Error {
    Error::Start("this HSM is already a member of a cluster".to_owned())
}
