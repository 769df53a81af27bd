//! Requests about shared keys, quorum tokens, registered keys, second factors, trust anchors. The vault decides which
//! approvals are needed. This turns requests and their approvals into its commands.

use cryptoki_sys::*;
use strongroom_vault::level::HAS_QUORUM_REQUESTS;
use strongroom_vault::level::LINKS_KEY_PARTS;
use strongroom_vault::quorum::{self, Approval, Service, SignerChange, SignerKey};
use strongroom_vault::requests::{QuorumScope, is_curve_key};
use strongroom_vault::whole_key::KeyCommand;
use strongroom_vault::{Action, Command, Handle, KeyPermissions, Role, State, User, UserId};
use strongroom_wire::limits;
use strongroom_wire::message::{
    self, ChangeMfa, GenerateQuorumToken, KeyAccess, KeyInfo, KeyInfoReply, MfaChallenge, MfaProof,
    NamedApprover, Outcome, QuorumTokenInfo, QuorumTokenReply, QuorumTokensReply,
    QuorumValuesReply, RegisterQuorumKey, RegisterTrustAnchor, SetMtlsEnforcement, SetQuorumValue,
    SetTokenTimeouts, ShareKey, TrustAnchor, TrustAnchorsReply,
};

use crate::auth::users::user_name;
use crate::connection::Connection;
use crate::error::{Error, bail};
use crate::keys::rules;
use crate::keys::rules::address_of;

impl Connection {
    /// Stores a request's approvals.
    pub(crate) fn take_approvals(
        &mut self,
        approvals: Vec<message::Approval>,
    ) -> Result<(), Error> {
        let too_many = approvals.len() > limits::APPROVALS_MAX
            || (approvals.iter())
                .any(|approval| approval.signatures.len() > limits::APPROVAL_SIGNATURES_MAX);
        if too_many {
            bail!("the request has too many approvals or signatures");
        }
        self.request.approvals.extend(approvals.into_iter().map(|approval| {
            Approval {
                approval_data: approval.approval_data,
                signatures: (approval.signatures.into_iter())
                    .map(|signed| (signed.user, signed.signature))
                    .collect(),
            }
        }));
        Ok(())
    }

    /// The approval that came for a key; for 0, the first one.
    pub(crate) fn approval_for(&mut self, key: Handle) -> Option<Approval> {
        let of_key = |approval: &Approval| {
            key == Handle(0)
                || quorum::named_by(&approval.approval_data).is_some_and(|(_, named)| named == key)
        };
        let at = self.request.approvals.iter().position(of_key)?;
        Some(self.request.approvals.remove(at))
    }

    /// Uses up the approval that came for a use of a key, before it is used. An admin's service has handle 0.
    pub(crate) fn use_approval(&mut self, service: Service, handle: Handle) -> Result<(), Error> {
        if self.request.requested.is_some() {
            return self.use_request(QuorumScope { service, key: handle });
        }
        let approval = self.approval_for(handle).ok_or_else(|| service.lacking())?;
        let command = Box::new(Command::UseKey { handle, service });
        self.step(self.actor(), Command::Approved { approval, command })?;
        Ok(())
    }

    /// A command under the operation's quorum request, or under the approval that came with it, if one did.
    pub(crate) fn under_approval(&mut self, command: Command) -> Result<Command, Error> {
        if self.request.requested.is_some() {
            let scopes = self.view(|state, who| Ok(state.required_quorums(who, &command)?))?;
            return if scopes.is_empty() {
                Ok(command)
            } else {
                self.under_request(&scopes, command)
            };
        }
        let key = match &command {
            Command::SetMeta { handle, .. }
            | Command::ShareObject { handle, .. }
            | Command::SetRules { handle, .. } => *handle,
            Command::WholeKey(command) => command.handle().unwrap_or_default(),
            Command::RotateKeys { keys } => keys.first().map_or(Handle(0), |(handle, _)| *handle),
            _ => Handle(0),
        };
        Ok(match self.approval_for(key).or_else(|| self.approval_for(Handle(0))) {
            Some(approval) => Command::Approved { approval, command: Box::new(command) },
            None => command,
        })
    }

