//! A full disk: keys go on, changes are refused by name, and all comes back when there is room.

use std::fs;
use std::sync::Arc;

use cryptoki_sys::CKM_ECDSA;
use strongroom_store::{DataDirectory, Error, LogPosition, RootSecrets, RotationReason, Store};
use strongroom_tests::{Load, MountNamespace, Region, logged_in, message, program, stop};

#[test]
#[ignore = "needs root to mount: cargo xtask test --system"]
fn nobody_notices_one_full_disk_of_three() {
    let mounts = MountNamespace::enter();
    let region = Region::cluster("disk", 3);
    let disk = mounts.small_disk(&region.scratch, 48);
    let victim = region.leader();
    region.move_folder(victim, disk.path());
    let process = region.process_of(victim);
    let module = logged_in(&region.patient_config(), region.variable("CLOUDHSM_PIN"));
    let report = Load::on(&module).run(|load| {
        let filler = disk.fill();
        region.wait_until("its disk is full", |hsms| {
            hsms[victim]["disk-full"] == true && hsms[victim]["cut-off"] == true
        });
        load.everybody_goes_on();
        let acknowledged = region.hsms()[victim]["last-log"].clone();
        load.everybody_goes_on();
        assert_eq!(region.hsms()[victim]["last-log"], acknowledged);
        fs::remove_file(filler).expect("room again");
        region.wait_until("it serves", |hsms| hsms[victim]["condition"] == "serving");
        load.everybody_goes_on();
    });
    report.assert_nobody_noticed();
    region.wait_until_equal();
    assert_eq!(region.process_of(victim), process);
    module.finalize().expect("C_Finalize");
}

#[test]
#[ignore = "needs root to mount: cargo xtask test --system"]
fn three_hsms_on_one_full_disk_use_keys_and_come_back() {
    a_region_survives_its_full_disk(3);
}

#[test]
#[ignore = "a long form that needs root to mount: cargo xtask test --full --system"]
fn a_lone_hsm_on_a_full_disk_uses_keys_and_comes_back() {
    a_region_survives_its_full_disk(1);
}

fn a_region_survives_its_full_disk(count: usize) {
    let mounts = MountNamespace::enter();
    let scratch = strongroom_tests::Scratch::new("full-disk");
    let disk = mounts.small_disk(&scratch, 48);
    let region = Region::cluster("full", count);
    region.strongroom("down").ok();
    program("mv").arg(region.dir()).arg(disk.path()).ok();
    std::os::unix::fs::symlink(disk.path().join("region"), region.dir()).expect("a link");
    region.start();
    let module = logged_in(&region.patient_config(), region.variable("CLOUDHSM_PIN"));
    let session = module.session().expect("a session");
    let (_, key) = module.p256_pair(session, Some("before")).expect("a pair");

    let filler = disk.fill();
    region.wait_until("all disks are full", |hsms| hsms.iter().all(|hsm| hsm["disk-full"] == true));
    // More than the audit log had allowed, while another program takes all space that is freed.
    for _ in 0..5 {
        let _ = disk.fill();
        for _ in 0..1000 {
            module.sign(session, CKM_ECDSA, key, &[7; 32], &mut [0; 64]).expect("keys go on");
        }
    }
    let _ = disk.fill();
    assert!(region.labels().contains(&"before".to_owned()), "a new program logs in");
    let generate = "key generate-symmetric aes --label refused --key-length-bytes 32";
    let refused = region.program("cloudhsm-cli").args(generate.split(' ')).fails();
    let doctor = format!("{:?}", region.program("strongroom").arg("doctor").output());
    for output in [refused, doctor, region.problems("disk-full"), region.strongroom("up").fails()] {
        assert!(output.contains("disk full") && !output.contains("replace"), "{output}");
    }
    region.wait_until("the API says so", |_| describe_clusters(&region).contains("disk full"));

    fs::remove_file(filler).expect("room again");
    region.wait_until_equal();
    region.wait_until("the API is back", |_| {
        describe_clusters(&region).matches("ACTIVE").count() == count + 1
    });
    region.make_key("after").ok();
    assert!(!region.labels().contains(&"refused".to_owned()));
    module.finalize().expect("C_Finalize");
    let audit = |verb| program("strongroom").args(["audit", verb, "--dir"]).arg(region.dir());
    audit("export").ok();
    let files =
        (0..count).map(|hsm| region.dir().join(format!("audit/{}.audit", region.id_of(hsm))));
    let verified = audit("verify").args(files).text();
    let uses = verified
        .split(", ")
        .filter_map(|part| part.strip_suffix(" uses of keys")?.parse::<u64>().ok());
    assert!(uses.sum::<u64>() >= 5000, "each use has its record: {verified}");

    // They stop and start on a full disk too.
    let filler = disk.fill();
    region.wait_until("all disks are full", |hsms| hsms.iter().all(|hsm| hsm["disk-full"] == true));
    region.strongroom("down").ok();
    let _ = disk.fill();
    let output = format!("{:?}", region.strongroom("up").output());
    assert!(!output.contains("replace"), "{output}");
    fs::remove_file(filler).expect("room again");
    region.wait_until("no disk is full", |hsms| hsms.iter().all(|hsm| hsm["disk-full"] != true));
    assert!(region.start().contains(message("UP_HAS_SIGNED")));
}

