//! Removing HSMs: who may order it, and what is left of them.

use std::fs;
use std::path::Path;

use strongroom_tests::{Load, Region, command_line, kill_hard, logged_in, message, program, spawn};

/// `strongroom`'s exit status after it has destroyed its secrets.
const ZEROISED: i32 = 3;

#[test]
fn an_hsm_destroys_its_secrets_on_its_provisioners_word_and_on_no_others() {
    let region = Region::cluster("zeroise", 3);
    region.wait_until_equal();
    let victim = (region.leader() + 1) % 3;
    let (id, folder) = (region.id_of(victim), region.folder_of(victim));
    let command = command_line(region.process_of(victim));

    as_a_stranger(&region, || {
        for word in ["zeroise", "leave"] {
            region.strongroom(word).arg(&id).fails();
        }
    });
    region.strongroom("zeroise").arg("hsm-aaaaaaaaaaa").fails();
    region.wait_until_equal();
    assert!(folder.join("secrets.sealed").exists());

    let output = region.strongroom("zeroise").arg(&id).text();
    assert!(
        output.contains(message("SECRETS_DESTROYED")) && output.contains("replace"),
        "{output}"
    );
    nothing_opens(&folder);
    assert_eq!(spawn(&command).wait().expect("its end").code(), Some(ZEROISED));
    region.wait_until("the others go on", |hsms| {
        let others = hsms.iter().enumerate().filter(|(number, _)| *number != victim);
        let mut others = others.map(|(_, hsm)| hsm);
        others.clone().any(|hsm| hsm["role"] == "leader")
            && others.all(|hsm| hsm["condition"] == "serving")
    });
    region.strongroom("replace").arg(&id).ok();
    region.wait_until_equal();

    let alone = Region::up("zeroise-alone");
    let refused = alone.strongroom("zeroise").arg(alone.id_of(0)).fails();
    assert!(refused.contains("--force"), "{refused}");
    let refused = alone.strongroom("leave").arg(alone.id_of(0)).fails();
    assert!(refused.contains(message("LAST_HSM")), "{refused}");
    assert!(alone.start().contains(message("UP_HAS_SIGNED")), "what was refused changes nothing");
    alone.strongroom("zeroise").arg(alone.id_of(0)).arg("--force").ok();
    nothing_opens(&alone.folder_of(0));
}

#[test]
fn status_names_force_if_a_leaving_hsm_is_zeroised() {
    let region = Region::cluster("zeroised-leaver", 3);
    for (verb, successor, count) in [("replace", Some("hsm-aaaaaaaaaaa"), 3), ("leave", None, 2)] {
        region.wait_until_equal();
        let leaver = (region.leader() + 1) % 3;
        let id = region.id_of(leaver);
        region.strongroom("zeroise").arg(&id).ok();
        // The mark that an interrupted command leaves.
        let path = region.dir().join("region.json");
        let mut description: serde_json::Value =
            serde_json::from_slice(&fs::read(&path).expect("made by up")).expect("JSON");
        description["hsms"][leaver]["leaving"] =
            serde_json::json!({ "force": false, "successor": successor });
        fs::write(&path, description.to_string()).expect("written");

        let output = region.strongroom("status").arg("--ready").fails();
        assert!(output.contains(&format!("`strongroom {verb} {id} --force")), "{output}");
        region.strongroom(verb).arg(&id).arg("--force").ok();
        assert_eq!(region.hsms().len(), count);
    }
}

#[test]
fn up_keeps_the_number_of_hsms_after_an_interrupted_replace() {
    let region = Region::cluster("interrupted-replace", 3);
    let (kept, path) = ([region.id_of(1), region.id_of(2)], region.dir().join("region.json"));
    let mut description: serde_json::Value =
        serde_json::from_slice(&fs::read(&path).expect("made by up")).expect("JSON");
    description["hsms"][0]["leaving"] =
        serde_json::json!({ "force": false, "successor": "hsm-aaaaaaaaaaa" });
    fs::write(&path, description.to_string()).expect("written");
    region.strongroom("up").ok();
    assert_eq!([0, 1, 2].map(|it| region.id_of(it)), ["hsm-aaaaaaaaaaa", &kept[0], &kept[1]]);
}

#[test]
fn zeroise_fails_if_the_secrets_stay_on_disk() {
    let region = Region::up("zeroise-error");
    // Not even root can overwrite a directory.
    let sealed = region.folder_of(0).join("secrets.sealed");
    fs::remove_file(&sealed).and_then(|()| fs::create_dir(&sealed)).expect("a directory");
    for _ in 0..2 {
        let output = region.strongroom("zeroise").arg(region.id_of(0)).arg("--force").fails();
        assert!(output.contains("did not finish its zeroisation"), "{output}");
    }
}

