//! The requests that list and change issuers and bindings.

use cryptoki_sys::{CKR_ACTION_PROHIBITED, CKR_ARGUMENTS_BAD};
use strongroom_files::pem;
use strongroom_pki::{Certificate, check_key, is_compressed, verify_message};
use strongroom_vault::level::{HAS_SUBJECT_PATTERNS, HAS_WORKLOAD_LOGINS};
use strongroom_vault::trust::{GATEWAY_USERS, LoginBinding, TokenIssuer, TrustChange, UserCap};
use strongroom_vault::{Action, Command, NodeId, Role, State, UserId, subject_pattern};
use strongroom_wire::message::{
    AddBinding, BindingInfo, DisablePassword, EnrolGatewayKey, IssuerInfo, LoginTrustReply,
    Outcome, SetIssuer, SetUserCap,
};

use super::key_set::IssuerKeySet;
use super::verification::ed25519_key;
use crate::auth::login::wire_role;
use crate::connection::Connection;
use crate::error::{Error, bail};

impl Connection {
    pub(crate) fn login_trust(&mut self) -> Result<Outcome, Error> {
        self.login().ok_or_else(Error::not_logged_in)?;
        self.read_barrier()?;
        let engine = std::sync::Arc::clone(&self.engine);
        self.view(|state, who| {
            let sees_all = matches!(who.role(), Some(Role::Admin | Role::Auditor));
            let issuers = state.issuers().filter(|_| sees_all).map(|issuer| IssuerInfo {
                name: issuer.name.clone(),
                url: issuer.url.clone(),
                audience: state.audience(issuer).to_owned(),
                jwks_url: issuer.jwks_url.clone(),
                keys: issuer.keys.iter().map(ToString::to_string).collect(),
                skipped_keys: issuer.skipped_keys.clone(),
                fetch_error: engine.key_fetches.error(issuer).unwrap_or_default(),
            });
            let is_kms_gateway = who
                .user()
                .and_then(|it| state.user(it))
                .is_some_and(|it| it.name == GATEWAY_USERS[0]);
            let bindings = state.bindings().filter(|it| {
                sees_all
                    || who.user() == Some(UserId(it.user))
                    || (is_kms_gateway && !it.kms_access_hash.is_empty())
            });
            let bindings = bindings.map(|binding| binding_info(state, binding)).collect();
            Ok(Outcome::LoginTrust(LoginTrustReply { issuers: issuers.collect(), bindings }))
        })
    }

    pub(crate) fn set_issuer(&mut self, request: SetIssuer) -> Result<(), Error> {
        self.may(&Action::ManageUsers)?;
        let SetIssuer { name, url, audience, keys, jwks_url, jwks_ca } = request;
        if !jwks_url.is_empty() && !self.engine.host.is_supervised() {
            bail!(
                "only a cluster of `strongroom server`s fetches an issuer's keys: download them, and give the file with --keys"
            );
        }
        if !jwks_ca.is_empty()
            && let Err(error) = pem::strict_certificates(jwks_ca.as_bytes())
        {
            bail!("cannot use the CA of the keys' address: {error}");
        }
        let level = self.read_state(State::level);
        let set = if keys.is_empty() && !jwks_url.is_empty() {
            Ok(IssuerKeySet::default())
        } else {
            IssuerKeySet::parse(&keys, level)
        };
        let set =
            set.map_err(|error| Error::arguments(format!("cannot use the file of keys: {error}")))?;
        let issuer = TokenIssuer {
            name: name.clone(),
            url,
            audience,
            jwks_url,
            jwks_ca,
            ..set.to_issuer(level)
        };
        self.change_trust(TrustChange::SetIssuer(issuer))?;
        set.log_skipped(&name);
        // So that the admin's next look at the issuer shows whether the address works.
        self.engine.await_first_fetch(&name);
        Ok(())
    }

    pub(crate) fn add_binding(&mut self, request: AddBinding) -> Result<Outcome, Error> {
        let AddBinding { user, role, issuer, subject, public_key, max_age_seconds, kms_role } =
            request;
        let user = self.managed_user(&user, role)?.0;
        if !public_key.is_empty() {
            check_login_key(&public_key)?;
        }
        let (issuer, url) = match issuer.as_str() {
            "" => (0, String::new()),
            name => {
                self.read_state(|state| state.named_issuer(name).map(|it| (it.id, it.url.clone())))?
            }
        };
        // `apply` checks this too, but only after a quorum has approved it.
        if subject_pattern::is_pattern(&subject) {
            subject_pattern::check(&subject, &url).map_err(Error::arguments)?;
            self.require_level(HAS_SUBJECT_PATTERNS)?;
        }
        let binding = LoginBinding {
            id: 0,
            user,
            issuer,
            subject,
            public_key,
            max_age_seconds,
            kms_role,
            node: 0,
            kms_access_hash: Vec::new(),
        };
        if !self.already_done()? {
            self.change_trust(TrustChange::AddBinding(binding.clone()))?;
        }
        let info = self
            .read_state(|state| state.matching_binding(&binding).map(|it| binding_info(state, it)));
        let info =
            info.ok_or_else(|| Error::arguments("another admin has just removed the binding"))?;
        Ok(Outcome::Binding(Box::new(info)))
    }

