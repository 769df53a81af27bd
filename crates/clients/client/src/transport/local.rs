//! The local HSM: private to this user, behind a UNIX socket in its data folder. It starts on demand and ends when
//! idle.
//!
//! The process of a SoftHSM2 token directory is started in the same way, and has an abstract socket.
//!
//! In: a data folder. Out: a connected socket. The HSM's process is not this library's child for
//! long: `strongroom hsm --local` returns as soon as the HSM listens, and is waited for here.
//! Nothing secret is in its arguments or its environment, and it has none of this process' standard
//! streams.

use std::{
    env,
    ffi::OsStr,
    fs,
    io::{ErrorKind, Read, Write},
    os::linux::net::SocketAddrExt,
    os::unix::{
        ffi::OsStrExt,
        fs::{MetadataExt, PermissionsExt},
        net::SocketAddr,
    },
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    sync::{Arc, Mutex},
    thread,
    time::{Duration, Instant},
};

use aws_lc_rs::digest;
use rustix::process;
use strongroom_wire::message::Personality;

use super::{
    connection::{RequestFailure, unsent},
    connector::{ConnectorError, DirectoryConnector},
    socket::Socket,
};
use crate::{
    Error,
    client::ClientState,
    config::{has_local_hsm, personality_name},
    lock::{lock, try_lock},
    softhsm2::MODULE_NAME,
    system::is_setuid,
};

/// Bytes of a socket's path (unix(7): sun_path has 108, with the terminator).
const SOCKET_PATH_BYTES_MAX: usize = 107;
/// How long a start may take. The first one has some thirty syncs, which may take half a second each.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a program that can't make sockets waits for one of its own. A long RSA key may hold it for minutes.
const BUSY_TIMEOUT: Duration = Duration::from_secs(600);
/// The size limit of the starter's error message.
const REASON_BYTES_MAX: usize = 1024;
/// The only environment variables that the HSM gets. Others may hold a PIN.
const VARIABLES: [&str; 9] = [
    "PATH",
    "HOME",
    "TMPDIR",
    "LANG",
    "RUST_LOG",
    "XDG_CONFIG_HOME",
    "XDG_DATA_HOME",
    "XDG_RUNTIME_DIR",
    "STRONGROOM_LOG",
];

/// A local HSM, running or not.
pub(crate) struct LocalHsm {
    dir: PathBuf,
    personality: Personality,
    /// Only in personality `softhsm2`.
    token: Option<DirectoryToken>,
    library_dir: Option<PathBuf>,
    /// One thread starts it, the others wait.
    starting: Mutex<()>,
}

/// One token of a SoftHSM2 token directory, and the options of the directory's process.
#[derive(Clone)]
struct DirectoryToken {
    name: String,
    socket_name: String,
    umask: u32,
    /// Opens connections to the process even after the program has changed its user. Shared with the token's siblings.
    connector: Arc<Mutex<Option<DirectoryConnector>>>,
}

impl LocalHsm {
    pub(crate) fn new(
        dir: &Path,
        personality: Option<Personality>,
        library_dir: Option<PathBuf>,
    ) -> Result<Self, Error> {
        // The HSM has a different working directory.
        let dir = std::path::absolute(dir).map_err(|e| Error::in_file(dir, e))?;
        let personality = personality.unwrap_or(Personality::Token);
        Ok(Self { dir, personality, token: None, library_dir, starting: Mutex::new(()) })
    }

    pub(crate) fn for_softhsm2_token(
        dir: &Path,
        name: &str,
        umask: u32,
        library_dir: Option<PathBuf>,
    ) -> Result<Self, Error> {
        let socket_name = abstract_socket_name(dir, umask);
        let token = Some(DirectoryToken {
            name: name.to_owned(),
            socket_name,
            umask,
            connector: Arc::default(),
        });
        Ok(Self { token, ..Self::new(dir, Some(Personality::SoftHsm2), library_dir)? })
    }

    /// Another token of the same process. The socket's name stays, although the program's rights may have changed.
    pub(crate) fn sibling(&self, name: &str) -> Self {
        Self {
            dir: self.dir.clone(),
            personality: self.personality,
            token: self
                .token
                .clone()
                .map(|token| DirectoryToken { name: name.to_owned(), ..token }),
            library_dir: self.library_dir.clone(),
            starting: Mutex::new(()),
        }
    }

    /// Opens the connector (`docs/spec/softhsm2.md`), and returns whether that worked. `client` is this token's, and idle.
    pub(crate) fn open_connector(&self, client: &Arc<ClientState>) -> bool {
        let open = || {
            let reserve = client.pool.take_idle()?.socket().share();
            // The client gets a new connection.
            client.with_retries(Duration::ZERO, false, |_| Ok(())).ok()?;
            let mut connector = DirectoryConnector::new(self.connect().ok()?, reserve).ok()?;
            connector.add_client(client);
            *lock(&self.token.as_ref()?.connector) = Some(connector);
            Some(())
        };
        open().is_some()
    }