    /// The request's access settings for new keys.
    pub(crate) fn new_access(&mut self) -> Result<Option<KeyPermissions>, Error> {
        let Some(KeyAccess { shared_users, manage_quorum, use_quorum, approvers }) =
            self.request.access.take()
        else {
            return Ok(None);
        };
        self.require_cloudhsm("only CloudHSM clusters support shared keys")?;
        if shared_users.len() > strongroom_vault::limits::SHARED_USERS_MAX {
            bail!("a key cannot be shared with more than 1,024 users");
        }
        if !shared_users.is_empty() {
            self.read_barrier()?;
        }
        let shared = self.read_state(|state| {
            let id = |name: &String| {
                let user = state.user_by_name(name)?;
                (user.role == Role::CryptoUser).then_some(user.id)
            };
            let ids = shared_users.iter().map(id);
            ids.collect::<Option<std::collections::BTreeSet<UserId>>>()
        });
        let shared = shared
            .ok_or_else(|| Error::arguments("a key can be shared only with other crypto users"))?;
        let approvers = self.named_approvers(approvers)?;
        // Changes to such a key need the higher value: one of them could allow a use that the other value does not guard.
        let manage_quorum =
            if approvers.is_empty() { manage_quorum } else { manage_quorum.max(use_quorum) };
        Ok(Some(KeyPermissions {
            shared,
            manage_quorum,
            use_quorum,
            approvers,
            ..KeyPermissions::default()
        }))
    }

    pub(crate) fn share_key(&mut self, request: &ShareKey) -> Result<(), Error> {
        self.require_cloudhsm("only CloudHSM clusters support shared keys")?;
        if self.already_done()? {
            return Ok(());
        }
        let role = self.requested_role(request.role)?;
        let handle = self.token_key(request.handle)?;
        let name = checked_name(&request.user)?;
        if request.share && request.all_versions {
            self.require_level(LINKS_KEY_PARTS)?;
            return self.change(KeyCommand::Share { handle, name, role }.into()).map(drop);
        }
        self.change(Command::ShareObject { handle, name, role, share: request.share })?;
        Ok(())
    }

    /// The handle of a token key that the caller sees.
    pub(crate) fn token_key(&mut self, handle: u64) -> Result<Handle, Error> {
        let object = self.object(Handle(handle))?;
        let handle = object.record().handle;
        if handle.is_session() {
            bail!("a session key can't be shared or have a policy: use a token key");
        }
        Ok(handle)
    }

    pub(crate) fn key_info(&mut self, request: &KeyInfo) -> Result<Outcome, Error> {
        let object = self.object(Handle(request.handle))?;
        let (owner, handle) = (object.record().owner, object.record().handle);
        let reply = self.read_state(|state| KeyInfoReply {
            owner: user_name(state, owner).unwrap_or_default(),
            access: Some(KeyAccess {
                manage_quorum: state.quorum_value(Service::KeyManagement, object.record()),
                use_quorum: state.quorum_value(Service::KeyUsage, object.record()),
                ..key_access(state, handle)
            }),
            rules: rules::shown(state, handle),
        });
        Ok(Outcome::KeyInfo(Box::new(reply)))
    }

    pub(crate) fn generate_token(
        &mut self,
        request: &GenerateQuorumToken,
    ) -> Result<Outcome, Error> {
        self.require_cloudhsm("only CloudHSM clusters support quorum tokens")?;
        let approval_data = match self.remembered()? {
            Some(strongroom_vault::Outcome::TokenGenerated(data)) => data,
            Some(_) => return Err(Error::sequence_reused()),
            None => {
                let service = requested_service(request.service)?;
                let key = match service.is_of_key() {
                    true => {
                        // A wallet's key is approved under the ancestor that has the quorum.
                        let object = self.object(Handle(request.handle))?;
                        let key =
                            self.read_state(|state| state.quorum_key(service, object.record()));
                        self.token_key(key.map_or(request.handle, |key| key.0))?
                    }
                    false => Handle(request.handle),
                };
                let nonce: [u8; 16] = crate::random()?;
                let generate = Command::GenerateToken { service, key, nonce };
                match self.change(generate)? {
                    strongroom_vault::Outcome::TokenGenerated(data) => data,
                    _ => return Err(Error::sequence_reused()),
                }
            }
        };
        Ok(Outcome::QuorumToken(QuorumTokenReply { approval_data }))
    }

