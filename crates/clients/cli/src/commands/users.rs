//! `user …`

use serde_json::{Map, Value, json};
use strongroom_client::Call as _;
use strongroom_vault::level::HAS_DUAL_CONTROL;
use strongroom_wire::message::{
    ChangePassword, CreateUser, DeleteUser, DisablePassword, Role, RotatePassword, SetUserCap,
    TransferAndDeleteUser,
};

use super::{PasswordPrompt, Session, asked, files, lifecycle, quorum, request_words, workloads};
use crate::error::{Result, usage};
use crate::grammar::{ChangeMfaCommand, ChangeQuorumCommand, Credentials, UserArg, UserCommand};
use crate::times;

/// `user …`
pub(super) fn run(
    session: &mut Session,
    command: &UserCommand,
    prompt: &mut dyn PasswordPrompt,
) -> Result<Value> {
    match command {
        UserCommand::List => Ok(json!({ "users": all(session, false)? })),
        UserCommand::Create { credentials: Credentials { user, password }, public_key, .. } => {
            let (signing_key, mut shown) =
                (public_key.as_deref().map(files::public_key).transpose()?, shown(user));
            if let Some(key) = &signing_key {
                // An older HSM would create the user without it.
                if session.quorum_values()?.level < HAS_DUAL_CONTROL {
                    return Err(usage!(
                        "--public-key needs cluster level {HAS_DUAL_CONTROL}: finish the upgrade with `strongroom upgrade --raise`"
                    ));
                }
                shown["key"] = json!(request_words::fingerprint(key));
            }
            let password = asked(password, prompt, true)?.as_bytes().to_vec();
            let (name, role, signing_key) =
                (user.username.clone(), user.role.wire().into(), signing_key.unwrap_or_default());
            session.create_user(CreateUser {
                user: name,
                role,
                password,
                key: None,
                signing_key,
                login_key: Vec::new(),
                kms_access_hash: Vec::new(),
            })?;
            Ok(shown)
        }
        UserCommand::Unlock { username, sign_with } => {
            quorum::unlock(session, username, sign_with, prompt)
        }
        UserCommand::ChangePassword { credentials, keep_previous: Some(seconds), .. } => {
            let Credentials { user, password } = credentials;
            session.rotate_password(RotatePassword {
                user: user.username.clone(),
                role: user.role.wire().into(),
                password: asked(password, prompt, true)?.as_bytes().to_vec(),
                keep_previous_seconds: *seconds,
            })?;
            Ok(shown(user))
        }
        UserCommand::ChangePassword { credentials, deregister_mfa, deregister_quorum, .. } => {
            let Credentials { user, password } = credentials;
            let password = asked(password, prompt, true)?;
            session.change_password(ChangePassword {
                user: user.username.clone(),
                role: user.role.wire().into(),
                password: password.as_bytes().to_vec(),
                old_password: None,
                deregister_mfa: *deregister_mfa,
                deregister_quorum: *deregister_quorum,
            })?;
            Ok(shown(user))
        }
        UserCommand::ListDeleted => lifecycle::list_users(session),
        UserCommand::Undelete(args) => lifecycle::undelete_user(session, args, prompt),
        UserCommand::Delete { user, keys_to: Some(new_owner), allow_duplicates, .. } => {
            session.transfer_and_delete_user(TransferAndDeleteUser {
                user: user.username.clone(),
                role: user.role.wire().into(),
                new_owner: new_owner.clone(),
                allow_duplicates: *allow_duplicates,
            })?;
            Ok(shown(user))
        }
        UserCommand::Delete { user, .. } => {
            let delete = DeleteUser { user: user.username.clone(), role: user.role.wire().into() };
            session.delete_user(delete)?;
            Ok(shown(user))
        }
        UserCommand::Issuer(command) => workloads::issuer(session, command),
        UserCommand::Binding(command) => workloads::binding(session, command),
        UserCommand::DisablePassword { user, .. } => {
            let role = user.role.wire();
            session.disable_password(DisablePassword {
                user: user.username.clone(),
                role: role.into(),
            })?;
            Ok(json!({ "username": user.username, "role": role_name(role) }))
        }
        UserCommand::SetCap { username, percent, .. } => {
            session.set_user_cap(SetUserCap { user: username.clone(), percent: *percent })?;
            Ok(
                json!({ "username": username, "cap-percent": Some(percent).filter(|it| **it < 100) }),
            )
        }
        UserCommand::Replicate { .. } => {
            Err(usage!("replicate requires --source-cluster-id and --destination-cluster-id"))
        }
        UserCommand::ChangeMfa(ChangeMfaCommand::TokenSign(args)) => {
            quorum::change_mfa(session, args, prompt)
        }
        UserCommand::ChangeQuorum(ChangeQuorumCommand::TokenSign(command)) => {
            quorum::register(session, command, prompt)
        }
    }
}

/// A role's name in the output.
pub(super) fn role_name(role: Role) -> &'static str {
    match role {
        Role::CryptoUser => "crypto-user",
        Role::Admin => "admin",
        Role::Auditor => "auditor",
        Role::UnactivatedAdmin => "unactivated-admin",
        Role::ApplianceUser => "internal(APPLIANCE_USER)",
        Role::Unspecified => "unknown",
    }
}

/// The user that a command was about.
pub(super) fn shown(user: &UserArg) -> Value {
    json!({ "username": user.username, "role": role_name(user.role.wire()) })
}

/// One user, as the guide shows one that was replicated: with an empty list if it has no key.
pub(super) fn find(session: &mut Session, name: &str) -> Result<Value> {
    let user = all(session, true)?.into_iter().find(|user| user["username"] == *name);
    user.ok_or_else(|| usage!("There is no user {name}"))
}

/// All users. The list shows `quorum` for those who approve.
fn all(session: &mut Session, quorum: bool) -> Result<Vec<Value>> {
    let reply = session.list_users()?;
    let users = reply.users.iter().map(|user| {
        let enabled = || json!([{ "strategy": "token-sign", "status": "enabled" }]);
        let mut shown = Map::new();
        shown.insert("username".into(), json!(user.user));
        shown.insert("role".into(), json!(role_name(user.role())));
        // CloudHSM has three answers, so it is a string.
        shown.insert("locked".into(), json!(if user.locked { "true" } else { "false" }));
        shown.insert("mfa".into(), if user.mfa { enabled() } else { json!([]) });
        if user.quorum || quorum {
            shown.insert("quorum".into(), if user.quorum { enabled() } else { json!([]) });
        }
        if user.password_disabled {
            shown.insert("password".into(), json!("disabled"));
        }
        if let Some(percent) = user.cap_percent {
            shown.insert("cap-percent".into(), json!(percent));
        }
        if user.previous_password_until_ms != 0 {
            let until = times::shown(user.previous_password_until_ms);
            shown.insert("previous-password-valid-until".into(), json!(until));
        }
        shown.insert("cluster-coverage".into(), json!("full"));
        Value::Object(shown)
    });
    Ok(users.collect())
}
