//! Commands that build the product and then run something with it.

use std::os::fd::AsFd as _;
use std::process::Command;
use std::time::Duration;

use crate::build;
use crate::debian;
use crate::dist;
use crate::released;
use crate::run::{Result, cargo, lock, release, root, run};
use crate::supervisor;

const BENCH_TIMEOUT: Duration = Duration::from_hours(24);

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
    // Two runs would share the cores, and overwrite each other's results.
    let _lock = lock("bench")?;
    if names == ["console"] {
        run(&mut cargo(&["build", "--release"]))?;
        return run_benchmark(
            Command::new("python3")
                .arg(root().join("bench/console.py"))
                .arg(release().join("strongroom")),
        );
    }
    let against = names.windows(2).filter(|pair| pair[0] == "--against").map(|pair| &pair[1]);
    for version in against.filter(|it| !root().join(it).is_dir()) {
        released::programs(version)?;
    }
    debian::require(debian::BENCHMARKS)?;
    build::all()?;
    if names == ["lambda"] {
        return run_benchmark(
            Command::new("python3")
                .arg(root().join("tests/clients/lambda/run.py"))
                .args([release().join("strongroom"), dist::lambda::pack(&dist::Platform::host())?])
                .arg("9"),
        );
    }
    run(&mut cargo(&["build", "--release", "--workspace", "--bin", "strongroom-bench"]))?;
    run_benchmark(Command::new(release().join("strongroom-bench")).args(names))
}

/// The supervisor ends the benchmark's servers, also after an interruption.
fn run_benchmark(command: &Command) -> Result {
    let outcome = std::io::stdout()
        .as_fd()
        .try_clone_to_owned()
        .and_then(|output| supervisor::run(command, BENCH_TIMEOUT, output.into()));
    match outcome.map_err(|e| format!("the benchmark: {e}"))?.status {
        Some(status) if status.success() => Ok(()),
        Some(status) => Err(format!("the benchmark failed ({status}); its last lines say why")),
        None => Err("the benchmark was ended at its time limit".to_owned()),
    }
}
