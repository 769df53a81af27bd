//! A session key travels to whichever HSM its program uses. No copy may outlive its destruction.

use cryptoki_sys::*;
use strongroom_tests::{Region, full, logged_in};

const THREADS: usize = 32;

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn destroyed_session_keys_stay_destroyed_on_three_hsms() {
    let region = Region::cluster("session-keys", 3);
    let module = logged_in(&region.patient_config(), region.variable("CLOUDHSM_PIN"));
    let rounds = if full() { 400 } else { 30 };
    let sign = |session, key| module.sign(session, CKM_ECDSA, key, &[7; 32], &mut [0; 64]);
    let make_use_and_destroy = |session| {
        let (public, private) = module.p256_pair(session, None).expect("a pair");
        for _ in 0..4 {
            sign(session, private).expect("a signature");
        }
        for key in [public, private] {
            module.destroy(session, key).expect("C_DestroyObject");
        }
        private
    };
    let before = module.find_all(module.session().expect("a session"), &[]).expect("a search");

    // The sessions stay open: closing one would destroy what it has left.
    let destroyed: Vec<_> = std::thread::scope(|scope| {
        let threads = [(); THREADS].map(|()| {
            scope.spawn(|| {
                let session = module.session().expect("a session");
                (0..rounds).map(|_| make_use_and_destroy(session)).collect::<Vec<_>>()
            })
        });
        threads.into_iter().flat_map(|thread| thread.join().expect("no panic")).collect()
    });

    // Many threads, so that each HSM is asked.
    std::thread::scope(|scope| {
        for keys in destroyed.chunks(rounds) {
            scope.spawn(|| {
                let session = module.session().expect("a session");
                for key in keys.iter() {
                    assert!(sign(session, *key).is_err(), "the destroyed key {key:#x} signs");
                    assert_eq!(module.find_all(session, &[]).expect("a search"), before);
                }
            });
        }
    });
    module.finalize().expect("C_Finalize");
}

/// The destruction travels with the next request, which here is another thread's, on another connection.
#[test]
fn no_thread_can_use_or_find_a_session_key_once_its_destruction_has_returned() {
    let region = Region::up("deferred-destruction");
    let module = &logged_in(&region.patient_config(), region.variable("CLOUDHSM_PIN"));
    let session = module.session().expect("a session");
    let (sender, destroyed) = std::sync::mpsc::sync_channel(0);
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let session = module.session().expect("a session");
            for (round, key) in destroyed.into_iter().enumerate() {
                if round % 2 == 0 {
                    let signed = module.sign(session, CKM_ECDSA, key, &[7; 32], &mut [0; 64]);
                    assert!(signed.is_err(), "the destroyed key {key:#x} signs");
                }
                assert!(!module.find_all(session, &[]).expect("a search").contains(&key));
            }
        });
        for _ in 0..200 {
            let (_, private) = module.p256_pair(session, None).expect("a pair");
            module.destroy(session, private).expect("C_DestroyObject");
            sender.send(private).expect("the other thread");
        }
        drop(sender);
    });
    module.finalize().expect("C_Finalize");
}
