//! User management, and the HSM's description.

use cryptoki_sys::*;
use strongroom_crypto::mechanism::{MECHANISMS, SOFTHSM2_MECHANISMS};
use strongroom_vault::level::{HAS_DUAL_CONTROL, HAS_REMEMBERED_LOGINS};
use strongroom_vault::quorum::SignerChange;
use strongroom_vault::trust::ApplicationKeys;
use strongroom_vault::{
    Action, Actor, Command, LEVEL, Outcome, PasswordVerifier, Personality, Role, State, UserId,
};
use strongroom_wire::limits;
use strongroom_wire::message::{
    self, ActivateCluster, ChangePassword, CreateUser, DeleteUser, HsmInfoReply, MechanismReply,
    MechanismsReply, RotatePassword, UserReply, UsersReply,
};

use crate::auth::login::wire_role;
use crate::auth::password;
use crate::auth::quorum::signer_key;
use crate::connection::Connection;
use crate::error::{Error, bail};
use crate::workload::management::check_login_key;

impl Connection {
    /// The first admin's password makes the cluster active.
    pub(crate) fn activate_cluster(&mut self, request: &ActivateCluster) -> Result<(), Error> {
        self.require_cloudhsm("cannot activate a plain token: call C_InitToken")?;
        if self.already_done()? {
            return Ok(());
        }
        let verifier = self.new_verifier(&request.password)?;
        self.change(Command::ActivateCluster { verifier })?;
        Ok(())
    }

    pub(crate) fn create_user(&mut self, request: &mut CreateUser) -> Result<(), Error> {
        self.require_cloudhsm("cannot create users on a plain token: call C_InitPIN")?;
        if self.already_done()? {
            return Ok(());
        }
        let role = self.requested_role(request.role)?;
        if !matches!(role, Role::Admin | Role::CryptoUser | Role::Auditor) {
            bail!(CKR_USER_TYPE_INVALID, "the role must be admin, crypto-user or auditor");
        }
        check_name(&request.user)?;
        self.may(&Action::ManageUsers)?;
        let (login_key, kms_access_hash) =
            (request.login_key.clone(), request.kms_access_hash.clone());
        let application = Some(Box::new(ApplicationKeys { login_key, kms_access_hash }))
            .filter(|it| **it != ApplicationKeys::default());
        let verifier = match &application {
            Some(keys) => {
                self.require_level(HAS_REMEMBERED_LOGINS)?;
                check_login_key(&keys.login_key)?;
                // The same entry disables it.
                self.new_verifier(strongroom_files::hex(&crate::random::<16>()?).as_bytes())?
            }
            None => self.new_verifier(&request.password)?,
        };
        let name = request.user.to_ascii_lowercase();
        let factor = request.key.take().map(signer_key);
        let signing_key =
            Some(std::mem::take(&mut request.signing_key)).filter(|it| !it.is_empty());
        if signing_key.is_some() {
            self.require_level(HAS_DUAL_CONTROL)?;
        }
        self.change(Command::CreateUser {
            name,
            role,
            verifier,
            factor,
            signing_key,
            application,
        })?;
        Ok(())
    }

    pub(crate) fn delete_user(&mut self, request: &DeleteUser) -> Result<(), Error> {
        self.require_cloudhsm("cannot delete a plain token's users; C_InitToken resets it")?;
        if self.already_done()? {
            return Ok(());
        }
        let role = self.requested_role(request.role)?;
        check_name(&request.user)?;
        self.may(&Action::ManageUsers)?;
        let name = request.user.to_ascii_lowercase();
        self.engine.tick_before_deletion()?;
        self.change(Command::DeleteUser { name, role })?;
        Ok(())
    }

