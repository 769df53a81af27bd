//! The certificates of port 2223. Once the cluster has an owner, it shows a fresh leaf under the owner's newest
//! certificate, and checks clients against the trust anchors. While the owner changes the kit, a client that does not name
//! the new customerCA gets the last certificate under the former one.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, SystemTime};

use rustls::ServerConfig;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use strongroom_pki::tls::server_name_for;
use strongroom_pki::{Certificate, calendar};
use strongroom_store::RootSecrets;
use strongroom_vault::State;
use strongroom_wire::health::{Problem, ProblemKind};
use strongroom_wire::{advice, command};

use crate::Error;
use crate::certificates::LeafContent;
use crate::certificates::client_chain::{self, ClientAnchors};
use crate::net::tls;
use crate::service::{cluster_key, ownership};

/// If the clock is set back further, the leaf comes from the future and is issued again.
const CLOCK_STEP_MAX: Duration = Duration::from_secs(60);

/// The TLS identity towards clients.
pub(crate) struct ClientTrust {
    secrets: Arc<RootSecrets>,
    addresses: Vec<IpAddr>,
    current: RwLock<Option<ActiveTlsConfig>>,
    /// When a client last got the former certificate, in seconds since 1970.
    last_former_use: Arc<AtomicU64>,
}

#[derive(Debug)]
struct RotationResolver {
    /// What clients of the new customerCA send.
    server_name: String,
    present: Arc<CertifiedKey>,
    former: Arc<CertifiedKey>,
    last_former_use: Arc<AtomicU64>,
}

impl ResolvesServerCert for RotationResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        if hello.server_name() == Some(&self.server_name) {
            return Some(Arc::clone(&self.present));
        }
        self.last_former_use.store(calendar::now(), Ordering::Relaxed);
        Some(Arc::clone(&self.former))
    }
}

struct ActiveTlsConfig {
    config: Arc<ServerConfig>,
    anchors: Arc<ClientAnchors>,
    cluster_certificate: Vec<u8>,
    ownership: Vec<u8>,
    renewal: SystemTime,
}

impl ClientTrust {
    /// For an HSM that listens on these addresses.
    pub(crate) fn new(secrets: Arc<RootSecrets>, addresses: Vec<IpAddr>) -> Self {
        Self { secrets, addresses, current: RwLock::new(None), last_former_use: Arc::default() }
    }

    /// The warning while clients of the former kit are still served.
    pub(crate) fn pending_rotation(&self, state: &State) -> Option<Problem> {
        ownership::settings(state)?.former_identity?;
        let last = match self.last_former_use.load(Ordering::Relaxed) {
            0 => "none has connected since".to_owned(),
            time => format!("the last connected at {}", calendar::extended_time(time)),
        };
        let message = format!(
            "{} still serves clients of the former recovery kit ({last}): hand out the new files, then run ",
            self.secrets.hsm_id
        );
        Some(Problem::new(
            ProblemKind::KitRotationPending,
            advice![message, command!("kit rotate --finish")],
        ))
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
                    && current.ownership == state.ownership()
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
        let present = Arc::new(leaf.issue(&key, certificate, now)?);
        // The former key is dropped after many generations. That must not stop the other clients.
        let rotation = ownership::settings(state).and_then(|settings| {
            let former = settings.former_identity?;
            let key = cluster_key(&self.secrets, former.generation).ok()?;
            Some(RotationResolver {
                server_name: server_name_for(&Certificate::from_der(state.trust_anchor()?).ok()?),
                present: Arc::clone(&present),
                former: Arc::new(leaf.issue(&key, &former.certificate, now).ok()?),
                last_former_use: Arc::clone(&self.last_former_use),
            })
        });
        let config = match rotation {
            Some(resolver) => tls::server_with_resolver(verifier, Arc::new(resolver))?,
            None => {
                self.last_former_use.store(0, Ordering::Relaxed);
                tls::server(verifier, present)?
            }
        };
        let ownership = state.ownership().to_vec();
        let (cluster_certificate, renewal) = (certificate.to_vec(), LeafContent::renewal(now));
        let next = ActiveTlsConfig { config, anchors, cluster_certificate, ownership, renewal };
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
