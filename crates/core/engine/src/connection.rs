//! One connection: its place among the client's, its caches, and the dispatch of its requests.
//!
//! In: requests, one at a time. Out: one reply each, whatever the request holds. Never: an answer
//! from a state that is older than what the client has seen, or that a crash could take back.

use std::sync::Arc;

use cryptoki_sys::*;
use strongroom_vault::limits::TRANSACTION_RECORDS_MAX;
use strongroom_vault::requests::RequestCommand;
use strongroom_vault::trust::TrustChange;
use strongroom_vault::{
    Actor, Command, Entry, LogIndex, Personality, Principal, ReplicationError, Role, State,
};
use strongroom_wire::message::table::{Availability, OperationSpec, Roles};
use strongroom_wire::message::{Operation, Outcome, Pace, Reply, Request, Retry};

use crate::audit::recording;
use crate::audit::refusals::ChangeAttempt;
use crate::audit::uses::UseBuffer;
use crate::auth::cut_off_logins::MergeWait;
use crate::auth::ticket::LoginClaim;
use crate::cluster::governance::UNKNOWN_TOPOLOGY;
use crate::engine::Engine;
use crate::error::{Error, bail};
use crate::masking::cache::AuthorizationCache;
use crate::request::{RequestHeader, RequestState};
use crate::sessions::clients::{ClientContext, LoginContext};
use crate::workload::login::LoginAgeLimit;
use strongroom_wire::limits::DEFERRED_DESTRUCTIONS_MAX;

/// A connection's transport.
#[derive(Clone, Debug)]
pub struct Channel {
    /// TLS exporter value under [`strongroom_wire::CHANNEL_BINDING_LABEL`]. Unused if `local`.
    pub binding: [u8; 32],
    /// A UNIX socket whose peer is the HSM's own user: a server nonce stands for the binding.
    pub local: bool,
    /// The peer, for the log.
    pub peer: String,
    /// The trust anchor that the client's certificate leads to; `None` without a certificate.
    pub anchor: Option<u32>,
}

/// One client connection. Belongs to one thread.
pub struct Connection {
    pub(crate) engine: Arc<Engine>,
    pub(crate) channel: Channel,
    /// It carries one request of this HSM's own server.
    pub(crate) is_supervisor: bool,
    pub(crate) level: Option<u32>,
    /// Does not change once a cluster is created.
    pub(crate) personality: Personality,
    pub(crate) client: Option<Arc<ClientContext>>,
    pub(crate) login: Option<Arc<LoginContext>>,
    /// The ticket that the connection attached with.
    pub(crate) claim: Option<LoginClaim>,
    /// For a login by token or key.
    pub(crate) age_limit: Option<LoginAgeLimit>,
    /// As [`strongroom_vault::Login::expires_ms`].
    pub(crate) login_expires_ms: u64,
    pub(crate) uses: Arc<UseBuffer>,
    pub(crate) authorizations: AuthorizationCache,
    /// The actor that `authorizations`'s authorisations are for.
    pub(crate) hot_actor: Actor,
    /// The running request.
    pub(crate) request: RequestState,
    /// The topology's version, and the index at which it was read.
    pub(crate) topology: (LogIndex, LogIndex),
    /// The index at which the client's admission was last checked.
    pub(crate) admission_checked: Option<LogIndex>,
    pub(crate) turned_away: bool,
    /// The index at which the client had no object from before the last rotation.
    pub(crate) given_anew: Option<LogIndex>,
}

impl Connection {
    pub(crate) fn new(engine: Arc<Engine>, channel: Channel) -> Self {
        let uses = engine.uses.open();
        Self {
            engine,
            channel,
            is_supervisor: false,
            level: None,
            personality: Personality::CloudHsm,
            client: None,
            login: None,
            claim: None,
            age_limit: None,
            login_expires_ms: 0,
            uses,
            authorizations: AuthorizationCache::default(),
            hot_actor: Actor::Anonymous,
            request: RequestState::default(),
            topology: UNKNOWN_TOPOLOGY,
            admission_checked: None,
            turned_away: false,
            given_anew: None,
        }
    }

    /// Whether the connection is authenticated, and so may send larger frames.
    #[must_use]
    pub fn attached(&self) -> bool {
        self.client.is_some() && (self.channel.local || self.login().is_some())
    }

