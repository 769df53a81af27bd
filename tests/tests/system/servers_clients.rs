//! Clients and the console of a cluster of servers. The scripts are in `tests/clients/servers`.

use std::path::Path;

use strongroom_tests::{Program, Scratch, kept, program, python_with, release, unused_networks};

use crate::released::released_program;

fn script(name: &str, scratch: &Scratch) -> Program {
    let python = python_with(&kept("pykcs11-1.5.20"), &["PyKCS11==1.5.20"]);
    program(python.to_str().expect("a path"))
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/servers").join(name))
        .env("STRONGROOM", release().join("strongroom"))
        .env("WORK_DIR", scratch.path())
        .env("NETWORK", &unused_networks()[0])
}

#[test]
fn the_console_shows_a_cluster_of_servers_and_changes_nothing() {
    script("console.py", &Scratch::new("servers-console")).ok();
}

#[test]
fn a_client_follows_the_successor_key_and_refuses_the_old_one() {
    script("successor.py", &Scratch::new("servers-successor")).env("RELEASED", "").ok();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn released_clients_accept_the_claims_in_a_cluster_certificate() {
    let versions = ["0.1.0", "0.2.0"].map(|version| (version, Scratch::new("released-programs")));
    let programs = versions.iter().map(|(version, scratch)| released_program(version, scratch));
    let Some(programs) = programs.collect::<Option<Vec<_>>>() else { return };
    script("successor.py", &Scratch::new("servers-released"))
        .env("RELEASED", programs.join(" "))
        .ok();
}
