//! `cargo xtask fuzz coverage`: the share of each parser's lines that the seeds and the kept cases reach.

use std::collections::BTreeMap;
use std::fs;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::process::Command;

use super::LibFuzzer;
use crate::dependencies::from_conda;
use crate::run::{Result, at, clear, entries, make, root, run, stdout_of};

const PARSERS_FILE: &str = "fuzz/parsers.txt";
const PERCENT_MIN: usize = 90;

/// For each line with code: whether it has run.
pub(super) type LineCoverage = BTreeMap<usize, bool>;

/// A line of [`PARSERS_FILE`].
struct ParserEntry<'a> {
    path: &'a str,
    /// None means the whole file.
    functions: Vec<&'a str>,
    /// Why it stays below [`PERCENT_MIN`].
    reason: Option<&'a str>,
}

/// Prints each parser's coverage. Fails if one is too low without a reason, or has a reason that it does not need.
pub(super) fn check(fuzzer: &LibFuzzer) -> Result {
    let replay = CoverageReplay::new(fuzzer)?;
    fuzzer.for_each_target(&[], |name| replay.run(name, "all"))?;
    let report = replay.report("all", &[root().join("crates")])?;
    let (files, list) = (parse_lcov(&report), read_parsers()?);
    let (mut failures, mut all_run, mut all) = (Vec::new(), 0, 0);
    for entry in list.lines().filter_map(ParserEntry::parse) {
        let lines = entry.lines(&files)?;
        let missed: Vec<_> = lines.iter().filter(|it| !it.1).map(|it| it.0.to_string()).collect();
        let percent = 100 * (lines.len() - missed.len()) / lines.len();
        (all_run, all) = (all_run + lines.len() - missed.len(), all + lines.len());
        println!("{percent:>3} % of {:>4} lines  {}", lines.len(), entry.path);
        match (percent < PERCENT_MIN, entry.reason) {
            (true, None) => {
                failures.push(format!("{}: not reached: {}", entry.path, missed.join(" ")))
            }
            (false, Some(_)) => failures.push(format!("{}: its reason is outdated", entry.path)),
            _ => {}
        }
    }
    println!("{all_run} of {all} lines");
    if failures.is_empty() {
        return Ok(());
    }
    Err(format!(
        "{}\nA parser below {PERCENT_MIN} % needs better seeds, or a reason in {PARSERS_FILE}",
        failures.join("\n")
    ))
}

fn read_parsers() -> Result<String> {
    let list = root().join(PARSERS_FILE);
    fs::read_to_string(&list).map_err(at(&list))
}

/// The files of all listed parsers, relative to the repository.
pub(super) fn parser_files() -> Result<Vec<String>> {
    Ok(read_parsers()?
        .lines()
        .filter_map(ParserEntry::parse)
        .map(|it| it.path.to_owned())
        .collect())
}

/// Replays targets' seeds and kept cases into named profiles.
pub(super) struct CoverageReplay<'a> {
    fuzzer: &'a LibFuzzer,
    tools: PathBuf,
}

impl<'a> CoverageReplay<'a> {
    pub(super) fn new(fuzzer: &'a LibFuzzer) -> Result<Self> {
        let version = fuzzer.rust.property("LLVM version")?;
        // The format of the counters changes with LLVM's major version.
        let major = version.split('.').next().unwrap_or(&version);
        Ok(Self { fuzzer, tools: from_conda("llvm-tools", major)?.join("bin") })
    }

    /// Adds one target's counts to a profile.
    pub(super) fn run(&self, target: &str, profile: &str) -> Result {
        let (fuzzer, counts) = (self.fuzzer, make(&self.fuzzer.directory("profiles", profile))?);
        run(fuzzer
            .command(target)?
            .args([fuzzer.directory("seeds", target), fuzzer.directory("minimised", target)])
            .arg("-runs=0")
            .env("LLVM_PROFILE_FILE", counts.join("%2m.profraw")))
    }

