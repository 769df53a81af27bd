//! `quorum token-sign …`, `user change-quorum …`, `user change-mfa …`

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use strongroom_client::Call as _;
use strongroom_vault::{quorum, requests};
use strongroom_wire::message::{
    ChangeMfa, DeleteQuorumTokens, GenerateQuorumToken, MfaChallenge, QuorumService,
    QuorumValuesReply, RegisterQuorumKey, SetQuorumValue, SetTokenTimeouts, SignerKey, UnlockByKey,
};

use super::signing_key::{SignaturePurpose, SigningKey};
use super::{PasswordPrompt, Session, files, request_words, tokens, users};
use crate::error::{Error, Result, bail, usage};
use crate::grammar::{ChangeMfaArgs, RegisterCommand, TimeoutArgs, TokenCommand, TokenScope};
use crate::key::KeyAttributes;

pub(super) fn run(
    session: &mut Session,
    command: &TokenCommand,
    prompt: &mut dyn PasswordPrompt,
) -> Result<Value> {
    match command {
        TokenCommand::Sign { token, username, signing } => {
            tokens::sign(token, username, signing, prompt)
        }
        TokenCommand::Generate { service, token, filter } => {
            let service = service.wire();
            let of_key = matches!(service, QuorumService::KeyUsage | QuorumService::KeyManagement);
            let key = match (of_key, filter.is_empty()) {
                (true, false) => Some(session.find_one(filter)?),
                (true, true) => bail!(
                    "--service key-usage and key-management require --filter to select the key"
                ),
                (false, true) => None,
                (false, false) => bail!("--filter requires --service key-usage or key-management"),
            };
            let data = session.token(service, key)?;
            match service {
                QuorumService::Registration => tokens::write_registration(token, &data)?,
                _ => tokens::write_approval(token, &data)?,
            }
            Ok(json!({ "path": token }))
        }
        TokenCommand::List => list(session),
        TokenCommand::Delete { scope } => {
            let all = *scope == TokenScope::All;
            session.delete_quorum_tokens(DeleteQuorumTokens { all })?;
            Ok(json!("Deletion of quorum token(s) successful"))
        }
        TokenCommand::ListQuorumValues => {
            let QuorumValuesReply { user, quorum, cluster, enforces_requests, .. } =
                session.quorum_values()?;
            let mut values = json!({ "user": user, "quorum": quorum, "cluster": cluster });
            if enforces_requests {
                values["requests-enforced"] = json!(true);
            }
            Ok(values)
        }
        TokenCommand::SetQuorumValue { service, value, .. } => {
            let set = SetQuorumValue { service: service.wire().into(), value: *value };
            session.set_quorum_value(set)?;
            Ok(json!("Set Quorum Value successful"))
        }
        TokenCommand::ListTimeouts => {
            let timeouts =
                session.quorum_values()?.timeouts.ok_or(Error::UnexpectedReply("QuorumValues"))?;
            Ok(json!({ "generated": timeouts.generated, "approved": timeouts.approved }))
        }
        TokenCommand::SetTimeout { timeout: TimeoutArgs { generated, approved }, .. } => {
            let [generated, approved] = [generated, approved].map(|given| given.unwrap_or(0));
            session.set_token_timeouts(SetTokenTimeouts { generated, approved })?;
            Ok(json!("Set token timeout successful"))
        }
    }
}

/// Lists admin tokens one by one, and counts key tokens.
fn list(session: &mut Session) -> Result<Value> {
    let reply = session.list_quorum_tokens()?;
    let mut shown = Vec::new();
    let mut of_keys: BTreeMap<(String, &str, u64), u64> = BTreeMap::new();
    for token in reply.tokens {
        let service = tokens::service_name(token.service());
        if token.handle != 0 {
            *of_keys.entry((token.user, service, token.handle)).or_default() += 1;
            continue;
        }
        shown.push(json!({
            "username": token.user,
            "service": service,
            "approvals-required": { "value": token.approvals_required },
            // Signatures are collected in the file: the HSM sees them with the command.
            "number-of-approvals": { "value": 0 },
            "token-timeout-seconds": { "value": token.seconds_left },
            "cluster-coverage": "full"
        }));
    }
    shown.extend(of_keys.into_iter().map(|((user, service, handle), count)| {
        json!({
            "username": user,
            "service": service,
            "key-reference": KeyAttributes::reference_of(handle),
            "minimum-token-count": count
        })
    }));
    Ok(json!({ "tokens": shown }))
}