#[test]
#[ignore = "needs root to mount: cargo xtask test --system"]
fn up_does_not_give_up_an_hsm_for_its_read_only_disk() {
    let mounts = MountNamespace::enter();
    let region = Region::cluster("read-only", 3);
    let disk = mounts.small_disk(&region.scratch, 48);
    region.move_folder(1, disk.path());
    stop(region.process_of(1));
    program("mount").args(["-o", "remount,ro"]).arg(disk.path()).ok();
    let output = region.strongroom("up").fails();
    assert!(output.contains("its disk is read-only") && !output.contains("replace"), "{output}");
    program("mount").args(["-o", "remount,rw"]).arg(disk.path()).ok();
    region.start();
}

#[test]
#[ignore = "needs root to mount: cargo xtask test --system"]
fn new_secrets_and_a_witnesss_snapshot_can_be_written_again_when_there_is_room() {
    let mounts = MountNamespace::enter();
    let scratch = strongroom_tests::Scratch::new("no-reserve");
    let disk = mounts.small_disk(&scratch, 4);
    let folder = DataDirectory::open(&disk.path().join("hsm")).expect("a folder");
    let secrets = Arc::new(RootSecrets::generate().expect("secrets"));
    let seal = strongroom_seal::FileSeal::open_or_create(&scratch.file("seal")).expect("a seal");
    secrets.save(&folder, Arc::new(seal)).expect("room");
    let (mut store, ..) = Store::open(folder, secrets.clone()).expect("a store");
    let mut incoming = store.inbox().begin().expect("room");
    incoming.push(b"sealed").expect("room");
    let received = incoming.finish().expect("room");
    let mut keep =
        || store.keep(LogPosition { index: 5, term: 1, leader: 1 }, b"members", b"", &received);
    let rotate = || secrets.add_epoch(secrets.cluster()?.next(RotationReason::Routine)?);

    let filler = disk.fill();
    assert!(matches!(keep(), Err(Error::Full)));
    assert!(matches!(rotate(), Err(Error::Full)));
    fs::remove_file(filler).expect("room again");
    keep().expect("the same snapshot");
    assert!(rotate().expect("new secrets"));
}

fn describe_clusters(region: &Region) -> String {
    let [key, secret, name, url] = [
        "AWS_ACCESS_KEY_ID",
        "AWS_SECRET_ACCESS_KEY",
        "AWS_REGION",
        "AWS_ENDPOINT_URL_CLOUDHSM_V2",
    ]
    .map(|name| region.variable(name));
    program("curl")
        .args(["--silent", "--noproxy", "*", "--data", "{}", url])
        .args([
            "--aws-sigv4",
            &format!("aws:amz:{name}:cloudhsm"),
            "--user",
            &format!("{key}:{secret}"),
        ])
        .args(["--header", "Content-Type: application/x-amz-json-1.1"])
        .args(["--header", "X-Amz-Target: BaldrApiService.DescribeClusters"])
        .text()
}
