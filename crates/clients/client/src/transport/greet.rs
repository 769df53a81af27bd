//! Fetches one HSM's greeting, without a login.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_wire::{limits::HANDSHAKE_MS_MAX, message::HelloReply};

use super::{
    connection::{Connection, RequestFailure},
    stream::TlsSettings,
    target::HsmTarget,
};
use crate::{
    Error,
    config::{ClusterConfig, ServerAddress},
    load_balancer::LoadBalancer,
    trust::TrustAnchor,
};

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
    match Connection::tls(Arc::new(target), server, &tls, program, (deadline, deadline)) {
        Ok((connection, hello)) => {
            connection.close();
            Ok(hello)
        }
        Err(
            RequestFailure::Final(error)
            | RequestFailure::Untrusted(error)
            | RequestFailure::Outdated(error),
        ) => Err(error),
        Err(RequestFailure::Refused { status, message, .. }) => Err(Error::Hsm { status, message }),
        Err(RequestFailure::Lost { reason, .. }) => Err(Error::Connection(reason)),
    }
}
