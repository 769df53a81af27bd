//! Carries out the planner's steps. It decides nothing: a step either succeeds, or fails with a kind.
//!
//! [`RegionExecutor`] runs the commands of `up` and of the control plane. The `owner` crate has the executor for servers,
//! which shares [`members`] and the rest of this module with it.

pub mod members;
mod region;

use std::time::{Duration, Instant};

use strongroom_client::pkcs11::{CKR_PIN_INCORRECT, CKR_PIN_LOCKED, CKR_USER_NOT_LOGGED_IN};
use strongroom_planner::FailureKind;
use strongroom_wire::refusal::RefusalKind;

pub use self::region::{AuditArchiver, RegionExecutor};
use crate::Error;

/// A failure that has taken this long is remembered, or each step would wait for the same time-out.
const SLOW_FAILURE: Duration = Duration::from_secs(1);
/// It is remembered for this long, which is less than the wait for a member, or until the command starts something.
const SLOW_FAILURE_MEMORY: Duration = Duration::from_secs(20);

/// The kind of a step's error.
pub fn failure_kind(error: &Error) -> FailureKind {
    match (error, error.refusal_kind()) {
        (Error::NoLeader(_), _) => FailureKind::NoLeader,
        (Error::RemovalRefused(_), _) => FailureKind::RemovalRefused,
        (Error::Unreached(_), _) => FailureKind::Unreached,
        (Error::GatewayPin(_) | Error::Refusing(RefusalKind::CallerInvalid, _), _) => {
            FailureKind::GatewayLogin
        }
        (Error::Client(e), _)
            if [CKR_PIN_INCORRECT, CKR_PIN_LOCKED, CKR_USER_NOT_LOGGED_IN].contains(&e.ckr()) =>
        {
            FailureKind::GatewayLogin
        }
        (_, RefusalKind::Conflict) => FailureKind::Conflict,
        (_, RefusalKind::Prohibited) => FailureKind::Prohibited,
        (_, RefusalKind::Stopping) => FailureKind::Connection,
        (Error::Server { kind, .. }, _) if *kind != RefusalKind::Other => FailureKind::Other,
        _ if error.is_connection_failure() => FailureKind::Connection,
        _ => FailureKind::Other,
    }
}

/// The planner has asked for a step of another command.
pub fn misplaced(step: &dyn std::fmt::Display) -> Error {
    Error::Failed(format!("internal error: this command cannot {step}"))
}

/// A command's clock. The pauses of a wait double, up to eight times the first, since each observation costs handshakes.
pub struct CommandClock {
    started: Instant,
    first_pause: Duration,
    next_pause: Duration,
}

impl CommandClock {
    /// A clock that starts now.
    pub fn new(first_pause: Duration) -> Self {
        Self { started: Instant::now(), first_pause, next_pause: first_pause }
    }

    /// The time since then.
    pub fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// Sleeps for the next pause.
    pub fn pause(&mut self) {
        std::thread::sleep(self.next_pause);
        self.next_pause = (self.first_pause * 8).min(self.next_pause * 2);
    }

    /// After a step: the next wait is a new one.
    pub fn reset_pause(&mut self) {
        self.next_pause = self.first_pause;
    }
}

/// Asks servers or HSMs, but not those that have just been slow to fail. `T` is the answer of a `K`.
pub struct FailureCache<K, T> {
    /// Each with the time until which it stands.
    failures: Vec<(K, T, Instant)>,
    /// Those that were asked again during a wait.
    asked_again: Vec<K>,
}

impl<K, T> Default for FailureCache<K, T> {
    fn default() -> Self {
        Self { failures: Vec::new(), asked_again: Vec::new() }
    }
}

impl<K: Clone + PartialEq + Sync, T: Clone + Send + Sync> FailureCache<K, T> {
    /// The answers in order, asked for at once.
    pub fn ask_all(
        &mut self,
        keys: &[K],
        ask: impl Fn(&K) -> T + Sync,
        has_failed: impl Fn(&T) -> bool,
    ) -> Vec<T> {
        self.failures.retain(|(.., until)| Instant::now() < *until);
        let answers = crate::driver::in_parallel(keys, |key| {
            let (started, known) = (Instant::now(), self.failures.iter().find(|it| it.0 == *key));
            Ok((known.map_or_else(|| ask(key), |it| it.1.clone()), started.elapsed()))
        });
        let mut found = Vec::new();
        for (key, (answer, duration)) in keys.iter().zip(answers.into_iter().flatten()) {
            if has_failed(&answer) && duration >= SLOW_FAILURE {
                let until = Instant::now() + SLOW_FAILURE_MEMORY;
                self.failures.push((key.clone(), answer.clone(), until));
            }
            found.push(answer);
        }
        found
    }

    /// For a wait, which may be shorter than the memory: one time-out must not make a member count as lost.
    pub fn forget_single_failures(&mut self) {
        let first = self.failures.extract_if(.., |(key, ..)| !self.asked_again.contains(key));
        let forgotten: Vec<_> = first.map(|(key, ..)| key).collect();
        self.asked_again.extend(forgotten);
    }

    /// Has all be asked again.
    pub fn clear(&mut self) {
        self.failures.clear();
    }
}
