//! Runs the scripts in `tests/clients/servers`, for tests and benchmarks.

use std::path::{Path, PathBuf};

use crate::{Program, Scratch, kept, program, python_with, release, unused_networks};

/// Python with PyKCS11, boto3 and PyKMIP.
#[must_use]
pub fn servers_python() -> PathBuf {
    python_with(&kept("servers-2"), &["PyKCS11==1.5.20", "boto3==1.43.11", "pykmip==0.11.0"])
}

/// The script of this name, with a directory and a loopback network of its own.
#[must_use]
pub fn servers_script(name: &str, scratch: &Scratch) -> Program {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    let [network, ..] = unused_networks();
    program(&servers_python().to_string_lossy())
        .arg(tests.join(format!("clients/servers/{name}.py")))
        .env("STRONGROOM", release().join("strongroom"))
        .env("WORK_DIR", scratch.path())
        .env("NETWORK", network)
        .env("RELEASED", tests.join("released"))
        .env("AWS_EC2_METADATA_DISABLED", "true")
}