    pub(crate) fn list_tokens(&mut self) -> Result<Outcome, Error> {
        self.read_barrier()?;
        // The state's clock stands still while nothing changes.
        let now = (self.engine.clock)();
        let tokens = self.read_state(|state| {
            let holds_ms = u64::from(state.token_timeouts().generated) * 1000;
            let shown = |token: &quorum::Token| {
                let end = token.created_ms + holds_ms;
                let left = end.checked_sub(now.max(state.time_ms()))?;
                Some(QuorumTokenInfo {
                    user: state.user(token.user)?.name.clone(),
                    service: token.service as i32,
                    handle: token.key.0,
                    approvals_required: state.approvals_required(token.service, token.key),
                    seconds_left: u32::try_from(left / 1000).unwrap_or(u32::MAX),
                    id: token.id,
                })
            };
            state.quorum_tokens().filter_map(shown).collect()
        });
        Ok(Outcome::QuorumTokens(QuorumTokensReply { tokens }))
    }

    pub(crate) fn quorum_values(&mut self) -> Result<Outcome, Error> {
        self.read_barrier()?;
        let (values, timeouts, enforces_requests, level) = self.read_state(|state| {
            (
                state.quorum_values(),
                state.token_timeouts(),
                state.enforces_requests(),
                state.level(),
            )
        });
        let quorum::QuorumValues { user, quorum, cluster } = values;
        let quorum::TokenTimeouts { generated, approved } = timeouts;
        let timeouts = Some(SetTokenTimeouts { generated, approved });
        Ok(Outcome::QuorumValues(QuorumValuesReply {
            user,
            quorum,
            cluster,
            timeouts,
            enforces_requests,
            level,
        }))
    }

    pub(crate) fn set_quorum_value(&mut self, request: SetQuorumValue) -> Result<(), Error> {
        let service = requested_service(request.service)?;
        self.change(Command::SetQuorumValue { service, value: request.value })?;
        Ok(())
    }

    pub(crate) fn set_token_timeouts(&mut self, request: SetTokenTimeouts) -> Result<(), Error> {
        let [generated, approved] =
            [request.generated, request.approved].map(|seconds| (seconds > 0).then_some(seconds));
        self.change(Command::SetTokenTimeouts { generated, approved })?;
        Ok(())
    }

    pub(crate) fn register_quorum_key(&mut self, request: RegisterQuorumKey) -> Result<(), Error> {
        let key = request.key.ok_or_else(|| Error::arguments("the request has no public key"))?;
        let own = self.view(|state, who| {
            let user = who.user().and_then(|user| state.user(user));
            Ok(user.map(|user| (user.name.clone(), user.role)))
        })?;
        let (name, role) = own.ok_or_else(Error::not_logged_in)?;
        if is_curve_key(&key.public_key) {
            self.require_level(HAS_QUORUM_REQUESTS)?;
        }
        let change = SignerChange::Register { key: signer_key(key), mfa: false };
        self.change(Command::ChangeSigner { name, role, verifier: None, change })?;
        Ok(())
    }

