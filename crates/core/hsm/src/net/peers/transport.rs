//! Requests to other HSMs: [`strongroom_cluster::Transport`] over port 2225.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use strongroom_cluster::{CallFuture, DeviceKeyHash, Node, Peer, Transport, TransportError};
use strongroom_vault::NodeId;
use strongroom_wire::frame;
use strongroom_wire::greeting::Lane;
use strongroom_wire::peer::PeerRequest;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::alternatives::{AlternativeAddresses, canonical};
use super::lane::{Destination, LaneAddresses, PeerCall, run};
use super::{DeviceIdentity, PeerVersions};
use crate::lock;

/// The most requests that may wait on a lane. A caller reaches it only by ignoring its answers.
const WAITING_MAX: usize = 256;

/// The kept connections to other HSMs.
pub(crate) struct PeerTransport {
    runtime: Handle,
    identity: DeviceIdentity,
    versions: Arc<PeerVersions>,
    source: IpAddr,
    alternatives: Arc<AlternativeAddresses>,
    /// The node whose introduction each greeting carries.
    caller: Arc<Mutex<Weak<Node>>>,
    /// One task for each peer and lane. It holds a connection while in use.
    lanes: Mutex<HashMap<(DeviceKeyHash, Lane), LaneTask>>,
}

struct LaneTask {
    addresses: Arc<Mutex<LaneAddresses>>,
    jobs: mpsc::Sender<PeerCall>,
}

impl PeerTransport {
    /// Calls as this HSM, from tasks of `runtime` and from `source`, the address that it listens on, so a firewall sees
    /// which HSM talks. The system chooses the source if that is a wildcard, or of another family than the peer.
    pub(crate) fn new(
        runtime: Handle,
        identity: DeviceIdentity,
        versions: Arc<PeerVersions>,
        source: IpAddr,
    ) -> Arc<Self> {
        let (alternatives, caller, lanes) = Default::default();
        let source = source.to_canonical();
        Arc::new(Self { runtime, identity, versions, source, alternatives, caller, lanes })
    }

    /// Introduces `node` on each connection from now on.
    pub(crate) fn set_caller(&self, node: &Arc<Node>) {
        *lock(&self.caller) = Arc::downgrade(node);
    }

    /// Gives an HSM an alternative address, until the next one, the end of the process, or the membership agrees.
    /// Working connections stay.
    pub(crate) fn moved(&self, device: DeviceKeyHash, address: SocketAddr) {
        self.alternatives.set(device, canonical(address));
    }

    /// An HSM's alternative address, once the HSM has proved its key there.
    pub(crate) fn address_override(&self, device: &DeviceKeyHash) -> Option<SocketAddr> {
        self.alternatives.confirmed(device)
    }

    /// Whether `address` is some HSM's alternative address.
    pub(crate) fn is_alternative_address(&self, address: IpAddr) -> bool {
        self.alternatives.contains(address)
    }

    /// The queue for requests to a peer.
    fn lane(&self, peer: &Peer, lane: Lane) -> Result<mpsc::Sender<PeerCall>, TransportError> {
        let listed = peer.address.parse().map(canonical).map_err(|_| {
            TransportError::Unreachable(format!("invalid peer address {}", peer.address))
        })?;
        self.alternatives.forget_if_listed(&peer.device_key, listed);
        let mut lanes = lock(&self.lanes);
        if let Some(task) = lanes.get(&(peer.device_key, lane))
            && !task.jobs.is_closed()
            && lock(&task.addresses).follow(listed)
        {
            return Ok(task.jobs.clone());
        }
        // Drop the tasks that ended when idle.
        lanes.retain(|_, task| !task.jobs.is_closed());
        let tls = self
            .identity
            .client(peer.device_key)
            .map_err(|e| TransportError::Unreachable(e.to_string()))?;
        let addresses = Arc::new(Mutex::new(LaneAddresses { listed, connected: None }));
        let destination = Destination {
            device: peer.device_key,
            source: self.source,
            addresses: Arc::clone(&addresses),
            alternatives: Arc::clone(&self.alternatives),
            lane,
            tls,
            versions: Arc::clone(&self.versions),
            caller: Arc::clone(&self.caller),
        };
        let (jobs, queue) = mpsc::channel(WAITING_MAX);
        // The task ends when its sender goes: here, if the listed address has changed.
        self.runtime.spawn(run(destination, queue));
        lanes.insert((peer.device_key, lane), LaneTask { addresses, jobs: jobs.clone() });
        Ok(jobs)
    }

    fn send(
        &self,
        peer: &Peer,
        request: &PeerRequest,
        timeout: Duration,
    ) -> Result<oneshot::Receiver<super::lane::PeerCallResult>, TransportError> {
        let lane = Lane::of(request);
        let mut bytes = Vec::new();
        frame::encode(request, &mut bytes, lane.frame_bytes_max())
            .map_err(|e| TransportError::Broken(e.to_string()))?;
        let (answer, answered) = oneshot::channel();
        let job = PeerCall { frame: bytes, deadline: Instant::now() + timeout, answer };
        self.lane(peer, lane)?.try_send(job).map_err(|_| {
            TransportError::Broken("too many requests are queued for this peer".to_owned())
        })?;
        Ok(answered)
    }
}

impl Transport for PeerTransport {
    fn call(
        &self,
        _to: NodeId,
        peer: &Peer,
        request: PeerRequest,
        timeout: Duration,
    ) -> CallFuture {
        let sent = self.send(peer, &request, timeout);
        Box::pin(async move {
            match tokio::time::timeout(timeout, sent?).await {
                Err(_) => Err(TransportError::TimedOut),
                Ok(Err(_)) => Err(TransportError::Broken(
                    "the connection closed before the reply came".to_owned(),
                )),
                Ok(Ok(outcome)) => outcome,
            }
        })
    }
}
