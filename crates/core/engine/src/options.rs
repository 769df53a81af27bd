//! The engine's dependencies, which a simulation replaces.

use std::sync::Arc;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use crate::cluster::host::{EngineEnvironment, LocalCounters, StandaloneEnvironment};
use crate::shares::low_priority::LowPriority;

/// Milliseconds since 1970.
pub type Clock = Arc<dyn Fn() -> u64 + Send + Sync>;

/// An engine's options. The defaults are those of a real HSM that is alone.
#[derive(Clone)]
pub struct Options {
    /// The time of entries and of use records.
    pub clock: Clock,
    /// Milliseconds since any moment, by a clock that nobody sets.
    pub monotonic_clock: Clock,
    /// The cost of a new password's verifier.
    pub password_cost: PasswordCost,
    /// The HSM's part in the cluster; by default it is alone.
    pub host: Arc<dyn EngineEnvironment>,
    /// Counts failed logins while the HSM is cut off. Without it nobody logs in then.
    pub local_counters: Option<Arc<dyn LocalCounters>>,
    /// Runs password hashes and other slow work.
    pub low_priority: LowPriority,
}

impl Default for Options {
    fn default() -> Self {
        let started = Instant::now();
        Self {
            clock: Arc::new(system_time_ms),
            monotonic_clock: Arc::new(move || {
                u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX)
            }),
            password_cost: PasswordCost::default(),
            host: Arc::new(StandaloneEnvironment),
            local_counters: None,
            low_priority: LowPriority::default(),
        }
    }
}

/// The cost of one hash of a password. A verifier carries its own, so it can change at any time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PasswordCost {
    /// Argon2id's memory, in KiB.
    pub memory_kib: u32,
    /// Its passes over the memory.
    pub passes: u32,
    /// PBKDF2's iterations, in FIPS mode.
    pub iterations: u32,
}

impl Default for PasswordCost {
    /// OWASP's first parameters: 19 MiB, two passes, one lane; and theirs for HMAC-SHA-512.
    fn default() -> Self {
        Self { memory_kib: 19 * 1024, passes: 2, iterations: 210_000 }
    }
}

impl PasswordCost {
    /// The least that argon2 takes: for simulations, whose passwords protect nothing.
    pub const CHEAPEST: Self = Self { memory_kib: 8, passes: 1, iterations: 1 };
}

fn system_time_ms() -> u64 {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX)
}