    pub(crate) fn change_mfa(&mut self, request: &mut ChangeMfa) -> Result<(), Error> {
        let role = self.requested_role(request.role)?;
        let name = checked_name(&request.user)?;
        self.may_change_credentials(&name, role)?;
        let change = match request.key.take() {
            Some(key) => SignerChange::Register { key: signer_key(key), mfa: true },
            None => SignerChange::Drop { mfa: true },
        };
        let verifier = match request.password.is_empty() {
            true => None,
            false => Some(self.new_verifier(&request.password)?),
        };
        self.change(Command::ChangeSigner { name, role, verifier, change })?;
        Ok(())
    }

    /// Whether the caller may change this user's credentials. The change itself checks that the user exists.
    pub(crate) fn may_change_credentials(&mut self, name: &str, role: Role) -> Result<(), Error> {
        self.view(|state, who| match state.user_by_name(name).filter(|user| user.role == role) {
            Some(user) => Ok(state.authorise(who, &Action::ChangePassword(user))?),
            None => Ok(state.authorise(who, &Action::ManageUsers)?),
        })
    }

    /// The challenge for a second factor: time, name and client key, under the cluster's MAC. It needs no state, so
    /// strangers may ask. Every name gets one, so it reveals no user. The client key ties it to one program's login.
    pub(crate) fn mfa_challenge(&mut self, request: &MfaChallenge) -> Result<Outcome, Error> {
        let name = checked_name(&request.user)?;
        let seconds = (self.engine.clock)() / 1000;
        let approval_data = match request.is_for_unlock {
            true => self.read_barrier().and_then(|()| self.unlock_challenge(&name, seconds))?,
            false => self.challenge(&name, &request.client_public_key, seconds)?,
        };
        Ok(Outcome::QuorumToken(QuorumTokenReply { approval_data }))
    }

    pub(super) fn challenge(
        &mut self,
        name: &str,
        client_public_key: &[u8],
        seconds: u64,
    ) -> Result<Vec<u8>, Error> {
        let domain = self.read_state(State::masking_domain);
        let about = (Service::Login, 0, Handle(0));
        let bare = quorum::approval_data(about, &[0; 16], name, seconds);
        let mac =
            self.engine.tickets.challenge(&[&bare[..], &domain, client_public_key].concat())?;
        Ok(quorum::approval_data(about, &mac, name, seconds).to_vec())
    }

    /// Whether a login has its second factor, if its user has one.
    pub(crate) fn has_factor(
        &mut self,
        user: &User,
        proof: Option<(&MfaProof, &[u8; 32])>,
    ) -> Result<bool, Error> {
        let Some(signer) = user.signer.as_ref().filter(|signer| signer.mfa) else {
            return Ok(true);
        };
        // The supervisor checks a password only beside the owner's signature.
        let Some((proof, client_public_key)) = proof else { return Ok(self.is_supervisor) };
        let Some(seconds) = quorum::seconds_of(&proof.approval_data) else { return Ok(false) };
        let now = (self.engine.clock)() / 1000;
        let fresh = now.abs_diff(seconds) <= quorum::TOKEN_MS_MAX / 1000;
        let expected = self.challenge(&user.name, client_public_key, seconds)?;
        // Compare the MAC in constant time.
        let ours = strongroom_crypto::SecretBytes::new(expected).ct_eq(&proof.approval_data);
        Ok(fresh
            && ours
            && quorum::is_signed(&signer.public_key, &proof.approval_data, &proof.signature))
    }

    pub(crate) fn trust_anchors(&mut self) -> Result<Outcome, Error> {
        self.read_barrier()?;
        Ok(self.trust_anchors_of(|_| true))
    }

    fn trust_anchors_of(&mut self, wanted: impl Fn(u32) -> bool) -> Outcome {
        let reply = self.read_state(|state| TrustAnchorsReply {
            anchors: (state.trust_anchors().filter(|(reference, _)| wanted(*reference)))
                .map(|(reference, pem)| TrustAnchor { reference, certificate: pem.to_owned() })
                .collect(),
            enforced: state.mtls_enforced(),
        });
        Outcome::TrustAnchors(reply)
    }

