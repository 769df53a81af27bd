//! The items of the release check. They are read from the sources, so that listing them needs no build.
//!
//! Each long form of the whole-system tests is an item. `MODULE::*` is the rest of a module, and `crates::*` all other
//! test programs, with the larger counts of `--full`. So every test belongs to exactly one item.

use std::fs;

use super::revision::Change;
use crate::run::{Result, answers, at, root};
use crate::test::declared::{self, DeclaredTest};
use crate::{debian, released};

/// Scenarios of the simulation whose seeds take several times as long as the others'.
const SLOW_SCENARIOS: [&str; 5] = ["far", "regions", "slow-", "stalled-", "starved"];

/// The random operator's 100 seeds run in parts of this size. The first part is the test `operator::twenty_seeds`.
const OPERATOR_SEEDS: u32 = 20;

/// Tests that measure memory, or keep all cores busy with a compiler, several clusters, thousands of threads or
/// emulated machines.
const EXCLUSIVE_TESTS: [&str; 6] = [
    "fips::the_fips_build",
    "operator::",
    "servers::one_user_cannot_stop_another",
    "servers::soak",
    "virtual_machines::chart",
    "virtual_machines::appliances_survive",
];

/// The items that run the manual, pack it, or compare generated pages and tables.
const DOCUMENT_ITEMS: [&str; 6] = [
    "manual::",
    "packages::*",
    "packages::packaged_site",
    "crates::*",
    "wycheproof::",
    "jce_vectors::",
];

/// One resumable part of the release check.
pub(super) struct Item {
    pub(super) name: String,
    /// The arguments of an xtask command that runs first.
    pub(super) command: Option<String>,
    pub(super) tests: Option<TestSelection>,
    pub(super) usage: CpuUsage,
    pub(super) requirements: Vec<Requirement>,
}

/// The tests of an item.
pub(super) enum TestSelection {
    /// One whole-system test.
    One(String),
    /// The whole-system tests whose names begin with `prefix`, except some.
    Module { prefix: String, except: Vec<String> },
    /// Those of all other test programs.
    Crates,
}

/// How much of the machine an item needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CpuUsage {
    /// It often waits, and shares a core.
    Shared,
    OneCore,
    AllCores,
}

/// What an item needs beyond the README's tools.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Requirement {
    Root,
    Micromamba,
    CxxCompiler,
    X86_64,
}

impl Requirement {
    pub(super) const ALL: [Self; 4] =
        [Self::Root, Self::Micromamba, Self::CxxCompiler, Self::X86_64];

    /// Those that a test's `#[ignore]` reason names.
    fn in_reason(reason: &str) -> Vec<Self> {
        let words = [("--system", Self::Root), ("micromamba", Self::Micromamba)];
        words.into_iter().filter(|(word, _)| reason.contains(word)).map(|(_, it)| it).collect()
    }

    /// What is missing, if this machine does not meet it.
    pub(super) fn unmet(self) -> Option<String> {
        let (is_met, missing) = match self {
            Self::Root => (debian::is_root(), "root".to_owned()),
            Self::Micromamba => (answers("micromamba", &["--version"]), "micromamba".to_owned()),
            Self::CxxCompiler => (answers("c++", &["--version"]), "a C++ compiler".to_owned()),
            Self::X86_64 => (cfg!(target_arch = "x86_64"), "an x86-64 machine".to_owned()),
        };
        (!is_met).then(|| format!("needs {missing}"))
    }
}

impl Item {
    /// Whether a result from before this change says nothing of the present commit.
    pub(super) fn is_affected_by(&self, change: Change) -> bool {
        match change {
            Change::Nothing => false,
            Change::Prose => DOCUMENT_ITEMS.iter().any(|it| self.name.starts_with(it)),
            Change::Examples => self.tests.is_some(),
            Change::Code => true,
        }
    }
}

impl TestSelection {
    pub(super) fn has(&self, test: &str) -> bool {
        match self {
            Self::One(name) => test == name,
            Self::Module { prefix, except } => {
                test.starts_with(prefix) && !except.iter().any(|it| it == test)
            }
            Self::Crates => true,
        }
    }
}

/// All items, the tests first.
pub(super) fn all() -> Result<Vec<Item>> {
    let modules = declared::system_tests()?.into_iter();
    let mut items: Vec<_> =
        modules.flat_map(|(module, tests)| module_items(&module, tests)).collect();
    items.push(Item {
        name: "crates::*".to_owned(),
        command: None,
        tests: Some(TestSelection::Crates),
        usage: CpuUsage::OneCore,
        requirements: vec![Requirement::Root],
    });
    items.extend(commands()?);
    Ok(items)
}

