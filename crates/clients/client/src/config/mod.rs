//! The client's configuration, `client.json`: the HSMs' addresses and the client's options.
//!
//! In: the environment and one JSON file in the shape of CloudHSM's `.cfg` files, with keys of our
//! own beside AWS's. Out: a checked [`Config`], or an error that names the file and the key. A
//! configuration that exists and cannot be used is an error, never a silent local HSM.
//!
//! ```json
//! {
//!   "clusters": [{
//!     "type": "hsm1",
//!     "cluster": {
//!       "hsm_ca_file": "/etc/strongroom/customerCA.crt",
//!       "servers": [{"hostname": "10.0.1.10", "port": 2223, "enable": true}],
//!       "options": {"disable_key_availability_check": true, "default_retry_mode": "standard"}
//!     }
//!   }],
//!   "logging": {"log_type": "file", "log_file": "…", "log_level": "info", "log_interval": "daily"},
//!   "personality": "cloudhsm",
//!   "cluster_key": "hex SHA-256 of the cluster key's SubjectPublicKeyInfo",
//!   "cluster_id": "cluster-…",
//!   "zone": "eu-central-1a",
//!   "retry_timeout_ms": 10000,
//!   "answer_timeout_ms": 60000,
//!   "ping_timeout_ms": 40
//! }
//! ```
//! The file may list several `clusters`, each with its own `cluster_id` and `cluster_key`; the program then picks one.
//! A self-contained file has the CA's PEM text as `hsm_ca`, and `cluster_key_sequence` in place of the pin.
//! A local HSM is `{"local": {"dir": "/home/me/.local/share/strongroom", "slots": 1}, "personality": "token"}`.
//!
//! - `environment`: finds and reads the file.
//! - `parse`, `members`: from JSON to a [`Config`], and warnings about unknown members.
//! - `hsm_ca`: the customer's CA, from a file or from the configuration itself.
//! - `credential`: the token or key for a login without a password.
//! - `document`, `replace`: editing the file.
//! - `file_cache`: keeps files for a server that later drops its privileges.
//! - [`named_keys`]: files beside the configuration that name keys.

mod credential;
mod document;
mod environment;
pub(crate) mod file_cache;
mod hsm_ca;
mod members;
pub mod named_keys;
mod parse;
mod replace;
#[cfg(test)]
mod tests;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use strongroom_wire::message::Personality;

pub use credential::WorkloadCredential;
pub(crate) use document::personality_name;
pub use document::{ClusterFlag, ConfigDocument};
pub use environment::Environment;
pub(crate) use environment::{read_secret, read_trusted_bytes};
pub use hsm_ca::HsmCa;
pub use replace::copy_aside;

use crate::Error;

/// The default for how long a request is retried after its connection failed.
pub const RETRY_TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);
/// The default time-out of an answer. An HSM with two cores under load may need many seconds for an RSA-4096 key.
pub const ANSWER_TIMEOUT_DEFAULT: Duration = Duration::from_secs(60);
/// The default timeout of a ping. With the silence before it and the move to the next HSM, failover stays under 100 ms.
pub const PING_TIMEOUT_DEFAULT: Duration = Duration::from_millis(40);

/// The most local HSMs that one program may use. Each is a process.
pub const SLOTS_MAX: usize = 16;

/// The values of `default_retry_mode`.
const RETRY_MODES: &[(&str, RetryMode)] =
    &[("off", RetryMode::Off), ("standard", RetryMode::Standard)];
/// The values of `log_level`.
const LOG_LEVELS: &[(&str, LogLevel)] = &[
    ("off", LogLevel::Off),
    ("error", LogLevel::Error),
    ("warn", LogLevel::Warn),
    ("info", LogLevel::Info),
    ("debug", LogLevel::Debug),
    ("trace", LogLevel::Trace),
];
/// The values of `log_interval`.
const LOG_ROTATIONS: &[(&str, LogRotation)] = &[
    ("never", LogRotation::Never),
    ("hourly", LogRotation::Hourly),
    ("daily", LogRotation::Daily),
    ("weekly", LogRotation::Weekly),
];

