//! `quorum request …`, and a request's file.

use std::collections::BTreeSet;
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};
use strongroom_client::Call;
use strongroom_files::{hex, json, pem};
use strongroom_vault::requests::{denial_message, signed_message};
use strongroom_wire::message::{
    ApproveRequest, CancelRequest, DenyRequest, EnforceRequests, ListRequests, RequestInfo,
};

use super::review::ApprovalReview;
use super::signing_key::{SignaturePurpose, SigningKey};
use super::{PasswordPrompt, Session, files, request_words};
use crate::error::{Error, Result, bail, usage};
use crate::grammar::{RequestCommand, ReviewArgs};
use crate::times;

const FILE_FORMAT: &str = "strongroom-quorum-request-1";

pub(super) fn run(
    session: &mut Session,
    command: &RequestCommand,
    prompt: &mut dyn PasswordPrompt,
) -> Result<Value> {
    match command {
        RequestCommand::List => list(session),
        RequestCommand::Show { id, out, data } => {
            let request = find(session, *id)?;
            let (review, mut shown) = described(&request, data.as_deref())?;
            shown["details"] = Value::from_iter(review.lines());
            if let Some(path) = out {
                export(path, *id, request.statement)?;
            }
            Ok(shown)
        }
        RequestCommand::Approve { id, review } => {
            let RequestInfo { statement, denied_by, .. } = find(session, *id)?;
            if !denied_by.is_empty() {
                bail!("{denied_by} has denied request {id}, so it can't be approved");
            }
            session.approve_request(sign(*id, &statement, review, prompt)?)?;
            progress_after(session, *id)
        }
        RequestCommand::Sign { file, review } => sign_file(file, review, prompt),
        RequestCommand::Submit { file: path } => {
            let lock = path.is_file().then(|| files::lock(path)).transpose()?;
            let RequestFile { id, statement, signatures } = RequestFile::read(path)?;
            drop(lock);
            if signatures.is_empty() {
                bail!("{} has no signature: run `quorum request sign` on it first", path.display());
            }
            if find(session, id)?.statement != statement {
                bail!(
                    "{} is for another request than request {id} of this cluster",
                    path.display()
                );
            }
            let (count, mut refused) = (signatures.len(), Vec::new());
            for signature in signatures {
                let key = request_words::fingerprint(&signature.public_key);
                refused.extend(
                    session
                        .approve_request(signature)
                        .err()
                        .map(|error| format!("key {key}: {error}")),
                );
            }
            if !refused.is_empty() {
                bail!(
                    "{} of {count} signatures were accepted. Refused: {}",
                    count - refused.len(),
                    refused.join("; ")
                );
            }
            progress_after(session, id)
        }
        RequestCommand::Deny { id, sign_with } => {
            let mut denial = DenyRequest { id: *id, ..DenyRequest::default() };
            if let Some(name) = sign_with {
                let (statement, key) =
                    (find(session, *id)?.statement, SigningKey::open(name, prompt)?);
                denial.signature =
                    key.sign(SignaturePurpose::Request, &denial_message(&statement))?;
                denial.public_key = key.public_key;
            }
            session.deny_request(denial)?;
            Ok(json!({ "id": id, "status": "denied" }))
        }
        RequestCommand::Cancel { id } => {
            session.cancel_request(CancelRequest { id: *id })?;
            Ok(json!({ "id": id, "status": "cancelled" }))
        }
        RequestCommand::Enforce { off, .. } => {
            session.enforce_requests(EnforceRequests { enforced: !off })?;
            Ok(json!({ "enforced": !off }))
        }
    }
}

/// Writes a request's file. It replaces no key that was named by a slip, and no signature.
fn export(path: &Path, id: u32, statement: Vec<u8>) -> Result<()> {
    let has_content = path.metadata().is_ok_and(|it| it.is_file() && it.len() > 0);
    let _lock = has_content.then(|| files::lock(path)).transpose()?;
    match has_content.then(|| RequestFile::read(path)) {
        Some(Ok(earlier)) if earlier.statement == statement => Ok(()),
        Some(Ok(earlier)) if !earlier.signatures.is_empty() => bail!(
            "{} has signatures for request {}: remove it, or give --out another name",
            path.display(),
            earlier.id
        ),
        Some(Err(_)) => {
            bail!("{} exists, and is not a request's file: give --out another name", path.display())
        }
        _ => RequestFile { id, statement, signatures: Vec::new() }.write(path),
    }
}

/// Says that a command waits for its request.
pub(crate) fn print_waiting(line: &str) {
    eprintln!("{}", strongroom_files::escape::line(line));
}

fn list(session: &mut Session) -> Result<Value> {
    let (mut shown, mut page) = (Vec::new(), ListRequests::default());
    loop {
        let reply = session.list_requests(page)?;
        for request in &reply.requests {
            // One that can't be decoded must not hide the others.
            let unknown = |error: Error| json!({ "id": request.id, "error": error.to_string() });
            shown.push(described(request, None).map_or_else(unknown, |(_, shown)| shown));
        }
        match reply.requests.last() {
            Some(last) if reply.more => page.after = last.id,
            _ => return Ok(json!({ "requests": shown, "requests-of-others": reply.others })),
        }
    }
}

