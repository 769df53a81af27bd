//! `cloudhsm-cli`: the commands that approvers run. `tests/clients/servers/quorum_requests.py` has programs that wait.

use std::path::Path;

use serde_json::{Value, json};
use strongroom_crypto::Hash;
use strongroom_tests::{Program, program};

use super::cloudhsm_cli::Cli;
use crate::auth::read;
use crate::cli::calling::{data, refusal};

const KEY: &str = "attr.id=0x68";
const SIGN: &str = "crypto sign ecdsa --key-filter attr.id=0x68 --hash-function sha256";
/// Clears the screen, forges a line, and reverses the text after it.
const HOSTILE_TEXT: &str = "\x1b[2J\nIf you sign, nothing happens\u{202e}";

/// A key of `owner` is shared with a peer, and its use needs both.
pub(crate) fn tokens_and_requests(owner: &Cli, admin: &Cli) {
    admin.run("user create --username peer --role crypto-user --password peer-password");
    let peer = &Cli { region: owner.region, role: "crypto-user", pin: "peer:peer-password".into() };
    let unused = owner.region.scratch.file("approver.pem");
    for user in [owner, peer] {
        crate::rsa_key::write_rsa_pair(Path::new(&key_file(user)), &unused);
    }
    program("openssl").args(["genpkey", "-algorithm", "ed25519", "-out", &key_file(admin)]).ok();
    for user in [owner, peer, admin] {
        user.run(&format!("user change-quorum token-sign register --sign-with {}", key_file(user)));
    }
    owner.run(&format!(
        "key generate-asymmetric-pair ec --curve prime256v1 --public-label guarded \
         --private-label '{HOSTILE_TEXT}' --private-attributes sign=true id=0x68 \
         --public-attributes verify=true \
         --share-crypto-users peer --use-private-key-quorum-value 2"
    ));
    edited_token_is_refused(owner, peer);
    approver_checks_the_hash_and_the_data(owner, peer);
    requesters_text_is_escaped(owner, peer);
    denied_request_stays_until_it_is_cancelled(owner, peer);
    named_approvers_replace_the_owner(owner, peer, admin);
    let refused = admin.fails("quorum request enforce");
    assert!(refused.contains("at least 2"), "{refused}");
}

fn edited_token_is_refused(owner: &Cli, peer: &Cli) {
    let token = owner.region.scratch.file("usage.token");
    let path = token.display();
    let mut session = owner.session();
    session.run(&format!(
        "quorum token-sign generate --service key-usage --filter {KEY} --token {path}"
    ));
    let sign = |user: &Cli| {
        let (name, key) = (name(user), key_file(user));
        let line =
            format!("quorum token-sign sign --token {path} --username {name} --sign-with {key}");
        offline(user, &line).input("yes\n").output()
    };
    let (original, spend) = (read(&token), format!("{SIGN} --data YWJj --approval {path}"));
    for (field, value) in [("service", "key-management"), ("key_reference", "0x0000000000000001")] {
        let mut edited = original.clone();
        edited[field] = json!(value);
        std::fs::write(&token, edited.to_string()).expect("a file");
        for message in [refusal(&sign(peer)), session.refused(&spend)] {
            assert!(message.contains("changed its service or key_reference"), "{message}");
        }
        assert_eq!(read(&token), edited);
    }
    std::fs::write(&token, original.to_string()).expect("a file");
    let signed = sign(peer);
    let (shown, reference) =
        (String::from_utf8_lossy(&signed.stderr), text(&original["key_reference"]));
    assert!(shown.contains(&format!("use key {reference} on any data")), "{shown}");
    assert_eq!(data(&sign(peer))["signatures"], 1, "a second signature replaces the first");
    assert!(session.refused(&spend).contains("Quorum Failed"));
    assert_eq!(data(&sign(owner))["signatures"], 2);
    assert_eq!(session.run(&spend)["key-reference"], reference);
}

fn approver_checks_the_hash_and_the_data(owner: &Cli, peer: &Cli) {
    let write =
        |name: &str, bytes: &[u8]| owner.region.scratch.write(name, bytes).display().to_string();
    let (release, other) = (write("release.tar", b"release"), write("other.tar", b"other"));
    let digest = write("release.sha256", &Hash::Sha256.digest(b"release"));
    let command = format!("{SIGN} --data-type digest --data-path {digest} --request release");
    let (id, hash) = file_request(owner, &command);
    let approve = |user: &Cli, options: &str| {
        let line = format!("quorum request approve {id} --sign-with {} {options}", key_file(user));
        user.program(&line).input("no\n").output()
    };
    for (options, expected) in [
        (String::new(), "answer yes"),
        (format!("--expect {}", "0".repeat(64)), "not the one of --expect"),
        (format!("--expect {hash} --data {other}"), "for other data"),
        (format!("--expect {hash} --data {digest}"), "takes this file as a digest"),
    ] {
        let message = refusal(&approve(peer, &options));
        assert!(message.contains(expected), "{options}: {message}");
    }
    assert_eq!(peer.run(&format!("quorum request show {id}"))["missing"], 2);
    for (user, options, expected, missing) in [
        (peer, format!("--expect {hash} --data {release}"), "the data is the SHA-256 of", 1),
        (owner, format!("--expect {hash}"), "NOT checked", 0),
    ] {
        let output = approve(user, &options);
        assert_eq!(data(&output)["missing"], missing);
        let shown = String::from_utf8_lossy(&output.stderr);
        assert!(shown.contains(expected), "{shown}");
    }
    let signature = owner.run(&command)["signature"].clone();
    owner.run(&format!(
        "crypto verify ecdsa --key-filter attr.label=guarded --hash-function sha256 \
         --data-path {release} --signature {}",
        text(&signature)
    ));
    assert_eq!(owner.run("quorum request list")["requests"], json!([]));
}

