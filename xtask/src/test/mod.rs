//! `cargo xtask test`: prepares the tools, builds, verifies, runs the tests and reports.
//!
//! Without `--system` it changes nothing outside `target`, and needs no root.

mod process;
mod programs;
mod runner;
mod times;
mod wanted;

use std::panic::resume_unwind;

use self::runner::TestRunner;
use self::times::Times;
use self::wanted::Wanted;
use crate::run::{Result, root};
use crate::{build, debian, dependencies, dist, verify};

/// The options that add tests. A test that needs some has them in its `#[ignore]` reason.
#[derive(Clone, Copy, Default)]
struct Scope {
    /// `--full`: the long forms.
    full: bool,
    /// `--system`: the tests that need root or installed packages.
    system: bool,
}

impl Scope {
    /// Whether all options that a reason for skipping names were given.
    fn covers(self, reason: &str) -> bool {
        (self.full || !reason.contains("--full")) && (self.system || !reason.contains("--system"))
    }
}

/// `[--full] [--system] [NAME…]`.
pub(crate) fn test(arguments: &[String]) -> Result {
    let (mut scope, mut names) = (Scope::default(), Vec::new());
    for argument in arguments {
        match argument.as_str() {
            "--full" => scope.full = true,
            "--system" => scope.system = true,
            option if option.starts_with('-') => {
                return Err(format!("test takes --full and --system, and not {option}"));
            }
            name => names.push(name),
        }
    }
    let wanted = Wanted::new(&names)?;
    let mut times = Times::begin();
    let mut environment = Vec::new();
    if scope.system {
        debian::install_for_tests(scope.full)?;
        dependencies::install_checker()?;
    } else if wanted.product {
        environment = debian::unpack_for_tests()?;
    }
    times.end_of("getting the tools");
    if wanted.product {
        build::all()?;
        times.end_of("building the product");
    }
    // Compressing uses one core, so it runs beside the checks.
    let skipped_checks = std::thread::scope(|threads| {
        let packing = wanted.packages.then(|| threads.spawn(pack));
        let skipped = if names.is_empty() { verify::check() } else { Ok(None) };
        packing
            .map_or(Ok(()), |thread| thread.join().unwrap_or_else(|panic| resume_unwind(panic)))?;
        skipped
    })?;
    times.end_of("format, lints, documentation, dependencies, packing");
    if scope.full && scope.system && wanted.product {
        build::windows()?;
        times.end_of("building for Windows");
    }
    let programs = programs::build(&wanted)?;
    times.end_of("building the tests");
    let runner = TestRunner::new(scope, environment, root().join("target/test-logs"));
    let summary = runner.run(&programs, |package, test| wanted.has(package, test))?;
    times.end_of("running them");

    summary.print_slowest();
    times.tell();
    verify::print_skipped(skipped_checks);
    summary.print_exceptions();
    // By itself on the last line, for people and machines alike.
    println!("{summary}");
    // The failures are listed above.
    if summary.is_success() { Ok(()) } else { Err(String::new()) }
}

/// Makes the packages that tests install and unpack.
fn pack() -> Result {
    dist::pack(true)?;
    dist::lambda::pack().map(drop)
}
