//! Applications on a cluster while something happens to it: threads that sign, make and delete keys,
//! search, keep session keys, and a program that logs in again and again.
//!
//! Every call must succeed: the client's own retries are all the help that there is. Acknowledged creations and
//! deletions are kept, and compared with the cluster at the end. Call durations are kept only to report stalls.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use cryptoki_sys::{CK_OBJECT_HANDLE, CK_SESSION_HANDLE, CKM_ECDSA, CKO_PRIVATE_KEY};

use crate::{AcknowledgedKeys, Module, full, wait_until};

/// Threads that only use keys.
const SIGNERS: usize = 4;
/// Threads that make and delete keys.
const MAKERS: usize = 2;

/// A load that has ended.
#[derive(Default)]
pub struct Report {
    /// The call that failed, and its code.
    pub failed_uses: Vec<String>,
    /// The same, of calls that change something.
    pub failed_changes: Vec<String>,
    /// Each call's duration, by kind.
    pub times: BTreeMap<&'static str, Vec<Duration>>,
    /// Keys made, deleted, and not known to be either.
    pub counts: (usize, usize, usize),
}

impl Report {
    /// The longest call of a kind.
    #[must_use]
    pub fn longest(&self, kind: &str) -> Duration {
        self.times.get(kind).and_then(|times| times.iter().max()).copied().unwrap_or_default()
    }

    /// Asserts that no call failed.
    ///
    /// # Panics
    /// If a call failed. The message lists them all.
    pub fn assert_nobody_noticed(&self) {
        assert!(self.failed_uses.is_empty(), "uses of keys failed: {:?}", self.failed_uses);
        assert!(self.failed_changes.is_empty(), "changes failed: {:?}", self.failed_changes);
        assert!(self.counts.0 > 0 && self.counts.1 > 0, "nothing was made: {:?}", self.counts);
    }

    /// One line for people.
    #[must_use]
    pub fn summary(&self) -> String {
        let (made, deleted, unknown) = self.counts;
        let calls = self.times.iter().map(|(kind, times)| {
            format!("{kind}: {} calls, longest {:?}", times.len(), self.longest(kind))
        });
        let calls: Vec<String> = calls.collect();
        format!("{made} keys made, {deleted} deleted, {unknown} unknown; {}", calls.join("; "))
    }
}

/// How long each thread rests between its rounds by default: tests run beside one another, and a machine that all of
/// them saturate shows less. The long forms don't rest.
const REST: Duration = Duration::from_millis(25);

/// How often a session key signs in the long forms and the benchmarks.
const SESSION_KEY_USES: u64 = 200;

/// A load on one module, which this process has initialised and logged in.
pub struct Load<'a> {
    module: &'a Module,
    /// How long each thread rests between its rounds.
    rest: Duration,
    /// How often a session key signs. That is the longest round, so it sets the pace of [`Load::everybody_goes_on`].
    session_key_uses: u64,
    stop: AtomicBool,
    /// Each thread's rounds so far.
    rounds: [AtomicU64; SIGNERS + MAKERS + 1],
    told: Mutex<AcknowledgedKeys>,
    report: Mutex<Report>,
}

impl<'a> Load<'a> {
    /// On a module that is logged in.
    #[must_use]
    pub fn on(module: &'a Module) -> Self {
        Self {
            module,
            rest: if full() { Duration::ZERO } else { REST },
            session_key_uses: if full() { SESSION_KEY_USES } else { SESSION_KEY_USES / 5 },
            stop: AtomicBool::new(false),
            rounds: std::array::from_fn(|_| AtomicU64::new(0)),
            told: Mutex::default(),
            report: Mutex::default(),
        }
    }

    /// For benchmarks: long rounds, with this rest between them. On a machine with spare capacity, a slow call can't be
    /// blamed on load.
    #[must_use]
    pub fn resting(self, rest: Duration) -> Self {
        Self { rest, session_key_uses: SESSION_KEY_USES, ..self }
    }

