//! Lints and type checks of Python, shell and JavaScript. The tools are fetched into `target` on first use.
//!
//! Every file is checked, except those in `xtask/lint-exemptions.txt`, which predate the check.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::run::{Result, at, root, run, tools};
use crate::{debian, tidy};

const RUFF_VERSION: &str = "0.17.8";
const MYPY_VERSION: &str = "2.5.0";
const OXLINT_VERSION: &str = "1.101.0";

const EXEMPTIONS: &str = include_str!("../lint-exemptions.txt");

/// A check that has exemptions. ruff has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ScriptChecker {
    Mypy,
    Shellcheck,
    Oxlint,
}

impl ScriptChecker {
    /// The checker of a file that begins with this line, if it has one.
    fn of(file: &Path, first_line: &str) -> Option<Self> {
        let interpreter = first_line.strip_prefix("#!/").unwrap_or_default();
        let runs_in =
            |names: &[&str]| interpreter.split(['/', ' ']).any(|word| names.contains(&word));
        let extension = file.extension().and_then(|extension| extension.to_str());
        let is_test = file.iter().any(|part| part == "tests" || part == "testdata");
        match extension.unwrap_or_default() {
            "py" => (!is_test).then_some(Self::Mypy),
            "sh" | "bash" => Some(Self::Shellcheck),
            "js" | "mjs" | "cjs" => Some(Self::Oxlint),
            _ => runs_in(&["sh", "bash"]).then_some(Self::Shellcheck),
        }
    }

    fn check(self, files: &[PathBuf]) -> Result {
        match self {
            Self::Mypy => run(linter("mypy", MYPY_VERSION)?
                .args(["--strict", "--ignore-missing-imports", "--cache-dir=/dev/null"])
                .args(files)),
            Self::Oxlint => run(oxlint()?.arg("--deny-warnings").args(files)),
            Self::Shellcheck => {
                let environment = debian::unpack(debian::SHELLCHECK)?;
                files.iter().try_for_each(|file| {
                    let mut shellcheck = Command::new("shellcheck");
                    // Files without an interpreter line are read by bash.
                    if !first_line(file).starts_with("#!") {
                        shellcheck.arg("--shell=bash");
                    }
                    run(shellcheck.arg(file).envs(environment.clone()).current_dir(root()))
                })
            }
        }
    }
}

/// Runs all checks.
pub(crate) fn check() -> Result {
    run(&mut ruff()?)?;
    let mut files = tidy::tracked()?;
    files.retain(|file| root().join(file).exists());
    for exempt in exemptions() {
        let at = files.iter().position(|file| file == exempt);
        let gone =
            || format!("xtask/lint-exemptions.txt lists {}, which is gone", exempt.display());
        files.swap_remove(at.ok_or_else(gone)?);
    }
    let checkers: Vec<_> =
        files.iter().map(|file| ScriptChecker::of(file, &first_line(file))).collect();
    for checker in [ScriptChecker::Mypy, ScriptChecker::Shellcheck, ScriptChecker::Oxlint] {
        let its = files.iter().zip(&checkers).filter(|(_, of)| **of == Some(checker));
        let its: Vec<PathBuf> = its.map(|(file, _)| file.clone()).collect();
        if !its.is_empty() {
            checker.check(&its)?;
        }
    }
    Ok(())
}

/// `ruff check` on all Python files.
pub(crate) fn ruff() -> Result<Command> {
    let mut ruff = linter("ruff", RUFF_VERSION)?;
    ruff.args(["check", "--no-cache"]);
    Ok(ruff)
}

fn exemptions() -> impl Iterator<Item = &'static Path> {
    EXEMPTIONS.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(Path::new)
}

fn first_line(file: &Path) -> String {
    let text = fs::read_to_string(root().join(file)).unwrap_or_default();
    text.lines().next().unwrap_or_default().to_owned()
}

/// A linter from PyPI.
fn linter(name: &str, version: &str) -> Result<Command> {
    let program = from_pypi(&format!("{name}-{version}"), name, &[&format!("{name}=={version}")])?;
    let mut command = Command::new(program);
    command.current_dir(root());
    Ok(command)
}

/// The path of `program` in a virtual environment with these packages.
pub(crate) fn from_pypi(environment: &str, program: &str, packages: &[&str]) -> Result<PathBuf> {
    let folder = tools().join(environment);
    let (marker, installed) = (folder.join("installed"), packages.join("\n"));
    if !fs::read_to_string(&marker).is_ok_and(|found| found == installed) {
        run(Command::new("python3")
            .args(["-m", "venv", "--clear"])
            .arg(&folder)
            .current_dir(root()))?;
        let install = ["-m", "pip", "-q", "install", "--no-cache-dir"];
        run(Command::new(folder.join("bin/python")).args(install).args(packages))?;
        fs::write(&marker, installed).map_err(at(&marker))?;
    }
    Ok(folder.join("bin").join(program))
}

fn oxlint() -> Result<Command> {
    let folder = tools().join(format!("oxlint-{OXLINT_VERSION}"));
    let program = folder.join("node_modules/.bin/oxlint");
    if !program.exists() {
        run(Command::new("npm")
            .args(["install", "--silent", "--no-audit", "--ignore-scripts", "--prefix"])
            .arg(&folder)
            .arg(format!("oxlint@{OXLINT_VERSION}"))
            .env("npm_config_cache", folder.join("cache")))?;
    }
    let mut oxlint = Command::new(program);
    oxlint.current_dir(root());
    Ok(oxlint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn linters_cover_tests_and_the_type_checker_does_not() {
        for (file, first_line, expected) in [
            ("deploy/new.py", "", Some(ScriptChecker::Mypy)),
            ("tests/clients/new.py", "", None),
            ("tests/clients/new.sh", "", Some(ScriptChecker::Shellcheck)),
            (".ci/run", "#!/usr/bin/env bash", Some(ScriptChecker::Shellcheck)),
            ("deploy/debian/preinst", "#!/bin/sh -e", Some(ScriptChecker::Shellcheck)),
            ("tests/clients/new.mjs", "", Some(ScriptChecker::Oxlint)),
            ("src/lib.rs", "#![forbid(unsafe_code)]", None),
        ] {
            assert_eq!(ScriptChecker::of(Path::new(file), first_line), expected, "{file}");
        }
    }
}
