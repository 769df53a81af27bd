//! `cargo xtask release-check`: every check that is too long for the gate, as items that can be interrupted and resumed.
//!
//! - `items`: what there is to run.
//! - `record`: the file with each item's latest result.
//! - `revision`: whether a result's commit still counts.
//! - `status`: what is due, and in which order.
//! - `execution`: runs items side by side.

mod execution;
mod items;
mod record;
mod revision;
mod status;

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use self::execution::ItemRunner;
use self::items::{Item, Requirement};
use self::record::{Entry, ItemResult, Record};
use self::revision::Change;
use self::status::{CommitAge, Status};
use crate::run::{Result, cores, lock, set_verbose, stdout_of};

/// The project's variables that leave a test as it is. Others may shorten it, or rewrite what it expects.
const HARMLESS_VARIABLES: [&str; 3] =
    ["STRONGROOM_ADVISORIES", "STRONGROOM_KEEP", "STRONGROOM_RELEASED"];
/// The scripts' settings for a measurement, which lack the project's prefix.
const SCRIPT_VARIABLES: [&str; 5] = ["DAYS", "MEASURE", "MEASURE_MS", "MOMENTS", "SIGNATURES"];

/// The items that were due in one run, each with its result unless the deadline left it out.
type RunResults<'a> = BTreeMap<&'a str, Option<ItemResult>>;

#[derive(Default)]
struct Options {
    lists: bool,
    is_verbose: bool,
    deadline: Option<Instant>,
    /// Passes from this commit on count. By default only those of the checked-out code do.
    since: Option<String>,
    names: Vec<String>,
}

impl Options {
    fn parse(arguments: &[String]) -> Result<Self> {
        let (mut options, mut arguments) = (Self::default(), arguments.iter());
        while let Some(argument) = arguments.next() {
            match argument.as_str() {
                "--list" => options.lists = true,
                "--verbose" => options.is_verbose = true,
                "--minutes" => {
                    let minutes = arguments.next().and_then(|it| it.parse::<u32>().ok());
                    let minutes = minutes
                        .filter(|it| *it > 0)
                        .ok_or("--minutes wants a whole number from 1 on")?;
                    options.deadline =
                        Some(Instant::now() + Duration::from_secs(60 * u64::from(minutes)));
                }
                "--since" => {
                    options.since =
                        Some(revision::resolve(arguments.next().ok_or("--since wants a commit")?)?);
                }
                option if option.starts_with('-') => {
                    return Err(format!(
                        "release-check takes --list, --minutes, --since and --verbose, and not {option}"
                    ));
                }
                name => options.names.push(name.to_owned()),
            }
        }
        Ok(options)
    }
}

/// Judges entries against the checked-out code and this machine. Each question to git or the machine is asked once.
struct StatusResolver {
    commit: String,
    since: Option<String>,
    /// By commit: what has changed since, and whether `since` accepts it.
    ages: RefCell<HashMap<String, (Change, bool)>>,
    unmet: Vec<(Requirement, String)>,
}

impl StatusResolver {
    fn new(since: Option<String>) -> Result<Self> {
        let unmet = Requirement::ALL.into_iter().filter_map(|it| Some((it, it.unmet()?))).collect();
        Ok(Self { commit: revision::current()?, since, ages: RefCell::default(), unmet })
    }

    fn entry<'a>(&self, record: &'a Record, item: &Item) -> Option<(&'a Entry, CommitAge)> {
        let entry = record.get(&item.name)?;
        let mut ages = self.ages.borrow_mut();
        let (change, is_since) = *ages.entry(entry.commit.clone()).or_insert_with(|| {
            let is_since =
                |since: &String| revision::is_between(since, &entry.commit, &self.commit);
            (
                revision::change(&entry.commit, &self.commit),
                self.since.as_ref().is_some_and(is_since),
            )
        });
        let is_same_code = !item.is_affected_by(change);
        Some((entry, CommitAge { is_same_code, is_recent: is_same_code || is_since }))
    }

    fn unmet(&self, item: &Item) -> Option<String> {
        let unmet =
            self.unmet.iter().find(|(requirement, _)| item.requirements.contains(requirement));
        unmet.map(|(_, reason)| reason.clone())
    }

    fn status(&self, record: &Record, item: &Item) -> Status {
        Status::of(self.entry(record, item), self.unmet(item))
    }
}

