//! Fetches one HSM's identity or greeting, without a login.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_wire::{limits::HANDSHAKE_MS_MAX, message::HelloReply};

use super::{
    connection::{ClientGreeting, Connection, RequestFailure},
    stream::{TlsSettings, handshake},
    target::HsmTarget,
};
use crate::{
    Error,
    config::{ClusterConfig, ServerAddress},
    load_balancer::LoadBalancer,
    trust::{PeerIdentity, TrustAnchor},
};

/// The program's name in a greeting that only identifies an HSM.
const PROGRAM: &str = concat!("strongroom-client ", env!("CARGO_PKG_VERSION"));

/// Returns the verified identity of the HSM at an address, from a TLS handshake alone. A configuration that is bound to
/// a lineage also needs the greeting.
///
/// # Errors
/// [`Error::Config`], [`Error::Trust`], or [`Error::Connection`] after one attempt.
pub fn identify(cluster: &ClusterConfig, server: &ServerAddress) -> Result<PeerIdentity, Error> {
    let tls = TlsSettings::new(TrustAnchor::open(cluster)?, cluster)?;
    let deadline = Instant::now() + Duration::from_millis(HANDSHAKE_MS_MAX);
    let (_, identity, _) = handshake(server, &tls, (deadline, deadline)).map_err(error_of)?;
    if cluster.lineage_id.is_some() {
        greet(cluster, server, PROGRAM)?;
    } else {
        tls.anchor.adopt_sequence(&identity);
    }
    Ok(identity)
}

/// As [`identify`], with [`PeerIdentity::api_cluster_id`]: what `configure-…` tools record.
///
/// # Errors
/// As [`identify`].
pub fn identify_cluster(
    cluster: &ClusterConfig,
    server: &ServerAddress,
) -> Result<PeerIdentity, Error> {
    let identity = identify(cluster, server)?;
    let api_cluster_id = match greet(cluster, server, PROGRAM) {
        Ok(hello) => Some(hello.api_cluster_id).filter(|id| !id.is_empty()),
        Err(error @ Error::Trust(_)) => return Err(error),
        // The cluster may enforce mTLS, and this client get its certificate later.
        Err(_) => None,
    };
    Ok(PeerIdentity { api_cluster_id, ..identity })
}

/// Connects to one HSM, verifies it, and returns its greeting. Makes one attempt.
///
/// # Errors
/// [`Error::Config`], [`Error::Trust`], [`Error::Connection`], or the HSM's refusal of the first request.
pub fn greet(
    cluster: &ClusterConfig,
    server: &ServerAddress,
    program: &str,
) -> Result<HelloReply, Error> {
    let tls = TlsSettings::new(TrustAnchor::open(cluster)?, cluster)?;
    let balancer = LoadBalancer::new(std::slice::from_ref(server), "");
    let target = balancer.keys().find_map(|key| Some(HsmTarget::new(key, balancer.load(key)?)));
    let target = target.ok_or_else(|| Error::Config("no HSM address is configured".to_owned()))?;
    let deadline = Instant::now() + Duration::from_millis(HANDSHAKE_MS_MAX);
    let greeting = ClientGreeting { program, attach_as: &[] };
    let (connection, hello) =
        Connection::tls(Arc::new(target), server, &tls, greeting, (deadline, deadline))
            .map_err(error_of)?;
    connection.close();
    Ok(hello)
}

fn error_of(failure: RequestFailure) -> Error {
    match failure {
        RequestFailure::Final(error)
        | RequestFailure::Untrusted(error)
        | RequestFailure::Outdated(error) => error,
        RequestFailure::RelatedCluster(reason) => Error::Trust(reason),
        RequestFailure::Refused { status, message, .. } => Error::Hsm { status, message },
        RequestFailure::Lost { reason, .. } => Error::Connection(reason),
    }
}
