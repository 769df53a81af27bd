//! Token objects.

use std::collections::BTreeSet;

use cryptoki_sys::CKR_DEVICE_MEMORY;

use super::rules::has_permanent_policy;
use super::{Reply, bad};
use crate::attributes;
use crate::limits::OBJECTS_PER_ENTRY_MAX;
use crate::refusal::failed;
use crate::rules::KeyPolicy;
use crate::{
    Action, AttributeFlags, Handle, NewObject, Object, ObjectMetadata, Outcome, Principal, Refusal,
    State, UserId,
};

impl State {
    pub(super) fn create_objects(&mut self, who: &Principal, objects: Vec<NewObject>) -> Reply {
        if objects.is_empty() || objects.len() > OBJECTS_PER_ENTRY_MAX {
            return Err(bad("a request must create 1 to 4 objects"));
        }
        let mut ids = BTreeSet::new();
        for object in &objects {
            self.check_new_object(who, object)?;
            if !ids.insert(object.id) {
                return Err(bad("two of the new objects have the same id"));
            }
        }
        self.has_room_for(objects.iter().map(|object| &object.meta))?;
        let first = self.progress.next_handle;
        self.progress.next_handle = self.handle_after(objects.len())?;
        let mut handles = Vec::with_capacity(objects.len());
        for (handle, object) in (first.0..).map(Handle).zip(objects) {
            self.insert_new(handle, object);
            handles.push(handle);
        }
        Ok(Outcome::Created(handles))
    }

    /// The next free handle after `count` more are taken.
    pub(super) fn handle_after(&self, count: usize) -> Result<Handle, Refusal> {
        let next = self.progress.next_handle.0.checked_add(count as u64).map(Handle);
        next.filter(|next| !next.is_session())
            .ok_or_else(|| Refusal::new(CKR_DEVICE_MEMORY, "no object handles are left"))
    }

    pub(super) fn check_new_object(
        &self,
        who: &Principal,
        object: &NewObject,
    ) -> Result<(), Refusal> {
        self.authorise(who, &Action::Create { meta: &object.meta })?;
        attributes::check_new(&object.meta, self.personality())?;
        if !object.meta.flags.contains(AttributeFlags::TOKEN) {
            return Err(bad("cannot store a session object: CKA_TOKEN is false"));
        }
        // An object made without a login has no owner.
        if object.owner != who.user().unwrap_or(UserId(0)) {
            return Err(bad("cannot create an object that another user owns"));
        }
        super::check_blob(&object.blob)?;
        Ok(())
    }

    pub(super) fn destroy_object(&mut self, who: &Principal, handle: Handle) -> Reply {
        let object = self.object(handle).ok_or_else(Refusal::no_such_object)?;
        self.authorise(who, &Action::Destroy(object))?;
        self.check_room_for_deleted(object)?;
        self.delete_object(handle);
        Ok(Outcome::Done)
    }

    pub(super) fn set_meta(
        &mut self,
        who: &Principal,
        handle: Handle,
        version: u64,
        meta: ObjectMetadata,
    ) -> Reply {
        let object = self.object(handle).ok_or_else(Refusal::no_such_object)?;
        self.authorise(who, &Action::ChangeMeta { object, new: &meta })?;
        if object.version != version {
            return Err(failed("another request changed the object at the same time; try again"));
        }
        let was_permanent = has_permanent_policy(object);
        let object = Object { version: version + 1, meta, ..object.clone() };
        let becomes_permanent = !was_permanent && has_permanent_policy(&object);
        self.put_object(object);
        self.update_links(handle);
        if becomes_permanent
            && self.rules(handle).is_some_and(|it| it.key_policy != KeyPolicy::default())
        {
            // Its key's policy can still be loosened, so the present limits become the version's own.
            self.update_stored(handle, |it| it.rules.policy = it.rules.effective_policy());
        }
        Ok(Outcome::Done)
    }
}

#[cfg(test)]
mod tests {
    use cryptoki_sys::*;

    use super::*;
    use crate::testing::{TestVault, aes, aes_with, ckr, public_key};
    use crate::{Actor, Command, ObjectId, Personality};

    const CLOUDHSM: Personality = Personality::CloudHsm;

    #[test]
    fn handles_count_on_and_are_never_used_again() {
        let mut vault = TestVault::cloudhsm();
        let alice = vault.crypto_user("alice");
        let first = vault.object(alice, aes(CLOUDHSM));
        assert_eq!(first, Handle::FIRST);
        vault.must(alice, Command::DestroyObject { handle: first });
        assert_eq!(vault.object(alice, aes(CLOUDHSM)), Handle(first.0 + 1));
        vault.check();
    }

