//! Queries of a whole cluster.
//!
//! A query reads its period once, with the names that the cluster has now. It reads other periods only for a name that it
//! still lacks, and its own again only if a name has turned out to stand for more.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::ControlFlow;

use prost::Message as _;
use serde_json::Value;
use strongroom_audit::callers::{AttributedUse, UseReader};
use strongroom_audit::records::ChangeRecord;
use strongroom_audit::{Record, RecordKind, json};
use strongroom_client::Client;
use strongroom_pki::calendar::{self, DAY_SECONDS};
use strongroom_provisioner::{Result, bail};

use super::cluster::{ClusterLogs, LogPosition};
use super::time_order::TimeOrder;
use super::{NameIndex, RecordFilter, RecordMatcher, UseSummary, live_names, names};

/// The refusals that no log has.
pub const UNLOGGED_REFUSALS: &str = "the logs never have: refusals of KMS and KMIP requests without a valid credential, or that are \
    throttled, unreadable, or about an unknown alias or ciphertext (the gateways' event files have those); the key of \
    a refused XKS request, and such a request at all if its key is disabled or not the access key's; refusals \
    without a login; and what Java, OpenSSL or a library or gateway before version 0.6.0 refuses without asking an HSM";

/// The periods, in seconds, in which the newest records are looked for before all time.
const RECENT_SECONDS: [u64; 4] = [600, 4 * 3600, 2 * DAY_SECONDS, 30 * DAY_SECONDS];

/// A filter, and the logs that it is for.
pub struct ClusterSearch {
    logs: ClusterLogs,
    matcher: RecordMatcher,
    names: NameIndex,
    /// Whether the answer has only uses of keys, so that missing changes don't matter.
    is_of_uses: bool,
    /// What the last pass has read and missed.
    pub report: SearchReport,
    /// Called for each record that is read.
    pub progress: Box<dyn FnMut()>,
}

/// What people should know beside an answer.
#[derive(Default)]
pub struct SearchReport {
    /// The keys that the filter's name stands for, each with its label.
    pub keys: Vec<(u64, String)>,
    /// For each log, the records that were read.
    pub read: Vec<String>,
    /// Why the answer may be incomplete.
    pub warnings: Vec<String>,
}

/// JSON lines as `audit query` prints them, and what the logs may lack.
#[derive(Clone)]
pub struct SearchResult {
    /// The lines.
    pub lines: Vec<Value>,
    /// For people.
    pub warnings: Vec<String>,
}

/// What a pass learns beside its answer.
#[derive(Default)]
struct PassFindings {
    /// The users and keys of the period's uses.
    used: BTreeSet<(u32, Option<u64>)>,
    unlogged: BTreeSet<&'static str>,
}

/// A record of a pass, with all that is needed to match it.
struct PassRecord<'a> {
    matcher: &'a RecordMatcher,
    reader: &'a mut UseReader,
    position: &'a LogPosition<'a>,
    record: &'a Record,
}

impl ClusterSearch {
    /// Lists the logs, and asks the cluster for the filter's names.
    ///
    /// # Errors
    /// If no HSM answers, or nothing can match.
    pub fn open(client: Client, archive: Option<&str>, filter: RecordFilter) -> Result<Self> {
        let (mut matcher, mut names) = (RecordMatcher::new(filter)?, NameIndex::default());
        let logs = ClusterLogs::open(client, archive)?;
        live_names::add_users(&logs.client, &mut names)?;
        match (matcher.handle(), &matcher.filter().key) {
            (Some(handle), _) => live_names::add_key(&logs.client, &mut names, handle),
            (None, Some(name)) => {
                live_names::add_keys_named(&logs.client, &mut names, names::search_text(name));
            }
            (None, None) => {}
        }
        matcher.resolve(&names);
        Ok(Self {
            logs,
            matcher,
            names,
            is_of_uses: false,
            report: SearchReport::default(),
            progress: Box::new(|| {}),
        })
    }

    /// Calls `print` with all matches, in time order.
    ///
    /// # Errors
    /// If a name is unknown, the matches can't be sorted, or the closure's.
    pub fn in_time_order(&mut self, mut print: impl FnMut(Value) -> Result) -> Result {
        self.is_of_uses = false;
        let order = self.read(|order: &mut TimeOrder, it| {
            order.add(it.position, it.matcher.matching(it.reader, it.record))
        })?;
        self.progress = Box::new(|| {});
        let mut is_empty = true;
        order.finish(&self.names, |line| {
            is_empty = false;
            print(line)
        })?;
        self.warn_of_numbers(is_empty);
        Ok(())
    }

    /// The last `count` matches that `is_wanted` takes, newest first. It takes all uses of keys.
    ///
    /// # Errors
    /// If a name is unknown, or the matches can't be sorted.
    pub fn newest(
        &mut self,
        count: usize,
        is_wanted: impl Fn(&Value) -> bool,
    ) -> Result<SearchResult> {
        self.is_of_uses = false;
        let period_ms = self.matcher.period_ms();
        let end_ms = period_ms.end.min(calendar::now() * 1000);
        let starts = RECENT_SECONDS.map(|seconds| end_ms.saturating_sub(seconds * 1000));
        let mut lines = Vec::new();
        for start_ms in
            starts.into_iter().filter(|it| *it > period_ms.start).chain([period_ms.start])
        {
            self.matcher.set_since_ms(start_ms);
            lines = self.newest_in_period(count, &is_wanted)?;
            if lines.len() == count {
                break;
            }
        }
        Ok(self.result(lines))
    }

