//! Commands that build the product and then run something with it.

use std::process::Command;

use crate::build;
use crate::debian;
use crate::dist;
use crate::released;
use crate::run::{Result, cargo, release, root, run};

/// Builds, then `strongroom up` with the same flags.
pub(crate) fn up(flags: &[String]) -> Result {
    build::programs()?;
    let program = release().join("strongroom");
    let status = Command::new(&program)
        .arg("up")
        .args(flags)
        .status()
        .map_err(|e| format!("{}: {e}", program.display()))?;
    if status.success() {
        Ok(())
    } else {
        Err("strongroom up failed; its last lines say why".into())
    }
}

/// The benchmarks, in one process that starts what it compares.
pub(crate) fn bench(names: &[String]) -> Result {
    if names == ["console"] {
        run(&mut cargo(&["build", "--release"]))?;
        return run(Command::new("python3")
            .arg(root().join("bench/console.py"))
            .arg(release().join("strongroom")));
    }
    let against = names.windows(2).filter(|pair| pair[0] == "--against").map(|pair| &pair[1]);
    for version in against.filter(|it| !root().join(it).is_dir()) {
        released::programs(version)?;
    }
    debian::require(debian::BENCHMARKS)?;
    build::all()?;
    if names == ["lambda"] {
        return run(Command::new("python3")
            .arg(root().join("tests/clients/lambda/run.py"))
            .args([release().join("strongroom"), dist::lambda::pack(&dist::Platform::host())?])
            .arg("9"));
    }
    run(&mut cargo(&["build", "--release", "--workspace", "--bin", "strongroom-bench"]))?;
    run(Command::new(release().join("strongroom-bench")).args(names).current_dir(root()))
}
