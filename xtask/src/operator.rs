//! The random operator, `tests/clients/operator`: its Python, the programs under test, and those of the last release.

use std::process::Command;

use crate::release_check::{LAST_RELEASE, released_programs};
use crate::run::{Result, at, root, run, tools};
use crate::{build, scripts};

const PACKAGES: [&str; 3] = ["PyKCS11==1.5.20", "boto3==1.43.11", "pykmip==0.11.0"];

/// Passes its arguments on to `run.py`. With `--programs` it builds nothing.
pub(crate) fn operator(arguments: &[String]) -> Result {
    if !arguments.iter().any(|argument| argument.starts_with("--programs")) {
        build::programs()?;
    }
    let mut script = Command::new(scripts::from_pypi("operator", "python", &PACKAGES)?);
    script.arg(root().join("tests/clients/operator/run.py"));
    if let Some(archive) = released_programs() {
        let folder = tools().join(format!("strongroom-{LAST_RELEASE}"));
        std::fs::create_dir_all(&folder).map_err(at(&folder))?;
        run(Command::new("tar").arg("-C").arg(&folder).arg("-xJf").arg(archive))?;
        script.arg("--released").arg(folder.join("bin"));
    } else {
        eprintln!(
            "No server runs {LAST_RELEASE}, unless --released names a folder with its programs."
        );
    }
    run(script.args(arguments))
}
