//! Quorum: the approvals that each command needs, and tokens.

use std::collections::BTreeSet;

use super::{Reply, bad};
use crate::ancestry::Ancestor;
use crate::codec::{self, RecordKey};
use crate::level::{
    AUDIT_POLICY_HAS_QUORUM, HAS_QUORUM_REQUESTS, KEEPS_DELETED_KEYS, REPLICATION_HAS_QUORUM,
};
use crate::lifecycle::LifecycleCommand;
use crate::limits::{QUORUM_MAX, QUORUM_TOKENS_MAX};
use crate::quorum::{self, Approval, Service, TOKEN_SECONDS_MAX, Token, is_signed};
use crate::refusal::{failed, prohibited};
use crate::requests::{QuorumScope, RequestCommand};
use crate::state::QuorumRecord;
use crate::trust::TrustChange;
use crate::whole_key::KeyCommand;
use crate::{Action, Command, Handle, Object, Outcome, Principal, Refusal, Role, State};

impl State {
    /// The quorums that a command of `who` needs.
    ///
    /// # Errors
    /// For the commonest reasons to refuse it anyway, so that nobody approves it in vain.
    pub fn required_quorums(
        &self,
        who: &Principal,
        command: &Command,
    ) -> Result<BTreeSet<QuorumScope>, Refusal> {
        self.check_before_request(who, command)?;
        let own = self
            .service_of(who, command)
            .filter(|(service, key)| self.needs_quorum(*service, *key));
        let transferred =
            self.transfer_quorums(who, command)?.map(|(keys, _)| keys).unwrap_or_default();
        let keys = transferred.into_iter().chain(self.overridden_quorums(who, command));
        let of_keys = keys.map(|key| (Service::KeyManagement, key));
        Ok(own
            .into_iter()
            .chain(of_keys)
            .map(|(service, key)| QuorumScope { service, key })
            .collect())
    }

    /// The keys whose own quorums must approve an admin's change to them, beside the admins'. No token can.
    fn overridden_quorums(&self, who: &Principal, command: &Command) -> BTreeSet<Handle> {
        match command {
            Command::SetMeta { handle, .. }
                if who.role() == Some(Role::Admin) && self.has_dual_control() =>
            {
                self.object(*handle)
                    .and_then(|it| self.quorum_key(Service::KeyManagement, it))
                    .into_iter()
                    .collect()
            }
            Command::Lifecycle(command) => match &**command {
                LifecycleCommand::Rescue { settings, .. } => self.settings_quorums(settings),
                _ => BTreeSet::new(),
            },
            _ => BTreeSet::new(),
        }
    }

    /// The tokens that a command uses up, if it came with approvals or needs some.
    ///
    /// # Errors
    /// If an approval is missing or invalid. The command itself refuses an actor without permission.
    pub(super) fn check_tokens(
        &self,
        who: &Principal,
        command: &Command,
        approval: Option<&Approval>,
    ) -> Result<Vec<u32>, Refusal> {
        if let Some(key) = self.overridden_quorums(who, command).first() {
            let cause = format!(
                "the approvers of key {:#018x} must agree too: add --request REASON",
                key.0
            );
            return Err(Service::KeyManagement.failed(cause));
        }
        let mut tokens = match (self.service_of(who, command), approval) {
            (None, Some(_)) => {
                return Err(bad("this operation needs no quorum: run it without an approval"));
            }
            (Some((service, _)), Some(_)) if needs_request(command) => {
                return Err(service.failed("a token can't approve this, because it names no operation: use --request REASON"));
            }
            (Some((service, key)), Some(approval)) => {
                vec![self.check_approval(who, service, key, approval)?]
            }
            (Some((service, key)), None) if self.needs_quorum(service, key) => {
                return Err(self.missing_approval(who, command, service));
            }
            (_, None) => Vec::new(),
        };
        if let Some((keys, to)) = self.transfer_quorums(who, command)? {
            for key in keys {
                tokens.push(self.check_key_approval(who, key, to)?);
            }
        }
        Ok(tokens)
    }

    /// CloudHSM's refusal, and the safe form of what needs a quorum only under dual control.
    fn missing_approval(&self, who: &Principal, command: &Command, service: Service) -> Refusal {
        match command {
            Command::ChangeSigner { name, change, .. } if self.needs_enrolment(who, name, change) => service.failed(
                "a password alone does not change a signing key. Add --request REASON for the admins to approve it, or replace \
                 your key by itself with --present-key KEY",
            ),
            Command::ApproveJoin { .. } => service.failed("a login is no vote. Add --request REASON: each admin who signs counts"),
            Command::SetMeta { .. } if service == Service::User => service.failed("add --request REASON"),
            _ => service.lacking(),
        }
    }

