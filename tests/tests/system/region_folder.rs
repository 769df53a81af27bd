//! A region's folder over time: it is moved, loses files, and is started again.

use std::fs;

use strongroom_tests::{Region, kill_hard, message, program, unused_address};

#[test]
fn a_region_that_has_moved_opens_its_older_backups() {
    let region = Region::up("moved");
    let (old, new) = (region.dir(), region.scratch.file("new"));
    let run = |args: &str, dir| program("strongroom").args(args.split(' ')).arg("--dir").arg(dir);
    run("backup create", &old).ok();
    for (from, to) in [(&old, &new), (&new, &old)] {
        run("down", from).ok();
        fs::rename(from, to).expect("moved");
        let (up, drill) = (run("up", to).output(), run("backup drill", to).output());
        run("down", to).ok();
        assert!(up.status.success() && drill.status.success(), "{up:?} {drill:?}");
        assert!(!from.exists(), "something was made at the old place");
        // The way back is that of a region of 0.1.0.
        fs::remove_dir_all(to.join("remembered")).expect("its notes");
    }
}

#[test]
fn copy_of_a_region_never_acts_on_the_original() {
    let region = Region::cluster("copied", 3);
    let copy = region.scratch.file("copy");
    let run = |args: &str| program("strongroom").args(args.split(' ')).arg("--dir").arg(&copy);
    region.strongroom("down").ok();
    program("cp").arg("-a").arg(region.dir()).arg(&copy).ok();
    region.start();
    let description = fs::read(copy.join("region.json")).expect("region.json");
    // The copy could start the HSM that is down, and reach the others through it.
    kill_hard(region.process_of(0));
    let (id, processes) = (region.id_of(2), [1, 2].map(|hsm| region.process_of(hsm)));
    let commands = format!(
        "up --hsms 1,up,up --address {},down,status,upgrade,control,audit export,recover,leave {id},replace {id},\
         zeroise {id} --force,accept-loss {id}",
        unused_address()
    );
    for command in commands.split(',') {
        let refused = run(command).fails();
        assert!(refused.contains("This is a copy of"), "{command}: {refused}");
    }
    assert_eq!(fs::read(copy.join("region.json")).expect("region.json"), description);
    assert_eq!([1, 2].map(|hsm| region.process_of(hsm)), processes);
    region.make_key("original").ok();

    region.strongroom("down").ok();
    let (up, refused) = (run("up --no-kms").output(), region.strongroom("down").output());
    run("down").ok();
    assert!(up.status.success() && !refused.status.success(), "{up:?} {refused:?}");
}

#[test]
fn simultaneous_ups_leave_no_unlisted_hsm() {
    let mut region = Region::up("simultaneous");
    std::thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| region.strongroom("up").args(["--hsms", "2", "--no-kms"]).ok());
        }
    });
    region.set_hsms(2);
    assert_eq!(fs::read_dir(region.dir().join("hsms")).expect("its HSMs").count(), 2);

    // As version 0.3.0 could leave it.
    let (file, unlisted) = (region.dir().join("region.json"), region.id_of(1));
    let mut description: serde_json::Value =
        serde_json::from_slice(&fs::read(&file).expect("the file")).expect("JSON");
    description["hsms"].as_array_mut().expect("a list").pop();
    fs::write(file, description.to_string()).expect("the file");
    assert!(region.strongroom("down").text().contains(&format!("{unlisted} stopped")));
}

#[test]
fn a_secret_that_is_missing_is_named_and_not_made_anew() {
    let region = Region::up("missing");
    let seal = format!("hsms/{}/seal.key", region.id_of(0));
    let aside = region.scratch.file("aside");
    for name in [
        "fleet",
        "fleet/seal.key",
        "fleet/backup-key.sealed",
        &seal,
        "dev-credentials",
        "provisioner.key",
        "region.json",
        "control/identity/hardware.key",
    ] {
        region.strongroom("down").ok();
        let path = region.dir().join(name);
        fs::rename(&path, &aside).expect("put aside");
        let output = format!("{:?}", region.strongroom("up").output());
        let made_anew = path.exists();
        fs::rename(&aside, &path).expect("put back");
        assert!(!made_anew, "{name} was made anew");
        assert!(output.contains("missing") || output.contains(name), "{name}: {output}");
    }
    assert!(region.start().contains(message("UP_HAS_SIGNED")));
}

#[test]
fn what_the_owner_has_deleted_does_not_come_back() {
    let region = Region::up("deleted");
    for (kind, id) in [("secrkey", "01"), ("privkey", "02"), ("pubkey", "02"), ("privkey", "03")] {
        region.pkcs11_tool().args(["--delete-object", "--type", kind, "--id", id]).ok();
    }
    assert!(region.start().contains(message("UP_HAS_SIGNED")));
    assert_eq!(region.labels(), ["example-p-256"], "the public key alone");
    region.pkcs11_tool().args(["--delete-object", "--type", "pubkey", "--id", "03"]).ok();
    region.admin("user delete --username crypto_user --role crypto-user").ok();
    region.start();
    assert!(!region.admin("user list").text().contains("crypto_user"));
}

#[test]
fn an_export_verifies_whenever_it_was_made() {
    let region = Region::cluster("early-export", 3);
    let audit = |verb| program("strongroom").args(["audit", verb, "--dir"]).arg(region.dir());
    let files =
        [0, 1, 2].map(|hsm| region.dir().join(format!("audit/{}.audit", region.id_of(hsm))));
    // In their first seconds the HSMs publish the ends of their logs.
    region.strongroom("down").ok();
    region.start();
    for _ in 0..12 {
        audit("export").ok();
        audit("verify").args(&files).ok();
    }
}

/// Version 0.1.0 backed up such a region, so its owner may rely on that.
#[test]
fn ups_cluster_is_backed_up_though_the_region_file_names_no_backup_key() {
    let region = Region::up("keyless");
    region.strongroom("down").ok();
    let file = region.dir().join("control/region.json");
    let mut settings: serde_json::Value =
        serde_json::from_slice(&fs::read(&file).expect("the file")).expect("JSON");
    settings["backups"] = serde_json::json!({});
    fs::write(file, settings.to_string()).expect("the file");
    region.start();
    for command in ["create", "drill"] {
        program("strongroom").args(["backup", command, "--dir"]).arg(region.dir()).ok();
    }
}
