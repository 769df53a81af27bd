//! Session objects (CKA_TOKEN=false): one client's, in HSMs' memory only.
//!
//! The client keeps a masked copy of each (`kept`), and puts it onto another HSM when it goes there. They carry the same metadata as token objects and obey the same rules, but never enter the vault.
//! PKCS#11 2.40, 4.4: "session objects … are destroyed when the session is closed".

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use cryptoki_sys::CKR_DEVICE_MEMORY;
use strongroom_vault::{AttributeFlags, Handle, LoginId, Object, UserId};
use strongroom_wire::limits;
use strongroom_wire::recent_handles::RecentHandles;

use crate::error::Error;
use crate::lock;
use crate::masking::content::ObjectContent;
use crate::sessions::budget::{ObjectBudget, ObjectLoad};

/// A session object.
pub(crate) struct SessionObject {
    /// The same form as a token object's. Its id is unused.
    pub(crate) object: Object,
    /// The application's session that it belongs to.
    pub(crate) session: u64,
    /// The login that it was made under.
    pub(crate) login: Option<LoginId>,
    pub(crate) content: Arc<ObjectContent>,
}

impl SessionObject {
    pub(crate) fn is_private(&self) -> bool {
        self.object.meta.flags.contains(AttributeFlags::PRIVATE)
    }

    /// What it takes of the HSM's limits.
    pub(crate) fn load(&self) -> ObjectLoad {
        let values = self.content.attributes.iter().map(|it| it.value.len() as u64).sum::<u64>();
        ObjectLoad { count: 1, bytes: values + self.object.meta.variable_bytes() }
    }

    /// The login that the object needs.
    pub(crate) fn needs(&self) -> Option<LoginId> {
        self.login.filter(|_| self.is_private())
    }

    /// Whether a connection with this login may know of it. A private object ends with its login, which
    /// another HSM may have ended.
    pub(crate) fn is_for(&self, login: Option<LoginId>) -> bool {
        self.needs().is_none_or(|needs| Some(needs) == login)
    }
}

/// The alias of a session object that became a token object. Its old handle keeps working for its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HandleAlias {
    pub(crate) handle: Handle,
    /// The token object.
    pub(crate) token: Handle,
    /// Newer than the session object's.
    pub(crate) version: u64,
    /// The login that the session object needed.
    pub(crate) needs: Option<LoginId>,
}

/// A client's copy of a session object.
#[derive(Clone)]
pub(crate) enum ClientCopy {
    Object(Arc<SessionObject>),
    Alias(HandleAlias),
}

impl ClientCopy {
    pub(crate) fn handle(&self) -> Handle {
        match self {
            Self::Object(kept) => kept.object.handle,
            Self::Alias(alias) => alias.handle,
        }
    }

    pub(crate) fn version(&self) -> u64 {
        match self {
            Self::Object(kept) => kept.object.version,
            Self::Alias(alias) => alias.version,
        }
    }

    /// The application's session that it ends with; 0 for none.
    pub(crate) fn session(&self) -> u64 {
        match self {
            Self::Object(kept) => kept.session,
            Self::Alias(_) => 0,
        }
    }
}

/// One client's session objects.
pub(crate) struct SessionObjects {
    budget: Arc<ObjectBudget>,
    /// Rises with every change or end of an object: connections' caches compare it.
    changes: AtomicU64,
    /// Whether it has ever had an alias. Until then, the use of a session key takes no lock to look for one.
    has_aliases: AtomicBool,
    /// The epoch of the cluster's secrets in which the client was given all that it keeps.
    given_in: AtomicU64,
    store: Mutex<SessionObjectTable>,
}

#[derive(Default)]
struct SessionObjectTable {
    objects: BTreeMap<Handle, Arc<SessionObject>>,
    /// Session objects that became token objects keep their handle for this client.
    alias: BTreeMap<Handle, HandleAlias>,
    /// The epoch and the last handle of the current resend.
    giving: (u64, Handle),
    /// The objects that recent requests made, by sequence, for retries. A destruction has an empty list.
    made: BTreeMap<u64, Vec<Handle>>,
    /// Objects that the client has destroyed. A slower thread of it may still bring a copy.
    destroyed: RecentHandles,
    /// That of all `objects`.
    load: ObjectLoad,
    /// The owner of the newest object. A client has one login at a time.
    user: UserId,
    /// The client once had more than it keeps copies of.
    has_sole_copies: bool,
}

