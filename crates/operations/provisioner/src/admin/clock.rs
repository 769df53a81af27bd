//! An HSM's clock, in words for the operator.

use strongroom_pki::calendar;

/// A leader whose clock is off by more than this hands over.
pub const CLOCK_SKEW_SECONDS_MAX: u64 = 10;

/// Describes the offset between this machine's clock and an HSM's `time`, in seconds since 1970.
pub fn clock_offset(hsm_id: &str, time: u64) -> String {
    let now = calendar::now();
    let direction = if now > time { "ahead of" } else { "behind" };
    format!("this machine's clock is {} s {direction} that of {hsm_id}", now.abs_diff(time))
}
