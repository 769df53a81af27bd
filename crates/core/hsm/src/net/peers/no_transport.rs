//! The transport of an HSM that has no peers.

use std::time::Duration;

use strongroom_cluster::{CallFuture, Peer, Transport, TransportError};
use strongroom_vault::NodeId;
use strongroom_wire::peer::PeerRequest;

/// A local HSM's transport, which reaches nobody.
pub(crate) struct NoTransport;

impl Transport for NoTransport {
    fn call(
        &self,
        _to: NodeId,
        _peer: &Peer,
        _request: PeerRequest,
        _timeout: Duration,
    ) -> CallFuture {
        Box::pin(async {
            Err(TransportError::Unreachable(
                "this is a local HSM, which cannot contact other HSMs".to_owned(),
            ))
        })
    }
}