impl SessionObjectTable {
    fn insert(&mut self, object: Arc<SessionObject>, budget: &ObjectBudget) {
        self.remove(object.object.handle, budget);
        budget.add(object.load());
        (self.load, self.user) = (self.load + object.load(), object.object.owner);
        // The copies are somewhat larger, and the client may have more on other HSMs.
        self.has_sole_copies |=
            self.load.bytes > limits::SESSION_OBJECT_COPIES_BYTES_MAX as u64 / 2;
        self.objects.insert(object.object.handle, object);
    }

    /// Returns whether it existed.
    fn remove(&mut self, handle: Handle, budget: &ObjectBudget) -> bool {
        let Some(object) = self.objects.remove(&handle) else { return false };
        budget.release(object.load());
        self.load = self.load - object.load();
        true
    }

    /// Remembers a request's objects for its retry. Sequence 0 is never retried.
    fn remember(&mut self, sequence: u64, lowest_unanswered: u64, made: Vec<Handle>) {
        if sequence == 0 {
            return;
        }
        self.made = self.made.split_off(&lowest_unanswered);
        self.made.insert(sequence, made);
        while self.made.len() > limits::REMEMBERED_REPLIES_MAX {
            self.made.pop_first();
        }
    }
}

impl SessionObjects {
    pub(crate) fn new(budget: Arc<ObjectBudget>) -> Self {
        let [changes, given_in] = [0; 2].map(AtomicU64::new);
        Self {
            budget,
            changes,
            has_aliases: AtomicBool::new(false),
            given_in,
            store: Mutex::default(),
        }
    }

    /// See [`crate::masking::cache::CachedAuthorization`].
    pub(crate) fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    pub(crate) fn is_empty(&self) -> bool {
        let store = lock(&self.store);
        store.objects.is_empty() && store.alias.is_empty()
    }

    /// The user that these objects count for, and their load.
    pub(crate) fn load(&self) -> (UserId, ObjectLoad) {
        let store = lock(&self.store);
        (store.user, store.load)
    }

    /// Whether the client could bring all of them back.
    pub(crate) fn is_restorable(&self) -> bool {
        !lock(&self.store).has_sole_copies
    }

    pub(crate) fn get(&self, handle: Handle) -> Option<Arc<SessionObject>> {
        lock(&self.store).objects.get(&handle).cloned()
    }

    /// The handle that `handle` stands for: itself, except for a session object that became a token object.
    pub(crate) fn resolve(&self, handle: Handle) -> Handle {
        if !handle.is_session() || !self.has_aliases.load(Ordering::Acquire) {
            return handle;
        }
        lock(&self.store).alias.get(&handle).map_or(handle, |alias| alias.token)
    }

    /// The client's copy of the object with this handle.
    pub(crate) fn kept(&self, handle: Handle) -> Option<ClientCopy> {
        let store = lock(&self.store);
        let alias = store.alias.get(&handle).copied().map(ClientCopy::Alias);
        alias.or_else(|| store.objects.get(&handle).cloned().map(ClientCopy::Object))
    }

    /// The next object to resend for `epoch`. [`SessionObjects::given`] advances past it.
    pub(crate) fn next_to_resend(&self, epoch: u64) -> Option<ClientCopy> {
        if self.given_in.load(Ordering::Acquire) == epoch {
            return None;
        }
        let mut store = lock(&self.store);
        if store.giving.0 != epoch {
            store.giving = (epoch, Handle(0));
        }
        let later = (Excluded(store.giving.1), Unbounded);
        let object =
            store.objects.range(later).next().map(|(_, o)| ClientCopy::Object(Arc::clone(o)));
        let alias = store.alias.range(later).next().map(|(_, alias)| ClientCopy::Alias(*alias));
        let next = object.into_iter().chain(alias).min_by_key(ClientCopy::handle);
        if next.is_none() {
            self.given_in.store(epoch, Ordering::Release);
        }
        next
    }

