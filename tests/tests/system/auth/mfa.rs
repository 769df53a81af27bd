//! The guide's MFA: set up with a signed token, log in with one, and an admin's reset.

use serde_json::json;
use strongroom_tests::{Region, wait_until};

use super::{Interactive, Person, listed};
use crate::cli::calling::{User, data, refusal, single};

#[test]
fn a_user_with_mfa_logs_in_with_a_signed_token_and_an_admin_resets_it() {
    let region = Region::cluster("mfa", 3);
    let admin = User::admin(&region);
    let alice = Person::made(&region, &admin, "alice", "crypto-user");
    let other = Person::made(&region, &admin, "mallory", "crypto-user");
    let (unsigned, signed) = (region.scratch.file("unsigned"), region.scratch.file("signed"));

    let mut session = alice.session(&region);
    session.write(&format!(
        "user change-mfa token-sign --username alice --role crypto-user --token {}",
        unsigned.display()
    ));
    wait_for(&unsigned);
    alice.sign_own(&region, &unsigned, &signed);
    session.write(&signed.display().to_string());
    let changed = session.run(&alice.public().display().to_string());
    assert_eq!(changed, json!({ "username": "alice", "role": "crypto-user" }));
    let enabled = json!([{ "strategy": "token-sign", "status": "enabled" }]);
    let shown = listed(&region, "alice");
    assert_eq!((&shown["mfa"], &shown["quorum"]), (&enabled, &enabled));
    // The session that set it up goes on.
    session.run("key list");
    drop(session);

    // The password alone opens nothing, and no key of somebody else's does.
    let refused = refusal(&single(&region, &alice.user, "key list").output());
    assert!(refused.contains("mfa-token-sign"), "{refused}");
    let login = |signer: &Person| {
        std::fs::remove_file(&unsigned).expect("an old token");
        let mut session = Interactive::start(region.program("cloudhsm-cli"));
        session.write(&format!(
            "login --username alice --role crypto-user mfa-token-sign --token {}",
            unsigned.display()
        ));
        session.write(&alice.user.password);
        wait_for(&unsigned);
        signer.sign_own(&region, &unsigned, &signed);
        session.write(&signed.display().to_string());
        (session.answer(), session)
    };
    let (answer, _) = login(&other);
    assert_eq!(answer["error_code"], 1, "{answer:#}");
    let (answer, mut session) = login(&alice);
    assert_eq!(answer["data"], json!({ "username": "alice", "role": "crypto-user" }));
    session.run("key generate-symmetric aes --label hers --key-length-bytes 32");

    // An admin's reset: no factor, and a new password.
    let reset = "user change-mfa token-sign --username alice --role crypto-user --deregister \
                 --change-password alice-again-1";
    data(&single(&region, &admin, reset).output());
    assert!(session.refused("key list").contains("log"), "the login has ended");
    assert_eq!(listed(&region, "alice")["mfa"], json!([]));
    let alice = User::new("alice", "crypto-user", "alice-again-1");
    let keys = data(&single(&region, &alice, "key list --filter attr.label=hers").output());
    assert_eq!(keys["total_key_count"], 1);
}

/// Waits until a file is there and whole.
fn wait_for(path: &std::path::Path) {
    wait_until(&format!("{} is written", path.display()), || {
        std::fs::read(path)
            .is_ok_and(|text| serde_json::from_slice::<serde_json::Value>(&text).is_ok())
    });
}