#[test]
fn an_old_copy_of_an_hsm_that_has_left_destroys_itself_where_the_cluster_hears_of_it() {
    let mut region = Region::cluster("stolen", 3);
    region.wait_until_equal();
    // Any HSM can leave, not only the last.
    let leaver = 1;
    let (id, folder) = (region.id_of(leaver), region.folder_of(leaver));
    let command = command_line(region.process_of(leaver));
    let stolen = region.scratch.file("stolen");
    program("cp").arg("-a").arg(&folder).arg(&stolen).ok();

    let output = region.strongroom("leave").arg(&id).text();
    assert!(output.contains(message("SECRETS_DESTROYED")), "{output}");
    assert!(!folder.exists());
    let output = region.resize(2);
    assert!(output.contains(message("UP_HAS_SIGNED")), "{output}");
    region.wait_until_equal();
    assert_eq!(region.hsms().len(), 2);
    assert_eq!(region.status()["generation"], 1, "it left a receipt");
    region.wait_until("the secrets are new", |_| region.status()["secrets-epoch"] == 2);

    let folder = folder.display().to_string();
    let copy = stolen.display().to_string();
    let thief: Vec<String> = command.iter().map(|word| word.replace(&folder, &copy)).collect();
    assert_eq!(spawn(&thief).wait().expect("its end").code(), Some(ZEROISED));
    nothing_opens(&stolen);
    assert_eq!(spawn(&thief).wait().expect("its end").code(), Some(ZEROISED));
    assert_eq!(region.hsms().len(), 2);
    // The place is free for another.
    region.resize(3);
    region.wait_until_equal();
}

#[test]
fn of_two_hsms_one_leaves_while_applications_use_both() {
    let mut region = Region::cluster("pair", 2);
    region.wait_until_equal();
    let (config, leaver) = (region.variable("STRONGROOM_CONFIG").to_owned(), region.id_of(1));
    let module = logged_in(Path::new(&config), region.variable("CLOUDHSM_PIN"));
    let report = Load::on(&module).run(|load| {
        load.everybody_goes_on();
        region.resize(1);
        load.everybody_goes_on();
    });
    report.assert_nobody_noticed();
    let exports = fs::read_dir(region.dir().join("departed-audit")).expect("the leaver's export");
    let mut exports = exports.map(|it| it.expect("a file").path());
    let export = exports.find(|it| it.to_string_lossy().contains(&leaver)).expect("its name");
    let query = program("strongroom").args(["audit", "query"]).arg(export).text();
    assert!(query.contains("create-object") || query.contains("generate"), "{query}");
}

#[test]
fn healthy_hsm_stays_while_the_others_need_it() {
    let region = Region::cluster("needed", 3);
    region.wait_until_equal();
    let (healthy, down) = (region.id_of(2), region.id_of(0));
    kill_hard(region.process_of(0));
    for command in ["leave", "replace"] {
        let refused = region.strongroom(command).arg(&healthy).fails();
        assert!(refused.contains(&format!("lose its majority, because {down}")), "{refused}");
    }
    region.start();
    region.wait_until_equal();
    assert_eq!(region.id_of(2), healthy, "the refused removal is not finished later");

    region.strongroom("up").args(["--hsms", "2", "--witness"]).ok();
    kill_hard(region.process_of(0));
    let last = region.id_of(1);
    let refused = region.strongroom("leave").arg(&last).fails();
    assert!(refused.contains(&format!("only HSM with the keys, because {down}")), "{refused}");
    assert!(region.strongroom("zeroise").arg(&last).fails().contains("--force"));
    for _ in 0..2 {
        region.strongroom("leave").arg(&down).arg("--force").ok();
    }
    assert_eq!(region.status()["generation"], 2);
    assert!(region.strongroom("up").text().contains(message("UP_HAS_SIGNED")));
}

/// Does something with another provisioner's key than the HSMs were started with.
fn as_a_stranger(region: &Region, act: impl FnOnce()) {
    let [certificate, key] = ["provisioner.crt", "provisioner.key"].map(|file| {
        let path = region.dir().join(file);
        (fs::read(&path).expect("made by up"), path)
    });
    program("openssl")
        .args("req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30".split(' '))
        .args(["-subj", "/CN=stranger"])
        .args(["-keyout".into(), key.1.clone(), "-out".into(), certificate.1.clone()])
        .ok();
    act();
    for (bytes, path) in [certificate, key] {
        fs::write(path, bytes).expect("put back");
    }
}

/// No secret is left, only the HSM's signed record.
fn nothing_opens(folder: &Path) {
    for gone in ["secrets.sealed", "seal.key"] {
        assert!(!folder.join(gone).exists(), "{gone}");
    }
    let record = fs::read_to_string(folder.join("zeroised")).expect("a record");
    assert!(record.contains("signature: "), "{record}");
}
