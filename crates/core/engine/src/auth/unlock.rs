//! The ways back for an admin: the own signing key ends a lock-out, and the password allows the kit to replace a lost key.

use std::sync::Arc;

use cryptoki_sys::{CKR_ACTION_PROHIBITED, CKR_SIGNATURE_INVALID};
use strongroom_crypto::SecretBytes;
use strongroom_vault::quorum::{TOKEN_MS_MAX, seconds_of};
use strongroom_vault::requests::{self, AdminKey, RequestCommand};
use strongroom_vault::{Actor, Refusal, Role};
use strongroom_wire::message::UnlockByKey;

use super::quorum::checked_name;
use crate::connection::Connection;
use crate::engine::Engine;
use crate::error::{Error, bail};

impl Connection {
    /// It depends on the user's epoch, so that a signature ends only the lock-out that it was made for.
    pub(super) fn unlock_challenge(&mut self, name: &str, seconds: u64) -> Result<Vec<u8>, Error> {
        let (id, epoch) = self
            .read_state(|state| state.user_by_name(name).map_or((0, 0), |it| (it.id.0, it.epoch)));
        self.challenge(
            name,
            &[&b"unlock"[..], &id.to_be_bytes(), &epoch.to_be_bytes()].concat(),
            seconds,
        )
    }

    pub(crate) fn unlock_by_key(&mut self, request: &UnlockByKey) -> Result<(), Error> {
        self.require_cloudhsm("only a CloudHSM cluster's admins have signing keys")?;
        let name = checked_name(&request.user)?;
        let Some(user) = self.read_state(|state| {
            state.user_by_name(&name).filter(|it| it.role == Role::Admin).cloned()
        }) else {
            bail!(
                "there is no admin '{name}'. To unlock another user, have an admin run `user change-password`"
            );
        };
        if !user.is_locked() {
            bail!(CKR_ACTION_PROHIBITED, "{name} is not locked");
        }
        let seconds = seconds_of(&request.challenge).unwrap_or(0);
        let is_fresh = ((self.engine.clock)() / 1000).abs_diff(seconds) <= TOKEN_MS_MAX / 1000;
        if !(is_fresh
            && SecretBytes::new(self.unlock_challenge(&name, seconds)?).ct_eq(&request.challenge))
        {
            bail!(
                "the signed statement was used already, or is older than ten minutes: repeat the command"
            );
        }
        let message = requests::unlock_message(&request.challenge);
        let Some(public_key) = user
            .registered_keys()
            .find(|key| requests::is_signed(key, &message, &request.signature))
        else {
            bail!(
                CKR_SIGNATURE_INVALID,
                "this is not a key that {name} has registered: sign with that one, or see `strongroom unlock`"
            );
        };
        let key = AdminKey { user: user.id, epoch: user.epoch, public_key: public_key.to_vec() };
        self.change_as(Actor::System, RequestCommand::UnlockByKey(key).into()).map(drop)
    }
}

impl Engine {
    /// Checks an admin's password without the second factor, whose key may be the lost one. A wrong password counts towards the
    /// lock-out. Call it only for a request that the owner has signed. Returns the admin's epoch.
    ///
    /// # Errors
    /// CKR_PIN_INCORRECT, CKR_PIN_LOCKED.
    pub fn prove_admin_for_owner(
        self: &Arc<Self>,
        name: &str,
        password: &[u8],
    ) -> Result<u64, Refusal> {
        let user = self.supervisor_connection().prove(name, Role::Admin, password);
        user.map(|it| it.epoch).map_err(|error| Refusal::new(error.ckr(), error.to_string()))
    }
}
