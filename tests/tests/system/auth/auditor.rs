//! An auditor with the real commands, and released clients that meet one.

use serde_json::Value;
use strongroom_tests::{Region, Scratch, message};

use super::{Interactive, listed};
use crate::cli::calling::{User, data, refusal, single};
use crate::released::released_program;

fn create_auditor(region: &Region) -> User {
    data(
        &region
            .admin("user create --username carol --role auditor --password first-password")
            .output(),
    );
    User::new("carol", "auditor", "first-password")
}

#[test]
fn auditor_reads_and_verifies_logs_and_can_do_nothing_else() {
    let region = Region::up("auditor");
    let first = create_auditor(&region);
    assert_eq!(listed(&region, "carol")["role"], "auditor");
    let change = "user change-password --username carol --role auditor --password";
    data(&single(&region, &first, &format!("{change} second-password")).output());
    let carol = User::new("carol", "auditor", "second-password");

    // The auditor's machine has a client's configuration and the owner's certificate, but no region.
    let home = Scratch::new("auditor-home");
    std::fs::copy(region.dir().join("customerCA.crt"), home.file("ca.crt"))
        .expect("the owner's certificate");
    let strongroom = |line: &str| {
        carol
            .lend(region.program("strongroom"))
            .dir(home.path())
            .args(line.split(' '))
            .args(["--dir", "none"])
    };
    strongroom("audit export --archive archive --ca ca.crt").ok();
    assert!(strongroom("audit verify archive --ca ca.crt").text().contains("good"));
    assert!(
        strongroom("audit query --command create-user --text")
            .text()
            .contains("User Type : SR_AUDITOR")
    );
    let report = strongroom("report archive --ca ca.crt --json").text();
    let report: Value = serde_json::from_str(&report).expect("JSON");
    let users = report["sections"]
        .as_array()
        .expect("sections")
        .iter()
        .find(|section| section["id"] == "users");
    let rows = users.expect("the users")["rows"].as_array().expect("rows");
    assert!(rows.iter().any(|row| row["user"] == "carol" && row["role"] == "auditor"), "{rows:?}");

    const REFUSAL: &str = "an auditor may only read audit logs";
    for line in
        ["audit export --archive archive --ca ca.crt --prune", "audit policy --uses counted"]
    {
        let output = strongroom(line).fails();
        assert!(output.contains(REFUSAL), "{line}: {output}");
    }
    assert!(strongroom("audit status").text().contains(r#""first":1,"#));
    for (command, expected) in [
        ("key list", REFUSAL),
        ("key generate-symmetric aes --label a --key-length-bytes 16", REFUSAL),
        ("user create --username eve --role auditor --password eve-password", REFUSAL),
        (
            "user change-password --username admin --role admin --password taken-over",
            "only an admin",
        ),
    ] {
        let output = refusal(&single(&region, &carol, command).dir(home.path()).output());
        assert!(output.contains(expected), "{command}: {output}");
    }
    let token = home.file("token").display().to_string();
    let generate = format!("quorum token-sign generate --service registration --token {token}");
    let output = Interactive::begin(&region, &carol).refused(&generate);
    assert!(output.contains(REFUSAL), "{output}");

    // The new password also ends the logins that the audit commands have left open.
    data(&region.admin(&format!("{change} third-password")).output());
    data(&region.admin("user delete --username carol --role auditor").output());
    assert!(strongroom("audit status").fails().contains(message("WRONG_PASSWORD")));
}

#[test]
fn released_clients_list_an_auditor_with_an_unknown_role() {
    let scratch = Scratch::new("released-programs");
    let Some(old) = released_program("0.2.0") else { return };
    let region = Region::up("auditor-released");
    create_auditor(&region);
    let cli = scratch.file("cloudhsm-cli");
    std::os::unix::fs::symlink(old, &cli).expect("a link");
    let list = data(&region.program(cli.to_str().expect("a path")).args(["user", "list"]).output());
    let roles: Vec<_> =
        list["users"].as_array().expect("users").iter().map(|user| &user["role"]).collect();
    assert_eq!(roles, ["admin", "internal(APPLIANCE_USER)", "crypto-user", "unknown"]);
}