    /// Whether the connection may stay idle: it is authenticated, or its client has session objects here.
    #[must_use]
    pub fn may_rest(&self) -> bool {
        self.attached() || self.client.as_ref().is_some_and(|client| !client.objects.is_empty())
    }

    /// Answers one request. Never panics, whatever the request holds.
    pub fn handle(&mut self, request: Request) -> Reply {
        let Request {
            api_level,
            sequence,
            lowest_unanswered,
            seen_index,
            session,
            needs_index,
            approvals,
            access,
            conditions,
            pace,
            destroyed,
            attach_as,
            intent,
            caller,
            operation,
        } = request;
        // First of all, and whatever the answer will be: the application takes them for gone.
        if let Some(client) = self.client.as_ref().filter(|_| !destroyed.is_empty()) {
            client.objects.forget(&destroyed[..destroyed.len().min(DEFERRED_DESTRUCTIONS_MAX)]);
        }
        let seen = LogIndex(seen_index);
        let needs = needs_index.map_or(seen, |needs| LogIndex(needs).min(seen));
        let batched = pace == i32::from(Pace::Batched);
        let header = RequestHeader {
            sequence,
            lowest_unanswered,
            session,
            seen,
            batched,
            ..RequestHeader::default()
        };
        let caller = caller.map(recording::bounded);
        self.request =
            RequestState { header, intent, access, conditions, caller, ..RequestState::default() };
        let taken = self.take_approvals(approvals);
        let attempt = operation.as_ref().and_then(ChangeAttempt::of);
        let mut result = match operation {
            Some(operation) => taken.and_then(|()| self.run(api_level, needs, operation)),
            None => Err(Error::arguments("this HSM does not know the operation: upgrade it")),
        };
        if let (Some(attempt), Err(error)) = (attempt, &result) {
            self.record_refused_change(attempt, error);
        }
        let attached = !attach_as.is_empty() && self.attach_after(&attach_as, &mut result);
        Reply { attached, ..self.reply(result) }
    }

    /// The reply to the running request.
    pub(crate) fn reply(&mut self, result: Result<Option<Outcome>, Error>) -> Reply {
        let RequestHeader { sequence, seen, .. } = self.request.header;
        // The state behind the answer must be on disk first, or a crash could take it back.
        let result = self.engine.wait(self.request.saw).and(result);
        if let Ok(outcome) = &result {
            self.hand_out_anew(outcome.as_ref());
        }
        let log_index = self.request.saw.max(seen).min(self.durable()).0;
        let mut session_objects = std::mem::take(&mut self.request.handed_out);
        let mut retry = Retry::Never;
        let pending_request = if let Err(Error::Pending { id, .. }) = result { id } else { 0 };
        let (status, message, outcome) = match result {
            Ok(outcome) => (CKR_OK, String::new(), outcome),
            Err(error) => {
                if matches!(error, Error::Damaged(_) | Error::Bug(_) | Error::SelfTest) {
                    tracing::error!(%error, peer = %self.channel.peer, "a request failed with an internal error");
                }
                session_objects.clear();
                retry = error.retry();
                (error.ckr(), error.to_string(), None)
            }
        };
        Reply {
            sequence,
            log_index,
            status,
            message,
            outcome,
            retry: retry.into(),
            topology: self.topology_version(),
            session_objects,
            destroyable: std::mem::take(&mut self.request.destroyable),
            short: self.request.header.short,
            renewal: self.request.header.renewal.into(),
            attached: false,
            pending_request,
        }
    }

