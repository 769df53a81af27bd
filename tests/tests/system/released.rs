//! Released formats go on working: stored regions and tokens open whole, no name is gone, and HSMs of the release are
//! one cluster with today's, both ways, while programs use it.
//!
//! The releases lie beside the repository, if they are at hand; `cargo xtask test` says when they are not.

use std::path::{Path, PathBuf};

use strongroom_tests::{
    Load, Network, Program, Region, Scratch, kept, logged_in, program, python_with, release, stop,
};

/// The newest of them.
const RELEASE: &str = "0.1.0";

fn released() -> Option<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../shared/released");
    folder.join(RELEASE).exists().then(|| folder.canonicalize().expect("a folder"))
}

/// One of the release's own checks, with its packages from PyPI.
fn check(script: &str, folder: &Path) -> Program {
    let python = python_with(&kept("pykcs11-1.5.20"), &["PyKCS11==1.5.20"]);
    program(python.to_str().expect("a path"))
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .arg(folder.join(script))
        .arg(release())
}

#[test]
fn what_was_stored_with_the_release_opens_whole() {
    let Some(folder) = released() else { return };
    let check = check("check.py", &folder).arg(folder.join(RELEASE));
    // Its region has fixed addresses.
    let _network = Network::of_its_own();
    let said = check.text();
    assert!(said.contains("as stored"), "{said}");
}

#[test]
fn no_name_that_programs_rely_on_is_gone() {
    let Some(folder) = released() else { return };
    let said = check("surface.py", &folder).arg(folder.join(RELEASE).join("surface.txt")).text();
    assert!(said.starts_with("0 of "), "{said}");
}

#[test]
fn hsms_of_the_release_and_of_today_are_one_cluster_both_ways() {
    let Some(folder) = released() else { return };
    let unpacked = Scratch::new("released-programs");
    let programs = unpacked.path();
    program("tar")
        .arg("-C")
        .arg(programs)
        .arg("-xJf")
        .arg(folder.join(RELEASE).join("bin.tar.xz"))
        .ok();
    let old = programs.join("bin/strongroom");
    let old = old.to_str().expect("a path");
    // As those are whose HSMs get newer software.
    let mut region = Region::made_by(old, "released", 3);
    region.has_kms = true;
    let serial_number = region.id_of(0);
    crate::batches::signer(&region)
        .env("STRONGROOM_PKCS11", release().join("libstrongroom_pkcs11.so"))
        .ok();
    let module = logged_in(&region.patient_config(), region.variable("CLOUDHSM_PIN"));
    let report = Load::on(&module).run(|load| {
        for back in [false, true] {
            for hsm in 0..3 {
                stop(region.process_of(hsm));
                // `up` starts the one that does not run, with its own program, and signs.
                if back {
                    region.start_with(program(old));
                } else {
                    assert!(region.start().contains("it needs `strongroom upgrade --raise"));
                    let init = region.program("strongroom").args(["kms", "init"]);
                    assert!(
                        init.env("STRONGROOM_KMS_PIN", region.variable("CLOUDHSM_PIN"))
                            .fails()
                            .contains("--raise")
                    );
                }
                let runs = std::fs::read_link(format!("/proc/{}/exe", region.process_of(hsm)));
                assert_eq!(runs.expect("a program").starts_with(programs), back);
                load.everybody_goes_on();
                region.wait_until_equal();
            }
        }
    });
    report.assert_nobody_noticed();
    module.finalize().expect("C_Finalize");

    let upgraded = region.strongroom("upgrade").arg("--raise").text();
    assert!(upgraded.contains("the log is at level 1"), "{upgraded}");
    region.strongroom("replace").arg(&serial_number).ok();
    let started = region.start();
    assert!(
        started.contains("Verified OK") && started.contains("the KMS API listens"),
        "{started}"
    );
    let tokens = region.pkcs11_tool().arg("--list-token-slots").text();
    assert!(tokens.contains(&serial_number), "{tokens}");
    let refused = program(old).args(["up", "--dir"]).arg(region.dir());
    stop(region.process_of(0));
    let refused = refused.fails();
    assert!(refused.contains("newer software"), "{refused}");
    region.start();
}
