//! `cargo xtask test`: prepares the tools, builds, verifies, runs the tests and reports.
//!
//! Without `--system` it changes nothing outside `target`, and needs no root. With it, an ordinary user still runs the
//! tests that need no root.

mod ordinary_user;
mod process;
mod programs;
mod runner;
mod times;
mod wanted;

use std::panic::resume_unwind;

use self::ordinary_user::OrdinaryUser;
use self::runner::TestRunner;
use self::times::Times;
use self::wanted::Wanted;
use crate::run::{Result, background_cargo, cargo, root};
use crate::{build, debian, dependencies, dist, tidy, verify};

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
    if scope.system {
        debian::require_root()?;
    }
    // Downloading and installing leave the cores idle.
    let (built, environment) = in_parallel(
        || if wanted.product { build::programs() } else { Ok(()) },
        || get_tools(scope, &wanted),
    );
    let environment = built.and(environment)?;
    if wanted.product {
        build::java_provider()?;
    }
    times.end_of("getting the tools, building the product");
    let verifies = names.is_empty();
    let (packed, checked) = in_parallel(
        || if wanted.packages { pack() } else { Ok(()) },
        || if verifies { verify::check_sources() } else { Ok(None) },
    );
    let skipped_checks = packed.and(checked)?;
    // Long forms run cargo themselves, so `target` must not change beside them.
    if verifies && scope.full {
        verify::check_with_compiler(cargo)?;
    }
    times.end_of("checking the sources, packing");
    if scope.full && scope.system && wanted.product {
        build::windows()?;
        times.end_of("building for Windows");
    }
    if scope.full && scope.system && wanted.all_platforms {
        dist::all_platforms(false)?;
        times.end_of("building for all platforms");
    }
    let programs = programs::build(&wanted)?;
    times.end_of("building the tests");
    // The long forms need Go, micromamba and cargo's own directories, so they stay with root.
    let user = (scope.system && !scope.full)
        .then(|| OrdinaryUser::prepare(&root(), &tidy::tracked()?))
        .transpose()?;
    let runner =
        TestRunner::new(scope, environment, root().join("target/test-logs")).with_user(user);
    // Clippy and rustdoc get the time in which tests wait.
    let lints_now = verifies && !scope.full;
    let (linted, summary) = in_parallel(
        || if lints_now { verify::check_with_compiler(background_cargo) } else { Ok(()) },
        || runner.run(&programs, |package, test| wanted.has(package, test)),
    );
    let mut summary = summary?;
    if let Err(failure) = linted {
        summary.add_failure("clippy or rustdoc (`cargo xtask verify` repeats them)", failure);
    }
    times.end_of(if lints_now { "running them, clippy, rustdoc" } else { "running them" });

    summary.print_slowest();
    times.print();
    verify::print_skipped(skipped_checks);
    summary.print_exceptions();
    // By itself on the last line, for people and machines alike.
    println!("{summary}");
    // The failures are listed above.
    if summary.is_success() { Ok(()) } else { Err(String::new()) }
}

/// Installs or unpacks the tests' tools, and returns the variables that make them found.
fn get_tools(scope: Scope, wanted: &Wanted) -> Result<debian::Environment> {
    if scope.system {
        debian::install_for_tests(scope.full)?;
        dependencies::install_checker()?;
        // Root shares its virtual environments with the ordinary user, who may be unable to reach root's Python.
        return Ok(vec![("STRONGROOM_PYTHON", "/usr/bin/python3".into())]);
    }
    if wanted.product { debian::unpack_for_tests() } else { Ok(Vec::new()) }
}

/// Runs two functions at once, and returns both results.
fn in_parallel<A: Send, B>(first: impl FnOnce() -> A + Send, second: impl FnOnce() -> B) -> (A, B) {
    std::thread::scope(|threads| {
        let first = threads.spawn(first);
        let second = second();
        (first.join().unwrap_or_else(|panic| resume_unwind(panic)), second)
    })
}

/// Makes the packages that tests install and unpack.
fn pack() -> Result {
    dist::pack(true)?;
    dist::lambda::pack(&dist::Platform::host()).map(drop)
}