    /// The quorum service and key of a command by `who`; `None` if it needs no quorum.
    fn service_of(&self, who: &Principal, command: &Command) -> Option<(Service, Handle)> {
        let admin = who.role() == Some(Role::Admin);
        let of_another = |name: &str| {
            let user = self.user_by_name(name);
            user.is_some_and(|user| Some(user.id) != who.user())
        };
        let service = match command {
            Command::ChangeSigner { name, change, .. }
                if self.needs_enrolment(who, name, change) =>
            {
                return Some((Service::User, Handle(0)));
            }
            Command::ApproveJoin { .. } if self.has_dual_control() => Service::Cluster,
            // A trusted key can export others, and loses its other uses.
            Command::SetMeta { .. } if admin && self.has_dual_control() => Service::User,
            Command::CreateUser { .. }
            | Command::DeleteUser { .. }
            | Command::InsertUser { .. } => Service::User,
            Command::ChangePassword { name, .. }
            | Command::RotatePassword { name, .. }
            | Command::ChangeSigner { name, .. }
                if of_another(name) =>
            {
                Service::User
            }
            Command::ChangeTrust { change } => match **change {
                TrustChange::SetFetchedKeys(_) | TrustChange::EnrolGatewayKey(_) => return None,
                // Each amounts to a reset of a user's password.
                TrustChange::SetIssuer(_)
                | TrustChange::RemoveIssuer(_)
                | TrustChange::AddBinding(_)
                | TrustChange::RemoveBinding(_)
                | TrustChange::DisablePassword(_) => Service::User,
                TrustChange::SetCap(_) => Service::User,
            },
            // An admin who gives a user a key acts in that user's name.
            Command::InsertObject { .. } if self.level() >= REPLICATION_HAS_QUORUM => Service::User,
            Command::SetQuorumValue { .. } | Command::SetTokenTimeouts { .. } => Service::Quorum,
            Command::RegisterTrustAnchor { .. }
            | Command::DeregisterTrustAnchor { .. }
            | Command::SetMtlsEnforcement { .. }
            | Command::SetJoinPolicy { .. }
            | Command::SetCutOffPolicy { .. }
            | Command::SetSecurityGroup { .. }
            | Command::SetRecoveryKeys { .. }
            | Command::SetSecurityDomain { .. } => Service::Cluster,
            Command::SetAuditPolicy { .. } if self.level() >= AUDIT_POLICY_HAS_QUORUM => {
                Service::Cluster
            }
            // A trusted key loses its other uses.
            Command::SetMeta { handle, .. } if admin && self.has_named_approvers(*handle) => {
                return Some((Service::KeyManagement, *handle));
            }
            // An admin marks any other key as trusted without the approval of the key's users.
            Command::ShareObject { handle, .. }
            | Command::SetMeta { handle, .. }
            | Command::SetRules { handle, .. }
                if !admin =>
            {
                return self.management_of(who, *handle);
            }
            Command::RotateKeys { keys } if !admin => {
                return self.management_of(who, keys.first()?.0);
            }
            Command::DestroyObject { handle } => {
                return self.for_owner(who, *handle, |object| self.deletion_quorum(object));
            }
            Command::Request(command) => match **command {
                RequestCommand::SetEnforcement(_) => Service::Quorum,
                RequestCommand::SetApprovers { key, .. } => {
                    return self.for_owner(who, key, |_| self.higher_quorum(key));
                }
                RequestCommand::File(_)
                | RequestCommand::Approve { .. }
                | RequestCommand::Deny(_)
                | RequestCommand::DenySigned { .. }
                | RequestCommand::UnlockByKey(_)
                | RequestCommand::ReplaceKey(_)
                | RequestCommand::Cancel(_)
                | RequestCommand::Expire(_) => return None,
            },
            Command::Lifecycle(command) => return self.lifecycle_service(who, command),
            Command::WholeKey(command) => {
                return match **command {
                    KeyCommand::Link { .. } => None,
                    KeyCommand::Restrict { handle, .. } | KeyCommand::Share { handle, .. } => {
                        self.management_of(who, handle)
                    }
                    KeyCommand::Delete { handle } => {
                        self.for_owner(who, handle, |object| self.deletion_quorum(object))
                    }
                };
            }
            Command::UseKey { handle, service } => return Some((*service, *handle)),
            // The cases that the guards above leave over.
            Command::ChangePassword { .. }
            | Command::RotatePassword { .. }
            | Command::ChangeSigner { .. }
            | Command::InsertObject { .. }
            | Command::SetAuditPolicy { .. }
            | Command::ShareObject { .. }
            | Command::SetMeta { .. }
            | Command::SetRules { .. }
            | Command::RotateKeys { .. } => return None,
            // No wildcard: a new command must not pass without a decision on its quorum.
            Command::CreateCluster { .. }
            | Command::WriteRecords { .. }
            | Command::RunSchedule { .. }
            | Command::Tick { .. }
            | Command::ConfirmClock
            | Command::AcceptLoss
            | Command::UnlockAdmin { .. }
            | Command::SetOwnership { .. }
            | Command::ResetAdminPassword { .. }
            | Command::ResetGatewayUser { .. }
            | Command::OwnerSigned { .. }
            | Command::InitialiseCluster { .. }
            | Command::ActivateCluster { .. }
            | Command::InitToken { .. }
            | Command::InitPin { .. }
            | Command::ChargeLogin { .. }
            | Command::OpenLogin { .. }
            | Command::AdoptLogin { .. }
            | Command::OpenWorkloadLogin { .. }
            | Command::SeeLogins { .. }
            | Command::RefundLogin { .. }
            | Command::RefundCharge { .. }
            | Command::ConfirmCharge { .. }
            | Command::CloseLogins { .. }
            | Command::CreateObjects { .. }
            | Command::AddMember { .. }
            | Command::RequestJoin { .. }
            | Command::ApproveJoin { .. }
            | Command::BeginLeave { .. }
            | Command::CancelLeave { .. }
            | Command::ReleaseMember { .. }
            | Command::RemoveMember { .. }
            | Command::UpdateMember { .. }
            | Command::RaiseLevel { .. }
            | Command::SetQuota { .. }
            | Command::RotateSecrets { .. }
            | Command::Remask { .. }
            | Command::InstallClusterCertificate { .. }
            | Command::MergeFailures { .. }
            | Command::Recovered { .. }
            | Command::CommitAuditHead { .. }
            | Command::ReportUses(_)
            | Command::Approved { .. }
            | Command::Requested { .. }
            | Command::GenerateToken { .. }
            | Command::DeleteTokens { .. }
            | Command::CreateShared { .. }
            | Command::LeaseUses { .. } => return None,
        };
        admin.then_some((service, Handle(0)))
    }

