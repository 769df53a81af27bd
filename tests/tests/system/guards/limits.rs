//! Counters and quotas are exact when many threads race for them. `auth::users` has the count of failed logins.

use cryptoki_sys::*;
use strongroom_tests::{Called, Module, Region, logged_in};
use strongroom_wire::limits::{SESSION_OBJECTS_MAX, SESSIONS_MAX};

const THREADS: usize = 16;

#[test]
fn threads_on_one_hsm_get_exactly_each_limit() {
    let region = Region::up("limits");
    let module = logged_in(&region.patient_config(), region.variable("CLOUDHSM_PIN"));
    let counted = limited_key(&region, &module, "counted", ["--max-uses", "5000"]);
    assert_eq!(signatures(&module, counted), 5000);
    let rated = limited_key(&region, &module, "rated", ["--max-rate", "3000/1h"]);
    assert_eq!(signatures(&module, rated), 3000);

    let make_key = |session| module.aes_key(session, false).map(drop);
    assert_eq!(successes(&module, CKR_DEVICE_MEMORY, make_key), SESSION_OBJECTS_MAX);
    // The session of the login is open, and one for each thread.
    let sessions = successes(&module, CKR_SESSION_COUNT, |_| module.session().map(drop));
    assert_eq!(sessions, SESSIONS_MAX - 1 - THREADS);
    module.finalize().expect("C_Finalize");
}

#[test]
fn threads_on_three_hsms_get_all_uses_and_no_more() {
    let region = Region::cluster("limits", 3);
    let module = logged_in(&region.patient_config(), region.variable("CLOUDHSM_PIN"));
    let key = limited_key(&region, &module, "counted", ["--max-uses", "5000"]);
    assert_eq!(signatures(&module, key), 5000);
    module.finalize().expect("C_Finalize");
}

fn limited_key(
    region: &Region,
    module: &Module,
    label: &str,
    limit: [&str; 2],
) -> CK_OBJECT_HANDLE {
    let session = module.session().expect("a session");
    let (_, key) = module.p256_pair(session, Some(label)).expect("a key");
    module.close(session).expect("C_CloseSession");
    let filter = ["--filter", &format!("attr.label={label}"), "attr.class=private-key"];
    region.program("cloudhsm-cli").args(["key", "set-policy"]).args(filter).args(limit).ok();
    key
}

fn signatures(module: &Module, key: CK_OBJECT_HANDLE) -> usize {
    let sign = |session| module.sign(session, CKM_ECDSA, key, &[7; 32], &mut [0; 64]).map(drop);
    successes(module, CKR_KEY_EXHAUSTED, sign)
}

/// Each thread calls `attempt` until it fails, which must be with `refusal`. Returns the number of successes.
fn successes(
    module: &Module,
    refusal: CK_RV,
    attempt: impl Fn(CK_SESSION_HANDLE) -> Called + Sync,
) -> usize {
    let sessions = [(); THREADS].map(|()| module.session().expect("a session"));
    let until_refused = |session| {
        let mut attempts = (0..).map(|count| (count, attempt(session)));
        let (count, failure) =
            attempts.find_map(|(count, it)| Some((count, it.err()?))).expect("a refusal");
        assert_eq!(failure.code, refusal, "{failure}");
        count
    };
    let total = std::thread::scope(|scope| {
        let threads = sessions.map(|session| scope.spawn(move || until_refused(session)));
        threads.map(|thread| thread.join().expect("no panic")).iter().sum()
    });
    sessions.iter().for_each(|session| module.close(*session).expect("C_CloseSession"));
    total
}
