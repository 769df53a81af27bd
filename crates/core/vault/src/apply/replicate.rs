//! Keys and users of another cluster that has the same masking keys. The engine has opened them: only an
//! HSM of such a cluster can have sealed them.

use super::{Reply, bad};
use crate::attributes;
use crate::limits::{QUORUM_MAX, SHARED_USERS_MAX, SIGNER_KEY_BYTES_MAX};
use crate::refusal::{failed, prohibited};
use crate::rules::Rules;
use crate::{
    Action, AttributeFlags, KeyPermissions, NewObject, Outcome, PasswordVerifier, Phase, Principal,
    Refusal, Role, Signer, State, User, UserId,
};

impl State {
    /// Inserts a key with all its settings, for its owner or an admin.
    pub(super) fn insert_object(
        &mut self,
        who: &Principal,
        object: NewObject,
        access: KeyPermissions,
        rules: Rules,
    ) -> Reply {
        self.require_cloudhsm()?;
        self.in_phase(Phase::Active)?;
        let NewObject { id, owner, mut meta, blob } = object;
        let admin = who.role() == Some(Role::Admin);
        if who.user().is_none() {
            return Err(Refusal::not_logged_in());
        }
        if !admin && who.user() != Some(owner) {
            return Err(prohibited(
                "cannot replicate the key: you are neither its owner nor an admin",
            ));
        }
        let is_crypto_user =
            |id: UserId| self.user(id).is_some_and(|user| user.role == Role::CryptoUser);
        let shared = access.shared.len() <= SHARED_USERS_MAX
            && access.shared.iter().all(|id| *id != owner && is_crypto_user(*id));
        if !is_crypto_user(owner) || !shared {
            return Err(bad("cannot replicate the key: its owner and users must be crypto users"));
        }
        if access.highest_quorum() > QUORUM_MAX.min(access.associated()) {
            return Err(bad("Invalid quorum value provided."));
        }
        // Each cluster's admins decide which keys are trusted.
        if !admin {
            meta.flags.set(AttributeFlags::TRUSTED, false);
        }
        attributes::check_new(&meta, self.personality())?;
        if !meta.flags.contains(AttributeFlags::TOKEN) || !crate::rules::is_key(&meta) {
            return Err(bad("only token keys can be replicated"));
        }
        if rules.over_limit().is_some() || rules.version.is_some() || rules.rotate_every_s != 0 {
            return Err(bad(
                "cannot replicate a key with a rotation schedule, versions or invalid tags",
            ));
        }
        super::check_blob(&blob)?;
        self.has_room_for([&meta].into_iter())?;
        let handle = self.progress.next_handle;
        self.progress.next_handle = self.handle_after(1)?;
        self.insert_new(handle, NewObject { id, owner, meta, blob });
        self.put_access(handle, access);
        self.begin_rules(handle, rules);
        Ok(Outcome::Created(vec![handle]))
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
        let created = self.create_user(who, (name, role), verifier, None)?;
        if let (Outcome::UserCreated(id), Some(signer)) = (&created, signer)
            && let Some(user) = self.user(*id).cloned()
        {
            self.put_user(User { signer: Some(signer), ..user });
        }
        Ok(created)
    }
}
