//! Programs that are killed before C_Finalize leave their logins behind. They must not keep others out for long.

use std::path::Path;

use strongroom_tests::{ByHand, Region, clock_library, command_line, program, spawn};
use strongroom_vault::limits::{LOGIN_FAILURES_MAX, LOGINS_MAX};
use strongroom_vault::{Command, LoginId};

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn an_hsm_that_is_full_of_idle_logins_makes_room_within_minutes() {
    let region = Region::up("idle-logins");
    let words = command_line(region.process());
    region.strongroom("down").ok();
    fill_with_logins(&region.folder_of(0));
    let log_in = || region.program("cloudhsm-cli").args(["key", "list"]).output();

    let hsm = ByHand(spawn(&words));
    // A right password is no failed attempt, however often it finds no room.
    for _ in 0..=LOGIN_FAILURES_MAX {
        region
            .wait_until("a refusal", |_| format!("{:?}", log_in()).contains("65,536 open logins"));
    }
    drop(hsm);

    // A minute a second.
    let fast = program(&words[0]).args(&words[1..]).env("CLOCK_RATE", "60");
    let _hsm = ByHand(
        fast.env("LD_PRELOAD", clock_library(&region.scratch))
            .into_command()
            .spawn()
            .expect("an HSM"),
    );
    region.wait_until("a login", |_| {
        std::thread::sleep(std::time::Duration::from_secs(1));
        log_in().status.success()
    });
}

/// Writes into a stopped HSM's store what that many killed programs leave. Their password hashes would take an hour.
fn fill_with_logins(path: &Path) {
    crate::stopped_hsm::apply(path, |state| {
        let user = state.user_by_name("crypto_user").expect("made by up");
        let adopt = |number: usize| {
            let login = LoginId(LoginId::CUT_OFF_BIT | number as u64);
            Command::AdoptLogin { login, user: user.id, epoch: user.epoch, client_key: [1; 32] }
        };
        (state.logins().count()..LOGINS_MAX).map(adopt).collect()
    });
}
