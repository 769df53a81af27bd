//! The web console: pages that show a region, rendered on the server.
//!
//! In: a browser's requests. Out: HTML, and calls of the region's [`Api`] with the viewer's rights. The console stores
//! nothing, and must never ask for a password or a key.
//!
//! ```text
//! server ─▶ router ─┬─ GET ──▶ pages ───┬─▶ context ─▶ Api               what the user may see and do
//! HTTP      Host,   └─ POST ─▶ actions ─┘      └─────▶ ClusterInspector  the HSMs' health, via `monitor` and `cache`
//!           session, Origin, token
//! ```
//!
//! Beside these: `settings`, `sessions`, `form` and `reply` (request and response), `model` (the API's outputs), `health`
//! (a cluster's summary) and `view` (HTML parts).
//! [`StandaloneConsole`] serves the pages that need no control plane, for a cluster of servers; `auditor` is its login.
//!
//! A live page is an ordinary page: `server` renders it again twice a second, and `assets/console.js` merges the result.
//! Without scripts, the viewer reloads the page instead.

#![forbid(unsafe_code)]

mod actions;
mod api;
mod auditor;
mod cache;
mod context;
mod form;
#[doc(hidden)]
pub mod fuzzing;
mod health;
mod inspector;
mod model;
mod monitor;
mod pages;
mod reply;
mod router;
mod server;
mod sessions;
mod settings;
mod standalone;
mod view;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub use api::{AccountResources, Api, Service, SignedInUser, Subnet};
pub use auditor::AuditorLogin;
pub use inspector::{
    AuditExport, ClusterFolder, ClusterInspector, Finding, HsmDiagnostics, HsmSample, HsmSampler,
    SampleError, StatusLevel, VerifiedRange,
};
pub use server::ConsoleListener;
pub use sessions::SessionStore;
pub use settings::{OriginUrl, Settings};
pub use standalone::{ClusterDirectory, ListedCluster, ListedHsm, StandaloneConsole};

use crate::cache::Cache;
use crate::monitor::HsmMonitor;

/// The state that all requests share.
pub struct Console {
    api: Arc<dyn Api>,
    inspector: Arc<dyn ClusterInspector>,
    sessions: Arc<SessionStore>,
    /// Without one there are only the pages of the cluster, its HSMs and its backups.
    has_control_plane: bool,
    /// With it, a console without a control plane also shows keys, users and audit records.
    auditor: Option<auditor::AuditorAccess>,
    monitor: HsmMonitor,
    /// By HSM.
    checkups: Cache<HsmDiagnostics>,
    /// By exported file.
    verifications: Cache<Result<VerifiedRange, String>>,
}

impl Console {
    /// A console for [`ConsoleListener::serve`]. It asks no HSM until somebody signs in.
    pub fn new(
        api: Arc<dyn Api>,
        inspector: Arc<dyn ClusterInspector>,
        sessions: Arc<SessionStore>,
    ) -> Self {
        let monitor = HsmMonitor::new(Arc::clone(&inspector));
        Self {
            api,
            inspector,
            sessions,
            has_control_plane: true,
            auditor: None,
            monitor,
            checkups: Cache::new(),
            verifications: Cache::new(),
        }
    }
}

/// A panic in one request must not stop the others.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