    fn run(
        &mut self,
        api_level: u32,
        needs: LogIndex,
        operation: Operation,
    ) -> Result<Option<Outcome>, Error> {
        // Even a lagging HSM answers pings.
        if matches!(operation, Operation::Ping(_)) {
            return Ok(None);
        }
        if self.engine.is_draining() {
            return Err(ReplicationError::Stopping.into());
        }
        if self.request.header.seen > self.durable() && self.attached() {
            self.engine.seen_by_client(self.request.header.seen);
        }
        if needs > self.durable() || operation.short_mechanism().is_none() {
            self.leave_batch()?;
        }
        self.engine.catch_up(needs)?;
        self.check_admission()?;
        if let Operation::Hello(hello) = operation {
            return self.hello(&hello).map(Some);
        }
        match self.level {
            Some(level) if level == api_level => {}
            Some(level) => {
                bail!("expected API level {level} on this connection, but got {api_level}")
            }
            None => bail!("the first request on a connection must be Hello"),
        }
        let Availability { while_cut_off, with_full_log } = operation.spec().availability;
        if !while_cut_off {
            self.engine.check_contact()?;
            if self.engine.log_is_full() && !with_full_log {
                return Err(Error::LogFull);
            }
        }
        match operation {
            Operation::Ping(_) | Operation::Hello(_) => Ok(None),
            Operation::Topology(_) => Ok(Some(Outcome::Topology(self.topology()))),
            Operation::ClusterInfo(_) => Ok(Some(self.cluster_info())),
            Operation::Attach(attach) => self.attach(&attach).map(|()| None),
            Operation::Login(login) => self.log_in(&login).map(Some),
            Operation::WorkloadLogin(login) => self.log_in_workload(&login).map(Some),
            Operation::HsmInfo(_) => self.hsm_info().map(Some),
            Operation::ListUsers(_) => self.list_users().map(Some),
            Operation::TokenInfo(_) => self.token_info().map(Some),
            Operation::DescribeTokens(_) => bail!("only a token directory has other tokens"),
            Operation::ListMechanisms(_) => Ok(Some(self.list_mechanisms())),
            Operation::ListQuorumTokens(_) => self.list_tokens().map(Some),
            Operation::QuorumValues(_) => self.quorum_values().map(Some),
            Operation::MfaChallenge(challenge) => self.mfa_challenge(&challenge).map(Some),
            Operation::TrustAnchors(_) => self.trust_anchors().map(Some),
            _ if self.client.is_none() => {
                Err(Error::arguments("send Attach on this connection first"))
            }
            operation => self.run_attached(operation),
        }
    }

