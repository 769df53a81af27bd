//! Suites and programs that others wrote, as the package registries give them: fetched and built once,
//! kept under `target/suites`.

use std::path::{Path, PathBuf};

use crate::{Program, alone_in, client, kept, program, program_at};

/// The names in a list of `tests/suites`; a line that begins with `#` is a reason.
///
/// # Panics
/// If there is no such list.
#[must_use]
pub fn skipped(list: &str) -> Vec<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("suites").join(list);
    let text = std::fs::read_to_string(&path).expect("a list of what is left out");
    let names = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    names.map(str::to_owned).collect()
}

/// A Python of its own with these packages of PyPI's, in `folder`; its `bin/python`.
///
/// # Panics
/// If the download from PyPI fails.
#[must_use]
pub fn python_with(folder: &Path, packages: &[&str]) -> PathBuf {
    let _alone = alone_in(folder);
    let python = folder.join("venv/bin/python");
    let ready = folder.join("venv/ready");
    // The link leads nowhere if another user has made it with a Python of their own.
    if !ready.exists() || !python.exists() {
        base_python()
            .args(["-m", "venv", "--without-pip", "--clear"])
            .arg(folder.join("venv"))
            .ok();
    }
    // A test may need more packages than the first user of the folder did.
    let mut there = std::fs::read_to_string(&ready).unwrap_or_default();
    let missing: Vec<&&str> =
        packages.iter().filter(|package| !there.lines().any(|line| line == **package)).collect();
    if !missing.is_empty() {
        // Python compiles the few modules that the tests import.
        pip(&python).args(["install", "--no-compile"]).args(&missing).ok();
        for package in missing {
            there = there + package + "\n";
        }
        std::fs::write(&ready, there).expect("a mark");
    }
    python
}

/// The Python on the `PATH`. pyenv reads its version from the repository's `.python-version`.
fn base_python() -> Program {
    let ask = ["-c", "import os, sys; print(os.path.realpath(sys.executable))"];
    let repository = Path::new(env!("CARGO_MANIFEST_DIR"));
    program(program("python3").args(ask).dir(repository).text().trim_end())
}

/// The copy of pip that the environments of [`python_with`] share: it takes longer to install than most packages. Give it `--python`.
///
/// # Panics
/// If Python has no `venv`.
#[must_use]
pub fn shared_pip() -> PathBuf {
    let folder = kept("pip");
    let _alone = alone_in(&folder);
    let ready = folder.join("ready");
    if !ready.exists() || !folder.join("bin/python").exists() {
        base_python().args(["-m", "venv", "--clear"]).arg(&folder).ok();
        std::fs::write(ready, "").expect("a mark");
    }
    folder.join("bin/pip")
}

fn pip(python: &Path) -> Program {
    program_at(&shared_pip()).args(["-q", "--disable-pip-version-check", "--python"]).arg(python)
}

/// moto's server, which stands in for S3 and Lambda.
#[must_use]
pub fn moto_server() -> PathBuf {
    let packages = ["moto[s3,awslambda]==5.2.7", "flask==3.1.3", "flask-cors==6.1.0"];
    python_with(&kept("moto-5.2.7"), &packages).with_file_name("moto_server")
}

/// Installs programs from conda-forge, and returns their prefix.
///
/// # Panics
/// Without `micromamba`, or if the download from conda-forge fails.
#[must_use]
pub fn conda(name: &str, packages: &[&str]) -> PathBuf {
    let folder = kept(name);
    let (_alone, prefix) = (alone_in(&folder), folder.join("prefix"));
    let ready = prefix.join("ready");
    if !ready.exists() {
        let found = program("micromamba").arg("--version").into_command().output();
        assert!(found.is_ok(), "install micromamba: this test needs {packages:?} from conda-forge");
        program("micromamba")
            .args(["create", "-qy", "-c", "conda-forge", "-p"])
            .arg(&prefix)
            .args(packages)
            .ok();
        std::fs::write(ready, "").expect("a mark");
    }
    prefix
}

/// These packages of npm's, in `folder`, without running their scripts; its `node_modules`.
///
/// # Panics
/// If the download from npm fails.
#[must_use]
pub fn node_with(folder: &Path, packages: &[&str]) -> PathBuf {
    let _alone = alone_in(folder);
    let ready = folder.join("ready");
    if !ready.exists() {
        program("npm")
            .args([
                "install",
                "--silent",
                "--no-audit",
                "--no-fund",
                "--ignore-scripts",
                "--prefix",
            ])
            .arg(folder)
            .args(packages)
            .ok();
        std::fs::write(&ready, "").expect("a mark");
    }
    folder.join("node_modules")
}

/// A package of PyPI's with its own tests.
#[derive(Debug)]
pub struct PythonSuite {
    folder: PathBuf,
    python: PathBuf,
    name: &'static str,
    /// The tests' folder in its sources.
    tests: &'static str,
    /// Extra options for pytest.
    options: &'static [&'static str],
}

impl PythonSuite {
    /// python-pkcs11.
    ///
    /// # Panics
    /// If the download from PyPI fails.
    #[must_use]
    pub fn python_pkcs11() -> Self {
        Self::installed("python-pkcs11", "0.10.1", "tests", &["parameterized==0.9.0"])
    }

