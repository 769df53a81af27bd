//! `cloudhsm-cli`: the commands on users, on quorums, and on the cluster.

use serde_json::Value;
use strongroom_tests::{message, program};

use super::cloudhsm_cli::Cli;
use super::shape::assert_shape;

/// CloudHSM User Guide, "user", "key share", "key unshare".
pub(crate) fn users(user: &Cli, admin: &Cli) {
    let typist = "--username typist --role crypto-user";
    let shown = r#"{"username": "typist", "role": "crypto-user"}"#;
    let create = format!("user create {typist} --password typist-password");
    assert_shape(&admin.run(&create), shown);
    let users = user.run("user list");
    let users = users["users"].as_array().expect("users").iter();
    let listed = users.clone().find(|user| user["username"] == "typist").expect("the new user");
    assert_shape(
        listed,
        r#"{
          "username": "typist", "role": "crypto-user", "locked": "false", "mfa": [],
          "cluster-coverage": "full"
        }"#,
    );
    let change = format!("user change-password {typist} --password typist-again-1");
    assert_shape(&admin.run(&change), shown);

    user.run("key generate-symmetric aes --label lent --key-length-bytes 16");
    let lent = "--filter attr.label=lent";
    let shared = user.run(&format!("key share {lent} {typist}"));
    assert_shape(&shared, r#"{"message": "Key shared successfully"}"#);
    let key = user.run(&format!("key list {lent} --verbose"));
    let owner = user.pin.split(':').next().expect("a name");
    assert_shape(
        &key["matched_keys"][0]["key-info"],
        &format!(
            r#"{{
              "key-owners": [{{"username": "{owner}", "key-coverage": "full"}}],
              "shared-users": [{{"username": "typist", "key-coverage": "full"}}],
              "key-quorum-values": {{"manage-key-quorum-value": 0, "use-key-quorum-value": 0}},
              "cluster-coverage": "full"
            }}"#
        ),
    );
    let unshared = user.run(&format!("key unshare {lent} {typist}"));
    assert_shape(&unshared, r#"{"message": "Key unshared successfully"}"#);
    let deleted = user.run(&format!("key delete {lent}"));
    assert_shape(&deleted, r#"{"message": "Key deleted successfully"}"#);
    assert_shape(&admin.run(&format!("user delete {typist}")), shown);
}

/// Deleted keys and users, and transfers, which CloudHSM lacks.
pub(crate) fn deletions(user: &Cli, admin: &Cli) {
    assert_shape(&admin.run("cluster deletion-policy show"), r#"{"keep": "none"}"#);
    assert_shape(&admin.run("cluster deletion-policy set --keep 12h"), r#"{"keep": "12h"}"#);
    let (heir, gift) = ("--username heir --role crypto-user", "--filter attr.label=gift");
    admin.run(&format!("user create {heir} --password heir-password"));
    admin.run(&format!("user delete {heir}"));
    assert_eq!(admin.run("user list-deleted")["users"][0]["username"], "heir");
    assert_shape(
        &admin.run(&format!("user undelete {heir} --password heir-password")),
        r#"{"username": "heir", "role": "crypto-user", "not-restored": {"bindings": [], "approval-key": null}}"#,
    );
    user.run("key generate-symmetric aes --label gift --key-length-bytes 16");
    user.run(&format!("key delete {gift}"));
    let reference = user.run("key list-deleted")["matched_keys"][0]["key-reference"].clone();
    assert_eq!(user.run(&format!("key undelete {gift}"))["keys"][0]["key-reference"], reference);
    assert_eq!(
        user.run(&format!("key transfer {gift} --username heir"))["key-references"][0],
        reference
    );
    let owner = user.pin.split(':').next().expect("a name");
    admin.run(&format!("user delete {heir} --keys-to {owner}"));
    user.run(&format!("key delete {gift}"));
    assert_eq!(admin.run(&format!("key purge {gift}"))["message"], "Key purged successfully");
}

/// CloudHSM User Guide, "quorum token-sign".
pub(crate) fn quorum(user: &Cli, admin: &Cli) {
    let token = admin.region.scratch.file("shape.token");
    let generate =
        |service: &str| format!("quorum token-sign generate --token {} {service}", token.display());
    let written = || -> Value {
        serde_json::from_slice(&std::fs::read(&token).expect("a file")).expect("JSON")
    };
    let path = r#"{"path": "<text>"}"#;
    let single = admin.fails(&generate("--service user"));
    assert!(single.contains("`interactive`") && !token.exists(), "{single}");
    let mut session = admin.session();
    assert_shape(&session.run(&generate("--service user")), path);
    assert_shape(
        &written(),
        r#"{
          "version": "2.0", "service": "user",
          "approval_data": "<base64>", "token": "<base64>", "signatures": []
        }"#,
    );
    assert_shape(&session.run(&generate("--service registration")), path);
    session.run("logout");
    assert_shape(
        &written(),
        r#"{"version": "2.0", "tokens": [
          {"approval_data": "<base64>", "unsigned": "<base64>", "signed": ""}
        ]}"#,
    );
    user.run("key generate-symmetric aes --label agreed --key-length-bytes 16");
    let usage = generate("--service key-usage --filter attr.label=agreed");
    let mut session = user.session();
    assert_shape(&session.run(&usage), path);
    session.run("logout");
    assert_shape(
        &written(),
        r#"{
          "version": "2.0", "service": "key-usage", "key_reference": "<reference>",
          "approval_data": "<base64>", "token": "<base64>", "signatures": []
        }"#,
    );
    // Tokens end with their login. Sessions that go on list theirs in the tests of quorum.
    assert_shape(&user.run("quorum token-sign list"), r#"{"tokens": []}"#);
    for (command, answer) in [
        ("delete --scope all", r#""Deletion of quorum token(s) successful""#),
        ("list-quorum-values", r#"{"user": 1, "quorum": 1, "cluster": 1}"#),
        ("set-quorum-value --service user --value 1", r#""Set Quorum Value successful""#),
        ("list-timeouts", r#"{"generated": 600, "approved": 600}"#),
        ("set-timeout --generated 900", r#""Set token timeout successful""#),
        ("set-timeout --approved 300", r#""Set token timeout successful""#),
        ("list-timeouts", r#"{"generated": 900, "approved": 300}"#),
    ] {
        assert_shape(&admin.run(&format!("quorum token-sign {command}")), answer);
    }
    user.fails("quorum token-sign set-timeout --generated 900");
}

/// CloudHSM User Guide, "cluster mtls"; and what CloudHSM's clusters do not have.
pub(crate) fn cluster(admin: &Cli) {
    let scratch = &admin.region.scratch;
    let (key, anchor) = (scratch.file("anchor.key"), scratch.file("anchor.pem"));
    program("openssl")
        .args("req -new -x509 -nodes -newkey rsa:2048 -days 2 -subj /CN=clients -keyout".split(' '))
        .arg(&key)
        .arg("-out")
        .arg(&anchor)
        .ok();
    let holders: Vec<String> = (1..=2)
        .map(|number| {
            let (private, public) = (scratch.file("holder.key"), format!("holder-{number}.pem"));
            let public = scratch.file(&public);
            crate::rsa_key::write_rsa_pair(&private, &public);
            public.display().to_string()
        })
        .collect();
    let anchor = anchor.display();
    let registered = r#"{
        "certificate-reference": "0x01", "certificate": "<text>", "cluster-coverage": "full"
    }"#;
    let domain =
        r#"{"security-domain": "<text>", "threshold": 2, "key-holders": ["<text>", "<text>"]}"#;
    let none = r#"{"recovery-keys": [], "threshold": 1, "signer": "customerCA"}"#;
    for (command, answer) in [
        ("mtls get-enforcement", r#"{"mtls-enforcement-level": "none"}"#.to_owned()),
        (
            &*format!("mtls register-trust-anchor --path {anchor}"),
            format!(r#"{{"trust_anchor": {registered}}}"#),
        ),
        ("mtls list-trust-anchors", format!(r#"{{"trust_anchors": [{registered}]}}"#)),
        (
            "mtls deregister-trust-anchor --certificate-reference 0x01",
            r#"{"message": "Trust anchor with reference 0x01 deregistered successfully"}"#.into(),
        ),
        ("join-policy show", r#"{"join-policy": "automatic"}"#.into()),
        ("join-policy set --policy owner", r#"{"join-policy": "owner"}"#.into()),
        ("join list", r#"{"waiting": []}"#.into()),
        ("audit-policy set --uses each", r#"{"uses": "each"}"#.into()),
        ("cut-off-policy show", r#"{"cut-off-seconds": 3600}"#.into()),
        ("cut-off-policy set --seconds none", r#"{"cut-off-seconds": "none"}"#.into()),
        ("security-group show", r#"{"networks": "any"}"#.into()),
        (
            "security-group set --networks 127.0.0.0/8 192.0.2.7",
            r#"{"networks": ["127.0.0.0/8", "192.0.2.7/32"]}"#.into(),
        ),
        ("security-group set --networks any", r#"{"networks": "any"}"#.into()),
        ("recovery-keys show", none.into()),
        ("recovery-keys set", none.into()),
        (
            &format!("security-domain create --threshold 2 --key-holder {}", holders.join(" ")),
            domain.into(),
        ),
        ("security-domain show", domain.into()),
        (
            "security-domain delete",
            r#"{"message": "The cluster has no security domain any more"}"#.into(),
        ),
        (
            &format!("certificate csr --path {}", scratch.file("cluster.csr").display()),
            r#"{"path": "<text>", "generation": "<number>"}"#.into(),
        ),
    ] {
        assert_shape(&admin.run(&format!("cluster {command}")), &answer);
    }
    let (request, certificate) = (scratch.file("cluster.csr"), scratch.file("cluster.crt"));
    let own = |name: &str| admin.region.dir().join(name);
    program("openssl")
        .args(["x509", "-req", "-days", "30", "-in"])
        .arg(&request)
        .arg("-CA")
        .arg(own("customerCA.crt"))
        .arg("-CAkey")
        .arg(own("customerCA.key"))
        .args(["-set_serial", "7", "-out"])
        .arg(&certificate)
        .ok();
    let install = format!("cluster certificate install --path {}", certificate.display());
    assert_shape(&admin.run(&install), r#"{"message": "Cluster certificate installed"}"#);
    let refused = admin.fails("cluster mtls set-enforcement --level cluster");
    assert!(refused.contains("trust anchor") || refused.contains("certificate"), "{refused}");
    let active = admin.fails("cluster activate --password another-password");
    assert!(active.contains(message("ACTIVE_ALREADY")), "{active}");
}
