//! `cargo xtask test`, the gate: prepares the tools, builds, runs the tests and reports.
//!
//! Without `--system` it changes nothing outside `target`, and needs no root. With it, an ordinary user still runs the
//! tests that need no root.

pub(crate) mod declared;
mod ordinary_user;
mod process;
mod programs;
mod runner;
mod summary;
mod times;
mod wanted;

use std::panic::resume_unwind;
use std::path::PathBuf;

use self::ordinary_user::OrdinaryUser;
pub(crate) use self::programs::Program;
pub(crate) use self::runner::{FULL_TIMEOUT, SYSTEM, TestRunner, list};
pub(crate) use self::summary::Summary;
pub(crate) use self::times::Times;
pub(crate) use self::wanted::Wanted;
use crate::debian::Environment;
use crate::run::{Result, background_cargo, root, set_verbose};
use crate::{build, debian, dependencies, dist, released, tidy, toolchains, verify};

/// The options that add tests. A test that needs some has them in its `#[ignore]` reason.
#[derive(Clone, Copy, Default)]
pub(crate) struct Scope {
    /// `--extended`, which the other options and a test's name imply: the short tests for which the gate has no time.
    pub(crate) extended: bool,
    /// `--full`: the long forms.
    pub(crate) full: bool,
    /// `--system`: the tests that need root or installed packages.
    pub(crate) system: bool,
}

impl Scope {
    /// Whether all options that a reason for skipping names were given.
    fn covers(self, reason: &str) -> bool {
        let options =
            [(self.extended, "--extended"), (self.full, "--full"), (self.system, "--system")];
        options.into_iter().all(|(is_given, option)| is_given || !reason.contains(option))
    }
}

/// `[--extended] [--full] [--system] [--verify] [--verbose] [NAME…]`.
pub(crate) fn test(arguments: &[String]) -> Result {
    let (mut scope, mut names) = (Scope::default(), Vec::new());
    let (mut verifies, mut is_verbose) = (false, false);
    for argument in arguments {
        match argument.as_str() {
            "--extended" => scope.extended = true,
            "--full" => scope.full = true,
            "--system" => scope.system = true,
            "--verify" => verifies = true,
            "--verbose" => is_verbose = true,
            option if option.starts_with('-') => {
                return Err(format!(
                    "test takes --extended, --full, --system, --verify and --verbose, and not {option}"
                ));
            }
            name => names.push(name),
        }
    }
    scope.extended |= scope.full || scope.system || !names.is_empty();
    set_verbose(is_verbose);
    let wanted = Wanted::new(&names)?;
    let mut times = Times::begin();
    let (checker, prepared) = in_parallel(
        || if verifies && scope.system { dependencies::install_checker() } else { Ok(()) },
        || prepare(scope, &wanted, &mut times),
    );
    let (environment, programs) = prepared?;
    checker?;
    let mut skipped_checks = None;
    if verifies {
        skipped_checks = verify::check_sources()?;
        // Long forms run cargo themselves, so `target` must not change beside them.
        if scope.full {
            verify::check_with_compiler()?;
        }
        times.end_of("checking the sources");
    }
    if scope.full && scope.system && wanted.all_platforms {
        dist::all_platforms(false)?;
        times.end_of("building for all platforms");
    }
    // The long forms need Go, micromamba and cargo's own directories, so they stay with root.
    let user = (scope.system && !scope.full)
        .then(|| OrdinaryUser::prepare(&root(), &tidy::tracked()?))
        .transpose()?;
    let runner = TestRunner::new(scope, environment, logs()).with_user(user);
    // Clippy gets the time in which tests wait. CI has no time for rustdoc.
    let lints_now = verifies && !scope.full;
    let (linted, summary) = in_parallel(
        || if lints_now { verify::clippy(background_cargo) } else { Ok(()) },
        || runner.run(&programs, |package, test| wanted.has(package, test)),
    );
    let mut summary = summary?;
    if let Err(failure) = linted {
        summary.add_failure("clippy (`cargo xtask verify` repeats it)", failure);
    }
    times.end_of(if lints_now { "running them, and clippy" } else { "running them" });
    times.print_total();

    summary.print_costs();
    verify::print_skipped(skipped_checks);
    summary.print_exceptions();
    // By itself on the last line, for people and machines alike.
    println!("{summary}");
    // The failures are listed above.
    if summary.is_success() { Ok(()) } else { Err(String::new()) }
}

/// The folder of the tests' logs.
pub(crate) fn logs() -> PathBuf {
    root().join("target/test-logs")
}

/// Gets the tools, and builds the wanted tests with as much of the product as they need. Returns the variables that make
/// the tools found, and the test programs.
pub(crate) fn prepare(
    scope: Scope,
    wanted: &Wanted,
    times: &mut Times,
) -> Result<(Environment, Vec<Program>)> {
    if wanted.product {
        toolchains::require(scope.system || scope.full)?;
    }
    let build_product = || if wanted.product { build::programs() } else { Ok(()) };
    // Installing and unpacking leave the cores idle, so they run beside a build. Only installed tools take part in one.
    if scope.system {
        debian::require_root()?;
        if !scope.full {
            ordinary_user::require_toolchains()?;
        }
        let (installed, built) =
            in_parallel(|| debian::install_for_tests(scope.full), build_product);
        built.and(installed)?;
        let programs = pack_and_build_tests(scope, wanted, times)?;
        if scope.full && wanted.windows {
            build::windows()?;
            times.end_of("building for Windows");
        }
        return Ok((Vec::new(), programs));
    }
    let (environment, programs) = in_parallel(
        || if wanted.product { debian::unpack_for_tests() } else { Ok(Vec::new()) },
        || build_product().and_then(|()| pack_and_build_tests(scope, wanted, times)),
    );
    Ok((environment?, programs?))
}

fn pack_and_build_tests(scope: Scope, wanted: &Wanted, times: &mut Times) -> Result<Vec<Program>> {
    if wanted.product {
        released::keep_provided()?;
        build::java_provider()?;
    }
    if wanted.packages {
        // No test of the gate uses the site, the image or the layer.
        let host = dist::Platform::for_tests(scope.extended);
        dist::pack(&host, scope.extended)?;
        if scope.extended {
            dist::lambda::pack(&host)?;
        }
    }
    times.end_of("building and packing the product");
    // Only the larger scopes pay for debug assertions in the libraries.
    let programs = programs::build(wanted, scope.system || scope.full)?;
    times.end_of("building the tests");
    Ok(programs)
}

/// Runs two functions at once, and returns both results.
fn in_parallel<A: Send, B>(first: impl FnOnce() -> A + Send, second: impl FnOnce() -> B) -> (A, B) {
    std::thread::scope(|threads| {
        let first = threads.spawn(first);
        let second = second();
        (first.join().unwrap_or_else(|panic| resume_unwind(panic)), second)
    })
}
