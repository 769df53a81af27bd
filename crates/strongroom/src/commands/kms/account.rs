//! The commands of a KMS account's owner. They print JSON.

use std::path::Path;

use serde_json::{Value, json};
use strongroom_kms::{
    AccessKey, AccountOwner, ListenerKind, PolicyFinding, RoleSummary, SecretAccessKey, UserRights,
    XKS_PATH,
};
use strongroom_provisioner::directory::read_file;
use strongroom_provisioner::{Error, Result, usage};

use super::arguments::{
    AccessKeyCommand, KmsCommand, ListOrDeleteCommand, RightsArgument, RoleCommand, XksCommand,
    XksPermissions,
};
use crate::commands::print;

const SECRET_VARIABLE: &str = "STRONGROOM_KMS_SECRET_ACCESS_KEY";

pub(crate) fn run(owner: &AccountOwner, command: &KmsCommand) -> Result {
    match command {
        KmsCommand::Init { account, region } => {
            owner.init(account, region).map_err(Error::other)?;
            print_json(&json!({ "Account": account, "Region": region }));
        }
        KmsCommand::AccessKey(AccessKeyCommand::Create { user, rights, id, secret_file }) => {
            let settings = AccessKey {
                user: user.clone(),
                rights: user_rights(*rights).into(),
                ..AccessKey::default()
            };
            let chosen = chosen_secret(secret_file.as_deref())?;
            let is_chosen = chosen.is_some();
            let (id, secret) = owner
                .create_access_key(ListenerKind::Kms, &settings, id.as_deref(), chosen)
                .map_err(Error::other)?;
            // The form that `credential_process` of AWS's SDKs reads.
            let mut output = json!({ "Version": 1, "AccessKeyId": id });
            if !is_chosen {
                output["SecretAccessKey"] = secret.text().into();
            }
            print_json(&output);
        }
        KmsCommand::Xks(XksCommand::Create { permissions, xks_prefix }) => {
            let (id, secret) = owner
                .create_access_key(ListenerKind::Xks, &settings(permissions), None, None)
                .map_err(Error::other)?;
            print_json(&json!({
                "XksProxyUriPath": xks_prefix.clone().unwrap_or_default() + XKS_PATH,
                "XksProxyAuthenticationCredential": { "AccessKeyId": id, "RawSecretAccessKey": secret.text() },
            }));
        }
        KmsCommand::Xks(XksCommand::Set { id, permissions }) => owner
            .change_access_key(ListenerKind::Xks, id, Some(&settings(permissions)))
            .map_err(Error::other)?,
        KmsCommand::AccessKey(AccessKeyCommand::Shared(command)) => {
            shared(owner, ListenerKind::Kms, command)?
        }
        KmsCommand::Xks(XksCommand::Shared(command)) => shared(owner, ListenerKind::Xks, command)?,
        KmsCommand::Role(command) => role(owner, command).map_err(Error::other)?,
        KmsCommand::CheckPolicies => check_policies(owner)?,
        KmsCommand::ResetPolicy { key } => owner.reset_policy(key).map_err(Error::other)?,
    }
    Ok(())
}

fn role(
    owner: &AccountOwner,
    command: &RoleCommand,
) -> std::result::Result<(), strongroom_kms::Error> {
    let show = |role: &RoleSummary| {
        let bindings = role
            .bindings
            .iter()
            .map(|it| json!({ "Id": it.id, "Issuer": it.issuer, "Subject": it.subject }));
        json!({ "Arn": role.arn, "Rights": format!("{:?}", role.rights), "Bindings": Value::from_iter(bindings) })
    };
    match command {
        RoleCommand::List => owner.roles().map(|all| print_json(&all.iter().map(show).collect())),
        RoleCommand::Set { name, rights } => owner.set_role_rights(name, user_rights(*rights)),
        RoleCommand::RevokeSessions => owner.revoke_role_sessions(),
    }
}

fn user_rights(rights: RightsArgument) -> UserRights {
    match rights {
        RightsArgument::None => UserRights::None,
        RightsArgument::ReadOnly => UserRights::ReadOnly,
        RightsArgument::Use => UserRights::Use,
        RightsArgument::Full => UserRights::Full,
    }
}

fn chosen_secret(file: Option<&Path>) -> Result<Option<SecretAccessKey>> {
    let Some(file) = file else {
        return Ok(std::env::var(SECRET_VARIABLE).ok().map(SecretAccessKey::from));
    };
    let text = read_file(file, strongroom_files::text::decode)?;
    Ok(Some(SecretAccessKey::of(text.lines().next().unwrap_or_default().trim())))
}

fn check_policies(owner: &AccountOwner) -> Result {
    let findings = owner.check_policies().map_err(Error::other)?;
    let show = |it: &PolicyFinding| json!({ "KeyArn": it.key_arn, "WouldBeRefused": it.faults, "MeaningChanged": it.changes });
    print_json(&findings.iter().map(show).collect());
    if findings.is_empty() {
        return Ok(());
    }
    Err(usage!(
        "these policies stay in force, except as noted: correct each one, or confirm it, with `aws kms put-key-policy`"
    ))
}

fn shared(owner: &AccountOwner, listener: ListenerKind, command: &ListOrDeleteCommand) -> Result {
    let show = |(id, key): (String, AccessKey)| match listener {
        ListenerKind::Kms => {
            json!({ "AccessKeyId": id, "UserName": key.user, "Rights": format!("{:?}", key.rights()) })
        }
        ListenerKind::Xks => {
            json!({ "AccessKeyId": id, "Keys": key.keys, "DisabledKeys": key.disabled, "Principals": key.principals })
        }
    };
    match command {
        ListOrDeleteCommand::List => print_json(
            &owner.access_keys(listener).map_err(Error::other)?.into_iter().map(show).collect(),
        ),
        ListOrDeleteCommand::Delete { id } => {
            owner.change_access_key(listener, id, None).map_err(Error::other)?
        }
    }
    Ok(())
}

fn settings(XksPermissions { key, disabled_key, principal }: &XksPermissions) -> AccessKey {
    AccessKey {
        keys: key.clone(),
        disabled: disabled_key.clone(),
        principals: principal.clone(),
        ..AccessKey::default()
    }
}

fn print_json(value: &Value) {
    print(format_args!("{value:#}"));
}
