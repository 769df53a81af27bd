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
/// check before it, within limits. It is also at least a tenth of the time so far, up to 20 ms, so that a short wait ends
/// on time.
pub(crate) fn poll(mut condition: impl FnMut() -> bool) -> bool {
    let start = Instant::now();
    loop {
        let begin = Instant::now();
        if condition() {
            return true;
        }
        if begin > start + TIMEOUT {
            return false;
        }
        let pause = 4 * begin.elapsed();
        let shortest =
            (start.elapsed() / 10).clamp(Duration::from_millis(1), Duration::from_millis(20));
        std::thread::sleep(pause.clamp(shortest, Duration::from_secs(1)));
    }
}
