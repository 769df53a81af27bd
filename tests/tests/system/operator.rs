//! The random operator, `tests/clients/operator`. `cargo xtask operator` runs any seed.

use std::path::Path;

use strongroom_tests::{Scratch, program_at, release};

use crate::released::{LAST_RELEASE, released_program};
use crate::servers::python;

fn run(options: &str) {
    let scratch = Scratch::new("operator");
    let Some(released) = released_program(LAST_RELEASE) else { return };
    let output = program_at(&python())
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/operator/run.py"))
        .args(options.split(' '))
        .arg("--programs")
        .arg(release())
        .arg("--released")
        .arg(Path::new(&released).parent().expect("a folder"))
        .env("TMPDIR", scratch.path())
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
