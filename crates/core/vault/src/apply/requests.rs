//! Files, decides and spends quorum requests. [`crate::requests`] has the model.

use std::collections::BTreeSet;

use super::{Reply, bad};
use crate::codec::{self, RecordKey};
use crate::guard::{AttackGuard, is_enforced};
use crate::level::{HAS_DUAL_CONTROL, HAS_QUORUM_REQUESTS};
use crate::lifecycle::LifecycleCommand;
use crate::limits::{
    REQUEST_APPROVALS_MAX, REQUEST_SCOPES_MAX, REQUESTS_MAX, REQUESTS_PER_USER_MAX,
    STATEMENT_BYTES_MAX,
};
use crate::quorum::Service;
use crate::refusal::{failed, prohibited};
use crate::requests::{self, AdminKey, QuorumRequest, QuorumScope, RequestCommand, RequestTerms};
use crate::state::QuorumRecord;
use crate::whole_key::KeyCommand;
use crate::{
    Action, Command, Handle, NamedApprovers, Outcome, Principal, Refusal, Role, State, User, UserId,
};

impl State {
    pub(super) fn execute_request_command(
        &mut self,
        who: &Principal,
        command: RequestCommand,
    ) -> Reply {
        self.require_level(HAS_QUORUM_REQUESTS)?;
        self.require_cloudhsm()?;
        match command {
            RequestCommand::File(terms) => return self.file_request(who, terms),
            RequestCommand::Approve { id, public_key, signature } => {
                self.approve(who, id, public_key, &signature)?
            }
            RequestCommand::Deny(id) => self.deny(who, id, None)?,
            RequestCommand::DenySigned { id, public_key, signature } => {
                self.deny(who, id, Some((&public_key, &signature)))?
            }
            RequestCommand::UnlockByKey(AdminKey { user, epoch, public_key }) => {
                self.unlock_by_key(who, (user, epoch), &public_key)?
            }
            RequestCommand::ReplaceKey(AdminKey { user, epoch, public_key }) => {
                self.replace_key(who, (user, epoch), public_key)?
            }
            RequestCommand::Cancel(id) => {
                let (user, request) = self.visible_request(who, id)?;
                if request.requester != user.id {
                    return Err(prohibited(format!(
                        "only its requester can cancel request {id}: deny it instead"
                    )));
                }
                self.remove_requests(|request| request.id == id);
            }
            RequestCommand::Expire(id) => {
                self.authorise(who, &Action::Maintain)?;
                if self
                    .quorum_request(id)
                    .is_none_or(|request| self.time_ms() < request.terms.expires_ms)
                {
                    return Err(bad(format!("request {id} is gone, or has not expired")));
                }
                self.remove_requests(|request| request.id == id);
            }
            RequestCommand::SetEnforcement(enforced) => {
                self.set_request_enforcement(who, enforced)?
            }
            RequestCommand::SetApprovers { key, approvers } => {
                self.set_approvers(who, key, &approvers)?
            }
        }
        Ok(Outcome::Done)
    }

    fn file_request(&mut self, who: &Principal, mut terms: RequestTerms) -> Reply {
        // An older HSM does not see this field, and all must reach the same state.
        terms.effects.take_if(|_| self.level() < HAS_DUAL_CONTROL);
        let Principal::User { user: requester, role, .. } = *who else {
            return Err(Refusal::not_logged_in());
        };
        if !(1..=REQUEST_SCOPES_MAX).contains(&terms.scopes.len()) {
            return Err(bad("a request can need 1 to 32 quorums: transfer some of the keys first"));
        }
        if terms.statement.len() > STATEMENT_BYTES_MAX
            || terms.removed_users.len() > crate::limits::USERS_MAX
        {
            return Err(bad("the operation's arguments are too long for a request"));
        }
        terms.password.as_ref().map_or(Ok(()), super::users::check_verifier)?;
        for QuorumScope { service, key } in &terms.scopes {
            if service.is_of_key() {
                // The requester need not see it: it may be a wallet's key above the one that it uses.
                self.object(*key).ok_or_else(Refusal::no_such_object)?;
            } else if !(self.has_dual_control()
                && (*service, role) == (Service::User, Role::CryptoUser))
            {
                // A crypto user asks the admins only for its own signing key.
                self.authorise(who, &Action::ManageUsers)?;
            }
        }
        let is_full = self.requests_of(requester).count() >= REQUESTS_PER_USER_MAX;
        let displaced = self
            .requests_of(requester)
            .find(|it| is_full && it.denied_by.is_some())
            .map(|it| it.id);
        if is_full && displaced.is_none() {
            return Err(failed(
                "you have 32 open requests, which is the limit: end some with `cloudhsm-cli quorum request cancel`",
            ));
        }
        // Crypto users must not be able to block the admins.
        if !is_full && role != Role::Admin && self.quorum.requests.len() >= REQUESTS_MAX {
            return Err(failed(
                "the cluster is at its limit of 1,024 requests: wait until some end",
            ));
        }
        let mut record = self.quorum.record.unwrap_or_default();
        let id =
            record.last_request.checked_add(1).ok_or_else(|| failed("no request ids are left"))?;
        record.last_request = id;
        self.put_quorum(record);
        self.remove_requests(|request| Some(request.id) == displaced);
        self.put_request(QuorumRequest {
            id,
            requester,
            terms,
            signed_by: [].into(),
            denied_by: None,
        });
        Ok(Outcome::RequestFiled(id))
    }

