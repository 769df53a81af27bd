//! The owner's certification of the cluster: the signing request, the check of the certificate, and the warning while
//! the newest key is unsigned.

use std::sync::Arc;
use std::time::SystemTime;

use prost::Message as _;
use strongroom_pki::Certificate;
use strongroom_store::RootSecrets;
use strongroom_vault::{Command, Replicator, State};
use strongroom_wire::cure::{Advice, Procedure};
use strongroom_wire::ownership::Ownership;
use strongroom_wire::{advice, command};

use crate::Error;
use crate::certificates::{CertificateError, LeafContent, P256Key, check_renewal, cluster_request};
use crate::service::{cluster_key, propose};

/// Handles the owner's certificates.
#[derive(Clone)]
pub(crate) struct OwnerCertificateHandler {
    replicator: Arc<dyn Replicator>,
    secrets: Arc<RootSecrets>,
}

/// A request for the owner to sign.
pub(crate) struct ClusterRequest {
    pub(crate) pem: String,
    pub(crate) generation: u64,
}

impl OwnerCertificateHandler {
    pub(crate) fn new(replicator: Arc<dyn Replicator>, secrets: Arc<RootSecrets>) -> Self {
        Self { replicator, secrets }
    }

    /// Signs claims under the cluster's certificate.
    pub(crate) fn attest(
        &self,
        claims: strongroom_attestation::KeyClaims,
    ) -> Result<Vec<u8>, Error> {
        let state = self.replicator.state().read();
        let no_owner = || {
            Error::Configuration(
                "cannot attest keys: a local token has no certificate from an owner".into(),
            )
        };
        let certificate = state.cluster_certificate().ok_or_else(no_owner)?.to_vec();
        let (generation, cluster_id) =
            (state.certified_generation(), state.cluster_id().to_owned());
        drop(state);
        let leaf =
            LeafContent { cluster_id, hsm_id: self.secrets.hsm_id.clone(), addresses: Vec::new() };
        Ok(leaf.attest(&cluster_key(&self.secrets, generation)?, &certificate, claims)?)
    }

    /// The newest cluster key.
    ///
    /// # Errors
    /// [`Error::Generation`] if a newer one is due and not made yet, or not known here.
    pub(crate) fn newest_key(&self) -> Result<P256Key, Error> {
        self.newest_key_in(&self.replicator.state().read())
    }

    fn newest_key_in(&self, state: &State) -> Result<P256Key, Error> {
        let generation = state.generation();
        if state.newest_key_may_be_planted(self.secrets.cluster()?.epoch()) {
            return Err(Error::Generation(generation));
        }
        cluster_key(&self.secrets, generation)
    }

    /// A request for the newest cluster key.
    ///
    /// # Errors
    /// As [`OwnerCertificateHandler::newest_key`].
    pub(crate) fn request(&self) -> Result<ClusterRequest, Error> {
        let (key, generation, cluster_id) = {
            let state = self.replicator.state().read();
            (self.newest_key_in(&state)?, state.generation(), state.cluster_id().to_owned())
        };
        // The owner compares this with the request that the control plane hands them.
        let fingerprint = strongroom_audit::key_sha256(&key.public_key());
        tracing::info!("cluster key fingerprint {}", strongroom_files::hex(&fingerprint));
        Ok(ClusterRequest { pem: cluster_request(&key, &cluster_id)?, generation })
    }

    /// Checks the owner's PEM certificate for the newest key. Returns its DER and the key's generation.
    ///
    /// # Errors
    /// The reason for the refusal.
    pub(crate) fn check_certificate(&self, pem: &str) -> Result<(Vec<u8>, u64), Error> {
        let (key, generation, cluster_id, anchor) = {
            let state = self.replicator.state().read();
            let anchor = state.trust_anchor().map(<[u8]>::to_vec);
            (self.newest_key_in(&state), state.generation(), state.cluster_id().to_owned(), anchor)
        };
        let anchor = anchor.ok_or(CertificateError::NotInitialised)?;
        let public_key = key?.public_key();
        let certificate = check_renewal(&public_key, &cluster_id, pem, &anchor, SystemTime::now())?;
        Ok((certificate, generation))
    }

    /// Installs a certificate that expires later than the present one. The provisioner may do this because admins
    /// can't connect after the expiry; it can't bring an older certificate back.
    ///
    /// # Errors
    /// As [`OwnerCertificateHandler::install`], or the certificate expires no later.
    pub(crate) fn extend(&self, pem: &str) -> Result<(), Error> {
        let expires = |der: &[u8]| Some(Certificate::from_der(der).ok()?.expires());
        let given =
            strongroom_files::pem::certificate(pem.as_bytes()).ok().and_then(|der| expires(&der));
        let present = self.replicator.state().read().cluster_certificate().and_then(expires);
        if given <= present {
            return Err(CertificateError::AlreadyInitialised.into());
        }
        self.install(pem)
    }

    /// Commits the owner's certificate for the newest key: all HSMs show it from then on.
    ///
    /// # Errors
    /// As [`OwnerCertificateHandler::check_certificate`], or if it was not committed.
    pub(crate) fn install(&self, pem: &str) -> Result<(), Error> {
        let (cluster_certificate, generation) = self.check_certificate(pem)?;
        let command = Command::InstallClusterCertificate { generation, cluster_certificate };
        propose(&*self.replicator, command).map(drop)
    }
}

/// The owner's settings, if there are any.
pub(crate) fn settings(state: &State) -> Option<Ownership> {
    Ownership::decode(state.ownership()).ok().filter(|it| it.version > 0)
}

/// The encoded settings after a restore under another kit. That kit needs the epoch to find the gateways' passwords.
pub(crate) fn settings_for_new_kit(state: &State) -> Vec<u8> {
    let Ownership { version, gateway_epoch, appliances, .. } = settings(state).unwrap_or_default();
    Ownership { version, gateway_epoch, appliances, ..Ownership::default() }.encode_to_vec()
}

/// The action that an operator must take. `status` shows it in red until it is done.
pub(crate) fn warning(state: &State, is_on_server: bool) -> Option<Advice> {
    // Released programs recognise the warning by these words.
    const PREFIX: &str = "the cluster's certificate must be renewed";
    state.cluster_key_compromised().then(|| {
        if is_on_server {
            let cause = "the cluster's new key is not signed yet, and a lost server may still have the old one";
            return advice![format!("{PREFIX}: {cause}; run "), command!("renew"), " with the recovery kit"];
        }
        let cause = format!(
            "{PREFIX}: an HSM was removed without a receipt, and may still have the key of generation {}; ",
            state.certified_generation()
        );
        advice![cause, Procedure::SignNewKey]
    })
}
