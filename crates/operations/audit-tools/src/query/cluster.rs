//! Reads a period of all logs of a cluster: each from the archive as far as that goes, and the rest from its HSM.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range, RangeInclusive};

use strongroom_audit::{Checkpoint, Record};
use strongroom_aws::storage::{Storage, StorageLocation};
use strongroom_client::Client;
use strongroom_client::pkcs11::CKR_DEVICE_ERROR;
use strongroom_provisioner::{Error, Result, bail};
use strongroom_wire::message::AuditStatusReply;

use super::coverage::{LogCoverage, LogEnd, LogName};
use super::{in_archived_file, seek};
use crate::archive::{ArchivedFile, short};
use crate::archive_index::{self, IndexEntry};
use crate::{export, source};

/// The logs of a cluster, up to their ends at the time of [`ClusterLogs::open`].
pub(super) struct ClusterLogs {
    pub(super) client: Client,
    archive: Option<(StorageLocation, Storage)>,
    cluster_id: String,
    logs: BTreeMap<LogName, LogParts>,
    /// The members that did not answer, and why.
    unread: Vec<(String, String)>,
}

#[derive(Default)]
struct LogParts {
    /// Their names in the cluster's directory, by first record, each with its entry if it is indexed.
    files: Vec<(String, Option<IndexEntry>)>,
    live: Option<AuditStatusReply>,
}

/// Where a record was read.
pub(super) struct LogPosition<'a> {
    /// Tells the logs of one query apart.
    pub(super) log: usize,
    /// The log's HSM.
    pub(super) hsm_id: &'a str,
    /// The time of the log's last checkpoint before the record.
    pub(super) checkpoint_ms: u64,
}

