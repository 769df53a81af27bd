//! Keys and users of another cluster that has the same masking keys. The engine has opened them: only an
//! HSM of such a cluster can have sealed them.

use std::collections::BTreeSet;

use super::{Reply, bad};
use crate::attributes;
use crate::level::{HAS_DUAL_CONTROL, LINKS_KEY_PARTS};
use crate::limits::{QUORUM_MAX, SHARED_USERS_MAX, SIGNER_KEY_BYTES_MAX};
use crate::refusal::{failed, prohibited};
use crate::rules::{KeyPolicy, KeyVersion, Rules};
use crate::{
    Action, AttributeFlags, CompleteObject, Handle, KeyPermissions, NewObject, Outcome,
    PasswordVerifier, Phase, Principal, Refusal, Role, Signer, State, User, UserId,
};

impl State {
    /// Inserts a key with all its settings, for its owner or an admin.
    pub(super) fn insert_object(
        &mut self,
        who: &Principal,
        mut object: NewObject,
        access: KeyPermissions,
        rules: Rules,
    ) -> Reply {
        self.check_replica(who, &mut object, &access, &rules)?;
        self.has_room_for([&object.meta].into_iter())?;
        let handle = self.progress.next_handle;
        self.progress.next_handle = self.handle_after(1)?;
        self.insert_new(handle, object);
        self.note_replica(handle);
        self.put_access(handle, access);
        let transfer = rules.transfer.filter(|_| self.level() >= HAS_DUAL_CONTROL);
        self.begin_rules(
            handle,
            Rules { key_policy: KeyPolicy::default(), key_created_ms: None, transfer, ..rules },
        );
        Ok(Outcome::Created(vec![handle]))
    }

    /// The same for several versions of one key. The outcome has the newest one's handle.
    pub(super) fn insert_versions(
        &mut self,
        who: &Principal,
        existing: Option<(Handle, u32)>,
        mut versions: Vec<(NewObject, KeyPermissions, Rules)>,
    ) -> Reply {
        let known = existing
            .map(|(it, _)| self.object(it).ok_or_else(Refusal::no_such_object))
            .transpose()?;
        let mut kinds = BTreeSet::from_iter(known.map(|it| (it.owner, it.meta.class)));
        let mut ids = BTreeSet::from_iter(known.map(|it| it.id));
        for (object, access, rules) in &mut versions {
            self.check_replica(who, object, access, &Rules { version: None, ..rules.clone() })?;
            kinds.insert((object.owner, object.meta.class));
            if !ids.insert(object.id)
                || rules.version.is_none_or(|it| it.number > self.version_number_max())
            {
                return Err(bad("the replicated versions are malformed"));
            }
        }
        if versions.is_empty() || kinds.len() > 1 {
            return Err(bad(
                "cannot replicate the versions: they must all have one owner, also in this cluster",
            ));
        }
        self.has_room_for(versions.iter().map(|(object, ..)| &object.meta))?;
        let next = self.handle_after(versions.len())?;
        let start = std::mem::replace(&mut self.progress.next_handle, next);
        let first = existing.map_or(start, |(key, _)| self.first_version(key));
        if let Some((key, number)) =
            existing.filter(|(key, _)| self.rules(*key).is_none_or(|it| it.version.is_none()))
        {
            // It was replicated alone, without its number.
            let version = Some(KeyVersion {
                first,
                number: number.clamp(1, self.version_number_max()),
                replaced: false,
            });
            self.put_rules(key, Rules { version, ..self.rules(key).cloned().unwrap_or_default() });
        }
        let mut numbered = Vec::with_capacity(versions.len());
        for (handle, (object, access, mut rules)) in (start.0..).map(Handle).zip(versions) {
            rules.version.iter_mut().for_each(|version| version.first = first);
            self.insert_new(handle, object);
            self.note_replica(handle);
            self.put_access(handle, access);
            if rules.policy.is_limited() {
                self.open_ledger(handle);
            }
            rules.key_created_ms = None;
            if self.level() < LINKS_KEY_PARTS {
                // An older HSM does not see these fields, and all must reach the same state.
                (rules.key_policy, rules.transfer) = Default::default();
            } else if existing.is_some()
                && let Some(object) = self.stored_complete(handle)
            {
                let mut arrival = CompleteObject { rules, ..object };
                self.bind_arrival(&mut arrival);
                self.put_object(arrival.object);
                self.put_access(handle, arrival.access);
                rules = arrival.rules;
            }
            self.key_events.changed.push(handle);
            numbered.push((handle, rules));
        }
        self.put_versions(numbered);
        let named = self
            .version_numbers(first)
            .map(|(_, key)| key)
            .find(|key| self.is_newest_version(*key));
        Ok(Outcome::Created(vec![named.unwrap_or(Handle(next.0 - 1))]))
    }

