//! Rotates a password without an outage: logins go on, and the previous password stays valid for a while.
//!
//! A rotation raises the user's epoch like any change, but leaves the logins alone. So a login's epoch tells which
//! password it proved, even if it was checked during the rotation or by an HSM that was cut off.

use super::users::check_verifier;
use super::{Reply, bad};
use crate::level::PASSWORDS_ROTATE;
use crate::limits::KEEP_PREVIOUS_SECONDS_MAX;
use crate::{
    Action, Login, Outcome, PasswordVerifier, PreviousPassword, Principal, Refusal, Role, State,
    User,
};

impl State {
    pub(super) fn rotate_password(
        &mut self,
        who: &Principal,
        (name, role): (&str, Role),
        verifier: PasswordVerifier,
        keep_previous_seconds: u64,
    ) -> Reply {
        self.require_cloudhsm()?;
        self.require_level(PASSWORDS_ROTATE)?;
        let Principal::User { login, .. } = *who else { return Err(Refusal::not_logged_in()) };
        let user = self.named(name, role)?.clone();
        self.authorise(who, &Action::ChangePassword(&user))?;
        check_verifier(&verifier)?;
        if user.is_password_disabled() {
            return Err(bad(
                "the user's password is disabled, so there is no previous one to keep",
            ));
        }
        if keep_previous_seconds > KEEP_PREVIOUS_SECONDS_MAX {
            return Err(bad(format!(
                "cannot keep the previous password for {keep_previous_seconds} seconds: the limit is 90 days"
            )));
        }
        let rotated_ms = self.time_ms();
        let valid_until_ms = rotated_ms.saturating_add(keep_previous_seconds * 1000);
        let Some(present) = user.verifier.clone().filter(|present| *present != verifier) else {
            self.repeat_rotation(user, valid_until_ms);
            return Ok(Outcome::Done);
        };
        let previous = PreviousPassword {
            verifier: present,
            rotated_ms,
            valid_until_ms,
            oldest_login_epoch: user
                .previous
                .as_ref()
                .map_or(user.epoch, |older| older.oldest_login_epoch),
        };
        let epoch = user.epoch + 1;
        // The login that sets the new password knows it.
        if let Some(own) = self.login(login).filter(|login| login.user == user.id).cloned() {
            self.put_login(Login { epoch, ..own });
        }
        self.put_user(User {
            epoch,
            previous: Some(Box::new(previous)),
            ..self.with_password(user, verifier)
        });
        Ok(Outcome::Done)
    }

    /// A script that runs twice must not drop the password that programs still use, or revive an expired one.
    fn repeat_rotation(&mut self, mut user: User, valid_until_ms: u64) {
        if user.previous_epoch(self.time_ms()).is_some()
            && let Some(previous) = &mut user.previous
        {
            previous.valid_until_ms = valid_until_ms;
        }
        self.put_user(user.without_failures());
    }

    /// Call it before the state's time goes back to `now_ms`. A password that was rotated by the wrong clock keeps the
    /// time that it had left.
    pub(super) fn set_previous_passwords_back(&mut self, now_ms: u64) {
        let is_ahead = |user: &&User| {
            user.previous.as_ref().is_some_and(|previous| previous.rotated_ms > now_ms)
        };
        for mut user in self.users().filter(is_ahead).cloned().collect::<Vec<_>>() {
            if let Some(previous) = &mut user.previous {
                let left_ms = previous.valid_until_ms.saturating_sub(self.time_ms());
                (previous.rotated_ms, previous.valid_until_ms) =
                    (now_ms, now_ms.saturating_add(left_ms));
            }
            self.put_user(user);
        }
    }
}

#[cfg(test)]
mod tests;
