//! The manual's examples of batches, in the C program `clients/batches.c`.

use strongroom_tests::{LocalToken, Program, Region, Token, compile, manual_blocks, signal};

pub(crate) fn signer(token: &dyn Token) -> Program {
    token.scratch().write("manual.h", manual_blocks("use/clients.md", "c").concat());
    let program = compile("batches", token.scratch());
    token.program(program.to_str().expect("a path")).env("CLOUDHSM_PIN", token.pin())
}

#[test]
fn lists_event_loops_and_threads_sign_on_a_token() {
    signer(&LocalToken::initialised("batches")).ok();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn no_open_request_is_lost_with_an_hsm_that_stands_still_or_dies() {
    const SIGSTOP: &str = "19";
    const SIGKILL: &str = "9";
    let region = Region::cluster("batches", 3);
    let victim = region.process_of(region.leader());
    let run = |signal: &str| {
        signer(&region)
            .env("STRONGROOM_CONFIG", region.patient_config())
            .args([signal, &victim.to_string()])
    };
    let stopped = run(SIGSTOP).output();
    signal(victim, "-CONT");
    assert!(stopped.status.success(), "{stopped:?}");
    region.wait_until_equal();
    run(SIGKILL).ok();
}
