//! `strongroom audit query`.

use std::collections::BTreeSet;
use std::path::PathBuf;

use strongroom_audit::Record;
use strongroom_audit::callers::UseReader;
use strongroom_audit_tools::login::connect;
use strongroom_audit_tools::query::{
    self, ClusterSearch, NameIndex, RecordMatcher, SearchReport, UNLOGGED_REFUSALS, UseSummary,
};
use strongroom_client::Client;
use strongroom_files::escape;
use strongroom_provisioner::{Result, bail};

use super::arguments::QueryOptions;
use super::search_progress::SearchProgress;
use super::{print_line, print_record};

/// How many of the keys with one name are listed.
const LISTED_KEYS_MAX: usize = 10;

/// Logs that are printed as they are read.
enum RecordSource {
    Files(Vec<PathBuf>),
    /// A sum must not count the records that two files share twice.
    DistinctFiles(Vec<PathBuf>),
    Hsm(Client, String),
}

impl RecordSource {
    fn read(&self, mut each: impl FnMut(Record) -> Result) -> Result {
        match self {
            Self::Files(files) => files.iter().try_for_each(|path| query::in_file(path, &mut each)),
            Self::DistinctFiles(files) => query::once_in_files(files, each),
            Self::Hsm(client, hsm_id) => query::on_hsm(client, hsm_id, None, false, each),
        }
    }

    fn has_pipe(&self) -> bool {
        let (Self::Files(files) | Self::DistinctFiles(files)) = self else { return false };
        files.iter().any(|path| path.exists() && !path.is_file())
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
    matcher.period_text().inspect(|period| eprintln!("period: {period}"));
    let report = if !files.is_empty() {
        let source =
            if summary { RecordSource::DistinctFiles(files) } else { RecordSource::Files(files) };
        query_source(&source, &mut matcher, summary, text)?
    } else if is_one_log {
        let client = connect(&region.region())?;
        let hsm_id = client.audit_status(hsm.as_deref().unwrap_or_default(), true)?.hsm_id;
        if hsm.is_none() {
            eprintln!("reading only {}: --hsm chooses another", escape::line(&hsm_id));
        }
        query_source(&RecordSource::Hsm(client, hsm_id), &mut matcher, summary, text)?
    } else {
        let region = region.region_for_client()?;
        let client = connect(&region)?;
        let search = ClusterSearch::open(client, archive.as_deref(), matcher.filter().clone())?;
        query_cluster(search, summary)?
    };
    print_report(&report);
    if matcher.filter().refused {
        eprintln!("note: {UNLOGGED_REFUSALS}");
    }
    if strict && !report.warnings.is_empty() {
        bail!("the answer may be incomplete, as the warnings say");
    }
    Ok(())
}

fn query_cluster(mut search: ClusterSearch, summary: bool) -> Result<SearchReport> {
    let mut progress = SearchProgress::new();
    search.progress = Box::new(move || progress.advance(false));
    let result = if summary {
        search.summary(|(), _| {}).and_then(|(sums, ())| sums.lines.iter().try_for_each(print_line))
    } else {
        search.in_time_order(|line| print_line(&line))
    };
    drop(search.progress);
    result.inspect_err(|_| print_report(&search.report))?;
    Ok(search.report)
}

fn query_source(
    source: &RecordSource,
    matcher: &mut RecordMatcher,
    summary: bool,
    text: bool,
) -> Result<SearchReport> {
    let (mut names, mut report) = (NameIndex::default(), SearchReport::default());
    if matcher.needs_names() && source.has_pipe() {
        eprintln!(
            "warning: only a plain file can be read twice, so names match no use of a key: give numbers"
        );
    } else if matcher.needs_names() || matcher.filter().key.is_some() && !source.has_pipe() {
        report = resolve_names(source, &mut names, matcher)?;
    }
    if let Some(problem) = matcher.unknown_key(&names) {
        bail!("{problem}");
    }
    let (mut sums, mut reader) = (UseSummary::default(), UseReader::default());
    let mut progress = SearchProgress::new();
    source.read(|record| {
        if summary {
            progress.advance(false);
            names.add(&record);
            matcher.matching_uses(&mut reader, &record).iter().for_each(|one| sums.add(one));
            return Ok(());
        }
        let lines = matcher.matching(&mut reader, &record);
        progress.advance(!lines.is_empty());
        print_record(&record, &lines, text)
    })?;
    drop(progress);
    sums.lines(&names).try_for_each(|line| print_line(&line))?;
    report.warnings.extend(matcher.ambiguous_numbers(&names));
    Ok(report)
}

/// Reads the logs once for their names: a use may come before the record that names its key.
fn resolve_names(
    source: &RecordSource,
    names: &mut NameIndex,
    matcher: &mut RecordMatcher,
) -> Result<SearchReport> {
    let (mut used, mut progress) = (BTreeSet::new(), SearchProgress::new());
    source.read(|record| {
        progress.advance(false);
        names.add(&record);
        used.extend(matcher.users_and_keys(&record));
        Ok(())
    })?;
    drop(progress);
    matcher.resolve(names);
    // Scripts ask each file or HSM in turn, and one of them may have the name.
    if let Some(problem) = matcher.unknown_user(names) {
        eprintln!("warning: {problem}");
    }
    let warnings = Vec::from_iter(matcher.unnamed(names, &used));
    Ok(SearchReport { keys: matcher.named_keys(names), read: Vec::new(), warnings })
}

/// Says on standard error what was read, and what was not.
fn print_report(SearchReport { keys, read, warnings }: &SearchReport) {
    for (key, label) in keys.iter().take(LISTED_KEYS_MAX) {
        eprintln!("key {key:#x}: {}", escape::line(label));
    }
    if keys.len() > LISTED_KEYS_MAX {
        eprintln!("and {} more keys", keys.len() - LISTED_KEYS_MAX);
    }
    read.iter().for_each(|log| eprintln!("read {}", escape::line(log)));
    warnings.iter().for_each(|gap| eprintln!("warning: {}", escape::line(gap)));
}
