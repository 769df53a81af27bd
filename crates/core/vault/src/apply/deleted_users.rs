//! Keeps deleted users with their shares, and brings them back.

use std::collections::BTreeSet;

use super::users::{canonical_name, check_verifier};
use super::{Reply, bad};
use crate::codec::{self, RecordKey};
use crate::deletion::{DeletedUser, RetentionPeriod};
use crate::limits::{LISTED_BINDINGS_MAX, USERS_MAX};
use crate::trust::{LoginBinding, key_fingerprint};
use crate::{
    Action, CompleteObject, Outcome, PasswordVerifier, Principal, Role, State, User, UserId,
};

impl State {
    /// Keeps a user that is about to be removed, if the policy or its deleted keys call for that.
    pub(super) fn keep_user(&mut self, id: UserId) {
        let needs_user = |it: &CompleteObject| {
            it.access.highest_quorum() > 1
                && (it.access.shared.contains(&id)
                    || it.access.deleted_users.contains(&id)
                    || it.access.approvers.contains_key(&id))
        };
        // The policy may have been shortened since a key was deleted whose quorum needs this user.
        let needing = self.deleted.iter().filter(|key| key.set.objects.iter().any(needs_user));
        let length_ms = needing
            .map(|key| key.retention.length_ms)
            .fold(self.new_retention().length_ms, u64::max);
        let retention = RetentionPeriod::new(self.now(), length_ms);
        let awaited = self.awaited_users(id);
        let is_kept = retention.length_ms > 0
            || self.deleted.owned_by(id).next().is_some()
            || awaited.contains(&id);
        let Some(User { name, role, epoch, signer, curve_key, .. }) =
            self.user(id).filter(|_| is_kept).cloned()
        else {
            return;
        };
        let mut own = self.bindings().filter(|binding| binding.user == id.0);
        let listed = own.by_ref().take(LISTED_BINDINGS_MAX);
        let mut bindings: Vec<String> = listed.map(|it| self.describe_binding(it)).collect();
        bindings.extend(
            Some(own.count()).filter(|more| *more > 0).map(|more| format!("and {more} more")),
        );
        let signer = signer
            .map(|it| it.public_key)
            .or(curve_key)
            .map(|it| key_fingerprint(&it))
            .unwrap_or_default();
        // A user with deleted keys is never displaced: they could not come back without it.
        let keyless =
            || self.deleted_users().filter(|it| self.deleted.owned_by(it.id).next().is_none());
        if keyless().count() >= USERS_MAX {
            let oldest = keyless()
                .filter(|it| !awaited.contains(&it.id))
                .min_by_key(|user| user.retention.deleted_ms);
            self.forget_deleted_users(&oldest.map(|user| user.id).into_iter().collect());
        }
        self.key_events.kept_until_ms = retention.ends.wall_ms;
        self.put_deleted_user(DeletedUser { id, name, role, epoch, retention, signer, bindings });
    }

    fn describe_binding(&self, binding: &LoginBinding) -> String {
        let issuer = self.issuers().find(|issuer| issuer.id == binding.issuer);
        let mut text = match issuer {
            Some(issuer) => format!("subject {} of issuer {}", binding.subject, issuer.name),
            None => format!("key {}", binding.display_subject()),
        };
        if !binding.kms_role.is_empty() {
            text += &format!(", for the KMS role {}", binding.kms_role);
        }
        text
    }

    pub(super) fn put_deleted_user(&mut self, user: DeletedUser) {
        self.changes.put(RecordKey::DeletedUser(user.id), codec::encode_deleted_user(&user));
        self.deleted.users.insert(user.id, user);
    }

    pub(super) fn undelete_user(
        &mut self,
        who: &Principal,
        (name, role): (&str, Role),
        new_name: &str,
        verifier: PasswordVerifier,
    ) -> Reply {
        self.authorise(who, &Action::ManageUsers)?;
        check_verifier(&verifier)?;
        if role == Role::Admin {
            self.require_current_password(who)?;
        }
        let &DeletedUser { id, epoch, .. } = self.deleted_user(name, role).ok_or_else(|| {
            bad(format!(
                "there is no deleted user '{name:.32}' with this role: see `user list-deleted`"
            ))
        })?;
        let name = canonical_name(new_name)?;
        if self.user_by_name(&name).is_some() {
            return Err(bad(format!(
                "another user is named {name} now: give the deleted one a new name with --new-username"
            )));
        }
        self.check_room_for_user()?;
        self.put_user(User {
            epoch: epoch.saturating_add(1),
            ..User::new(id, name, role, verifier)
        });
        self.forget_deleted_users(&[id].into());
        Ok(Outcome::Done)
    }

    /// Forgets that users were deleted. The shares of one come back if it is live again, and end otherwise.
    pub(super) fn forget_deleted_users(&mut self, ids: &BTreeSet<UserId>) {
        if ids.is_empty() {
            return;
        }
        for &id in ids {
            self.deleted.users.remove(&id);
            self.changes.delete(RecordKey::DeletedUser(id));
            if self.user(id).is_none() {
                self.forget_transfer_party(id);
            }
        }
        let waiting =
            self.accesses.iter().filter(|(_, access)| !access.deleted_users.is_disjoint(ids));
        for (handle, access) in Vec::from_iter(waiting.map(|(handle, it)| (handle, it.clone()))) {
            self.put_access(handle, self.with_present_users(access));
        }
    }
}