    fn approve(
        &mut self,
        who: &Principal,
        id: u32,
        public_key: Vec<u8>,
        signature: &[u8],
    ) -> Result<(), Refusal> {
        let (_, request) = self.visible_request(who, id)?;
        request.check_not_denied()?;
        if self.signer_of(request, &public_key).is_none() {
            return Err(prohibited(format!(
                "this is not the key of an approver of request {id}: sign with the key that you registered, or that \
                 you had when you were named as the key's approver"
            )));
        }
        if !requests::is_signed(
            &public_key,
            &requests::signed_message(&request.terms.statement),
            signature,
        ) {
            return Err(Refusal::new(
                cryptoki_sys::CKR_SIGNATURE_INVALID,
                format!("the signature is not for request {id} of this cluster: sign that request"),
            ));
        }
        let mut request = request.clone();
        // An approver who keeps changing its key must not fill the list.
        let votes = request.signed_by.iter().filter(|key| self.signer_of(&request, key).is_some());
        request.signed_by = votes.cloned().chain([public_key]).collect();
        if request.signed_by.len() > REQUEST_APPROVALS_MAX {
            return Err(failed("a request can have at most 48 approvals"));
        }
        self.put_request(request);
        Ok(())
    }

    /// The approver of a request who votes with this key.
    pub fn signer_of(&self, request: &QuorumRequest, public_key: &[u8]) -> Option<&User> {
        request.terms.scopes.iter().find_map(|scope| {
            self.approvers(*scope)
                .find(|user| self.voting_keys(*scope, user).any(|key| key == public_key))
        })
    }

    /// The approvers whose signatures count for a request.
    pub(super) fn signers_of(&self, id: u32) -> Vec<UserId> {
        let tallies = self.quorum_request(id).map(|it| self.tallies(it)).unwrap_or_default();
        tallies.iter().flat_map(|it| &it.approved_by).map(|it| it.id).collect()
    }

    fn deny(
        &mut self,
        who: &Principal,
        id: u32,
        signed: Option<(&[u8], &[u8])>,
    ) -> Result<(), Refusal> {
        let (mut user, request) = self.visible_request(who, id)?;
        if let Some((public_key, signature)) = signed {
            self.require_level(HAS_DUAL_CONTROL)?;
            let is_valid = || {
                requests::is_signed(
                    public_key,
                    &requests::denial_message(&request.terms.statement),
                    signature,
                )
            };
            user = self.signer_of(request, public_key).filter(|_| is_valid()).ok_or_else(|| {
                prohibited(format!("this is not the key of an approver of request {id}: sign with the key that you registered"))
            })?;
        }
        if !self.is_approver_of(user, request) {
            return Err(prohibited(format!(
                "only its approvers can deny request {id}: cancel it instead"
            )));
        }
        if request.terms.removed_users.contains(&user.id) {
            return Err(prohibited(format!(
                "you can't deny request {id}, because it takes your own vote or password away"
            )));
        }
        // With a second password, the person whom it removes could deny it after all.
        if signed.is_none() && self.has_dual_control() && !request.terms.removed_users.is_empty() {
            return Err(prohibited(format!(
                "request {id} takes somebody's vote or password, so a denial needs your signing key: add --sign-with KEY"
            )));
        }
        let denied_by = request.denied_by.clone().or_else(|| Some(user.name.clone()));
        self.put_request(QuorumRequest { denied_by, ..request.clone() });
        Ok(())
    }

