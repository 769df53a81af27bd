//! Fetches one HSM's greeting, without a login.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_wire::{limits::HANDSHAKE_MS_MAX, message::HelloReply};

use crate::{
    Error,
    config::{Cluster, Server},
    connection::{Connection, Failure},
    fleet::Fleet,
    site::Site,
    stream::Tls,
    trust::Anchor,
};

/// Connects to one HSM, verifies it, and returns its greeting. Makes one attempt.
///
/// # Errors
/// [`Error::Config`], [`Error::Trust`], [`Error::Connection`], or the HSM's refusal of the first request.
pub fn greet(cluster: &Cluster, server: &Server, program: &str) -> Result<HelloReply, Error> {
    let tls = Tls::new(Arc::new(Anchor::open(cluster)?), cluster.client_certificate.as_ref())?;
    let fleet = Fleet::new(std::slice::from_ref(server), "");
    let site = fleet.keys().find_map(|key| Some(Site::new(key, fleet.load(key)?)));
    let site = site.ok_or_else(|| Error::Config("it names no HSM".to_owned()))?;
    let deadline = Instant::now() + Duration::from_millis(HANDSHAKE_MS_MAX);
    match Connection::tls(Arc::new(site), server, &tls, program, (deadline, deadline)) {
        Ok((connection, hello)) => {
            connection.close();
            Ok(hello)
        }
        Err(Failure::Final(error) | Failure::Distrusted(error)) => Err(error),
        Err(Failure::Refused { status, message, .. }) => Err(Error::Hsm { status, message }),
        Err(Failure::Lost { reason, .. }) => Err(Error::Connection(reason)),
    }
}
