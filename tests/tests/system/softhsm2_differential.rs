//! The same calls go to Debian's SoftHSM2 and to personality `softhsm2`: `tests/clients/differential`.

use strongroom_tests::{client, debian_file, program_at, release, scenario, servers_python};

/// Runs `steps` random steps for each of `seeds`.
fn compare(seeds: std::ops::Range<u32>, steps: u32, options: &[&str]) {
    scenario(program_at(&servers_python()), "differential/main")
        .arg(debian_file("/usr/lib/softhsm/libsofthsm2.so"))
        .arg(release().join("libstrongroom_softhsm2.so"))
        .arg(client("../../docs/manual/develop/softhsm2.md"))
        .args([seeds.start, seeds.end, steps].map(|number| number.to_string()))
        .args(options)
        .passes();
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn random_calls_get_softhsm2s_answers() {
    compare(0..3, 400, &[]);
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn random_calls_of_many_seeds_get_softhsm2s_answers() {
    compare(3..33, 500, &[]);
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn every_mechanism_that_softhsm2_lists_gets_its_answers() {
    compare(0..3, 400, &["--mechanisms"]);
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn careless_calls_get_softhsm2s_answers() {
    compare(0..1, 2000, &["--misuse"]);
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn careless_calls_of_many_seeds_get_softhsm2s_answers() {
    compare(1..11, 3000, &["--misuse"]);
}
