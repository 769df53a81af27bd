//! Reading and writing the crypto user's records as typed values.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use strongroom_client::Call as _;
use strongroom_wire::message::{
    HeldKey, PutRecord, ReadRecords, RecordContent, RecordVersion, RecordsReply, UserRecord,
    WriteRecords,
};

use super::{Attempt, ClusterError, Protocol, RecordSource};

/// The first byte of a value. A gateway refuses values of a later format, whose new fields it would ignore.
const FORMAT: u8 = 1;
const PAGE_RECORDS: u32 = 256;

/// The value of one kind of record (docs/spec/kms.md, docs/spec/kmip.md).
pub trait RecordValue: prost::Message + Default + Clone + 'static {
    /// A value that is computed only once for each version.
    type Derived: Send + Sync;

    /// Whether the HSMs must refuse the record's keys to all programs.
    fn disables_keys(&self) -> bool {
        false
    }

    /// The write of a new record with this value.
    fn put(&self, name: impl Into<String>, content: RecordContent) -> PutRecord {
        let value = [&[FORMAT], &self.encode_to_vec()[..]].concat();
        PutRecord {
            name: name.into(),
            content: Some(RecordContent { value, disabled: self.disables_keys(), ..content }),
            ..PutRecord::default()
        }
    }
}

/// One version of a record.
pub struct Record<T: RecordValue> {
    /// Its name.
    pub name: String,
    /// The log index of its last change; 0 if it is not yet written.
    pub version: u64,
    /// Its value.
    pub value: T,
    /// Parent and schedule.
    pub content: RecordContent,
    /// The keys that it holds.
    pub keys: Vec<HeldKey>,
    /// See [`RecordValue::Derived`].
    pub derived: OnceLock<T::Derived>,
}

impl<T: RecordValue> Record<T> {
    /// Decodes a record as an HSM has sent it.
    pub fn decode(
        UserRecord { name, version, content, keys }: UserRecord,
    ) -> Result<Self, ClusterError> {
        let mut content = content.unwrap_or_default();
        let bytes = std::mem::take(&mut content.value);
        let value = bytes.strip_prefix(&[FORMAT]).and_then(|bytes| T::decode(bytes).ok());
        let value = value.ok_or_else(|| {
            ClusterError::Unexpected(format!("A newer gateway wrote {name}: upgrade this one."))
        })?;
        Ok(Self { name, version, value, content, keys, derived: OnceLock::new() })
    }

    /// A record that is not yet written.
    pub fn unstored(name: String, value: T) -> Self {
        let content = RecordContent::default();
        Self { name, version: 0, value, content, keys: Vec::new(), derived: OnceLock::new() }
    }

    /// The last part of the name.
    pub fn id(&self) -> &str {
        self.name.rsplit('/').next().unwrap_or_default()
    }

    /// The key that it holds under this number.
    pub fn key(&self, number: u32) -> Option<&HeldKey> {
        self.keys.iter().rfind(|key| key.number == number)
    }

    /// The write of this record with a change.
    pub fn changed(&self, change: impl FnOnce(&mut T, &mut RecordContent)) -> PutRecord {
        let (mut value, mut content) = (self.value.clone(), self.content.clone());
        change(&mut value, &mut content);
        value.put(&self.name, content)
    }

    /// The content of a record that ends with this one.
    pub fn child(&self) -> RecordContent {
        RecordContent { parent: self.name.clone(), ..RecordContent::default() }
    }
}

/// Which records to list. An empty part restricts nothing.
#[derive(Clone, Copy, Default)]
pub struct RecordFilter<'a> {
    /// Names that begin with this.
    pub prefix: &'a str,
    /// Children of this record.
    pub parent: &'a str,
    /// Names after this one.
    pub after: &'a str,
}

impl<'a> RecordFilter<'a> {
    /// All records whose names begin with `prefix`.
    pub fn prefix(prefix: &'a str) -> Self {
        Self { prefix, ..Self::default() }
    }
}

