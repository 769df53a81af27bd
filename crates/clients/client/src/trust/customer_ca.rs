//! The CA that a client trusts now. A cluster of servers gets a new one with a new recovery kit.

use std::sync::{Arc, Mutex};

use strongroom_pki::tls::server_name_for;
use strongroom_pki::{Certificate, chain};

use super::key_sequence::MinimumSequence;
use crate::Error;
use crate::config::{ClusterConfig, HsmCa};
use crate::lock::lock;

/// One customerCA, and the lowest sequence that is accepted under it.
pub(super) struct CustomerCa {
    pub certificate: Certificate,
    pub source: HsmCa,
    pub sequence: Option<MinimumSequence>,
    configured_sequence: Option<u64>,
}

impl CustomerCa {
    fn read(cluster: &ClusterConfig) -> Result<Self, Error> {
        let certificate = cluster.hsm_ca.certificate()?;
        Ok(Self {
            source: cluster.hsm_ca.clone(),
            sequence: MinimumSequence::new(cluster, &certificate),
            configured_sequence: cluster.cluster_key_sequence,
            certificate,
        })
    }
}

/// Follows the configuration's file, but only forwards.
pub(super) struct CurrentCa(Mutex<Arc<CustomerCa>>);

impl CurrentCa {
    pub(super) fn new(cluster: &ClusterConfig) -> Result<Self, Error> {
        Ok(Self(Mutex::new(Arc::new(CustomerCa::read(cluster)?))))
    }

    pub(super) fn get(&self) -> Arc<CustomerCa> {
        Arc::clone(&lock(&self.0))
    }

    pub(super) fn server_name(&self) -> String {
        server_name_for(&self.get().certificate)
    }

    /// Takes the sequence of a changed file, and with a higher sequence its CA. `read` runs under the lock, so that no
    /// thread sees the file's new pins with its old CA.
    pub(super) fn update(&self, read: impl FnOnce() -> Option<ClusterConfig>) -> Arc<CustomerCa> {
        let mut current = lock(&self.0);
        if let Some(cluster) = read()
            && let (Some(configured), Some(minimum)) =
                (cluster.cluster_key_sequence, &current.sequence)
        {
            minimum.raise(configured);
            if cluster.cluster_key_sequence > current.configured_sequence
                && let Ok(new) = CustomerCa::read(&cluster)
                && new.certificate.public_key != current.certificate.public_key
                && chain::verify_root(&new.certificate).is_ok()
            {
                *current = Arc::new(new);
            }
        }
        Arc::clone(&current)
    }
}
