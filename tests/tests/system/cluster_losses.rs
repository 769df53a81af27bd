//! Lost HSMs: replacement, and recovery from a lost majority.

use std::fs;

use serde_json::Value;
use strongroom_tests::{ByHand, Region, command_line, kill_hard, message, program, spawn, stop};

#[test]
fn a_lost_hsm_is_replaced_by_a_new_one_in_its_place() {
    let region = Region::cluster("replace", 3);
    let keys = objects(&region);
    let lost = region.id_of(1);
    let pin = client_config(&region)["cluster_key"].clone();
    kill_hard(region.process_of(1));
    fs::remove_dir_all(region.folder_of(1)).expect("its data is gone");
    region.strongroom("replace").arg(&lost).ok();
    assert!(region.start().contains(message("UP_HAS_SIGNED")));
    region.wait_until_equal();
    assert_ne!(region.id_of(1), lost);
    assert_eq!(objects(&region), keys);
    // It left no receipt: the cluster has a new key, which the owner has signed.
    let status = region.status();
    assert_eq!(status["generation"], 2);
    assert_eq!(status["secrets-epoch"], 2);
    let config = client_config(&region);
    assert_ne!(config["cluster_key"], pin, "clients refuse the old key");
}

#[test]
fn a_working_hsm_is_replaced_without_a_new_key_of_the_cluster() {
    let region = Region::cluster("swap", 3);
    let old = region.id_of(0);
    let pin = client_config(&region)["cluster_key"].clone();
    region.strongroom("replace").arg(&old).ok();
    assert!(region.start().contains(message("UP_HAS_SIGNED")));
    assert_ne!(region.id_of(0), old);
    assert_eq!(region.status()["generation"], 1);
    assert_eq!(client_config(&region)["cluster_key"], pin);
}

#[test]
fn a_token_has_one_serial_number_whichever_hsm_answers_and_keeps_it() {
    let mut region = Region::up("serial");
    let serial = region.id_of(0);
    region.resize(3);
    region.wait_until_equal();
    let answers = |region: &Region| {
        for hsm in 0..3 {
            let tokens = region
                .program("pkcs11-tool")
                .env("STRONGROOM_CONFIG", region.config_beginning_at(hsm))
                .args(["--module", region.variable("STRONGROOM_PKCS11"), "--list-token-slots"])
                .text();
            let found = tokens.lines().find_map(|line| line.split_once("serial num"));
            let found = found.and_then(|(_, rest)| rest.split_once(": ")).expect("a serial number");
            assert_eq!(found.1, serial, "HSM {hsm}: {tokens}");
        }
    };
    answers(&region);
    region.strongroom("replace").arg(&serial).ok();
    assert!(region.start().contains(message("UP_HAS_SIGNED")));
    region.wait_until_equal();
    answers(&region);
}

#[test]
fn without_a_majority_nothing_is_replaced_but_recovered_on_the_owners_word() {
    let region = Region::cluster("recover", 3);
    let keys = objects(&region);
    region.wait_until_equal();
    let lost = [region.id_of(1), region.id_of(2)];
    for hsm in [1, 2] {
        kill_hard(region.process_of(hsm));
        fs::remove_dir_all(region.folder_of(hsm)).expect("its data is gone");
    }
    region.wait_until("the last HSM is cut off", |hsms| hsms[0]["cut-off"] == true);

    let only_one = region.strongroom("recover").text();
    assert!(only_one.contains(&lost[0]) && only_one.contains("openssl"), "{only_one}");
    let stranger = region.dir().join("provisioner.key");
    region.strongroom("recover").arg("--sign-with").arg(stranger).fails();
    let owner = region.dir().join("customerCA.key");
    region.strongroom("recover").arg("--sign-with").arg(owner).ok();
    region.wait_until("the last HSM leads", |hsms| hsms[0]["role"] == "leader");
    for id in &lost {
        region.strongroom("replace").arg(id).ok();
    }
    assert!(region.start().contains(message("UP_HAS_SIGNED")));
    region.wait_until_equal();
    assert_eq!(objects(&region), keys);
}

#[test]
fn no_handle_of_a_lost_key_is_used_again() {
    let region = Region::cluster("lost-handles", 3);
    region.wait_until_equal();
    let new_handle = |label: &str| {
        let words =
            ["key", "generate-symmetric", "aes", "--key-length-bytes", "32", "--label", label];
        let made = region.program("cloudhsm-cli").args(words).ok();
        let made: Value = serde_json::from_slice(&made).expect("JSON");
        made["data"]["key"]["key-reference"].as_str().expect("a handle").to_owned()
    };
    let survivor = command_line(region.process_of(0));
    stop(region.process_of(0));
    let lost = [new_handle("lost"), new_handle("lost too")];
    kill_hard(region.process_of(1));
    kill_hard(region.process_of(2));

    let _survivor = ByHand(spawn(&survivor));
    region.wait_until("the survivor is cut off", |hsms| hsms[0]["cut-off"] == true);
    region.strongroom("recover").arg("--sign-with").arg(region.dir().join("customerCA.key")).ok();
    let new = new_handle("new");
    assert!(!lost.contains(&new), "{new} was {lost:?}");
    assert!(!region.labels().contains(&"lost".to_owned()));
}

