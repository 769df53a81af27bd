//! Registers the keys by which users approve, and prove a second factor.
//!
//! Under dual control a vote follows the key and not the password, which an admin may have chosen. So a user's own change of a key
//! needs the `user` quorum, or the present key.

use super::users::{auditor_has_no_key, check_verifier};
use super::{Reply, bad};
use crate::guard::{AttackGuard, is_enforced};
use crate::level::{HAS_DUAL_CONTROL, HAS_QUORUM_REQUESTS};
use crate::quorum::{Service, SignerChange, SignerKey, is_signed, is_signer_key};
use crate::refusal::prohibited;
use crate::{
    Action, LoginId, Outcome, PasswordVerifier, Principal, Refusal, Role, Signer, State, User,
    UserId, requests,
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
        let old = self.named(name, role)?.clone();
        self.authorise(who, &Action::ChangePassword(&old))?;
        verifier.as_ref().map_or(Ok(()), check_verifier)?;
        let new = self.plan_signer(who, (name, role), &change)?;
        if let SignerChange::Register { key, .. } = &change
            && let Ok(token) = self.registration_token(login, key)
        {
            self.remove_token(token);
        }
        let has_new_factor = self.has_dual_control() && new.has_mfa() && old.signer != new.signer;
        if let Some(verifier) = verifier {
            self.set_password(old.id, verifier, None);
        } else if old.has_mfa() != new.has_mfa() || has_new_factor {
            self.end_logins(old.id, (old.id == asks).then_some(login));
        }
        if let Some(user) = self.user(old.id).cloned() {
            self.put_user(User { signer: new.signer, curve_key: new.curve_key, ..user });
        }
        Ok(Outcome::Done)
    }

    /// The user with the keys that it has after a change.
    pub(super) fn plan_signer(
        &self,
        who: &Principal,
        (name, role): (&str, Role),
        change: &SignerChange,
    ) -> Result<User, Refusal> {
        let Principal::User { login, user: asks, .. } = *who else {
            return Err(Refusal::not_logged_in());
        };
        let user = self.named(name, role)?;
        let (own, new) = (user.id == asks, self.with_signer_change(user, who, change));
        match change {
            SignerChange::Register { .. } if role == Role::Auditor => {
                return Err(auditor_has_no_key());
            }
            SignerChange::Register { mfa: true, .. } if self.has_login_binding(user.id) => {
                return Err(prohibited(
                    "the user logs in by token or key, which MFA cannot protect: remove its bindings first",
                ));
            }
            SignerChange::Register { mfa: false, .. } if !own => {
                return Err(prohibited("you cannot register a quorum key for another user"));
            }
            SignerChange::Register { key, mfa } => {
                let is_curve_key = !mfa && self.takes_curve_key(key);
                if !is_curve_key {
                    check_rsa_key(key)?;
                }
                // Approvers check whose key it is, and may take longer than a token lasts.
                if !self.needs_enrolment(who, name, change) {
                    self.registration_token(login, key)?;
                }
                check_proof(key, if is_curve_key { requests::is_signed } else { is_signed })?;
                if !(is_curve_key || *mfa)
                    && user
                        .signer
                        .as_ref()
                        .is_some_and(|old| old.mfa && old.public_key != key.public_key)
                {
                    return Err(bad(
                        "your MFA key is also your quorum key: change the MFA key instead",
                    ));
                }
                if self.has_dual_control() && !key.endorsement.is_empty() && !is_endorsed(user, key)
                {
                    return Err(bad(format!(
                        "that is not the present signing key of {name}: give that one, or add --request REASON instead"
                    )));
                }
            }
            SignerChange::Drop { .. } => self.check_enforceable_without(user)?,
        }
        if self.enforces_requests() {
            self.check_key_is_own((user.id, role), new.request_key())?;
        }
        Ok(new)
    }

    fn with_signer_change(&self, user: &User, who: &Principal, change: &SignerChange) -> User {
        let (old, own) = (user.signer.clone(), who.user() == Some(user.id));
        let without_vote = |signer: Option<Signer>| {
            signer.filter(|it| it.mfa).map(|it| Signer { quorum: false, ..it })
        };
        // Under dual control a new key replaces one of the other kind too: somebody else may hold that.
        let replaces_all =
            self.has_dual_control() && matches!(change, SignerChange::Register { mfa: false, .. });
        let (signer, curve_key) = match change {
            SignerChange::Register { key, mfa: false } if own && self.takes_curve_key(key) => {
                (if replaces_all { without_vote(old) } else { old }, Some(key.public_key.clone()))
            }
            SignerChange::Register { key, mfa } => {
                let signer = Signer {
                    public_key: key.public_key.clone(),
                    mfa: *mfa || user.has_mfa(),
                    quorum: true,
                };
                (Some(signer), user.curve_key.clone().filter(|_| !replaces_all))
            }
            // "Removing MFA … drops the quorum registration." A removal takes the user's key on a curve too.
            SignerChange::Drop { mfa: true } => (None, None),
            SignerChange::Drop { mfa: false } => (without_vote(old), None),
        };
        User { signer, curve_key, ..user.clone() }
    }

    /// Whether a user's change of its own keys needs the `user` quorum.
    pub(super) fn needs_enrolment(
        &self,
        who: &Principal,
        name: &str,
        change: &SignerChange,
    ) -> bool {
        let user = self.user_by_name(name).filter(|it| Some(it.id) == who.user());
        let Some(user) =
            user.filter(|_| self.has_dual_control() && is_enforced(AttackGuard::KeyEnrolment))
        else {
            return false;
        };
        // With MFA, the login has proved the present key.
        let is_proven = user.signer.as_ref().is_some_and(|it| it.mfa && it.quorum)
            || matches!(change, SignerChange::Register { key, .. } if !key.endorsement.is_empty());
        !is_proven
            && !user.signing_keys().eq(self.with_signer_change(user, who, change).signing_keys())
    }

    /// Checks the key that a new user is given.
    pub(super) fn check_first_key(
        &self,
        role: Role,
        factor: Option<&SignerKey>,
        signing_key: Option<&[u8]>,
    ) -> Result<(), Refusal> {
        if let Some(key) = signing_key {
            self.require_level(HAS_DUAL_CONTROL)?;
            check_signing_key(key)?;
            if factor.is_some() {
                return Err(bad("give a new user either an MFA key or a signing key"));
            }
        }
        let factor = factor.filter(|_| self.has_dual_control()).map(|it| &*it.public_key);
        self.check_key_is_own((UserId(0), role), signing_key.or(factor))
    }

    /// The same for the second factor of a user whom `who` makes.
    pub(super) fn check_factor(&self, who: &Principal, key: &SignerKey) -> Result<u32, Refusal> {
        self.require_cloudhsm()?;
        let Principal::User { login, .. } = *who else { return Err(Refusal::not_logged_in()) };
        check_rsa_key(key)?;
        let token = self.registration_token(login, key)?;
        check_proof(key, is_signed).map(|()| token)
    }

    /// Refuses an admin's key that another admin votes with.
    pub(super) fn check_key_is_own(
        &self,
        (id, role): (UserId, Role),
        key: Option<&[u8]>,
    ) -> Result<(), Refusal> {
        let mut others = self.users().filter(|other| other.role == Role::Admin && other.id != id);
        if role == Role::Admin && key.is_some() && others.any(|other| other.request_key() == key) {
            return Err(bad(
                "another admin has registered this key, and one key is one vote: register a key of your own",
            ));
        }
        Ok(())
    }

    fn takes_curve_key(&self, key: &SignerKey) -> bool {
        self.level() >= HAS_QUORUM_REQUESTS && requests::is_curve_key(&key.public_key)
    }

    /// The token of this login that a key's proof uses up.
    fn registration_token(&self, login: LoginId, key: &SignerKey) -> Result<u32, Refusal> {
        let token = self.token_of(&key.approval_data);
        let token = token.filter(|it| {
            it.service == Service::Registration && it.login == login && !self.is_expired(it)
        });
        token.map(|it| it.id).ok_or_else(|| {
            bad("the token has expired or is from another login: generate a new one")
        })
    }
}

pub(super) fn check_signing_key(public_key: &[u8]) -> Result<(), Refusal> {
    match requests::is_curve_key(public_key) || is_signer_key(public_key) {
        true => Ok(()),
        false => Err(bad("a signing key must be P-256, P-384, Ed25519 or RSA-2048")),
    }
}

fn check_rsa_key(key: &SignerKey) -> Result<(), Refusal> {
    match is_signer_key(&key.public_key) {
        true => Ok(()),
        false => Err(bad("the quorum or MFA key must be a 2,048-bit RSA key")),
    }
}

fn check_proof(key: &SignerKey, is_signed: fn(&[u8], &[u8], &[u8]) -> bool) -> Result<(), Refusal> {
    match is_signed(&key.public_key, &key.approval_data, &key.signature) {
        true => Ok(()),
        false => Err(Refusal::new(
            cryptoki_sys::CKR_SIGNATURE_INVALID,
            "the token's signature does not match this public key",
        )),
    }
}

fn is_endorsed(user: &User, key: &SignerKey) -> bool {
    let message = requests::endorsed_message(&key.approval_data, &key.public_key);
    user.signing_keys().any(|present| requests::is_signed(present, &message, &key.endorsement))
}
