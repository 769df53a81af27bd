//! Runs programs to their end, and puts their output in the failure message.

use std::ffi::OsStr;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use crate::Scratch;
use crate::cache::package_manager_cache;

/// Halves the processor time of a JVM that runs for seconds: it compiles quickly rather than well.
const SHORT_LIVED_JVM: [&str; 2] = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];

/// The build's output folder: `target/release` of the repository.
#[must_use]
pub fn release() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the repository").join("target/release")
}

/// A program by name: one of ours from `target/release`, else one of the system's.
#[must_use]
pub fn program(name: &str) -> Program {
    let ours = release().join(name);
    let path = if ours.exists() { ours } else { PathBuf::from(name) };
    let mut command = Command::new(&path);
    match path.file_name().and_then(OsStr::to_str).unwrap_or_default() {
        "java" => command.args(SHORT_LIVED_JVM),
        "jar" | "jarsigner" | "javac" | "keytool" => {
            command.args(SHORT_LIVED_JVM.map(|option| format!("-J{option}")))
        }
        "mvn" => {
            let own = std::env::var("MAVEN_OPTS").unwrap_or_default();
            command.env("MAVEN_OPTS", format!("{own} {}", SHORT_LIVED_JVM[0]))
        }
        _ => &mut command,
    };
    // Nothing of the person's own set-up may leak into a test.
    for variable in [
        "STRONGROOM_CONFIG",
        "STRONGROOM_DIR",
        "STRONGROOM_PERSONALITY",
        "STRONGROOM_SOFTHSM2_NAMES",
        "CLOUDHSM_PIN",
        "CLOUDHSM_ROLE",
        "STRONGROOM_KMIP_PIN",
        "STRONGROOM_KMS_PIN",
    ] {
        command.env_remove(variable);
    }
    command.env("XDG_CONFIG_HOME", "/nonexistent").env("LC_ALL", "C");
    command.env("XDG_STATE_HOME", release().with_file_name("test-state"));
    // Package managers and Python keep their caches in `target`, not in the person's home or beside the sources.
    command.env_remove("PYTHONDONTWRITEBYTECODE");
    for variable in
        ["MAMBA_ROOT_PREFIX", "PIP_CACHE_DIR", "PYTHONPYCACHEPREFIX", "npm_config_cache"]
    {
        command.env(variable, package_manager_cache(&variable.to_lowercase()));
    }
    // Its set-up costs four password hashes, so only the tests that need the gateway remove this.
    command.env("STRONGROOM_NO_KMS", "1");
    Program { command, input: Vec::new(), scratch: None }
}

/// A program by its path.
///
/// # Panics
/// If the path is not UTF-8.
#[must_use]
pub fn program_at(path: &Path) -> Program {
    program(path.to_str().expect("a path"))
}

/// Runs other tests of this test program, with `wrapper` before their command line. Each has a process of its own.
///
/// # Panics
/// If one fails, is skipped or does not exist.
pub fn run_tests_under(wrapper: Program, tests: &[&str]) {
    let script = r#"for test in "$@"; do "$0" --exact --include-ignored --show-output "$test" || exit; done"#;
    let this = std::env::current_exe().expect("this program");
    let output = wrapper.args(["sh", "-c", script]).arg(this).args(tests).text();
    let passed = output.matches("test result: ok. 1 passed").count();
    assert!(passed == tests.len() && !output.contains("SKIPPED: "), "{output}");
}

/// A command to be run.
#[derive(Debug)]
pub struct Program {
    command: Command,
    input: Vec<u8>,
    scratch: Option<Scratch>,
}

impl Program {
    /// Adds arguments.
    #[must_use]
    pub fn args<S: AsRef<OsStr>>(mut self, arguments: impl IntoIterator<Item = S>) -> Self {
        self.command.args(arguments);
        self
    }

    /// Adds one argument.
    #[must_use]
    pub fn arg(mut self, argument: impl AsRef<OsStr>) -> Self {
        self.command.arg(argument);
        self
    }

    /// Sets a variable of the environment.
    #[must_use]
    pub fn env(mut self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.command.env(name, value);
        self
    }

    /// Takes a variable of the environment away.
    #[must_use]
    pub fn without(mut self, name: &str) -> Self {
        self.command.env_remove(name);
        self
    }

    /// Runs in this folder.
    #[must_use]
    pub fn dir(mut self, path: &Path) -> Self {
        self.command.current_dir(path);
        self
    }

    /// Runs in this directory, and removes it afterwards.
    pub(crate) fn in_scratch(mut self, scratch: Scratch) -> Self {
        self.command.current_dir(scratch.path());
        self.scratch = Some(scratch);
        self
    }

    /// A scenario's `$WORK_DIR`.
    ///
    /// # Panics
    /// If this is not a [`scenario`](crate::scenario()).
    #[must_use]
    pub fn work_dir(&self) -> PathBuf {
        self.scratch.as_ref().expect("a scenario").path().to_owned()
    }

    /// Gives this on standard input.
    #[must_use]
    pub fn input(mut self, bytes: impl Into<Vec<u8>>) -> Self {
        self.input = bytes.into();
        self
    }

    /// The command, for a test that runs it in its own way. A scenario loses its directory.
    #[must_use]
    pub fn into_command(self) -> Command {
        self.command
    }

    /// Runs to the end, whatever the exit status.
    ///
    /// # Panics
    /// If the program can't be started.
    pub fn output(mut self) -> Output {
        let shown = format!("{:?}", self.command);
        let mut child = self
            .command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap_or_else(|e| panic!("{shown}: {e}"));
        let mut stdin = child.stdin.take().expect("a pipe");
        let input = std::mem::take(&mut self.input);
        // The program may end without reading, which is no failure of the test.
        let writer = std::thread::spawn(move || {
            let _ = stdin.write_all(&input);
        });
        let output = child.wait_with_output().unwrap_or_else(|e| panic!("{shown}: {e}"));
        let _ = writer.join();
        output
    }

    /// Runs to the end and expects success; gives standard output.
    ///
    /// # Panics
    /// If the program fails, with its output.
    pub fn ok(self) -> Vec<u8> {
        let shown = format!("{:?}", self.command);
        let output = self.output();
        assert!(output.status.success(), "{shown}\n{}", describe(&output));
        output.stdout
    }

    /// As [`Program::ok`], as text.
    ///
    /// # Panics
    /// As [`Program::ok`].
    pub fn text(self) -> String {
        String::from_utf8_lossy(&self.ok()).into_owned()
    }

    /// Runs a [`scenario`](crate::scenario()), expects it to reach `finish`, and prints its output.
    ///
    /// # Panics
    /// If it fails or ends early.
    pub fn passes(self) {
        let script = Path::new(self.command.get_args().next().expect("a script"));
        let last_line = format!("{}: done", script.file_stem().unwrap_or_default().display());
        let output = self.text();
        assert!(output.contains(&last_line), "{output}");
        print!("{output}");
    }

    /// Runs to the end and expects failure; returns the program's output.
    ///
    /// # Panics
    /// If the program succeeds.
    pub fn fails(self) -> String {
        let shown = format!("{:?}", self.command);
        let output = self.output();
        assert!(!output.status.success(), "{shown} succeeded\n{}", describe(&output));
        describe(&output)
    }
}

fn describe(output: &Output) -> String {
    format!(
        "{}\nstdout: {}\nstderr: {}",
        output.status,
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    )
}