#[test]
fn two_survivors_of_five_go_on_on_the_owners_word_and_the_lost_majority_stays_out() {
    let region = Region::cluster("survivors", 5);
    region.wait_until_equal();
    let lost = [0, 1, 2];
    let commands = lost.map(|hsm| command_line(region.process_of(hsm)));
    for hsm in lost {
        kill_hard(region.process_of(hsm));
    }
    let survivors =
        |hsms: &[Value], key: &str, value: &Value| hsms[3..].iter().all(|hsm| hsm[key] == *value);
    region.wait_until("both are cut off", |hsms| survivors(hsms, "cut-off", &true.into()));

    let output = region.strongroom("recover").text();
    for id in lost.map(|hsm| region.id_of(hsm)) {
        assert!(output.contains(&id), "{id} is given up: {output}");
    }
    for words in ["changes from ", "may be missing", "no client has told", "openssl dgst"] {
        assert!(output.contains(words), "{words}: {output}");
    }
    let statement = region.dir().join("recovery.statement");
    let sign = |key: &std::path::Path| {
        let (public, signature) = (region.scratch.file("key.pub"), region.scratch.file("key.sig"));
        program("openssl")
            .args(["dgst", "-sha256", "-sign"])
            .arg(key)
            .arg("-out")
            .arg(&signature)
            .arg(&statement)
            .ok();
        program("openssl").args(["pkey", "-pubout", "-in"]).arg(key).arg("-out").arg(&public).ok();
        let pair = format!("{}:{}", public.display(), signature.display());
        region.strongroom("recover").args(["--signature", &pair])
    };
    sign(&region.dir().join("provisioner.key")).fails();
    assert!(survivors(&region.hsms(), "cut-off", &true.into()), "nobody else's word counts");
    sign(&region.dir().join("customerCA.key")).ok();
    region.wait_until("both serve", |hsms| survivors(hsms, "condition", &"serving".into()));
    make_pair(&region, "after");
    let keys = objects(&region);

    // The old majority is there again, and could agree on something by itself.
    let mut old = commands.map(|command| spawn(&command));
    region.wait_until("the old majority serves nobody", |hsms| {
        hsms[..3].iter().all(|hsm| hsm["condition"] == "retired")
    });
    assert!(survivors(&region.hsms(), "condition", &"serving".into()));
    make_pair(&region, "with the old ones there");
    assert!(objects(&region) > keys);
    for hsm in &mut old {
        stop(hsm.id());
        hsm.wait().expect("its end");
    }
}

#[test]
fn a_surviving_learner_announces_the_fence_and_fenced_hsms_pass_it_on() {
    let region = Region::cluster("learner-survives", 4);
    region.wait_until_equal();
    let survivor =
        region.hsms().iter().position(|hsm| hsm["role"] == "learner").expect("a learner");
    let commands: Vec<_> = (0..4).map(|hsm| command_line(region.process_of(hsm))).collect();
    let lost: Vec<usize> = (0..4).filter(|hsm| *hsm != survivor).collect();
    for hsm in &lost {
        kill_hard(region.process_of(*hsm));
    }
    region.wait_until("the learner is cut off", |hsms| hsms[survivor]["cut-off"] == true);
    region.strongroom("recover").arg("--sign-with").arg(region.dir().join("customerCA.key")).ok();
    let start = |hsm: usize| ByHand(spawn(&commands[hsm]));
    let is_fenced = |hsm: usize| {
        region.wait_until("an old voter is fenced", |hsms| hsms[hsm]["condition"] == "retired");
    };

    // A lone old voter never calls a learner. The survivor must call it, also after a restart.
    stop(region.process_of(survivor));
    let restarted = start(survivor);
    let _first = start(lost[0]);
    is_fenced(lost[0]);

    // The next ones can learn of the fence only from the first.
    drop(restarted);
    let _others = [start(lost[1]), start(lost[2])];
    is_fenced(lost[1]);
    is_fenced(lost[2]);

    let _survivor = start(survivor);
    region.wait_until("the survivor serves", |hsms| hsms[survivor]["condition"] == "serving");
    make_pair(&region, "after");
}

#[test]
fn an_hsm_that_was_away_while_all_others_were_replaced_is_told_who_they_are() {
    let region = Region::cluster("strangers", 4);
    region.wait_until_equal();
    let keys = objects(&region);
    let away = region.hsms().iter().position(|hsm| hsm["role"] == "learner").expect("a learner");
    kill_hard(region.process_of(away));
    // Or the next command would start it.
    let file = region.dir().join("region.json");
    let read = || serde_json::from_slice::<Value>(&fs::read(&file).expect("region.json"));
    let mut description = read().expect("JSON");
    let of = |description: &mut Value| description["hsms"].as_array_mut().expect("HSMs").clone();
    let mut hsms = of(&mut description);
    let absent = hsms.remove(away);
    description["hsms"] = hsms.into();
    fs::write(&file, description.to_string()).expect("written");
    for hsm in 0..3 {
        region.strongroom("replace").arg(region.id_of(hsm)).ok();
    }
    let mut description = read().expect("JSON");
    let mut hsms = of(&mut description);
    hsms.insert(away, absent);
    description["hsms"] = hsms.into();
    fs::write(&file, description.to_string()).expect("written");

    let output = region.start();
    assert!(output.contains("received the current member list"), "{output}");
    region.wait_until_equal();
    assert_eq!(objects(&region), keys);
}

fn make_pair(region: &Region, label: &str) {
    region
        .pkcs11_tool()
        .args(["--keypairgen", "--key-type", "EC:prime256v1", "--id", "90", "--label", label])
        .ok();
}

fn client_config(region: &Region) -> Value {
    let text = fs::read(region.variable("STRONGROOM_CONFIG")).expect("client.json");
    serde_json::from_slice(&text).expect("JSON")
}

/// How many objects the crypto user has.
fn objects(region: &Region) -> usize {
    let listed = region.pkcs11_tool().arg("-O").text();
    listed.lines().filter(|line| line.contains("Object")).count()
}
