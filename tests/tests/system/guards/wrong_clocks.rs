//! Clocks that jump ahead and are corrected. `tests/clients/kms/test_clocks.py` has the scheduled destructions.

use strongroom_tests::{
    AdjustableClock, LocalToken, Program, Region, Scratch, full, program, wait_until,
};
use strongroom_vault::limits::REMEMBERED_CLIENTS_MAX;

use crate::auth::Interactive;
use crate::cli::calling::User;
use crate::doctor::has;
use crate::released::released_program;

const JUMP_SECONDS: i64 = 40 * 86_400;

#[test]
fn a_cluster_recovers_from_a_jump_by_itself() {
    let region = Region::cluster("clock-jump", 3);
    let clock = AdjustableClock::new(&region.scratch);
    region.strongroom("down").ok();
    region.start_with(clock.preload(program("strongroom")));
    use_a_key_during_a_jump(&region, &clock);
    region.wait_until("the key's next period", |_| use_key(&region).output().status.success());
    region.wait_until_equal();
    for kind in ["clock-offset", "cluster-time-stuck", "destruction-held"] {
        assert_eq!(region.problems(kind), "");
    }
    let tokens = region.admin("quorum token-sign list").text();
    assert!(!tokens.contains("registration"), "the correction has revived a token: {tokens}");
    start_many_clients(&region);
    region.make_key("afterwards").ok();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn a_stuck_cluster_of_0_2_0_recovers_through_the_upgrade() {
    let Some(old) = released_program("0.2.0") else { return };
    let region = Region::made_by(&old, "clock-stuck", 3);
    let clock = AdjustableClock::new(&region.scratch);
    region.strongroom("down").ok();
    region.start_with(clock.preload(program(&old)));
    use_a_key_during_a_jump(&region, &clock);
    start_many_clients(&region);
    if full() {
        has(&region.make_key("refused").fails(), "try again in a minute");
    }

    region.strongroom("upgrade").ok();
    assert!(region.has_problem("cluster-time-stuck"), "{}", region.status());
    has(&use_key(&region).fails(), "as often as its policy allows");
    has(&region.strongroom("upgrade").arg("--raise").text(), "the log is at level 5");
    region.wait_until("the key's next period", |_| use_key(&region).output().status.success());
    assert_eq!(region.problems("cluster-time-stuck"), "");
    region.make_key("afterwards").ok();
}

#[test]
fn a_local_token_recovers_without_an_operator() {
    let token = LocalToken::initialised("clock-token");
    let scratch = Scratch::new("clock");
    let clock = AdjustableClock::new(&scratch);
    token.stop();
    clock.set_offset(JUMP_SECONDS);
    clock.preload(program("strongroom")).args(["hsm", "--local", "--dir"]).arg(token.dir()).ok();
    token.logged_in().args(["--keygen", "--key-type", "AES:32"]).ok();
    clock.set_offset(0);
    let log = token.dir().join("hsm.log");
    wait_until("its time follows the clock again", || {
        std::fs::read_to_string(&log).is_ok_and(|text| text.contains("follows the clock again"))
    });
    token.logged_in().args(["--keygen", "--key-type", "AES:32"]).ok();
}

/// Uses up a key's rate while all clocks are ahead. A quorum token expires meanwhile.
fn use_a_key_during_a_jump(region: &Region, clock: &AdjustableClock) {
    let cli = |line: &str| region.program("cloudhsm-cli").args(line.split(' '));
    cli("key generate-symmetric aes --label rated --key-length-bytes 32 --attributes wrap=true")
        .ok();
    cli("key generate-symmetric aes --label payload --key-length-bytes 32").ok();
    cli("key set-policy --filter attr.label=rated --max-rate 1/2s").ok();
    let token = region.scratch.file("token").display().to_string();
    Interactive::begin(region, &User::admin(region))
        .run(&format!("quorum token-sign generate --service registration --token {token}"));

    clock.set_offset(JUMP_SECONDS);
    region.wait_until("a use", |_| clock.preload(use_key(region)).output().status.success());
    clock.set_offset(0);
    region.wait_until("clients accept the HSMs", |_| cli("key list").output().status.success());
}

fn use_key(region: &Region) -> Program {
    let filters =
        ["--payload-filter", "attr.label=payload", "--wrapping-filter", "attr.label=rated"];
    region.program("cloudhsm-cli").args(["key", "wrap", "aes-zero-pad"]).args(filters)
}

/// Each makes a change. The long form fills the table of remembered clients, whose entries end by the cluster's time.
fn start_many_clients(region: &Region) {
    let starts = if full() { REMEMBERED_CLIENTS_MAX + 16 } else { 16 };
    let change = "key tag --filter attr.label=payload --tags started=yes";
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                for _ in 0..starts / 4 {
                    // The last ones fail if the cluster is stuck.
                    region.program("cloudhsm-cli").args(change.split(' ')).output();
                }
            });
        }
    });
}
