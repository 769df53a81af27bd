//! The lock-out on real processes whose HSMs have the right password in their caches.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use strongroom_tests::{Program, Region, kill_hard};

const WRONG: &str = "crypto_user:wrong-password";

/// A cluster, and for each HSM a configuration that begins with it. Each HSM has verified the password.
fn warm_cluster(name: &str) -> (Region, Vec<PathBuf>) {
    let region = Region::cluster(name, 3);
    let configs = region.configs_for_counting_logins();
    for config in &configs {
        log_in(&region, config, region.variable("CLOUDHSM_PIN")).ok();
    }
    (region, configs)
}

fn log_in(region: &Region, config: &Path, pin: &str) -> Program {
    let tool = region.program("pkcs11-tool").env("STRONGROOM_CONFIG", config);
    tool.args([
        "--module",
        region.variable("STRONGROOM_PKCS11"),
        "--login",
        "--pin",
        pin,
        "--list-objects",
    ])
}

#[test]
fn simultaneous_right_logins_after_four_typos_are_never_locked_out() {
    let (region, configs) = warm_cluster("typos");
    for _ in 0..4 {
        for _ in 0..4 {
            assert!(log_in(&region, &configs[0], WRONG).fails().contains("CKR_PIN_INCORRECT"));
        }
        std::thread::scope(|scope| {
            for config in configs.iter().cycle().take(12) {
                let program = log_in(&region, config, region.variable("CLOUDHSM_PIN"));
                scope.spawn(move || program.ok());
            }
        });
    }
}

#[test]
fn guessers_that_race_hang_up_and_kill_an_hsm_get_at_most_five_answers() {
    let (region, configs) = warm_cluster("hang-ups");
    let leader = region.leader();
    let victim = region.process_of(leader);
    let guess = |number: usize| {
        let mut command = log_in(&region, &configs[number % 3], WRONG).into_command();
        let mut child =
            command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().expect("a program");
        if number.is_multiple_of(2) {
            // Each hangs up at another moment.
            std::thread::sleep(Duration::from_millis(3 * number as u64));
            child.kill().expect("a signal");
        }
        if number == 8 {
            kill_hard(victim);
        }
        String::from_utf8_lossy(&child.wait_with_output().expect("its end").stderr).into_owned()
    };
    let answers: Vec<String> = std::thread::scope(|scope| {
        let guessers: Vec<_> = (0..24).map(|number| scope.spawn(move || guess(number))).collect();
        guessers.into_iter().map(|guesser| guesser.join().expect("no panic")).collect()
    });
    let refused = answers.iter().filter(|answer| answer.contains("CKR_PIN_INCORRECT")).count();
    assert!(refused <= 5, "{answers:?}");
    for (_, config) in configs.iter().enumerate().filter(|(hsm, _)| *hsm != leader) {
        let output = log_in(&region, config, region.variable("CLOUDHSM_PIN")).fails();
        assert!(output.contains("CKR_PIN_LOCKED"), "{output}");
    }
}
