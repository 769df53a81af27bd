//! Selects the tests to run, and the parts of the workspace to build.
//!
//! Compiling dominates a test's cost, so `cargo xtask test WORD` searches the sources for matching tests and builds
//! only those.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::run::root;
use crate::tidy;

/// All tests, or those whose names contain a word; a package's name, as in `engine`, stands for its tests.
#[derive(Default)]
pub(crate) struct Wanted {
    words: Vec<String>,
    /// The test programs: each one's package, and cargo's arguments that select it there.
    programs: BTreeSet<(String, Vec<String>)>,
    /// Whether the built product is needed.
    pub(crate) product: bool,
    /// Whether the product's packages are needed.
    pub(crate) packages: bool,
    /// Whether those of `dist --all` are needed.
    pub(crate) all_platforms: bool,
    /// Whether the build for Windows is needed.
    pub(crate) windows: bool,
}

impl Wanted {
    /// # Errors
    /// If no test has such a name.
    pub(crate) fn new(words: &[&str]) -> crate::run::Result<Self> {
        let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        let mut this = Self { words, ..Self::default() };
        for file in tidy::tracked()? {
            let Some(place) = TestTarget::of(&file) else { continue };
            let text = fs::read_to_string(root().join(&file)).unwrap_or_default();
            if !tests(&text)
                .chain(tests_on_every_token(&text))
                .any(|test| this.has(&place.package, &format!("{}{test}", place.module)))
            {
                continue;
            }
            this.product |= ["tests", "strongroom"].contains(&place.package.as_str());
            this.packages |=
                ["packages::", "virtual_machines::"].iter().any(|it| place.module.starts_with(it));
            this.all_platforms |= place.module.starts_with("architectures::");
            // The page on CNG builds without a network, so an earlier build must have fetched its crates.
            this.windows |= place.module.starts_with("key_storage::")
                || this.has("tests", "manual::the_commands_of_all_other_pages_work");
            this.programs.insert((cargo_package(&place.package), place.target));
        }
        if this.programs.is_empty() {
            return Err(format!("no test has a name with {} in it", this.words.join(" or ")));
        }
        Ok(this)
    }

    /// No test program.
    pub(crate) fn only_the_product() -> Self {
        Self { product: true, ..Self::default() }
    }

    /// Cargo's arguments to build the wanted programs for which `is_selected(is_unit_test)` holds, if any.
    pub(crate) fn selection(&self, is_selected: impl Fn(bool) -> bool) -> Option<Vec<&str>> {
        let programs = self.programs.iter();
        let (mut packages, targets): (BTreeSet<&str>, BTreeSet<&Vec<String>>) = programs
            .filter(|(_, target)| is_selected(target[0] != "--test"))
            .map(|(package, target)| (package.as_str(), target))
            .unzip();
        packages.first()?;
        // With the product's package beside them, dependencies get the same features as in every other build,
        // and are not compiled again.
        packages.insert("strongroom");
        let packages = packages.into_iter().flat_map(|package| ["-p", package]);
        Some(packages.chain(targets.into_iter().flatten().map(String::as_str)).collect())
    }

    /// Whether a test is among them.
    pub(crate) fn has(&self, package: &str, test: &str) -> bool {
        let package = package.strip_prefix("strongroom-").unwrap_or(package);
        let package_named = |word: &str| {
            let groups = fs::read_dir(root().join("crates")).into_iter().flatten().flatten();
            word == "strongroom"
                || groups.into_iter().any(|it| it.path().join(word).join("Cargo.toml").exists())
        };
        self.words.is_empty()
            || self.words.iter().any(|word| {
                if package_named(word) { word == package } else { test.contains(word.as_str()) }
            })
    }
}

/// Where a source file's tests end up.
struct TestTarget {
    /// Its package's folder.
    package: String,
    /// As in `state::objects::`, before the names of its tests.
    module: String,
    /// Cargo's arguments for their test program.
    target: Vec<String>,
}

