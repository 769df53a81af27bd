//! Opens connections to a cluster's HSM or to the local HSM.

use std::{
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_wire::{limits::HANDSHAKE_MS_MAX, message::HelloReply};

use super::{
    connection::{ClientGreeting, Connection, RequestFailure, unsent},
    local::LocalHsm,
    stream::TlsSettings,
    target::HsmTarget,
};
use crate::{
    Config, Error,
    config::{ConnectTarget, ServerAddress},
    load_balancer::LoadBalancer,
    trust::TrustAnchor,
};

/// The time limit for opening a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectTimeout {
    /// There is nowhere else to go.
    Full,
    /// The program's first connection, to the only address. A load balancer there may lead it to an HSM that hangs.
    First,
    /// Another HSM would do. It has a factor for requests that have failed everywhere.
    Short(u32),
    /// The next connection to the same address may reach another HSM. It has the same factor.
    EntryPoint(u32),
    /// For a ping, if no ping connection is open. A loaded machine is slow to shake hands, but its kernel accepts
    /// within this time.
    Ping(Duration),
    /// An application's request waits meanwhile, and does not need this HSM.
    Probe,
}

impl ConnectTimeout {
    /// Two deadlines: for the socket, and for everything including TLS and the first request. These take one round
    /// trip and three.
    pub(crate) fn deadlines(self, round_trip: Duration) -> (Instant, Instant) {
        let ms = Duration::from_millis;
        let (connect, all) = match self {
            Self::Full => (ms(3_000), ms(HANDSHAKE_MS_MAX)),
            Self::First => (ms(1_000), ms(1_000)),
            Self::Short(factor) => (ms(100) * factor, ms(200) + ms(300) * factor),
            Self::EntryPoint(factor) => (ms(100) * factor, ms(100) * factor),
            Self::Ping(timeout) => (timeout, timeout.max(ms(250))),
            Self::Probe => (ms(30), ms(60)),
        };
        let now = Instant::now();
        (now + connect + 2 * round_trip, now + all + 5 * round_trip)
    }
}

/// A client's destination.
pub(crate) enum Endpoint {
    Cluster(TlsSettings),
    Local(LocalHsm),
}

impl Endpoint {
    /// Also returns the configured HSMs. `sibling` is that of another token in the same directory.
    pub(crate) fn new(
        config: &Config,
        library_dir: Option<PathBuf>,
        sibling: Option<&Self>,
    ) -> Result<(Self, LoadBalancer), Error> {
        Ok(match &config.target {
            ConnectTarget::Cluster(cluster) => {
                let mut anchor = TrustAnchor::open(cluster)?;
                // The program may change its working directory.
                if let Some(Ok(file)) = config.source.as_deref().map(std::path::absolute) {
                    anchor = anchor.following(file);
                }
                let balancer = LoadBalancer::new(&cluster.servers, &config.zone);
                (Self::Cluster(TlsSettings::new(anchor, cluster)?), balancer)
            }
            ConnectTarget::Local { dir } => {
                let local = LocalHsm::new(dir, config.personality, library_dir)?;
                (Self::Local(local), LoadBalancer::local())
            }
            ConnectTarget::SoftHsm2Token { dir, name, umask } => {
                let local = match sibling.and_then(Self::local) {
                    Some(other) => other.sibling(name),
                    None => LocalHsm::for_softhsm2_token(dir, name, *umask, library_dir)?,
                };
                (Self::Local(local), LoadBalancer::local())
            }
        })
    }

    /// Whether this is a cluster rather than a local HSM.
    pub(crate) fn is_cluster(&self) -> bool {
        matches!(self, Self::Cluster(_))
    }

    pub(crate) fn local(&self) -> Option<&LocalHsm> {
        match self {
            Self::Local(local) => Some(local),
            Self::Cluster(_) => None,
        }
    }

    /// One connection to the HSM at `address`. A peer that is not an HSM of the cluster gives
    /// [`RequestFailure::Untrusted`].
    pub(crate) fn connect(
        &self,
        target: Arc<HsmTarget>,
        address: Option<&ServerAddress>,
        deadlines: (Instant, Instant),
        greeting: ClientGreeting<'_>,
    ) -> Result<(Connection, HelloReply), RequestFailure> {
        match (self, address) {
            (Self::Local(local), _) => {
                // The wait for a socket, or for the HSM's start, must not use up the greeting's time.
                let timeout = deadlines.1.saturating_duration_since(Instant::now());
                let socket = local.connect()?;
                Connection::unix(target, socket, greeting, local.token(), Instant::now() + timeout)
            }
            (Self::Cluster(tls), Some(address)) => {
                Connection::tls(target, address, tls, greeting, deadlines).map_err(|failure| {
                    match failure {
                        RequestFailure::Final(error) => RequestFailure::Untrusted(error),
                        other => other,
                    }
                })
            }
            (Self::Cluster(_), None) => Err(unsent("the HSM is no longer in the cluster")),
        }
    }
}
