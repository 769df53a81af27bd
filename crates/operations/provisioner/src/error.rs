//! The errors of the provisioner, and of the crates and commands that build on it.

use std::io;
use std::path::{Path, PathBuf};

use strongroom_client::pkcs11::{CKR_PIN_INCORRECT, CKR_PIN_LOCKED};
use strongroom_description::UnknownHsm;
use strongroom_protocols::server::TokenError;
use strongroom_wire::refusal::RefusalKind;

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each message explains its fields")]
pub enum Error {
    /// The caller's fault: an invalid option, or a command that does not fit the directory or the cluster's state. No HSM's
    /// crash explains it, and no other HSM would do better.
    #[error("{0}")]
    Usage(String),
    /// A valid command could not be carried out. The text names the cause.
    #[error("{0}")]
    Failed(String),
    /// A backup is damaged or altered, or the given key does not open it.
    #[error("{0}")]
    InvalidBackup(String),
    /// There is no region in the directory. It `is_default` if no `--dir` has named it.
    #[error("there is no region in {}{}", dir.display(), match is_default {
        true => "; `strongroom up` creates one. For a cluster of servers, add --dir",
        false => ", and no cluster of servers: check --dir",
    })]
    NoRegion { dir: PathBuf, is_default: bool },
    /// A file of the region does not read.
    #[error("{}: {problem}", file.display())]
    File { file: PathBuf, problem: String },
    /// A file of the region cannot be written.
    #[error(transparent)]
    Write(#[from] strongroom_seal::Error),
    /// The HSM process.
    #[error(transparent)]
    Hsm(#[from] strongroom_hsm::Error),
    /// The cluster refuses a gateway's PIN.
    #[error("the gateway user's login: {0}")]
    GatewayPin(strongroom_client::Error),
    /// A password or PIN from a file was refused, now or before.
    #[error(
        "{description} in {} was refused{cause}. It is not tried again until that file changes, because more tries would \
         cause a lock-out: correct the file",
        file.display()
    )]
    SecretRefused { description: String, file: PathBuf, cause: String },
    /// A login was refused. The text has the cause and the cure.
    #[error("{0}")]
    LoginRefused(String),
    /// The PKCS#11 module has refused a PIN.
    #[error("PKCS#11: C_Login: the PIN is incorrect")]
    PinIncorrect,
    /// The HSM refused a request on port 2224.
    #[error("the HSM refused the request: {1}")]
    Refused(RefusalKind, String),
    /// This server refuses or fails its caller's request, for a reason that has a code.
    #[error("{1}")]
    Refusing(RefusalKind, String),
    /// A command for servers does not go on.
    #[error("{}", .0.message)]
    Plan(strongroom_planner::Refusal),
    /// The cluster keeps an HSM that was to leave.
    #[error("{0}")]
    RemovalRefused(String),
    /// The members can't reach an HSM that they have admitted.
    #[error("the HSM refused the request: {0}")]
    Unreached(String),
    /// Nothing listens on the HSM's port 2224.
    #[error("{0} is not running")]
    NotRunning(String),
    /// Port 2224 of an HSM does not answer, or is not the HSM's.
    #[error("{hsm} does not respond on {address}: {problem}")]
    Unreachable { hsm: String, address: String, problem: String },
    /// The agent of an enrolled host does not answer.
    #[error("the host {host} does not respond: {problem}")]
    HostUnreachable { host: String, problem: String },
    /// The agent of an enrolled host refused or failed a request.
    #[error("the host {host}: {problem}")]
    Host { host: String, problem: String },
    /// A server's supervisor does not answer, or is not the expected one.
    #[error("cannot reach the server {server}: {problem}")]
    ServerUnreachable { server: String, problem: String },
    /// A member's server answers as an unclaimed one, so its HSM is lost.
    #[error(
        "cannot reach the server {server}: the server there is empty, so {hsm_id} is lost{}",
        cure.as_ref().map(|cure| format!(": run {cure}")).unwrap_or_default()
    )]
    ServerEmpty { server: String, hsm_id: String, cure: Option<String> },
    /// A server's supervisor refused or failed a request.
    #[error("the server {server}: {problem}")]
    Server { server: String, kind: RefusalKind, problem: String },
    /// One message for each part that failed.
    #[error("{}", .0.join("\n"))]
    Multiple(Vec<String>),
    /// No HSM that responds knows a leader.
    #[error("{0}")]
    NoLeader(String),
    /// The client: port 2223.
    #[error(transparent)]
    Client(#[from] strongroom_client::Error),
    /// The error of a crate that this one does not know.
    #[error(transparent)]
    Other(Box<dyn std::error::Error + Send + Sync>),
    /// A certificate of the owner or the provisioner could not be made.
    #[error("{what}: {problem}")]
    Certificate { what: &'static str, problem: String },
    /// A program that we started failed.
    #[error("{program} failed: {problem}")]
    Program { program: &'static str, problem: String },
    /// A file or the system.
    #[error("{what}: {source}")]
    Io { what: String, source: io::Error },
}

impl Error {
    /// The process's exit code.
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Hsm(strongroom_hsm::Error::Zeroised { .. }) => strongroom_hsm::EXIT_ZEROISED,
            Self::Hsm(strongroom_hsm::Error::PinRefused(_))
            | Self::GatewayPin(_)
            | Self::SecretRefused { .. } => strongroom_hsm::EXIT_SECRET_REFUSED,
            _ => 1,
        }
    }

    /// Whether an HSM could not be reached, or its connection broke.
    pub fn is_connection_failure(&self) -> bool {
        matches!(
            self,
            Self::NotRunning(_)
                | Self::Unreachable { .. }
                | Self::ServerUnreachable { .. }
                | Self::ServerEmpty { .. }
                | Self::Server { .. }
        )
    }

    /// Whether a password, PIN, token or key was refused, or its user is locked. More tries may cause a lock-out.
    pub fn is_login_refusal(&self) -> bool {
        match self {
            Self::Client(error) => [CKR_PIN_INCORRECT, CKR_PIN_LOCKED].contains(&error.ckr()),
            Self::LoginRefused(_) | Self::PinIncorrect => true,
            _ => self.exit_code() == strongroom_hsm::EXIT_SECRET_REFUSED,
        }
    }

    /// For `map_err`: another crate's error.
    pub fn other(error: impl std::error::Error + Send + Sync + 'static) -> Self {
        Self::Other(Box::new(error))
    }

    /// A server's refusal or failure.
    pub fn of_server(server: impl ToString, kind: RefusalKind, problem: impl Into<String>) -> Self {
        Self::Server { server: server.to_string(), kind, problem: problem.into() }
    }

    /// Whether a server is down or stopping, as during its restart.
    pub fn is_server_away(&self) -> bool {
        matches!(self, Self::ServerUnreachable { .. })
            || self.refusal_kind() == RefusalKind::Stopping
    }

    /// The code with which an HSM or a server has refused, or with which a server reports this error to its caller.
    pub fn refusal_kind(&self) -> RefusalKind {
        match self {
            Self::Refused(kind, _) | Self::Refusing(kind, _) | Self::Server { kind, .. } => *kind,
            Self::Usage(_) => RefusalKind::InvalidRequest,
            Self::InvalidBackup(_) => RefusalKind::InvalidBackup,
            Self::File { .. } | Self::Write(_) | Self::Io { .. } => RefusalKind::Storage,
            Self::NoLeader(_) => RefusalKind::NoMajority,
            _ => RefusalKind::Other,
        }
    }

    /// Its kind, for `--json`, logs and tests.
    pub fn kind_name(&self) -> &'static str {
        match self {
            Self::Plan(refusal) => refusal.reason.name(),
            _ if self.is_login_refusal() => "login-refused",
            _ => self.refusal_kind().name(),
        }
    }

    /// Fails with these messages, if there are any.
    pub fn if_any(messages: Vec<String>) -> Result<(), Self> {
        if messages.is_empty() { Ok(()) } else { Err(Self::Multiple(messages)) }
    }

    /// The region has no such HSM.
    pub fn unknown_hsm(hsm_id: &str) -> Self {
        UnknownHsm(hsm_id.to_owned()).into()
    }

    /// For `map_err`: the control plane or a gateway has failed to start.
    pub fn starting(service: &'static str) -> impl FnOnce(Self) -> Self {
        move |error| {
            let problem = match error {
                Self::Hsm(strongroom_hsm::Error::Start(problem)) => problem,
                other => other.to_string(),
            };
            Self::Failed(format!("{service} failed to start: {problem}"))
        }
    }

    /// For `map_err`: the system's error with what was tried.
    pub fn io<E: Into<io::Error>>(what: impl Into<String>) -> impl FnOnce(E) -> Self {
        let what = what.into();
        move |source| Self::Io { what, source: source.into() }
    }

    /// For `map_err`: a file that can't be read.
    pub fn file<E: std::fmt::Display>(file: &Path) -> impl FnOnce(E) -> Self {
        let file = file.to_owned();
        move |problem| Self::File { file, problem: problem.to_string() }
    }
}

