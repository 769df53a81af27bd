//! The client's copies of its session objects, so that they outlive the HSM that made them.
//!
//! In: objects from replies, and destructions. Out: the updates that another HSM needs. The objects are masked under a
//! key of the login: the client can't read them, and they are of no use to anybody else.
//!
//! Changes are numbered, and [`SyncProgress`] records how far each HSM has come. An HSM gets the later changes before
//! its next request that needs objects, except for objects that only it has. One that may have lost its memory starts
//! again from 0, and gets them all; restoring an object twice is harmless.
//!
//! Threads update an HSM side by side, so a copy can arrive after its object was destroyed. Each object therefore knows
//! the HSMs that may have it from before it is sent. They all get its destruction, and then refuse late copies.
//!
//! An object that only its maker has is destroyed without a round trip: every later request to that HSM names it, until
//! one is answered. So no thread can reach it in between.

use std::{
    collections::HashMap,
    sync::{
        Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use strongroom_wire::{
    SESSION_HANDLE_BIT,
    limits::{
        DEFERRED_DESTRUCTIONS_MAX, FRAME_BYTES_MAX, SESSION_OBJECT_COPIES_BYTES_MAX,
        SESSION_OBJECTS_MAX,
    },
    message::{Operation, RestoreObjects, SessionObject},
    recent_handles::RecentHandles,
    wipe::Wiped,
};

use crate::lock::{lock, try_lock};

/// Bytes of the objects in one request, with room for the framing.
const RESTORE_BYTES_MAX: usize = FRAME_BYTES_MAX / 2;

/// The session objects of one client.
#[derive(Default)]
pub(crate) struct SessionObjectCache {
    /// The number of the last change.
    changes: AtomicU64,
    state: Mutex<CacheState>,
}

#[derive(Default)]
struct CacheState {
    objects: HashMap<u64, CachedObject>,
    bytes: usize,
    /// For each HSM, the destroyed objects that it may still have, by handle.
    gone: HashMap<HsmId, HashMap<u64, DestroyedObject>>,
    /// A reply that was under way may still bring one of these.
    destroyed: RecentHandles,
    full: bool,
}

struct CachedObject {
    session: u64,
    version: u64,
    blob: Wiped,
    /// The number of its last change.
    change: u64,
    /// The HSMs that may have it.
    holders: Vec<HsmId>,
    /// Whether it was ever sent to an HSM.
    copied: bool,
    /// Its HSM has said that destroying it will succeed, and nothing has changed it since.
    is_destroyable: bool,
}

/// An object to destroy on an HSM.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DestroyedObject {
    pub(crate) session: u64,
    pub(crate) handle: u64,
    /// It ended because its session was closed.
    pub(crate) with_session: bool,
    change: u64,
}

/// Identifies a [`SyncProgress`] in this process.
type HsmId = u64;

/// How far one HSM has come.
pub(crate) struct SyncProgress {
    id: HsmId,
    /// It has all objects as of this change, for as long as it has not lost its memory.
    known: AtomicU64,
    /// Destroyed objects that it may still have.
    deferred: Mutex<Vec<u64>>,
    /// Whether there are any, so that most requests take no lock.
    has_deferred: AtomicBool,
}

impl Default for SyncProgress {
    fn default() -> Self {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        Self {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            known: AtomicU64::new(0),
            deferred: Mutex::default(),
            has_deferred: AtomicBool::new(false),
        }
    }
}

impl SyncProgress {
    /// The HSM may have forgotten everything.
    pub(crate) fn invalidate(&self) {
        self.known.store(0, Ordering::Release);
    }

    /// The objects that a request to this HSM must name as destroyed.
    pub(crate) fn deferred_destructions(&self) -> Vec<u64> {
        if self.has_deferred.load(Ordering::Acquire) {
            lock(&self.deferred).clone()
        } else {
            Vec::new()
        }
    }

    /// The HSM has answered a request that named these.
    pub(crate) fn confirm_destructions(&self, handles: &[u64]) {
        if !handles.is_empty() {
            let mut deferred = lock(&self.deferred);
            deferred.retain(|handle| !handles.contains(handle));
            self.has_deferred.store(!deferred.is_empty(), Ordering::Release);
        }
    }
}

/// The updates that one HSM needs.
pub(crate) struct PendingUpdates {
    /// The objects to destroy first.
    pub(crate) gone: Vec<DestroyedObject>,
    /// Objects to restore, one request each.
    pub(crate) restore: Vec<RestoreObjects>,
    /// For [`SessionObjectCache::delivered`].
    pub(crate) sent: SentUpdates,
}

/// What an HSM has once it has taken a [`PendingUpdates`].
pub(crate) struct SentUpdates {
    /// The HSM's progress when the updates were selected.
    known: u64,
    change: u64,
    /// The handle and session of each restored object.
    objects: Vec<(u64, u64)>,
}

impl SessionObjectCache {
    /// Whether an HSM lacks something. Two atomic loads.
    pub(crate) fn is_behind(&self, hsm: &SyncProgress) -> bool {
        hsm.known.load(Ordering::Acquire) < self.changes.load(Ordering::Acquire)
    }

    pub(crate) fn is_empty(&self) -> bool {
        lock(&self.state).objects.is_empty()
    }

    /// Keeps objects from a reply of an HSM.
    pub(crate) fn keep(&self, objects: Vec<SessionObject>, hsm: &SyncProgress) {
        if objects.is_empty() {
            return;
        }
        let mut state = lock(&self.state);
        for object in objects {
            let change = self.next_change();
            if state.insert(object, change, hsm.id) {
                self.changed(change, Some(hsm));
            }
        }
    }

    /// Records whether destroying these objects is sure to succeed.
    pub(crate) fn set_destroyable(&self, handles: &[u64], is_destroyable: bool) {
        for handle in handles.iter().filter(|handle| *handle & SESSION_HANDLE_BIT != 0) {
            if let Some(object) = lock(&self.state).objects.get_mut(handle) {
                object.is_destroyable = is_destroyable;
            }
        }
    }

    /// Destroys an object without a request, if that is safe. Returns whether it did.
    pub(crate) fn defer_destruction(&self, handle: u64, hsm: &SyncProgress) -> bool {
        let (mut state, mut deferred) = (lock(&self.state), lock(&hsm.deferred));
        let is_safe = deferred.len() < DEFERRED_DESTRUCTIONS_MAX
            && state
                .objects
                .get(&handle)
                .is_some_and(|object| object.is_destroyable && object.is_only_on(hsm.id));
        if is_safe {
            state.remove(handle);
            state.destroyed.insert(handle);
            deferred.push(handle);
            hsm.has_deferred.store(true, Ordering::Release);
        }
        is_safe
    }

    /// An object was destroyed, on this HSM.
    pub(crate) fn destroyed(&self, handle: u64, hsm: &SyncProgress) {
        self.remove_all(&mut lock(&self.state), &[handle], false, Some(hsm));
    }

    /// Records that a session was closed on `hsm`; `None` if no HSM answered.
    pub(crate) fn closed(&self, session: u64, hsm: Option<&SyncProgress>) {
        let mut state = lock(&self.state);
        let of_session = state.objects.iter().filter(|(_, object)| object.session == session);
        let handles: Vec<u64> = of_session.map(|(handle, _)| *handle).collect();
        self.remove_all(&mut state, &handles, true, hsm);
    }

    /// Removes objects that `hsm` has destroyed, and queues their destruction for the HSMs that may still have them.
    fn remove_all(
        &self,
        state: &mut CacheState,
        handles: &[u64],
        with_session: bool,
        hsm: Option<&SyncProgress>,
    ) {
        let (change, here) = (self.next_change(), hsm.map(|hsm| hsm.id));
        let (mut has_removed, mut is_done_here) = (false, true);
        for &handle in handles {
            let Some(CachedObject { session, holders, copied, .. }) = state.remove(handle) else {
                continue;
            };
            has_removed = true;
            state.destroyed.insert(handle);
            // A copy may be on its way even to the HSM that has just destroyed it.
            for holder in holders.into_iter().filter(|holder| copied || Some(*holder) != here) {
                state.queue(holder, DestroyedObject { session, handle, with_session, change });
                is_done_here &= Some(holder) != here;
            }
        }
        if has_removed {
            self.changed(change, hsm.filter(|_| is_done_here));
        }
    }

    /// The login has ended, and all objects with it, on every HSM.
    pub(crate) fn clear(&self) {
        *lock(&self.state) = CacheState::default();
    }

    /// As [`SessionObjectCache::clear`], if that is possible without waiting.
    pub(crate) fn forget(&self) {
        if let Some(mut state) = try_lock(&self.state) {
            *state = CacheState::default();
        }
    }

    /// The updates that an HSM needs.
    pub(crate) fn pending_updates(&self, hsm: &SyncProgress) -> PendingUpdates {
        let mut state = lock(&self.state);
        let known = hsm.known.load(Ordering::Acquire);
        let gone = state.gone.get(&hsm.id).into_iter().flat_map(HashMap::values).copied().collect();
        // An HSM lacks its own objects only if it has lost its memory. Sending one back would queue its destruction, so
        // the HSM would be behind again for the next one, and for each after that.
        let is_missing = |object: &CachedObject| {
            known == 0 || (object.change > known && !object.is_only_on(hsm.id))
        };
        let mut later: Vec<(&u64, &mut CachedObject)> =
            state.objects.iter_mut().filter(|(_, object)| is_missing(object)).collect();
        let objects = later.iter().map(|(handle, object)| (**handle, object.session)).collect();
        later.sort_by_key(|(_, object)| object.change);
        let mut restore: Vec<RestoreObjects> = Vec::new();
        let mut bytes = RESTORE_BYTES_MAX;
        for (handle, object) in later {
            object.copied = true;
            object.add_holder(hsm.id);
            bytes += object.blob.len();
            if bytes > RESTORE_BYTES_MAX {
                bytes = object.blob.len();
                restore.push(RestoreObjects::default());
            }
            if let Some(request) = restore.last_mut() {
                request.objects.push(SessionObject {
                    handle: *handle,
                    session: object.session,
                    version: object.version,
                    blob: object.blob.to_vec(),
                });
            }
        }
        let sent = SentUpdates { known, change: self.changes.load(Ordering::Acquire), objects };
        PendingUpdates { gone, restore, sent }
    }

    /// An HSM has taken its updates.
    pub(crate) fn delivered(&self, hsm: &SyncProgress, sent: &SentUpdates) {
        let mut state = lock(&self.state);
        if let Some(gone) = state.gone.get_mut(&hsm.id) {
            gone.retain(|_, gone| gone.change > sent.change);
        }
        // After an invalidation in the meantime, the HSM needs more than it has just got.
        #[allow(deprecated, reason = "the Rust of `dist --all` has no `try_update`")]
        let _ = hsm.known.fetch_update(Ordering::AcqRel, Ordering::Acquire, |known| {
            (known >= sent.known).then_some(known.max(sent.change))
        });
        // A faster thread may have delivered a destruction before our copy arrived. An HSM refuses late copies only for
        // a while, and an older version not at all. While the memory is full, a missing object may be alive.
        let change = self.next_change();
        for &(handle, session) in &sent.objects {
            if !state.full
                && !state.objects.contains_key(&handle)
                && !state.is_queued(hsm.id, handle)
            {
                state.queue(
                    hsm.id,
                    DestroyedObject { session, handle, with_session: false, change },
                );
                self.changed(change, None);
            }
        }
    }

    /// The next change's number. The caller holds the lock.
    fn next_change(&self) -> u64 {
        self.changes.load(Ordering::Acquire) + 1
    }

    fn changed(&self, change: u64, hsm: Option<&SyncProgress>) {
        if let Some(hsm) = hsm {
            // An HSM that was up to date before its own change is up to date after it.
            let before = change - 1;
            let _ = hsm.known.compare_exchange(before, change, Ordering::AcqRel, Ordering::Acquire);
        }
        self.changes.store(change, Ordering::Release);
    }
}

impl CacheState {
    /// Keeps the object unless it is older than our copy. The HSM resends the same version when our copy no longer
    /// opens.
    fn insert(&mut self, object: SessionObject, change: u64, hsm: HsmId) -> bool {
        let SessionObject { handle, session, version, blob } = object;
        let blob = Wiped::from(blob);
        let old = self.objects.get(&handle);
        let is_destroyed = self.destroyed.contains(handle) || self.is_queued(hsm, handle);
        if is_destroyed || old.is_some_and(|old| old.version > version) {
            return false;
        }
        let bytes = self.bytes - old.map_or(0, |old| old.blob.len()) + blob.len();
        if bytes > SESSION_OBJECT_COPIES_BYTES_MAX
            || (old.is_none() && self.objects.len() >= SESSION_OBJECTS_MAX)
        {
            // An old version would be worse than none.
            self.remove(handle);
            if !std::mem::replace(&mut self.full, true) {
                tracing::warn!(
                    "too many session objects to keep copies of: some will be lost if their HSM fails"
                );
            }
            return false;
        }
        self.bytes = bytes;
        let (holders, copied) =
            self.objects.remove(&handle).map(|old| (old.holders, old.copied)).unwrap_or_default();
        let mut object =
            CachedObject { session, version, blob, change, holders, copied, is_destroyable: false };
        object.add_holder(hsm);
        self.objects.insert(handle, object);
        true
    }

    fn remove(&mut self, handle: u64) -> Option<CachedObject> {
        let object = self.objects.remove(&handle)?;
        self.bytes -= object.blob.len();
        Some(object)
    }

    fn queue(&mut self, hsm: HsmId, gone: DestroyedObject) {
        self.gone.entry(hsm).or_default().insert(gone.handle, gone);
    }

    fn is_queued(&self, hsm: HsmId, handle: u64) -> bool {
        self.gone.get(&hsm).is_some_and(|gone| gone.contains_key(&handle))
    }
}

impl CachedObject {
    /// Whether this HSM made it, and it was never sent anywhere.
    fn is_only_on(&self, hsm: HsmId) -> bool {
        !self.copied && self.holders == [hsm]
    }

    fn add_holder(&mut self, hsm: HsmId) {
        if !self.holders.contains(&hsm) {
            self.holders.push(hsm);
        }
    }
}

/// Whether an operation names a session object, or looks for objects that it does not name.
pub(crate) fn needs_objects(operation: &Operation) -> bool {
    let is_session_object = |handle: u64| handle & SESSION_HANDLE_BIT != 0;
    match operation {
        Operation::FindObjects(_) => true,
        Operation::WrapKey(m) => {
            is_session_object(m.wrapping_handle) || is_session_object(m.handle)
        }
        Operation::DestroyObject(m) => is_session_object(m.handle),
        Operation::GetAttributes(m) => is_session_object(m.handle),
        Operation::SetAttributes(m) => is_session_object(m.handle),
        Operation::KeyInfo(m) => is_session_object(m.handle),
        Operation::KeyParts(m) => is_session_object(m.handle),
        Operation::AttestKey(m) => is_session_object(m.handle),
        Operation::CopyObject(m) => is_session_object(m.handle),
        Operation::Sign(m) => is_session_object(m.handle),
        Operation::Verify(m) => is_session_object(m.handle),
        Operation::SignRecover(m) => is_session_object(m.handle),
        Operation::VerifyRecover(m) => is_session_object(m.handle),
        Operation::MacPart(m) => is_session_object(m.handle),
        Operation::Encrypt(m) => is_session_object(m.handle),
        Operation::Decrypt(m) => is_session_object(m.handle),
        Operation::SaltedEncrypt(m) => is_session_object(m.handle),
        Operation::SaltedDecrypt(m) => is_session_object(m.handle),
        Operation::WriteRecords(m) => m.puts.iter().any(|put| !put.add.is_empty()),
        Operation::UnwrapKey(m) => is_session_object(m.wrapping_handle),
        Operation::DeriveKey(m) => is_session_object(m.handle),
        Operation::DeriveKeyPair(m) => is_session_object(m.handle),
        Operation::EncapsulateKey(m) => is_session_object(m.handle),
        Operation::DecapsulateKey(m) => is_session_object(m.handle),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(number: u64, session: u64, version: u64) -> SessionObject {
        let handle = SESSION_HANDLE_BIT | number;
        SessionObject { handle, session, version, blob: vec![number as u8; 100] }
    }

    fn restored(pending_updates: &PendingUpdates) -> Vec<(u64, u64)> {
        let objects = pending_updates.restore.iter().flat_map(|request| &request.objects);
        objects.map(|object| (object.handle & !SESSION_HANDLE_BIT, object.version)).collect()
    }

    fn gone(pending_updates: &PendingUpdates) -> Vec<(u64, bool)> {
        let gone = pending_updates
            .gone
            .iter()
            .map(|it| (it.handle & !SESSION_HANDLE_BIT, it.with_session));
        gone.collect::<std::collections::BTreeSet<_>>().into_iter().collect()
    }

    #[test]
    fn copy_that_is_under_way_during_the_destruction_is_destroyed_too() {
        for on_the_same_hsm in [false, true] {
            let (objects, here, there) =
                (SessionObjectCache::default(), SyncProgress::default(), SyncProgress::default());
            objects.keep(vec![object(1, 1, 1)], &here);
            let slow = objects.pending_updates(&there);
            objects.destroyed(SESSION_HANDLE_BIT | 1, if on_the_same_hsm { &there } else { &here });
            let fast = objects.pending_updates(&there);
            assert_eq!(gone(&fast), [(1, false)]);
            objects.delivered(&there, &fast.sent);
            assert!(!objects.is_behind(&there));
            objects.delivered(&there, &slow.sent);
            assert!(objects.is_behind(&there));
            assert_eq!(gone(&objects.pending_updates(&there)), [(1, false)]);
        }
    }

    #[test]
    fn late_reply_does_not_bring_a_destroyed_object_back() {
        let (objects, hsm) = (SessionObjectCache::default(), SyncProgress::default());
        objects.keep(vec![object(1, 1, 1)], &hsm);
        objects.destroyed(SESSION_HANDLE_BIT | 1, &hsm);
        assert!(!objects.is_behind(&hsm));
        objects.keep(vec![object(1, 1, 2)], &hsm);
        assert_eq!(restored(&objects.pending_updates(&SyncProgress::default())), []);
    }

    #[test]
    fn destruction_waits_for_an_unused_hsm_however_many_follow() {
        let (objects, busy, unused) =
            (SessionObjectCache::default(), SyncProgress::default(), SyncProgress::default());
        objects.keep(vec![object(0, 1, 1)], &unused);
        for number in 0..10_000 {
            objects.keep(vec![object(number + 1, 1, 1)], &busy);
            objects.destroyed(SESSION_HANDLE_BIT | number, &busy);
        }
        assert_eq!(gone(&objects.pending_updates(&unused)), [(0, false)]);
        assert_eq!(lock(&objects.state).gone.values().map(HashMap::len).sum::<usize>(), 1);
    }

    #[test]
    fn the_hsm_that_made_an_object_has_it_and_another_one_gets_it_once() {
        let (objects, here, there) =
            (SessionObjectCache::default(), SyncProgress::default(), SyncProgress::default());
        objects.keep(vec![object(1, 1, 1), object(2, 1, 1)], &here);
        assert!(!objects.is_behind(&here) && objects.is_behind(&there));
        let pending_updates = objects.pending_updates(&there);
        assert_eq!(restored(&pending_updates), [(1, 1), (2, 1)]);
        objects.delivered(&there, &pending_updates.sent);
        assert!(!objects.is_behind(&there));
        objects.keep(vec![object(1, 1, 2)], &there);
        assert_eq!(restored(&objects.pending_updates(&here)), [(1, 2)]);
    }

    #[test]
    fn object_is_not_sent_back_to_its_source_unless_invalidated() {
        let (objects, here, there) =
            (SessionObjectCache::default(), SyncProgress::default(), SyncProgress::default());
        for (number, source) in [(1, &here), (2, &there), (3, &here)] {
            objects.keep(vec![object(number, 1, 1)], source);
        }
        let updates = objects.pending_updates(&here);
        assert_eq!(restored(&updates), [(2, 1)]);
        here.invalidate();
        objects.delivered(&here, &updates.sent);
        assert_eq!(restored(&objects.pending_updates(&here)), [(1, 1), (2, 1), (3, 1)]);
    }

    #[test]
    fn destructions_are_deferred_again_after_a_change_of_hsm() {
        let (objects, first, second) =
            (SessionObjectCache::default(), SyncProgress::default(), SyncProgress::default());
        // Makes, uses and destroys a key. Returns whether the destruction was deferred.
        let use_once = |number, hsm| {
            let handle = SESSION_HANDLE_BIT | number;
            objects.keep(vec![object(number, 1, 1)], hsm);
            objects.set_destroyable(&[handle], true);
            objects.delivered(hsm, &objects.pending_updates(hsm).sent);
            let is_deferred = objects.defer_destruction(handle, hsm);
            if !is_deferred {
                objects.destroyed(handle, hsm);
            }
            is_deferred
        };
        assert!(use_once(1, &first));
        use_once(2, &second);
        assert!(use_once(3, &second) && !objects.is_behind(&second));
        assert!(use_once(4, &first) && !objects.is_behind(&first));
    }

    #[test]
    fn an_older_version_that_comes_late_is_not_kept() {
        let (objects, hsm) = (SessionObjectCache::default(), SyncProgress::default());
        objects.keep(vec![object(1, 1, 5)], &hsm);
        objects.keep(vec![object(1, 1, 4)], &hsm);
        assert_eq!(restored(&objects.pending_updates(&SyncProgress::default())), [(1, 5)]);
    }

    #[test]
    fn what_is_given_anew_takes_the_place_of_what_opens_no_more() {
        let (objects, hsm) = (SessionObjectCache::default(), SyncProgress::default());
        objects.keep(vec![object(1, 1, 5)], &hsm);
        objects.keep(vec![SessionObject { blob: vec![9; 50], ..object(1, 1, 5) }], &hsm);
        let pending_updates = objects.pending_updates(&SyncProgress::default());
        assert_eq!(pending_updates.restore[0].objects[0].blob, [9; 50]);
    }

    #[test]
    fn what_is_destroyed_goes_from_every_hsm_that_had_it_and_no_other() {
        let objects = SessionObjectCache::default();
        let [here, there, never] = [(); 3].map(|()| SyncProgress::default());
        objects.keep(vec![object(1, 1, 1), object(2, 2, 1), object(3, 2, 1)], &here);
        objects.delivered(&there, &objects.pending_updates(&there).sent);
        objects.destroyed(SESSION_HANDLE_BIT | 1, &here);
        objects.closed(2, Some(&here));
        let pending_updates = objects.pending_updates(&there);
        assert_eq!(gone(&pending_updates), [(1, false), (2, true), (3, true)]);
        assert_eq!(restored(&pending_updates), []);
        let pending_updates = objects.pending_updates(&never);
        assert!(pending_updates.gone.is_empty() && pending_updates.restore.is_empty());
    }

    #[test]
    fn an_hsm_in_doubt_gets_everything_again_and_still_loses_what_it_had() {
        let (objects, here, there) =
            (SessionObjectCache::default(), SyncProgress::default(), SyncProgress::default());
        objects.keep(vec![object(1, 1, 1), object(2, 1, 1)], &here);
        here.invalidate();
        objects.destroyed(SESSION_HANDLE_BIT | 1, &there);
        let pending_updates = objects.pending_updates(&here);
        assert_eq!(pending_updates.gone.len(), 1);
        assert_eq!(restored(&pending_updates), [(2, 1)]);
    }

    #[test]
    fn after_the_login_nothing_is_left() {
        let (objects, hsm) = (SessionObjectCache::default(), SyncProgress::default());
        objects.keep(vec![object(1, 1, 1)], &hsm);
        objects.clear();
        let pending_updates = objects.pending_updates(&SyncProgress::default());
        assert!(pending_updates.gone.is_empty() && pending_updates.restore.is_empty());
    }

    #[test]
    fn memory_is_bounded_and_each_request_fits_a_frame() {
        let (objects, hsm) = (SessionObjectCache::default(), SyncProgress::default());
        for number in 0..200 {
            let blob = vec![1; 500_000];
            objects.keep(vec![SessionObject { blob, ..object(number, 1, 1) }], &hsm);
        }
        let state = lock(&objects.state);
        assert!(
            state.bytes <= SESSION_OBJECT_COPIES_BYTES_MAX
                && state.objects.len() == SESSION_OBJECT_COPIES_BYTES_MAX / 500_000
        );
        drop(state);
        for request in objects.pending_updates(&SyncProgress::default()).restore {
            assert!(prost::Message::encoded_len(&request) < FRAME_BYTES_MAX);
        }
    }

    #[test]
    fn only_an_unchanged_object_of_one_hsm_is_destroyed_without_a_request() {
        let (objects, hsm, other) =
            (SessionObjectCache::default(), SyncProgress::default(), SyncProgress::default());
        let handles = [1, 2, 3].map(|number| object(number, 1, 1).handle);
        objects.keep([1, 2, 3].map(|number| object(number, 1, 1)).into(), &hsm);
        objects.set_destroyable(&handles, true);
        objects.set_destroyable(&handles[1..2], false);
        assert!(
            !objects.defer_destruction(handles[0], &other)
                && !objects.defer_destruction(handles[1], &hsm)
        );
        assert!(
            objects.defer_destruction(handles[0], &hsm)
                && !objects.defer_destruction(handles[0], &hsm)
        );
        assert_eq!(objects.pending_updates(&other).restore[0].objects.len(), 2);
        assert!(!objects.defer_destruction(handles[2], &hsm), "another HSM has a copy");

        hsm.confirm_destructions(&[]);
        assert_eq!(hsm.deferred_destructions(), handles[..1]);
        hsm.confirm_destructions(&handles[..1]);
        assert!(hsm.deferred_destructions().is_empty());
    }
}