    /// See [`DirectoryConnector::add_client`].
    pub(crate) fn share_connections(&self, client: &Arc<ClientState>) {
        if let Some(token) = &self.token
            && let Some(connector) = &mut *lock(&token.connector)
        {
            connector.add_client(client);
        }
    }

    /// For a forked child. It never waits for the lock, whose holder may not exist.
    pub(crate) fn forget_connector(&self) {
        if let Some(mut connector) = self.token.as_ref().and_then(|it| try_lock(&it.connector)) {
            *connector = None;
        }
    }

    /// The token for Hello; empty if the HSM has only one.
    pub(crate) fn token(&self) -> &str {
        self.token.as_ref().map_or("", |token| &token.name)
    }

    /// A connected socket; starts the HSM if it does not run.
    pub(crate) fn connect(&self) -> Result<Socket, RequestFailure> {
        if let Some(socket) = self.try_connect()? {
            return Ok(socket);
        }
        let _guard = lock(&self.starting);
        if let Some(socket) = self.try_connect()? {
            return Ok(socket);
        }
        let existed = has_local_hsm(&self.dir);
        let failed = self.start()?;
        if !existed && has_local_hsm(&self.dir) {
            self.announce();
        }
        match (self.try_connect()?, failed) {
            (Some(socket), _) => Ok(socket),
            (None, Some(why)) => Err(Error::Start(format!("{}: {why}", self.dir.display())).into()),
            // It ended just now because it was idle; the caller tries again.
            (None, None) => Err(unsent("the local HSM exited right after it started")),
        }
    }

    /// A mistyped folder looks like an HSM that has lost its keys, so this goes to standard error even
    /// without a log.
    fn announce(&self) {
        if env::var("STRONGROOM_LOG").is_ok_and(|level| level.eq_ignore_ascii_case("off")) {
            return;
        }
        let line = format!(
            "strongroom: created a new, empty HSM in {}. If you expected your keys, check STRONGROOM_DIR and \
             STRONGROOM_CONFIG\n",
            self.dir.display()
        );
        let _ = std::io::stderr().write_all(line.as_bytes());
    }

    /// `None` if no HSM listens.
    fn try_connect(&self) -> Result<Option<Socket>, RequestFailure> {
        if let Some(socket) = self.connect_by_connector()? {
            return Ok(Some(socket));
        }
        let addresses = match &self.token {
            Some(token) => vec![SocketAddr::from_abstract_name(&token.socket_name)],
            None => socket_paths(&self.dir).map(SocketAddr::from_pathname).collect(),
        };
        for address in addresses {
            match address.and_then(|address| Socket::unix(&address)) {
                Ok(socket) => return Ok(Some(socket)),
                Err(e) if e.kind() == ErrorKind::PermissionDenied => {
                    let dir = self.dir.display();
                    return Err(Error::Trust(format!(
                        "local HSM {dir}: {e}: {}",
                        self.cure_for_access()
                    ))
                    .into());
                }
                Err(e)
                    if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused) => {}
                Err(e) => return Err(unsent(format!("{}: {e}", self.dir.display()))),
            }
        }
        Ok(None)
    }

    /// `None` if there is no connector, or its process has ended.
    fn connect_by_connector(&self) -> Result<Option<Socket>, RequestFailure> {
        let Some(token) = &self.token else { return Ok(None) };
        let deadline = Instant::now() + BUSY_TIMEOUT;
        while Instant::now() < deadline {
            let connected = lock(&token.connector).as_mut().map(DirectoryConnector::connect);
            match connected {
                Some(Ok(socket)) => return Ok(Some(socket)),
                Some(Err(ConnectorError::Busy)) => thread::sleep(Duration::from_millis(1)),
                Some(Err(ConnectorError::Closed)) | None => return Ok(None),
            }
        }
        Err(unsent("this program can't open a socket, and its other threads use all that it has"))
    }

    fn cure_for_access(&self) -> String {
        match &self.token {
            Some(token) => format!("stop the process that listens on @{}", token.socket_name),
            None => format!(
                "run as the directory's owner; after `chown -R`, wait a minute for the former owner's HSM to exit. To \
                 share tokens between users in tests, load {MODULE_NAME} instead"
            ),
        }
    }

    /// Starts the HSM and waits until it listens. Gives its reason if it does not.
    fn start(&self) -> Result<Option<String>, Error> {
        let binary = find_binary(self.library_dir.as_deref())?;
        tracing::debug!(dir = %self.dir.display(), binary = %binary.display(), "starting the local HSM");
        let mut command = Command::new(&binary);
        command
            .args(["hsm", "--local", "--dir"])
            .arg(&self.dir)
            .args(["--personality", personality_name(self.personality)])
            .env_clear()
            .envs(VARIABLES.iter().filter_map(|name| Some((name, env::var_os(name)?))))
            .current_dir("/")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped());
        if let Some(DirectoryToken { socket_name, umask, .. }) = &self.token {
            command.args(["--socket-name", socket_name, "--umask", &umask.to_string()]);
        }
        let mut child =
            command.spawn().map_err(|e| Error::Start(format!("{}: {e}", binary.display())))?;
        let Some(status) = wait(&mut child)?.filter(|status| !status.success()) else {
            return Ok(None);
        };
        let mut output = vec![0; REASON_BYTES_MAX];
        let length = child.stderr.take().map_or(Ok(0), |mut stderr| stderr.read(&mut output));
        let output =
            String::from_utf8_lossy(&output[..length.unwrap_or(0)]).trim().replace('\n', " ");
        Ok(Some(if output.is_empty() {
            format!("`strongroom hsm --local` ended ({status})")
        } else {
            output
        }))
    }
}