/// The items that are commands of xtask.
fn commands() -> Result<Vec<Item>> {
    use Requirement::{CxxCompiler, Micromamba, Root};
    let mut items = Vec::new();
    let mut add = |name: &str, command: &str, usage, requirements: &[Requirement]| {
        let (name, command) = (name.to_owned(), Some(command.to_owned()));
        items.push(Item { name, command, tests: None, usage, requirements: requirements.to_vec() });
    };
    add("oldest-rust", "verify --oldest-rust", CpuUsage::AllCores, &[Micromamba]);
    add("reproduce", "reproduce", CpuUsage::AllCores, &[]);
    add("appliance-image", "dist --appliance", CpuUsage::AllCores, &[Requirement::X86_64]);
    add("mutants", "sim --mutants", CpuUsage::AllCores, &[]);
    let bench = format!("bench --against {}", released::last_version()?);
    add("bench", &bench, CpuUsage::AllCores, &[Root]);
    for scenario in quoted_after("name: \"", "sim/src/scenario.rs")? {
        let is_slow = SLOW_SCENARIOS.iter().any(|slow| scenario.contains(slow));
        // One seed of the first kills 1,000 leaders.
        let seeds = if scenario == "leader-loss" {
            1
        } else if is_slow {
            50
        } else {
            1000
        };
        let command = format!("sim --scenario {scenario} --seeds {seeds}");
        add(&format!("simulation::{scenario}"), &command, CpuUsage::AllCores, &[]);
    }
    for first in (OPERATOR_SEEDS + 1..=100).step_by(OPERATOR_SEEDS as usize) {
        let name = format!("operator::seeds_{first}_to_{}", first + OPERATOR_SEEDS - 1);
        let command = format!("operator --steps 10 --seed {first} --seeds {OPERATOR_SEEDS}");
        add(&name, &command, CpuUsage::AllCores, &[Root]);
    }
    add("fuzz::coverage", "fuzz coverage", CpuUsage::AllCores, &[CxxCompiler, Micromamba]);
    add("fuzz::model", "fuzz model", CpuUsage::AllCores, &[]);
    add("fuzz::targets", "fuzz release", CpuUsage::AllCores, &[CxxCompiler, Micromamba]);
    Ok(items)
}

/// The strings in a source file that follow `start` at the beginning of a line.
fn quoted_after(start: &str, file: &str) -> Result<Vec<String>> {
    let path = root().join(file);
    let text = fs::read_to_string(&path).map_err(at(&path))?;
    let rests = text.lines().filter_map(|line| line.trim_start().strip_prefix(start));
    Ok(rests.filter_map(|rest| Some(rest.split_once('"')?.0.to_owned())).collect())
}

fn module_items(module: &str, tests: Vec<DeclaredTest>) -> Vec<Item> {
    let (mut items, mut except, mut others) = (Vec::new(), Vec::new(), Vec::new());
    for test in tests {
        // Those of `architectures` share a build that takes longer than all of them.
        match test.name.filter(|_| test.reason.contains("--full") && module != "architectures") {
            Some(name) => {
                except.push(name.clone());
                items.push(test_item(name.clone(), TestSelection::One(name), &test.reason));
            }
            None => others.push(test.reason),
        }
    }
    if !others.is_empty() {
        let tests = TestSelection::Module { prefix: format!("{module}::"), except };
        items.push(test_item(format!("{module}::*"), tests, &others.concat()));
    }
    items
}

fn test_item(name: String, tests: TestSelection, reason: &str) -> Item {
    let mut requirements = Requirement::in_reason(reason);
    let command = (name == "architectures::*").then(|| "dist --all".to_owned());
    if command.is_some() {
        requirements.extend([Requirement::Micromamba, Requirement::X86_64]);
    }
    let usage = if command.is_some() || EXCLUSIVE_TESTS.iter().any(|it| name.starts_with(it)) {
        CpuUsage::AllCores
    } else if name.starts_with("virtual_machines::") {
        CpuUsage::OneCore
    } else {
        CpuUsage::Shared
    };
    Item { name, command, tests: Some(tests), usage, requirements }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_test_of_a_module_belongs_to_one_item() {
        let declared = [
            (Some("auth::short"), ""),
            (Some("auth::long"), "needs micromamba: cargo xtask test --full"),
            (None, "needs root: cargo xtask test --system"),
        ];
        let declared = declared.map(|(name, reason)| DeclaredTest {
            name: name.map(str::to_owned),
            reason: reason.to_owned(),
        });
        let items = module_items("auth", declared.into());
        let owners = |test: &str| -> Vec<&str> {
            let has = |item: &&Item| item.tests.as_ref().is_some_and(|tests| tests.has(test));
            items.iter().filter(has).map(|item| item.name.as_str()).collect()
        };
        assert_eq!(owners("auth::long"), ["auth::long"]);
        assert_eq!(owners("auth::short"), ["auth::*"]);
        assert_eq!(owners("auth::made::on_a_cluster"), ["auth::*"]);
        assert!(owners("authority::long").is_empty());
        assert_eq!(items[0].requirements, [Requirement::Micromamba]);
        assert_eq!(items[1].requirements, [Requirement::Root]);
    }

    #[test]
    fn scenarios_are_found_in_their_source() {
        let items = commands().unwrap();
        let command = |name: &str| {
            let item = items.iter().find(|item| item.name == name).expect(name);
            item.command.as_deref().unwrap()
        };
        assert_eq!(command("simulation::crashes"), "sim --scenario crashes --seeds 1000");
        assert_eq!(command("simulation::very-far"), "sim --scenario very-far --seeds 50");
    }

    #[test]
    fn change_of_prose_affects_only_the_manual() {
        let items = all().unwrap();
        let is_affected = |name: &str, change| {
            items.iter().find(|item| item.name == name).expect(name).is_affected_by(change)
        };
        for prefix in DOCUMENT_ITEMS {
            assert!(items.iter().any(|item| item.name.starts_with(prefix)), "{prefix}");
        }
        for (name, smallest, smaller) in [
            ("manual::*", Change::Prose, Change::Nothing),
            ("servers::*", Change::Examples, Change::Prose),
            ("simulation::crashes", Change::Code, Change::Examples),
        ] {
            assert!(is_affected(name, smallest) && !is_affected(name, smaller), "{name}");
        }
    }
}
