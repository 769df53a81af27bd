//! `strongroom credential`: named certificates for port 2226. The cluster accepts only those that it lists.

use serde_json::json;
use strongroom_kit::callers::{Caller, CallerRole, SHARED, check_name};
use strongroom_pki::calendar::extended_time;
use strongroom_planner::Command;
use strongroom_provisioner::admin::ownership_of;
use strongroom_provisioner::certificates::parse_certificate;
use strongroom_provisioner::directory::{OwnerDir, create_private_dir};
use strongroom_provisioner::driver::connect_to_leader;
use strongroom_provisioner::{Error, Progress, Result, bail};
use strongroom_wire::cure;
use strongroom_wire::ownership::Ownership;

use crate::{CommandEnvironment, OwnerSession, directory};

/// Makes `out` a directory for one person. With that person's existing directory, it renews the credential.
pub fn add(
    session: &OwnerSession,
    name: &str,
    role: CallerRole,
    out: &OwnerDir,
    progress: &Progress,
) -> Result {
    check_name(name)?;
    let (caller, description) =
        (Caller { role, name: Some(name.to_owned()), shared_id: 0 }, session.dir.description()?);
    let kits = || session.kit.with_predecessors().map(|it| &it.customer_ca().certificate.subject);
    let is_theirs = directory::stored_caller(out, role).is_some_and(|(stored, certificate)| {
        stored == caller && kits().any(|it| *it == certificate.issuer)
    });
    // An interrupted command may have left the key.
    let entries = out.dir().read_dir().into_iter().flatten().flatten();
    let is_empty =
        entries.map(|it| it.file_name()).all(|it| it.to_string_lossy().starts_with(role.name()));
    if !is_theirs && (!is_empty || out.caller(role).certificate.exists()) {
        bail!(
            "{} is not empty, and is not the directory of {caller}: choose a new --out",
            out.dir().display()
        );
    }
    session.change_ownership(format!("add-credential {caller}"), |ownership| {
        if ownership.credentials.iter().any(|it| it.name == name && !(is_theirs && it.role == role.name())) {
            bail!("{name} has a credential already. Revoke it first, or give its directory as --out to renew it");
        }
        create_private_dir(out.dir())?;
        directory::write_caller(out, &session.kit, &caller)?;
        directory::write_authorities(out, &session.kit)?;
        let config = session.dir.client_config();
        let text = std::fs::read(&config).map_err(Error::file(&config))?;
        strongroom_seal::write_atomically(&out.client_config(), &text)?;
        out.save_description(&description)?;
        ownership.credentials.retain(|it| it.name != name);
        ownership.credentials.push(caller.entry(&parse_certificate(&out.caller(role).certificate)?));
        Ok(())
    })?;
    let expires = parse_certificate(&out.caller(role).certificate)?.expires();
    progress.set(json!({
        "name": name,
        "role": role.name(),
        "expires": extended_time(expires),
        "directory": out.dir().to_string_lossy(),
    }));
    progress.line(format_args!(
        "{} has the credential {caller}. Give that directory to {name}, who uses it as --dir, and keep no copy.",
        out.dir().display()
    ));
    Ok(())
}

/// The cluster's credentials, and the holders of its kit.
pub fn list(owner_dir: &OwnerDir) -> Result<Ownership> {
    ownership_of(&connect_to_leader(owner_dir, &owner_dir.description()?.hsms)?.1)
}

/// Revokes a named credential, or all shared certificates.
pub fn revoke(session: &OwnerSession, name: &str, environment: CommandEnvironment<'_>) -> Result {
    let progress = environment.progress;
    let mut is_known = name == SHARED;
    let unconfirmed =
        session.change_ownership(format!("revoke-credential {name}"), |ownership| {
            if name == SHARED {
                // Not a counter: after a restore, that would make revoked certificates valid again.
                let mut id = [0; 8];
                strongroom_crypto::random(&mut id).map_err(Error::other)?;
                ownership.shared_id = u64::from_be_bytes(id) | 1;
            }
            for revoked in ownership.credentials.extract_if(.., |it| it.name == name) {
                is_known = true;
                // Its holder has seen the gateways' passwords.
                ownership.gateway_epoch += u64::from(revoked.role == CallerRole::Gateways.name());
            }
            Ok(())
        })?;
    // Also for an unknown name, because an interrupted command may have revoked it.
    directory::write_certificates(session, false)?;
    crate::run(&session.dir, Some(session), Command::UpdateGateways, environment)?;
    if !is_known {
        bail!(
            "the cluster has no credential named {name:?}, or no longer: see {}",
            cure!(session.dir, "credential list")
        );
    }
    let servers: Vec<_> = unconfirmed.iter().map(ToString::to_string).collect();
    progress.set(json!({ "name": name, "unconfirmed-servers": servers }));
    for server in unconfirmed {
        progress.line(format_args!(
            "! {server} does not respond. It learns of this from the others when it is back."
        ));
    }
    progress.line(match name {
        SHARED => {
            "All earlier copies of the shared operator.key and viewer.key are revoked.".to_owned()
        }
        _ => format!("The credential of {name} is revoked."),
    });
    Ok(())
}
