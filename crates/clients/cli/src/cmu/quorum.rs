//! Several officers for one change: `setMValue`, `getToken`, `approveToken` and their like.
//!
//! Approvers sign a token's file with `openssl dgst -sha256 -sign`. The tool keeps the approvals and sends them with
//! the next change, which spends the token.

use std::path::Path;

use strongroom_client::Call as _;
use strongroom_wire::limits::APPROVAL_SIGNATURES_MAX;
use strongroom_wire::message::{
    Approval, ApprovalSignature, DeleteQuorumTokens, GenerateQuorumToken, QuorumService,
    QuorumTokenInfo, RegisterQuorumKey, SetQuorumValue, ShareKey, SignerKey,
};

use super::{CloudHsmMgmtUtil, Login, usage_error};
use crate::commands::files::{binary, public_key, read, small};
use crate::error::{Error, Result, bail, usage};
use crate::legacy::keys::handle;
use crate::legacy::users;

/// The services of officers, by the tool's numbers; the last is for the registration of a key.
const SERVICES: [(&str, &str, QuorumService); 3] = [
    ("3", "USER_MGMT", QuorumService::User),
    ("4", "MISC_CO", QuorumService::Quorum),
    ("8", "REGISTRATION", QuorumService::Registration),
];

fn service(number: &str) -> Result<(&'static str, QuorumService)> {
    let found = SERVICES.iter().find(|(known, ..)| *known == number);
    found
        .map(|(_, name, service)| (*name, *service))
        .ok_or_else(|| usage!("Unknown service {number}: expected 3 (users) or 4 (quorum)"))
}

fn number(service: QuorumService) -> &'static str {
    SERVICES.iter().find(|(.., known)| *known == service).map_or("-", |(number, ..)| *number)
}

pub(super) fn share(cmu: &mut CloudHsmMgmtUtil, arguments: &[&str]) -> Result<()> {
    let [key, id, share] = *arguments else { return Err(usage_error("shareKey")) };
    let share = match share {
        "1" => true,
        "0" => false,
        _ => return Err(usage_error("shareKey")),
    };
    let key = handle(key)?;
    let users = cmu.session.users()?;
    let user = users.iter().find(|user| user.id.to_string() == id);
    let user = user.ok_or_else(|| usage!("There is no user {id}"))?;
    if !cmu.confirm()? {
        return Ok(());
    }
    let request = ShareKey {
        handle: key,
        user: user.user.clone(),
        role: user.role,
        share,
        all_versions: false,
    };
    cmu.change("shareKey", |session| session.share_key(request))
}

pub(super) fn get_value(cmu: &mut CloudHsmMgmtUtil, arguments: &[&str]) -> Result<()> {
    let [number] = *arguments else { return Err(usage_error("getMValue")) };
    let (name, service) = service(number)?;
    let values = cmu.session.quorum_values()?;
    let value = match service {
        QuorumService::User => values.user,
        QuorumService::Quorum => values.quorum,
        _ => return Err(usage_error("getMValue")),
    };
    for (server, _) in cmu.servers() {
        writeln!(cmu.out, "MValue of service {number}[{name}] on server {server} : [{value}]")?;
    }
    Ok(())
}

pub(super) fn set_value(cmu: &mut CloudHsmMgmtUtil, arguments: &[&str]) -> Result<()> {
    let [number, value] = *arguments else { return Err(usage_error("setMValue")) };
    let (_, service) = service(number)?;
    let value = value.parse().map_err(|_| usage_error("setMValue"))?;
    if !cmu.confirm()? {
        return Ok(());
    }
    let nodes = cmu.servers().len();
    writeln!(cmu.out, "Setting M Value({value}) for {number} on {nodes} nodes")?;
    let set = SetQuorumValue { service: service.into(), value };
    cmu.change("setMValue", |session| session.set_quorum_value(set))
}

pub(super) fn get_token(cmu: &mut CloudHsmMgmtUtil, arguments: &[&str]) -> Result<()> {
    let [number, user, file] = *arguments else { return Err(usage_error("getToken")) };
    let (_, service) = service(number)?;
    if !matches!(&cmu.login, Login::User(_, name) if name.eq_ignore_ascii_case(user)) {
        bail!("Cannot get a token for {user}: log in as that user first");
    }
    let generate = GenerateQuorumToken { service: service.into(), handle: 0 };
    let token = cmu.session.generate_quorum_token(generate)?;
    std::fs::write(file, &token.approval_data).map_err(Error::file(Path::new(file)))?;
    let mine = |token: &&QuorumTokenInfo| {
        token.user.eq_ignore_ascii_case(user) && token.service() == service
    };
    let tokens = cmu.session.list_quorum_tokens()?.tokens;
    let shown = tokens.iter().filter(mine).max_by_key(|token| token.id).map(describe);
    for (server, node) in cmu.servers() {
        writeln!(cmu.out, "getToken success on server {server}({})", node.address)?;
        if let Some(text) = &shown {
            writeln!(cmu.out, "{text}")?;
        }
    }
    Ok(())
}

fn describe(token: &QuorumTokenInfo) -> String {
    format!(
        "Token:\nId:{}\nService:{}\nNode:0\nKey Handle:{}\nUser:{}",
        token.id,
        number(token.service()),
        token.handle,
        token.user
    )
}