/// `[--minutes N] [--since COMMIT] [--list] [--verbose] [NAME…]`. It succeeds only if all selected items have passed.
pub(crate) fn release_check(arguments: &[String]) -> Result {
    let options = Options::parse(arguments)?;
    set_verbose(options.is_verbose);
    // Two runs would overwrite each other's packages and results.
    let _lock = (!options.lists).then(|| lock("release-check")).transpose()?;
    let items = items::all()?;
    let selected = select(&items, &options.names)?;
    let resolver = StatusResolver::new(options.since.clone())?;
    let mut record = record::read()?;
    record.retain(|name, _| items.iter().any(|item| item.name == *name));
    if options.lists {
        return report(&selected, &options, &resolver, &record);
    }
    check_variables(std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()))?;
    // A benchmark that runs now would fail the item `bench`.
    drop(lock("bench")?);
    let results = run(&items, &selected, &options, &resolver, &mut record)?;
    if !revision::is_plain(&resolver.commit) {
        let passed = results.values().filter(|it| **it == Some(ItemResult::Passed)).count();
        let all = selected.len();
        return Err(format!(
            "{passed} of {all} items passed, but nothing was recorded: commit first"
        ));
    }
    let reported = report(&selected, &options, &resolver, &record);
    if options.names.is_empty() { reported } else { check_finished(&results).and(reported) }
}

/// A named item must run to its end, even if the record has an earlier pass.
fn check_finished(results: &RunResults<'_>) -> Result {
    let unfinished =
        results.iter().filter(|(_, it)| matches!(it, None | Some(ItemResult::Interrupted)));
    match &unfinished.map(|(name, _)| *name).collect::<Vec<_>>()[..] {
        [] => Ok(()),
        names => Err(format!("--minutes left too little time for {}", names.join(", "))),
    }
}

fn check_variables(mut names: impl Iterator<Item = String>) -> Result {
    let changes_tests = |name: &String| {
        let has_prefix = name.starts_with("STRONGROOM_") || name.starts_with("PROPTEST_");
        (has_prefix && !HARMLESS_VARIABLES.contains(&name.as_str()))
            || SCRIPT_VARIABLES.contains(&name.as_str())
    };
    match names.find(changes_tests) {
        Some(name) => Err(format!("{name} may change what the items check: unset it")),
        None => Ok(()),
    }
}

/// An item's full name selects it alone. Any other word selects all items whose names contain it.
fn select<'a>(items: &'a [Item], names: &[String]) -> Result<Vec<&'a Item>> {
    let is_full_name = |name: &String| items.iter().any(|item| item.name == *name);
    let matches = |item: &Item, name: &String| {
        item.name == *name || (item.name.contains(name.as_str()) && !is_full_name(name))
    };
    if let Some(name) = names.iter().find(|name| !items.iter().any(|item| matches(item, name))) {
        return Err(format!("no item has {name} in its name: `--list --verbose` shows them all"));
    }
    let is_selected = |item: &&Item| names.is_empty() || names.iter().any(|it| matches(item, it));
    Ok(items.iter().filter(is_selected).collect())
}

fn run<'a>(
    items: &[Item],
    selected: &[&'a Item],
    options: &Options,
    resolver: &StatusResolver,
    record: &mut Record,
) -> Result<RunResults<'a>> {
    let mut due = selected.to_vec();
    let is_named = !options.names.is_empty();
    // A result with uncommitted changes proves nothing, and would replace one that does.
    let is_recorded = revision::is_plain(&resolver.commit);
    if !is_recorded {
        let files = revision::uncommitted()?;
        if !is_named {
            return Err(format!(
                "results need a clean working tree: commit or undo these changes:\n{files}"
            ));
        }
        eprintln!("No result will be recorded, because of uncommitted changes:\n{files}");
    }
    let check_unchanged =
        || if is_recorded { revision::check_unchanged(&resolver.commit) } else { Ok(()) };
    due.retain(|item| {
        resolver.unmet(item).is_none() && (is_named || resolver.status(record, item).is_due())
    });
    // Among equals, those that share the cores stay together.
    due.sort_by_cached_key(|item| {
        (resolver.status(record, item), item.tests.is_none(), item.usage)
    });
    let mut results: RunResults<'a> = due.iter().map(|item| (item.name.as_str(), None)).collect();
    if due.is_empty() {
        return Ok(results);
    }
    eprintln!("Items to run on {}: {}.", resolver.commit, due.len());
    let (before, machine) = (record.clone(), machine());
    let estimate =
        |item: &Item| Duration::from_secs(before.get(&item.name).map_or(0, |it| it.seconds));
    let item_runner = ItemRunner::prepare(&due, options.deadline)?;
    check_unchanged()?;
    item_runner.check_coverage(items)?;
    item_runner.run_all(&due, estimate, |item, (result, note), duration| {
        let entry = Entry {
            result,
            commit: resolver.commit.clone(),
            ended: stdout_of(Command::new("date").args(["-u", "+%F %R"]))?,
            seconds: duration.as_secs(),
            machine: machine.clone(),
            note,
        };
        eprintln!("{:6} s  {:11} {}", entry.seconds, result.name(), item.name);
        if let Some(slot) = results.get_mut(item.name.as_str()) {
            *slot = Some(result);
        }
        if !is_recorded {
            return Ok(());
        }
        check_unchanged().inspect_err(|_| {
            eprintln!("The files have changed. The run stops when its running items have ended.");
        })?;
        record.insert(item.name.clone(), status::merge(resolver.entry(&before, item), entry));
        record::write(record)
    })?;
    Ok(results)
}