    fn newest_in_period(
        &mut self,
        count: usize,
        is_wanted: impl Fn(&Value) -> bool,
    ) -> Result<Vec<Value>> {
        let tails = self.read(|tails: &mut BTreeMap<_, VecDeque<_>>, it| {
            let PassRecord { matcher, reader, position, record } = it;
            let lines = if record.kind == RecordKind::Uses {
                // JSON costs far more than the rest.
                let mut uses = matcher.matching_uses(reader, record);
                uses.sort_by_key(|it| it.one.time_ms);
                let last = uses.iter().skip(uses.len().saturating_sub(count));
                last.map(|it| json::of_use(record, it)).collect()
            } else {
                Vec::from_iter(matcher.matching(reader, record).into_iter().filter(&is_wanted))
            };
            if !lines.is_empty() {
                let tail = tails.entry((position.log, position.hsm_id.to_owned())).or_default();
                tail.push_back((position.checkpoint_ms, lines));
                tail.drain(..tail.len().saturating_sub(count));
            }
            Ok(())
        })?;
        let (mut order, mut lines) = (TimeOrder::default(), VecDeque::new());
        for ((log, hsm_id), tail) in tails {
            for (checkpoint_ms, lines) in tail {
                order.add(&LogPosition { log, hsm_id: &hsm_id, checkpoint_ms }, lines)?;
            }
        }
        order.finish(&self.names, |line| {
            lines.push_front(line);
            lines.truncate(count);
            Ok(())
        })?;
        Ok(lines.into())
    }

    /// The sums of the matching uses, and what `add` makes of them.
    ///
    /// # Errors
    /// If a name is unknown.
    pub fn summary<T: Default>(
        &mut self,
        add: impl Fn(&mut T, &AttributedUse<'_>),
    ) -> Result<(SearchResult, T)> {
        self.is_of_uses = true;
        let (summary, folded) = self.read(|(summary, folded): &mut (UseSummary, T), it| {
            for one in it.matcher.matching_uses(it.reader, it.record) {
                summary.add(&one);
                add(folded, &one);
            }
            Ok(())
        })?;
        self.progress = Box::new(|| {});
        let lines = summary.lines(&self.names).collect();
        Ok((self.result(lines), folded))
    }

    /// Folds the period's records into an answer, from the start again if the filter's names grow.
    fn read<T: Default>(
        &mut self,
        mut add: impl FnMut(&mut T, PassRecord<'_>) -> Result,
    ) -> Result<T> {
        let Self { logs, matcher, names, is_of_uses, report, progress } = self;
        loop {
            let (mut answer, mut reader, mut found) =
                (T::default(), UseReader::default(), PassFindings::default());
            let mut each = |position: &LogPosition<'_>, record: Record| {
                progress();
                names.add(&record);
                found.add(matcher, &record);
                add(
                    &mut answer,
                    PassRecord { matcher, reader: &mut reader, position, record: &record },
                )
            };
            let (coverage, skipped) =
                logs.read(&matcher.period_ms(), matcher.needs_names(), &mut each)?;
            for handle in BTreeSet::from_iter(found.used.iter().filter_map(|(_, key)| *key)) {
                if !names.has_key(handle) {
                    live_names::add_key(&logs.client, names, handle);
                }
            }
            let mut has_grown = matcher.resolve(names);
            if matcher.lacks_names(names, &found.used) {
                logs.read_skipped(skipped, |record| {
                    progress();
                    match record {
                        Some(record) => names.add(&record),
                        None => {
                            has_grown |= matcher.resolve(names);
                            if !matcher.lacks_names(names, &found.used) {
                                return ControlFlow::Break(());
                            }
                        }
                    }
                    ControlFlow::Continue(())
                });
            }
            if has_grown {
                continue;
            }
            let mut warnings = coverage.gaps_since(matcher.since_ms());
            let unknown = matcher.unknown_key(names).or_else(|| matcher.unknown_user(names));
            warnings.extend(matcher.unnamed(names, &found.used).filter(|_| unknown.is_none()));
            warnings.extend(found.unlogged.into_iter().filter(|_| !*is_of_uses).map(str::to_owned));
            *report =
                SearchReport { keys: matcher.named_keys(names), read: coverage.read, warnings };
            if let Some(problem) = unknown {
                bail!("{problem}");
            }
            return Ok(answer);
        }
    }

    fn warn_of_numbers(&mut self, is_empty: bool) {
        self.report.warnings.extend(self.matcher.ambiguous_numbers(&self.names));
        self.report.warnings.extend(self.matcher.unknown_numbers(&self.names).filter(|_| is_empty));
    }

    fn result(&mut self, lines: Vec<Value>) -> SearchResult {
        self.warn_of_numbers(lines.is_empty());
        SearchResult { lines, warnings: self.report.warnings.clone() }
    }
}

impl PassFindings {
    fn add(&mut self, matcher: &RecordMatcher, record: &Record) {
        self.used.extend(matcher.users_and_keys(record));
        let RecordFilter { key, caller, refused, .. } = matcher.filter();
        if (*refused || key.is_some() || caller.is_some())
            && matches!(record.kind, RecordKind::Change | RecordKind::Event)
        {
            let change = ChangeRecord::decode(&*record.body).unwrap_or_default();
            self.unlogged.extend(matcher.unlogged(&change));
        }
    }
}