    /// One of a key's quorums, if `who` owns the key.
    fn for_owner(
        &self,
        who: &Principal,
        key: Handle,
        quorum: impl FnOnce(&Object) -> Option<QuorumScope>,
    ) -> Option<(Service, Handle)> {
        let object = self.object(key).filter(|object| self.owns(who, object).is_ok())?;
        quorum(object).map(|scope| (scope.service, scope.key))
    }

    /// The service for a change of a key by its owner; `None` if it is not by them.
    pub(super) fn management_of(
        &self,
        who: &Principal,
        handle: Handle,
    ) -> Option<(Service, Handle)> {
        let object = self.object(handle)?;
        self.owns(who, object).ok()?;
        let service = Service::KeyManagement;
        Some((service, self.quorum_key(service, object).unwrap_or(handle)))
    }

    /// Checks an approval, and returns its token's number. Every signature must be valid and come from a different
    /// approver, who may be the requester.
    pub(super) fn check_approval(
        &self,
        who: &Principal,
        service: Service,
        key: Handle,
        approval: &Approval,
    ) -> Result<u32, Refusal> {
        self.check_tokens_allowed(service)?;
        let scope = QuorumScope { service, key };
        let token = self
            .token_of(&approval.approval_data)
            // The token is spent, deleted, foreign or invalid.
            .ok_or_else(|| service.lacking())?;
        if self.is_expired(token) {
            return Err(service.failed("the token has expired"));
        }
        if token.service != service || token.key != key {
            return Err(service.failed("the token is for another service or key"));
        }
        if !matches!(who, Principal::User { login, .. } if *login == token.login) {
            return Err(service.failed("the token was generated under another login"));
        }
        let mut approvers = BTreeSet::new();
        for (name, signature) in &approval.signatures {
            let user = self.user_by_name(name).filter(|user| self.may_approve(scope, user));
            let user = user.ok_or_else(|| {
                service.failed(format!("'{name:.32}' is not an approver for this operation"))
            })?;
            let good = self
                .voting_keys(scope, user)
                .any(|public_key| is_signed(public_key, &approval.approval_data, signature));
            if !good {
                return Err(service.failed(format!("the signature of {name} is invalid")));
            }
            if !approvers.insert(user.id) {
                return Err(service.failed(format!("{name} has signed twice")));
            }
        }
        let required = self.approvals_required(service, key).max(1);
        if u32::try_from(approvers.len()).unwrap_or(u32::MAX) < required {
            return Err(service.lacking());
        }
        Ok(token.id)
    }

