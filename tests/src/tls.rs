//! Third-party TLS servers, and clients for them.

use std::net::{TcpListener, TcpStream};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::wait::poll;
use crate::{Program, program, signal};

/// A port of 127.0.0.1 that nobody listens on.
///
/// # Panics
/// If there is none.
#[must_use]
pub fn free_port() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    listener.local_addr().expect("an address").port()
}

/// A server that runs; ended when dropped.
#[derive(Debug)]
pub struct TlsServer {
    child: Child,
    /// On 127.0.0.1.
    pub port: u16,
}

impl TlsServer {
    /// `openssl s_server`, by a program that is `openssl`.
    ///
    /// # Panics
    /// If it does not start listening.
    #[must_use]
    pub fn openssl(program: Program, key: &Path, certificate: &Path) -> Self {
        let port = free_port();
        let mut command = program
            .args(["s_server", "-quiet", "-www", "-accept", &format!("127.0.0.1:{port}"), "-key"])
            .arg(key)
            .arg("-cert")
            .arg(certificate)
            .into_command();
        Self::listening(command.stdout(Stdio::null()), port, &certificate.with_extension("log"))
    }

    /// Starts a command that listens on a port, and sends its output to this file.
    ///
    /// # Panics
    /// If it does not start listening.
    #[must_use]
    pub fn listening(command: &mut Command, port: u16, log: &Path) -> Self {
        let output = std::fs::File::create(log).expect("a log");
        // In a group of its own: Apache ends all of its group when it is told to end.
        command.process_group(0);
        let child = command.stdin(Stdio::null()).stderr(output).spawn().expect("a server");
        let mut server = Self { child, port };
        let output = || std::fs::read_to_string(log).unwrap_or_default();
        let listens = poll(|| {
            let listens = TcpStream::connect(("127.0.0.1", port)).is_ok();
            let ended = server.child.try_wait().expect("a child");
            assert!(listens || ended.is_none(), "{ended:?}: {}", output());
            listens
        });
        assert!(listens, "{}", output());
        server
    }

    /// Sends its first process a signal.
    pub fn signal(&self, name: &str) {
        signal(self.child.id(), name);
    }

    /// Whether a handshake succeeds.
    #[must_use]
    pub fn shakes_hands(&self) -> bool {
        let client = program("openssl").args(["s_client", "-brief", "-connect", &self.address()]);
        client.output().status.success()
    }

    /// Full handshakes, one after another, for this many seconds. Returns their number.
    ///
    /// # Panics
    /// If one fails.
    #[must_use]
    pub fn handshakes(&self, seconds: u32) -> u64 {
        let client = program("openssl").args(["s_time", "-new", "-connect", &self.address()]);
        let output = client.args(["-time", &seconds.to_string()]).text();
        let count = |line: &str| line.split_once(" connections in ")?.0.parse().ok();
        output.lines().find_map(count).unwrap_or_else(|| panic!("{output}"))
    }

    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }
}

impl Drop for TlsServer {
    fn drop(&mut self) {
        // A master ends its workers when it is told to; a kill would leave them.
        let _ = Command::new("kill").arg(self.child.id().to_string()).status();
        let _ = self.child.wait();
    }
}