    fn run_attached(&mut self, mut operation: Operation) -> Result<Option<Outcome>, Error> {
        self.check_login_age(&operation)?;
        self.check_remembered_login(&operation)?;
        // The vault refuses an auditor too, but a search would just find nothing.
        let is_auditor = self.claim.as_ref().is_some_and(|claim| claim.role == Role::Auditor);
        let &OperationSpec { roles, level, .. } = operation.spec();
        if is_auditor && self.login().is_some() && !roles.contains(Roles::AUDITOR) {
            bail!(
                CKR_ACTION_PROHIBITED,
                "an auditor may only read audit logs and the inventory of keys, and change its own password"
            );
        }
        // Others get the operation's own refusal, as from a plain token.
        if level > 0
            && self.personality == Personality::CloudHsm
            && (self.login().is_some() || roles.contains(Roles::NO_LOGIN))
        {
            self.require_level(level)?;
        }
        if self.request.conditions.len() > TRANSACTION_RECORDS_MAX {
            bail!("a request may have at most 16 conditions");
        }
        self.catch_up_for_change(&operation)?;
        // The vault checks a write's conditions, when it applies the write.
        if !self.request.conditions.is_empty() && !matches!(operation, Operation::WriteRecords(_)) {
            self.check_conditions()?;
        }
        if let Some(intent) = self.request.intent.take() {
            self.begin_requested(*intent, &mut operation)?;
        }
        match operation {
            Operation::Sign(m) => self.sign(&m).map(Some),
            Operation::Verify(m) => self.verify(&m).map(|()| None),
            Operation::SignRecover(m) => self.sign_recover(&m).map(Some),
            Operation::VerifyRecover(m) => self.verify_recover(&m).map(Some),
            Operation::MacPart(m) => self.mac_part(&m),
            Operation::Encrypt(m) => self.encrypt(&m).map(Some),
            Operation::Decrypt(m) => self.decrypt(&m).map(Some),
            Operation::SaltedEncrypt(m) => self.salted_encrypt(m).map(Some),
            Operation::SaltedDecrypt(m) => self.salted_decrypt(m).map(Some),
            Operation::ReadRecords(m) => self.read_records(&m).map(Some),
            Operation::WriteRecords(m) => self.once(|this| this.write_records(m)),
            Operation::Random(m) => self.random(&m).map(Some),
            Operation::GenerateKey(m) => self.generate_key(m).map(Some),
            Operation::GenerateKeyPair(m) => self.generate_key_pair(m).map(Some),
            Operation::CreateObject(m) => self.create_object(m).map(Some),
            Operation::CopyObject(m) => self.copy_object(m).map(Some),
            Operation::WrapKey(m) => self.wrap_key(&m).map(Some),
            Operation::UnwrapKey(m) => self.unwrap_key(m).map(Some),
            Operation::DeriveKey(m) => self.derive_key(m).map(Some),
            Operation::DeriveKeyPair(m) => self.derive_key_pair(m).map(Some),
            Operation::EncapsulateKey(m) => self.encapsulate_key(m).map(Some),
            Operation::DecapsulateKey(m) => self.decapsulate_key(m).map(Some),
            Operation::DestroyObject(m) => self.destroy_object(&m).map(|()| None),
            Operation::GetAttributes(m) => self.get_attributes(&m).map(Some),
            Operation::SetAttributes(m) => self.set_attributes(m),
            Operation::FindObjects(m) => self.find_objects(m).map(Some),
            Operation::CloseSession(_) => {
                self.close_session();
                Ok(None)
            }
            Operation::Logout(_) => self.log_out().map(|()| None),
            Operation::ChildTicket(m) => self.child_ticket(&m).map(Some),
            Operation::CreateUser(mut m) => self.create_user(&mut m).map(|()| None),
            Operation::DeleteUser(m) => self.delete_user(&m).map(|()| None),
            Operation::ChangePassword(m) => self.once(|this| this.change_password(&m)),
            Operation::RotatePassword(m) => self.once(|this| this.rotate_password(&m)),
            Operation::RenewLogin(m) => self.renew_login(&m).map(|()| None),
            Operation::AssumeKmsRole(m) => self.assume_kms_role(&m).map(Some),
            Operation::LoginTrust(_) => self.login_trust().map(Some),
            Operation::SetIssuer(m) => self.once(|this| this.set_issuer(m)),
            Operation::RemoveIssuer(m) => {
                self.once(|this| this.change_trust(TrustChange::RemoveIssuer(m.name)))
            }
            Operation::AddBinding(m) => self.add_binding(m).map(Some),
            Operation::RemoveBinding(m) => {
                self.once(|this| this.change_trust(TrustChange::RemoveBinding(m.id)))
            }
            Operation::DisablePassword(m) => self.once(|this| this.disable_password(&m)),
            Operation::SetUserCap(m) => self.once(|this| this.set_user_cap(&m)),
            Operation::EnrolGatewayKey(m) => self.once(|this| this.enrol_gateway_key(m)),
            Operation::ActivateCluster(m) => self.activate_cluster(&m).map(|()| None),
            Operation::InitToken(m) => self.init_token(&m).map(|()| None),
            Operation::InitPin(m) => self.init_pin(&m).map(|()| None),
            Operation::RestoreObjects(m) => self.restore_objects(&m).map(|()| None),
            Operation::SetJoinPolicy(m) => self.set_join_policy(m).map(|()| None),
            Operation::ApproveJoin(m) => self.approve_join(&m).map(|()| None),
            Operation::SetCutOffPolicy(m) => self.set_cut_off_policy(m).map(|()| None),
            Operation::SetSecurityGroup(m) => self.set_security_group(&m).map(|()| None),
            Operation::SetRecoveryKeys(m) => self.set_recovery_keys(m).map(|()| None),
            Operation::ClusterCsr(_) => self.cluster_csr().map(Some),
            Operation::InstallClusterCertificate(m) => {
                self.once(|this| this.install_cluster_certificate(&m))
            }
            Operation::AuditStatus(m) => self.audit_status(&m).map(Some),
            Operation::ReadAudit(m) => self.read_audit(&m).map(Some),
            Operation::PruneAudit(m) => self.prune_audit(&m).map(|()| None),
            Operation::SetAuditPolicy(m) => self.set_audit_policy(m).map(|()| None),
            Operation::ShareKey(m) => self.share_key(&m).map(|()| None),
            Operation::SetDeletionPolicy(m) => self.once(|this| this.set_deletion_policy(m)),
            Operation::ListDeletedKeys(m) => self.list_deleted_keys(m).map(Some),
            Operation::UndeleteKeys(m) => self.once(|this| this.undelete_keys(m)),
            Operation::PurgeKeys(m) => self.once(|this| this.purge_keys(m)),
            Operation::ListDeletedUsers(m) => self.list_deleted_users(&m).map(Some),
            Operation::UndeleteUser(m) => self.once(|this| this.undelete_user(&m)),
            Operation::TransferKey(m) => self.transfer_key(&m).map(Some),
            Operation::TransferAndDeleteUser(m) => {
                self.once(|this| this.transfer_and_delete_user(&m))
            }
            Operation::ListRequests(m) => self.list_requests(m).map(Some),
            Operation::ApproveRequest(m) => self.once(|this| this.approve_request(m)),
            Operation::DenyRequest(m) => self.once(|this| this.deny_request(m)),
            Operation::UnlockByKey(m) => self.once(|this| this.unlock_by_key(&m)),
            Operation::CancelRequest(m) => {
                self.once(|this| this.change_requests(RequestCommand::Cancel(m.id)))
            }
            Operation::EnforceRequests(m) => {
                self.once(|this| this.change_requests(RequestCommand::SetEnforcement(m.enforced)))
            }
            Operation::SetApprovers(m) => self.once(|this| this.set_approvers(m)),
            Operation::KeyParts(m) => self.key_parts(m).map(Some),
            Operation::DeleteKey(m) => self.once(|this| this.delete_key(m)),
            Operation::ListKeys(m) => self.list_keys(&m).map(Some),
            Operation::LastUses(m) => self.last_uses(&m).map(Some),
            Operation::RecordRefusal(m) => self.record_clients_refusal(m).map(|()| None),
            Operation::ReadAccessRecords(m) => self.read_access_records(&m).map(Some),
            Operation::AttestKey(m) => self.attest_key(&m).map(Some),
            Operation::KeyInfo(m) => self.key_info(&m).map(Some),
            Operation::SetKeyRules(m) => self.once(|this| this.set_key_rules(m)),
            Operation::RotateKey(m) => self.rotate_key(m).map(Some),
            Operation::MaskingKeys(_) => self.masking_keys().map(Some),
            Operation::ExtractMasked(m) => self.extract_masked(&m).map(Some),
            Operation::InsertMasked(m) => self.insert_masked(&m),
            Operation::GenerateQuorumToken(m) => self.generate_token(&m).map(Some),
            Operation::DeleteQuorumTokens(m) => {
                self.once(|this| this.change(Command::DeleteTokens { all: m.all }).map(drop))
            }
            Operation::SetQuorumValue(m) => self.once(|this| this.set_quorum_value(m)),
            Operation::SetTokenTimeouts(m) => self.once(|this| this.set_token_timeouts(m)),
            Operation::RegisterQuorumKey(m) => self.once(|this| this.register_quorum_key(m)),
            Operation::ChangeMfa(mut m) => self.once(|this| this.change_mfa(&mut m)),
            Operation::RegisterTrustAnchor(m) => self.register_trust_anchor(m).map(Some),
            Operation::DeregisterTrustAnchor(m) => {
                let command = Command::DeregisterTrustAnchor { reference: m.reference };
                self.once(|this| this.change(command).map(drop))
            }
            Operation::SetMtlsEnforcement(m) => self.once(|this| this.set_mtls_enforcement(m)),
            Operation::SetSecurityDomain(m) => self.once(|this| this.set_security_domain(&m)),
            Operation::SecurityDomain(_) => self.security_domain().map(Some),
            // Answered by `run`, attached or not.
            Operation::Ping(_)
            | Operation::Hello(_)
            | Operation::Attach(_)
            | Operation::Login(_)
            | Operation::WorkloadLogin(_)
            | Operation::HsmInfo(_)
            | Operation::ListUsers(_)
            | Operation::TokenInfo(_)
            | Operation::DescribeTokens(_)
            | Operation::Topology(_)
            | Operation::ClusterInfo(_)
            | Operation::ListQuorumTokens(_)
            | Operation::QuorumValues(_)
            | Operation::MfaChallenge(_)
            | Operation::TrustAnchors(_)
            | Operation::ListMechanisms(_) => Err(Error::Bug("dispatch")),
        }
    }

