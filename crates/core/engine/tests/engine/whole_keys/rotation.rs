//! Keys that can't rotate, and limits.

use cryptoki_sys::*;
use strongroom_vault::LEVEL;
use strongroom_vault::limits::{DELETED_KEYS_PER_OWNER_MAX, VERSIONS_MAX};
use strongroom_wire::message::{ListKeys, Operation, SetKeyRules};

use super::support::*;
use crate::support::*;

fn schedule(handle: u64) -> Operation {
    set_rules(handle, SetKeyRules { rotate_every_s: Some(3600), ..SetKeyRules::default() })
}

fn failed(hsm: &Hsm) -> Vec<u64> {
    hsm.engine.failed_rotations(&hsm.memory.shared.read()).iter().map(|(key, _)| key.0).collect()
}

#[test]
fn trusted_public_key_is_not_rotated() {
    for level in [4, LEVEL] {
        let hsm = cluster(level);
        let alice = &mut hsm.alice();
        let (public, private) = generate_named(alice, "public", "private");
        hsm.admin().set(public, template(&[(CKA_TRUSTED, TRUE)])).unwrap();
        assert_eq!(alice.refused(rotation(private)), CKR_ACTION_PROHIBITED);
        assert_eq!(alice.refused(schedule(private)), CKR_ACTION_PROHIBITED);
        assert_eq!(find_all(alice), [public, private]);
    }
}

#[test]
fn key_that_cannot_rotate_stops_no_other() {
    let hsm = cluster(LEVEL);
    let alice = &mut hsm.alice();
    let [first, trusted, healthy] =
        ["full", "trusted", "healthy"].map(|it| alice.object(aes(&[(CKA_LABEL, it.as_bytes())])));
    alice.done(schedule(first));
    let full = (1..VERSIONS_MAX).fold(first, |key, _| rotate(alice, key).1);
    assert_eq!(alice.refused(schedule(full)), CKR_FUNCTION_FAILED);
    pass_ms(1);
    alice.done(schedule(trusted));
    hsm.admin().set(trusted, template(&[(CKA_TRUSTED, TRUE)])).unwrap();
    pass_ms(1);
    alice.done(schedule(healthy));
    pass_ms(HOUR_MS);
    hsm.engine.housekeeping();
    assert_ne!(find_named(alice, CKO_SECRET_KEY, "healthy"), [healthy]);
    assert_eq!(failed(&hsm), [trusted, full]);

    alice.done(destroy(first));
    alice.done(set_rules(
        trusted,
        SetKeyRules { rotate_every_s: Some(0), ..SetKeyRules::default() },
    ));
    pass_ms(10_000);
    hsm.engine.housekeeping();
    assert_ne!(find_named(alice, CKO_SECRET_KEY, "full"), [full]);
    assert!(failed(&hsm).is_empty());
}

#[test]
fn exhausted_version_does_not_make_a_message_invalid() {
    let hsm = cluster(LEVEL);
    let alice = &mut hsm.alice();
    let old = alice.object(aes(&[(CKA_SIGN, TRUE), (CKA_VERIFY, TRUE)]));
    alice.done(set_rules(old, SetKeyRules { uses_max: Some(1), ..SetKeyRules::default() }));
    let mac = alice.bytes(sign(old, mechanism(CKM_AES_CMAC), b"data"));
    let new = rotate(alice, old).1;
    assert_eq!(
        alice.refused(verify(new, mechanism(CKM_AES_CMAC), b"data", &mac)),
        CKR_KEY_EXHAUSTED
    );
}

#[test]
fn destroyed_version_does_not_make_its_key_unused() {
    let hsm = Hsm::raised();
    let alice = &mut hsm.alice();
    let first = alice.object(aes(&[]));
    let second = rotate(alice, first).1;
    pass_ms(3 * HOUR_MS);
    let unused = || listed(&hsm, ListKeys { unused_ms: HOUR_MS, ..ListKeys::default() });
    assert_eq!(unused(), [first, second]);
    alice.done(destroy(first));
    assert!(unused().is_empty());
    pass_ms(HOUR_MS);
    assert_eq!(unused(), [second]);
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn just_rotated_key_outlasts_short_lived_deleted_keys() {
    let hsm = cluster(LEVEL);
    let alice = &mut hsm.alice();
    let first = alice.object(aes(&[]));
    pass_ms(HOUR_MS);
    let newest = rotate(alice, first).1;
    alice.done(destroy(newest));
    for _ in 0..DELETED_KEYS_PER_OWNER_MAX {
        let key = alice.object(aes(&[]));
        pass_ms(1);
        alice.done(destroy(key));
    }
    assert_eq!(hsm.memory.shared.read().displaced_key_count(), 1);
    alice.done(undelete(&[newest]));
}
