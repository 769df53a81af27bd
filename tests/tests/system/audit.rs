//! The audit log as its owner sees it: exported, verified by two programs, tampered with, lost, and full.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Child;

use serde_json::Value;
use strongroom_tests::{
    Program, Region, client, command_line, kill_hard, program, spawn, stop, wait_until,
};

#[test]
fn an_exported_log_proves_itself_and_shows_where_it_was_tampered_with() {
    let region = Region::cluster("audit", 3);
    key(&region, "audited");
    region.as_admin("mallory", "not-the-password", "user create --username x --role admin").fails();
    let files = export(&region);
    assert_eq!(files.len(), 3);
    let output = verify(&region, &files).text();
    assert_eq!(output.matches(": good: ").count(), 3, "{output}");
    independent(&region, &files).ok();

    let text = query(&region, &files[0], &["--text"]);
    for line in [
        "Opcode : CN_INIT_TOKEN (0x1)\n",
        "Opcode : CN_CREATE_USER (0x3)\n",
        "Opcode : CN_LOGIN (0xd)\n",
        "Opcode : CN_GENERATE_KEY (0x17)\n",
        "User Name : crypto_user\nUser Type : CN_CRYPTO_USER (1)\n",
    ] {
        assert!(text.contains(line), "{line} in {text}");
    }
    let numbers: Vec<_> =
        text.lines().filter_map(|line| line.strip_prefix("Sequence No : 0x")).collect();
    let due: Vec<_> = (0..numbers.len()).map(|number| format!("{number:x}")).collect();
    assert_eq!(numbers, due, "management records are numbered without gaps");
    // A login that failed is in the log of the HSM that refused it.
    let failed: Vec<_> = files
        .iter()
        .flat_map(|file| lines(&query(&region, file, &["--user", "mallory", "--refused"])))
        .collect();
    assert!(failed.iter().any(|record| record["command"] == "login"), "{failed:?}");

    let whole = fs::read_to_string(&files[0]).expect("a file");
    let records: Vec<&str> = whole.lines().collect();
    let file = region.scratch.file("tampered.audit");
    let at = records.len() / 2;
    // The first line is not a record: line `at` is record `at`.
    let without = [&records[..at], &records[at + 1..]].concat();
    let twice = [&records[..=at], &records[at..]].concat();
    let mut swapped = records.clone();
    swapped.swap(at, at + 1);
    let mut words: Vec<String> = records[at].split(' ').map(str::to_owned).collect();
    words[3] = words[3].replacen(&words[3][4..8], "AAAA", 1);
    let forged = words.join(" ");
    let mut changed = records.clone();
    changed[at] = &forged;
    let cut = records[..records.len() - 1].to_vec();
    let own = |position: usize, what: &str| format!("record {position} {what}");
    for (lines, expected) in [
        (without, own(at, "is missing")),
        (twice, own(at, "is out of order")),
        (swapped, own(at, "is missing")),
        (changed, own(at, "was changed")),
        (cut, "are not signed".to_owned()),
    ] {
        fs::write(&file, lines.join("\n") + "\n").expect("written");
        for output in [
            verify(&region, std::slice::from_ref(&file)).fails(),
            independent(&region, std::slice::from_ref(&file)).fails(),
        ] {
            assert!(output.contains(&expected), "{expected}: {output}");
        }
    }
    // As an editor on Windows saves it.
    let saved =
        [region.scratch.write("saved.audit", format!("\u{feff}{}\r\n", records.join("\r\n")))];
    verify(&region, &saved).ok();
    independent(&region, &saved).ok();
    assert!(independent(&region, &[]).fails().contains("no log to verify"));
    // Another owner's certificate proves nothing.
    let stranger = region.scratch.file("stranger.crt");
    program("openssl")
        .args("req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=x".split(' '))
        .args([Path::new("-keyout"), &region.scratch.file("x.key"), Path::new("-out"), &stranger])
        .ok();
    let output = strongroom(&["audit", "verify", "--ca"]).arg(&stranger).arg(&files[0]).fails();
    assert!(output.contains("not signed by the owner's"), "{output}");
    let output = independent_under(&stranger, &files[..1]).fails();
    assert!(output.contains("not under the owner's"), "{output}");
    // After a kit rotation, the CA file has several certificates.
    let both =
        [stranger, region.dir().join("customerCA.crt")].map(|it| fs::read(it).expect("a CA"));
    independent_under(&region.scratch.write("both.crt", both.concat()), &files[..1]).ok();
}

/// The log in `file`, signed under a new certificate of customerCA.
fn forged_log(region: &Region, file: &Path, name: &str, kind: &str) -> String {
    let script = client("forge_audit.py");
    python().arg(script).arg(region.dir()).arg(file).args([name, kind]).text()
}