    /// The token whose approval data this is.
    pub(super) fn token_of(&self, approval_data: &[u8]) -> Option<&Token> {
        let token = self.quorum.tokens.get(&quorum::named_by(approval_data)?.0)?;
        (self.approval_data(token)? == approval_data).then_some(token)
    }

    fn check_tokens_allowed(&self, service: Service) -> Result<(), Refusal> {
        if self.enforces_requests() && service != Service::Registration {
            return Err(service.failed(
                "this cluster takes no quorum tokens: run the command with --request REASON",
            ));
        }
        Ok(())
    }

    /// Spends the token of a key use, a replication or the pruning of a log, and changes nothing else.
    pub(super) fn use_key(&self, who: &Principal, handle: Handle, service: Service) -> Reply {
        if (service, handle) == (Service::User, Handle(0)) && self.level() >= REPLICATION_HAS_QUORUM
        {
            self.authorise(who, &Action::ManageUsers)?;
            return Ok(Outcome::Done);
        }
        if (service, handle) == (Service::Cluster, Handle(0)) && self.has_dual_control() {
            return self.authorise(who, &Action::PruneAudit).map(|()| Outcome::Done);
        }
        let object = self.object(handle).ok_or_else(Refusal::no_such_object)?;
        // The engine has checked the use itself, which may be of a shared wallet key below this one.
        if self.level() < HAS_QUORUM_REQUESTS
            || !self.objects.has_descendants(Ancestor { handle, was_guarded: true })
        {
            self.authorise(who, &Action::See(object))?;
        }
        match (service, who.role()) {
            (Service::KeyUsage | Service::KeyManagement, Some(Role::CryptoUser)) => {
                Ok(Outcome::Done)
            }
            // An admin replicates a key.
            (Service::KeyManagement, Some(Role::Admin)) if self.has_named_approvers(handle) => {
                Ok(Outcome::Done)
            }
            _ => Err(bad("this operation does not take a quorum token")),
        }
    }

    pub(super) fn generate_token(
        &mut self,
        who: &Principal,
        (service, key): (Service, Handle),
        nonce: [u8; 16],
    ) -> Reply {
        self.require_cloudhsm()?;
        let Principal::User { login, user, role } = *who else {
            return Err(Refusal::not_logged_in());
        };
        match (service, role) {
            (Service::Registration, Role::Admin | Role::CryptoUser)
            | (Service::User | Service::Quorum | Service::Cluster, Role::Admin) => {}
            (Service::KeyUsage | Service::KeyManagement, Role::CryptoUser) => {
                let object = self.object(key).ok_or_else(Refusal::no_such_object)?;
                self.authorise(who, &Action::See(object))?;
                if service == Service::KeyManagement {
                    self.owns(who, object)?;
                }
            }
            // For the transfer of a key whose owner has left.
            (Service::KeyManagement, Role::Admin) if self.level() >= KEEPS_DELETED_KEYS => {
                let object = self.object(key).ok_or_else(Refusal::no_such_object)?;
                self.authorise(who, &Action::See(object))?;
            }
            _ => return Err(prohibited("your role cannot generate tokens for this service")),
        }
        self.check_tokens_allowed(service)?;
        if service.is_of_key() != (key != Handle(0)) {
            return Err(bad(
                "only key-usage and key-management tokens take a key, and they need one",
            ));
        }
        let now = self.time_ms();
        // "One active token per admin service per user": a new one takes the old one's place.
        let gone: Vec<u32> = (self.quorum.tokens.values())
            .filter(|token| {
                self.is_expired(token)
                    || (token.user == user && token.service == service && !service.is_of_key())
            })
            .map(|token| token.id)
            .collect();
        if self.quorum.tokens.len() - gone.len() >= QUORUM_TOKENS_MAX {
            return Err(failed(
                "the cluster is at its limit of 1,024 quorum tokens: delete some, or wait until they expire",
            ));
        }
        let mut record = self.quorum.record.unwrap_or_default();
        let id = record.next_token;
        record.next_token =
            id.checked_add(1).ok_or_else(|| failed("no quorum token ids are left"))?;
        for id in gone {
            self.remove_token(id);
        }
        self.put_quorum(record);
        let token = Token { id, service, key, user, login, nonce, created_ms: now };
        let data = self.approval_data(&token).ok_or_else(Refusal::login_ended)?;
        self.changes.put(RecordKey::Token(id), codec::encode_token(&token));
        self.quorum.tokens.insert(id, token);
        Ok(Outcome::TokenGenerated(data.to_vec()))
    }