    /// A profile's lines of these files or directories, in LCOV's format. It deletes the profile, which is large.
    pub(super) fn report(&self, profile: &str, sources: &[PathBuf]) -> Result<String> {
        let directory = self.fuzzer.directory("profiles", profile);
        let (counts, merged) = (entries(&directory)?, directory.join("profdata"));
        run(Command::new(self.tools.join("llvm-profdata"))
            .args(["merge", "-sparse", "-o"])
            .arg(&merged)
            .args(counts))?;
        let report = stdout_of(
            Command::new(self.tools.join("llvm-cov"))
                .args(["export", "-format=lcov", "-skip-functions", "-instr-profile"])
                .args([&merged, &self.fuzzer.program])
                .args(sources),
        )?;
        clear(&directory).map(|()| report)
    }
}

pub(super) fn parse_lcov(report: &str) -> BTreeMap<&str, LineCoverage> {
    let line = |text: &str| {
        let (number, count) = text.strip_prefix("DA:")?.split_once(',')?;
        Some((number.parse().ok()?, count != "0"))
    };
    let records = report.split("SF:").filter_map(|it| it.split_once('\n'));
    records.map(|(path, rest)| (path, rest.lines().filter_map(line).collect())).collect()
}

impl<'a> ParserEntry<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let (words, reason) = line.split_once('#').unwrap_or((line, ""));
        let reason = Some(reason.trim()).filter(|it| !it.is_empty());
        let mut words = words.split_whitespace();
        Some(Self { path: words.next()?, functions: words.collect(), reason })
    }

    fn source(&self) -> Result<String> {
        let path = root().join(self.path);
        fs::read_to_string(&path).map_err(at(&path))
    }

    /// Never empty.
    fn lines(&self, files: &BTreeMap<&str, LineCoverage>) -> Result<LineCoverage> {
        let (source, path) = (self.source()?, root().join(self.path));
        let ranges: Vec<_> =
            self.functions.iter().flat_map(|name| function_lines(&source, name)).collect();
        let mut lines = files.get(&*path.to_string_lossy()).cloned().unwrap_or_default();
        lines.retain(|at, _| self.functions.is_empty() || ranges.iter().any(|it| it.contains(at)));
        if lines.is_empty() {
            return Err(format!("the fuzz program has no line of {}'s parser", self.path));
        }
        Ok(lines)
    }
}

/// The lines of each function with this name, in a file that rustfmt has formatted.
fn function_lines(source: &str, name: &str) -> Vec<RangeInclusive<usize>> {
    let lines: Vec<_> = source.lines().collect();
    let signatures = [format!("fn {name}("), format!("fn {name}<")];
    let range = |(start, line): (usize, &&str)| {
        signatures.iter().find(|it| line.contains(*it) && !line.ends_with([';', '}']))?;
        let end = format!("{}}}", &line[..line.len() - line.trim_start().len()]);
        let length = lines[start..].iter().position(|it| *it == end)?;
        Some(start + 1..=start + 1 + length)
    };
    lines.iter().enumerate().filter_map(range).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn function_ends_at_its_own_brace() {
        let source = "impl A {\n    fn a<T>(\n    ) {\n        {\n        }\n    }\n    fn a();\n}\nfn a() {\n}\nfn ab() {\n}";
        assert_eq!(function_lines(source, "a"), [2..=6, 9..=10]);
    }

    #[test]
    fn lcov_lines_belong_to_their_file() {
        let files = parse_lcov("SF:/a\nDA:1,0\nDA:2,10\nend_of_record\nSF:/b\nDA:7,1\n");
        assert_eq!(files["/a"], [(1, false), (2, true)].into());
        assert_eq!(files["/b"], [(7, true)].into());
    }

    #[test]
    fn listed_parsers_exist() {
        for entry in read_parsers().unwrap().lines().filter_map(ParserEntry::parse) {
            let source = entry.source().unwrap();
            for name in &entry.functions {
                assert!(!function_lines(&source, name).is_empty(), "{} lacks {name}", entry.path);
            }
        }
    }
}
