//! The compilers and interpreters that builds and tests need besides Rust. Debian 12's are too old, so none is installed here.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::run::{Result, at, root, stdout_of};

/// A major and a minor version.
type Version = (u32, u32);

struct Toolchain {
    name: &'static str,
    minimum: Version,
    /// A program, and the option that makes it print the version.
    version_command: [&'static str; 2],
    /// Its other programs that tests run.
    tools: &'static [&'static str],
}

/// The JDK that builds the provider.
pub(crate) const JDK_VERSION: u32 = 25;

/// The variable that gives aws-lc-fips-sys its C compiler.
pub(crate) const FIPS_COMPILER: &str = "AWS_LC_FIPS_SYS_CC";

const TOOLCHAINS: [Toolchain; 5] = [
    Toolchain {
        name: "GCC",
        minimum: (16, 0),
        version_command: ["cc", "-dumpfullversion"],
        tools: &["c++", "gcc", "g++"],
    },
    Toolchain {
        name: "a JDK",
        minimum: (JDK_VERSION, 0),
        version_command: ["javac", "--version"],
        tools: &["jar", "jarsigner", "java", "javap", "keytool"],
    },
    Toolchain {
        name: "Maven",
        minimum: (3, 10),
        version_command: ["mvn", "--version"],
        tools: &[],
    },
    Toolchain {
        name: "Node.js",
        minimum: (26, 0),
        version_command: ["node", "--version"],
        tools: &["npm", "npx"],
    },
    // As in `.python-version`: PyKCS11 has no build for 3.15 on Linux.
    Toolchain {
        name: "Python",
        minimum: (3, 14),
        version_command: ["python3", "--version"],
        tools: &[],
    },
];

/// Only `--system` and `--full` use it.
const GO: Toolchain =
    Toolchain { name: "Go", minimum: (1, 27), version_command: ["go", "version"], tools: &[] };

impl Toolchain {
    /// What is wrong with the one on the `PATH`, if anything.
    fn problem(&self) -> Option<String> {
        let [program, option] = self.version_command;
        let found = match version_of(program, option) {
            Some(version) if version >= self.minimum => return None,
            Some((major, minor)) => format!("{program} is {major}.{minor}"),
            None => format!("`{program} {option}` gives no version"),
        };
        let (major, minor) = self.minimum;
        Some(format!("  {} {major}.{minor} or later: {found}", self.name))
    }
}

/// Fails unless all are on the `PATH` and new enough.
pub(crate) fn require(with_go: bool) -> Result {
    let wanted = TOOLCHAINS.iter().chain(with_go.then_some(&GO));
    let problems: Vec<_> = wanted.filter_map(Toolchain::problem).collect();
    if problems.is_empty() {
        return Ok(());
    }
    Err(format!("the tests need these on the PATH; conda-forge has them:\n{}", problems.join("\n")))
}

/// The name and the real file of each of their programs.
pub(crate) fn programs() -> Result<Vec<(&'static str, PathBuf)>> {
    let names = TOOLCHAINS.iter().flat_map(|it| it.version_command[..1].iter().chain(it.tools));
    names.map(|&name| Ok((name, locate(name)?))).collect()
}

fn locate(name: &str) -> Result<PathBuf> {
    let mut command = Command::new(if name == "python3" { name } else { "sh" });
    // The file on the PATH may be pyenv's script, which reads `.python-version`.
    let script = match name {
        "python3" => "import sys; print(sys.executable)".to_owned(),
        _ => format!("command -v {name}"),
    };
    let path = stdout_of(command.args(["-c", &script]).current_dir(root()))?;
    Path::new(&path).canonicalize().map_err(at(Path::new(&path)))
}

/// The C compiler for the FIPS module. Its validated source can't be changed, and does not build with GCC 14 or later.
pub(crate) fn fips_compiler() -> Result<OsString> {
    let is_old = |name: &&str| version_of(name, "-dumpfullversion").is_some_and(|it| it < (14, 0));
    let found =
        || ["cc", "gcc-13", "gcc-12", "gcc-11"].into_iter().find(is_old).map(OsString::from);
    std::env::var_os(FIPS_COMPILER).or_else(found).ok_or_else(|| {
        format!(
            "the FIPS module needs a GCC below 14: install gcc-12, or name one in {FIPS_COMPILER}"
        )
    })
}

fn version_of(program: &str, option: &str) -> Option<Version> {
    first_version(&stdout_of(Command::new(program).arg(option).current_dir(root())).ok()?)
}

/// The first number in a program's answer, with the one after its dot.
fn first_version(text: &str) -> Option<Version> {
    let text = text.trim_start_matches(|c: char| !c.is_ascii_digit());
    let mut numbers = text.split(|c: char| !c.is_ascii_digit() && c != '.').next()?.split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next().map_or(Some(0), |it| it.parse().ok())?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_read_from_each_programs_output() {
        for (text, expected) in [
            ("16.2.0", Some((16, 2))),
            ("javac 25", Some((25, 0))),
            ("Apache Maven 3.10.3 (4234abdc)\nJava version: 25.0.3", Some((3, 10))),
            ("go version go1.27.5 linux/amd64", Some((1, 27))),
            ("v26.15.1", Some((26, 15))),
            ("Python 3.15.0rc1", Some((3, 15))),
            ("not found", None),
        ] {
            assert_eq!(first_version(text), expected, "{text}");
        }
    }

    #[test]
    fn old_or_missing_toolchain_is_named() {
        let rust = |minimum, program| Toolchain {
            name: "Rust",
            minimum,
            version_command: [program, "--version"],
            tools: &[],
        };
        assert_eq!(rust((1, 9), "rustc").problem(), None);
        let too_old = rust((9, 1), "rustc").problem().unwrap();
        assert!(too_old.starts_with("  Rust 9.1 or later: rustc is 1."), "{too_old}");
        assert!(rust((1, 9), "no-such-rustc").problem().unwrap().ends_with("gives no version"));
    }
}