/// A checked configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Config {
    /// The file that it was read from; `None` if there is none.
    pub source: Option<PathBuf>,
    /// The cluster or local HSM to connect to.
    pub target: ConnectTarget,
    /// If set, the program logs in with this, and a crypto user's PIN is ignored.
    pub login: Option<WorkloadCredential>,
    /// The personality that the HSM must have; `None` takes the HSM's own.
    pub personality: Option<Personality>,
    /// CloudHSM's options.
    pub options: HsmOptions,
    /// The log settings.
    pub logging: LogConfig,
    /// How many local HSMs a PKCS#11 program sees, each a slot: see [`Config::load_slots`].
    pub slots: usize,
    /// The availability zone that this machine is in: its HSMs are used first. Empty for none.
    pub zone: String,
    /// How long a request is retried after its connection failed.
    pub retry_timeout: Duration,
    /// How long a use of a key waits for its quorum; `None` fails it at once.
    pub approval_wait: Option<Duration>,
    /// How long an answer may take before its connection counts as failed.
    pub answer_timeout: Duration,
    /// One of several HSMs counts as dead if a ping takes longer. It must exceed the round-trip time.
    pub ping_timeout: Duration,
    /// A warning for each member of the file that has no effect.
    pub ignored: Vec<String>,
}

/// The cluster or local HSM to connect to.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConnectTarget {
    /// HSMs of one cluster, over TLS.
    Cluster(ClusterConfig),
    /// A private HSM of this user, started on demand, over a UNIX socket.
    Local {
        /// Its data folder.
        dir: PathBuf,
    },
    /// One token of a [`crate::softhsm2::TokenDirectory`], whose process is started on demand too.
    SoftHsm2Token {
        /// The directory.
        dir: PathBuf,
        /// The token's subdirectory.
        name: String,
        /// The umask for new tokens.
        umask: u32,
    },
}

/// One cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterConfig {
    /// The customer's self-signed CA.
    pub hsm_ca: HsmCa,
    /// Its HSMs that are enabled; at least one.
    pub servers: Vec<ServerAddress>,
    /// Pins: the SHA-256 of the cluster key's SubjectPublicKeyInfo. During a key change there are several, the newest
    /// last. The client accepts any of them, but refuses older ones once an HSM has shown a newer key. New pins in
    /// [`Config::source`] apply from the next connection.
    pub cluster_keys: Vec<[u8; 32]>,
    /// The lowest sequence that the cluster's certificate may have ([`strongroom_pki::ClusterClaims`]). The client also
    /// refuses any below the highest that an HSM has proved. A higher value in [`Config::source`] applies from the next
    /// connection.
    pub cluster_key_sequence: Option<u64>,
    /// Where that highest sequence is saved for later processes. [`Config::read`] sets the user's state directory, if
    /// the file has a sequence.
    pub state_dir: Option<PathBuf>,
    /// The id that the cluster is known by, which its certificate must carry. An HSM of a control plane must also report
    /// it as its id in the API.
    pub cluster_id: Option<String>,
    /// For a restored cluster: the id of the original cluster, which the certificate must carry instead.
    pub certified_id: Option<String>,
    /// The only lineage to use, for a cluster's own gateways and commands. With `None`, the client follows a successor.
    pub lineage_id: Option<u64>,
    /// This client's certificate and key, for a cluster that uses mTLS.
    pub client_certificate: Option<ClientCertificate>,
}

/// Files of a client's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificate {
    /// The certificate and its chain, PEM.
    pub certificate_file: PathBuf,
    /// The private key, PEM, without a passphrase.
    pub key_file: PathBuf,
}

/// One HSM's address.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ServerAddress {
    /// IP address or name.
    pub hostname: String,
    /// TCP port.
    pub port: u16,
}

/// CloudHSM's options of a cluster, with AWS's defaults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HsmOptions {
    /// Whether a token key may be used before it is on two HSMs. A Strongroom key is on a majority
    /// of the cluster before its creation is acknowledged, so this changes nothing here.
    pub disable_key_availability_check: bool,
    /// Whether C_…Init asks the HSM if the key can be used (AWS's default), or the first data call.
    pub validate_key_at_init: bool,
    /// Whether a request whose connection failed is sent again.
    pub retry: RetryMode,
    /// Whether Java's `getEncoded` gives the value of an extractable key.
    pub clear_key_extraction: bool,
}