    /// Marks an object as resent.
    pub(crate) fn given(&self, handle: Handle) {
        lock(&self.store).giving.1 = handle;
    }

    /// The objects above `after`, in the order of their handles.
    pub(crate) fn after(&self, after: Handle) -> Vec<Arc<SessionObject>> {
        let store = lock(&self.store);
        store.objects.range((Excluded(after), Unbounded)).map(|(_, o)| Arc::clone(o)).collect()
    }

    /// The objects that the request `sequence` recently made here.
    pub(crate) fn made_for(&self, sequence: u64) -> Option<Vec<Handle>> {
        lock(&self.store).made.get(&sequence).cloned()
    }

    /// Adds objects, all or none, and gives them handles. `sequence` is their request's number, 0 if it must not be
    /// remembered; a request that was served already gets the same objects.
    ///
    /// # Errors
    /// CKR_DEVICE_MEMORY over the limits.
    pub(crate) fn add(
        &self,
        sequence: u64,
        lowest_unanswered: u64,
        objects: Vec<SessionObject>,
    ) -> Result<Vec<Handle>, Error> {
        let mut store = lock(&self.store);
        if let Some(made) = store.made.get(&sequence) {
            return Ok(made.clone());
        }
        if store.objects.len() + objects.len() > limits::SESSION_OBJECTS_MAX {
            return Err(full());
        }
        let mut handles = Vec::with_capacity(objects.len());
        for mut object in objects {
            object.object.handle = self.budget.handle();
            handles.push(object.object.handle);
            store.insert(Arc::new(object), &self.budget);
        }
        store.remember(sequence, lowest_unanswered, handles.clone());
        Ok(handles)
    }

    /// Adds the client's copies, all or none, skipping those that are not newer.
    ///
    /// # Errors
    /// CKR_DEVICE_MEMORY over the limits.
    pub(crate) fn restore(&self, kept: Vec<ClientCopy>) -> Result<(), Error> {
        let mut store = lock(&self.store);
        let newer = |store: &SessionObjectTable, kept: &ClientCopy| {
            let present = store.objects.get(&kept.handle()).map(|present| present.object.version);
            !store.alias.contains_key(&kept.handle())
                && !store.destroyed.contains(kept.handle().0)
                && present.is_none_or(|present| present < kept.version())
        };
        let kept: Vec<ClientCopy> = kept.into_iter().filter(|kept| newer(&store, kept)).collect();
        let alias = kept.iter().filter(|kept| matches!(kept, ClientCopy::Alias(_))).count();
        if store.alias.len() + alias > limits::SESSION_OBJECTS_MAX {
            return Err(full());
        }
        let is_new = |kept: &&ClientCopy| {
            matches!(kept, ClientCopy::Object(_)) && !store.objects.contains_key(&kept.handle())
        };
        let added: BTreeSet<Handle> = kept.iter().filter(is_new).map(ClientCopy::handle).collect();
        if store.objects.len() + added.len() > limits::SESSION_OBJECTS_MAX {
            return Err(full());
        }
        for kept in kept {
            // Looked at again: the same request may hold two versions.
            if !newer(&store, &kept) {
                continue;
            }
            match kept {
                ClientCopy::Object(kept) => store.insert(kept, &self.budget),
                ClientCopy::Alias(alias) => {
                    store.remove(alias.handle, &self.budget);
                    self.has_aliases.store(true, Ordering::Release);
                    store.alias.insert(alias.handle, alias);
                }
            }
        }
        self.changed();
        Ok(())
    }

    /// Removes the objects of a request that then failed.
    pub(crate) fn roll_back(&self, sequence: u64, handles: &[Handle]) {
        lock(&self.store).made.remove(&sequence);
        self.destroy_where(|object| handles.contains(&object.object.handle));
    }

