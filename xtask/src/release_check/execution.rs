//! Runs items side by side, as far as their use of the cores allows.

use std::fs::{self, File};
use std::process::Command;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use super::items::{CpuUsage, Item, TestSelection};
use super::record::ItemResult;
use crate::debian::{self, Environment};
use crate::run::{Result, at, cores, last_lines};
use crate::supervisor;
use crate::test::{self, FULL_TIMEOUT, Program, SYSTEM, Scope, Summary, TestRunner, Times, Wanted};

/// How many items share a core if they often wait.
const SLOTS_PER_CORE: usize = 2;

/// How an item ended, and the note for the record.
pub(super) type Verdict = (ItemResult, String);

/// The built product and test programs.
pub(super) struct ItemRunner {
    scope: Scope,
    environment: Environment,
    programs: Vec<Program>,
    deadline: Option<Instant>,
}

impl ItemRunner {
    /// Gets the tools, and builds what these items need.
    pub(super) fn prepare(items: &[&Item], deadline: Option<Instant>) -> Result<Self> {
        let scope = Scope { extended: true, full: true, system: debian::is_root() };
        let tests: Vec<_> = items.iter().filter_map(|item| item.tests.as_ref()).collect();
        let words = tests.iter().map(|tests| match tests {
            TestSelection::One(word) | TestSelection::Module { prefix: word, .. } => {
                Some(word.as_str())
            }
            TestSelection::Crates => None,
        });
        let wanted = match words.collect::<Option<Vec<_>>>() {
            Some(words) if words.is_empty() => Wanted::only_the_product(),
            // Without words, everything is wanted.
            words => Wanted::new(&words.unwrap_or_default())?,
        };
        let (environment, programs) = test::prepare(scope, &wanted, &mut Times::begin())?;
        Ok(Self { scope, environment, programs, deadline })
    }

    /// Fails if a built whole-system test belongs to none of these items.
    pub(super) fn check_coverage(&self, items: &[Item]) -> Result {
        let selections = items.iter().filter_map(|item| item.tests.as_ref());
        let selections: Vec<_> =
            selections.filter(|it| !matches!(it, TestSelection::Crates)).collect();
        for program in self.programs.iter().filter(|program| program.name() == SYSTEM) {
            let tests = test::list(program, &[])?;
            if let Some(test) = tests.iter().find(|test| !selections.iter().any(|it| it.has(test)))
            {
                return Err(format!(
                    "{test} belongs to no item: teach xtask/src/test/declared.rs its form"
                ));
            }
        }
        Ok(())
    }

    /// Starts the items in their order, except those whose `estimate` exceeds the remaining time. `finished` gets each
    /// verdict and duration.
    pub(super) fn run_all(
        &self,
        items: &[&Item],
        estimate: impl Fn(&Item) -> Duration,
        mut finished: impl FnMut(&Item, Verdict, Duration) -> Result,
    ) -> Result {
        let capacity = slots(CpuUsage::AllCores);
        let (sender, results) = mpsc::channel();
        let mut used = 0;
        let mut wait_until_used = |used: &mut usize, limit: usize| -> Result {
            while *used > limit {
                let (item, verdict, duration): (&Item, _, _) =
                    results.recv().map_err(|e| e.to_string())?;
                *used -= slots(item.usage);
                finished(item, verdict, duration)?;
            }
            Ok(())
        };
        let fits = |item| estimate(item) < self.remaining();
        std::thread::scope(|scope| {
            for &item in items {
                if fits(item) {
                    wait_until_used(&mut used, capacity - slots(item.usage))?;
                }
                if fits(item) {
                    used += slots(item.usage);
                    let sender = sender.clone();
                    scope.spawn(move || {
                        let begin = Instant::now();
                        let verdict = self.run(item).unwrap_or_else(|e| (ItemResult::Failed, e));
                        let _ = sender.send((item, verdict, begin.elapsed()));
                    });
                }
            }
            wait_until_used(&mut used, 0)
        })
    }

    fn remaining(&self) -> Duration {
        self.deadline.map_or(Duration::MAX, |it| it.saturating_duration_since(Instant::now()))
    }

    fn run(&self, item: &Item) -> Result<Verdict> {
        if let Some(arguments) = &item.command {
            let verdict = self.run_command(&item.name, arguments)?;
            if verdict.0 != ItemResult::Passed || item.tests.is_none() {
                return Ok(verdict);
            }
        }
        let tests = item.tests.as_ref().ok_or("the item has nothing to run")?;
        let wants_system_tests = !matches!(tests, TestSelection::Crates);
        let programs =
            self.programs.iter().filter(|it| (it.name() == SYSTEM) == wants_system_tests);
        let runner = TestRunner::new(self.scope, self.environment.clone(), test::logs());
        let runner = runner.in_sequence_until(self.deadline);
        Ok(verdict_of(&runner.run(programs, |_, test| tests.has(test))?))
    }

    fn run_command(&self, name: &str, arguments: &str) -> Result<Verdict> {
        let folder = test::logs().join("release-check");
        let log = folder.join(name.replace("::", ".").replace('*', "all"));
        let output =
            fs::create_dir_all(&folder).and_then(|()| File::create(&log)).map_err(at(&log))?;
        let mut command = Command::new(supervisor::xtask());
        command.args(arguments.split(' ')).envs(self.environment.iter().cloned());
        let timeout = self.remaining().min(FULL_TIMEOUT);
        let note = format!("cargo xtask {arguments}");
        match supervisor::run(&command, timeout, output).map_err(at(&log))?.status {
            Some(status) if status.success() => Ok((ItemResult::Passed, note)),
            None if timeout < FULL_TIMEOUT => Ok((ItemResult::Interrupted, note)),
            _ => {
                let output = fs::read(&log).unwrap_or_default();
                let output = String::from_utf8_lossy(&output);
                eprintln!("\n{name}:\n{}Its log: {}\n", last_lines(&output), log.display());
                Ok((ItemResult::Failed, note))
            }
        }
    }
}

fn slots(usage: CpuUsage) -> usize {
    match usage {
        CpuUsage::Shared => 1,
        CpuUsage::OneCore => SLOTS_PER_CORE,
        CpuUsage::AllCores => SLOTS_PER_CORE * cores(),
    }
}

fn verdict_of(summary: &Summary) -> Verdict {
    let counts = summary.counts();
    if let Some((test, _)) = summary.failures().next() {
        (ItemResult::Failed, format!("{counts}; the first failure: {test}"))
    } else if summary.is_interrupted {
        (ItemResult::Interrupted, String::new())
    } else if let Some((_, reason)) = summary.skips().next() {
        (ItemResult::Skipped, reason.to_owned())
    } else if counts.passed == 0 {
        (ItemResult::Failed, "no test has this name".to_owned())
    } else {
        (ItemResult::Passed, format!("tests: {}", counts.passed))
    }
}
