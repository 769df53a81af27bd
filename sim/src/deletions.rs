//! Keys that are deleted, undeleted, purged and transferred.
//!
//! No key may be usable while it is deleted, be lost before its period ends, or come back with another value.

use std::sync::Arc;
use std::time::Duration;

use cryptoki_sys::{CKR_OBJECT_HANDLE_INVALID, CKR_OK, CKR_USER_NOT_LOGGED_IN};
use strongroom_wire::message::{
    DestroyObject, Operation, Outcome, PurgeKeys, Role, SetDeletionPolicy, TransferKey,
    UndeleteKeys,
};
use tokio::time::sleep;

use crate::client::{CallResult, Client};
use crate::clocks::any_state;
use crate::lockstep::pass;
use crate::network::MachineId;
use crate::workload::{encrypt_zeros, generate_key, password};
use crate::world::World;

const KEEP_MS: u64 = 6_000;
/// A period begins at a tick up to a second before the deletion, which a slow network may delay.
const EARLY_MS_MAX: u64 = 1_500;
/// The time that a sound cluster gets to destroy what is due.
const LATE_MS_MAX: u64 = 30_000;
const KEYS_MAX: usize = 6;
const USERS: [(&str, Role); 3] =
    [("alice", Role::CryptoUser), ("bob", Role::CryptoUser), ("admin", Role::Admin)];
const ADMIN: usize = 2;

struct TrackedKey {
    handle: u64,
    /// An index of `USERS`.
    owner: usize,
    ciphertext: Vec<u8>,
    /// The run's time when its deletion was requested, while it is deleted.
    deleted_ms: Option<u64>,
}

/// Two crypto users and an admin, who work on the same keys in turn. A key whose state is unknown is forgotten.
pub(crate) struct KeyOwners {
    world: Arc<World>,
    clients: [Client; 3],
}

impl KeyOwners {
    /// Takes three machines from `next_machine` on.
    pub(crate) fn new(world: &Arc<World>, next_machine: &mut MachineId) -> Self {
        let clients = USERS.map(|_| {
            *next_machine += 1;
            Client::new(Arc::clone(world), *next_machine - 1, &world.servers())
        });
        Self { world: Arc::clone(world), clients }
    }

    /// Works until a moment of the run, in milliseconds.
    pub(crate) fn work(mut self, until_ms: u64) {
        let policy =
            || Operation::SetDeletionPolicy(SetDeletionPolicy { keep_seconds: KEEP_MS / 1000 });
        while self.world.trace.now_ms() < until_ms
            && self.change(ADMIN, "a policy", &policy).is_none()
        {}
        let mut keys = Vec::new();
        while self.world.trace.now_ms() < until_ms {
            pass(Duration::from_millis(self.clients[0].rng.between(20, 400)));
            let at = self.clients[0].rng.below(KEYS_MAX as u64) as usize;
            let key = if at < keys.len() { self.step(keys.swap_remove(at)) } else { self.create() };
            keys.extend(key);
        }
    }

    fn create(&mut self) -> Option<TrackedKey> {
        let label = format!("{}-{}", self.clients[0].id[0], self.world.trace.now_ms());
        let made = self.change(0, "a creation", &|| generate_key(&label))?;
        let Some(Outcome::Object(made)) = made.outcome() else { return None };
        let ciphertext = self.encrypt(0, made.handle)??;
        Some(TrackedKey { handle: made.handle, owner: 0, ciphertext, deleted_ms: None })
    }

    fn step(&mut self, key: TrackedKey) -> Option<TrackedKey> {
        let (handle, owner) = (key.handle, key.owner);
        let actor = if self.clients[0].rng.chance(300) { ADMIN } else { owner };
        match (key.deleted_ms, self.clients[0].rng.chance(250)) {
            (None, false) => {
                let deleted_ms = Some(self.world.trace.now_ms());
                self.change(owner, "a deletion", &|| {
                    Operation::DestroyObject(DestroyObject { handle })
                })?;
                self.check_unusable(owner, handle, "a deleted key");
                Some(TrackedKey { deleted_ms, ..key })
            }
            (None, true) => {
                let new_owner = USERS[1 - owner].0.to_owned();
                let request = TransferKey { handle, new_owner, allow_duplicates: false };
                self.change(actor, "a transfer", &|| Operation::TransferKey(request.clone()))?;
                if actor == owner {
                    self.check_unusable(owner, handle, "a key that was given away");
                }
                self.check_whole(TrackedKey { owner: 1 - owner, ..key })
            }
            (Some(deleted_ms), false) => {
                self.change_deleted(actor, deleted_ms, &|| undelete(handle))?;
                self.check_whole(TrackedKey { deleted_ms: None, ..key })
            }
            (Some(deleted_ms), true) => {
                self.change_deleted(ADMIN, deleted_ms, &|| {
                    Operation::PurgeKeys(PurgeKeys { ids: vec![handle] })
                })?;
                if self.call(owner, &|| undelete(handle))?.status() == Some(CKR_OK) {
                    self.world.history.problem("a purged key comes back");
                }
                None
            }
        }
    }