impl From<strongroom_kit::Error> for Error {
    fn from(error: strongroom_kit::Error) -> Self {
        use strongroom_kit::Error as KitError;
        match error {
            KitError::Usage(message) => Self::Usage(message),
            KitError::File { file, problem } => Self::File { file, problem },
            KitError::Write(error) => Self::Write(error),
            KitError::Certificate { what, problem } => Self::Certificate { what, problem },
            KitError::Hardening(_) | KitError::Other(_) => Self::other(error),
        }
    }
}

impl From<TokenError> for Error {
    fn from(error: TokenError) -> Self {
        match error {
            TokenError::TooShort | TokenError::Missing => Self::Usage(error.to_string()),
            TokenError::Random(error) => Self::other(error),
        }
    }
}

impl From<UnknownHsm> for Error {
    fn from(error: UnknownHsm) -> Self {
        Self::Usage(error.to_string())
    }
}

/// A result with this crate's [`Error`].
pub type Result<T = (), E = Error> = std::result::Result<T, E>;

/// An [`Error::Usage`] with a formatted message.
#[macro_export]
macro_rules! usage {
    ($($message:tt)*) => { $crate::Error::Usage(format!($($message)*)) };
}

/// Returns an [`Error::Usage`] with a formatted message.
#[macro_export]
macro_rules! bail {
    ($($message:tt)*) => { return Err($crate::usage!($($message)*)) };
}