impl TestTarget {
    fn of(file: &Path) -> Option<Self> {
        let words: Vec<&str> = file.iter().filter_map(|part| part.to_str()).collect();
        let (package, rest) = match words.as_slice() {
            ["crates", package @ "strongroom", rest @ ..] | ["crates", _, package, rest @ ..] => {
                (*package, rest)
            }
            [package @ ("bench" | "fuzz" | "sim" | "tests" | "xtask"), rest @ ..] => {
                (*package, rest)
            }
            _ => return None,
        };
        let binary = cargo_package(package);
        let (target, rest) = match rest {
            ["src", rest @ ..]
                if ["strongroom", "bench", "xtask"].contains(&package) || rest == ["main.rs"] =>
            {
                (vec!["--bin", &binary], rest)
            }
            ["src", rest @ ..] => (vec!["--lib"], rest),
            ["tests", file] => (vec!["--test", file.strip_suffix(".rs")?], &[][..]),
            ["tests", program, rest @ ..] => (vec!["--test", *program], rest),
            _ => return None,
        };
        let mut module = String::new();
        for part in rest {
            let part = part.strip_suffix(".rs").unwrap_or(part);
            if !["lib", "main", "mod"].contains(&part) {
                module += &format!("{part}::");
            }
        }
        let target = target.into_iter().map(str::to_owned).collect();
        Some(Self { package: package.to_owned(), module, target })
    }
}

/// The name of the package in a directory of this name.
fn cargo_package(directory: &str) -> String {
    match directory {
        "strongroom" | "xtask" => directory.to_owned(),
        other => format!("strongroom-{other}"),
    }
}

/// The names of a source's tests, with their conventional module.
fn tests(text: &str) -> impl Iterator<Item = String> {
    let mut inside = "";
    let mut is_test = false;
    text.lines().filter_map(move |line| {
        let line = line.trim_start();
        if line.starts_with("mod tests {") {
            inside = "tests::";
        }
        is_test |= line.starts_with("#[test]") || line.starts_with("#[tokio::test");
        let name =
            line.trim_start_matches("async ").strip_prefix("fn ")?.split(['(', '<']).next()?;
        std::mem::take(&mut is_test).then(|| format!("{inside}{name}"))
    })
}

/// The names of the tests that `on_every_token!` makes of a source's functions.
fn tests_on_every_token(text: &str) -> impl Iterator<Item = String> {
    let calls = text.split("\non_every_token!(").skip(1).filter_map(|rest| rest.split(");").next());
    let lines = calls.flat_map(str::lines).filter(|line| !line.trim_start().starts_with('#'));
    let functions = lines.flat_map(|line| line.split([',', ' '])).filter(|name| !name.is_empty());
    functions.flat_map(|function| {
        ["on_a_cluster", "on_a_token", "on_a_local_cloudhsm"].map(|on| format!("{function}::{on}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(file: &str) -> Option<(String, String, String)> {
        let place = TestTarget::of(Path::new(file))?;
        Some((cargo_package(&place.package), place.module, place.target.join(" ")))
    }

    #[test]
    fn each_source_has_the_program_that_its_tests_end_up_in() {
        let expected = |package: &str, module: &str, target: &str| {
            Some((package.to_owned(), module.to_owned(), target.to_owned()))
        };
        let cases = [
            (
                "crates/core/vault/src/state/mod.rs",
                expected("strongroom-vault", "state::", "--lib"),
            ),
            ("crates/strongroom/src/up.rs", expected("strongroom", "up::", "--bin strongroom")),
            (
                "crates/core/vault/tests/memory.rs",
                expected("strongroom-vault", "", "--test memory"),
            ),
            (
                "tests/tests/system/auth/mfa.rs",
                expected("strongroom-tests", "auth::mfa::", "--test system"),
            ),
            ("docs/README.md", None),
        ];
        for (file, expected) in cases {
            assert_eq!(place(file), expected, "{file}");
        }
    }

    #[test]
    fn tests_are_named_as_they_run_and_other_functions_are_none() {
        let text =
            "fn helper() {}\n    #[test]\n    fn one() {}\nmod tests {\n#[test]\nfn two() {}\n";
        assert_eq!(tests(text).collect::<Vec<_>>(), ["one", "tests::two"]);
        let text = "#[tokio::test(start_paused = true)]\nasync fn one() {}\nasync fn helper() {}";
        assert_eq!(tests(text).collect::<Vec<_>>(), ["one"]);
    }

    #[test]
    fn tests_made_by_the_macro_are_found() {
        let text = "\non_every_token!(a);\non_every_token!(\n    #[cfg(unix)]\n    b,\n    c\n);\nfn d() {}";
        let on_a_token = tests_on_every_token(text).filter(|test| test.ends_with("::on_a_token"));
        assert_eq!(
            on_a_token.collect::<Vec<_>>(),
            ["a::on_a_token", "b::on_a_token", "c::on_a_token"]
        );
    }
}