/// Prints the items that have not passed, and the totals. A run only counts the stale ones.
fn report(
    selected: &[&Item],
    options: &Options,
    resolver: &StatusResolver,
    record: &Record,
) -> Result {
    let mut statuses: Vec<_> =
        selected.iter().map(|item| (resolver.status(record, item), &item.name)).collect();
    statuses.sort();
    for (status, name) in &statuses {
        let is_shown = match status {
            Status::Passed => options.lists && options.is_verbose,
            Status::NeverRun | Status::Outdated(_) => options.lists,
            Status::Unavailable(_) => options.lists || !options.names.is_empty(),
            Status::FailedEarlier | Status::Failed => true,
        };
        let reason = match (status, record.get(*name)) {
            (Status::Unavailable(unmet), _) => unmet.clone(),
            (_, None) => "never run".to_owned(),
            (_, Some(Entry { result, commit, seconds, note, .. })) => {
                format!("{} on {commit} after {seconds} s; {note}", result.name())
            }
        };
        if is_shown {
            println!("{:11} {name}: {}", status.word(), reason.trim_end_matches("; "));
        }
    }
    let count = |word| statuses.iter().filter(|(status, _)| status.word() == word).count();
    let totals =
        ["passed", "failed", "stale", "unavailable"].map(|it| format!("{} {it}", count(it)));
    println!("Items on {}: {}.", resolver.commit, totals.join(", "));
    if count("passed") == statuses.len() { Ok(()) } else { Err(String::new()) }
}

/// The processor and its number of cores.
fn machine() -> String {
    let processors = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = processors.lines().find(|line| line.starts_with("model name"));
    let model =
        model.and_then(|line| line.split_once(':')).map_or(std::env::consts::ARCH, |it| it.1);
    format!("{}, {} cores", model.trim(), cores())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_that_change_tests_are_refused() {
        let check = |name: &str| check_variables(["PATH", name].map(str::to_owned).into_iter());
        assert_eq!(check("STRONGROOM_RELEASED"), Ok(()));
        for name in ["STRONGROOM_SOAK_SECONDS", "STRONGROOM_BLESS", "PROPTEST_CASES", "DAYS"] {
            assert!(check(name).unwrap_err().starts_with(name));
        }
    }

    #[test]
    fn items_that_the_deadline_left_out_or_ended_are_named() {
        let mut results = RunResults::from([("a", Some(ItemResult::Passed))]);
        assert_eq!(check_finished(&results), Ok(()));
        results.extend([("b", None), ("c", Some(ItemResult::Interrupted))]);
        assert!(check_finished(&results).unwrap_err().ends_with("for b, c"));
    }

    #[test]
    fn full_name_selects_one_item() {
        let items = items::all().unwrap();
        let names = |word: &str| -> Vec<&str> {
            let selected = select(&items, &[word.to_owned()]).unwrap();
            selected.into_iter().map(|item| item.name.as_str()).collect()
        };
        assert_eq!(names("simulation::far"), ["simulation::far"]);
        assert_eq!(names("bench"), ["bench"]);
        assert_eq!(names("fuzz::"), ["fuzz::coverage", "fuzz::model", "fuzz::targets"]);
    }
}