    /// Runs the load while `disturb` does its worst, then compares the acknowledged changes with the cluster's keys.
    ///
    /// # Panics
    /// If a key is lost, back after deletion, incomplete, or was never acknowledged.
    pub fn run(self, disturb: impl FnOnce(&Self)) -> Report {
        let keys: Vec<_> = (0..2).map(|n| self.pair(&format!("load-{n}"))).collect();
        std::thread::scope(|scope| {
            for number in 0..SIGNERS {
                let (load, key) = (&self, keys[number % keys.len()]);
                scope.spawn(move || load.sign(number, key));
            }
            for number in 0..MAKERS {
                let load = &self;
                scope.spawn(move || load.make(number));
            }
            scope.spawn(|| self.keep_session_keys());
            // Even if `disturb` panics: the scope would wait for ever.
            let stop = StopAtEnd(&self.stop);
            self.everybody_goes_on();
            disturb(&self);
            self.everybody_goes_on();
            drop(stop);
        });
        for (_, private) in keys {
            let session = self.module.session().expect("a session");
            self.module.destroy(session, private).expect("a key deleted");
        }
        self.check()
    }

    /// Waits until each thread has made progress since the disturbance.
    ///
    /// # Panics
    /// If one does not within two minutes.
    pub fn everybody_goes_on(&self) {
        let now = || self.rounds.iter().map(|rounds| rounds.load(Ordering::Relaxed));
        let before: Vec<u64> = now().collect();
        wait_until(&format!("the threads go on from {before:?}"), || {
            now().zip(&before).all(|(now, &before)| now >= before + 2)
        });
    }

    fn pair(&self, label: &str) -> (CK_OBJECT_HANDLE, CK_OBJECT_HANDLE) {
        let session = self.module.session().expect("a session");
        let (public, private) = self.module.p256_pair(session, Some(label)).expect("a key pair");
        (public, private)
    }

    fn sign(&self, number: usize, (public, private): (CK_OBJECT_HANDLE, CK_OBJECT_HANDLE)) {
        let session = self.module.session().expect("a session");
        while self.goes_on(number) {
            let round = self.rounds[number].load(Ordering::Relaxed);
            self.sign_once(session, "sign", round, public, private);
        }
    }

    fn sign_once(
        &self,
        session: CK_SESSION_HANDLE,
        kind: &'static str,
        round: u64,
        public: CK_OBJECT_HANDLE,
        private: CK_OBJECT_HANDLE,
    ) {
        let (mut digest, mut signature) = ([0; 32], [0; 64]);
        digest[..8].copy_from_slice(&round.to_be_bytes());
        let signed = self
            .timed(kind, || self.module.sign(session, CKM_ECDSA, private, &digest, &mut signature));
        let verified = signed.and_then(|length| {
            self.timed(kind, || {
                self.module.verify(session, CKM_ECDSA, public, &digest, &signature[..length])
            })
        });
        if let Err(failed) = verified {
            self.report().failed_uses.push(format!("{kind}, round {round}: {failed}"));
        }
    }

    /// Makes key pairs, finds them, deletes every other one, and checks that it is gone.
    fn make(&self, number: usize) {
        let session = self.module.session().expect("a session");
        let mut count = 0;
        while self.goes_on(SIGNERS + number) {
            count += 1;
            let label = format!("made-{number}-{count}");
            let made = self.timed("make", || self.module.p256_pair(session, Some(&label)));
            let (public, private) = match made {
                Ok(pair) => pair,
                Err(failed) => {
                    self.report().failed_changes.push(format!("make {label}: {failed}"));
                    self.told().unknown.insert(label);
                    continue;
                }
            };
            self.told().made.insert(label.clone());
            self.expect_found(session, &label, &[private]);
            if count % 2 == 0 {
                let deleted = self
                    .timed("delete", || self.module.destroy(session, private))
                    .and_then(|()| self.timed("delete", || self.module.destroy(session, public)));
                match deleted {
                    Ok(()) => {
                        self.told().deleted.insert(label.clone());
                        self.expect_found(session, &label, &[]);
                    }
                    Err(failed) => {
                        self.report().failed_changes.push(format!("delete {label}: {failed}"));
                        self.told().unknown.insert(label);
                    }
                }
            }
        }
    }

