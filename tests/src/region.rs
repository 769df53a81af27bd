//! A region of its own for one test: one HSM over TLS on a loopback address that nobody else uses.

use std::collections::BTreeMap;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::PathBuf;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::{Program, Scratch, hsm_process, program};

static COUNT: AtomicU32 = AtomicU32::new(0);

/// The second byte of the addresses of the regions in `tests/released`.
const RELEASED_REGIONS: u32 = 97;

/// Three networks `127.x.y` on loopback, one for each zone, that no other test process uses.
#[must_use]
pub fn unused_networks() -> [String; 3] {
    static RESERVED: LazyLock<(u32, UnixDatagram)> = LazyLock::new(reserve_networks);
    let number = RESERVED.0;
    let x = 10 + number / 80;
    let x = if x == RELEASED_REGIONS { 250 } else { x };
    [1, 2, 3].map(|zone| format!("127.{x}.{}", number % 80 * 3 + zone))
}

/// The number of three free networks, and a socket whose name reserves them. Process ids alone can collide: there are more
/// of them than networks.
fn reserve_networks() -> (u32, UnixDatagram) {
    const NUMBERS: u32 = 240 * 80;
    let reserve = |offset| {
        let number = (std::process::id() + offset) % NUMBERS;
        let name = SocketAddr::from_abstract_name(format!("test-networks-{number}")).ok()?;
        Some((number, UnixDatagram::bind_addr(&name).ok()?))
    };
    (0..NUMBERS).find_map(reserve).expect("free networks")
}

/// An address for `up --address` that no other test uses, in this process or another.
#[must_use]
pub fn unused_address() -> String {
    format!("{}.{}", unused_networks()[0], 10 + COUNT.fetch_add(1, Ordering::Relaxed) % 24 * 10)
}

/// A running region; stopped when dropped.
#[derive(Debug)]
pub struct Region {
    /// Its folder's parent, where the test may put files.
    pub scratch: Scratch,
    /// The output of `strongroom env --json`.
    pub environment: BTreeMap<String, String>,
    /// The first HSM's address.
    pub address: String,
    hsms: usize,
    /// Extra options for each `up`.
    options: &'static [&'static str],
    /// Whether `up` starts the KMS gateway, as it does for users.
    pub has_kms: bool,
}

impl Region {
    /// Sets up and starts a region.
    ///
    /// # Panics
    /// If it does not come up.
    #[must_use]
    pub fn up(name: &str) -> Self {
        Self::cluster(name, 1)
    }

    /// Sets up and starts a region of this many HSMs.
    ///
    /// # Panics
    /// If it does not come up.
    #[must_use]
    pub fn cluster(name: &str, hsms: usize) -> Self {
        Self::new(name, hsms, &[])
    }

    /// Sets up and starts a region of two HSMs, 0 and 1, and a witness, 2.
    ///
    /// # Panics
    /// If it does not come up.
    #[must_use]
    pub fn with_witness(name: &str) -> Self {
        Self::new(name, 2, &["--witness"])
    }

    /// Sets up and starts a region of one HSM in FIPS mode.
    ///
    /// # Panics
    /// If it does not come up.
    #[must_use]
    pub fn in_fips_mode(name: &str) -> Self {
        Self::new(name, 1, &["--mode", "FIPS"])
    }

    /// Sets up and starts a region of this many HSMs with another `strongroom`, as with a release.
    ///
    /// # Panics
    /// If it does not come up.
    #[must_use]
    pub fn made_by(strongroom: &str, name: &str, hsms: usize) -> Self {
        Self::started_by(program(strongroom), name, hsms)
    }

    /// The same with a command that runs `strongroom`.
    ///
    /// # Panics
    /// If it does not come up.
    #[must_use]
    pub fn started_by(strongroom: Program, name: &str, hsms: usize) -> Self {
        let mut region = Self::planned(name, hsms, &[]);
        region.start_with(strongroom);
        region.environment = region.read_environment();
        region
    }

    /// Sets up and starts a region with its KMS gateway.
    #[must_use]
    pub fn with_kms(name: &str, hsms: usize) -> Self {
        Self::planned(name, hsms, &[]).started_with_kms()
    }

    /// The same with one HSM in FIPS mode.
    #[must_use]
    pub fn with_kms_in_fips_mode(name: &str) -> Self {
        Self::with_kms_and(name, &["--mode", "FIPS"])
    }

    /// A KMS emulator with one HSM.
    #[must_use]
    pub fn kms_emulator(name: &str) -> Self {
        Self::with_kms_and(name, &["--kms-emulator"])
    }

