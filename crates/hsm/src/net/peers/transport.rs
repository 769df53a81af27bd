//! Requests to other HSMs: [`strongroom_cluster::Transport`] over port 2225.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_cluster::{CallFuture, DeviceKeyHash, Peer, Transport, TransportError};
use strongroom_vault::NodeId;
use strongroom_wire::frame;
use strongroom_wire::greeting::Lane;
use strongroom_wire::limits::MEMBERS_MAX;
use strongroom_wire::peer::PeerRequest;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::lane::{Destination, PeerCall, run};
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
    lanes: Mutex<PeerConnectionTable>,
}

#[derive(Default)]
struct PeerConnectionTable {
    /// One task for each peer and lane. It holds a connection while in use.
    tasks: HashMap<(DeviceKeyHash, Lane), (SocketAddr, mpsc::Sender<PeerCall>)>,
    /// The operator's address overrides: see [`PeerTransport::moved`].
    moved: HashMap<DeviceKeyHash, SocketAddr>,
}

impl PeerTransport {
    /// Calls as this HSM, from tasks of `runtime` and from the address that it listens on, so a firewall sees which HSM
    /// talks.
    pub(crate) fn new(
        runtime: Handle,
        identity: DeviceIdentity,
        versions: Arc<PeerVersions>,
        source: IpAddr,
    ) -> Arc<Self> {
        Arc::new(Self { runtime, identity, versions, source, lanes: Mutex::default() })
    }

    /// Overrides an HSM's address, until the process ends or the membership agrees.
    pub(crate) fn moved(&self, device: DeviceKeyHash, address: SocketAddr) {
        let mut lanes = lock(&self.lanes);
        if lanes.moved.len() < 2 * MEMBERS_MAX || lanes.moved.contains_key(&device) {
            lanes.moved.insert(device, address);
        }
    }

    /// An HSM's overridden address, if any.
    pub(crate) fn address_override(&self, device: &DeviceKeyHash) -> Option<SocketAddr> {
        lock(&self.lanes).moved.get(device).copied()
    }

    /// The queue for requests to a peer.
    fn lane(&self, peer: &Peer, lane: Lane) -> Result<mpsc::Sender<PeerCall>, TransportError> {
        let mut lanes = lock(&self.lanes);
        let listed: SocketAddr = peer.address.parse().map_err(|_| {
            TransportError::Unreachable(format!("invalid peer address {}", peer.address))
        })?;
        let moved = lanes.moved.get(&peer.device_key).copied();
        if moved == Some(listed) {
            lanes.moved.remove(&peer.device_key);
        }
        let address = moved.unwrap_or(listed);
        if let Some((at, jobs)) = lanes.tasks.get(&(peer.device_key, lane))
            && *at == address
            && !jobs.is_closed()
        {
            return Ok(jobs.clone());
        }
        // Drop the tasks that ended when idle.
        lanes.tasks.retain(|_, (_, jobs)| !jobs.is_closed());
        let tls = self
            .identity
            .client(peer.device_key)
            .map_err(|e| TransportError::Unreachable(e.to_string()))?;
        let destination = Destination {
            device: peer.device_key,
            source: self.source,
            address,
            lane,
            tls,
            versions: Arc::clone(&self.versions),
        };
        let (jobs, queue) = mpsc::channel(WAITING_MAX);
        // The task ends when its sender goes: here, if the address has changed.
        self.runtime.spawn(run(destination, queue));
        lanes.tasks.insert((peer.device_key, lane), (address, jobs.clone()));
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