/// Waits for the starter. The host program may reap its children by itself, or ignore SIGCHLD: then its status is lost.
fn wait(child: &mut Child) -> Result<Option<ExitStatus>, Error> {
    let deadline = Instant::now() + START_TIMEOUT;
    let mut pause = Duration::from_micros(500);
    loop {
        match child.try_wait() {
            Ok(Some(status)) => return Ok(Some(status)),
            Ok(None) if Instant::now() < deadline => thread::sleep(pause),
            Ok(None) => {
                let _ = child.kill();
                let _ = child.wait();
                return Err(Error::Start(format!("timed out after {START_TIMEOUT:?}")));
            }
            Err(_) => return Ok(None),
        }
        pause = (pause * 2).min(Duration::from_millis(5));
    }
}

/// `DIR/hsm.sock`, and, if that is too long for a socket, the path that the HSM wrote to `DIR/socket`.
fn socket_paths(dir: &Path) -> impl Iterator<Item = PathBuf> {
    let direct = dir.join("hsm.sock");
    let named = fs::read(dir.join("socket")).ok();
    let named = named.map(|name| dir.join(OsStr::from_bytes(name.trim_ascii())));
    [Some(direct), named]
        .into_iter()
        .flatten()
        .filter(|path| path.as_os_str().len() <= SOCKET_PATH_BYTES_MAX)
}

/// The socket of a token directory's process. Programs share a process only if it sees the files as they do: with the
/// same version, rights, root directory and mounts.
fn abstract_socket_name(dir: &Path, umask: u32) -> String {
    let identity = |path| fs::metadata(path).map(|file| (file.dev(), file.ino())).ok();
    let view = (identity("/"), identity("/proc/self/ns/mnt"), identity("/proc/self/ns/user"));
    let rights = (process::geteuid(), process::getegid(), process::getgroups().ok(), umask);
    let description = format!("{} {view:?} {rights:?} {dir:?}", env!("CARGO_PKG_VERSION"));
    let digest = digest::digest(&digest::SHA256, description.as_bytes());
    format!("strongroom-softhsm2-{}", strongroom_files::hex(&digest.as_ref()[..16]))
}

/// The `strongroom` program: `$STRONGROOM_BIN`; beside this library; beside the running program;
/// in `$PATH`; in the unpacked archive that has this library; in `/usr/local/bin` or `/usr/bin`.
fn find_binary(library_dir: Option<&Path>) -> Result<PathBuf, Error> {
    // A program with more rights than its caller doesn't run a program that the caller names.
    let variable = |name| env::var_os(name).filter(|_| !is_setuid());
    if let Some(named) = variable("STRONGROOM_BIN").filter(|named| !named.is_empty()) {
        let named = PathBuf::from(named);
        return if is_program(&named) {
            Ok(named)
        } else {
            Err(Error::Start(format!(
                "STRONGROOM_BIN: {} is not an executable file",
                named.display()
            )))
        };
    }
    let beside_program = env::current_exe().ok().and_then(|exe| exe.parent().map(Path::to_owned));
    let on_path = variable("PATH").map(|path| env::split_paths(&path).collect::<Vec<_>>());
    let folders = library_dir
        .map(Path::to_owned)
        .into_iter()
        .chain(beside_program)
        .chain(on_path.unwrap_or_default())
        .chain(library_dir.map(|dir| dir.join("../../bin")))
        .chain(["/usr/local/bin".into(), "/usr/bin".into()]);
    folders
        .filter(|folder| folder.is_absolute())
        .map(|folder| folder.join("strongroom"))
        .find(|program| is_program(program))
        .ok_or_else(|| {
            Error::Start(
                "cannot find the `strongroom` executable: install it, or set STRONGROOM_BIN, or set \
                 STRONGROOM_CONFIG to use a cluster"
                    .into(),
            )
        })
}

fn is_program(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|m| m.is_file() && m.permissions().mode() & 0o111 != 0)
}