    /// One HSM and its KMS gateway, with these options of `up`.
    #[must_use]
    pub fn with_kms_and(name: &str, options: &'static [&'static str]) -> Self {
        Self::planned(name, 1, options).started_with_kms()
    }

    fn started_with_kms(mut self) -> Self {
        self.has_kms = true;
        self.started()
    }

    fn new(name: &str, hsms: usize, options: &'static [&'static str]) -> Self {
        Self::planned(name, hsms, options).started()
    }

    fn started(mut self) -> Self {
        self.start();
        self.environment = self.read_environment();
        self
    }

    fn planned(name: &str, hsms: usize, options: &'static [&'static str]) -> Self {
        let scratch = Scratch::new(name);
        let address = unused_address();
        Self { scratch, environment: BTreeMap::new(), address, hsms, options, has_kms: false }
    }

    /// The region's folder.
    #[must_use]
    pub fn dir(&self) -> PathBuf {
        self.scratch.file("region")
    }

    /// `strongroom up` on this region, again or for the first time; returns its output.
    ///
    /// # Panics
    /// If it fails.
    pub fn start(&self) -> String {
        self.start_with(program("strongroom"))
    }

    /// Gives it a KMIP gateway.
    pub fn start_with_kmip(&mut self) {
        self.strongroom("up").arg("--kmip").ok();
        self.environment = self.read_environment();
    }

    /// As [`Region::start`], with another `strongroom`.
    ///
    /// # Panics
    /// If it fails.
    pub fn start_with(&self, mut strongroom: Program) -> String {
        if self.has_kms {
            strongroom = strongroom.without("STRONGROOM_NO_KMS");
        }
        strongroom
            .args(["up", "--dir"])
            .arg(self.dir())
            .args(["--address", &self.address, "--hsms", &self.hsms.to_string()])
            .args(self.options)
            .text()
    }

    /// `strongroom up --hsms N`: more HSMs, or fewer; `start` then keeps to that number.
    ///
    /// # Panics
    /// If it fails.
    pub fn resize(&mut self, hsms: usize) -> String {
        self.set_hsms(hsms);
        self.start()
    }

    /// Sets the number of HSMs for the next start.
    pub fn set_hsms(&mut self, hsms: usize) {
        if hsms != self.hsms {
            self.options = &[];
        }
        self.hsms = hsms;
    }

    /// `strongroom COMMAND --dir …` on this region.
    #[must_use]
    pub fn strongroom(&self, command: &str) -> Program {
        program("strongroom").arg(command).arg("--dir").arg(self.dir())
    }

    /// A program that sees the region as `eval "$(strongroom env)"` shows it.
    #[must_use]
    pub fn program(&self, name: &str) -> Program {
        let mut program = program(name);
        for (variable, value) in &self.environment {
            program = program.env(variable, value);
        }
        program
    }

    /// One variable of `strongroom env`.
    ///
    /// # Panics
    /// If there is no such variable.
    #[must_use]
    pub fn variable(&self, name: &str) -> &str {
        self.environment.get(name).unwrap_or_else(|| panic!("strongroom env gives no {name}"))
    }

    /// The first admin's password, out of the region's `dev-credentials`.
    ///
    /// # Panics
    /// If the file is not there or has none.
    #[must_use]
    pub fn admin_password(&self) -> String {
        let text = std::fs::read(self.dir().join("dev-credentials")).expect("made by up");
        let credentials: serde_json::Value = serde_json::from_slice(&text).expect("JSON");
        credentials["admin"]["password"].as_str().expect("an admin's password").to_owned()
    }

    /// `cloudhsm-cli`, and then these words, as the first admin.
    #[must_use]
    pub fn admin(&self, line: &str) -> Program {
        self.as_admin("admin", &self.admin_password(), line)
    }

    /// The same as another admin.
    #[must_use]
    pub fn as_admin(&self, name: &str, password: &str, line: &str) -> Program {
        self.program("cloudhsm-cli")
            .env("CLOUDHSM_ROLE", "admin")
            .env("CLOUDHSM_PIN", format!("{name}:{password}"))
            .args(line.split(' '))
    }

    /// `pkcs11-tool` on the region's module, logged in.
    #[must_use]
    pub fn pkcs11_tool(&self) -> Program {
        let pin = self.variable("CLOUDHSM_PIN").to_owned();
        self.program("pkcs11-tool")
            .args(["--module", self.variable("STRONGROOM_PKCS11")])
            .args(["--login", "--pin", &pin])
    }

    /// The HSM's process.
    ///
    /// # Panics
    /// If the region is not running.
    #[must_use]
    pub fn process(&self) -> u32 {
        hsm_process(&self.dir()).expect("a running HSM")
    }

    /// The output of `strongroom env --json` now.
    ///
    /// # Panics
    /// If it fails.
    #[must_use]
    pub fn read_environment(&self) -> BTreeMap<String, String> {
        let text = self.strongroom("env").arg("--json").text();
        serde_json::from_str(&text).expect("strongroom env --json gives an object of strings")
    }
}

impl Drop for Region {
    fn drop(&mut self) {
        let output = self.strongroom("down").output();
        if !output.status.success() && !std::thread::panicking() {
            panic!("strongroom down failed: {}", String::from_utf8_lossy(&output.stderr));
        }
    }
}