pub(super) fn find(session: &mut Session, id: u32) -> Result<RequestInfo> {
    if id == 0 {
        bail!("Requests are numbered from 1: see `quorum request list`");
    }
    let reply = session.list_requests(ListRequests { id, ..ListRequests::default() })?;
    reply.requests.into_iter().next().ok_or(Error::UnexpectedReply("ListRequests"))
}

fn described(request: &RequestInfo, data: Option<&Path>) -> Result<(ApprovalReview, Value)> {
    let (review, statement) = ApprovalReview::of_request(&request.statement, data)?;
    let mut shown = progress(request);
    shown["action"] = json!(review.summary);
    shown["requester"] = json!(statement.requester);
    shown["requester-reason"] = json!(statement.reason);
    shown["expires"] = json!(times::shown(statement.expires_ms));
    shown["hash"] = json!(hex(&review.hash));
    Ok((review, shown))
}

fn progress(request: &RequestInfo) -> Value {
    let status = match (request.denied_by.as_str(), request.missing) {
        ("", 0) => "approved",
        ("", _) => "waiting",
        _ => "denied",
    };
    let quorums = request.quorums.iter().map(|it| {
        let name = request_words::quorum(it.service(), it.handle);
        json!({ "quorum": name, "required": it.required, "approved-by": it.approved_by, "approvers": it.approvers })
    });
    let mut shown = json!({ "id": request.id, "status": status, "missing": request.missing, "quorums": Value::from_iter(quorums) });
    if !request.denied_by.is_empty() {
        shown["denied-by"] = json!(request.denied_by);
    }
    shown
}

/// The approval is delivered, so a waiting program may have spent the request already.
fn progress_after(session: &mut Session, id: u32) -> Result<Value> {
    Ok(match find(session, id) {
        Ok(request) if request.denied_by.is_empty() && request.missing > 0 => {
            let approved_by =
                BTreeSet::from_iter(request.quorums.iter().flat_map(|it| &it.approved_by));
            json!({ "id": id, "status": "waiting", "missing": request.missing, "approved-by": approved_by })
        }
        Ok(request) if !request.denied_by.is_empty() => progress(&request),
        Ok(_) | Err(Error::Hsm { ckr: cryptoki_sys::CKR_FUNCTION_FAILED, .. }) => {
            json!({ "id": id, "status": "approved", "missing": 0 })
        }
        Err(error) => bail!(
            "Your approval of request {id} was delivered, but its status can't be read: {error}"
        ),
    })
}

/// Shows a statement, asks, and signs those bytes.
fn sign(
    id: u32,
    statement: &[u8],
    args: &ReviewArgs,
    prompt: &mut dyn PasswordPrompt,
) -> Result<ApproveRequest> {
    ApprovalReview::of_request(statement, args.data.as_deref())?
        .0
        .confirm(&args.signing, prompt)?;
    let key = SigningKey::open(&args.signing.sign_with, prompt)?;
    let signature = key.sign(SignaturePurpose::Request, &signed_message(statement))?;
    Ok(ApproveRequest { id, public_key: key.public_key, signature })
}

/// `quorum request sign`
pub(super) fn sign_file(
    path: &Path,
    args: &ReviewArgs,
    prompt: &mut dyn PasswordPrompt,
) -> Result<Value> {
    let shown = files::lock(path).and_then(|_lock| RequestFile::read(path))?;
    let signed = sign(shown.id, &shown.statement, args, prompt)?;
    // Another approver may have signed it meanwhile.
    let _lock = files::lock(path)?;
    let mut file = RequestFile::read(path)?;
    if file.statement != shown.statement {
        bail!("{} has another request now: run the command again", path.display());
    }
    file.signatures.retain(|other| other.public_key != signed.public_key);
    file.signatures.push(signed);
    file.write(path)?;
    Ok(json!({ "id": file.id, "path": path, "signatures": file.signatures.len() }))
}

/// It has no description, which could contradict the statement.
struct RequestFile {
    id: u32,
    statement: Vec<u8>,
    signatures: Vec<ApproveRequest>,
}

impl RequestFile {
    fn read(path: &Path) -> Result<Self> {
        let file = strongroom_files::read(path, json::value).map_err(Error::file(path))?;
        let bytes = |value: &Value| Some(pem::base64(value.as_str()?)?.to_vec());
        let parse = || {
            let id = u32::try_from(file["id"].as_u64().filter(|_| file["format"] == FILE_FORMAT)?)
                .ok()?;
            let signature = |it: &Value| {
                Some(ApproveRequest {
                    id,
                    public_key: bytes(&it["public_key"])?,
                    signature: bytes(&it["signature"])?,
                })
            };
            let signatures =
                file["signatures"].as_array()?.iter().map(signature).collect::<Option<_>>()?;
            Some(Self { id, statement: bytes(&file["statement"])?, signatures })
        };
        parse().ok_or_else(|| {
            usage!(
                "{} is not a request's file: write one with `quorum request show ID --out FILE`",
                path.display()
            )
        })
    }

    fn write(&self, path: &Path) -> Result<()> {
        let signatures = self.signatures.iter().map(|it| {
            json!({ "public_key": BASE64_STANDARD.encode(&it.public_key), "signature": BASE64_STANDARD.encode(&it.signature) })
        });
        let statement = BASE64_STANDARD.encode(&self.statement);
        let file = json!({ "format": FILE_FORMAT, "id": self.id, "statement": statement, "signatures": Value::from_iter(signatures) });
        super::tokens::write(path, &file)
    }
}
