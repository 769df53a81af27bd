//! Unsealed objects that were used lately, so that a key is parsed once and not for each signature.
//!
//! [`ContentCache`] is shared by all connections and owns what it holds: an object that is destroyed is dropped here, and
//! wiped when the last operation on it ends. [`CachedAuthorization`] belongs to one connection. It holds an authorisation, its
//! validity, and a weak reference to the content.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

use strongroom_vault::{AttributeFlags, Handle, LogIndex, ObjectId, ObjectMetadata};

use crate::keys::rules::EffectivePolicy;
use crate::lock;
use crate::masking::content::ObjectContent;

/// Shards of the shared cache: connections that miss rarely meet in one.
const SHARDS: usize = 16;
/// Objects of one shard.
const SHARD_OBJECTS_MAX: usize = 256;
/// Objects in one connection's own cache.
const HOT_OBJECTS_MAX: usize = 128;

/// The shared cache.
#[derive(Default)]
pub(crate) struct ContentCache {
    shards: [Mutex<CacheShard>; SHARDS],
}

#[derive(Default)]
struct CacheShard {
    /// A use counter, for evicting the least recently used object.
    clock: u64,
    objects: HashMap<ObjectId, CacheEntry>,
}

struct CacheEntry {
    used: u64,
    handle: Handle,
    content: Arc<ObjectContent>,
}

impl ContentCache {
    pub(crate) fn get(&self, id: ObjectId) -> Option<Arc<ObjectContent>> {
        let mut shard = self.shard(id);
        shard.clock += 1;
        let now = shard.clock;
        let entry = shard.objects.get_mut(&id)?;
        entry.used = now;
        Some(Arc::clone(&entry.content))
    }

    pub(crate) fn put(&self, handle: Handle, id: ObjectId, content: Arc<ObjectContent>) {
        let mut shard = self.shard(id);
        shard.clock += 1;
        let now = shard.clock;
        if shard.objects.len() >= SHARD_OBJECTS_MAX && !shard.objects.contains_key(&id) {
            let oldest = shard.objects.iter().min_by_key(|(_, entry)| entry.used);
            if let Some(oldest) = oldest.map(|(id, _)| *id) {
                shard.objects.remove(&oldest);
            }
        }
        shard.objects.insert(id, CacheEntry { used: now, handle, content });
    }

    pub(crate) fn drop_object(&self, id: ObjectId) {
        self.shard(id).objects.remove(&id);
    }

    /// Keeps the objects for which `is_so` is true.
    pub(crate) fn retain(&self, is_so: impl Fn(Handle, ObjectId) -> bool) {
        for shard in &self.shards {
            lock(shard).objects.retain(|id, entry| is_so(entry.handle, *id));
        }
    }

    fn shard(&self, id: ObjectId) -> std::sync::MutexGuard<'_, CacheShard> {
        // Object ids are random, so any byte spreads them.
        lock(&self.shards[usize::from(id.0[15]) % SHARDS])
    }
}

/// One connection's cached authorisation for one object.
#[derive(Clone)]
pub(crate) struct CachedAuthorization {
    content: Weak<ObjectContent>,
    /// The metadata that was authorised.
    pub(crate) meta: Arc<ObjectMetadata>,
    /// Functions that the vault allowed.
    allowed: AttributeFlags,
    /// Holds while the state is at this index…
    index: LogIndex,
    /// …and the client's session objects at this one.
    session_changes: u64,
    /// The policy's terms; `None` for most keys.
    pub(crate) terms: Option<Arc<EffectivePolicy>>,
}

impl CachedAuthorization {
    pub(crate) fn new(
        content: &Arc<ObjectContent>,
        meta: Arc<ObjectMetadata>,
        allowed: AttributeFlags,
        index: LogIndex,
        session_changes: u64,
    ) -> Self {
        let content = Arc::downgrade(content);
        Self { content, meta, allowed, index, session_changes, terms: None }
    }

    /// The same for a key with a policy.
    pub(crate) fn under(self, terms: Option<Arc<EffectivePolicy>>) -> Self {
        Self { terms, ..self }
    }
}

/// One connection's own cache.
#[derive(Default)]
pub(crate) struct AuthorizationCache(HashMap<Handle, CachedAuthorization>);

