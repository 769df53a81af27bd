//! Files of quorum tokens and of second factors, version 2.0, as CloudHSM's user guide has them.
//!
//! People sign the token: 32 bytes, the SHA-256 of the approval data. A signature is RSA PKCS #1 v1.5 over it, as
//! `openssl pkeyutl -sign -pkeyopt digest:sha256` makes it.

use std::path::Path;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Map, Value, json};
use strongroom_crypto::Hash;
use strongroom_wire::limits::APPROVAL_SIGNATURES_MAX;
use strongroom_wire::message::{Approval, ApprovalSignature, QuorumService, SignerKey};

use super::review::ApprovalReview;
use super::signing_key::{SignaturePurpose, SigningKey};
use super::{PasswordPrompt, request_words};
use crate::attributes::parse_number;
use crate::error::{Error, Result, bail, usage};
use crate::grammar::SigningArgs;
use crate::key::KeyAttributes;
use crate::times;

const VERSION: &str = "2.0";

/// A service's name in files and output.
pub(super) fn service_name(service: QuorumService) -> &'static str {
    match service {
        QuorumService::User => "user",
        QuorumService::Quorum => "quorum",
        QuorumService::Cluster => "cluster",
        QuorumService::Registration => "registration",
        QuorumService::KeyUsage => "key-usage",
        QuorumService::KeyManagement => "key-management",
        QuorumService::Login | QuorumService::Unspecified => "unknown",
    }
}

/// The token that people see and sign.
fn token_of(approval_data: &[u8]) -> String {
    BASE64_STANDARD.encode(Hash::Sha256.digest(approval_data).as_slice())
}

/// The file of a token for approvers to sign.
pub(super) fn write_approval(path: &Path, approval_data: &[u8]) -> Result<()> {
    let (service, key, ..) =
        decode(approval_data).ok_or(Error::UnexpectedReply("GenerateQuorumToken"))?;
    let mut file = Map::new();
    file.insert("version".into(), json!(VERSION));
    file.insert("service".into(), json!(service_name(service)));
    if key != 0 {
        file.insert("key_reference".into(), json!(KeyAttributes::reference_of(key)));
    }
    file.insert("approval_data".into(), json!(BASE64_STANDARD.encode(approval_data)));
    file.insert("token".into(), json!(token_of(approval_data)));
    file.insert("signatures".into(), json!([]));
    write(path, &Value::Object(file))
}

/// The file of a token that proves a key.
pub(super) fn write_registration(path: &Path, approval_data: &[u8]) -> Result<()> {
    let token = json!({
        "approval_data": BASE64_STANDARD.encode(approval_data),
        "unsigned": token_of(approval_data),
        "signed": ""
    });
    write(path, &json!({ "version": VERSION, "tokens": [token] }))
}

/// The file of a second factor. One for the cluster, whereas CloudHSM has one for each HSM.
pub(super) fn write_factor(path: &Path, approval_data: &[u8]) -> Result<()> {
    let token = json!({ "unsigned": token_of(approval_data), "signed": "" });
    write(path, &json!({ "version": VERSION, "tokens": [token] }))
}

pub(super) fn write(path: &Path, file: &Value) -> Result<()> {
    std::fs::write(path, format!("{file:#}\n")).map_err(Error::file(path))
}

/// A token's service, key, requester and time in seconds.
fn decode(approval_data: &[u8]) -> Option<(QuorumService, u64, &str, u64)> {
    let (service, key, user, seconds) = strongroom_vault::quorum::decode(approval_data)?;
    Some((QuorumService::try_from(service as i32).ok()?, key.0, user, seconds))
}

