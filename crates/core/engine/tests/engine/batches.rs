//! Which requests run in a batch.

use cryptoki_sys::*;
use strongroom_wire::message::{Operation, Pace, Retry, SetKeyRules};

use crate::support::*;

const P384: &[u8] = &[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x22];

fn is_handed_back(client: &mut Client, operation: Operation) -> bool {
    client.pace = Pace::Batched;
    let reply = client.send(0, operation);
    client.pace = Pace::Plain;
    reply.retry() == Retry::Alone
}

#[test]
fn short_uses_run_in_a_batch_and_slow_ones_are_handed_back() {
    for (_hsm, mut user) in users() {
        let (_, quick) = user.pair(p256());
        let (_, slow) = user.pair(generate_pair(
            CKM_EC_KEY_PAIR_GEN,
            &[(CKA_EC_PARAMS, P384)],
            &[(CKA_SIGN, TRUE)],
        ));
        // The second time, the connection has the keys in its cache.
        for (key, short) in [(quick, true), (slow, false)].repeat(2) {
            assert_eq!(is_handed_back(&mut user, ecdsa(key)), !short);
            let reply = user.send(0, ecdsa(key));
            assert_eq!((reply.status, reply.short), (CKR_OK, short));
        }
    }
}

#[test]
fn nothing_in_a_batch_waits_for_the_cluster() {
    let hsm = Hsm::active();
    let mut alice = hsm.alice();
    let (public, private) = alice.pair(p256());
    assert!(is_handed_back(&mut alice, destroy(private)));
    assert!(is_handed_back(&mut alice, ecdsa(private + 100)), "a miss needs a read barrier");
    let wrong = verify(public, mechanism(CKM_ECDSA_SHA256), b"data", &[1; 64]);
    assert!(is_handed_back(&mut alice, wrong), "another version may fit");
    alice.seen_index += 1;
    assert!(is_handed_back(&mut alice, ecdsa(private)), "the HSM is behind");
    alice.seen_index -= 1;

    alice.done(Operation::SetKeyRules(SetKeyRules {
        handle: private,
        uses_max: Some(1),
        ..SetKeyRules::default()
    }));
    assert!(is_handed_back(&mut alice, ecdsa(private)), "a use needs a lease");
    // That did not count as the one use.
    alice.bytes(ecdsa(private));
}

#[test]
fn only_session_keys_are_generated_in_a_batch() {
    for (_hsm, mut user) in users() {
        for (token, short) in [(FALSE, true), (TRUE, false)] {
            let generate = || aes(&[(CKA_TOKEN, token), (CKA_ID, token)]);
            assert_eq!(is_handed_back(&mut user, generate()), !short);
            assert_eq!(user.find(template(&[(CKA_ID, token)]), 9).len(), usize::from(short));
            assert_eq!(user.send(0, generate()).short, short);
        }
    }
}
