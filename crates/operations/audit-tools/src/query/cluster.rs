//! Reads all logs of a cluster: each from the archive as far as that goes, and the rest from its HSM.

use std::collections::BTreeMap;

use strongroom_audit::{Checkpoint, Record};
use strongroom_aws::storage::{Storage, StorageLocation};
use strongroom_client::pkcs11::CKR_DEVICE_ERROR;
use strongroom_client::{Call as _, Client};
use strongroom_provisioner::{Error, Result, bail};
use strongroom_wire::message::AuditStatusReply;

use super::coverage::{LogCoverage, LogEnd, LogName};
use super::{NameIndex, in_file};
use crate::archive::{ArchivedFile, short};
use crate::{export, source};

/// The logs of a cluster, up to their ends at the time of [`ClusterLogs::open`].
pub struct ClusterLogs {
    client: Client,
    archive: Option<(StorageLocation, Storage)>,
    logs: BTreeMap<LogName, LogParts>,
    /// The members that did not answer, and why.
    unread: Vec<(String, String)>,
}

#[derive(Default)]
struct LogParts {
    /// Their names in the archive, by first record.
    files: Vec<String>,
    live: Option<AuditStatusReply>,
}

/// Where a record was read.
pub struct LogPosition<'a> {
    /// Tells the logs of one query apart.
    pub log: usize,
    /// The log's HSM.
    pub hsm_id: &'a str,
    /// The time of the log's last checkpoint before the record.
    pub checkpoint_ms: u64,
}

impl ClusterLogs {
    /// Lists the archive, and asks each HSM for the extent of its log.
    ///
    /// # Errors
    /// If the archive can't be listed, or no HSM answers.
    pub fn open(client: Client, archive: Option<&str>) -> Result<Self> {
        let mut this = Self { client, archive: None, logs: BTreeMap::new(), unread: Vec::new() };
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
        let cluster = self.client.info().cluster_id;
        let storage = Storage::open(&location).map_err(Error::io(location.to_string()))?;
        let mut files = storage.list(&cluster).map_err(Error::io(location.to_string()))?;
        files.sort();
        for (name, _) in files {
            let Some(file) = ArchivedFile::parse(&name) else { continue };
            let log = self.logs.entry((file.hsm_id.to_owned(), file.chain.to_owned())).or_default();
            log.files.push(format!("{cluster}/{name}"));
        }
        if self.logs.is_empty() {
            bail!(
                "{} has no archived log: give the place that has the directory {cluster}, as in `audit export --archive` or \
                 the servers' --audit-to. Give the files of a plain `audit export` as arguments instead",
                location.join(&cluster)
            );
        }
        self.archive = Some((location, storage));
        Ok(())
    }

    /// The present users. The logs may have lost their names.
    ///
    /// # Errors
    /// If the cluster does not list them.
    pub fn present_users(&self) -> Result<NameIndex> {
        let mut names = NameIndex::default();
        for user in self.client.session(0).list_users()?.users {
            names.add_user(user.id, u64::MAX, user.user);
        }
        Ok(names)
    }

    /// Calls `each` with every record once, log by log. A log that can't be read becomes a gap.
    ///
    /// # Errors
    /// The closure's.
    pub fn read(
        &self,
        mut each: impl FnMut(&LogPosition<'_>, Record) -> Result,
    ) -> Result<LogCoverage> {
        let mut coverage = LogCoverage::default();
        for (hsm_id, error) in &self.unread {
            coverage.add_failure(format!("{hsm_id} was not read: {error}"));
        }
        let cure = if self.archive.is_some() { "" } else { ": add --archive" };
        for (log, (name, parts)) in self.logs.iter().enumerate() {
            let position = LogPosition { log, hsm_id: &name.0, checkpoint_ms: 0 };
            let (coverage, each) = (&mut coverage, &mut each);
            let mut reader = LogReader {
                position,
                coverage,
                each,
                cure,
                last: 0,
                last_hash: [0; 32],
                count: 0,
                has_failed: false,
            };
            for file in &parts.files {
                let result = self.read_file(file, |record| reader.add(record));
                reader.end_part(result)?;
            }
            let archived = reader.count;
            if let Some(status) = &parts.live {
                let result = self.read_hsm(status, &mut reader);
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
        let heads = self.logs.values().flat_map(|log| &log.live).flat_map(|status| &status.heads);
        for head in heads.filter_map(|head| Checkpoint::from_bytes(&head.checkpoint)) {
            coverage.add_head(&head.hsm_id, &head.chain_id, head.sequence);
        }
        coverage.finish(&Vec::from_iter(self.unread.iter().map(|(id, _)| id.as_str())), cure);
        Ok(coverage)
    }

    fn read_file(&self, name: &str, each: impl FnMut(Record) -> Result) -> Result {
        let Some((location, storage)) = &self.archive else { return Ok(()) };
        if let StorageLocation::Directory(path) = location.join(name) {
            return in_file(&path, each);
        }
        let scratch =
            tempfile::tempdir().map_err(Error::io("cannot make a temporary directory"))?;
        let copy = scratch.path().join(name.replace('/', "_"));
        storage.get(name, &copy).map_err(Error::io(location.join(name).to_string()))?;
        in_file(&copy, each)
    }

    fn read_hsm(&self, status: &AuditStatusReply, reader: &mut LogReader<'_>) -> Result {
        const DIFFERS: &str = "its log differs from the archived one: it may run from an older copy of its disk. Read it with --hsm";
        let (archived, archived_hash) = (reader.last, reader.last_hash);
        if archived > status.last {
            bail!("{DIFFERS}");
        }
        let from = status.first.max(archived);
        source::each_record(&self.client, &status.hsm_id, from, status.last, |record| {
            if record.sequence == archived && record.hash != archived_hash {
                bail!("{DIFFERS}");
            }
            reader.add(record)
        })?;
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
    each: &'a mut dyn FnMut(&LogPosition<'_>, Record) -> Result,
    /// Follows the description of a gap.
    cure: &'a str,
    last: u64,
    last_hash: [u8; 32],
    count: u64,
    /// `each` has failed, as opposed to the reading.
    has_failed: bool,
}

impl LogReader<'_> {
    fn add(&mut self, record: Record) -> Result {
        let hsm_id = self.position.hsm_id;
        if record.sequence <= self.last {
            return Ok(());
        }
        if record.sequence > self.last + 1 {
            let (first, last, cure) = (self.last + 1, record.sequence - 1, self.cure);
            self.coverage.add_gap(format!(
                "{hsm_id}: records {first} to {last} were pruned, and not read{cure}"
            ));
        }
        (self.last, self.last_hash) = (record.sequence, record.hash);
        self.count += 1;
        if let Some(time_ms) = self.coverage.add_record(hsm_id, &record) {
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
