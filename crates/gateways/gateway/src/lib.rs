//! What the KMS and KMIP gateways share.
//!
//! A gateway is one crypto user, and has no state but that user's records. [`Cluster`] is its login, and runs each request
//! as an [`Attempt`] on those records. [`Monitor`] has its events and metrics, and [`HealthCheck`] keeps both current.
//!
//! It must never answer from a record that no HSM has confirmed.

#![forbid(unsafe_code)]

mod cluster;
mod connections;
mod events;
mod health;
mod metrics;
mod monitor;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use cluster::{
    Attempt, Cluster, ClusterError, Hsm, Plaintext, Protocol, Record, RecordFilter, RecordSource,
    RecordValue, RefusalKind, TemplateBuilder, held,
};
pub use connections::{CallerConnections, CallerSlot};
pub use events::EventFiles;
pub use health::{CHECK_INTERVAL, GatewayHealth, HealthCheck, HealthListener};
pub use monitor::{Monitor, response, text_response};

/// This machine's time, in milliseconds since 1970.
pub fn now_ms() -> u64 {
    std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}

/// Bytes from this process's generator.
pub fn random<const N: usize>() -> Result<[u8; N], ClusterError> {
    let mut bytes = [0; N];
    strongroom_crypto::random(&mut bytes).map_err(|e| ClusterError::Unexpected(e.to_string()))?;
    Ok(bytes)
}

/// Locks `mutex`, even if a thread panicked while it held it.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
