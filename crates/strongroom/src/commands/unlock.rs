//! `strongroom unlock`: the owner lets an admin who is locked out log in again, or approve again.

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;
use strongroom_crypto::Hash;
use strongroom_files::hex;
use strongroom_owner::OwnerSecret;
use strongroom_provisioner::admin::ownership_of;
use strongroom_provisioner::directory::{clusters, read_file};
use strongroom_provisioner::driver::connect_to_leader;
use strongroom_provisioner::{Error, Result, bail, certificates};
use strongroom_vault::level::HAS_DUAL_CONTROL;
use strongroom_wire::admin::UnlockAdmin;
use strongroom_wire::cure;

use super::prompts::read_secret;
use super::{json_output, print_result};
use crate::commands::arguments::ClusterOptions;

#[derive(Args)]
pub(crate) struct UnlockOptions {
    /// The admin's name
    name: String,
    /// customerCA's private key
    #[arg(long, value_name = "FILE", conflicts_with = "signature")]
    sign_with: Option<PathBuf>,
    /// A signature of the statement, made where that key is kept
    #[arg(long, value_name = "FILE")]
    signature: Option<PathBuf>,
    /// On servers: also set a new password, whether or not the admin is locked
    #[arg(long, conflicts_with_all = ["sign_with", "signature"])]
    reset_password: bool,
    /// A file whose first line is that password [default: ask]
    #[arg(long, value_name = "FILE", requires = "reset_password", conflicts_with_all = ["sign_with", "signature"])]
    new_password_file: Option<PathBuf>,
    /// On servers: replace the admin's lost signing key with this public key instead. It needs the admin's password, and ends MFA
    #[arg(long, value_name = "FILE", conflicts_with_all = ["sign_with", "signature", "reset_password"])]
    replace_key: Option<PathBuf>,
    /// A file whose first line is the admin's present password [default: ask]
    #[arg(long, value_name = "FILE", requires = "replace_key", conflicts_with_all = ["sign_with", "signature", "reset_password"])]
    admin_password_file: Option<PathBuf>,
    #[command(flatten)]
    region: ClusterOptions,
}

/// Unlocks the admin. Without a key or a signature, it writes the statement to sign and fails.
pub(crate) fn run(options: &UnlockOptions) -> Result {
    if options.reset_password {
        return reset_password(options);
    }
    if let Some(file) = &options.replace_key {
        return replace_key(options, file);
    }
    let target = options.region.open_as_owner(&options.region.prompts())?;
    let region = clusters::default(target.dir())?;
    let (mut hsm, status) = connect_to_leader(&region, &region.description()?.serving())?;
    let name = options.name.to_ascii_lowercase();
    let Some(admin) = status.locked_admins.iter().find(|admin| admin.name == name).cloned() else {
        bail!(
            "{name} is not a locked admin. {} lists the locked users, if the HSMs have version 0.3.0 or later. For a \
             forgotten password on servers, add --reset-password",
            cure!(region, "status")
        );
    };
    let statement = admin.unlock_statement(&status.cluster_id);
    let signature = match (&options.sign_with, &options.signature, target.kit()) {
        (Some(key), ..) => certificates::sign(key, statement.as_bytes())?.1,
        (None, Some(file), _) => read_file(file, strongroom_files::pem::binary)?.to_vec(),
        (None, None, Some(kit)) => kit.customer_ca().sign_message(statement.as_bytes())?.1,
        (None, None, None) => {
            let file = region.dir().join("unlock-statement");
            strongroom_seal::write_atomically(&file, statement.as_bytes())?;
            json_output::set(json!({ "statement": json_output::path(&file) }));
            bail!(
                "{name} is still locked: add --sign-with customerCA.key. If that key is elsewhere, run `openssl dgst \
                 -sha256 -sign customerCA.key -out unlock.sig {}` there, and add --signature unlock.sig",
                file.display()
            );
        }
    };
    hsm.unlock_admin(UnlockAdmin { admin: Some(admin), signature })?;
    json_output::set(json!({ "name": name, "password-reset": false }));
    print_result(format_args!("{name} is unlocked. The password is unchanged."));
    Ok(())
}

fn reset_password(options: &UnlockOptions) -> Result {
    let session = options.region.open_session(&options.region.prompts())?;
    let (name, file) = (options.name.to_ascii_lowercase(), options.new_password_file.as_deref());
    let password = read_secret(
        OwnerSecret::AdminPassword,
        true,
        file,
        (&format!("password of {name}"), "--new-password-file"),
    )?;
    let (mut hsm, status) = connect_to_leader(&session.dir, &session.dir.description()?.serving())?;
    ownership_of(&status)?;
    hsm.reset_admin_password(&session.kit, &name, password.as_bytes())?;
    json_output::set(json!({ "name": name, "password-reset": true }));
    print_result(format_args!(
        "{name} has the new password, and its logins have ended. Its keys for MFA and approvals are unchanged."
    ));
    Ok(())
}

fn replace_key(options: &UnlockOptions, file: &Path) -> Result {
    let public_key = strongroom_cli::read_public_key(file).map_err(Error::Usage)?;
    let hash = format!("sha256:{}", hex(&Hash::Sha256.digest(&public_key)));
    let session = options.region.open_session(&options.region.prompts())?;
    let (name, file) = (options.name.to_ascii_lowercase(), options.admin_password_file.as_deref());
    let (mut hsm, status) = connect_to_leader(&session.dir, &session.dir.description()?.serving())?;
    if status.level < HAS_DUAL_CONTROL {
        bail!(
            "--replace-key needs cluster level {HAS_DUAL_CONTROL}: see {}",
            cure!(session.dir, "upgrade")
        );
    }
    let password = read_secret(
        OwnerSecret::AdminPassword,
        false,
        file,
        (&format!("password of {name}"), "--admin-password-file"),
    )?;
    hsm.replace_admin_key(&session.kit, (&name, password.as_bytes()), public_key)?;
    json_output::set(json!({ "name": name, "password-reset": false, "key": hash }));
    print_result(format_args!(
        "{name} now approves with the key {hash}, and has no MFA. Keys that name {name} as an approver keep the old key until \
         `cloudhsm-cli key set-approvers --renew-keys`."
    ));
    Ok(())
}