    /// A request that has not expired, and the user who may see it.
    fn visible_request(
        &self,
        who: &Principal,
        id: u32,
    ) -> Result<(&User, &QuorumRequest), Refusal> {
        let user =
            who.user().and_then(|user| self.user(user)).ok_or_else(Refusal::not_logged_in)?;
        let request = self.quorum_request(id).filter(|it| self.time_ms() < it.terms.expires_ms);
        Ok((
            user,
            request
                .filter(|it| self.sees_request(user, it))
                .ok_or_else(|| Refusal::no_such_request(id))?,
        ))
    }

    /// Checks that a request allows `who` to run `command` now.
    pub(super) fn check_request(
        &self,
        who: &Principal,
        (id, arguments_hash): (u32, &[u8; 32]),
        command: &Command,
    ) -> Result<(), Refusal> {
        self.require_level(HAS_QUORUM_REQUESTS)?;
        let (user, request) = self.visible_request(who, id)?;
        request.check_not_denied()?;
        if request.requester != user.id && is_enforced(AttackGuard::RequestRequester) {
            return Err(prohibited(format!("request {id} belongs to another user")));
        }
        let is_covered = self.required_quorums(who, command)?.is_subset(&request.terms.scopes);
        let is_same = is_covered && request.terms.arguments_hash == *arguments_hash;
        if !is_same && is_enforced(AttackGuard::RequestArguments) {
            return Err(prohibited(format!(
                "request {id} is for another operation, or for other arguments"
            )));
        }
        self.check_effects(who, request, command)?;
        match self.tallies(request).iter().find(|tally| tally.missing() > 0) {
            Some(tally) if is_enforced(AttackGuard::RequestApprovals) => {
                Err(tally.scope.service.failed(format!("request {id} lacks approvals")))
            }
            _ => Ok(()),
        }
    }

    /// The users whom a command would stop from denying requests. They can't deny its own request, or one person could
    /// block a quorum for good.
    pub fn users_removed_by(&self, command: &Command) -> BTreeSet<UserId> {
        let named = |name: &str| self.user_by_name(name).map(|user| user.id);
        let user = match command {
            Command::DeleteUser { name, .. }
            | Command::ChangePassword { name, .. }
            | Command::RotatePassword { name, .. }
            | Command::ChangeSigner { name, .. } => named(name),
            Command::ShareObject { handle, name, share: false, .. }
                if !self.has_named_approvers(*handle) =>
            {
                named(name)
            }
            Command::Lifecycle(command) => match &**command {
                LifecycleCommand::TransferAndDeleteUser { name, .. } => named(name),
                LifecycleCommand::Transfer { keys, .. } => keys
                    .first()
                    .filter(|key| !self.has_named_approvers(**key))
                    .and_then(|key| Some(self.object(*key)?.owner)),
                _ => None,
            },
            Command::Request(command) => match &**command {
                RequestCommand::SetApprovers { key, approvers } => {
                    return self.approvers_replaced_by(*key, approvers);
                }
                _ => None,
            },
            _ => None,
        };
        user.into_iter().collect()
    }

    fn approvers_replaced_by(&self, key: Handle, new: &NamedApprovers) -> BTreeSet<UserId> {
        let scope = QuorumScope { service: Service::KeyManagement, key };
        let keeps_vote = |user: &User| {
            new.get(&user.id).is_some_and(|new| self.voting_keys(scope, user).any(|old| old == new))
        };
        self.approvers(scope).filter(|user| !keeps_vote(user)).map(|user| user.id).collect()
    }

    /// The checks of a command that can be made without running it.
    pub(super) fn check_before_request(
        &self,
        who: &Principal,
        command: &Command,
    ) -> Result<(), Refusal> {
        match command {
            Command::CreateUser { name, role, factor, signing_key, application, .. } => {
                self.check_name_is_free(name)?;
                self.check_application((name, *role), factor.is_some(), application.as_deref())?;
                self.check_first_key(*role, factor.as_ref(), signing_key.as_deref())
            }
            Command::DestroyObject { handle } => {
                self.object(*handle).map_or(Ok(()), |it| self.check_room_for_deleted(it))
            }
            Command::DeleteUser { name, role } => {
                self.check_user_deletion(who, name, *role).map(drop)
            }
            Command::ShareObject { name, role, .. } => self.named(name, *role).map(drop),
            Command::WholeKey(command) => match &**command {
                KeyCommand::Share { name, role, .. } => self.named(name, *role).map(drop),
                KeyCommand::Delete { handle } => self.plan_key_deletion(who, *handle).map(drop),
                KeyCommand::Link { .. } | KeyCommand::Restrict { .. } => Ok(()),
            },
            Command::SetQuorumValue { service, value } => {
                self.plan_quorum_value(who, *service, *value).map(drop)
            }
            Command::Request(command) => match &**command {
                RequestCommand::SetApprovers { key, approvers } => {
                    self.plan_approvers(who, *key, approvers).map(drop)
                }
                RequestCommand::SetEnforcement(enforced) => {
                    self.plan_enforcement(who, *enforced).map(drop)
                }
                _ => Ok(()),
            },
            _ => Ok(()),
        }
    }

