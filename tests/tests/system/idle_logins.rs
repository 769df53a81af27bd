//! Programs that are killed before C_Finalize leave their logins behind. They must not keep others out for long.

use std::path::Path;
use std::sync::Arc;

use strongroom_seal::FileSeal;
use strongroom_store::{AppliedEntry, DataDirectory, RootSecrets, Store, WriteBatch};
use strongroom_tests::{ByHand, Region, clock_library, command_line, program, spawn};
use strongroom_vault::limits::{LOGIN_FAILURES_MAX, LOGINS_MAX};
use strongroom_vault::{Actor, ClientId, Command, Entry, LogIndex, LoginId};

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
    let folder = DataDirectory::open(path).expect("its folder");
    let seal = Arc::new(FileSeal::open_or_create(&path.join("seal.key")).expect("its seal"));
    let secrets = RootSecrets::load(&folder, seal).expect("its secrets").expect("they exist");
    let (mut store, mut state, _) = Store::open(folder, Arc::new(secrets)).expect("its store");
    let user = state.user_by_name("crypto_user").expect("made by up");
    let (user, epoch, client, actor) = (user.id, user.epoch, ClientId::default(), Actor::System);
    let applied = (state.logins().count()..LOGINS_MAX).map(|number| {
        let login = LoginId(LoginId::CUT_OFF_BIT | number as u64);
        let command = Command::AdoptLogin { login, user, epoch, client_key: [1; 32] };
        let entry = Entry { time_ms: 0, client, sequence: 0, lowest_unanswered: 0, actor, command };
        let index = LogIndex(state.applied().0 + 1);
        let (result, changes) = state.apply(index, entry);
        result.expect("a login");
        AppliedEntry { index, changes, audit: Default::default() }
    });
    let applied_to = store.applied().0.map(|position| (position, None));
    store
        .commit(&WriteBatch { applied: applied.collect(), applied_to, ..WriteBatch::default() })
        .expect("written");
    store.close().expect("closed");
}
