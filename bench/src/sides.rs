//! The sides of a comparison, and their set-up.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use strongroom_tests::{LocalToken, Region, SO_PIN, Scratch, USER_PIN, program};

use crate::Work;

/// Every side's token has a cluster's label.
pub(crate) const LABEL: &str = "hsm1";

/// SoftHSM2's module, as Debian installs it.
const SOFTHSM: &str = "/usr/lib/softhsm/libsofthsm2.so";

/// Names Kryoptic's module, `libkryoptic_pkcs11.so`, if it is built.
const KRYOPTIC: &str = "STRONGROOM_BENCH_KRYOPTIC";

/// One side.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    /// Strongroom's module over TLS, one HSM, audit on.
    Strongroom,
    /// Strongroom's module over a UNIX socket, the on-demand local HSM, audit on: the replacement for SoftHSM2 on one
    /// machine.
    Local,
    /// aws-lc, or k256 for secp256k1, in the measuring process.
    Raw,
    /// SoftHSM2 in the measuring process.
    SoftHsm,
    /// SoftHSM2 behind `p11-kit server`: the peer with a process border.
    SoftHsmServer,
    /// Kryoptic in the measuring process, if `STRONGROOM_BENCH_KRYOPTIC` names its module.
    Kryoptic,
}

impl Side {
    pub(crate) const ALL: [Self; 5] =
        [Self::Strongroom, Self::Local, Self::Raw, Self::SoftHsm, Self::SoftHsmServer];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Strongroom => "strongroom",
            Self::Local => "strongroom, local",
            Self::Raw => "library",
            Self::SoftHsm => "softhsm2",
            Self::SoftHsmServer => "softhsm2 + p11-kit server",
            Self::Kryoptic => "kryoptic",
        }
    }

    /// Whether it can take part here.
    pub(crate) fn is_there(self) -> bool {
        self != Self::Kryoptic || std::env::var_os(KRYOPTIC).is_some()
    }
}

/// Everything that the sides run on; gone when dropped, the server before its folder.
pub(crate) struct Field {
    region: Region,
    local: LocalToken,
    server: Server,
    scratch: Scratch,
}

impl Field {
    pub(crate) fn new() -> Result<Self, String> {
        let scratch = Scratch::new("bench");
        std::fs::create_dir(scratch.file("tokens")).map_err(|e| e.to_string())?;
        scratch.write(
            "softhsm2.conf",
            format!(
                "directories.tokendir = {}\nobjectstore.backend = file\nlog.level = ERROR\n",
                scratch.file("tokens").display()
            ),
        );
        program("softhsm2-util")
            .env("SOFTHSM2_CONF", scratch.file("softhsm2.conf"))
            .args(["--init-token", "--free", "--label", LABEL, "--so-pin", "87654321"])
            .args(["--pin", USER_PIN])
            .ok();
        if Side::Kryoptic.is_there() {
            kryoptic_token(&scratch);
        }
        // In the foreground: a daemon would keep its output pipe open.
        let socket = scratch.file("p11-kit.sock");
        let server = program("p11-kit")
            .env("SOFTHSM2_CONF", scratch.file("softhsm2.conf"))
            .args(["server", "--foreground", "--provider", SOFTHSM, "--name"])
            .arg(&socket)
            .arg(format!("pkcs11:token={LABEL}"))
            .into_command()
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .map_err(|e| format!("p11-kit server: {e}"))?;
        let server = Server { child: server, address: format!("unix:path={}", socket.display()) };
        let deadline = Instant::now() + Duration::from_secs(10);
        while !socket.exists() {
            if Instant::now() > deadline {
                return Err("p11-kit server does not listen".into());
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(Self {
            region: Region::up("bench"),
            local: LocalToken::initialised(LABEL),
            server,
            scratch,
        })
    }

    /// The child's command for one side.
    pub(crate) fn command(&self, side: Side, work: Work, threads: usize, ms: u64) -> Command {
        let (threads, ms) = (threads.to_string(), ms.to_string());
        self.child(side, &["--measure", work.name(), &threads, &ms])
    }

    /// The child's command that measures every mechanism of one side.
    pub(crate) fn mechanisms(&self, side: Side) -> Command {
        self.child(side, &["--mechanisms"])
    }

    fn child(&self, side: Side, words: &[&str]) -> Command {
        let me = std::env::current_exe().unwrap_or_else(|_| PathBuf::from("strongroom-bench"));
        let (mut command, module, pin) = self.program(side, me);
        command.args(words);
        if side == Side::Raw {
            command.arg("raw")
        } else {
            command.args([module, pin])
        };
        command
    }

    /// A program with a side's environment, and the module and the PIN that it needs.
    pub(crate) fn program(&self, side: Side, name: impl AsRef<OsStr>) -> (Command, String, String) {
        let mut command = Command::new(name);
        // The fault benchmarks set it in this process.
        command.env_remove("STRONGROOM_CONFIG");
        let (mut module, mut pin) =
            (self.region.variable("STRONGROOM_PKCS11").to_owned(), USER_PIN);
        match side {
            Side::Raw => {}
            Side::Strongroom => {
                command.envs(&self.region.environment);
                pin = self.region.variable("CLOUDHSM_PIN");
            }
            Side::Local => {
                command
                    .env("STRONGROOM_DIR", self.local.dir())
                    .env("STRONGROOM_PERSONALITY", "token");
            }
            Side::SoftHsm => {
                command.env("SOFTHSM2_CONF", self.scratch.file("softhsm2.conf"));
                module = SOFTHSM.to_owned();
            }
            Side::SoftHsmServer => {
                command.env("P11_KIT_SERVER_ADDRESS", &self.server.address);
                module = client_module().to_owned();
            }
            Side::Kryoptic => {
                command.env("KRYOPTIC_CONF", self.scratch.file("kryoptic.conf"));
                module = std::env::var(KRYOPTIC).unwrap_or_default();
            }
        }
        (command, module, pin.to_owned())
    }
}

/// Makes Kryoptic's token, as its manual says.
fn kryoptic_token(scratch: &Scratch) {
    let database = scratch.file("kryoptic.sql");
    let config =
        format!("[[slots]]\nslot = 1\ndbtype = \"sqlite\"\ndbargs = \"{}\"\n", database.display());
    scratch.write("kryoptic.conf", config);
    let tool = || {
        program("pkcs11-tool")
            .env("KRYOPTIC_CONF", scratch.file("kryoptic.conf"))
            .arg("--module")
            .arg(std::env::var_os(KRYOPTIC).unwrap_or_default())
            .args(["--so-pin", SO_PIN])
    };
    tool().args(["--init-token", "--label", LABEL]).ok();
    tool().args(["--login", "--login-type", "so", "--init-pin", "--new-pin", USER_PIN]).ok();
}

/// A p11-kit server; ended when dropped.
struct Server {
    child: Child,
    address: String,
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// p11-kit's client module, as Debian installs it.
fn client_module() -> &'static str {
    [
        "/usr/lib/x86_64-linux-gnu/pkcs11/p11-kit-client.so",
        "/usr/lib/aarch64-linux-gnu/pkcs11/p11-kit-client.so",
    ]
    .into_iter()
    .find(|module| std::path::Path::new(module).exists())
    .unwrap_or("p11-kit-client.so")
}
