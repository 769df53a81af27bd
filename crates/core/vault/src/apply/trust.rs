//! Changes of issuers and bindings, and the logins that bindings open.

use cryptoki_sys::CKR_PIN_INCORRECT;

use super::{Reply, bad};
use crate::codec::{self, RecordKey};
use crate::guard::{AttackGuard, is_enforced};
use crate::level::{
    HAS_REMEMBERED_LOGINS, HAS_SUBJECT_PATTERNS, HAS_WORKLOAD_LOGINS, ISSUER_KEYS_HAVE_ALGORITHMS,
    SHARES_LIMITS,
};
use crate::limits::{
    BINDINGS_MAX, CLAIM_BYTES_MAX, ISSUER_BYTES_MAX, ISSUER_KEYS_MAX, ISSUER_NAME_CHARS_MAX,
    ISSUERS_MAX, KMS_ROLE_CHARS_MAX, LOGIN_KEY_BYTES_MAX, LOGIN_MAX_AGE_SECONDS,
};
use crate::refusal::{failed, prohibited};
use crate::trust::{
    ApplicationKeys, GATEWAY_USERS, LoginBinding, RESERVED_KMS_ROLE, TokenIssuer, TrustChange,
    UserCap, VerifiedBinding,
};
use crate::{
    Action, Login, LoginId, NodeId, Outcome, Principal, Refusal, Role, State, User, UserId,
    subject_pattern,
};

type Checked<T = ()> = Result<T, Refusal>;

impl State {
    pub(super) fn change_trust(&mut self, who: &Principal, change: TrustChange) -> Reply {
        self.require_level(HAS_WORKLOAD_LOGINS)?;
        match &change {
            TrustChange::SetFetchedKeys(_) => self.authorise(who, &Action::Maintain)?,
            TrustChange::EnrolGatewayKey(_) => self.require_current_password(who)?,
            _ => self.authorise(who, &Action::ManageUsers)?,
        }
        match change {
            TrustChange::SetIssuer(issuer) => self.set_issuer(issuer),
            TrustChange::RemoveIssuer(name) => self.remove_issuer(&name),
            TrustChange::SetFetchedKeys(fetched) => self.set_fetched_keys(fetched),
            TrustChange::AddBinding(binding) => self.add_binding(binding),
            TrustChange::RemoveBinding(id) => self.remove_binding(id),
            TrustChange::DisablePassword(user) => self.disable_password(UserId(user)),
            TrustChange::SetCap(cap) => self.set_cap(cap),
            TrustChange::EnrolGatewayKey(binding) => self.enrol_gateway_key(who, binding),
        }?;
        Ok(Outcome::Done)
    }

    /// With `adopted`, it registers a cut-off HSM's login under that number.
    pub(super) fn open_workload_login(
        &mut self,
        who: &Principal,
        verified: VerifiedBinding,
        client_key: [u8; 32],
        adopted: Option<LoginId>,
    ) -> Reply {
        self.require_level(HAS_WORKLOAD_LOGINS)?;
        self.authorise(who, if adopted.is_some() { &Action::Maintain } else { &Action::LogIn })?;
        if adopted.is_some_and(|id| !id.began_cut_off()) {
            return Err(bad("cannot register this login: it is not from a disconnected HSM"));
        }
        // The HSM that verified the token may not have known that its key was withdrawn.
        let is_current = |binding: &&LoginBinding| {
            binding.kms_role.is_empty()
                && self.issuer(binding.issuer).map_or(0, |it| it.withdrawn)
                    <= verified.issuer_version
        };
        let user = self
            .binding(verified.binding)
            .filter(is_current)
            .and_then(|it| self.user(UserId(it.user)));
        let changed = "the binding or its issuer was changed during the login: try again";
        let user = user.ok_or_else(|| Refusal::new(CKR_PIN_INCORRECT, changed))?.id;
        // A retry must not leave a second login that nobody ends.
        let is_same = |login: &&Login| match adopted {
            Some(id) => login.id == id,
            None => login.client_key == client_key && login.binding() == Some(verified.binding),
        };
        if let Some(login) = self.logins().find(is_same) {
            return Ok(Outcome::LoginOpened(login.id));
        }
        self.room_for_a_login()?;
        let (id, seen_ms) = (adopted.unwrap_or(self.applied().into()), self.time_ms());
        let verified = Some(VerifiedBinding { time_ms: verified.time_ms.min(seen_ms), ..verified });
        self.put_login(Login { id, user, epoch: 0, client_key, seen_ms, verified, expires_ms: 0 });
        Ok(Outcome::LoginOpened(id))
    }