    pub(super) fn delete_tokens(&mut self, who: &Principal, all: bool) -> Reply {
        let user = who.user().ok_or_else(Refusal::not_logged_in)?;
        if all && who.role() != Some(Role::Admin) {
            return Err(prohibited("only an admin may delete other users' tokens"));
        }
        self.remove_tokens(|token| all || token.user == user);
        Ok(Outcome::Done)
    }

    pub(super) fn remove_token(&mut self, id: u32) {
        if self.quorum.tokens.remove(&id).is_some() {
            self.changes.delete(RecordKey::Token(id));
        }
    }

    /// Removes the matching tokens, by rising id.
    pub(super) fn remove_tokens(&mut self, matches: impl Fn(&Token) -> bool) {
        for (id, _) in self.quorum.tokens.extract_if(.., |_, token| matches(token)) {
            self.changes.delete(RecordKey::Token(id));
        }
    }

    pub(super) fn put_quorum(&mut self, record: QuorumRecord) {
        self.changes.put(RecordKey::Quorum, codec::encode_quorum(&record));
        self.quorum.record = Some(record);
    }

    pub(super) fn set_quorum_value(
        &mut self,
        who: &Principal,
        service: Service,
        value: u32,
    ) -> Reply {
        self.put_quorum(self.plan_quorum_value(who, service, value)?);
        Ok(Outcome::Done)
    }

    pub(super) fn plan_quorum_value(
        &self,
        who: &Principal,
        service: Service,
        value: u32,
    ) -> Result<QuorumRecord, Refusal> {
        self.authorise(who, &Action::ManageUsers)?;
        if !(1..=QUORUM_MAX).contains(&value) {
            return Err(bad(format!("the quorum value must be 1 (no quorum) to 8, not {value}")));
        }
        let admins = u32::try_from(self.users.admins()).unwrap_or(u32::MAX);
        if value > admins {
            return Err(bad(format!(
                "the quorum value {value} exceeds the number of admins ({admins})"
            )));
        }
        let mut record = self.quorum.record.unwrap_or_default();
        match service {
            Service::User => record.values.user = value,
            Service::Quorum => record.values.quorum = value,
            Service::Cluster => record.values.cluster = value,
            _ => return Err(bad("the service must be user, quorum or cluster")),
        }
        self.check_enforceable(&record, None)?;
        if service == Service::Cluster {
            self.check_cluster_quorum(&record)?;
        }
        Ok(record)
    }

    pub(super) fn set_token_timeouts(
        &mut self,
        who: &Principal,
        (generated, approved): (Option<u32>, Option<u32>),
    ) -> Reply {
        self.authorise(who, &Action::ManageUsers)?;
        let allowed = 1..=TOKEN_SECONDS_MAX;
        if ![generated, approved].iter().flatten().all(|seconds| allowed.contains(seconds)) {
            return Err(bad("a token timeout must be 1 to 86,400 seconds"));
        }
        let mut record = self.quorum.record.unwrap_or_default();
        record.timeouts.generated = generated.unwrap_or(record.timeouts.generated);
        record.timeouts.approved = approved.unwrap_or(record.timeouts.approved);
        self.put_quorum(record);
        Ok(Outcome::Done)
    }
}

/// Whether a command is too far from what the signers of a key's token expect it to be spent on.
fn needs_request(command: &Command) -> bool {
    match command {
        Command::Request(command) => matches!(**command, RequestCommand::SetApprovers { .. }),
        Command::WholeKey(command) => matches!(**command, KeyCommand::Delete { .. }),
        command => matches!(command, Command::DestroyObject { .. }),
    }
}