    fn plan_enforcement(
        &self,
        who: &Principal,
        enforces_requests: bool,
    ) -> Result<QuorumRecord, Refusal> {
        self.authorise(who, &Action::ManageUsers)?;
        let record = QuorumRecord { enforces_requests, ..self.quorum.record.unwrap_or_default() };
        self.check_enforceable(&record, None)?;
        self.check_cluster_quorum(&record)?;
        Ok(record)
    }

    /// One admin who sets the security domain can open a backup. Up to level 4 that was allowed, so other changes don't check it.
    pub(super) fn check_cluster_quorum(&self, record: &QuorumRecord) -> Result<(), Refusal> {
        let is_weak = record.enforces_requests && record.values.cluster < 2;
        if is_weak && self.level() >= HAS_DUAL_CONTROL && is_enforced(AttackGuard::WeakestQuorum) {
            return Err(prohibited(
                "enforced requests need a `cluster` value of at least 2, or one admin could open a backup: see `quorum token-sign \
                 set-quorum-value`",
            ));
        }
        Ok(())
    }

    fn set_request_enforcement(&mut self, who: &Principal, enforced: bool) -> Result<(), Refusal> {
        self.put_quorum(self.plan_enforcement(who, enforced)?);
        self.remove_tokens(|token| enforced && token.service != Service::Registration);
        Ok(())
    }

    /// While requests are enforced, no admin decides alone, and enough can approve, also without the admin `leaving`.
    pub(crate) fn check_enforceable(
        &self,
        record: &QuorumRecord,
        leaving: Option<&User>,
    ) -> Result<(), Refusal> {
        if !record.enforces_requests {
            return Ok(());
        }
        if record.values.user.min(record.values.quorum) < 2 {
            return Err(prohibited(
                "enforced requests need `user` and `quorum` values of at least 2: see `quorum token-sign \
                 set-quorum-value`",
            ));
        }
        let admins = self
            .users()
            .filter(|user| user.role == Role::Admin && leaving.is_none_or(|it| it.id != user.id));
        let keys = BTreeSet::from_iter(admins.filter_map(User::request_key));
        let needed = record.values.highest();
        if keys.len() < needed as usize {
            return Err(prohibited(format!(
                "a quorum needs {needed} admins, and only {} would have a key of their own to approve with: have another \
                 run `user change-quorum token-sign register --sign-with KEY` first",
                keys.len()
            )));
        }
        Ok(())
    }

    /// The same for the present settings, if `user` is an admin who loses its key.
    pub(super) fn check_enforceable_without(&self, user: &User) -> Result<(), Refusal> {
        let has_vote = user.role == Role::Admin && user.request_key().is_some();
        self.quorum
            .record
            .filter(|_| has_vote)
            .map_or(Ok(()), |record| self.check_enforceable(&record, Some(user)))
    }

    fn put_request(&mut self, request: QuorumRequest) {
        self.changes.put(RecordKey::Request(request.id), codec::encode_request(&request));
        self.quorum.requests.insert(request.id, request);
    }

    /// Removes the matching requests.
    pub(super) fn remove_requests(&mut self, matches: impl Fn(&QuorumRequest) -> bool) {
        for (id, _) in self.quorum.requests.extract_if(.., |_, request| matches(request)) {
            self.changes.delete(RecordKey::Request(id));
        }
    }
}

impl QuorumRequest {
    /// Refuses a request that was denied.
    ///
    /// # Errors
    /// CKR_FUNCTION_REJECTED.
    pub fn check_not_denied(&self) -> Result<(), Refusal> {
        let Some(name) = &self.denied_by else { return Ok(()) };
        let id = self.id;
        let message = format!(
            "{name} has denied request {id}. To ask again, its requester runs `quorum request cancel {id}` first"
        );
        Err(Refusal::new(cryptoki_sys::CKR_FUNCTION_REJECTED, message))
    }
}
