//! The quorum ceremonies of the guide: "Quorum authentication first time", "for admins", and for keys.

use serde_json::json;
use strongroom_tests::{Region, kill_hard};

use super::{Person, listed, read};
use crate::cli::calling::{BOTH_MODES, User, anonymous, data, refusal, run, single};

const REQUIRED: &str = "Quorum approval is required for this operation";

#[test]
fn admins_change_users_together_from_the_day_that_they_set_a_quorum() {
    let region = Region::cluster("quorum-admins", 3);
    let first = Person::new(&region, User::admin(&region));
    let second = Person::made(&region, &first.user, "admin2", "admin");
    let third = Person::made(&region, &first.user, "admin3", "admin");
    for admin in [&first, &second, &third] {
        admin.register(&region);
    }
    assert_eq!(
        listed(&region, "admin2"),
        json!({
            "username": "admin2", "role": "admin", "locked": "false", "mfa": [],
            "quorum": [{ "strategy": "token-sign", "status": "enabled" }],
            "cluster-coverage": "full"
        })
    );
    let values = json!({ "user": 1, "quorum": 1, "cluster": 1 });
    let list = "quorum token-sign list-quorum-values".to_owned();
    assert_eq!(data(&anonymous(&region, &list).output()), values);
    for mode in BOTH_MODES {
        let listed = run(&region, &first.user, mode, std::slice::from_ref(&list));
        assert_eq!(listed, std::slice::from_ref(&values));
    }
    let set = first.run(&region, "quorum token-sign set-quorum-value --service user --value 2");
    assert_eq!(set, "Set Quorum Value successful");
    let set = "quorum token-sign set-quorum-value --service quorum --value 4";
    assert!(refusal(&single(&region, &first.user, set).output()).contains("number of admins"));

    let create = "user create --username worker --role crypto-user --password worker-password";
    assert_eq!(refusal(&single(&region, &first.user, create).output()), REQUIRED);

    // One asks, two sign, one does it.
    let token = region.scratch.file("user.token");
    let path = token.display().to_string();
    let mut session = first.session(&region);
    let made = session.run(&format!("quorum token-sign generate --service user --token {path}"));
    assert_eq!(made, json!({ "path": path }));
    let shown = session.run("quorum token-sign list");
    let shown = &shown["tokens"][0];
    assert_eq!((&shown["username"], &shown["service"]), (&json!("admin"), &json!("user")));
    assert_eq!(shown["approvals-required"], json!({ "value": 2 }));
    assert!(shown["token-timeout-seconds"]["value"].as_u64().is_some_and(|left| left <= 600));
    first.approve(&region, &token);
    let one = session.refused(&format!("{create} --approval {path}"));
    assert_eq!(one, REQUIRED);
    second.approve(&region, &token);
    let other = "user delete --username admin3 --role admin";
    // A token of another login, even of the same admin, is refused.
    let elsewhere = single(&region, &first.user, &format!("{create} --approval {path}")).output();
    assert!(refusal(&elsewhere).starts_with(REQUIRED));
    let created = session.run(&format!("{create} --approval {path}"));
    assert_eq!(created, json!({ "username": "worker", "role": "crypto-user" }));
    // It was good for one user.
    assert_eq!(session.refused(&format!("{other} --approval {path}")), REQUIRED);

    // One admin can't thin out the audit log, by either tool.
    session.run("quorum token-sign set-quorum-value --service cluster --value 2");
    let audit = |args: &[&str]| {
        strongroom_tests::program("strongroom")
            .arg("audit")
            .args(args)
            .arg("--dir")
            .arg(region.dir())
    };
    assert!(audit(&["policy", "--uses", "counted"]).fails().contains(REQUIRED));
    let count = "cluster audit-policy set --uses counted";
    assert_eq!(session.refused(count), REQUIRED);
    session.run(&format!("quorum token-sign generate --service cluster --token {path}"));
    first.approve(&region, &token);
    second.approve(&region, &token);
    session.run(&format!("{count} --approval {path}"));
    assert!(audit(&["status"]).text().contains("counted"));

    // The report names the approvers.
    let archive = region.scratch.file("archive");
    audit(&["export"]).arg("--archive").arg(&archive).ok();
    let report = region.strongroom("report").arg(&archive).arg("--json").ok();
    let approved = r#"[.sections[].rows[] | select(.approved_by[0]) | [.command, .by, .approved_by[]] | join(" ")] | unique | join(", ")"#;
    assert_eq!(
        strongroom_tests::program("jq").args(["-j", approved]).input(report).text(),
        "create-user admin admin admin2, set-audit-policy admin admin admin2"
    );

    // The HSM that made the token dies: the token is the cluster's.
    session.run(&format!("quorum token-sign generate --service user --token {path}"));
    second.approve(&region, &token);
    third.approve(&region, &token);
    kill_hard(region.process_of(region.leader()));
    let deleted =
        session.run(&format!("user delete --username worker --role crypto-user --approval {path}"));
    assert_eq!(deleted, json!({ "username": "worker", "role": "crypto-user" }));
    session.run("quorum token-sign delete --scope all");
    assert_eq!(session.run("quorum token-sign list"), json!({ "tokens": [] }));
    region.start();
}