    /// Removes bindings, and ends their logins.
    pub(crate) fn remove_bindings(&mut self, matches: impl Fn(&LoginBinding) -> bool) {
        let ids: Vec<u64> = self.bindings().filter(|it| matches(it)).map(|it| it.id).collect();
        for id in &ids {
            self.trust.bindings.remove(id);
            self.changes.delete(RecordKey::Binding(*id));
        }
        if ids.is_empty() || !is_enforced(AttackGuard::BindingRemoval) {
            return;
        }
        let ended = self
            .logins()
            .filter(|it| it.binding().is_some_and(|id| ids.binary_search(&id).is_ok()));
        for id in ended.map(|login| login.id).collect::<Vec<_>>() {
            self.remove_login(id);
        }
    }

    /// An HSM that rejoins gets a new node id, without the kit. Its gateways must go on.
    pub(super) fn move_gateway_keys(&mut self, old: NodeId, new: NodeId) {
        for binding in self.trust.bindings.values_mut().filter(|binding| binding.node == old.0) {
            binding.node = new.0;
            self.changes.put(RecordKey::Binding(binding.id), codec::encode_binding(binding));
        }
    }

    fn set_issuer(&mut self, mut issuer: TokenIssuer) -> Checked {
        check_name("an issuer's name", &issuer.name, ISSUER_NAME_CHARS_MAX, "-_.")?;
        check_claim("the issuer", &issuer.url)?;
        if !issuer.audience.is_empty() {
            check_claim("the audience", &issuer.audience)?;
        }
        if issuer.jwks_url.is_empty() == issuer.keys.is_empty() {
            return Err(bad("an issuer needs either its keys, or the address to fetch them from"));
        }
        if !issuer.jwks_url.is_empty() {
            check_claim("the keys' address", &issuer.jwks_url)?;
            if !issuer.jwks_url.starts_with("https://") {
                return Err(bad("the keys' address must begin with https://"));
            }
        }
        match self.issuer_by_name(&issuer.name) {
            Some(old) if old.url != issuer.url => {
                return Err(bad(format!(
                    "the issuer {} is {}, and its bindings are meant for that: choose another name, or remove it first",
                    old.name, old.url
                )));
            }
            Some(old) => {
                issuer.id = old.id;
                // Logins go on until the first fetch, which a mistyped address may prevent.
                if issuer.keys.is_empty() {
                    issuer.keys.clone_from(&old.keys);
                    issuer.skipped_keys.clone_from(&old.skipped_keys);
                }
            }
            None if self.trust.issuers.len() >= ISSUERS_MAX => {
                return Err(failed(format!(
                    "the cluster is at its limit of {ISSUERS_MAX} issuers: remove one"
                )));
            }
            None => issuer.id = self.applied().0,
        }
        self.put_issuer(issuer)
    }

    fn set_fetched_keys(&mut self, fetched: TokenIssuer) -> Checked {
        let issuer = self
            .issuer(fetched.id)
            .filter(|it| it.version == fetched.version && !it.jwks_url.is_empty());
        let issuer = issuer.ok_or_else(|| failed("the issuer was changed during the fetch"))?;
        let TokenIssuer { keys, skipped_keys, .. } = fetched;
        self.put_issuer(TokenIssuer { keys, skipped_keys, ..issuer.clone() })
    }

    fn put_issuer(&mut self, issuer: TokenIssuer) -> Checked {
        if !issuer.skipped_keys.is_empty() || issuer.keys.iter().any(|it| !it.algorithm.is_empty())
        {
            self.require_level(ISSUER_KEYS_HAVE_ALGORITHMS)?;
        }
        let only_adds = |old: &&TokenIssuer| {
            old.audience == issuer.audience && old.keys.iter().all(|key| issuer.keys.contains(key))
        };
        let version = self.applied().0;
        let withdrawn =
            self.issuer(issuer.id).filter(only_adds).map_or(version, |old| old.withdrawn);
        let issuer = TokenIssuer { version, withdrawn, ..issuer };
        let record = codec::encode_issuer(&issuer);
        if issuer.keys.len() > ISSUER_KEYS_MAX || record.len() > ISSUER_BYTES_MAX {
            return Err(bad(format!(
                "an issuer may have {ISSUER_KEYS_MAX} keys, and {ISSUER_BYTES_MAX} bytes with its CA"
            )));
        }
        self.changes.put(RecordKey::Issuer(issuer.id), record);
        self.trust.issuers.insert(issuer.id, issuer);
        Ok(())
    }

    fn remove_issuer(&mut self, name: &str) -> Checked {
        let id = self.named_issuer(name)?.id;
        self.remove_bindings(|binding| binding.issuer == id);
        self.trust.issuers.remove(&id);
        self.changes.delete(RecordKey::Issuer(id));
        Ok(())
    }

    /// The issuer that a command names.
    ///
    /// # Errors
    /// CKR_ARGUMENTS_BAD if there is none.
    pub fn named_issuer(&self, name: &str) -> Checked<&TokenIssuer> {
        self.issuer_by_name(name).ok_or_else(|| bad(format!("there is no issuer named '{name:.64}': `cloudhsm-cli user issuer list` shows the names")))
    }

