//! kill -9 of the HSM at any moment: every acknowledged key is there and works, every acknowledged
//! deletion stays, and nothing is half there.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use strongroom_tests::{
    AcknowledgedKeys, LocalToken, Module, USER_PIN, hsm_process, kill_hard, release, wait_until,
};

const KILLS: usize = 100;
const WORKERS: usize = 3;

#[test]
fn a_hundred_kills_lose_nothing_that_was_acknowledged() {
    let token = LocalToken::initialised("crash");
    // SAFETY: the test's only thread so far; the module reads these at C_Initialize.
    unsafe {
        std::env::set_var("STRONGROOM_DIR", token.dir());
        std::env::set_var("STRONGROOM_PERSONALITY", "token");
        std::env::remove_var("STRONGROOM_CONFIG");
    }
    let module = Module::open(&release().join("libstrongroom_pkcs11.so")).expect("C_Initialize");
    let session = module.session().expect("a session");
    module.login(session, USER_PIN).expect("a login");

    let told = Mutex::new(AcknowledgedKeys::default());
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for worker in 0..WORKERS {
            let (module, told, stop) = (&module, &told, &stop);
            scope.spawn(move || work(worker, module, told, stop));
        }
        for kill in 0..KILLS {
            // One in four comes at any moment, also while the HSM starts; the others come when it
            // works, or a slow machine would only ever see starts.
            if kill % 4 != 0 {
                wait_for_a_key(&told);
            }
            let process = wait_for_hsm(&token);
            // The sleep only varies the moment of the kill.
            std::thread::sleep(Duration::from_micros(500 + 7919 * kill as u64 % 40_000));
            kill_hard(process);
        }
        stop.store(true, Ordering::Relaxed);
    });
    let told = told.into_inner().expect("no worker panicked");
    assert!(told.made.len() > KILLS / 2, "only {} keys were made", told.made.len());
    told.compare(&module, |_| true);
    module.finalize().expect("C_Finalize");
}

/// Creates and deletes key pairs until told to stop.
fn work(worker: usize, module: &Module, told: &Mutex<AcknowledgedKeys>, stop: &AtomicBool) {
    let session = module.session().expect("a session");
    for number in 0.. {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        let label = format!("w{worker}-{number}");
        let Ok((public, private)) = module.p256_pair(session, Some(&label)) else {
            told.lock().expect("told").unknown.insert(label);
            continue;
        };
        told.lock().expect("told").made.insert(label.clone());
        if number % 3 == 0 {
            let deleted = module.destroy(session, private).and(module.destroy(session, public));
            let mut told = told.lock().expect("told");
            if deleted.is_ok() { &mut told.deleted } else { &mut told.unknown }.insert(label);
        }
    }
}

/// Waits until one more key is acknowledged.
fn wait_for_a_key(told: &Mutex<AcknowledgedKeys>) {
    let made = || told.lock().expect("told").made.len();
    let before = made();
    wait_until("another key is made", || made() != before);
}

fn wait_for_hsm(token: &LocalToken) -> u32 {
    let mut process = None;
    wait_until("an HSM comes back", || {
        process = hsm_process(&token.dir());
        process.is_some()
    });
    process.expect("an HSM")
}
