//! Places where a test ends the process, as a power cut would: `STRONGROOM_CONTROL_END_AT` names one.
//!
//! It can end the process there and nothing else. Anyone who sets a process's environment can end it anyway.

use std::sync::OnceLock;

const VARIABLE: &str = "STRONGROOM_CONTROL_END_AT";

/// Aborts the process if the environment names this point.
pub fn stop_point(name: &str) {
    static END_AT: OnceLock<Option<String>> = OnceLock::new();
    let end_at = END_AT.get_or_init(|| std::env::var(VARIABLE).ok());
    if end_at.as_deref() == Some(name) {
        std::process::abort();
    }
}