    fn add_binding(&mut self, binding: LoginBinding) -> Checked {
        if binding.kms_role.is_empty() {
            self.workload_user(UserId(binding.user))?;
        } else {
            check_name("a KMS role's name", &binding.kms_role, KMS_ROLE_CHARS_MAX, "+=,.@_-")?;
            if binding.kms_role.eq_ignore_ascii_case(RESERVED_KMS_ROLE) {
                return Err(bad(
                    "this role's name is reserved for Kubernetes' API server: choose another",
                ));
            }
            let user = self.user(UserId(binding.user));
            if binding.issuer == 0 || user.is_none_or(|user| user.role != Role::CryptoUser) {
                return Err(bad(
                    "a KMS role needs a token's subject, and the crypto user of the KMS gateways",
                ));
            }
        }
        if binding.public_key.is_empty() {
            let issuer = self
                .issuer(binding.issuer)
                .ok_or_else(|| bad("a binding needs an issuer and a subject, or a key"))?;
            if subject_pattern::is_pattern(&binding.subject) && self.level() >= HAS_SUBJECT_PATTERNS
            {
                subject_pattern::check(&binding.subject, &issuer.url).map_err(bad)?;
            } else {
                check_claim("the subject", &binding.subject)?;
            }
            self.check_no_overlap(&binding)?;
        } else if binding.issuer != 0 || !binding.subject.is_empty() {
            return Err(bad("a binding has either a subject or a key"));
        }
        if binding.max_age_seconds != 0 && !LOGIN_MAX_AGE_SECONDS.contains(&binding.max_age_seconds)
        {
            return Err(bad("the maximum age must be from 2 seconds to 366 days"));
        }
        self.put_binding(LoginBinding { node: 0, ..binding }).map(drop)
    }

    /// A token logs in as one user, so that no new or removed binding turns a job into another user. Equal subjects are
    /// left to [`Self::put_binding`].
    fn check_no_overlap(&self, binding: &LoginBinding) -> Checked {
        let overlaps = |it: &&LoginBinding| {
            it.has_purpose_of(binding)
                && it.user != binding.user
                && it.subject != binding.subject
                && subject_pattern::overlap(&it.subject, &binding.subject)
        };
        let Some(other) = self.bindings().find(overlaps) else { return Ok(()) };
        let user = self.user(UserId(other.user)).map_or("", |user| &user.name);
        Err(bad(format!(
            "this subject overlaps {}, which logs in as {user}: choose a narrower one, or remove binding {} first",
            other.subject, other.id
        )))
    }

    fn enrol_gateway_key(&mut self, who: &Principal, binding: LoginBinding) -> Checked {
        let user = who.user().and_then(|id| self.user(id));
        let user = user.filter(|it| {
            it.role == Role::CryptoUser && GATEWAY_USERS.contains(&&*it.name) && !it.has_mfa()
        });
        let user =
            user.ok_or_else(|| prohibited("only a gateway's user may enrol a server's key"))?.id.0;
        let LoginBinding { node, public_key, .. } = binding;
        if self.member(NodeId(node)).is_none() || public_key.is_empty() {
            return Err(bad("a gateway's key must belong to a member of the cluster"));
        }
        let id =
            self.put_binding(LoginBinding { user, node, public_key, ..LoginBinding::default() })?;
        self.remove_bindings(|it| (it.user, it.node) == (user, node) && it.id != id);
        Ok(())
    }

    /// Returns the binding's id.
    fn put_binding(&mut self, mut binding: LoginBinding) -> Checked<u64> {
        if binding.public_key.len() > LOGIN_KEY_BYTES_MAX {
            return Err(bad("the public key is too long"));
        }
        let id = match self.matching_binding(&binding) {
            Some(old) if old.user == binding.user => old.id,
            Some(old) => {
                let user = self.user(UserId(old.user)).map_or("", |user| &user.name);
                return Err(bad(format!(
                    "this subject or key already logs in as {user}: remove binding {} first",
                    old.id
                )));
            }
            // A full table must not keep a server's gateways from starting.
            None if binding.node == 0 && self.trust.bindings.len() >= BINDINGS_MAX => {
                return Err(failed(format!(
                    "the cluster is at its limit of {BINDINGS_MAX} bindings: remove one"
                )));
            }
            None => self.applied().0,
        };
        binding.id = id;
        self.changes.put(RecordKey::Binding(id), codec::encode_binding(&binding));
        self.trust.bindings.insert(id, binding);
        Ok(id)
    }

