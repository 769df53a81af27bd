//! Logs in as somebody who may read audit logs.

use strongroom_client::config::{ConnectTarget, Environment, has_local_hsm};
use strongroom_client::pkcs11::CKR_DEVICE_ERROR;
use strongroom_client::{Client, Config};
use strongroom_provisioner::client_config;
use strongroom_provisioner::directory::{ClusterDir, copies, log_in_admin};
use strongroom_provisioner::{Error, usage};
use strongroom_wire::message::Role;
use zeroize::Zeroizing;

const PROGRAM: &str = concat!("strongroom ", env!("CARGO_PKG_VERSION"));

/// A client of the region, or of the configuration that STRONGROOM_CONFIG names, logged in as
/// CLOUDHSM_ROLE and CLOUDHSM_PIN say, else as the region's first admin. A configured token or key replaces an auditor's
/// password.
///
/// # Errors
/// If there is no login, or the cluster refuses it.
pub fn connect(cluster_dir: &ClusterDir) -> Result<Client, LoginError> {
    let client = open(cluster_dir)?;
    let role = std::env::var("CLOUDHSM_ROLE").ok();
    let pin = std::env::var("CLOUDHSM_PIN").ok().map(Zeroizing::new);
    let role = match role.as_deref() {
        Some("admin") => Some(Role::Admin),
        Some("auditor") => Some(Role::Auditor),
        Some("appliance-user") => Some(Role::ApplianceUser),
        // A crypto user may not; `strongroom env` sets one for programs.
        _ => None,
    };
    // Without a role, the region's admin comes first: the token or key may be a crypto user's.
    let uses_workload_credential = client.config().login.is_some()
        && match role {
            Some(role) => role == Role::Auditor,
            None => cluster_dir.credentials()?.is_none(),
        };
    match (role, &pin) {
        _ if uses_workload_credential => {
            client
                .login_workload(Role::Auditor)
                .map_err(|error| LoginError { error: error.into(), may_retry: true })?;
        }
        (Some(role), Some(pin)) => {
            let (user, password) =
                pin.split_once(':').ok_or_else(|| usage!("CLOUDHSM_PIN must be user:password"))?;
            client.login(user, role, password.as_bytes())?;
        }
        _ => {
            let remembered = client.remembered_login().filter(|it| it.role() != Role::CryptoUser);
            if let Some(login) =
                remembered.filter(|_| matches!(cluster_dir.credentials(), Ok(None)))
            {
                client.resume_remembered(&login)?;
                return Ok(client);
            }
            let credentials = cluster_dir.credentials()?.ok_or_else(|| {
                usage!(
                    "only admins and auditors can read the audit log and list all keys: set CLOUDHSM_ROLE=admin or auditor, and \
                     CLOUDHSM_PIN=user:password"
                )
            })?;
            log_in_admin(cluster_dir, &client, &credentials.admin)?;
        }
    }
    Ok(client)
}

/// The same client without a login.
///
/// # Errors
/// If the configuration is wrong, or no HSM answers.
pub fn open(cluster_dir: &ClusterDir) -> Result<Client, Error> {
    copies::check_own_cluster(cluster_dir)?;
    let config = match cluster_dir.client_config() {
        file if file.exists() => {
            let mut config = client_config::read(cluster_dir)?;
            config.apply_login_variables(&Environment::current())?;
            config
        }
        _ => Config::load()?,
    };
    // A mistyped `--dir` must not create an empty local HSM.
    if !cluster_dir.is_default()
        && matches!(&config.target, ConnectTarget::Local { dir } if !has_local_hsm(dir))
    {
        return Err(cluster_dir.no_region());
    }
    // Scripts may rely on this fallback, so it is no error.
    if !cluster_dir.is_default() && !cluster_dir.dir().exists() {
        let dir = cluster_dir.dir().display();
        tracing::warn!("{dir} does not exist, so this uses the clients' default HSM: check --dir");
    }
    Ok(Client::open(config, PROGRAM)?)
}

/// Why [`connect`] failed.
#[derive(Debug)]
pub struct LoginError {
    error: Error,
    /// Repeating a wrong password would lock the user out. A refused token or key locks nobody out.
    pub(crate) may_retry: bool,
}

impl From<Error> for LoginError {
    fn from(error: Error) -> Self {
        let may_retry = matches!(&error, Error::Client(cause) if cause.ckr() == CKR_DEVICE_ERROR);
        Self { error, may_retry }
    }
}

impl From<strongroom_client::Error> for LoginError {
    fn from(error: strongroom_client::Error) -> Self {
        Error::from(error).into()
    }
}

impl From<LoginError> for Error {
    fn from(failure: LoginError) -> Self {
        failure.error
    }
}
