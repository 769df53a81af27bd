//! The cluster keys that a client accepts: the configuration's pins, read again when the file changes.
//!
//! A cluster can get a new key while programs run. Its owner writes the new pin into the file, and programs go on
//! without a restart. The client checks the file as it did when it was opened.
//!
//! It must never take anything but pins, the sequence and a newer customerCA from the file, never go from pins to none, and never ask the
//! file more than once for each new connection.

use std::{
    fs,
    path::PathBuf,
    sync::Mutex,
    time::{Duration, Instant},
};

use strongroom_files::hex;

use crate::{
    config::{ClusterConfig, Config, ConnectTarget},
    lock::lock,
    system::FileVersion,
};

/// A file that could not be used is not read again for this long.
const READ_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// The pins of one client.
pub(crate) struct KeyPins {
    /// `None` if they are not from a file, and stay as they are.
    file: Option<PathBuf>,
    cluster_id: Option<String>,
    state: Mutex<PinState>,
}

#[derive(Default)]
struct PinState {
    /// The newest last; empty if any key is accepted.
    keys: Vec<[u8; 32]>,
    /// The newest key that an HSM has shown. A cluster never returns to an older key, but a stolen HSM would show one.
    newest_shown: Option<[u8; 32]>,
    /// The version of the file that `keys` came from. Unknown at first: the configuration may have been read long
    /// before.
    version: Option<FileVersion>,
    unusable_since: Option<Instant>,
}

impl KeyPins {
    /// The pins of a configuration.
    pub(crate) fn new(cluster: &ClusterConfig) -> Self {
        let state = PinState { keys: cluster.cluster_keys.clone(), ..PinState::default() };
        Self { file: None, cluster_id: cluster.cluster_id.clone(), state: Mutex::new(state) }
    }

    /// Follows this file's pins from now on.
    pub(crate) fn follow(&mut self, file: PathBuf) {
        self.file = Some(file);
    }

    /// Reads the file again if it has changed, and then returns its settings for this cluster.
    pub(crate) fn read_again(&self) -> Option<ClusterConfig> {
        let file = self.file.as_ref()?;
        let metadata = fs::metadata(file).ok()?;
        let version = Some(FileVersion::of(&metadata));
        let mut state = lock(&self.state);
        let unusable = state.unusable_since.is_some_and(|at| at.elapsed() < READ_AGAIN_AFTER);
        if state.version == version || unusable {
            return None;
        }
        let config = match Config::read_for(file, self.cluster_id.as_deref()) {
            Ok(config) => config,
            Err(error) => {
                tracing::warn!(%error, "cannot reload the configuration; keeping the current cluster_key pins");
                state.unusable_since = Some(Instant::now());
                return None;
            }
        };
        state.version = version;
        state.unusable_since = None;
        let ConnectTarget::Cluster(cluster) = config.target else { return None };
        if !self.is_mine(&cluster) {
            return None;
        }
        if !cluster.cluster_keys.is_empty() {
            state.keys.clone_from(&cluster.cluster_keys);
        }
        Some(cluster)
    }

    /// Whether the file is still about this client's cluster.
    fn is_mine(&self, named: &ClusterConfig) -> bool {
        match (&self.cluster_id, &named.cluster_id) {
            (Some(mine), Some(named)) => mine == named,
            _ => true,
        }
    }

    /// Checks the cluster key that an HSM shows.
    ///
    /// # Errors
    /// The reason for refusing it.
    pub(crate) fn check(&self, shown: &[u8; 32]) -> Result<(), String> {
        let state = lock(&self.state);
        match state.generation(shown) {
            None if !state.keys.is_empty() => {
                let pins: Vec<String> = state.keys.iter().map(|pin| hex(pin)).collect();
                Err(format!(
                    "the cluster's key is {}, but the configuration pins {}: if the cluster has a new \
                     key and you trust it, run `configure-pkcs11 -a` again",
                    hex(shown),
                    pins.join(", ")
                ))
            }
            Some(_) if state.generation(shown) < state.newest_generation() => Err(format!(
                "the HSM presents the outdated cluster key {}; other HSMs already use a newer one",
                hex(shown)
            )),
            _ => Ok(()),
        }
    }

    /// An HSM has proved that its cluster's key is this one: older ones are refused from now on.
    pub(crate) fn shown(&self, key: &[u8; 32]) {
        let mut state = lock(&self.state);
        if state.generation(key) > state.newest_generation() {
            state.newest_shown = Some(*key);
        }
    }
}

impl PinState {
    /// The place of a key among the pins, the oldest first.
    fn generation(&self, key: &[u8; 32]) -> Option<usize> {
        self.keys.iter().position(|pin| pin == key)
    }

    fn newest_generation(&self) -> Option<usize> {
        self.newest_shown.and_then(|key| self.generation(&key))
    }
}
