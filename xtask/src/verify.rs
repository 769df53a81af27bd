//! `verify` writes nothing outside `target`; `fix` is its writing twin.

use crate::run::{Result, cargo, run};
use crate::{dependencies, scripts, tidy};

const CLIPPY: &[&str] = &["clippy", "--release", "--workspace", "--all-targets"];

/// Format, lints, dependencies, docs, tidiness.
pub(crate) fn verify() -> Result {
    print_skipped(check()?);
    Ok(())
}

/// Runs the checks of [`verify`], and returns a description of those that were skipped.
pub(crate) fn check() -> Result<Option<&'static str>> {
    tidy::check()?;
    scripts::check()?;
    run(&mut cargo(&["fmt", "--all", "--check"]))?;
    let skipped = dependencies::check()?;
    run(cargo(CLIPPY).args(["--", "-D", "warnings"]))?;
    run(cargo(&["doc", "--release", "--workspace", "--no-deps"])
        .env("RUSTDOCFLAGS", "-D warnings -A rustdoc::private_intra_doc_links"))?;
    Ok(skipped)
}

/// Prints the result of [`check`].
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