/// The policy for a request whose connection failed after it was sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RetryMode {
    /// It fails.
    Off,
    /// It is sent again until the retry timeout expires; a change is still done only once.
    #[default]
    Standard,
}

/// The log settings: AWS's `logging`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogConfig {
    /// The log file. With `None`, messages go to standard error if `terminal` is set, else nowhere.
    pub file: Option<PathBuf>,
    /// Whether messages go to standard error.
    pub terminal: bool,
    /// The lowest level that is logged.
    pub level: LogLevel,
    /// When a new file is begun.
    pub rotation: LogRotation,
}

/// How serious a message is: AWS's `log_level`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum LogLevel {
    Off,
    Error,
    Warn,
    #[default]
    Info,
    Debug,
    Trace,
}

/// When a new log file is begun: AWS's `log_interval`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum LogRotation {
    Never,
    Hourly,
    #[default]
    Daily,
    Weekly,
}

impl Config {
    /// The configuration of this process: `$STRONGROOM_CONFIG`; else `$STRONGROOM_DIR`, a region's
    /// folder with a `client.json` or a local HSM's; else `$XDG_CONFIG_HOME/strongroom/client.json`;
    /// else `/etc/strongroom/client.json`; else a local HSM in `$XDG_DATA_HOME/strongroom`.
    ///
    /// # Errors
    /// [`Error::Config`] if a file exists that cannot be used, or that anyone may write to.
    pub fn load() -> Result<Self, Error> {
        Self::load_from(&Environment::current())
    }

    /// One configuration for each PKCS#11 slot. Each cluster is a slot, unless `$STRONGROOM_CLUSTER` picks one. `slots`
    /// or `$STRONGROOM_SLOTS` gives the number of local HSMs: the first lives in the folder itself, the others in its
    /// subfolders `slot-1`, `slot-2` …
    ///
    /// # Errors
    /// As [`Config::load`].
    pub fn load_slots() -> Result<Vec<Self>, Error> {
        Self::load_slots_from(&Environment::current())
    }

    /// A local HSM in `dir`, with default settings.
    #[must_use]
    pub fn local(dir: impl Into<PathBuf>) -> Self {
        Self::with_target(ConnectTarget::Local { dir: dir.into() })
    }

    /// A cluster's HSMs, with default settings.
    #[must_use]
    pub fn cluster(hsm_ca_file: impl Into<PathBuf>, servers: Vec<ServerAddress>) -> Self {
        Self::with_target(ConnectTarget::Cluster(ClusterConfig {
            hsm_ca: HsmCa::File(hsm_ca_file.into()),
            servers,
            cluster_keys: Vec::new(),
            cluster_key_sequence: None,
            state_dir: None,
            cluster_id: None,
            certified_id: None,
            lineage_id: None,
            client_certificate: None,
        }))
    }

    pub(crate) fn with_target(target: ConnectTarget) -> Self {
        Self {
            source: None,
            target,
            login: None,
            personality: None,
            options: HsmOptions::default(),
            logging: LogConfig::default(),
            slots: 1,
            zone: String::new(),
            retry_timeout: RETRY_TIMEOUT_DEFAULT,
            approval_wait: None,
            answer_timeout: ANSWER_TIMEOUT_DEFAULT,
            ping_timeout: PING_TIMEOUT_DEFAULT,
            ignored: Vec::new(),
        }
    }
}

/// Whether a local HSM has been created in this folder.
#[must_use]
pub fn has_local_hsm(dir: &Path) -> bool {
    dir.join("secrets.sealed").exists()
}

impl Default for HsmOptions {
    fn default() -> Self {
        Self {
            disable_key_availability_check: false,
            validate_key_at_init: true,
            retry: RetryMode::Standard,
            clear_key_extraction: false,
        }
    }
}

impl ServerAddress {
    /// An HSM's address.
    #[must_use]
    pub fn new(hostname: impl Into<String>, port: u16) -> Self {
        Self { hostname: hostname.into(), port }
    }
}

impl std::fmt::Display for ServerAddress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.hostname.contains(':') {
            write!(f, "[{}]:{}", self.hostname, self.port)
        } else {
            write!(f, "{}:{}", self.hostname, self.port)
        }
    }
}
