//! `strongroom salvage` on a lone HSM and on a local token.

use std::path::Path;

use strongroom_tests::{LocalToken, Program, Region, kill_hard, program};

/// Flips one bit in the newest row of a table.
fn flip(folder: &Path, table: &str) {
    let store = rusqlite::Connection::open(folder.join("store.db")).expect("a store");
    let newest = format!("WHERE rowid = (SELECT max(rowid) FROM {table})");
    let select = format!("SELECT sealed FROM {table} {newest}");
    let mut sealed: Vec<u8> = store.query_row(&select, [], |row| row.get(0)).expect("a row");
    sealed[20] ^= 1;
    store.execute(&format!("UPDATE {table} SET sealed = ?1 {newest}"), [sealed]).expect("written");
}

fn generate(tool: Program, id: &str) {
    tool.args(["--keygen", "--key-type", "AES:32", "--usage-decrypt", "--sensitive", "--private"])
        .args(["--id", id, "--label", &format!("key-{id}")])
        .ok();
}

fn encrypt(tool: Program, id: &str) -> Vec<u8> {
    let ciphertext = tool.args(["--encrypt", "-m", "AES-ECB", "--id", id]).input([7; 16]).ok();
    assert_eq!(ciphertext.len(), 16);
    ciphertext
}

#[test]
fn a_damaged_audit_record_costs_a_lone_hsm_no_key() {
    let mut region = Region::up("salvage");
    let folder = region.folder_of(0);
    assert!(region.strongroom("salvage").fails().contains("strongroom down"));
    generate(region.pkcs11_tool(), "71");
    let before = encrypt(region.pkcs11_tool(), "71");
    kill_hard(region.process());
    region.strongroom("down").ok();
    flip(&folder, "audit");
    assert!(region.strongroom("salvage").arg("--dry-run").text().contains("lost: audit chain"));
    let refusal = region.strongroom("up").fails();
    assert!(refusal.contains("strongroom salvage --dir"), "{refusal}");
    assert!(!refusal.contains("strongroom replace"), "{refusal}");

    let output = region.strongroom("salvage").text();
    assert_eq!(output.matches("lost:").count(), 1, "{output}");
    assert!(region.strongroom("salvage").text().contains("is intact"));
    region.start();
    assert_eq!(encrypt(region.pkcs11_tool(), "71"), before);

    let audit = |verb| program("strongroom").args(["audit", verb, "--dir"]).arg(region.dir());
    let exported = region.scratch.file("exported");
    audit("export").arg("--out").arg(&exported).ok();
    let files = std::fs::read_dir(exported).expect("a folder").flatten().map(|file| file.path());
    let verified = audit("verify").args(files).text();
    assert!(verified.contains("salvaged without audit chain"), "{verified}");

    region.resize(3);
    region.wait_until_equal();
    assert!(region.strongroom("salvage").fails().contains("peers"));
    assert!(program("strongroom").args(["salvage", "--dir"]).arg(folder).fails().contains("peers"));
}

#[test]
fn a_damaged_key_costs_a_token_that_key_alone() {
    let token = LocalToken::initialised("salvage");
    generate(token.logged_in(), "01");
    // Keys that are written in one batch get their rows in the order of their random ids.
    token.stop();
    generate(token.logged_in(), "02");
    let before = encrypt(token.logged_in(), "01");
    token.stop();
    flip(&token.dir(), "blobs");
    flip(&token.dir(), "audit");
    let refusal = token.logged_in().arg("-O").fails();
    assert!(refusal.contains("strongroom salvage --dir"), "{refusal}");

    let salvage = || token.program("strongroom").arg("salvage");
    let wrong = token.scratch.file("no token");
    assert!(salvage().arg("--dir").arg(&wrong).fails().contains("no store") && !wrong.exists());
    let output = salvage().text();
    assert!(output.contains(r#"its content is damaged (label "key-02")"#), "{output}");
    assert_eq!(encrypt(token.logged_in(), "01"), before);
    generate(token.logged_in(), "03");
    token.stop();
    let listed = token.logged_in().arg("-O").text();
    assert!(listed.contains("key-03") && !listed.contains("key-02"), "{listed}");
}
