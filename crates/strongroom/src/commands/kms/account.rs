//! The commands of a KMS account's owner. They print JSON.

use serde_json::{Value, json};
use strongroom_kms::{AccessKey, AccountOwner, ListenerKind, PolicyFinding, UserRights, XKS_PATH};

use super::arguments::{
    AccessKeyCommand, KmsCommand, Reach, RightsArgument, SharedCommand, XksCommand,
};
use crate::error::Error;
use crate::steps::say;

pub(super) fn run(owner: &AccountOwner, command: &KmsCommand) -> Result<(), Error> {
    match command {
        KmsCommand::Init { account, region } => {
            owner.init(account, region)?;
            print(&json!({ "Account": account, "Region": region }));
        }
        KmsCommand::AccessKey(AccessKeyCommand::Create { user, rights }) => {
            let rights = match rights {
                RightsArgument::None => UserRights::None,
                RightsArgument::ReadOnly => UserRights::ReadOnly,
                RightsArgument::Use => UserRights::Use,
                RightsArgument::Full => UserRights::Full,
            };
            let settings =
                AccessKey { user: user.clone(), rights: rights.into(), ..AccessKey::default() };
            let (id, secret) = owner.create_access_key(ListenerKind::Kms, &settings)?;
            // The form that `credential_process` of AWS's SDKs reads.
            print(&json!({ "Version": 1, "AccessKeyId": id, "SecretAccessKey": secret.text() }));
        }
        KmsCommand::Xks(XksCommand::Create { reach, xks_prefix }) => {
            let (id, secret) = owner.create_access_key(ListenerKind::Xks, &settings(reach))?;
            print(&json!({
                "XksProxyUriPath": xks_prefix.clone().unwrap_or_default() + XKS_PATH,
                "XksProxyAuthenticationCredential": { "AccessKeyId": id, "RawSecretAccessKey": secret.text() },
            }));
        }
        KmsCommand::Xks(XksCommand::Set { id, reach }) => {
            owner.change_access_key(ListenerKind::Xks, id, Some(&settings(reach)))?
        }
        KmsCommand::AccessKey(AccessKeyCommand::Shared(command)) => {
            shared(owner, ListenerKind::Kms, command)?
        }
        KmsCommand::Xks(XksCommand::Shared(command)) => shared(owner, ListenerKind::Xks, command)?,
        KmsCommand::CheckPolicies => check_policies(owner)?,
        KmsCommand::ResetPolicy { key } => owner.reset_policy(key)?,
    }
    Ok(())
}

fn check_policies(owner: &AccountOwner) -> Result<(), Error> {
    let findings = owner.check_policies()?;
    let show = |it: &PolicyFinding| json!({ "KeyArn": it.key_arn, "WouldBeRefused": it.faults, "MeaningChanged": it.changes });
    print(&findings.iter().map(show).collect());
    if findings.is_empty() {
        return Ok(());
    }
    Err(Error::Usage(
        "these policies stay in force: correct each one, or confirm it, with `aws kms put-key-policy`".to_owned(),
    ))
}

fn shared(owner: &AccountOwner, door: ListenerKind, command: &SharedCommand) -> Result<(), Error> {
    let show = |(id, key): (String, AccessKey)| match door {
        ListenerKind::Kms => {
            json!({ "AccessKeyId": id, "UserName": key.user, "Rights": format!("{:?}", key.rights()) })
        }
        ListenerKind::Xks => {
            json!({ "AccessKeyId": id, "Keys": key.keys, "DisabledKeys": key.disabled, "Principals": key.principals })
        }
    };
    match command {
        SharedCommand::List => print(&owner.access_keys(door)?.into_iter().map(show).collect()),
        SharedCommand::Delete { id } => owner.change_access_key(door, id, None)?,
    }
    Ok(())
}

fn settings(Reach { key, disabled_key, principal }: &Reach) -> AccessKey {
    AccessKey {
        keys: key.clone(),
        disabled: disabled_key.clone(),
        principals: principal.clone(),
        ..AccessKey::default()
    }
}

fn print(value: &Value) {
    say(format_args!("{value:#}"));
}