    /// Checks a key that is to be inserted, and takes CKA_TRUSTED from it unless `who` is an admin.
    fn check_replica(
        &self,
        who: &Principal,
        NewObject { owner, meta, blob, id: _, public_key: _ }: &mut NewObject,
        access: &KeyPermissions,
        rules: &Rules,
    ) -> Result<(), Refusal> {
        self.require_cloudhsm()?;
        self.in_phase(Phase::Active)?;
        let owner = *owner;
        let admin = who.role() == Some(Role::Admin);
        if who.user().is_none() {
            return Err(Refusal::not_logged_in());
        }
        if !admin && who.user() != Some(owner) {
            return Err(prohibited(
                "cannot replicate the key: you are neither its owner nor an admin",
            ));
        }
        self.check_may_replicate()?;
        let is_crypto_user =
            |id: UserId| self.user(id).is_some_and(|user| user.role == Role::CryptoUser);
        let shared = access.shared.len() <= SHARED_USERS_MAX
            && access.shared.iter().all(|id| *id != owner && is_crypto_user(*id));
        if !is_crypto_user(owner) || !shared {
            return Err(bad("cannot replicate the key: its owner and users must be crypto users"));
        }
        self.check_named_approvers(access, meta)?;
        if access.highest_quorum() > QUORUM_MAX.min(access.voters()) {
            return Err(bad("Invalid quorum value provided."));
        }
        // Each cluster's admins decide which keys are trusted.
        if !admin {
            meta.flags.set(AttributeFlags::TRUSTED, false);
        }
        attributes::check_new(meta, self.personality())?;
        if !meta.flags.contains(AttributeFlags::TOKEN) || !crate::rules::is_key(meta) {
            return Err(bad("only token keys can be replicated"));
        }
        if rules.over_limit().is_some() || rules.version.is_some() || rules.rotate_every_s != 0 {
            return Err(bad(
                "cannot replicate a key with a rotation schedule, versions or invalid tags",
            ));
        }
        super::check_blob(blob)
    }

    /// A user with password and registered key, by an admin.
    pub(super) fn insert_user(
        &mut self,
        who: &Principal,
        (name, role): (&str, Role),
        verifier: PasswordVerifier,
        signer: Option<Signer>,
    ) -> Reply {
        self.authorise(who, &Action::ManageUsers)?;
        if signer.as_ref().is_some_and(|signer| signer.public_key.len() > SIGNER_KEY_BYTES_MAX) {
            return Err(bad("cannot replicate the user: its quorum or MFA key is too long"));
        }
        if let Some(user) = self.user_by_name(name) {
            let same = user.role == role
                && user.verifier.as_ref() == Some(&verifier)
                && user.signer == signer;
            return if same {
                Ok(Outcome::Done)
            } else {
                // CloudHSM's message counts one connection per HSM. Here all give the same answer.
                let hsms = self.members.hsms().count().max(1);
                Err(failed(format!("User replicate failed on {hsms} of {hsms} connections")))
            };
        }
        let key = signer.as_ref().filter(|it| it.quorum && self.has_dual_control());
        self.check_key_is_own((UserId(0), role), key.map(|it| &*it.public_key))?;
        let created = self.create_user(who, (name, role), verifier, None, None)?;
        if let (Outcome::UserCreated(id), Some(signer)) = (&created, signer)
            && let Some(user) = self.user(*id).cloned()
        {
            self.put_user(User { signer: Some(signer), ..user });
        }
        Ok(created)
    }
}
