//! `strongroom env`: the variables that a shell needs to use a region.

use strongroom_provisioner::directory::{ClusterDir, StoredSecret, clusters};
use strongroom_provisioner::driver::DeploymentMode;
use strongroom_provisioner::{Error, Result};

use crate::api::RegionApi;
use crate::libraries::EmbeddedLibraries;
use crate::{gateway, libraries};

/// Names and values. `warn` gets the reason for each group that is left out.
pub fn variables(
    cluster_dir: &ClusterDir,
    embedded: EmbeddedLibraries,
    warn: impl Fn(String),
) -> Result<Vec<(&'static str, String)>> {
    let has_cluster =
        clusters::all(cluster_dir)?.iter().any(|(folder, _)| folder.dir() == cluster_dir.dir());
    let text = |path: &std::path::Path| path.display().to_string();
    let mut variables = vec![
        ("STRONGROOM_DIR", text(cluster_dir.dir())),
        ("STRONGROOM_CONFIG", text(&cluster_dir.client_config())),
        ("STRONGROOM_PKCS11", text(&libraries::module(cluster_dir, embedded)?)),
    ];
    // Only `up` knows a user's password.
    if has_cluster && cluster_dir.deployment() == DeploymentMode::Up {
        let credentials =
            cluster_dir.credentials()?.ok_or_else(|| Error::NoRegion(cluster_dir.dir().into()))?;
        let user = &credentials.crypto_user.user;
        // Programs would try it until the user is locked.
        match StoredSecret::password(cluster_dir, &cluster_dir.credentials_file(), user).check() {
            Ok(()) => variables.extend([
                ("CLOUDHSM_ROLE", "crypto-user".to_owned()),
                ("CLOUDHSM_PIN", credentials.pin.clone()),
            ]),
            Err(e) => warn(format!("CLOUDHSM_PIN is not set: {e}")),
        }
    }
    if let Ok(cluster) = clusters::default(cluster_dir) {
        variables.push(("HSM_CA_FILE", text(&cluster.customer_ca().certificate)));
        variables.push(("CLUSTER_ID", clusters::id(&cluster)?));
    }
    if let Some(api) = RegionApi::of(cluster_dir)? {
        // The keys stay usable while the region file is broken.
        match api.variables() {
            Ok(more) => variables.extend(more),
            Err(e) if has_cluster => warn(format!("no variables for AWS's tools: {e}")),
            Err(e) => return Err(e),
        }
    }
    match gateway::kms::variables(cluster_dir) {
        Ok(more) => {
            // An emulator takes over STS from the control plane.
            variables.retain(|(name, _)| more.iter().all(|(other, _)| other != name));
            variables.extend(more);
        }
        Err(e) => warn(format!("no variables for the KMS API: {e}")),
    }
    match gateway::kmip::variables(cluster_dir) {
        Ok(more) => variables.extend(more),
        Err(e) => warn(format!("no variables for KMIP: {e}")),
    }
    Ok(variables)
}
