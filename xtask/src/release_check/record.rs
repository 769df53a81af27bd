//! The record of the release check: a Markdown table with each item's latest result.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::io::ErrorKind;

use crate::run::{Result, at, root};

/// Its path in the repository.
pub(super) const FILE: &str = "xtask/release-check.md";

const HEADER: &str = "\
# Release check

`cargo xtask release-check` writes this page: the latest result of each check beyond the gate. An item that is missing has never run.
`cargo xtask release-check --list` shows those, and the ones whose commit is out of date.
[CONTRIBUTING](../CONTRIBUTING.md#the-release-check) explains the items.

| item | result | commit | ended (UTC) | seconds | machine | note |
|---|---|---|---|---|---|---|
";

/// How an item ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ItemResult {
    Passed,
    Failed,
    /// It has failed and then passed on the same code.
    Flaky,
    /// A test found at run time that it can't run.
    Skipped,
    /// `--minutes` ended it. Its duration is a lower bound.
    Interrupted,
}

impl ItemResult {
    const ALL: [Self; 5] =
        [Self::Passed, Self::Failed, Self::Flaky, Self::Skipped, Self::Interrupted];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed => "failed",
            Self::Flaky => "flaky",
            Self::Skipped => "skipped",
            Self::Interrupted => "interrupted",
        }
    }

    pub(super) fn is_failure(self) -> bool {
        matches!(self, Self::Failed | Self::Flaky)
    }
}

/// One run of an item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) result: ItemResult,
    pub(super) commit: String,
    /// As in `2026-12-29 14:05`, which sorts by time.
    pub(super) ended: String,
    pub(super) seconds: u64,
    pub(super) machine: String,
    pub(super) note: String,
}

/// The entries by item.
pub(super) type Record = BTreeMap<String, Entry>;

pub(super) fn read() -> Result<Record> {
    let path = root().join(FILE);
    match fs::read_to_string(&path) {
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(Record::new()),
        text => parse(&text.map_err(at(&path))?),
    }
}

/// Replaces the file in one step, so that an interruption leaves it whole.
pub(super) fn write(record: &Record) -> Result {
    let (path, temporary) = (root().join(FILE), root().join("target/release-check.md.new"));
    fs::write(&temporary, format(record)).map_err(at(&temporary))?;
    // `target` may be another file system.
    fs::rename(&temporary, &path)
        .or_else(|_| fs::copy(&temporary, &path).map(drop))
        .map_err(at(&path))
}

fn parse(text: &str) -> Result<Record> {
    let is_rule = |line: &str| line.contains('-') && line.chars().all(|it| "|-: ".contains(it));
    let mut lines = text.lines().zip(1..);
    lines
        .find(|(line, _)| is_rule(line))
        .ok_or(format!("{FILE} has no table: restore the file"))?;
    let mut record = Record::new();
    for (line, number) in lines.filter(|(line, _)| !line.trim().is_empty()) {
        let (item, entry) = parse_row(line).ok_or(format!(
            "{FILE}:{number}: this is no result. Delete the line, or restore the file"
        ))?;
        if record.insert(item, entry).is_some() {
            return Err(format!(
                "{FILE}:{number}: this item is listed twice. Delete its older result"
            ));
        }
    }
    Ok(record)
}

fn parse_row(line: &str) -> Option<(String, Entry)> {
    let cells: Vec<&str> = line.split('|').map(str::trim).collect();
    let ["", item, result, commit, ended, seconds, machine, note, ""] = cells[..] else {
        return None;
    };
    let entry = Entry {
        result: ItemResult::ALL.into_iter().find(|known| known.name() == result)?,
        commit: commit.to_owned(),
        ended: ended.to_owned(),
        seconds: seconds.parse().ok()?,
        machine: machine.to_owned(),
        note: note.to_owned(),
    };
    Some((item.trim_matches('`').to_owned(), entry))
}

fn format(record: &Record) -> String {
    let mut text = HEADER.to_owned();
    for (item, Entry { result, commit, ended, seconds, machine, note }) in record {
        let [machine, note] = [machine, note].map(|cell| cell.replace(['|', '\n', '\r'], " "));
        let result = result.name();
        let _ = writeln!(
            text,
            "| `{item}` | {result} | {commit} | {ended} | {seconds} | {machine} | {note} |"
        );
    }
    text
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::release_check) fn entry(result: ItemResult, commit: &str, ended: &str) -> Entry {
        let [commit, ended, machine, note] = [commit, ended, "2 cores", ""].map(str::to_owned);
        Entry { result, commit, ended, seconds: 60, machine, note }
    }

    #[test]
    fn record_is_read_as_written() {
        let entries = ItemResult::ALL
            .map(|it| (format!("{}::*", it.name()), entry(it, "abc+", "2026-12-29 14:05")));
        let record = Record::from(entries);
        assert_eq!(parse(&format(&record)).unwrap(), record);
        assert_eq!(parse(&format(&record).replace('\n', "\r\n")).unwrap(), record);
    }

    #[test]
    fn edited_record_is_never_misread() {
        let record = Record::from([("x".to_owned(), entry(ItemResult::Failed, "abc", ""))]);
        let text = format(&record);
        assert_eq!(parse(&text.replace("|---", "| --- ")).unwrap(), record);
        assert!(parse(&format!("{text}{}\n", text.lines().last().unwrap())).is_err());
        assert!(parse("").is_err());
    }

    #[test]
    fn note_cannot_break_the_table() {
        let entry = Entry { note: "a | b\nc".to_owned(), ..entry(ItemResult::Failed, "abc", "") };
        assert_eq!(
            parse(&format(&Record::from([("x".to_owned(), entry)]))).unwrap()["x"].note,
            "a   b c"
        );
    }

    #[test]
    fn merge_conflict_is_an_error_that_names_its_line() {
        let line = HEADER.lines().count() + 1;
        let error = parse(&format!("{HEADER}<<<<<<< HEAD\n")).unwrap_err();
        assert!(error.starts_with(&format!("{FILE}:{line}:")), "{error}");
    }
}