pub(super) fn list_tokens(cmu: &mut CloudHsmMgmtUtil, _: &[&str]) -> Result<()> {
    let tokens = cmu.session.list_quorum_tokens()?.tokens;
    for (server, node) in cmu.servers() {
        let line = "=".repeat(21);
        writeln!(cmu.out, "\n{line}\n    Server {server}({})\n{line}", node.address)?;
        for (at, token) in tokens.iter().enumerate() {
            writeln!(cmu.out, "-------- Token - {at} ----------\n{}", describe(token))?;
            writeln!(cmu.out, "Token Validity: {} sec", token.seconds_left)?;
            writeln!(cmu.out, "Required num of approvals : {}", token.approvals_required)?;
        }
        writeln!(cmu.out, "Num of tokens = {}", tokens.len())?;
    }
    writeln!(cmu.out, "\nlistTokens success")?;
    Ok(())
}

pub(super) fn delete_tokens(cmu: &mut CloudHsmMgmtUtil, _: &[&str]) -> Result<()> {
    if !cmu.confirm()? {
        return Ok(());
    }
    let delete = DeleteQuorumTokens { all: false };
    cmu.change("deleteToken", |session| session.delete_quorum_tokens(delete))
}

pub(super) fn approve(cmu: &mut CloudHsmMgmtUtil, arguments: &[&str]) -> Result<()> {
    let [file] = *arguments else { return Err(usage_error("approveToken")) };
    let approval = approval(&read(Path::new(file), strongroom_files::text::decode)?)?;
    let count = approval.signatures.len();
    cmu.session.approve_next(approval);
    writeln!(cmu.out, "{count} approvals will be sent with your next change, and verified then")?;
    cmu.on_each("approveToken success")
}

/// An approval file: `NAME = VALUE;` a line, and three lines for each approver.
fn approval(text: &str) -> Result<Approval> {
    let mut approval = Approval::default();
    let mut name = String::new();
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let odd = || usage!("The approval file has an invalid line: {line}");
        let (key, value) = line.trim_end_matches(';').split_once('=').ok_or_else(odd)?;
        let (key, value) = (key.trim(), value.trim());
        match key {
            "Multi Token File Path" | "Token File Path" if !value.is_empty() => {
                approval.approval_data = small(Path::new(value))?.to_vec();
            }
            "Multi Token File Path"
            | "Token File Path"
            | "Number of Approvals"
            | "Approver Type" => {}
            "Approver Name" => name = value.to_lowercase(),
            "Approval File" => approval.signatures.push(ApprovalSignature {
                user: std::mem::take(&mut name),
                signature: binary(Path::new(value))?,
            }),
            _ => return Err(odd()),
        }
    }
    if approval.approval_data.is_empty() || approval.signatures.is_empty() {
        bail!("The approval file needs a 'Multi Token File Path' and at least one 'Approval File'");
    }
    if approval.signatures.len() > APPROVAL_SIGNATURES_MAX {
        bail!("The approval file has too many approvals: the limit is {APPROVAL_SIGNATURES_MAX}");
    }
    Ok(approval)
}

pub(super) fn register(cmu: &mut CloudHsmMgmtUtil, arguments: &[&str]) -> Result<()> {
    let [kind, name, token, signature, key] = *arguments else {
        return Err(usage_error("registerQuorumPubKey"));
    };
    users::role(kind)?;
    if !matches!(&cmu.login, Login::User(_, mine) if mine.eq_ignore_ascii_case(name)) {
        bail!("Cannot register a key for {name}: log in as that user first");
    }
    let key = SignerKey {
        public_key: public_key(Path::new(key))?,
        approval_data: small(Path::new(token))?.to_vec(),
        signature: binary(Path::new(signature))?,
        endorsement: Vec::new(),
    };
    if !cmu.confirm()? {
        return Ok(());
    }
    let register = RegisterQuorumKey { key: Some(key) };
    cmu.change("registerQuorumPubKey", |session| session.register_quorum_key(register))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key_file;

    #[test]
    fn an_approval_file_of_the_guides_form_is_read() {
        let folder = std::env::temp_dir().join(format!("cmu-approval-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let path = |name: &str| folder.join(name);
        for (name, content) in [("token", "data"), ("one.sig", "sig#1"), ("two.sig", "sig#2")] {
            key_file::write(&path(name), content, 0o600).ok().unwrap();
        }
        let text = format!(
            "Multi Token File Path = {};\nToken File Path = ;\nNumber of Approvals = 2;\n\n\
             Approver Type = 2;\nApprover Name = Officer1;\nApproval File = {};\n\n\
             Approver Type = 2;\nApprover Name = officer2;\nApproval File = {};\n",
            path("token").display(),
            path("one.sig").display(),
            path("two.sig").display()
        );
        let read = approval(&text).ok().unwrap();
        assert_eq!(read.approval_data, b"data");
        let signed: Vec<_> =
            read.signatures.iter().map(|s| (s.user.as_str(), s.signature.as_slice())).collect();
        assert_eq!(signed, [("officer1", &b"sig#1"[..]), ("officer2", b"sig#2")]);
        for bad in ["", "Number of Approvals = 2;", "nonsense", "Colour = red;"] {
            assert!(approval(bad).is_err(), "{bad}");
        }
        std::fs::remove_dir_all(&folder).unwrap();
    }
}
