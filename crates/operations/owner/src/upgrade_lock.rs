//! Keeps a second upgrade, from another copy of the directory, from restarting a server at the same time.
//!
//! Each server grants its lock to one connection at a time, so the lock of a killed command ends by itself. Servers of
//! version 0.3.0 have none.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::net::TcpStream;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use rustls::{ClientConnection, StreamOwned};
use strongroom_description::HsmDescription;
use strongroom_protocols::server::ServerRequest;

use strongroom_provisioner::directory::ClusterDir;
use strongroom_provisioner::driver::ServerClient;
use strongroom_provisioner::{Error, Result};

/// A second upgrade may take a restarted server's lock for a moment, before it fails at the next server.
const RETAKE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A server closes a connection that is idle for ten minutes, and a step may wait longer.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(60);

/// By the HSM's id.
type Connections = BTreeMap<String, StreamOwned<ClientConnection, TcpStream>>;

/// The servers' locks that this command holds.
#[derive(Default)]
pub(crate) struct UpgradeLock {
    held: Arc<Mutex<Connections>>,
}

impl UpgradeLock {
    /// Takes the locks that it lacks.
    pub(crate) fn take(&mut self, cluster_dir: &ClusterDir, hsms: &[HsmDescription]) -> Result {
        if Arc::weak_count(&self.held) == 0 {
            let held = Arc::downgrade(&self.held);
            thread::spawn(move || {
                while held.upgrade().map(|it| drop(live_connections(&it))).is_some() {
                    thread::sleep(KEEP_ALIVE_INTERVAL);
                }
            });
        }
        let mut held = live_connections(&self.held);
        let timeout = if held.is_empty() { Duration::ZERO } else { RETAKE_TIMEOUT };
        let deadline = Instant::now() + timeout;
        let mut missing: Vec<_> =
            hsms.iter().filter(|hsm| !held.contains_key(&hsm.hsm_id)).collect();
        // With one order, one of two commands gets them all.
        missing.sort_by_key(|hsm| &hsm.hsm_id);
        for hsm in missing {
            let Some(server) = ServerClient::of(cluster_dir, hsm) else { continue };
            if server.call(&ServerRequest::Describe)?.is_version_0_3() {
                continue;
            }
            loop {
                let mut connection = server.open()?;
                match connection.call(&ServerRequest::LockUpgrade) {
                    Ok(_) => {
                        held.insert(hsm.hsm_id.clone(), connection.into_stream());
                        break;
                    }
                    Err(Error::Server { .. }) if Instant::now() < deadline => {
                        thread::sleep(POLL_INTERVAL);
                    }
                    Err(e) => return Err(e),
                }
            }
        }
        Ok(())
    }

    /// Forgets the lock of a server that has restarted.
    pub(crate) fn forget(&mut self, hsm: &HsmDescription) {
        live_connections(&self.held).remove(&hsm.hsm_id);
    }
}

/// Writes to each connection, which keeps it open, and drops those that fail.
fn live_connections(held: &Mutex<Connections>) -> MutexGuard<'_, Connections> {
    let mut held = held.lock().unwrap_or_else(PoisonError::into_inner);
    held.retain(|_, stream| stream.write_all(b"\n").and_then(|()| stream.flush()).is_ok());
    held
}
