//! `audit query` answers for a whole cluster, by name, and says what it could not read.

use std::collections::BTreeSet;
use std::fs;

use serde_json::Value;
use strongroom_tests::{Region, kill_hard, wait_until};

use crate::audit::audit;

/// Returns the lines and the standard error of a query that succeeds.
fn query(region: &Region, options: &str) -> (Vec<Value>, String) {
    let output =
        audit(region, "query").dir(region.scratch.path()).args(options.split(' ')).output();
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{options}: {errors}");
    let lines = String::from_utf8_lossy(&output.stdout).into_owned();
    (lines.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect(), errors)
}

fn refusal(region: &Region, options: &str) -> String {
    audit(region, "query").dir(region.scratch.path()).args(options.split(' ')).fails()
}

/// Signs `count` times on each HSM, and waits until the logs have `expected` signatures.
fn sign_on_each_hsm(region: &Region, count: usize, expected: usize) {
    let data = region.scratch.file("data");
    fs::write(&data, "data").expect("written");
    for hsm in 0..3 {
        let config = region.config_beginning_at(hsm);
        for _ in 0..count {
            let tool = region.pkcs11_tool().env("STRONGROOM_CONFIG", &config);
            let tool =
                tool.args(["--sign", "--mechanism", "ECDSA-SHA256", "--id", "77", "--input-file"]);
            tool.arg(&data).ok();
        }
    }
    // `up` signs with its example key.
    let is_ours = |line: &&Value| line["label"] != "example-p-256";
    let logged = || query(region, "--command sign").0.iter().filter(is_ours).count();
    wait_until("the logs have the uses", || logged() == expected);
}

#[test]
fn cluster_is_queried_by_name_with_exact_counts() {
    let region = Region::cluster("audit-query", 3);
    let cli = |line: &str| region.program("cloudhsm-cli").args(line.split(' '));
    let pair = ["--keypairgen", "--key-type", "EC:prime256v1", "--label", "signer", "--id", "77"];
    region.pkcs11_tool().args(pair).ok();
    sign_on_each_hsm(&region, 2, 6);

    let (uses, errors) =
        query(&region, "--key signer --user crypto_user --command sign --since 7d --strict");
    assert_eq!((uses.len(), errors.matches("read hsm-").count()), (6, 3), "{errors}");
    assert!(uses.is_sorted_by_key(|line| line["time"].to_string()));
    assert!(
        uses.iter().all(|line| line["label"] == "signer" && line["user_name"] == "crypto_user")
    );
    assert!(uses.iter().map(|line| line["hsm"].to_string()).collect::<BTreeSet<_>>().len() > 1);
    assert_eq!(query(&region, "--command create-objects --key signer").0.len(), 1);
    for (options, offer) in [
        ("--user payap", "crypto_user"),
        ("--key singer", "signer"),
        ("--key 0x999 --strict", "check the handle"),
        ("--user 999 --strict", "check the number"),
        ("--command delete", "destroy-object"),
        ("--since yesterday", "7d"),
        ("--archive nowhere", "no archived log"),
    ] {
        let refusal = refusal(&region, options);
        assert!(refusal.contains(offer), "{options}: {refusal}");
    }

    // A refused change and a login have the client's address.
    let (user, password) = ("user create --username guest --role crypto-user", "guest-password");
    region.admin(&format!("{user} --password {password}")).ok();
    let private = "--filter attr.label=signer attr.class=private-key";
    cli(&format!("key share {private} --username guest --role crypto-user")).ok();
    cli(&format!("key delete {private}")).env("CLOUDHSM_PIN", format!("guest:{password}")).fails();
    for options in ["--command destroy-object --refused --key signer", "--command login-address"] {
        let records = || query(&region, &format!("--user guest {options}")).0;
        wait_until(options, || !records().is_empty());
        assert!(matches!(&records()[..], [one] if one["peer"].to_string().contains("127.")));
    }

    region
        .admin(&format!("user create --username 3 --role crypto-user --password {password}"))
        .ok();
    assert!(
        refusal(&region, "--user 3 --key signer --strict").contains("For the user with that name")
    );

    // Pruned records come from the archive, each once, also after the key's deletion.
    let archive = region.scratch.file("archive");
    audit(&region, "export").arg("--prune").arg("--archive").arg(&archive).ok();
    sign_on_each_hsm(&region, 1, 3);
    cli(&format!("key delete {private}")).ok();
    assert!(refusal(&region, "--command sign --strict").contains("were pruned"));
    let (sums, _) =
        query(&region, "--key signer --command sign --summary --archive archive --strict");
    assert!(
        matches!(&sums[..], [sum] if sum["count"] == 9 && sum["user_name"] == "crypto_user"),
        "{sums:?}"
    );

    // A dead HSM's archived records remain.
    let follower = (region.leader() + 1) % 3;
    let dead = region.id_of(follower);
    kill_hard(region.process_of(follower));
    let refusal = refusal(&region, "--command sign --archive archive --strict");
    assert!(refusal.contains(&format!("{dead} was not read")), "{refusal}");
    assert!(refusal.matches(r#""function":"sign""#).count() >= 6, "{refusal}");
}