    /// A new password: by an admin, by the user, or (C_SetPIN) by anyone who knows the old one.
    pub(crate) fn change_password(&mut self, request: &ChangePassword) -> Result<(), Error> {
        let role = self.requested_role(request.role)?;
        let name = request.user.to_ascii_lowercase();
        password::check_rules(self.personality(), &request.password)?;
        let Some(old) = &request.old_password else {
            // "C_SetPIN modifies the PIN of the user that is currently logged in", and wants the old
            // one (PKCS#11 2.40, 5.5).
            if self.personality().is_generic_token() {
                bail!(CKR_PIN_INCORRECT, "the old PIN is required");
            }
            self.may_change_credentials(&name, role)?;
            let verifier = self.new_verifier(&request.password)?;
            let (mfa, quorum) = (request.deregister_mfa, request.deregister_quorum);
            let command = match mfa || quorum {
                true => Command::ChangeSigner {
                    name,
                    role,
                    verifier: Some(verifier),
                    change: SignerChange::Drop { mfa },
                },
                false => Command::ChangePassword { name, role, verifier },
            };
            self.change(command)?;
            return Ok(());
        };
        let user = self.prove(&name, role, old)?;
        let verifier = self.new_verifier(&request.password)?;
        let own = self.view(|state, who| {
            Ok(who.user() == Some(user.id)
                && state.authorise(who, &Action::ChangePassword(&user)).is_ok())
        })?;
        let command = Command::ChangePassword { name, role, verifier };
        if own {
            // The vault decides whether the login survives.
            self.refund_login(&user)?;
            self.change(command)?;
            return Ok(());
        }
        // Proving the old password amounts to a login, so make the change under one. Nobody has its ticket or key.
        let client_key: [u8; 32] = crate::random()?;
        let open = Command::OpenLogin {
            user: user.id,
            epoch: user.epoch,
            client_key,
            is_remembered: false,
        };
        let Outcome::LoginOpened(login) = self.step(Actor::Anonymous, open)? else {
            return Err(Error::Bug("login"));
        };
        self.record_login_address(login, &user);
        let changed = self.change_as(Actor::Login(login), command);
        // The change may have ended the login.
        let closed = self.close_login(login);
        changed.and(closed)
    }

    /// A new password that keeps the present one valid for a while: by an admin, or by the user.
    pub(crate) fn rotate_password(&mut self, request: &RotatePassword) -> Result<(), Error> {
        self.require_cloudhsm("a plain token cannot keep a previous PIN: call C_SetPIN")?;
        let role = self.requested_role(request.role)?;
        check_name(&request.user)?;
        let name = request.user.to_ascii_lowercase();
        password::check_rules(self.personality(), &request.password)?;
        self.may_change_credentials(&name, role)?;
        let verifier = match self.read_state(|state| state.user_by_name(&name)?.verifier.clone()) {
            Some(present) => self
                .engine
                .passwords
                .permit(self.user_id())?
                .next_verifier(&request.password, &present)?,
            // The vault's refusal says what is wrong with the user.
            None => self.new_verifier(&request.password)?,
        };
        let keep_previous_seconds = request.keep_previous_seconds;
        self.change(Command::RotatePassword { name, role, verifier, keep_previous_seconds })
            .map(drop)
    }

    /// Everybody may know the users (cloudhsm-cli `user list` needs no login).
    pub(crate) fn list_users(&mut self) -> Result<message::Outcome, Error> {
        // The list must miss no user.
        self.read_barrier()?;
        let now_ms = (self.engine.clock)();
        let users = self.read_state(|state| {
            let now_ms = now_ms.max(state.time_ms());
            state
                .users()
                .map(|user| UserReply {
                    user: user.name.clone(),
                    role: wire_role(user.role).into(),
                    locked: user.settled_failures(now_ms) >= limits::LOGIN_FAILURES_MAX,
                    id: user.id.0,
                    failures: user.settled_failures(now_ms),
                    mfa: user.has_mfa(),
                    password_disabled: user.is_password_disabled(),
                    quorum: user.request_key().is_some(),
                    cap_percent: user.cap_percent,
                    previous_password_until_ms: match (&user.previous, user.previous_epoch(now_ms))
                    {
                        (Some(previous), Some(_)) => previous.valid_until_ms,
                        _ => 0,
                    },
                })
                .collect()
        });
        Ok(message::Outcome::Users(UsersReply { users }))
    }