impl AuthorizationCache {
    /// The object's content and authorisation, if `function` was allowed at exactly this index.
    pub(crate) fn get(
        &self,
        handle: Handle,
        function: AttributeFlags,
        index: LogIndex,
        session_changes: u64,
    ) -> Option<(Arc<ObjectContent>, &CachedAuthorization)> {
        let authorizations = self.0.get(&handle)?;
        let holds = authorizations.index == index
            && authorizations.allowed.contains(function)
            && (!handle.is_session() || authorizations.session_changes == session_changes);
        if !holds {
            return None;
        }
        Some((authorizations.content.upgrade()?, authorizations))
    }

    /// Caches an authorisation, merged with others from the same index.
    pub(crate) fn put(&mut self, handle: Handle, mut authorizations: CachedAuthorization) {
        if let Some(before) = self.0.get(&handle) {
            if before.index == authorizations.index
                && before.session_changes == authorizations.session_changes
            {
                authorizations.allowed = authorizations.allowed | before.allowed;
            }
        } else if self.0.len() >= HOT_OBJECTS_MAX {
            // A connection that uses this many keys in turn gains little from its own cache.
            self.0.clear();
        }
        self.0.insert(handle, authorizations);
    }

    pub(crate) fn forget(&mut self, handle: Handle) {
        self.0.remove(&handle);
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn content() -> Arc<ObjectContent> {
        ObjectContent::new(&ObjectMetadata::default(), None, Vec::new())
    }

    fn id(n: u16) -> ObjectId {
        let mut id = [0; 16];
        id[..2].copy_from_slice(&n.to_be_bytes());
        ObjectId(id)
    }

    #[test]
    fn the_cache_is_bounded_and_keeps_what_is_used() {
        let cache = ContentCache::default();
        for n in 0..1000 {
            cache.put(Handle(u64::from(n)), id(n), content());
            assert!(cache.get(id(0)).is_some());
        }
        let kept = (0..1000).filter(|n| cache.get(id(*n)).is_some()).count();
        assert_eq!(kept, SHARD_OBJECTS_MAX);
        assert!(cache.get(id(999)).is_some() && cache.get(id(1)).is_none());
    }

    #[test]
    fn a_permission_holds_at_its_index_and_for_its_functions_only() {
        let content = content();
        let mut authorizations = AuthorizationCache::default();
        let at = |index, flags| {
            CachedAuthorization::new(&content, Arc::default(), flags, LogIndex(index), 0)
        };
        authorizations.put(Handle(1), at(5, AttributeFlags::SIGN));
        assert!(authorizations.get(Handle(1), AttributeFlags::SIGN, LogIndex(5), 0).is_some());
        assert!(authorizations.get(Handle(1), AttributeFlags::SIGN, LogIndex(6), 0).is_none());
        assert!(authorizations.get(Handle(1), AttributeFlags::DECRYPT, LogIndex(5), 0).is_none());
        authorizations.put(Handle(1), at(5, AttributeFlags::DECRYPT));
        assert!(authorizations.get(Handle(1), AttributeFlags::SIGN, LogIndex(5), 0).is_some());
        authorizations.put(Handle(1), at(6, AttributeFlags::DECRYPT));
        assert!(authorizations.get(Handle(1), AttributeFlags::SIGN, LogIndex(6), 0).is_none());
    }

    #[test]
    fn a_connections_cache_keeps_no_key_alive() {
        let mut authorizations = AuthorizationCache::default();
        let content = content();
        authorizations.put(
            Handle(1),
            CachedAuthorization::new(
                &content,
                Arc::default(),
                AttributeFlags::SIGN,
                LogIndex(1),
                0,
            ),
        );
        drop(content);
        assert!(authorizations.get(Handle(1), AttributeFlags::SIGN, LogIndex(1), 0).is_none());
    }

    #[test]
    fn a_session_objects_permission_ends_with_any_change_of_the_clients_session_objects() {
        let content = content();
        let handle = Handle(Handle::SESSION_BIT | 1);
        let mut authorizations = AuthorizationCache::default();
        authorizations.put(
            handle,
            CachedAuthorization::new(
                &content,
                Arc::default(),
                AttributeFlags::SIGN,
                LogIndex(1),
                4,
            ),
        );
        assert!(authorizations.get(handle, AttributeFlags::SIGN, LogIndex(1), 4).is_some());
        assert!(authorizations.get(handle, AttributeFlags::SIGN, LogIndex(1), 5).is_none());
    }
}
