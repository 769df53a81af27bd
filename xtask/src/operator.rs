//! The random operator, `tests/clients/operator`: its Python, the programs under test, and those of the last release.

use std::process::Command;

use crate::run::{Result, root, run};
use crate::{build, released, scripts};

const PACKAGES: [&str; 3] = ["PyKCS11==1.6.2", "boto3==1.45.14", "pykmip==0.11.0"];

/// Passes its arguments on to `run.py`. With `--programs` it builds nothing.
pub(crate) fn operator(arguments: &[String]) -> Result {
    if !arguments.iter().any(|argument| argument.starts_with("--programs")) {
        build::programs()?;
    }
    let mut script = Command::new(scripts::from_pypi("operator", "python", &PACKAGES)?);
    script.arg(root().join("tests/clients/operator/run.py"));
    script.env("PYTHONPATH", root().join("tests/clients"));
    if !arguments.iter().any(|argument| argument.starts_with("--released")) {
        script.arg("--released").arg(released::programs(&released::last_version()?)?);
    }
    run(script.args(arguments))
}
