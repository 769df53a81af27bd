//! The ways back for an admin who is locked out, or has lost their signing key. The proposer has checked each one's signature.

use super::signers::check_signing_key;
use super::{Reply, bad};
use crate::guard::{AttackGuard, is_enforced};
use crate::level::{HAS_DUAL_CONTROL, OWNER_UNLOCKS_ADMINS};
use crate::limits::KIT_UNLOCK_MS_MIN;
use crate::refusal::prohibited;
use crate::{Action, JoinPolicy, Outcome, Principal, Refusal, Role, State, User, UserId};

impl State {
    /// Checks that the owner may unlock this user, and returns the user.
    ///
    /// # Errors
    /// CKR_ACTION_PROHIBITED, with the reason.
    pub fn unlockable_admin(&self, id: UserId, epoch: u64) -> Result<&User, Refusal> {
        self.require_level(OWNER_UNLOCKS_ADMINS)?;
        if self.level() < HAS_DUAL_CONTROL && self.limits_owner() {
            return Err(prohibited(
                "below cluster level 5, the owner cannot unlock an admin under the join policy `quorum`: another admin must set a \
                 new password with `cloudhsm-cli user change-password`",
            ));
        }
        self.locked_admin(id, epoch)
    }

    /// Under the other join policies the owner can add an HSM, and so read all keys anyway.
    pub(super) fn limits_owner(&self) -> bool {
        matches!(self.join_policy(), JoinPolicy::Quorum { .. })
    }

    /// Refuses a user who is no admin.
    pub(super) fn admin(&self, id: UserId) -> Result<Option<&User>, Refusal> {
        match self.user(id) {
            Some(user) if user.role != Role::Admin => Err(prohibited(
                "the owner can unlock only admins: to unlock a crypto user, run `cloudhsm-cli user change-password` as an admin",
            )),
            admin => Ok(admin),
        }
    }

    fn locked_admin(&self, id: UserId, epoch: u64) -> Result<&User, Refusal> {
        let admin = self.admin(id)?.filter(|it| it.epoch == epoch && it.is_locked());
        admin.ok_or_else(|| {
            prohibited("the admin is not locked, or this unlock request was already used")
        })
    }

    pub(super) fn unlock_admin(&mut self, who: &Principal, id: UserId, epoch: u64) -> Reply {
        self.authorise(who, &Action::Maintain)?;
        let mut user = self.unlockable_admin(id, epoch)?.clone();
        if self.limits_owner() {
            let waited_ms = self.time_ms().abs_diff(user.kit_unlock_ms);
            if user.kit_unlock_ms != 0 && waited_ms < KIT_UNLOCK_MS_MIN {
                return Err(prohibited(format!(
                    "under the join policy `quorum` the kit unlocks an admin once an hour: wait {} minutes, or have the admin run \
                     `cloudhsm-cli user unlock`",
                    (KIT_UNLOCK_MS_MIN - waited_ms).div_ceil(60_000)
                )));
            }
            user.kit_unlock_ms = self.time_ms();
        }
        self.unlock(user);
        Ok(Outcome::Done)
    }

    pub(super) fn unlock_by_key(
        &mut self,
        who: &Principal,
        (id, epoch): (UserId, u64),
        public_key: &[u8],
    ) -> Result<(), Refusal> {
        self.authorise(who, &Action::Maintain)?;
        self.require_level(HAS_DUAL_CONTROL)?;
        let user = self.locked_admin(id, epoch)?.clone();
        if !(user.registered_keys().any(|it| it == public_key)
            && is_enforced(AttackGuard::OwnKeyUnlock))
        {
            return Err(prohibited(
                "the admin's key has just been replaced: sign with the new one",
            ));
        }
        self.unlock(user);
        Ok(())
    }

    /// The epoch rises, so that a signature works once.
    fn unlock(&mut self, user: User) {
        let id = user.id;
        self.put_user(user.without_failures());
        self.end_logins(id, None);
    }

    /// The proposer has also checked the password of `epoch`. The lost key may be a second factor too, so MFA ends.
    pub(super) fn replace_key(
        &mut self,
        who: &Principal,
        (id, epoch): (UserId, u64),
        public_key: Vec<u8>,
    ) -> Result<(), Refusal> {
        self.authorise(who, &Action::Maintain)?;
        self.check_key_replacement(id, &public_key)?;
        let user = self.user(id).filter(|it| it.epoch == epoch).cloned();
        let user = user.ok_or_else(|| bad("the admin has just changed: repeat this command"))?;
        self.unlock(User { kit_key_ms: self.time_ms(), ..user.with_signing_key(public_key) });
        Ok(())
    }

    /// Checks that the owner may give this user this signing key.
    ///
    /// # Errors
    /// With the reason.
    pub fn check_key_replacement(&self, id: UserId, public_key: &[u8]) -> Result<(), Refusal> {
        self.require_level(HAS_DUAL_CONTROL)?;
        if self.user(id).is_none_or(|it| it.role != Role::Admin) {
            return Err(prohibited(
                "the kit replaces only an admin's key: a crypto user runs `user change-quorum token-sign register` with --request",
            ));
        }
        check_signing_key(public_key)?;
        self.check_key_is_own((id, Role::Admin), Some(public_key))
    }
}