    pub(crate) fn hsm_info(&mut self) -> Result<message::Outcome, Error> {
        let number = |text: &str| text.parse().unwrap_or(0);
        Ok(message::Outcome::HsmInfo(HsmInfoReply {
            vendor: "Strongroom".to_owned(),
            model: "Strongroom".to_owned(),
            serial_number: self.engine.identity.hsm_id.clone(),
            version_major: number(env!("CARGO_PKG_VERSION_MAJOR")),
            version_minor: number(env!("CARGO_PKG_VERSION_MINOR")),
            version_build: number(env!("CARGO_PKG_VERSION_PATCH")),
            fips_mode: self.engine.identity.fips_mode,
        }))
    }

    pub(crate) fn list_mechanisms(&self) -> message::Outcome {
        // CloudHSM's module has no C_SignRecover and C_VerifyRecover.
        let hidden = if self.personality().is_generic_token() {
            0
        } else {
            CKF_SIGN_RECOVER | CKF_VERIFY_RECOVER
        };
        let is_softhsm2 = self.personality() == strongroom_vault::Personality::SoftHsm2;
        let mechanisms = MECHANISMS
            .iter()
            .chain(SOFTHSM2_MECHANISMS.iter().filter(|_| is_softhsm2))
            .map(|mechanism| MechanismReply {
                kind: mechanism.number,
                min_key_size: match mechanism.key_type {
                    Some(CKK_RSA) => self.rsa_bits_min().into(),
                    // brainpoolP160r1. Schnorr signatures have one curve.
                    Some(CKK_EC) if is_softhsm2 && mechanism.min_size < mechanism.max_size => 160,
                    Some(CKK_DES3) if is_softhsm2 && self.adapted(mechanism).takes(CKK_DES2) => 16,
                    _ => mechanism.min_size,
                },
                max_key_size: self.max_key_size(mechanism),
                flags: self.offered(mechanism) & !hidden,
            })
            .filter(|mechanism| mechanism.flags != 0)
            .collect();
        message::Outcome::Mechanisms(MechanismsReply { mechanisms })
    }

    /// A verifier for a new password that keeps the rules.
    pub(crate) fn new_verifier(&mut self, password: &[u8]) -> Result<PasswordVerifier, Error> {
        password::check_rules(self.personality(), password)?;
        self.engine.passwords.permit(self.user_id())?.verifier(password)
    }

    /// Whether the vault allows an action, before work is done for it.
    pub(crate) fn may(&mut self, action: &Action<'_>) -> Result<(), Error> {
        self.view(|state, who| Ok(state.authorise(who, action)?))
    }

    /// Call this before proposing something that came with `level`: an older HSM would stop at the entry.
    pub(crate) fn require_level(&mut self, level: u32) -> Result<(), Error> {
        if self.read_state(State::level) >= level {
            return Ok(());
        }
        if self.channel.local && self.login().is_some() {
            // A local HSM has no operator who could raise its level, and no older peer.
            self.engine.propose_own(Command::RaiseLevel { level: LEVEL })?;
        }
        self.read_barrier()?;
        Ok(self.read_state(|state| state.require_level(level))?)
    }

    /// Fails with `why` on a plain token.
    pub(crate) fn require_cloudhsm(&mut self, why: &str) -> Result<(), Error> {
        if self.personality() != Personality::CloudHsm {
            return Err(Error::caller(CKR_FUNCTION_NOT_SUPPORTED, why));
        }
        Ok(())
    }

    /// Fails with `why` on a CloudHSM cluster.
    pub(crate) fn require_generic_token(&mut self, why: &str) -> Result<(), Error> {
        if !self.personality().is_generic_token() {
            return Err(Error::caller(CKR_FUNCTION_NOT_SUPPORTED, why));
        }
        Ok(())
    }
}

pub(crate) fn check_name(name: &str) -> Result<(), Error> {
    message::check_user_name(name).map_err(Error::arguments)
}

pub(crate) fn user_name(state: &State, id: UserId) -> Option<String> {
    state.user(id).map(|user| user.name.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_names_are_short_and_plain() {
        for good in ["a", "crypto_user_1", "Alice", &"x".repeat(31)] {
            assert!(check_name(good).is_ok(), "{good}");
        }
        for bad in ["", "a:b", "a b", "ü", "a-b", &"x".repeat(32)] {
            assert!(check_name(bad).is_err(), "{bad}");
        }
    }
}
