//! `strongroom audit`: the audit logs of the HSMs, exported, verified, searched, and shortened.
//!
//! ```text
//! export   an admin, or the appliance user, over port 2223 ── a file for each HSM
//! verify   files and the owner's certificate alone; no HSM is asked
//! query    files, or an HSM; as JSON or in CloudHSM's text form
//! prune    a file that verifies ── its HSM forgets what the file has
//! ```

#[path = "../../../../audit-tools/src/archive.rs"]
mod archive;
#[path = "arguments.rs"]
mod arguments;
#[path = "../../../../audit-tools/src/export.rs"]
mod export;
#[path = "../../../../audit-tools/src/query.rs"]
mod query;
#[path = "../../../../audit-tools/src/source.rs"]
mod source;
#[path = "../../../../audit-tools/src/verify.rs"]
pub(crate) mod verify;

use strongroom_client::{Client, Config};
use strongroom_wire::message::Role;
use zeroize::Zeroizing;

pub(crate) use arguments::{AuditCommand, TrustOptions};
pub(crate) use verify::verify_export;

use crate::error::Error;
use crate::region::Region;

const PROGRAM: &str = concat!("strongroom ", env!("CARGO_PKG_VERSION"));

/// Runs one.
///
/// # Errors
/// If a file does not read or verify, or the HSM refuses.
pub(crate) fn run(command: &AuditCommand) -> Result<(), Error> {
    match command {
        AuditCommand::Status(options) => export::status(options),
        AuditCommand::Export(options) => match &options.archive {
            Some(place) => archive::run(options, place),
            None => export::run(options),
        },
        AuditCommand::Policy(options) => export::policy(options),
        AuditCommand::Prune(options) => export::prune(options),
        AuditCommand::Verify(options) => verify::run(options),
        AuditCommand::Query(options) => query::run(options),
        AuditCommand::Tail(options) => query::tail(options),
    }
}

/// A client of the region, or of the configuration that STRONGROOM_CONFIG names, logged in as
/// CLOUDHSM_ROLE and CLOUDHSM_PIN say, else as the region's first admin.
///
/// # Errors
/// If there is no login, or the cluster refuses it.
fn connect(region: &Region) -> Result<Client, Error> {
    let config = match region.client_config() {
        file if file.exists() => crate::client_config::read(region)?,
        _ => Config::load()?,
    };
    let client = Client::open(config, PROGRAM)?;
    let role = std::env::var("CLOUDHSM_ROLE").ok();
    let pin = std::env::var("CLOUDHSM_PIN").ok().map(Zeroizing::new);
    let role = match role.as_deref() {
        Some("admin") => Some(Role::Admin),
        Some("appliance-user") => Some(Role::ApplianceUser),
        // A crypto user may not; `strongroom env` sets one for programs.
        _ => None,
    };
    match (role, &pin) {
        (Some(role), Some(pin)) => {
            let (user, password) = pin
                .split_once(':')
                .ok_or_else(|| Error::Usage("CLOUDHSM_PIN must be user:password".to_owned()))?;
            client.login(user, role, password.as_bytes())?;
        }
        _ => {
            let credentials = region.credentials()?.ok_or_else(|| {
                Error::Usage(
                    "an audit log is for admins: set CLOUDHSM_ROLE=admin and \
                     CLOUDHSM_PIN=user:password"
                        .to_owned(),
                )
            })?;
            crate::stored_secret::log_in_admin(region, &client, &credentials.admin)?;
        }
    }
    Ok(client)
}
