//! Waits for a condition without taking the processor from what it waits for.

use std::time::{Duration, Instant};

/// It allows for a busy machine: it detects failures and measures nothing.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Waits until a condition holds.
///
/// # Panics
/// If it never does.
#[track_caller]
pub fn wait_until(what: &str, condition: impl FnMut() -> bool) {
    assert!(poll(condition), "never true: {what}");
}

/// Whether a condition comes true in time. A check may start a program, so each pause is four times as long as the
/// check before it, within limits.
pub(crate) fn poll(mut condition: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let begin = Instant::now();
        if condition() {
            return true;
        }
        if begin > deadline {
            return false;
        }
        let pause = 4 * begin.elapsed();
        std::thread::sleep(pause.clamp(Duration::from_millis(20), Duration::from_secs(1)));
    }
}