#[test]
fn head_with_another_cluster_key_is_ignored() {
    let region = Region::up("audit-head-issuer");
    let file = &export(&region)[0];
    let cluster_id = region.status()["cluster-id"].as_str().expect("an id").to_owned();
    let split = |log: String| {
        let (header, records) = log.split_once('\n').expect("a first line");
        (serde_json::from_str::<Value>(header).expect("JSON"), records.to_owned())
    };
    let (mut header, records) = split(fs::read_to_string(file).expect("a file"));
    let (other_header, other_records) = split(forged_log(&region, file, &cluster_id, "ca"));
    let mismatched = serde_json::json!([{
        "audit": other_header["certificates"][0]["audit"],
        "cluster": header["certificates"][0]["cluster"],
        "checkpoint": other_records.split_whitespace().last(),
    }]);
    let verifiers = |header: &Value, records: &str| {
        let files = [region.scratch.write("mismatched.audit", format!("{header}\n{records}"))];
        [verify(&region, &files), independent(&region, &files)]
    };

    header["heads"] = mismatched.clone();
    for verifier in verifiers(&header, &records) {
        verifier.ok();
    }
    // The head's key is not trusted.
    for verifier in verifiers(&header, &other_records) {
        let output = verifier.fails();
        assert!(output.contains("checkpoint at record 2"), "{output}");
    }
    // The log's own certificates must match.
    header["certificates"] = mismatched;
    for verifier in verifiers(&header, &records) {
        let output = verifier.fails();
        assert!(output.contains("certificate"), "{output}");
    }
}

#[test]
fn another_certificate_of_the_owners_cannot_sign_a_log() {
    let region = Region::up("audit-forged");
    let file = &export(&region)[0];
    let cluster_id = region.status()["cluster-id"].as_str().expect("an id").to_owned();
    let forge = |name: &str, kind: &str| {
        let files = [region.scratch.write("forged.audit", forged_log(&region, file, name, kind))];
        let report = region.program("strongroom").arg("report").args(&files);
        [verify(&region, &files), independent(&region, &files), report]
    };
    // The forgery is flawless but for its certificate: the owner could vouch for it.
    for verifier in forge(&cluster_id, "ca") {
        verifier.ok();
    }
    for (name, kind) in
        [("web01", "leaf"), ("web01", "ca"), (&cluster_id, "leaf"), ("cluster-22222222222", "ca")]
    {
        for verifier in forge(name, kind) {
            let output = verifier.fails();
            assert!(output.contains("certificate"), "{name}, {kind}: {output}");
        }
    }
}

#[test]
fn a_strangers_user_name_forges_no_line() {
    let region = Region::up("audit-escapes");
    region
        .as_admin(
            "x\nOpcode\u{1b}[2J\u{9b}\u{202e}",
            "wrong-password",
            "user create --username x --role admin",
        )
        .fails();
    let file = &export(&region)[0];
    let outputs = [
        query(&region, file, &["--text"]),
        query(&region, file, &[]),
        audit(&region, "tail").arg("--text").text(),
        audit(&region, "tail").text(),
        region.program("strongroom").arg("report").arg(file).text(),
        region.program("strongroom").args(["report", "--json"]).arg(file).text(),
    ];
    for output in outputs {
        assert!(output.contains("\\u202e"), "{output}");
        assert!(!output.contains(['\u{1b}', '\u{9b}', '\u{202e}']), "{output:?}");
        assert!(!output.contains("x\n"), "{output}");
    }
}

#[test]
fn after_a_crash_the_log_says_how_many_uses_may_be_lost_and_none_after_a_stop() {
    let region = Region::up("audit-crash");
    key(&region, "before");
    use_a_key(&region);
    kill_hard(region.process());
    region.start();
    let files = export(&region);
    let output = verify(&region, &files).text();
    assert!(output.contains("uses lost at reboot 2"), "{output}");
    assert!(independent(&region, &files).text().contains("uses lost at reboot 2"));
    stop(region.process());
    region.start();
    let output = verify(&region, &export(&region)).text();
    assert!(!output.contains("at reboot 3"), "{output}");
}

