//! Starts the Python scenarios of `tests/clients`, for tests and benchmarks. [`Program::passes`] runs one to its end.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use crate::{Program, Scratch, kept, program, program_at, python_with, release, unused_networks};

/// A file or directory in `tests/clients`.
#[must_use]
pub fn client(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("clients").join(path)
}

/// Gives `python` the script `tests/clients/NAME.py`, the harness, `$STRONGROOM`, and a new directory to run in, `$WORK_DIR`.
#[must_use]
pub fn scenario(python: Program, name: &str) -> Program {
    let scratch = Scratch::new(name.rsplit('/').next().unwrap_or(name));
    python
        .arg(client(&format!("{name}.py")))
        .env("PYTHONPATH", client(""))
        .env("STRONGROOM", release().join("strongroom"))
        .env("WORK_DIR", scratch.path())
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .in_scratch(scratch)
}

/// Python with PyKCS11, boto3 and PyKMIP.
#[must_use]
pub fn servers_python() -> PathBuf {
    python_with(&kept("servers"), &["PyKCS11==1.6.2", "boto3==1.45.14", "pykmip==0.11.0"])
}

/// A scenario of `tests/clients/servers`, with a loopback network of its own.
#[must_use]
pub fn servers_scenario(name: &str) -> Program {
    let script = scenario(program_at(&servers_python()), &format!("servers/{name}"));
    let ([network, ..], kill_library) = (unused_networks(), script.work_dir().join("kill_at.so"));
    let compiler = program("cc").args(["-shared", "-fPIC"]).arg(client("servers/kill_at.c"));
    compiler.arg("-o").arg(&kill_library).ok();
    script
        .env("NETWORK", network)
        .env("RELEASED", client("").with_file_name("released"))
        .env("KILL_LIBRARY", kill_library)
}

/// `PATH` with the directories of these programs first.
///
/// # Panics
/// If a path contains a colon.
#[must_use]
pub fn path_with(programs: &[PathBuf]) -> OsString {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = programs.iter().filter_map(|program| program.parent()).map(Path::to_owned);
    std::env::join_paths(folders.chain(std::env::split_paths(&path))).expect("folders")
}