/// Takes the records of a period. It also gets some others, for their names.
pub(super) type RecordSink<'a> = &'a mut dyn FnMut(&LogPosition<'_>, Record) -> Result;

/// A part of a log that is outside the period, and was not read.
pub(super) enum SkippedPart {
    File { name: String, to_ms: u64 },
    OnHsm { hsm_id: String, records: RangeInclusive<u64> },
}

impl ClusterLogs {
    /// Lists the archive, and asks each HSM for the extent of its log.
    ///
    /// # Errors
    /// If the archive can't be listed, or no HSM answers.
    pub(super) fn open(client: Client, archive: Option<&str>) -> Result<Self> {
        let cluster_id = client.info().cluster_id;
        let mut this =
            Self { client, archive: None, cluster_id, logs: BTreeMap::new(), unread: Vec::new() };
        // The archive comes first, so that it is never ahead of an HSM.
        if let Some(archive) = archive {
            this.list_archive(archive.into())?;
        }
        let hsms = export::hsms(&this.client, &[])?;
        for hsm_id in &hsms {
            // Without a signature, the extent may lack the changes of the last 100 ms.
            match this.client.audit_status(hsm_id, true) {
                Ok(status) => {
                    let name = (status.hsm_id.clone(), short(&status.chain_id));
                    this.logs.entry(name).or_default().live = Some(status);
                }
                Err(error) if this.unread.len() + 1 == hsms.len() => return Err(error.into()),
                // The request has gone on to the other HSMs, whose refusals would mislead.
                Err(error) if error.ckr() == CKR_DEVICE_ERROR => {
                    this.unread.push((hsm_id.clone(), "it does not answer".to_owned()))
                }
                Err(error) => this.unread.push((hsm_id.clone(), error.to_string())),
            }
        }
        Ok(this)
    }

    fn list_archive(&mut self, location: StorageLocation) -> Result {
        let (cluster, failed) = (&self.cluster_id, || Error::io(location.to_string()));
        let storage = Storage::open(&location).map_err(failed())?;
        let mut files = storage.list(cluster).map_err(failed())?;
        // A reader may lack the right to list it.
        let mut index = archive_index::list(&storage, cluster).unwrap_or_default();
        files.sort();
        for (name, _) in files {
            let Some(file) = ArchivedFile::parse(&name) else { continue };
            let log = self.logs.entry((file.hsm_id.to_owned(), file.chain.to_owned())).or_default();
            let entry = index.remove(&name).flatten();
            log.files.push((name, entry));
        }
        if self.logs.is_empty() {
            bail!(
                "{} has no archived log: give the place that has the directory {cluster}, as in `audit export --archive` or \
                 the servers' --audit-to. Give the files of a plain `audit export` as arguments instead",
                location.join(cluster)
            );
        }
        self.archive = Some((location, storage));
        Ok(())
    }

    /// Reads every record of the period once, log by log. A log that can't be read becomes a gap. With `needs_names`, it
    /// also reads the later records that may have ended a name.
    ///
    /// # Errors
    /// The closure's.
    pub(super) fn read(
        &self,
        period_ms: &Range<u64>,
        needs_names: bool,
        each: RecordSink<'_>,
    ) -> Result<(LogCoverage, Vec<SkippedPart>)> {
        let (mut coverage, mut skipped) = (LogCoverage::default(), Vec::new());
        for (hsm_id, error) in &self.unread {
            coverage.add_failure(format!("{hsm_id} was not read: {error}"));
        }
        let heads = self.logs.values().flat_map(|log| &log.live).flat_map(|status| &status.heads);
        let heads = Vec::from_iter(heads.filter_map(|it| Checkpoint::from_bytes(&it.checkpoint)));
        let mut former = BTreeSet::from_iter(heads.iter().map(|it| &*it.hsm_id));
        former.extend(self.logs.keys().map(|(hsm_id, _)| &**hsm_id));
        let live =
            self.logs.iter().filter(|(_, parts)| parts.live.is_some()).map(|((id, _), _)| id);
        live.chain(self.unread.iter().map(|(id, _)| id)).for_each(|id| _ = former.remove(&**id));
        let cure = if self.archive.is_some() { "" } else { ": add --archive" };
        for (log, (name, parts)) in self.logs.iter().enumerate() {
            let mut reader = LogReader {
                position: LogPosition { log, hsm_id: &name.0, checkpoint_ms: 0 },
                coverage: &mut coverage,
                skipped: &mut skipped,
                each: &mut *each,
                cure,
                last: 0,
                last_hash: String::new(),
                count: 0,
                has_failed: false,
            };
            for (file, entry) in &parts.files {
                let is_outside =
                    |it: &IndexEntry| it.to_ms < period_ms.start || it.from_ms >= period_ms.end;
                let result = match entry.filter(is_outside) {
                    Some(entry) => {
                        let needs_names = needs_names && entry.to_ms >= period_ms.start;
                        self.skip_file(file, entry, needs_names, &mut reader)
                    }
                    None => self.read_file(file, |record| reader.add(record)),
                };
                reader.end_part(result)?;
            }
            let archived = reader.count;
            if let Some(status) = &parts.live {
                // Only the record of a former HSM's removal tells whether its log matters.
                let may_seek = former.iter().all(|it| reader.coverage.has_removal(it));
                let since_ms = if may_seek { period_ms.start } else { 0 };
                let result = self.read_hsm(status, since_ms, &mut reader);
                reader.end_part(result)?;
            }
            let end = LogEnd { record: reader.last, checkpoint_ms: reader.position.checkpoint_ms };
            let count = reader.count;
            coverage.read.push(format!(
                "{}: {} records from the HSM, {archived} from the archive",
                name.0,
                count - archived
            ));
            coverage.end_log(name, parts.live.is_none().then_some(end));
        }
        heads
            .iter()
            .for_each(|head| coverage.add_head(&head.hsm_id, &head.chain_id, head.sequence));
        coverage.finish(&Vec::from_iter(self.unread.iter().map(|(id, _)| id.as_str())), cure);
        Ok((coverage, skipped))
    }

    /// Reads skipped parts, the latest first. `each` gets their records, and after each part `None`; then it may break.
    pub(super) fn read_skipped(
        &self,
        mut parts: Vec<SkippedPart>,
        mut each: impl FnMut(Option<Record>) -> ControlFlow<()>,
    ) {
        parts.sort_by_key(|part| match part {
            SkippedPart::File { to_ms, .. } => *to_ms,
            SkippedPart::OnHsm { .. } => u64::MAX,
        });
        while let Some(part) = parts.pop() {
            let add = |record| {
                _ = each(Some(record));
                Ok(())
            };
            // The names that a part keeps to itself are reported as missing.
            _ = match part {
                SkippedPart::File { name, .. } => self.read_file(&name, add),
                SkippedPart::OnHsm { hsm_id, records } => source::each_record(
                    &self.client,
                    &hsm_id,
                    *records.start(),
                    *records.end(),
                    add,
                ),
            };
            if each(None).is_break() {
                break;
            }
        }
    }

    fn read_file(&self, name: &str, each: impl FnMut(Record) -> Result) -> Result {
        self.read_path(&format!("{}/{name}", self.cluster_id), each)
    }

    fn read_path(&self, path: &str, each: impl FnMut(Record) -> Result) -> Result {
        let Some((location, storage)) = &self.archive else { return Ok(()) };
        in_archived_file((location, storage), path, &std::env::temp_dir(), each)
    }

    /// Takes from a file's name and from its index file what a query of another period needs.
    fn skip_file(
        &self,
        name: &str,
        entry: IndexEntry,
        needs_names: bool,
        reader: &mut LogReader<'_>,
    ) -> Result {
        let Some(file) = ArchivedFile::parse(name).filter(|it| it.last > reader.last) else {
            return Ok(());
        };
        let known = reader.last;
        reader.advance(file.first..=file.last, file.hash.to_owned());
        reader.add_checkpoint(entry.from_ms);
        let mut result = Ok(());
        if entry.has_members || needs_names && entry.has_names {
            let add = |it: Record| if it.sequence > known { reader.pass_on(it) } else { Ok(()) };
            result = self.read_path(&entry.path(&self.cluster_id, name), add);
        }
        reader.add_checkpoint(entry.to_ms);
        reader.skipped.push(SkippedPart::File { name: name.to_owned(), to_ms: entry.to_ms });
        result
    }

    fn read_hsm(
        &self,
        status: &AuditStatusReply,
        since_ms: u64,
        reader: &mut LogReader<'_>,
    ) -> Result {
        let (hsm_id, archived) = (&status.hsm_id, reader.last);
        let differs = archived > status.last
            || archived >= status.first.max(1)
                && (self.client.audit_records(hsm_id, archived)?.first()).is_some_and(|it| {
                    it.sequence == archived && short(&it.hash) != reader.last_hash
                });
        if differs {
            bail!(
                "its log differs from the archived one: it may run from an older copy of its disk. Read it with --hsm"
            );
        }
        let mut from = status.first.max(archived + 1);
        let next_checkpoint = |from| seek::next_checkpoint(&self.client, hsm_id, from);
        if since_ms > 0
            && let Some(first) = next_checkpoint(from)?
            && let Some((last, last_ms)) =
                seek::last_before(since_ms, first, status.last, next_checkpoint)?
        {
            reader.advance(from..=last, String::new());
            [first.1, last_ms].into_iter().for_each(|it| reader.add_checkpoint(it));
            reader
                .skipped
                .push(SkippedPart::OnHsm { hsm_id: hsm_id.clone(), records: from..=last });
            from = last + 1;
        }
        source::each_record(&self.client, hsm_id, from, status.last, |record| reader.add(record))?;
        if reader.last < status.last {
            bail!("its records after {} were pruned meanwhile: repeat the query", reader.last);
        }
        Ok(())
    }
}

/// Passes on the records of one log, whose parts may overlap or leave gaps.
struct LogReader<'a> {
    position: LogPosition<'a>,
    coverage: &'a mut LogCoverage,
    skipped: &'a mut Vec<SkippedPart>,
    each: RecordSink<'a>,
    /// Follows the description of a gap.
    cure: &'a str,
    last: u64,
    /// As [`short`] gives it.
    last_hash: String,
    count: u64,
    /// `each` has failed, as opposed to the reading.
    has_failed: bool,
}