    pub(crate) fn disable_password(&mut self, request: &DisablePassword) -> Result<(), Error> {
        let user = self.managed_user(&request.user, request.role)?;
        self.change_trust(TrustChange::DisablePassword(user.0))
    }

    pub(crate) fn set_user_cap(&mut self, request: &SetUserCap) -> Result<(), Error> {
        self.may(&Action::ManageUsers)?;
        let name = &request.user;
        let user = self.read_state(|state| state.named(name, Role::CryptoUser).map(|it| it.id));
        let Ok(user) = user else {
            bail!(
                CKR_ARGUMENTS_BAD,
                "there is no crypto user '{name:.32}', and no other user can be capped"
            );
        };
        self.change_trust(TrustChange::SetCap(UserCap { user: user.0, percent: request.percent }))
    }

    /// It takes both the password and the owner's signature. Servers know the password, and an admin may have taken the
    /// user away from the owner.
    pub(crate) fn enrol_gateway_key(&mut self, request: EnrolGatewayKey) -> Result<(), Error> {
        let user = self.login().ok_or_else(Error::not_logged_in)?.user;
        let (owner, owner_id, statement, node) = self.read_state(|state| {
            let owner = state.trust_anchor().and_then(|der| Certificate::from_der(der).ok());
            let statement =
                request.statement(state.cluster_id(), state.user(user).map_or("", |it| &it.name));
            (
                owner,
                state.owner_id(),
                statement,
                state.members().find(|it| it.hsm_id == request.hsm_id).map_or(0, |it| it.node.0),
            )
        });
        if owner.is_none_or(|it| {
            verify_message(&it.public_key, &statement, &request.signature).is_err()
        }) {
            bail!(
                CKR_ACTION_PROHIBITED,
                "only the recovery kit can enrol a gateway's key: run `strongroom renew`"
            );
        }
        check_login_key(&request.public_key)?;
        let binding = LoginBinding {
            user: user.0,
            node,
            public_key: request.public_key,
            ..LoginBinding::default()
        };
        self.require_level(HAS_WORKLOAD_LOGINS)?;
        let command = Command::ChangeTrust { change: TrustChange::EnrolGatewayKey(binding).into() };
        let command = self.read_state(|state| state.owner_signed(owner_id, command))?;
        self.change(command).map(drop)
    }

    pub(crate) fn change_trust(&mut self, change: TrustChange) -> Result<(), Error> {
        self.login().ok_or_else(Error::not_logged_in)?;
        self.require_level(HAS_WORKLOAD_LOGINS)?;
        self.change(Command::ChangeTrust { change: Box::new(change) }).map(drop)
    }

    /// The user that an admin's request names.
    fn managed_user(&mut self, name: &str, role: i32) -> Result<UserId, Error> {
        self.may(&Action::ManageUsers)?;
        self.require_level(HAS_WORKLOAD_LOGINS)?;
        let role = self.requested_role(role)?;
        Ok(self.read_state(|state| state.named(name, role).map(|user| user.id))?)
    }
}

/// A binding as lists show it.
pub(crate) fn binding_info(state: &State, binding: &LoginBinding) -> BindingInfo {
    let user = state.user(UserId(binding.user));
    BindingInfo {
        id: binding.id,
        user: user.map(|it| it.name.clone()).unwrap_or_default(),
        role: user.map_or(0, |it| wire_role(it.role).into()),
        issuer: state.issuer_names(binding).0,
        subject: binding.display_subject(),
        max_age_seconds: binding.max_age_seconds,
        kms_role: binding.kms_role.clone(),
        kms_access_hash: binding.kms_access_hash.clone(),
        hsm_id: state.member(NodeId(binding.node)).map(|it| it.hsm_id.clone()).unwrap_or_default(),
        ..BindingInfo::default()
    }
}

pub(crate) fn check_login_key(info: &[u8]) -> Result<(), Error> {
    if ed25519_key(info).is_none() && check_key(info).is_err() {
        bail!(
            "the key must be Ed25519, ECDSA on P-256, P-384 or P-521, or RSA of 2048 to 8192 bits"
        );
    }
    if is_compressed(info) {
        bail!(
            "the key's point is compressed: convert it with `openssl pkey -pubin -ec_conv_form uncompressed`"
        );
    }
    Ok(())
}