    pub(crate) fn register_trust_anchor(
        &mut self,
        request: RegisterTrustAnchor,
    ) -> Result<Outcome, Error> {
        let registered = match self.remembered()? {
            Some(outcome) => outcome,
            None => {
                self.may(&Action::Govern)?;
                let certificate = request.certificate;
                if certificate.len() > limits::TRUST_ANCHOR_BYTES_MAX {
                    bail!("the trust anchor is longer than 6,980 bytes");
                }
                let check = self.engine.host.check_trust_anchor(&certificate);
                check.map_err(|why| Error::caller(CKR_FUNCTION_FAILED, why))?;
                self.change(Command::RegisterTrustAnchor { certificate })?
            }
        };
        match registered {
            strongroom_vault::Outcome::TrustAnchorRegistered(new) => {
                Ok(self.trust_anchors_of(|reference| reference == new))
            }
            _ => Err(Error::sequence_reused()),
        }
    }

    pub(crate) fn set_mtls_enforcement(
        &mut self,
        request: SetMtlsEnforcement,
    ) -> Result<(), Error> {
        // An admin without a certificate would lock themselves out.
        if self.channel.anchor.is_none() {
            bail!(
                CKR_ACTION_PROHIBITED,
                "cannot set the enforcement level: connect with a client certificate first"
            );
        }
        self.change(Command::SetMtlsEnforcement { enforced: request.enforced })?;
        Ok(())
    }

    /// Checks, after each change of the state, that the security group still admits the client and that its
    /// certificate's anchor is still registered. A client without a certificate passes unless one is required.
    pub(crate) fn check_admission(&mut self) -> Result<(), Error> {
        let durable = self.durable();
        if self.channel.local || self.admission_checked == Some(durable) {
            return Ok(());
        }
        let anchor = self.channel.anchor;
        let from = address_of(&self.channel);
        let why = self.read_state(|state| {
            let certified = match anchor {
                Some(anchor) => state.trust_anchors().any(|(reference, _)| reference == anchor),
                None => !state.mtls_enforced(),
            };
            if !certified {
                Some("this cluster requires a client certificate issued by a registered trust anchor")
            } else if from.is_some_and(|from| !state.lets_in(from)) {
                Some("the cluster's security group no longer allows this address")
            } else {
                None
            }
        });
        if let Some(why) = why {
            self.turned_away = true;
            return Err(Error::caller(CKR_DEVICE_REMOVED, why));
        }
        self.admission_checked = Some(durable);
        Ok(())
    }

    /// Whether the connection must close after its answer.
    #[must_use]
    pub fn is_turned_away(&self) -> bool {
        self.turned_away
    }
}

fn requested_service(service: i32) -> Result<Service, Error> {
    u32::try_from(service)
        .ok()
        .and_then(Service::of)
        .filter(|service| *service != Service::Login)
        .ok_or_else(|| Error::arguments(format!("unknown quorum service {service}")))
}

/// Who shares a key, and its quorum values.
pub(crate) fn key_access(state: &State, handle: Handle) -> KeyAccess {
    // All fields are named, so that a new one can't be left behind unnoticed.
    let KeyPermissions { shared, manage_quorum, use_quorum, approvers, deleted_users: _ } =
        state.access(handle).cloned().unwrap_or_default();
    let shared_users = shared.into_iter().filter_map(|id| user_name(state, id)).collect();
    let approvers = approvers.into_iter().filter_map(|(id, public_key)| {
        Some(NamedApprover { user: user_name(state, id)?, public_key })
    });
    KeyAccess { shared_users, manage_quorum, use_quorum, approvers: approvers.collect() }
}

pub(crate) fn signer_key(key: message::SignerKey) -> SignerKey {
    let message::SignerKey { public_key, approval_data, signature, endorsement } = key;
    SignerKey { public_key, approval_data, signature, endorsement }
}

pub(super) fn checked_name(name: &str) -> Result<String, Error> {
    if name.len() > limits::USER_NAME_CHARS_MAX {
        bail!("there is no user with this name and role");
    }
    Ok(name.to_ascii_lowercase())
}