impl LogReader<'_> {
    fn add(&mut self, record: Record) -> Result {
        if record.sequence <= self.last {
            return Ok(());
        }
        self.advance(record.sequence..=record.sequence, short(&record.hash));
        self.count += 1;
        self.pass_on(record)
    }

    /// Moves past these records.
    fn advance(&mut self, records: RangeInclusive<u64>, last_hash: String) {
        if *records.start() > self.last + 1 {
            let (hsm_id, first, last) = (self.position.hsm_id, self.last + 1, records.start() - 1);
            self.coverage.add_gap(format!(
                "{hsm_id}: records {first} to {last} were pruned, and not read{}",
                self.cure
            ));
        }
        (self.last, self.last_hash) = (*records.end(), last_hash);
    }

    fn add_checkpoint(&mut self, time_ms: u64) {
        self.coverage.add_checkpoint(time_ms);
        self.position.checkpoint_ms = time_ms;
    }

    fn pass_on(&mut self, record: Record) -> Result {
        if let Some(time_ms) = self.coverage.add_record(self.position.hsm_id, &record) {
            self.position.checkpoint_ms = time_ms;
        }
        (self.each)(&self.position, record).inspect_err(|_| self.has_failed = true)
    }

    fn end_part(&mut self, result: Result) -> Result {
        match result {
            Err(error) if !self.has_failed => {
                let hsm_id = self.position.hsm_id;
                self.coverage.add_failure(format!("{hsm_id} was not read in full: {error}"));
                Ok(())
            }
            result => result,
        }
    }
}
