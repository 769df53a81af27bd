//! The random operator, `tests/clients/operator`. `cargo xtask operator` runs any seed.

use std::path::Path;

use strongroom_tests::{program_at, release, scenario, servers_python};

use crate::released::{LAST_RELEASE, released_program};

fn run(options: &str) {
    let Some(released) = released_program(LAST_RELEASE) else { return };
    let script = scenario(program_at(&servers_python()), "operator/run");
    let directory = script.work_dir();
    let output = script
        .args(options.split(' '))
        .arg("--programs")
        .arg(release())
        .arg("--released")
        .arg(Path::new(&released).parent().expect("a folder"))
        .env("TMPDIR", directory)
        .text();
    println!("{output}");
}

/// Two of three servers leave at once; and an HSM of the API's cluster must stay while another is cut off.
#[test]
#[ignore = "a long form that needs user namespaces and nft: cargo xtask test --full --system"]
fn short_seeds_keep_every_key_and_the_majority() {
    run("--seed 93 20 --steps 2");
}

#[test]
#[ignore = "a long form that needs nft: cargo xtask test --full --system"]
fn twenty_seeds_keep_every_key_and_the_majority() {
    run("--seeds 20 --steps 10");
}
