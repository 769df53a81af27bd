//! The cluster that the provisioner has told this HSM to join, and the members that may admit it.

use std::collections::HashSet;

use strongroom_cluster::DeviceKeyHash;
use strongroom_wire::admin::Join;
use strongroom_wire::limits::MEMBERS_MAX;

use crate::certificates::{CertificateRole, pem_certificate};
use crate::data_dir::is_cluster_id;

/// The provisioner's [`Join`] request, checked.
#[derive(Debug)]
pub(crate) struct Invitation {
    pub(crate) cluster_id: String,
    /// Device keys of the members that may welcome this HSM.
    pub(crate) welcomers: HashSet<DeviceKeyHash>,
    /// The owner's customerCA, DER, if it was given.
    pub(crate) trust_anchor: Option<Vec<u8>>,
}

impl Invitation {
    /// # Errors
    /// If the request is invalid.
    pub(crate) fn new(join: &Join) -> Result<Self, String> {
        if !is_cluster_id(&join.cluster_id) {
            return Err("invalid Join request: the cluster id is malformed".to_owned());
        }
        if join.welcomers.is_empty() || join.welcomers.len() > MEMBERS_MAX {
            return Err(format!(
                "invalid Join request: it must name 1 to {MEMBERS_MAX} members that may admit this HSM"
            ));
        }
        let welcomers = join.welcomers.iter().map(|key| key.as_slice().try_into());
        let welcomers: Result<_, _> = welcomers.collect();
        let trust_anchor = match join.trust_anchor.as_str() {
            "" => None,
            pem => Some(
                pem_certificate(CertificateRole::TrustAnchor, pem).map_err(|e| e.to_string())?,
            ),
        };
        Ok(Self {
            cluster_id: join.cluster_id.clone(),
            welcomers: welcomers.map_err(|_| {
                "invalid Join request: a device key's SHA-256 is not 32 bytes long".to_owned()
            })?,
            trust_anchor,
        })
    }
}