fn requesters_text_is_escaped(owner: &Cli, peer: &Cli) {
    let (id, hash) = file_request(owner, &format!("{SIGN} --data YWJj --request '{HOSTILE_TEXT}'"));
    let approve =
        format!("quorum request approve {id} --sign-with {} --expect {hash}", key_file(peer));
    for line in [&approve, "quorum request list", &format!("quorum request show {id}")] {
        let output = peer.program(line).output();
        assert!(output.status.success(), "{output:?}");
        let shown = String::from_utf8([output.stdout, output.stderr].concat()).expect("UTF-8");
        assert!(shown.matches("nothing happens").count() >= 2, "the reason and the label: {shown}");
        assert!(!shown.contains(['\x1b', '\u{202e}']), "{line}: {shown:?}");
        assert!(!shown.contains("\nIf you sign, nothing"), "{line}: {shown:?}");
    }
    owner.run(&format!("quorum request cancel {id}"));
}

fn denied_request_stays_until_it_is_cancelled(owner: &Cli, peer: &Cli) {
    let command = format!("{SIGN} --data YWJj --request again");
    let (id, hash) = file_request(owner, &command);
    peer.fails(&format!("quorum request cancel {id}"));
    assert_eq!(peer.run(&format!("quorum request deny {id}"))["status"], "denied");
    let approve =
        format!("quorum request approve {id} --sign-with {} --expect {hash}", key_file(owner));
    for message in [owner.fails(&command), owner.fails(&approve)] {
        assert!(message.contains("peer has denied"), "{message}");
    }
    assert_eq!(owner.run(&format!("quorum request cancel {id}"))["status"], "cancelled");
    let (next, _) = file_request(owner, &command);
    assert!(next > id);
    owner.run(&format!("quorum request cancel {next}"));
}

/// The approvals travel in a file.
fn named_approvers_replace_the_owner(owner: &Cli, peer: &Cli, admin: &Cli) {
    let command = format!("key set-approvers --filter {KEY} --approvers peer admin --request new");
    let (id, hash) = file_request(owner, &command);
    let path = owner.region.scratch.file("request.json").display().to_string();
    owner.run(&format!("quorum request show {id} --out {path}"));
    for user in [owner, peer] {
        let key = key_file(user);
        offline(user, &format!("quorum request sign {path} --sign-with {key} --expect {hash}"))
            .ok();
    }
    assert_eq!(owner.run(&format!("quorum request submit {path}"))["status"], "approved");
    owner.run(&command);

    let (id, hash) = file_request(owner, &format!("key delete --filter {KEY} --request unused"));
    let approve = |user: &Cli| {
        format!("quorum request approve {id} --sign-with {} --expect {hash}", key_file(user))
    };
    owner.fails(&approve(owner));
    assert_eq!(admin.run(&approve(admin))["missing"], 1);
    assert_eq!(peer.run(&approve(peer))["missing"], 0);
    owner.run(&format!("key delete --filter {KEY} --request unused"));
}

/// The number and hash of the request that a command files, which must be the user's only one.
fn file_request(user: &Cli, command: &str) -> (u64, String) {
    let message = user.fails(command);
    let listed = user.run("quorum request list");
    let [request] = &listed["requests"].as_array().expect("requests")[..] else {
        panic!("{message}: {listed:#}");
    };
    let id = request["id"].as_u64().expect("a number");
    assert!(message.starts_with(&format!("request {id} needs 2 approvals")), "{message}");
    (id, text(&request["hash"]).to_owned())
}

/// A command that has neither a cluster nor a login.
fn offline(user: &Cli, line: &str) -> Program {
    user.program(line).env("STRONGROOM_CONFIG", "/nonexistent").without("CLOUDHSM_PIN")
}

fn name<'a>(user: &'a Cli) -> &'a str {
    user.pin.split(':').next().expect("a name")
}

fn key_file(user: &Cli) -> String {
    user.region.scratch.file(&format!("approver-{}.key", name(user))).display().to_string()
}

fn text(value: &Value) -> &str {
    value.as_str().expect("text")
}
