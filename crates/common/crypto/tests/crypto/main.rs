//! Every mechanism against answers that others computed.

mod kdf;
mod known_answers;
mod mechanisms_page;
mod never_panics;
mod wycheproof;
mod wycheproof_schemes;

/// Whether this is the FIPS build, and it lacks the mechanism.
fn is_left_out(number: u64) -> bool {
    cfg!(feature = "fips") && strongroom_crypto::mechanism::find(number).is_none()
}

/// Whether this is `cargo xtask test --full`.
fn is_long_form() -> bool {
    std::env::var("STRONGROOM_FULL").is_ok_and(|value| value == "1")
}