#[test]
fn what_a_lost_hsm_takes_with_it_is_missed() {
    let region = Region::cluster("audit-lost", 3);
    region.wait_until_equal();
    let files = export(&region);
    let lost = (region.leader() + 1) % 3;
    let id = region.id_of(lost);
    let old = region.dir().join("audit").join(format!("{id}.audit"));
    let kept = region.scratch.file("kept.audit");
    fs::copy(&old, &kept).expect("a copy");
    let before = agreed(&region, &id);
    key(&region, "news");
    wait_until(&format!("the head of {id} is agreed on"), || agreed(&region, &id) > before);
    kill_hard(region.process_of(lost));
    // Its log is what was exported before; the others' are new.
    let output = audit(&region, "export").fails();
    assert!(output.contains(&format!("{id} does not answer")), "{output}");
    let others: Vec<PathBuf> = files.iter().filter(|file| **file != old).cloned().collect();
    let allowed = verify(&region, &others).args(["--allow-missing", &id]).text();
    for output in [verify(&region, &others).fails(), independent(&region, &others).fails(), allowed]
    {
        assert!(output.contains(&format!("{id} has a log of ")), "{output}");
    }
    let json = verify(&region, &others).args(["--allow-missing", &id, "--json"]).text();
    assert_eq!(json.matches(r#""allowed": true"#).count(), 1, "{json}");
    let all: Vec<PathBuf> = others.iter().chain([&kept]).cloned().collect();
    let allowed = verify(&region, &all).args(["--allow-missing", &id]).text();
    for output in [verify(&region, &all).fails(), independent(&region, &all).fails(), allowed] {
        assert!(
            output.contains(&format!("{id}: records ")) && output.contains("missing"),
            "{output}"
        );
    }
}

#[test]
fn an_hsm_whose_log_is_full_serves_nobody_until_what_was_exported_is_taken_away() {
    let region = Region::cluster("audit-full", 3);
    region.wait_until_equal();
    let full = region.leader();
    let mut process = with_a_full_log(&region, full);
    let id = region.id_of(full);
    // The others go on; the full one applies what they do, and does not lead for long.
    for label in ["one", "two", "three"] {
        key(&region, label);
    }
    region.wait_until("another leads", |hsms| {
        hsms.iter().enumerate().any(|(at, hsm)| at != full && hsm["role"] == "leader")
    });
    region.wait_until_equal();
    let files = export(&region);
    let file = region.dir().join("audit").join(format!("{id}.audit"));
    let kept = region.scratch.file("kept.audit");
    fs::copy(&file, &kept).expect("a copy");
    assert!(files.contains(&file));
    let tampered = region.scratch.file("tampered.audit");
    let text = fs::read_to_string(&file).expect("a file");
    fs::write(&tampered, text.replacen("\n2 ", "\n3 ", 1)).expect("written");
    audit(&region, "prune").arg(&tampered).fails();
    let output = audit(&region, "prune").arg(&file).text();
    assert!(output.contains("has deleted its records"), "{output}");
    let now = status(&region).into_iter().find(|one| one["hsm_id"] == id.as_str()).expect("it");
    assert!(now["first"].as_u64() > Some(1), "{now}");
    let output = verify(&region, &export(&region)).text();
    assert!(output.contains("were exported and pruned"), "{output}");
    verify(&region, &[kept]).ok();
    stop(process.id());
    let _ = process.wait();
    region.start();
    region.wait_until_equal();
}

#[test]
fn prune_takes_consecutive_files_and_deletes_nothing_if_one_is_missing() {
    let region = Region::up("audit-parts");
    let archive = region.scratch.file("archive");
    for label in ["one", "two", "three"] {
        key(&region, label);
        audit(&region, "export").arg("--archive").arg(&archive).ok();
    }
    let found = program("find").arg(&archive).args(["-name", "*.audit"]).text();
    let mut files: Vec<_> = found.lines().collect();
    files.sort_unstable();
    assert_eq!(files.len(), 3, "{files:?}");
    let first = || status(&region)[0]["first"].as_u64().expect("a number");

    let output = audit(&region, "prune").args([files[0], files[2]]).fails();
    assert!(output.contains("are missing: this file continues an earlier one"), "{output}");
    assert_eq!(first(), 1);
    for _ in 0..2 {
        audit(&region, "prune").args(&files).ok();
    }
    assert!(files[2].contains(&format!("_{:012}_", first() - 1)), "{files:?}");
}

#[test]
fn export_keeps_the_only_copy_of_pruned_records() {
    let region = Region::up("audit-kept");
    let archive = || audit(&region, "export").arg("--archive").arg(region.scratch.file("archive"));
    archive().ok();
    export(&region);
    key(&region, "pruned");
    let files = export(&region);
    assert_eq!(files.len(), 1, "{files:?}");
    let pruned = fs::read(&files[0]).expect("a file");
    audit(&region, "prune").args(&files).ok();

    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| audit(&region, "export").ok());
        }
    });
    let all = export(&region);
    assert_eq!(all, [files[0].clone(), files[0].with_added_extension("1")]);
    assert_eq!(fs::read(&all[1]).expect("a file"), pruned);
    verify(&region, &all).ok();

    let warnings = archive().output().stderr;
    assert!(String::from_utf8_lossy(&warnings).contains("which this archive lacks"));
    verify(&region, &[region.scratch.file("archive"), all[1].clone()]).ok();
}