/// A token's file and its approval data, if the fields that people read agree with the bytes that they sign.
fn read_token(path: &Path) -> Result<(Value, Vec<u8>)> {
    let file = read(path)?;
    let approval_data = bytes(path, &file, "approval_data")?;
    if file["token"].as_str() != Some(&token_of(&approval_data)) {
        return Err(wrong(path, "its token is not the SHA-256 of its approval_data"));
    }
    let (service, key, ..) =
        decode(&approval_data).ok_or_else(|| wrong(path, "its approval_data is not a token"))?;
    let (name, reference) = (&file["service"], &file["key_reference"]);
    let is_same_key = reference.is_null() || reference.as_str().and_then(parse_number) == Some(key);
    if !is_same_key || !(name.is_null() || name == service_name(service)) {
        let signed = request_words::quorum(service, key);
        return Err(wrong(
            path,
            &format!(
                "somebody has changed its service or key_reference. The bytes to sign are for {signed}"
            ),
        ));
    }
    Ok((file, approval_data))
}

/// `quorum token-sign sign`
pub(super) fn sign(
    path: &Path,
    username: &str,
    signing: &SigningArgs,
    prompt: &mut dyn PasswordPrompt,
) -> Result<Value> {
    let (_, data) = super::files::lock(path).and_then(|_lock| read_token(path))?;
    let (service, key, user, seconds) =
        decode(&data).ok_or_else(|| wrong(path, "its approval_data is not a token"))?;
    let (role, power) = match service {
        QuorumService::User => (
            "admin",
            "create, delete or take over any user, also an admin, or replicate any key".to_owned(),
        ),
        QuorumService::Quorum => ("admin", "set any quorum value, also to 1".to_owned()),
        QuorumService::Cluster => {
            ("admin", "set any policy of the cluster, or purge any deleted keys".to_owned())
        }
        QuorumService::KeyUsage => ("crypto-user", format!("use key {key:#018x} on any data")),
        QuorumService::KeyManagement => {
            ("crypto-user", format!("export, share, transfer or change key {key:#018x}"))
        }
        _ => {
            return Err(wrong(
                path,
                "it is for a login or a registration, and not for an approval",
            ));
        }
    };
    let facts = [
        ("service", service_name(service).to_owned()),
        ("generated", times::shown(seconds.saturating_mul(1000))),
        (
            "note",
            "a token names neither its cluster nor the operation: prefer --request".to_owned(),
        ),
    ];
    let facts = facts.map(|(name, value)| (name.to_owned(), value)).into();
    ApprovalReview {
        summary: format!("{user:?} can once {power}"),
        facts,
        hash: Hash::Sha256.digest(&data).to_vec(),
    }
    .confirm(signing, prompt)?;
    let key = SigningKey::open(&signing.sign_with, prompt)?;
    if !key.is_rsa() {
        bail!("Only an RSA key signs tokens: use yours, or have the command run with --request");
    }
    let (username, signature) = (
        username.to_lowercase(),
        BASE64_STANDARD.encode(key.sign(SignaturePurpose::Token, &data)?),
    );
    // Another approver may have signed it meanwhile.
    let _lock = super::files::lock(path)?;
    let (mut file, present) = read_token(path)?;
    if present != data {
        return Err(wrong(path, "it has another token now"));
    }
    let signatures = file["signatures"]
        .as_array_mut()
        .ok_or_else(|| wrong(path, "it has no list of signatures"))?;
    signatures.retain(|other| other["username"] != username);
    signatures.push(json!({ "username": username, "role": role, "signature": signature }));
    let count = signatures.len();
    write(path, &file)?;
    Ok(json!({ "path": path, "signatures": count }))
}

/// Reads the approvers' signatures.
pub(super) fn read_approval(path: &Path) -> Result<Approval> {
    let (file, approval_data) = read_token(path)?;
    let signatures =
        file["signatures"].as_array().ok_or_else(|| wrong(path, "it has no list of signatures"))?;
    if signatures.len() > APPROVAL_SIGNATURES_MAX {
        return Err(wrong(path, "it has more than 8 signatures"));
    }
    let signatures = signatures.iter().map(|signed| {
        let user = signed["username"]
            .as_str()
            .ok_or_else(|| wrong(path, "a signature has no username"))?;
        let signature = bytes(path, signed, "signature")?;
        Ok(ApprovalSignature { user: user.to_owned(), signature })
    });
    Ok(Approval { signatures: signatures.collect::<Result<_>>()?, approval_data })
}

