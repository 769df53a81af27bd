//! `verify` writes nothing outside `target`; `fix` is its writing twin.

use std::path::Path;
use std::process::Command;

use crate::run::{Result, cargo, root, run, stdout_of};
use crate::rust::Rust;
use crate::{dependencies, scripts, tidy};

const CLIPPY: &[&str] = &["clippy", "--release", "--workspace", "--all-targets"];

/// The packages that the oldest Rust never compiles.
const TOOLING: [&str; 4] = ["strongroom-bench", "strongroom-sim", "strongroom-tests", "xtask"];

/// Format, lints, dependencies, docs, tidiness; or with `--oldest-rust`, that check alone.
pub(crate) fn verify(arguments: &[String]) -> Result {
    match arguments {
        [] => {}
        [option] if option == "--oldest-rust" => return check_with_oldest_rust(),
        _ => return Err(format!("verify takes --oldest-rust, and not {}", arguments.join(" "))),
    }
    let skipped = check_sources()?;
    check_with_compiler()?;
    print_skipped(skipped);
    Ok(())
}

/// Runs the checks that take seconds, and returns a description of those that were skipped.
pub(crate) fn check_sources() -> Result<Option<&'static str>> {
    tidy::check()?;
    scripts::check()?;
    run(&mut cargo(&["fmt", "--all", "--check"]))?;
    dependencies::check()
}

/// Runs clippy, which takes minutes. `cargo` makes its command.
pub(crate) fn clippy(cargo: fn(&[&str]) -> Command) -> Result {
    run(cargo(CLIPPY).args(["--", "-D", "warnings"]))
}

/// Runs clippy and rustdoc.
pub(crate) fn check_with_compiler() -> Result {
    clippy(cargo)?;
    // With the variables that `cargo clippy` has just set, cargo reuses its results instead of checking our crates again.
    let sysroot =
        stdout_of(Command::new("rustc").args(["--print", "sysroot"]).current_dir(root()))?;
    let clippy = Path::new(&sysroot).join("bin/clippy-driver");
    run(cargo(&["doc", "--release", "--workspace", "--no-deps"])
        .envs(clippy.exists().then_some(("RUSTC_WORKSPACE_WRAPPER", clippy)))
        .env("CLIPPY_ARGS", "-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__")
        .env("RUSTDOCFLAGS", "-D warnings -A rustdoc::private_intra_doc_links"))
}

/// Has the Rust of `dist --all` check the product and the fuzz targets.
fn check_with_oldest_rust() -> Result {
    run(Rust::oldest()?
        .cargo(&["check", "--locked", "--workspace", "--target-dir", "target/oldest-rust"])
        .args(TOOLING.iter().flat_map(|package| ["--exclude", package])))
}

/// Prints the result of [`check_sources`].
pub(crate) fn print_skipped(checks: Option<&str>) {
    if let Some(checks) = checks {
        eprintln!("\nSkipped {checks}");
    }
}

/// Fixes the findings that a machine can.
pub(crate) fn fix() -> Result {
    run(scripts::ruff()?.arg("--fix-only"))?;
    run(&mut cargo(&["fmt", "--all"]))?;
    run(cargo(CLIPPY).args(["--fix", "--allow-dirty", "--allow-staged"]))
}