    #[test]
    fn a_pair_is_made_whole_or_not_at_all() {
        let mut vault = TestVault::cloudhsm();
        let alice = vault.crypto_user("alice");
        let owner = vault.user_of(alice);
        let half = |id: u8, meta: ObjectMetadata| NewObject {
            id: ObjectId([id; 16]),
            owner,
            meta,
            public_key: None,
            blob: vec![1],
        };
        let private = ObjectMetadata {
            class: CKO_PRIVATE_KEY,
            ..public_key(AttributeFlags::PRIVATE | AttributeFlags::SIGN)
        };
        let wrong = ObjectMetadata { class: CKO_VENDOR_DEFINED, ..private.clone() };
        let pair = |private| Command::CreateObjects {
            objects: vec![half(1, public_key(AttributeFlags::VERIFY)), half(2, private)],
        };
        assert!(vault.apply(alice, pair(wrong)).is_err());
        assert_eq!(vault.state.object_count(), 0);
        vault.check();
        let made = vault.must(alice, pair(private));
        assert_eq!(made, Outcome::Created(vec![Handle::FIRST, Handle(Handle::FIRST.0 + 1)]));
        vault.check();
    }

    #[test]
    fn nobody_makes_objects_for_another_or_of_wrong_metadata() {
        let mut vault = TestVault::cloudhsm();
        let alice = vault.crypto_user("alice");
        let bob = vault.crypto_user("bob");
        let mut creation = |actor, meta| vault.creation(actor, meta);
        let good = aes(CLOUDHSM);
        let with = |flag, on| {
            let mut meta = good.clone();
            meta.flags.set(flag, on);
            meta
        };
        let refused = [
            creation(bob, good.clone()),
            creation(alice, with(AttributeFlags::TOKEN, false)),
            creation(alice, with(AttributeFlags::PRIVATE, false)),
            creation(alice, with(AttributeFlags::TRUSTED, true)),
            creation(alice, with(AttributeFlags::NEVER_EXTRACTABLE, true)),
            creation(alice, with(AttributeFlags(1 << 31), true)),
            creation(alice, with(AttributeFlags::ALWAYS_AUTHENTICATE, true)),
            creation(alice, ObjectMetadata { label: vec![0; 1025], ..good.clone() }),
            creation(
                alice,
                ObjectMetadata { more: [(CKA_SUBJECT, vec![1])].into(), ..good.clone() },
            ),
            creation(
                alice,
                ObjectMetadata { more: [(CKA_WRAP_TEMPLATE, vec![1])].into(), ..good.clone() },
            ),
            Command::CreateObjects { objects: Vec::new() },
        ];
        for command in refused {
            assert!(vault.apply(alice, command.clone()).is_err(), "{command:?}");
        }
        assert_eq!(vault.state.object_count(), 0);
        vault.check();
    }

    #[test]
    fn an_object_that_is_not_destroyable_stays() {
        let mut vault = TestVault::cloudhsm();
        let alice = vault.crypto_user("alice");
        let meta = aes_with(CLOUDHSM, &[(CKA_DESTROYABLE, false)]);
        let handle = vault.object(alice, meta);
        let destroy = vault.apply(alice, Command::DestroyObject { handle });
        assert_eq!(ckr(destroy), CKR_ACTION_PROHIBITED);
        assert_eq!(
            ckr(vault.apply(alice, Command::DestroyObject { handle: Handle(1) })),
            CKR_OBJECT_HANDLE_INVALID
        );
    }

    #[test]
    fn of_two_changes_at_once_one_wins_and_the_other_is_told() {
        let mut vault = TestVault::cloudhsm();
        let alice = vault.crypto_user("alice");
        let handle = vault.object(alice, aes(CLOUDHSM));
        let named = |vault: &TestVault, label: &[u8]| Command::SetMeta {
            handle,
            version: 1,
            meta: ObjectMetadata { label: label.to_vec(), ..vault.meta(handle) },
        };
        let (one, two) = (named(&vault, b"one"), named(&vault, b"two"));
        vault.must(alice, one);
        assert_eq!(ckr(vault.apply(alice, two)), CKR_FUNCTION_FAILED);
        assert_eq!(vault.meta(handle).label, b"one");
        assert_eq!(vault.state.object(handle).map(|object| object.version), Some(2));
        vault.check();
    }

    #[test]
    fn what_a_proposer_says_of_new_metadata_is_checked_again() {
        let mut vault = TestVault::cloudhsm();
        let alice = vault.crypto_user("alice");
        let handle = vault.object(alice, aes_with(CLOUDHSM, &[(CKA_EXTRACTABLE, false)]));
        let mut meta = vault.meta(handle);
        meta.flags.set(AttributeFlags::EXTRACTABLE, true);
        let set = Command::SetMeta { handle, version: 1, meta };
        assert_eq!(ckr(vault.apply(alice, set)), CKR_ATTRIBUTE_READ_ONLY);
    }

    #[test]
    fn a_change_proposed_before_logout_does_not_happen_after_it() {
        let mut vault = TestVault::cloudhsm();
        let alice = vault.crypto_user("alice");
        let creation = vault.creation(alice, aes(CLOUDHSM));
        let Actor::Login(login) = alice else { unreachable!() };
        vault.must(alice, Command::CloseLogins { logins: vec![login] });
        assert_eq!(ckr(vault.apply(alice, creation)), CKR_USER_NOT_LOGGED_IN);
    }
}