/// A key with the registration token that it signed.
pub(super) fn read_registration(path: &Path, public_key: Vec<u8>) -> Result<SignerKey> {
    let file = read(path)?;
    let token = only_token(path, &file)?;
    Ok(SignerKey {
        public_key,
        approval_data: bytes(path, token, "approval_data")?,
        signature: bytes(path, token, "signed")?,
        endorsement: Vec::new(),
    })
}

/// The signature of a second factor; an error if the file belongs to another token.
pub(super) fn read_factor(path: &Path, approval_data: &[u8]) -> Result<Vec<u8>> {
    let file = read(path)?;
    let token = only_token(path, &file)?;
    if token["unsigned"].as_str() != Some(&token_of(approval_data)) {
        return Err(wrong(
            path,
            "it contains a different token from the one just written: sign that one",
        ));
    }
    bytes(path, token, "signed")
}

fn only_token<'a>(path: &Path, file: &'a Value) -> Result<&'a Value> {
    match file["tokens"].as_array().map(Vec::as_slice) {
        Some([token]) => Ok(token),
        _ => Err(wrong(path, "it must have exactly one token")),
    }
}

fn read(path: &Path) -> Result<Value> {
    let outer =
        ["version", "service", "key_reference", "approval_data", "token", "signatures", "tokens"];
    let inner = ["username", "role", "signature", "approval_data", "unsigned", "signed"];
    let file = super::files::object(path, &outer, &inner)?;
    if file["version"] != VERSION {
        return Err(wrong(path, "its version is not 2.0"));
    }
    Ok(file)
}

fn bytes(path: &Path, object: &Value, name: &str) -> Result<Vec<u8>> {
    let text = object[name].as_str().filter(|text| !text.is_empty());
    text.and_then(strongroom_files::pem::base64)
        .map(|bytes| bytes.to_vec())
        .ok_or_else(|| wrong(path, &format!("{name} is empty or not Base64")))
}

fn wrong(path: &Path, what: &str) -> Error {
    usage!("{} is not a valid token file: {what}", path.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(name: &str) -> std::path::PathBuf {
        std::env::temp_dir().join(format!("strongroom-tokens-{}-{name}", std::process::id()))
    }

    #[test]
    fn a_token_is_the_hash_of_its_data_and_a_file_that_says_else_is_none() {
        let path = file("approval");
        let about =
            (strongroom_vault::quorum::Service::KeyUsage, 1, strongroom_vault::Handle(0x68_0006));
        let data = strongroom_vault::quorum::approval_data(about, &[7; 16], "alice", 1);
        write_approval(&path, &data).ok().unwrap();
        let mut value = read(&path).ok().unwrap();
        assert_eq!(value["key_reference"], "0x0000000000680006");
        assert_eq!(value["service"], "key-usage");
        assert_eq!(value["token"], token_of(&data));
        value["signatures"] = json!([{"username": "a", "role": "admin", "signature": "AQID"}]);
        write(&path, &value).ok().unwrap();
        let approval = read_approval(&path).ok().unwrap();
        assert_eq!(approval.approval_data, data);
        assert_eq!(approval.signatures[0].signature, [1, 2, 3]);
        value["token"] = json!(token_of(b"other"));
        write(&path, &value).ok().unwrap();
        assert!(read_approval(&path).is_err());
        std::fs::remove_file(&path).unwrap();
    }

    #[test]
    fn a_factor_is_of_just_its_token() {
        let path = file("factor");
        write_factor(&path, b"data").ok().unwrap();
        assert!(read_factor(&path, b"data").is_err(), "it is not signed");
        let mut value = read(&path).ok().unwrap();
        value["tokens"][0]["signed"] = json!("AQID");
        write(&path, &value).ok().unwrap();
        assert_eq!(read_factor(&path, b"data").ok(), Some(vec![1, 2, 3]));
        assert!(read_factor(&path, b"other").is_err());
        std::fs::remove_file(&path).unwrap();
    }
}
