//! `strongroom audit query`.

use std::collections::BTreeSet;
use std::path::PathBuf;

use serde_json::Value;
use strongroom_audit::Record;
use strongroom_audit::callers::UseReader;
use strongroom_audit_tools::login::connect;
use strongroom_audit_tools::query::{
    self, ClusterLogs, LogCoverage, NameIndex, RecordMatcher, TimeOrder, UseSummary,
};
use strongroom_client::Client;
use strongroom_files::escape;
use strongroom_provisioner::{Result, bail};

use super::arguments::QueryOptions;
use super::search_progress::SearchProgress;
use super::{print_line, print_record};

/// How many of the keys with one name are listed.
const LISTED_KEYS_MAX: usize = 10;

enum RecordSource {
    Files(Vec<PathBuf>),
    /// A sum must not count the records that two files share twice.
    DistinctFiles(Vec<PathBuf>),
    Hsm(Client, String),
    Cluster(Box<ClusterLogs>),
}

impl RecordSource {
    fn read(&self, mut each: impl FnMut(Record) -> Result) -> Result<LogCoverage> {
        match self {
            Self::Files(files) => {
                files.iter().try_for_each(|path| query::in_file(path, &mut each))?
            }
            Self::DistinctFiles(files) => query::once_in_files(files, each)?,
            Self::Hsm(client, hsm_id) => query::on_hsm(client, hsm_id, None, false, each)?,
            Self::Cluster(logs) => return logs.read(|_, record| each(record)),
        }
        Ok(LogCoverage::default())
    }
}

pub(super) fn run(options: QueryOptions) -> Result {
    let QueryOptions { region, files, hsm, archive, strict, summary, filter, text } = options;
    // Records' numbers and CloudHSM's text form belong to one log.
    let is_one_log = hsm.is_some() || text || filter.record.is_some();
    let mut matcher = RecordMatcher::new(filter.into())?;
    if summary && !matcher.can_match_uses() {
        bail!("--summary sums uses of keys, which this --command or --kind leaves out");
    }
    let source = if !files.is_empty() {
        if summary { RecordSource::DistinctFiles(files) } else { RecordSource::Files(files) }
    } else if is_one_log {
        let client = connect(&region.region())?;
        let hsm_id = client.audit_status(hsm.as_deref().unwrap_or_default(), true)?.hsm_id;
        if hsm.is_none() {
            eprintln!("reading only {}: --hsm chooses another", escape::line(&hsm_id));
        }
        RecordSource::Hsm(client, hsm_id)
    } else {
        let region = region.region_for_client()?;
        let logs = ClusterLogs::open(connect(&region)?, archive.as_deref())?;
        RecordSource::Cluster(Box::new(logs))
    };
    let mut names = match &source {
        RecordSource::Cluster(logs) => logs.present_users()?,
        _ => NameIndex::default(),
    };
    let unnamed = if matcher.needs_names() {
        resolve_names(&source, &mut names, &mut matcher)?
    } else {
        None
    };
    let mut is_empty = true;
    let print = |line: Value| {
        is_empty = false;
        print_line(&line)
    };
    let mut coverage = match &source {
        _ if summary => print_summary(&source, &matcher, &mut names, print)?,
        RecordSource::Cluster(logs) => print_in_time_order(logs, &matcher, &mut names, print)?,
        _ => print_as_read(&source, &matcher, text)?,
    };
    let may_be_typo = is_empty && matches!(source, RecordSource::Cluster(_));
    let unknown = matcher.unknown_numbers(&names).filter(|_| may_be_typo);
    for warning in unnamed.into_iter().chain(matcher.ambiguous_numbers(&names)).chain(unknown) {
        coverage.add_failure(warning);
    }
    let gaps = report(&coverage, &matcher);
    if strict && gaps > 0 {
        bail!("the answer may be incomplete, as the warnings say");
    }
    Ok(())
}

/// Reads the logs once for their names: a use may come before the record that names its key. Returns a warning if
/// names are missing.
fn resolve_names(
    source: &RecordSource,
    names: &mut NameIndex,
    matcher: &mut RecordMatcher,
) -> Result<Option<String>> {
    if let RecordSource::Files(files) | RecordSource::DistinctFiles(files) = source
        && files.iter().any(|path| path.exists() && !path.is_file())
    {
        eprintln!(
            "warning: only a plain file can be read twice, so names match no use of a key: give numbers"
        );
        return matcher.resolve(names).map(|_| None);
    }
    let (mut used, mut progress) = (BTreeSet::new(), SearchProgress::new());
    let coverage = source.read(|record| {
        progress.advance(false);
        names.add(&record);
        used.extend(matcher.users_and_keys(&record));
        Ok(())
    })?;
    drop(progress);
    let keys = matcher.resolve(names).inspect_err(|_| _ = report(&coverage, matcher))?;
    for &key in keys.iter().take(LISTED_KEYS_MAX) {
        eprintln!("key {key:#x}: {}", escape::line(names.label(key).unwrap_or_default()));
    }
    if keys.len() > LISTED_KEYS_MAX {
        eprintln!("and {} more keys", keys.len() - LISTED_KEYS_MAX);
    }
    match (matcher.unknown_user(names), source) {
        (Some(problem), RecordSource::Cluster(_)) => {
            report(&coverage, matcher);
            bail!("{problem}");
        }
        // Scripts ask each file or HSM in turn, and one of them may have the name.
        (Some(problem), _) => eprintln!("warning: {problem}"),
        (None, _) => {}
    }
    Ok(matcher.unnamed(names, &used))
}

fn print_as_read(
    source: &RecordSource,
    matcher: &RecordMatcher,
    text: bool,
) -> Result<LogCoverage> {
    let (mut reader, mut progress) = (UseReader::default(), SearchProgress::new());
    source.read(|record| {
        let lines = matcher.matching(&mut reader, &record);
        progress.advance(!lines.is_empty());
        print_record(&record, &lines, text)
    })
}

fn print_in_time_order(
    logs: &ClusterLogs,
    matcher: &RecordMatcher,
    names: &mut NameIndex,
    print: impl FnMut(Value) -> Result,
) -> Result<LogCoverage> {
    let (mut order, mut progress) = (TimeOrder::default(), SearchProgress::new());
    let mut reader = UseReader::default();
    let coverage = logs.read(|position, record| {
        progress.advance(false);
        names.add(&record);
        order.add(position, matcher.matching(&mut reader, &record))
    })?;
    drop(progress);
    order.finish(names, print)?;
    Ok(coverage)
}

fn print_summary(
    source: &RecordSource,
    matcher: &RecordMatcher,
    names: &mut NameIndex,
    print: impl FnMut(Value) -> Result,
) -> Result<LogCoverage> {
    let (mut summary, mut progress) = (UseSummary::default(), SearchProgress::new());
    let mut reader = UseReader::default();
    let coverage = source.read(|record| {
        progress.advance(false);
        names.add(&record);
        matcher.matching_uses(&mut reader, &record).iter().for_each(|one| summary.add(one));
        Ok(())
    })?;
    drop(progress);
    summary.lines(names).try_for_each(print)?;
    Ok(coverage)
}

/// Says on standard error what was read, and what was not. Returns the number of gaps.
fn report(coverage: &LogCoverage, matcher: &RecordMatcher) -> usize {
    coverage.read.iter().for_each(|log| eprintln!("read {}", escape::line(log)));
    let gaps = coverage.gaps_since(matcher.since_ms());
    gaps.iter().for_each(|gap| eprintln!("warning: {}", escape::line(gap)));
    gaps.len()
}