    fn expect_found(&self, session: CK_SESSION_HANDLE, label: &str, wanted: &[CK_OBJECT_HANDLE]) {
        match self.timed("find", || self.module.find(session, CKO_PRIVATE_KEY, label)) {
            Ok(found) if found == wanted => {}
            Ok(found) => {
                let what = format!("find {label}: {found:?}, and this process knows of {wanted:?}");
                self.report().failed_uses.push(what);
            }
            Err(failed) => self.report().failed_uses.push(format!("find {label}: {failed}")),
        }
    }

    /// Session keys live on one HSM, and are used when it is gone.
    fn keep_session_keys(&self) {
        let number = SIGNERS + MAKERS;
        let session = self.module.session().expect("a session");
        while self.goes_on(number) {
            let pair = self.timed("make for a session", || self.module.p256_pair(session, None));
            let (public, private) = match pair {
                Ok(pair) => pair,
                Err(failed) => {
                    self.report().failed_uses.push(format!("a session's pair: {failed}"));
                    continue;
                }
            };
            for round in 0..self.session_key_uses {
                if self.stop.load(Ordering::Relaxed) {
                    break;
                }
                self.sign_once(session, "sign for a session", round, public, private);
                std::thread::sleep(Duration::from_millis(5));
            }
            for object in [private, public] {
                if let Err(failed) = self.module.destroy(session, object) {
                    self.report().failed_uses.push(format!("a session's key deleted: {failed}"));
                }
            }
        }
    }

    /// Whether a thread does another round.
    fn goes_on(&self, number: usize) -> bool {
        self.rounds[number].fetch_add(1, Ordering::Relaxed);
        if !self.rest.is_zero() {
            std::thread::sleep(self.rest);
        }
        !self.stop.load(Ordering::Relaxed)
    }

    fn timed<T>(&self, kind: &'static str, call: impl FnOnce() -> T) -> T {
        let begun = Instant::now();
        let result = call();
        let took = begun.elapsed();
        self.report().times.entry(kind).or_default().push(took);
        result
    }

    fn check(self) -> Report {
        let told = self.told.into_inner().unwrap_or_else(PoisonError::into_inner);
        let mut report = self.report.into_inner().unwrap_or_else(PoisonError::into_inner);
        report.counts = (told.made.len(), told.deleted.len(), told.unknown.len());
        println!("{}", report.summary());
        told.compare(self.module, |label| label.starts_with("made-"));
        report
    }

    fn told(&self) -> std::sync::MutexGuard<'_, AcknowledgedKeys> {
        self.told.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn report(&self) -> std::sync::MutexGuard<'_, Report> {
        self.report.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Sets a flag when dropped: lets workers end even if a check fails, so that the failure is seen.
pub struct StopAtEnd<'a>(pub &'a AtomicBool);

impl Drop for StopAtEnd<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// The module with this configuration, logged in. One for each process: the module reads its
/// environment when it is initialised.
///
/// # Panics
/// If it does not open or log in.
#[must_use]
pub fn logged_in(config: &Path, pin: &str) -> Module {
    // SAFETY: called before the process has another thread that reads the environment; the module
    // reads these at C_Initialize.
    unsafe {
        std::env::set_var("STRONGROOM_CONFIG", config);
        std::env::remove_var("STRONGROOM_DIR");
        std::env::remove_var("STRONGROOM_PERSONALITY");
    }
    let module = Module::open(&crate::release().join("libstrongroom_pkcs11.so"))
        .unwrap_or_else(|e| panic!("C_Initialize: {e}"));
    let session = module.session().unwrap_or_else(|e| panic!("a session: {e}"));
    module.login(session, pin).unwrap_or_else(|e| panic!("a login: {e}"));
    module
}