    /// `None` if the key is gone, which it may only be after its period.
    fn change_deleted(
        &mut self,
        user: usize,
        deleted_ms: u64,
        operation: &dyn Fn() -> Operation,
    ) -> Option<()> {
        let called = self.call(user, operation)?;
        if called.status() != Some(CKR_OBJECT_HANDLE_INVALID) {
            return self.accepted("a request for a deleted key", called).map(drop);
        }
        if self.world.trace.now_ms() + EARLY_MS_MAX < deleted_ms + KEEP_MS {
            self.world.history.problem("a deleted key is lost before its time");
        }
        None
    }

    /// For the user who has made the change: other programs may read an older state for a moment.
    fn check_unusable(&mut self, user: usize, handle: u64, what: &str) {
        if self.encrypt(user, handle).flatten().is_some() {
            self.world.history.problem(format!("{what} is usable"));
        }
    }

    fn check_whole(&mut self, key: TrackedKey) -> Option<TrackedKey> {
        if self.encrypt(key.owner, key.handle)?.as_ref() != Some(&key.ciphertext) {
            self.world
                .history
                .problem("a key is unusable or has another value after its return or transfer");
        }
        Some(key)
    }

    /// Asks any HSM. `None` without an answer from one that has a majority; `Some(None)` for a refusal.
    fn encrypt(&mut self, user: usize, handle: u64) -> Option<Option<Vec<u8>>> {
        self.clients[user].hang_up();
        let called = self.call(user, &|| encrypt_zeros(handle)).filter(|called| !called.cut_off)?;
        Some(match called.outcome() {
            Some(Outcome::Encrypted(reply)) => Some(reply.data.clone()),
            _ => None,
        })
    }

    /// A change that must not be refused. `None` if its result is unknown.
    fn change(
        &mut self,
        user: usize,
        what: &str,
        operation: &dyn Fn() -> Operation,
    ) -> Option<CallResult> {
        let called = self.call(user, operation)?;
        self.accepted(what, called)
    }

    fn accepted(&self, what: &str, called: CallResult) -> Option<CallResult> {
        let reply = called.reply.as_ref()?;
        self.world.trace.note(format_args!("{what} gets {:x}", reply.status));
        if reply.status != CKR_OK {
            self.world
                .history
                .problem(format!("{what} gets {:x}: {}", reply.status, reply.message));
        }
        (reply.status == CKR_OK).then_some(called)
    }

    /// `None` without an answer, or if the login has ended.
    fn call(&mut self, user: usize, operation: &dyn Fn() -> Operation) -> Option<CallResult> {
        let (client, (name, role)) = (&mut self.clients[user], USERS[user]);
        if !client.is_logged_in()
            && client.log_in(name, role, &password(0)).status() != Some(CKR_OK)
        {
            return None;
        }
        let called = client.call(operation);
        if called.status()? == CKR_USER_NOT_LOGGED_IN {
            client.forget_login();
            return None;
        }
        Some(called)
    }
}

fn undelete(handle: u64) -> Operation {
    Operation::UndeleteKeys(UndeleteKeys { ids: vec![handle], allow_duplicates: false })
}

/// Once the faults are over, all deleted keys are destroyed in time.
pub(crate) async fn check_periods_end(world: &World) {
    let limit_ms = world.trace.now_ms() + KEEP_MS + LATE_MS_MAX;
    while any_state(world, |state| state.deleted_key_count() > 0) {
        if world.trace.now_ms() > limit_ms {
            return world.history.problem("a deleted key outlasts its period");
        }
        sleep(Duration::from_millis(200)).await;
    }
}
