//! The process that serves a token directory in personality `softhsm2` (`docs/spec/softhsm2.md`).
//!
//! It has an engine for each token, and no cluster, seal or audit log. It keeps nothing open in the directory, and its
//! socket has an abstract name. So each user and container has a process of its own, and they share only the files.
//!
//! - `replicator`: one token's state, kept equal to its file.
//! - `tokens`: the engines of a directory.
//! - `service`: one connection, which names its token in Hello.
//! - `connector`: a connection that passes further ones.

pub(crate) mod connector;
mod replicator;
mod service;
mod tokens;

use std::ffi::OsStr;
use std::io::ErrorKind;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::Mode;

pub(crate) use self::service::TokenService;
pub(crate) use self::tokens::TokenRegistry;
use crate::net::registry::ConnectionRegistry;
use crate::os::detach::{LogDestination, ParentLink, start_detached};
use crate::os::sandbox;
use crate::os::stop::{self, PeriodicThread};
use crate::server::listener::{Listener, accept_until_stopped};
use crate::{Error, child_environment};

const HOUSEKEEPING_PERIOD: Duration = Duration::from_secs(1);
/// Short, because some test suites make a new directory for each test.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The options of a token directory's process.
#[derive(Clone, Debug)]
pub struct TokenDirectoryOptions {
    /// The directory, as an absolute path.
    pub dir: PathBuf,
    /// The socket's abstract name, which the client has chosen.
    pub socket_name: String,
    /// The umask for new tokens.
    pub umask: u32,
    /// Whether [`start_token_directory`] has started this process.
    pub detached: bool,
}

/// Runs this program again with `arguments`, in the background. Returns when the socket listens.
///
/// # Errors
/// If the process does not start.
pub fn start_token_directory(
    arguments: impl IntoIterator<Item = impl AsRef<OsStr>>,
) -> Result<(), Error> {
    // The directory may be read-only or in git. Clients get every error in a reply, and log it.
    start_detached(arguments, None, LogDestination::Discarded, child_environment(false)).map(drop)
}

/// Serves a token directory until the process is idle or told to stop.
///
/// # Errors
/// Why it did not start.
pub fn serve_token_directory(options: &TokenDirectoryOptions) -> Result<(), Error> {
    let parent = options.detached.then(ParentLink::leave_session);
    let started = sandbox::harden().and_then(|()| Ok((stop::install()?, listen(options)?)));
    match (parent, &started) {
        (Some(parent), Ok(_)) => parent.announce(Ok(())),
        (Some(parent), Err(e)) => parent.announce(Err(e)),
        (None, _) => {}
    }
    let ((_stop, stop_request), Some(listener)) = started? else { return Ok(()) };
    rustix::process::umask(Mode::from_raw_mode(options.umask));

    let tokens = Arc::new(TokenRegistry::new(options.dir.clone()));
    let _housekeeping = PeriodicThread::spawn("housekeeping", HOUSEKEEPING_PERIOD, {
        let tokens = Arc::clone(&tokens);
        move |sleep| {
            while sleep() {
                tokens.housekeeping();
            }
        }
    })?;
    let mut listeners = [Listener::TokenDirectory { listener, tokens, idle: IDLE_TIMEOUT }];
    accept_until_stopped(&mut listeners, &ConnectionRegistry::new(), &stop_request, || ())
}

/// `None` if another process was faster.
fn listen(options: &TokenDirectoryOptions) -> Result<Option<UnixListener>, Error> {
    let bind = || {
        let listener =
            UnixListener::bind_addr(&SocketAddr::from_abstract_name(&options.socket_name)?)?;
        listener.set_nonblocking(true)?;
        Ok::<_, std::io::Error>(listener)
    };
    match bind() {
        Ok(listener) => Ok(Some(listener)),
        Err(e) if e.kind() == ErrorKind::AddrInUse => Ok(None),
        Err(source) => Err(Error::Listen { address: format!("@{}", options.socket_name), source }),
    }
}