/// `user change-quorum token-sign register`
pub(super) fn register(
    session: &mut Session,
    command: &RegisterCommand,
    prompt: &mut dyn PasswordPrompt,
) -> Result<Value> {
    let RegisterCommand::Register { sign_with, public_key, signed_token, present_key, .. } =
        command;
    let key = match (sign_with, public_key, signed_token) {
        (Some(name), ..) => {
            let key = SigningKey::open(name, prompt)?;
            if key.is_rsa() {
                // The proof below does not show that a card has PSS.
                key.sign(SignaturePurpose::Request, b"strongroom trial signature")?;
            }
            let approval_data = session.token(QuorumService::Registration, None)?;
            if !matches!(quorum::decode(&approval_data), Some((quorum::Service::Registration, ..)))
            {
                return Err(Error::UnexpectedReply("GenerateQuorumToken"));
            }
            let signature = key.sign(SignaturePurpose::Token, &approval_data)?;
            SignerKey {
                public_key: key.public_key,
                approval_data,
                signature,
                ..SignerKey::default()
            }
        }
        (None, Some(public_key), Some(token)) => {
            tokens::read_registration(token, files::public_key(public_key)?)?
        }
        _ => bail!("Give --sign-with, or --public-key and --signed-token"),
    };
    let fingerprint = request_words::fingerprint(&key.public_key);
    session.register_quorum_key(RegisterQuorumKey {
        key: Some(endorsed(key, present_key.as_deref(), prompt)?),
    })?;
    let (name, role) = session.user().ok_or_else(|| usage!("Not logged in"))?;
    let mut shown = json!({ "username": name, "role": users::role_name(role.wire()) });
    if sign_with.is_some() {
        shown["key"] = json!(fingerprint);
    }
    Ok(shown)
}

/// A new key with the signature of the user's present one, if that is given.
fn endorsed(
    mut key: SignerKey,
    present_key: Option<&str>,
    prompt: &mut dyn PasswordPrompt,
) -> Result<SignerKey> {
    if let Some(name) = present_key {
        let message = requests::endorsed_message(&key.approval_data, &key.public_key);
        key.endorsement =
            SigningKey::open(name, prompt)?.sign(SignaturePurpose::Request, &message)?;
    }
    Ok(key)
}

/// `user unlock`
pub(super) fn unlock(
    session: &mut Session,
    name: &str,
    sign_with: &str,
    prompt: &mut dyn PasswordPrompt,
) -> Result<Value> {
    let (key, user) = (SigningKey::open(sign_with, prompt)?, name.to_owned());
    let wanted =
        MfaChallenge { user: user.clone(), is_for_unlock: true, ..MfaChallenge::default() };
    let challenge = session.mfa_challenge(wanted)?.approval_data;
    let signature = key.sign(SignaturePurpose::Request, &requests::unlock_message(&challenge))?;
    session.unlock_by_key(UnlockByKey { user, challenge, signature })?;
    Ok(json!({ "username": name, "role": "admin", "locked": "false" }))
}

/// `user change-mfa token-sign`
pub(super) fn change_mfa(
    session: &mut Session,
    args: &ChangeMfaArgs,
    prompt: &mut dyn PasswordPrompt,
) -> Result<Value> {
    // MFA registers its key for quorum in any case.
    let ChangeMfaArgs { user, token, change_password, .. } = args;
    check_user_exists(session, &user.username)?;
    let key = match token {
        None => None,
        Some(token) => {
            let approval_data = session.token(QuorumService::Registration, None)?;
            let signature = sign_factor(prompt, token, &approval_data)?;
            let public_key = asked_path(prompt, "Enter public key PEM file path:", Path::new(""))?;
            let public_key = files::public_key(&public_key)?;
            let key = SignerKey { public_key, approval_data, signature, ..SignerKey::default() };
            Some(endorsed(key, args.present_key.as_deref(), prompt)?)
        }
    };
    let password = change_password.as_ref().map(|password| password.as_bytes().to_vec());
    session.change_mfa(ChangeMfa {
        user: user.username.clone(),
        role: user.role.wire().into(),
        key,
        password: password.unwrap_or_default(),
    })?;
    Ok(users::shown(user))
}

/// Writes `data` to the file `token`, where the key's holder signs it, and reads the signature.
pub(super) fn sign_factor(
    prompt: &mut dyn PasswordPrompt,
    token: &Path,
    data: &[u8],
) -> Result<Vec<u8>> {
    tokens::write_factor(token, data)?;
    let question = "Enter signed token file path (press enter if same as the unsigned token file):";
    tokens::read_factor(&asked_path(prompt, question, token)?, data)
}

/// Checks that the user exists before anyone signs.
fn check_user_exists(session: &mut Session, name: &str) -> Result<()> {
    let exists = session.list_users()?.users.iter().any(|user| user.user == name);
    if exists { Ok(()) } else { Err(usage!("There is no user {name}")) }
}

/// Asks for a path. An empty answer means `default`.
fn asked_path(prompt: &mut dyn PasswordPrompt, question: &str, default: &Path) -> Result<PathBuf> {
    let answer = prompt.line(&format!("{question} "))?;
    let answer = answer.trim();
    Ok(if answer.is_empty() { default.to_owned() } else { PathBuf::from(answer) })
}

impl Session {
    /// A new token's approval data.
    pub(super) fn token(&mut self, service: QuorumService, key: Option<u64>) -> Result<Vec<u8>> {
        let generate =
            GenerateQuorumToken { service: service.into(), handle: key.unwrap_or_default() };
        Ok(self.generate_quorum_token(generate)?.approval_data)
    }
}
