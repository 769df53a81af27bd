//! Our tools do not lock their owner out with a stored secret, and do not pass the shell's secrets on.

use std::fs;
use std::net::TcpListener;

use strongroom_tests::{Region, program};
use strongroom_vault::limits::LOGIN_FAILURES_MAX;

use crate::doctor::{findings, has};

const NEW_PASSWORD: &str = "another-password";

#[test]
fn a_stored_password_that_was_refused_is_not_tried_again() {
    let region = Region::up("stale-password");
    let old_password = region.admin_password();
    let change =
        format!("user change-password --username admin --role admin --password {NEW_PASSWORD}");
    region.admin(&change).ok();
    let audit_status = || region.program("strongroom").args(["audit", "status"]);
    for _ in 0..=LOGIN_FAILURES_MAX {
        region.start();
        has(&audit_status().fails(), "dev-credentials was refused");
    }
    region.as_admin("admin", NEW_PASSWORD, "cluster mtls get-enforcement").ok();
    assert!(!region.has_problem("admin-locked"));

    let file = region.dir().join("dev-credentials");
    let text = fs::read_to_string(&file).expect("made by up");
    fs::write(&file, text.replace(&old_password, NEW_PASSWORD)).expect("written");
    audit_status().ok();
}

#[test]
fn the_owner_unlocks_the_only_admin() {
    let region = Region::cluster("unlock", 3);
    let create = "user create --username bob --role crypto-user --password bobs-password";
    let lock_out = || {
        for _ in 0..=LOGIN_FAILURES_MAX {
            region.as_admin("admin", NEW_PASSWORD, create).fails();
        }
        region.admin(create).fails();
    };
    let unlock = || region.strongroom("unlock").arg("admin");
    let owner = region.dir().join("customerCA.key");
    has(&unlock().arg("--sign-with").arg(&owner).fails(), "not a locked admin");

    lock_out();
    has(&region.problems("admin-locked"), "locked the admin admin");
    has(&findings(region.program("strongroom")), "strongroom unlock");
    let stranger = region.dir().join("provisioner.key");
    has(&unlock().arg("--sign-with").arg(stranger).fails(), "not that of customerCA's key");
    has(&unlock().fails(), "openssl dgst");
    let signature = region.scratch.file("unlock.sig");
    let sign = program("openssl").args(["dgst", "-sha256", "-sign"]).arg(&owner);
    sign.arg("-out").arg(&signature).arg(region.dir().join("unlock-statement")).ok();
    unlock().arg("--signature").arg(&signature).ok();
    region.admin(create).ok();
    assert_eq!(region.audited_changes("unlock-admin").len(), 1);

    // A signature counts once.
    lock_out();
    unlock().arg("--signature").arg(&signature).fails();
    unlock().arg("--sign-with").arg(&owner).ok();
    region.admin("user delete --username bob --role crypto-user").ok();
}

#[test]
#[ignore = "needs root to read an HSM's environment: cargo xtask test --system"]
fn children_of_up_lack_the_shells_secrets() {
    let region = Region::with_kms("environment", 1);
    region.strongroom("down").ok();
    region.start_with(region.program("strongroom").env("DATABASE_PASSWORD", "not-for-children"));
    let folder = region.dir().into_os_string().into_string().expect("a path");
    let read = |process: &fs::DirEntry, name| {
        Some(String::from_utf8_lossy(&fs::read(process.path().join(name)).ok()?).into_owned())
    };
    let processes = fs::read_dir("/proc").expect("/proc").flatten();
    let children =
        processes.filter(|it| read(it, "cmdline").is_some_and(|it| it.contains(&folder)));
    let environments: Vec<String> = children.filter_map(|it| read(&it, "environ")).collect();
    assert_eq!(environments.len(), 3, "the HSM, the control plane and the gateway");
    for environment in environments {
        has(&environment, "PATH=");
        for name in ["_PIN=", "AWS_SECRET_ACCESS_KEY=", "DATABASE_PASSWORD="] {
            assert!(!environment.contains(name), "a child has {name}");
        }
    }
}

#[test]
fn up_fails_and_names_the_gateway_if_that_does_not_start() {
    let region = Region::with_kms("gateway-port", 1);
    region.strongroom("down").ok();
    let address = region.variable("AWS_ENDPOINT_URL_KMS").trim_start_matches("http://");
    let squatter = TcpListener::bind(address).expect("the gateway's port");
    let output = region.strongroom("up").without("STRONGROOM_NO_KMS").fails();
    has(&output, "the KMS API failed to start");
    has(&output, address);
    assert!(!output.contains("the HSM failed to start"), "{output}");
    region.make_key("meanwhile").ok();
    drop(squatter);
    has(&region.start(), "the KMS API listens");
}
