//! Registers the keys by which users approve, and prove a second factor.

use super::users::{auditor_has_no_key, check_verifier};
use super::{Reply, bad};
use crate::level::HAS_QUORUM_REQUESTS;
use crate::quorum::{Service, SignerChange, SignerKey, is_signed, is_signer_key};
use crate::refusal::prohibited;
use crate::{
    Action, LoginId, Outcome, PasswordVerifier, Principal, Refusal, Role, State, User, requests,
};

impl State {
    pub(super) fn change_signer(
        &mut self,
        who: &Principal,
        (name, role): (&str, Role),
        verifier: Option<PasswordVerifier>,
        change: SignerChange,
    ) -> Reply {
        self.require_cloudhsm()?;
        let Principal::User { login, user: asks, .. } = *who else {
            return Err(Refusal::not_logged_in());
        };
        let user = self.named(name, role)?.clone();
        self.authorise(who, &Action::ChangePassword(&user))?;
        verifier.as_ref().map_or(Ok(()), check_verifier)?;
        let own = user.id == asks;
        let (old, mut curve_key) = (user.signer.clone(), user.curve_key.clone());
        let (signer, used) = match change {
            SignerChange::Register { .. } if role == Role::Auditor => {
                return Err(auditor_has_no_key());
            }
            SignerChange::Register { mfa: true, .. } if self.has_login_binding(user.id) => {
                return Err(prohibited(
                    "the user logs in by token or key, which MFA cannot protect: remove its bindings first",
                ));
            }
            SignerChange::Register { key, mfa: false } if own && self.takes_curve_key(&key) => {
                let used = self.check_proof(login, &key, requests::is_signed)?;
                curve_key = Some(key.public_key);
                (old, Some(used))
            }
            SignerChange::Register { key, mfa } => {
                if !mfa && !own {
                    return Err(prohibited("you cannot register a quorum key for another user"));
                }
                let used = self.check_possession(login, &key)?;
                let had_mfa = user.has_mfa();
                if had_mfa && !mfa && old.is_some_and(|old| old.public_key != key.public_key) {
                    return Err(bad(
                        "your MFA key is also your quorum key: change the MFA key instead",
                    ));
                }
                let public_key = key.public_key;
                let mfa = mfa || had_mfa;
                (Some(crate::Signer { public_key, mfa, quorum: true }), Some(used))
            }
            // "Removing MFA … drops the quorum registration."
            SignerChange::Drop { mfa: true } => (None, None),
            SignerChange::Drop { mfa: false } => {
                (old.filter(|old| old.mfa).map(|old| crate::Signer { quorum: false, ..old }), None)
            }
        };
        // Without a proof the change is a removal, which takes the user's key on a curve too.
        if used.is_none() {
            self.check_enforceable_without(&user)?;
            curve_key = None;
        }
        let new = User { signer: signer.clone(), curve_key: curve_key.clone(), ..user.clone() };
        if self.enforces_requests() && self.shares_key_with_an_admin(&new) {
            return Err(bad(
                "another admin has registered this key, and one key is one vote: register a key of your own",
            ));
        }
        if let Some(token) = used {
            self.remove_token(token);
        }
        let factor_changed = user.has_mfa() != signer.as_ref().is_some_and(|signer| signer.mfa);
        if let Some(verifier) = verifier {
            self.set_password(user.id, verifier, None);
        } else if factor_changed {
            self.end_logins(user.id, own.then_some(login));
        }
        if let Some(user) = self.user(user.id).cloned() {
            self.put_user(User { signer, curve_key, ..user });
        }
        Ok(Outcome::Done)
    }

    /// The same for the second factor of a user whom `who` makes.
    pub(super) fn check_factor(&self, who: &Principal, key: &SignerKey) -> Result<u32, Refusal> {
        self.require_cloudhsm()?;
        let Principal::User { login, .. } = *who else { return Err(Refusal::not_logged_in()) };
        self.check_possession(login, key)
    }

    /// Whether a key may be registered in this login. Returns the token that its proof uses up.
    fn check_possession(&self, login: LoginId, key: &SignerKey) -> Result<u32, Refusal> {
        if !is_signer_key(&key.public_key) {
            return Err(bad("the quorum or MFA key must be a 2,048-bit RSA key"));
        }
        self.check_proof(login, key, is_signed)
    }

    fn shares_key_with_an_admin(&self, user: &User) -> bool {
        let mut others =
            self.users().filter(|other| other.role == Role::Admin && other.id != user.id);
        user.role == Role::Admin
            && user.request_key().is_some()
            && others.any(|other| other.request_key() == user.request_key())
    }

    fn takes_curve_key(&self, key: &SignerKey) -> bool {
        self.level() >= HAS_QUORUM_REQUESTS && requests::is_curve_key(&key.public_key)
    }

    fn check_proof(
        &self,
        login: LoginId,
        key: &SignerKey,
        is_signed: fn(&[u8], &[u8], &[u8]) -> bool,
    ) -> Result<u32, Refusal> {
        let token = self
            .token_of(&key.approval_data)
            .filter(|token| {
                token.service == Service::Registration
                    && token.login == login
                    && !self.is_expired(token)
            })
            .ok_or_else(|| {
                bad("the token has expired or is from another login: generate a new one")
            })?;
        if !is_signed(&key.public_key, &key.approval_data, &key.signature) {
            return Err(Refusal::new(
                cryptoki_sys::CKR_SIGNATURE_INVALID,
                "the token's signature does not match this public key",
            ));
        }
        Ok(token.id)
    }
}