    /// Replaces an object by its changed self. `false` if it is gone, or changed meanwhile.
    pub(crate) fn replace(&self, before: &Arc<SessionObject>, after: Arc<SessionObject>) -> bool {
        let mut store = lock(&self.store);
        let is_present =
            store.objects.get(&before.object.handle).is_some_and(|it| Arc::ptr_eq(it, before));
        if is_present {
            store.insert(after, &self.budget);
            self.changed();
        }
        is_present
    }

    /// Records that the object became `token`. Returns the client's new copy.
    pub(crate) fn alias(&self, object: &SessionObject, token: Handle) -> HandleAlias {
        let handle = object.object.handle;
        let version = object.object.version + 1;
        let alias = HandleAlias { handle, token, version, needs: object.needs() };
        let mut store = lock(&self.store);
        store.remove(handle, &self.budget);
        self.has_aliases.store(true, Ordering::Release);
        store.alias.insert(handle, alias);
        self.changed();
        alias
    }

    /// Whether the request `sequence` has destroyed its object when it was sent before.
    pub(crate) fn destroyed_by(&self, sequence: u64) -> bool {
        lock(&self.store).made.get(&sequence).is_some_and(Vec::is_empty)
    }

    /// Destroys an object for the request `sequence`. Returns whether it existed.
    pub(crate) fn destroy(&self, handle: Handle, sequence: u64, lowest_unanswered: u64) -> bool {
        let mut store = lock(&self.store);
        if !store.remove(handle, &self.budget) {
            return false;
        }
        store.remember(sequence, lowest_unanswered, Vec::new());
        self.changed();
        true
    }

    /// Drops the copies of objects that the client has destroyed, and takes none of them again.
    pub(crate) fn forget(&self, handles: &[u64]) {
        let mut store = lock(&self.store);
        for &handle in handles {
            store.destroyed.insert(handle);
            if store.remove(Handle(handle), &self.budget) {
                self.changed();
            }
        }
    }

    /// Destroys all objects for which `is_so` is true.
    pub(crate) fn destroy_where(&self, is_so: impl Fn(&SessionObject) -> bool) {
        let mut store = lock(&self.store);
        let gone = Vec::from_iter(
            store.objects.values().filter(|it| is_so(it)).map(|it| it.object.handle),
        );
        for handle in gone {
            store.remove(handle, &self.budget);
            self.changed();
        }
    }

    fn changed(&self) {
        self.changes.fetch_add(1, Ordering::Release);
    }
}

impl Drop for SessionObjects {
    fn drop(&mut self) {
        self.budget.release(lock(&self.store).load);
    }
}