#[test]
fn a_program_is_told_why_its_hsm_refuses() {
    let region = Region::up("audit-told");
    let mut process = with_a_full_log(&region, 0);
    let mut output = String::new();
    // The HSM looks at its log now and then.
    wait_until("it refuses with a full log", || {
        let made = region.pkcs11_tool().args(["--keygen", "--key-type", "AES:32"]).output();
        output = String::from_utf8_lossy(&made.stderr).into_owned();
        !made.status.success()
    });
    assert!(output.contains("audit log is full") && output.contains("audit prune"), "{output}");
    let output = region.strongroom("status").arg("--ready").fails();
    assert!(output.contains("audit log is full"), "{output}");
    let output = crate::doctor::findings(region.program("strongroom"));
    assert!(
        output.lines().any(|it| it.starts_with("FAIL") && it.contains("log is full")),
        "{output}"
    );
    stop(process.id());
    let _ = process.wait();
    region.start();
}

/// Starts an HSM again, with so little room for its log that this is full soon.
fn with_a_full_log(region: &Region, hsm: usize) -> Child {
    let command = command_line(region.process_of(hsm));
    stop(region.process_of(hsm));
    let limited: Vec<String> =
        command.into_iter().chain(["--audit-bytes-max".to_owned(), "1000".to_owned()]).collect();
    let process = spawn(&limited);
    let id = region.id_of(hsm);
    region.wait_until("it is back", |hsms| hsms[hsm]["condition"] == "serving");
    wait_until(&format!("{id} reports a full log"), || {
        status(region).iter().any(|one| one["hsm_id"] == id.as_str() && one["full"] == true)
    });
    process
}

fn key(region: &Region, label: &str) {
    region
        .program("cloudhsm-cli")
        .args(["key", "generate-symmetric", "aes", "--key-length-bytes", "32", "--label", label])
        .ok();
}

/// A signature.
fn use_a_key(region: &Region) {
    let out = region.scratch.file("signature");
    let data = region.scratch.file("data");
    fs::write(&data, "data").expect("written");
    region
        .pkcs11_tool()
        .args(["--keypairgen", "--key-type", "EC:prime256v1", "--label", "signer", "--id", "77"])
        .ok();
    region
        .pkcs11_tool()
        .args(["--sign", "--mechanism", "ECDSA-SHA256", "--id", "77", "--input-file"])
        .arg(&data)
        .arg("--output-file")
        .arg(&out)
        .ok();
}

fn strongroom(words: &[&str]) -> Program {
    program("strongroom").args(words)
}

pub(crate) fn audit(region: &Region, command: &str) -> Program {
    strongroom(&["audit", command, "--dir"]).arg(region.dir())
}

/// The files, one for each HSM.
pub(crate) fn export(region: &Region) -> Vec<PathBuf> {
    audit(region, "export").ok();
    let folder = fs::read_dir(region.dir().join("audit")).expect("a folder");
    let mut files: Vec<PathBuf> = folder.map(|entry| entry.expect("a file").path()).collect();
    files.sort();
    files
}

pub(crate) fn verify(region: &Region, files: &[PathBuf]) -> Program {
    strongroom(&["audit", "verify", "--ca"]).arg(region.dir().join("customerCA.crt")).args(files)
}

/// The verifier of `docs/spec`, which shares nothing with Strongroom.
pub(crate) fn independent(region: &Region, files: &[PathBuf]) -> Program {
    independent_under(&region.dir().join("customerCA.crt"), files)
}

fn independent_under(ca: &Path, files: &[PathBuf]) -> Program {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/spec/audit-verify.py");
    python().arg(script).arg(ca).args(files)
}

fn python() -> Program {
    let python = crate::kms::python();
    program(python.to_str().expect("a path"))
}

fn query(region: &Region, file: &Path, words: &[&str]) -> String {
    audit(region, "query").args(words).arg(file).text()
}

fn lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

pub(crate) fn status(region: &Region) -> Vec<Value> {
    let output = audit(region, "status").output();
    lines(&String::from_utf8_lossy(&output.stdout))
}

/// How far the cluster has agreed on an HSM's log.
fn agreed(region: &Region, id: &str) -> u64 {
    let heads = status(region)
        .into_iter()
        .flat_map(|one| one["agreed"].as_array().cloned().unwrap_or_default());
    let own = heads.filter(|head| head["hsm_id"] == id);
    own.filter_map(|head| head["record"].as_u64()).max().unwrap_or(0)
}