    /// Call this before a key use does anything slow, or waits for the cluster.
    ///
    /// # Errors
    /// [`Error::NotShort`] if other requests wait behind this one.
    pub(crate) fn leave_batch(&self) -> Result<(), Error> {
        if self.request.header.batched { Err(Error::NotShort) } else { Ok(()) }
    }

    /// The token's personality.
    pub(crate) fn personality(&self) -> Personality {
        self.personality
    }

    /// The last entry that is applied and on disk.
    pub(crate) fn durable(&self) -> LogIndex {
        self.engine.replicator.state().durable()
    }

    /// The connection's current actor.
    pub(crate) fn actor(&self) -> Actor {
        self.login().map_or(Actor::Anonymous, |login| Actor::Login(login.id))
    }

    /// The login that the connection attached with, unless the client has logged out since.
    pub(crate) fn login(&self) -> Option<&Arc<LoginContext>> {
        self.login.as_ref().filter(|login| !login.ended())
    }

    /// The client that the connection is attached to.
    pub(crate) fn client(&self) -> Result<&Arc<ClientContext>, Error> {
        self.client.as_ref().ok_or(Error::Bug("the connection has no client"))
    }

    /// Reads the state without a login.
    pub(crate) fn read_state<T>(&mut self, look: impl FnOnce(&State) -> T) -> T {
        let (seen, applied) = {
            let state = self.engine.replicator.state().read();
            (look(&state), state.applied())
        };
        self.request.saw = self.request.saw.max(applied);
        seen
    }