fn full() -> Error {
    Error::caller(
        CKR_DEVICE_MEMORY,
        "this program is at its limit of 16,384 session objects: destroy some",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use strongroom_vault::{ObjectId, ObjectMetadata};

    fn object(session: u64) -> SessionObject {
        let meta = ObjectMetadata::default();
        SessionObject {
            object: Object {
                handle: Handle(0),
                id: ObjectId([0; 16]),
                created_ms: 0,
                link: None,
                owner: UserId(3),
                version: 0,
                meta: meta.clone(),
            },
            session,
            login: None,
            content: ObjectContent::new(&meta, None, Vec::new()),
        }
    }

    fn objects() -> SessionObjects {
        SessionObjects::new(Arc::new(ObjectBudget::new(Handle(Handle::SESSION_BIT | 0x1_0000))))
    }

    #[test]
    fn a_retried_request_gets_the_objects_of_the_first_time() {
        let objects = objects();
        let first = objects.add(9, 9, vec![object(1)]).unwrap();
        assert_eq!(objects.add(9, 9, vec![object(1)]).unwrap(), first);
        assert_eq!(objects.made_for(9), Some(first.clone()));
        let next = objects.add(10, 10, vec![object(1)]).unwrap();
        assert_ne!(next, first);
        assert_eq!(objects.made_for(9), None, "the client has seen the answer to 9");
        assert!(first[0].is_session());
    }

    #[test]
    fn objects_without_a_sequence_are_all_new() {
        let objects = objects();
        let first = objects.add(0, 0, vec![object(1)]).unwrap();
        assert_ne!(objects.add(0, 0, vec![object(1)]).unwrap(), first);
    }

    #[test]
    fn a_retry_of_a_destruction_is_told_that_it_was_done() {
        let objects = objects();
        let one = objects.add(9, 9, vec![object(1)]).unwrap()[0];
        assert!(objects.destroy(one, 10, 10));
        assert!(objects.destroyed_by(10));
        assert!(!objects.destroyed_by(11) && !objects.destroyed_by(0));
        assert!(!objects.destroy(one, 11, 11));
    }

    fn version(handle: u64, version: u64) -> ClientCopy {
        let mut object = object(1);
        object.object.handle = Handle(Handle::SESSION_BIT | handle);
        object.object.version = version;
        ClientCopy::Object(Arc::new(object))
    }

    #[test]
    fn what_is_restored_never_replaces_what_is_newer() {
        let objects = objects();
        let present = |handle| {
            objects.get(Handle(Handle::SESSION_BIT | handle)).map(|object| object.object.version)
        };
        for (restored, then) in [(2, 2), (1, 2), (3, 3), (3, 3)] {
            objects.restore(vec![version(5, restored)]).unwrap();
            assert_eq!(present(5), Some(then));
        }
        objects.restore(vec![version(6, 4), version(6, 2), version(6, 5)]).unwrap();
        assert_eq!(present(6), Some(5));
        assert_eq!(objects.budget.load().count, 2);
        let object = objects.get(Handle(Handle::SESSION_BIT | 5)).unwrap();
        let alias = objects.alias(&object, Handle::FIRST);
        objects.restore(vec![version(5, 9)]).unwrap();
        assert_eq!(present(5), None);
        assert_eq!(objects.resolve(alias.handle), Handle::FIRST);
        assert_eq!(objects.budget.load().count, 1);
    }

    #[test]
    fn what_became_a_token_object_is_restored_as_that() {
        let objects = objects();
        objects.restore(vec![version(5, 0)]).unwrap();
        let handle = Handle(Handle::SESSION_BIT | 5);
        let alias = HandleAlias { handle, token: Handle::FIRST, version: 1, needs: None };
        objects.restore(vec![ClientCopy::Alias(alias)]).unwrap();
        assert!(objects.get(handle).is_none());
        assert_eq!(objects.resolve(handle), Handle::FIRST);
        assert_eq!(objects.budget.load().count, 0);
    }

    #[test]
    fn more_than_a_client_may_have_is_not_restored() {
        let objects = objects();
        let all = |count: u64| (0..count).map(|handle| version(handle, 0)).collect::<Vec<_>>();
        let max = limits::SESSION_OBJECTS_MAX as u64;
        let refused = objects.restore(all(max + 1)).unwrap_err();
        assert_eq!(refused.ckr(), CKR_DEVICE_MEMORY);
        assert_eq!(objects.budget.load().count, 0);
        objects.restore(all(max)).unwrap();
        objects.restore(all(max)).unwrap();
        assert_eq!(objects.budget.load().count, max);
    }

    #[test]
    fn closing_a_session_destroys_its_objects_only() {
        let objects = objects();
        let one = objects.add(0, 0, vec![object(1)]).unwrap()[0];
        let two = objects.add(0, 0, vec![object(2)]).unwrap()[0];
        let before = objects.changes();
        objects.destroy_where(|o| o.session == 1);
        assert!(objects.get(one).is_none() && objects.get(two).is_some());
        assert_ne!(objects.changes(), before);
    }

    #[test]
    fn the_limit_holds_and_room_comes_back() {
        let objects = objects();
        for _ in 0..limits::SESSION_OBJECTS_MAX {
            objects.add(0, 0, vec![object(1)]).unwrap();
        }
        assert_eq!(objects.add(0, 0, vec![object(1)]).unwrap_err().ckr(), CKR_DEVICE_MEMORY);
        objects.destroy_where(|_| true);
        assert_eq!(objects.budget.load().count, 0);
        objects.add(0, 0, vec![object(1)]).unwrap();
    }
}