    /// All that could refuse [`Self::bind_application`] for a user who is about to be created.
    pub(super) fn check_application(
        &self,
        (name, role): (&str, Role),
        has_mfa: bool,
        keys: Option<&ApplicationKeys>,
    ) -> Checked {
        let Some(ApplicationKeys { login_key, kms_access_hash }) = keys else { return Ok(()) };
        self.require_level(HAS_REMEMBERED_LOGINS)?;
        let is_gateway = GATEWAY_USERS.iter().any(|it| it.eq_ignore_ascii_case(name));
        if role != Role::CryptoUser || has_mfa || is_gateway {
            return Err(bad("a login key is for an application's crypto user, without MFA"));
        }
        if !(1..=LOGIN_KEY_BYTES_MAX).contains(&login_key.len())
            || ![0, 32].contains(&kms_access_hash.len())
        {
            return Err(bad("the login key or the access key's hash has a wrong length"));
        }
        let has_hash = |it: &LoginBinding| {
            !kms_access_hash.is_empty() && it.kms_access_hash == *kms_access_hash
        };
        if let Some(old) = self.bindings().find(|it| it.public_key == *login_key || has_hash(it)) {
            return Err(bad(format!("binding {} has this key already: make a new key", old.id)));
        }
        if self.trust.bindings.len() >= BINDINGS_MAX {
            return Err(failed(format!(
                "the cluster is at its limit of {BINDINGS_MAX} bindings: remove one"
            )));
        }
        Ok(())
    }

    /// Replaces a new user's password by its login key.
    pub(super) fn bind_application(&mut self, user: UserId, keys: ApplicationKeys) -> Checked {
        let ApplicationKeys { login_key: public_key, kms_access_hash } = keys;
        self.put_binding(LoginBinding {
            user: user.0,
            public_key,
            kms_access_hash,
            ..LoginBinding::default()
        })?;
        self.disable_password(user)
    }

    fn remove_binding(&mut self, id: u64) -> Checked {
        self.binding(id).ok_or_else(|| {
            bad(format!("there is no binding {id}: `cloudhsm-cli user binding list` shows the ids"))
        })?;
        self.remove_bindings(|binding| binding.id == id);
        Ok(())
    }

    fn disable_password(&mut self, id: UserId) -> Checked {
        if self.workload_user(id)?.verifier.is_none() {
            return Ok(());
        }
        if !self.has_login_binding(id) {
            return Err(prohibited(
                "the user has no other way to log in: run `cloudhsm-cli user binding add` first",
            ));
        }
        self.end_logins(id, None);
        let user = self.workload_user(id)?.clone();
        self.put_user(User { verifier: None, previous: None, ..user.without_failures() });
        Ok(())
    }

    fn set_cap(&mut self, UserCap { user, percent }: UserCap) -> Checked {
        self.require_level(SHARES_LIMITS)?;
        if !(1..=100).contains(&percent) {
            return Err(bad("a cap must be 1 to 100 percent, and 100 removes it"));
        }
        let user = self.user(UserId(user)).filter(|user| user.role == Role::CryptoUser);
        let user = user.cloned().ok_or_else(|| bad("only a crypto user can be capped"))?;
        self.put_user(User { cap_percent: Some(percent).filter(|it| *it < 100), ..user });
        Ok(())
    }

    /// A user to whom an admin may give logins without a password.
    fn workload_user(&self, id: UserId) -> Checked<&User> {
        let user = self.user(id).ok_or_else(|| bad("the user has been deleted"))?;
        let problem = if !matches!(user.role, Role::CryptoUser | Role::Auditor) {
            "only crypto users and auditors can log in without a password"
        } else if user.has_mfa() {
            "a user with MFA logs in by password and signature alone: create another user for the application"
        } else if GATEWAY_USERS.contains(&&*user.name) {
            "only the gateways log in as this user, and it keeps its password: bind an application to a role with --kms-role"
        } else {
            return Ok(user);
        };
        Err(prohibited(problem))
    }
}

fn check_name(what: &str, name: &str, chars_max: usize, punctuation: &str) -> Checked {
    if (1..=chars_max).contains(&name.len())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
    {
        return Ok(());
    }
    Err(bad(format!(
        "{what} must be 1 to {chars_max} letters, digits or characters of {punctuation}"
    )))
}

/// Claims are compared exactly, so this refuses the usual reasons why one would never match.
fn check_claim(what: &str, value: &str) -> Checked {
    let problem = if value.is_empty() || value.len() > CLAIM_BYTES_MAX {
        format!("must have 1 to {CLAIM_BYTES_MAX} bytes")
    } else if value.trim() != value || value.chars().any(|c| c.is_control() || c == '\u{feff}') {
        "has a control character, or a blank at one end".to_owned()
    } else if value.starts_with('"') {
        "must not be in quotation marks".to_owned()
    } else if value.contains('*') {
        "must be exact: wildcards are not supported".to_owned()
    } else {
        return Ok(());
    };
    Err(bad(format!("{what} {problem}")))
}