impl<P: Protocol> Attempt<'_, P> {
    /// Reads a record. From now on the attempt depends on its version, or on its absence.
    pub fn get<T: RecordValue>(&self, name: &str) -> Result<Option<Arc<Record<T>>>, P::Error> {
        let cache = &self.cluster.cache;
        let mut found = cache.get(name).filter(|_| self.use_cache());
        if found.is_none() {
            let first = self.read(RecordFilter::prefix(name), 1)?.records.pop();
            match first.filter(|record| record.name == name) {
                Some(record) => found = Some(cache.put(Record::decode(record).map_err(P::error)?)),
                None => cache.remove(name),
            }
        }
        self.depend_on(name, found.as_ref().map_or(0, |record| record.version));
        Ok(found)
    }

    /// A record that may be old, without asking an HSM. The attempt does not depend on it.
    pub fn cached<T: RecordValue>(&self, name: &str) -> Option<Arc<Record<T>>> {
        self.cluster.cache.get(name)
    }

    /// Whether a record with this prefix fits. If one does, the attempt depends on it.
    pub fn any<T: RecordValue>(
        &self,
        prefix: &str,
        fits: impl Fn(&T) -> bool,
    ) -> Result<bool, P::Error> {
        let cache = &self.cluster.cache;
        let mut known = cache.with_prefix::<T>(prefix);
        if !self.use_cache() {
            let current = self.all(prefix)?;
            known.iter().for_each(|record| cache.remove(&record.name));
            known = current.into_iter().map(|record| cache.put(record)).collect();
        }
        let found = known.iter().find(|record| fits(&record.value));
        Ok(found.inspect(|record| self.depend_on(&record.name, record.version)).is_some())
    }

    /// All records with this prefix.
    pub fn all<T: RecordValue>(&self, prefix: &str) -> Result<Vec<Record<T>>, P::Error> {
        self.list(RecordFilter::prefix(prefix), usize::MAX, |_| true)
    }

    /// The first `max` records that fit, in the order of their names. The attempt does not depend on them.
    pub fn list<T: RecordValue>(
        &self,
        listing: RecordFilter<'_>,
        max: usize,
        fits: impl Fn(&Record<T>) -> bool,
    ) -> Result<Vec<Record<T>>, P::Error> {
        let (mut found, mut after) = (Vec::new(), listing.after.to_owned());
        loop {
            let page = self.read(RecordFilter { after: &after, ..listing }, PAGE_RECORDS)?;
            for record in page.records {
                after.clone_from(&record.name);
                found.extend(Some(Record::decode(record).map_err(P::error)?).filter(&fits));
            }
            if !page.more || found.len() >= max {
                found.truncate(max);
                return Ok(found);
            }
        }
    }

    /// Writes records and deletes others, in one log entry.
    pub fn write(&self, puts: Vec<PutRecord>, deletes: Vec<String>) -> Result<(), P::Error> {
        let names: Vec<String> =
            puts.iter().map(|put| &put.name).chain(&deletes).cloned().collect();
        self.hsm().write_records(WriteRecords { puts, deletes }).map_err(P::error)?;
        // The attempt's own change is no reason to run it again.
        self.read.borrow_mut().clear();
        names.iter().for_each(|name| self.cluster.cache.remove(name));
        Ok(())
    }

    /// Writes one record.
    pub fn put(&self, put: PutRecord) -> Result<(), P::Error> {
        self.write(vec![put], Vec::new())
    }

    /// Deletes one record, with its keys and children.
    pub fn delete(&self, name: &str) -> Result<(), P::Error> {
        self.write(Vec::new(), vec![name.to_owned()])
    }

    fn read(
        &self,
        RecordFilter { prefix, parent, after }: RecordFilter<'_>,
        max: u32,
    ) -> Result<RecordsReply, P::Error> {
        let [prefix, parent, after] = [prefix, parent, after].map(str::to_owned);
        let request =
            ReadRecords { prefix, after, parent, max, fresh: self.source == RecordSource::Fresh };
        let reply = self.hsm().read_records(request).map_err(P::error)?;
        self.hsm_time_ms.set(reply.time_ms);
        self.cluster.level.store(reply.level, Ordering::Relaxed);
        // Unless it was asked for fresh records, the HSM may be behind.
        self.use_cache();
        Ok(reply)
    }

    fn depend_on(&self, name: &str, version: u64) {
        let condition = RecordVersion { name: name.to_owned(), version };
        let mut read = self.read.borrow_mut();
        if !read.contains(&condition) {
            read.push(condition);
        }
    }
}
