//! The certificates of port 2223. Once the cluster has an owner, it shows a fresh leaf under the owner's newest
//! certificate, and checks clients against the trust anchors.

use std::net::IpAddr;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, SystemTime};

use rustls::ServerConfig;
use strongroom_store::RootSecrets;
use strongroom_vault::State;

use crate::Error;
use crate::certificates::LeafContent;
use crate::certificates::client_chain::{self, ClientAnchors};
use crate::net::tls;
use crate::service::cluster_key;

/// If the clock is set back further, the leaf comes from the future and is issued again.
const CLOCK_STEP_MAX: Duration = Duration::from_secs(60);

/// The TLS identity towards clients.
pub(crate) struct ClientTrust {
    secrets: Arc<RootSecrets>,
    addresses: Vec<IpAddr>,
    current: RwLock<Option<ActiveTlsConfig>>,
}

struct ActiveTlsConfig {
    config: Arc<ServerConfig>,
    anchors: Arc<ClientAnchors>,
    cluster_certificate: Vec<u8>,
    renewal: SystemTime,
}

impl ClientTrust {
    /// For an HSM that listens on these addresses.
    pub(crate) fn new(secrets: Arc<RootSecrets>, addresses: Vec<IpAddr>) -> Self {
        Self { secrets, addresses, current: RwLock::new(None) }
    }

    /// The TLS configuration for a new connection, with the trust anchors of its client; `None` before initialisation.
    pub(crate) fn config(&self) -> Option<(Arc<ServerConfig>, Arc<ClientAnchors>)> {
        let current = self.current.read().unwrap_or_else(PoisonError::into_inner);
        let current = current.as_ref()?;
        Some((Arc::clone(&current.config), Arc::clone(&current.anchors)))
    }

    /// Issues a new leaf for new connections if the cluster's certificate or the client anchors have changed, or the
    /// leaf is old.
    ///
    /// # Errors
    /// If it cannot be made, or this HSM does not have the certificate's key.
    pub(crate) fn follow(&self, state: &State, now: SystemTime) -> Result<(), Error> {
        let Some(certificate) = state.cluster_certificate() else { return Ok(()) };
        let fresh = {
            let current = self.current.read().unwrap_or_else(PoisonError::into_inner);
            current.as_ref().is_some_and(|current| {
                current.cluster_certificate == certificate
                    && current.renewal > now
                    && current.renewal <= LeafContent::renewal(now + CLOCK_STEP_MAX)
                    && current.anchors.is_of(state)
            })
        };
        if fresh {
            return Ok(());
        }
        let key = cluster_key(&self.secrets, state.certified_generation())?;
        let leaf = LeafContent {
            cluster_id: state.cluster_id().to_owned(),
            hsm_id: self.secrets.hsm_id.clone(),
            addresses: self.addresses.clone(),
        };
        let anchors = Arc::new(ClientAnchors::of(state));
        let verifier = Arc::new(client_chain::verifier(Arc::clone(&anchors)));
        let config = tls::server(verifier, Arc::new(leaf.issue(&key, certificate, now)?))?;
        let (cluster_certificate, renewal) = (certificate.to_vec(), LeafContent::renewal(now));
        let next = ActiveTlsConfig { config, anchors, cluster_certificate, renewal };
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = Some(next);
        tracing::info!(
            generation = state.certified_generation(),
            "issued a new TLS certificate for client connections"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use strongroom_store::RotationReason;
    use strongroom_vault::{Command, JoinPolicy, Personality, State};

    use super::*;
    use crate::certificates::local_owner;
    use crate::service::testing::apply;

    const CLUSTER: &str = "cluster-abcdefghijk";

    fn initialised(secrets: &RootSecrets) -> State {
        let mut state = State::new();
        apply(
            &mut state,
            Command::CreateCluster {
                masking_domain: [1; 16],
                cluster_id: CLUSTER.to_owned(),
                personality: Personality::CloudHsm,
                join_policy: JoinPolicy::Automatic,
            },
        );
        let owner = local_owner(&cluster_key(secrets, 1).unwrap(), CLUSTER).unwrap();
        apply(
            &mut state,
            Command::InitialiseCluster {
                cluster_certificate: owner.cluster_certificate,
                trust_anchor: owner.trust_anchor,
            },
        );
        state
    }

    fn trust(secrets: &Arc<RootSecrets>) -> ClientTrust {
        ClientTrust::new(Arc::clone(secrets), vec![IpAddr::from([127, 0, 1, 10])])
    }

    #[test]
    fn a_leaf_comes_with_the_owners_certificate_and_goes_before_it_is_old() {
        let secrets = Arc::new(RootSecrets::generate().unwrap());
        let (trust, now) = (trust(&secrets), SystemTime::now());
        trust.follow(&State::new(), now).unwrap();
        assert!(trust.config().is_none());
        let state = initialised(&secrets);
        trust.follow(&state, now).unwrap();
        let (first, _) = trust.config().unwrap();
        trust.follow(&state, now + Duration::from_secs(3600)).unwrap();
        assert!(Arc::ptr_eq(&first, &trust.config().unwrap().0));
        trust.follow(&state, LeafContent::renewal(now)).unwrap();
        let (second, _) = trust.config().unwrap();
        assert!(!Arc::ptr_eq(&first, &second));
        trust.follow(&state, now).unwrap();
        assert!(!Arc::ptr_eq(&second, &trust.config().unwrap().0), "the clock was set back");
    }

    #[test]
    fn a_leaf_is_of_the_generation_that_the_owner_has_signed() {
        let secrets = Arc::new(RootSecrets::generate().unwrap());
        let (trust, state) = (trust(&secrets), initialised(&secrets));
        let next =
            secrets.cluster().unwrap().next(RotationReason::Exposed { generation: 2 }).unwrap();
        secrets.add_epoch(next).unwrap();
        trust.follow(&state, SystemTime::now()).unwrap();
        assert!(trust.config().is_some());
        assert!(matches!(cluster_key(&secrets, 3), Err(Error::Generation(3))));
    }
}