    /// Reads the state as the connection's principal.
    ///
    /// # Errors
    /// CKR_USER_NOT_LOGGED_IN if the login has ended, or the closure's error.
    pub(crate) fn view<T>(
        &mut self,
        look: impl FnOnce(&State, &Principal) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let actor = self.actor();
        let engine = Arc::clone(&self.engine);
        self.read_state(|state| {
            let who = engine.partition_logins.principal(state, actor)?;
            look(state, &who)
        })
    }

    /// Proposes a change for the running request: a retry of it gets the same outcome.
    pub(crate) fn change(&mut self, command: Command) -> Result<strongroom_vault::Outcome, Error> {
        self.change_as(self.actor(), command)
    }

    /// As [`Connection::change`], for another actor.
    pub(crate) fn change_as(
        &mut self,
        actor: Actor,
        command: Command,
    ) -> Result<strongroom_vault::Outcome, Error> {
        let RequestHeader { sequence, lowest_unanswered, .. } = self.request.header;
        let command = self.under_approval(command)?;
        self.propose(actor, sequence, lowest_unanswered, command)
    }

    /// Proposes a step that a request needs, under no idempotency key: run again, it counts again.
    pub(crate) fn step(
        &mut self,
        actor: Actor,
        command: Command,
    ) -> Result<strongroom_vault::Outcome, Error> {
        self.propose(actor, 0, 0, command)
    }

    fn propose(
        &mut self,
        actor: Actor,
        sequence: u64,
        lowest_unanswered: u64,
        command: Command,
    ) -> Result<strongroom_vault::Outcome, Error> {
        if let Actor::Login(login) = actor
            && self.engine.partition_logins.login(login).is_some()
        {
            // The cluster has to know the login first.
            self.engine.merge_partition_logins(MergeWait::Login(login))?;
        }
        let entry = Entry {
            time_ms: (self.engine.clock)(),
            client: self.client.as_ref().map(|client| client.id).unwrap_or_default(),
            sequence,
            lowest_unanswered,
            actor,
            command,
        };
        let proposed = self.engine.propose(entry);
        self.request.is_refused_in_log |= matches!(proposed, Err(Error::Refused(_)));
        let (index, outcome) = proposed?;
        self.request.saw = self.request.saw.max(index);
        Ok(outcome)
    }

    /// The earlier outcome, if the running request is a retry.
    pub(crate) fn remembered(&mut self) -> Result<Option<strongroom_vault::Outcome>, Error> {
        let sequence = self.request.header.sequence;
        if sequence == 0 {
            return Ok(None);
        }
        let client = self.client()?.id;
        let remembered = self.read_state(|state| state.remembered(client, sequence));
        self.request.is_refused_in_log |= matches!(remembered, Some(Err(_)));
        Ok(remembered.transpose()?)
    }

    /// Whether the running request retries a finished change that has no result.
    pub(crate) fn already_done(&mut self) -> Result<bool, Error> {
        Ok(self.remembered()?.is_some())
    }

    /// Runs `change`, unless the client is repeating a request that was carried out already.
    fn once(
        &mut self,
        change: impl FnOnce(&mut Self) -> Result<(), Error>,
    ) -> Result<Option<Outcome>, Error> {
        if !self.already_done()? {
            change(self)?;
        }
        Ok(None)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.detach();
        self.engine.uses.close(&self.uses);
        self.engine.disconnected();
    }
}
