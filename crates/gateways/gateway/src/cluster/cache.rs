//! Records as they were last read. Any of them may be old.

use std::any::Any;
use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};
use std::sync::{Arc, PoisonError, RwLock};

use super::{Record, RecordValue};

/// At about this size the cache starts again from nothing.
const BYTES_MAX: usize = 64 * 1024 * 1024;

#[derive(Default)]
pub(super) struct RecordCache(RwLock<CacheEntries>);

#[derive(Default)]
struct CacheEntries {
    by_name: BTreeMap<String, Arc<dyn Any + Send + Sync>>,
    /// Counts replaced records too.
    bytes: usize,
}

impl RecordCache {
    pub(super) fn get<T: RecordValue>(&self, name: &str) -> Option<Arc<Record<T>>> {
        let entries = self.0.read().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(entries.by_name.get(name)?).downcast().ok()
    }

    pub(super) fn with_prefix<T: RecordValue>(&self, prefix: &str) -> Vec<Arc<Record<T>>> {
        let entries = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let from = entries.by_name.range::<str, _>((Included(prefix), Unbounded));
        let found = from.take_while(|(name, _)| name.starts_with(prefix));
        found.filter_map(|(_, record)| Arc::clone(record).downcast().ok()).collect()
    }

    /// Keeps a record. If it has this version already, it returns that one, with what was derived from it.
    pub(super) fn put<T: RecordValue>(&self, record: Record<T>) -> Arc<Record<T>> {
        if let Some(same) = self.get(&record.name).filter(|known| known.version == record.version) {
            return same;
        }
        let mut entries = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if entries.bytes > BYTES_MAX {
            *entries = CacheEntries::default();
        }
        entries.bytes += 1024 + 4 * record.value.encoded_len() + size_of_val(&record.keys[..]);
        let record = Arc::new(record);
        entries.by_name.insert(record.name.clone(), Arc::clone(&record) as _);
        record
    }

    pub(super) fn remove(&self, name: &str) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).by_name.remove(name);
    }
}