    /// PyKCS11, whose tests leave out most if the module's version is below that of today's SoftHSM2.
    ///
    /// # Panics
    /// If the download from PyPI fails.
    #[must_use]
    pub fn pykcs11() -> Self {
        let suite = Self::installed("pykcs11", "1.6.2", "test", &["asn1crypto==1.5.1"]);
        Self { options: &["-p", "softhsm_version"], ..suite }
    }

    fn installed(
        name: &'static str,
        version: &str,
        tests: &'static str,
        needed: &[&'static str],
    ) -> Self {
        let folder = kept(&format!("{name}-{version}"));
        let package = format!("{name}=={version}");
        let tools = ["pytest==9.2.0", "cryptography==51.0.1"];
        let python =
            python_with(&folder, &[&[package.as_str()], tools.as_slice(), needed].concat());
        let alone = alone_in(&folder);
        if !folder.join(tests).exists() {
            pip(&python)
                .args(["download", "--no-deps", "--no-binary", name])
                .args([&package, "-d"])
                .arg(&folder)
                .ok();
            let sources = format!("{}-{version}", name.replace('-', "_"));
            program("tar")
                .args(["-x", "-f"])
                .arg(folder.join(format!("{sources}.tar.gz")))
                .args(["--strip-components", "1", "-C"])
                .arg(&folder)
                .arg(format!("{sources}/{tests}"))
                .ok();
        }
        drop(alone);
        Self { folder, python, name, tests, options: &[] }
    }

    /// Runs all tests except those in the list `skip`, and returns how many passed. `start` makes a program with the
    /// variables of the module and its token.
    ///
    /// # Panics
    /// If one fails, or is skipped without being on the list.
    pub fn run(&self, start: impl FnOnce(&str) -> Program, skip: &str) -> usize {
        let mut suite = start(self.python.to_str().expect("a path"))
            .env("OPENSSL_PATH", "/usr/bin")
            .env("PYTHONPATH", client(""))
            .dir(&self.folder)
            .args(["-m", "pytest", "-q", "-rs", "-p", "no:cacheprovider"])
            .args(self.options)
            .arg(self.tests);
        for name in skipped(skip) {
            suite = suite.args(["--deselect", &name]);
        }
        let output = suite.text();
        // A C extension's buffered output may follow pytest's last line.
        let counts = output.lines().rfind(|line| line.contains(" passed")).unwrap_or_default();
        assert!(!counts.contains(" skipped"), "{output}");
        let passed = counts.split(" passed").next().and_then(|count| count.parse().ok());
        let passed = passed.unwrap_or_else(|| panic!("{output}"));
        println!("{}: {passed} passed", self.name);
        passed
    }
}

/// A Go module with its own tests.
#[derive(Debug)]
pub struct GoSuite {
    /// Where the tests run.
    pub sources: PathBuf,
    name: &'static str,
    program: PathBuf,
}

impl GoSuite {
    /// Built from the Go module proxy.
    ///
    /// # Panics
    /// If the download or the build fails.
    #[must_use]
    pub fn built(name: &'static str, module: &str, version: &str) -> Self {
        let folder = kept(&format!("{name}-{version}"));
        let sources = folder.join("sources");
        let suite = folder.join(format!("{name}.test"));
        let _alone = alone_in(&folder);
        if !suite.exists() {
            let go = || {
                program("go")
                    .env("GOPATH", folder.join("go"))
                    .env("GOCACHE", folder.join("cache"))
                    .env("GOFLAGS", "-mod=mod")
                    .env("GO111MODULE", "on")
            };
            let module = format!("{module}@v{version}");
            let told = go().dir(&folder).args(["mod", "download", "-json", &module]).text();
            let told: serde_json::Value = serde_json::from_str(&told).expect("JSON of go");
            let downloaded = told["Dir"].as_str().expect("a folder").to_owned();
            program("cp").arg("-r").arg(downloaded).arg(&sources).ok();
            program("chmod").args(["-R", "u+w"]).arg(&sources).ok();
            go().dir(&sources).args(["test", "-c", "-o"]).arg(&suite).arg(".").ok();
        }
        Self { sources, name, program: suite }
    }

    /// Runs all tests and examples except those in the list `skip`, and returns their number.
    ///
    /// # Panics
    /// If one does not pass.
    pub fn run(&self, start: impl Fn(&str) -> Program, skip: &str) -> usize {
        let suite = self.program.to_str().expect("a path");
        let begin = || start(suite).dir(&self.sources);
        let listed = begin().args(["-test.list", "^(Test|Example)"]).text();
        let skipped = skipped(skip);
        let wanted: Vec<&str> =
            listed.lines().filter(|name| !skipped.iter().any(|skip| skip == name)).collect();
        let pattern = format!("^({})$", wanted.join("|"));
        let output = begin().args(["-test.run", &pattern, "-test.v", "-test.timeout", "5m"]).text();
        let passed = output.lines().filter(|line| line.starts_with("--- PASS")).count();
        assert_eq!(passed, wanted.len(), "{output}");
        println!("{}: {passed} passed", self.name);
        passed
    }
}