#[test]
fn users_of_a_key_sign_with_it_together() {
    let region = Region::cluster("quorum-keys", 3);
    let admin = User::admin(&region);
    let alice = Person::made(&region, &admin, "alice", "crypto-user");
    let bob = Person::made(&region, &admin, "bob", "crypto-user");
    alice.register(&region);
    bob.register(&region);
    let generate = "key generate-asymmetric-pair ec --curve secp256r1 --public-label together \
                    --private-label together --public-attributes verify=true --private-attributes \
                    sign=true --share-crypto-users bob";
    let three = format!("{generate} --use-private-key-quorum-value 3");
    let output = refusal(&single(&region, &alice.user, &three).output());
    assert_eq!(output, "Invalid quorum value provided.");
    let values = "--use-private-key-quorum-value 2 --manage-private-key-quorum-value 2";
    let made = alice.run(&region, &format!("{generate} {values}"));
    assert_eq!(
        made["private_key"]["key-info"],
        json!({
            "key-owners": [{ "username": "alice", "key-coverage": "full" }],
            "shared-users": [{ "username": "bob", "key-coverage": "full" }],
            "key-quorum-values": { "manage-key-quorum-value": 2, "use-key-quorum-value": 2 },
            "cluster-coverage": "full"
        })
    );
    let reference = made["private_key"]["key-reference"].as_str().expect("a reference").to_owned();
    let sign = format!(
        "crypto sign ecdsa --key-filter key-reference={reference} --hash-function sha256 --data YWJj"
    );
    let token = region.scratch.file("key.token");
    let path = token.display().to_string();
    let mut session = bob.session(&region);
    assert_eq!(session.refused(&sign), "Quorum Failed");
    session.run(&format!(
        "quorum token-sign generate --service key-usage --token {path} --filter \
         key-reference={reference}"
    ));
    let file = read(&token);
    assert_eq!(
        (&file["service"], &file["key_reference"]),
        (&json!("key-usage"), &json!(reference))
    );
    assert_eq!(
        session.run("quorum token-sign list"),
        json!({ "tokens": [{
            "username": "bob", "service": "key-usage", "key-reference": reference,
            "minimum-token-count": 1
        }]})
    );
    alice.approve(&region, &token);
    bob.approve(&region, &token);
    let signed = session.run(&format!("{sign} --approval {path}"));
    let signature = signed["signature"].as_str().expect("a signature");
    assert_eq!(session.refused(&format!("{sign} --approval {path}")), "Quorum Failed");
    session.run(&format!(
        "crypto verify ecdsa --key-filter attr.label=together attr.class=public-key \
         --hash-function sha256 --data YWJj --signature {signature}"
    ));

    // Sharing it with another user needs both approvals too.
    Person::made(&region, &admin, "carol", "crypto-user");
    let share =
        format!("key share --filter key-reference={reference} --username carol --role crypto-user");
    let mut session = alice.session(&region);
    assert_eq!(session.refused(&share), "Quorum Failed");
    session.run(&format!(
        "quorum token-sign generate --service key-management --token {path} --filter \
         key-reference={reference}"
    ));
    alice.approve(&region, &token);
    bob.approve(&region, &token);
    let shared = session.run(&format!("{share} --approval {path}"));
    assert_eq!(shared, json!({ "message": "Key shared successfully" }));
}
