//! Logs in as somebody who may read audit logs.

use strongroom_client::{Client, Config};
use strongroom_provisioner::directory::{ClusterDir, copies, log_in_admin};
use strongroom_provisioner::reconcile::client_config;
use strongroom_provisioner::{Result, usage};
use strongroom_wire::message::Role;
use zeroize::Zeroizing;

const PROGRAM: &str = concat!("strongroom ", env!("CARGO_PKG_VERSION"));

/// A client of the region, or of the configuration that STRONGROOM_CONFIG names, logged in as
/// CLOUDHSM_ROLE and CLOUDHSM_PIN say, else as the region's first admin.
///
/// # Errors
/// If there is no login, or the cluster refuses it.
pub fn connect(cluster_dir: &ClusterDir) -> Result<Client> {
    copies::check_own_cluster(cluster_dir)?;
    let config = match cluster_dir.client_config() {
        file if file.exists() => client_config::read(cluster_dir)?,
        _ => Config::load()?,
    };
    let client = Client::open(config, PROGRAM)?;
    let role = std::env::var("CLOUDHSM_ROLE").ok();
    let pin = std::env::var("CLOUDHSM_PIN").ok().map(Zeroizing::new);
    let role = match role.as_deref() {
        Some("admin") => Some(Role::Admin),
        Some("auditor") => Some(Role::Auditor),
        Some("appliance-user") => Some(Role::ApplianceUser),
        // A crypto user may not; `strongroom env` sets one for programs.
        _ => None,
    };
    match (role, &pin) {
        (Some(role), Some(pin)) => {
            let (user, password) =
                pin.split_once(':').ok_or_else(|| usage!("CLOUDHSM_PIN must be user:password"))?;
            client.login(user, role, password.as_bytes())?;
        }
        _ => {
            let credentials = cluster_dir.credentials()?.ok_or_else(|| {
                usage!(
                    "only admins and auditors can read the audit log: set CLOUDHSM_ROLE=admin or auditor, and \
                     CLOUDHSM_PIN=user:password"
                )
            })?;
            log_in_admin(cluster_dir, &client, &credentials.admin)?;
        }
    }
    Ok(client)
}
