//! Applying entries: the only way in which the state changes.
//!
//! A command checks everything first and changes only then, so that a refusal leaves no trace but
//! the entry's number, its time, and the remembered reply.

mod approvers;
mod audit;
mod clock;
mod cluster;
mod deleted_users;
mod deletion;
mod departures;
mod effects;
mod last_use;
mod lifecycle;
mod links;
mod logins;
mod members;
mod mtls;
mod objects;
mod ownership;
mod password_rotation;
mod policies;
mod put_back;
mod quorum;
mod replicate;
mod requests;
mod rotation;
mod rules;
mod secrets;
mod security_domain;
mod settings;
mod shares;
mod signers;
mod transfer;
mod trust;
mod unlock;
mod user_records;
mod users;
mod whole_key;

use cryptoki_sys::CKR_GENERAL_ERROR;

pub use self::ownership::OwnerId;
use crate::codec::{self, RecordKey};
use crate::guard::{AttackGuard, is_enforced};
use crate::level::{ADOPTS_LOGINS_ONCE, KEEPS_DELETED_KEYS, NEW_REFUSAL_TEXTS, RECHECKS_OWNER};
use crate::lifecycle::KeyEvents;
use crate::refusal::bad;
use crate::state::{Reply, ReplyCache, RequestStatus};
use crate::{
    ClientId, Command, Entry, Handle, LogIndex, Login, LoginId, Member, NewObject, Object, Outcome,
    Principal, Refusal, State, StateChange, User, UserId,
};

impl State {
    /// Applies one entry. Entries come by rising index; numbers may be left out.
    ///
    /// Total and deterministic: the same entries give the same state, results and changes. If the client's sequence has
    /// run before, nothing runs, and the result is the first one's, or a refusal if that is no longer kept.
    pub fn apply(
        &mut self,
        index: LogIndex,
        entry: Entry,
    ) -> (Result<Outcome, Refusal>, Vec<StateChange>) {
        if index <= self.progress.applied {
            let refusal = Refusal::new(CKR_GENERAL_ERROR, "this entry has been applied already");
            return (Err(refusal), Vec::new());
        }
        self.progress.applied = index;
        self.changes = EntryChanges::default();
        self.key_events = KeyEvents::default();
        let (stamp_ms, had_running_time) = (entry.time_ms, self.has_running_time());
        self.follow_stamp(stamp_ms);
        let result = self.apply_once(entry);
        self.update_outdated_keys();
        if self.has_running_time() && !had_running_time {
            // The level has risen. Until now the state has kept the highest time that a clock ever showed.
            self.follow_stamp(stamp_ms);
            self.trust_wall_time();
        }
        self.changes.put(RecordKey::Progress, codec::encode_progress(&self.progress));
        (result, std::mem::take(&mut self.changes.0))
    }

    /// Runs the command, unless its request has run before.
    fn apply_once(&mut self, entry: Entry) -> Reply {
        let Entry { client, sequence, lowest_unanswered, actor, command, .. } = entry;
        let remember = sequence != 0 && is_remembered(&command, self.level());
        if remember {
            match self.replies.seen(client, sequence) {
                RequestStatus::Answered(result) => return result.clone(),
                RequestStatus::Forgotten => return Err(ReplyCache::forgotten()),
                RequestStatus::Never => self.replies.admit(client, self.progress.time_ms)?,
            }
        }
        // A login that has ended takes no place in the memory; its retry is refused again.
        let who = self.principal(actor)?;
        let mut result = self.run(who, command);
        // Nor does a stranger's refusal, or strangers could fill it.
        if remember && (result.is_ok() || who != Principal::Anonymous) {
            if self.level() < NEW_REFUSAL_TEXTS {
                result = result.map_err(Refusal::with_legacy_text);
            }
            self.remember(client, sequence, lowest_unanswered, &result);
        }
        result
    }

    /// Runs a command under the approval or the request that it came with. That is used up if it succeeds.
    fn run(&mut self, who: Principal, command: Command) -> Reply {
        let (tokens, request, command) = match command {
            Command::Requested { id, arguments_hash, command } => {
                self.check_request(&who, (id, &arguments_hash), &command)?;
                (Vec::new(), is_enforced(AttackGuard::RequestSingleUse).then_some(id), *command)
            }
            Command::Approved { approval, command } => {
                (self.check_tokens(&who, &command, Some(&approval))?, None, *command)
            }
            command => (self.check_tokens(&who, &command, None)?, None, command),
        };
        let needs_backup = command.needs_backup();
        let outcome = match (command, request.filter(|_| self.has_dual_control())) {
            // Those who have signed count, because one person may know several passwords.
            (Command::ApproveJoin { fingerprint }, Some(id)) => {
                self.approve_join(&who, &fingerprint, self.signers_of(id))?
            }
            (command, _) => self.execute(who, command)?,
        };
        self.link_created(&self.key_events.created.clone());
        if needs_backup {
            self.note_change();
        }
        tokens.into_iter().for_each(|token| self.remove_token(token));
        if let Some(id) = request {
            self.remove_requests(|request| request.id == id);
        }
        Ok(outcome)
    }

    fn execute(&mut self, who: Principal, command: Command) -> Reply {
        match command {
            Command::Approved { .. } | Command::Requested { .. } => {
                Err(bad("a command cannot carry more than one quorum approval"))
            }
            Command::UseKey { handle, service } => self.use_key(&who, handle, service),
            Command::GenerateToken { service, key, nonce } => {
                self.generate_token(&who, (service, key), nonce)
            }
            Command::DeleteTokens { all } => self.delete_tokens(&who, all),
            Command::SetQuorumValue { service, value } => {
                self.set_quorum_value(&who, service, value)
            }
            Command::SetTokenTimeouts { generated, approved } => {
                self.set_token_timeouts(&who, (generated, approved))
            }
            Command::ChangeSigner { name, role, verifier, change } => {
                self.change_signer(&who, (&name, role), verifier, change)
            }
            Command::CreateShared { objects, access } => self.create_shared(&who, objects, &access),
            Command::ShareObject { handle, name, role, share } => {
                self.share_object(&who, handle, (&name, role), share)
            }
            Command::RegisterTrustAnchor { certificate } => {
                self.register_trust_anchor(&who, certificate)
            }
            Command::DeregisterTrustAnchor { reference } => {
                self.deregister_trust_anchor(&who, reference)
            }
            Command::SetMtlsEnforcement { enforced } => self.set_mtls_enforcement(&who, enforced),
            Command::SetRules { handle, change } => self.set_rules(&who, handle, *change),
            Command::RotateKeys { keys } => self.rotate_keys(&who, keys),
            Command::InsertObject { object, access, rules } => {
                self.insert_object(&who, object, access, *rules)
            }
            Command::InsertUser { name, role, verifier, signer } => {
                self.insert_user(&who, (&name, role), verifier, signer)
            }
            Command::LeaseUses { handle, returned, wanted } => {
                self.lease_uses(&who, handle, returned, wanted)
            }
            Command::WriteRecords { transaction } => self.write_records(&who, transaction),
            Command::RunSchedule { record, successor } => {
                self.run_schedule(&who, record, successor)
            }
            Command::Lifecycle(command) => self.execute_lifecycle(&who, *command),
            Command::WholeKey(command) => self.execute_key_command(&who, *command),
            Command::Request(command) => self.execute_request_command(&who, *command),
            Command::ReportUses(report) => self.report_uses(&who, *report),
            Command::Tick { running_ms } => self.tick(&who, running_ms),
            Command::ConfirmClock => self.confirm_clock(&who),
            Command::AcceptLoss => self.accept_loss(&who),
            Command::SetOwnership { previous, members_version, ownership, trust_anchor } => {
                self.set_ownership(&who, (&previous, members_version), ownership, trust_anchor)
            }
            Command::ResetAdminPassword { user, verifier } => {
                self.reset_admin_password(&who, user, verifier)
            }
            Command::ResetGatewayUser { name, epoch, verifier } => {
                self.reset_gateway_user_for_owner(&who, (name, epoch), verifier)
            }
            Command::OwnerSigned { owner, command } => {
                self.require_level(RECHECKS_OWNER)?;
                self.check_owner(owner)?;
                self.run(who, *command)
            }
            Command::UnlockAdmin { user, epoch } => self.unlock_admin(&who, user, epoch),
            Command::CreateCluster { masking_domain, cluster_id, personality, join_policy } => {
                let cluster = (masking_domain, cluster_id, personality, join_policy);
                self.create_cluster(&who, cluster)
            }
            Command::InitialiseCluster { cluster_certificate, trust_anchor } => {
                self.initialise_cluster(&who, cluster_certificate, trust_anchor)
            }
            Command::ActivateCluster { verifier } => self.activate(&who, verifier),
            Command::InitToken { label, so_verifier, so_epoch } => {
                self.init_token(&who, label, so_verifier, so_epoch)
            }
            Command::InitPin { verifier } => self.init_pin(&who, verifier),
            Command::CreateUser { name, role, verifier, factor, signing_key, application } => {
                self.check_application((&name, role), factor.is_some(), application.as_deref())?;
                let created =
                    self.create_user(&who, (&name, role), verifier, factor, signing_key)?;
                if let (Outcome::UserCreated(user), Some(keys)) = (&created, application) {
                    self.bind_application(*user, *keys)?;
                }
                Ok(created)
            }
            Command::DeleteUser { name, role } => self.delete_user(&who, &name, role),
            Command::ChangePassword { name, role, verifier } => {
                self.change_password(&who, &name, role, verifier)
            }
            Command::RotatePassword { name, role, verifier, keep_previous_seconds } => {
                self.rotate_password(&who, (&name, role), verifier, keep_previous_seconds)
            }
            Command::RefundCharge { user, charge } => self.settle_charge(&who, user, charge, true),
            Command::ConfirmCharge { user, charge } => {
                self.settle_charge(&who, user, charge, false)
            }
            Command::ChargeLogin { name, role } => self.charge_login(&who, &name, role),
            Command::OpenLogin { user, epoch, client_key, is_remembered } => {
                self.open_login(&who, user, epoch, client_key, is_remembered)
            }
            Command::AdoptLogin { login, user, epoch, client_key } => {
                self.adopt_login(&who, login, user, epoch, client_key)
            }
            Command::ChangeTrust { change } => self.change_trust(&who, *change),
            Command::OpenWorkloadLogin { verified, client_key, adopted, .. } => {
                self.open_workload_login(&who, verified, client_key, adopted)
            }
            Command::SeeLogins { logins } => self.see_logins(&who, &logins),
            Command::RefundLogin { user, epoch } => self.refund_login(&who, user, epoch),
            Command::CloseLogins { logins } => self.close_logins(&who, logins),
            Command::CreateObjects { objects } => self.create_objects(&who, objects),
            Command::DestroyObject { handle } => self.destroy_object(&who, handle),
            Command::SetMeta { handle, version, meta } => {
                self.set_meta(&who, handle, version, meta)
            }
            Command::AddMember { member, endorsement, replaces } => {
                self.add_member(&who, member, &endorsement, replaces)
            }
            Command::RequestJoin { member } => self.request_join(&who, member),
            Command::ApproveJoin { fingerprint } => {
                self.approve_join(&who, &fingerprint, who.user().into_iter().collect())
            }
            Command::BeginLeave { node } => self.begin_leave(&who, node),
            Command::CancelLeave { node, since } => self.cancel_leave(&who, node, since),
            Command::ReleaseMember { node, since, holder, secrets_epoch } => {
                self.release_member(&who, (node, since), holder, secrets_epoch)
            }
            Command::RemoveMember { node, receipt } => self.remove_member(&who, node, receipt),
            Command::UpdateMember { node, address, address_v6, port_offset, zone, level, name } => {
                let move_it = |member| Member {
                    address,
                    address_v6,
                    port_offset,
                    zone,
                    level,
                    name,
                    ..member
                };
                self.update_member(&who, node, move_it)
            }
            Command::SetJoinPolicy { policy } => self.set_join_policy(&who, policy),
            Command::SetCutOffPolicy { seconds } => self.set_cut_off_policy(&who, seconds),
            Command::SetSecurityGroup { networks } => self.set_security_group(&who, networks),
            Command::SetQuota { quota } => self.set_quota(&who, quota),
            Command::RaiseLevel { level } => self.raise_level(&who, level),
            Command::SetRecoveryKeys { keys, threshold } => {
                self.set_recovery_keys(&who, keys, threshold)
            }
            Command::RotateSecrets { epoch, sealed } => self.rotate_secrets(&who, epoch, sealed),
            Command::Remask { objects } => self.remask(&who, objects),
            Command::InstallClusterCertificate { generation, cluster_certificate } => {
                self.install_cluster_certificate(&who, generation, cluster_certificate)
            }
            Command::MergeFailures { failures } => self.merge_failures(&who, &failures),
            Command::Recovered { fence, members } => self.recovered(&who, fence, &members),
            Command::CommitAuditHead { node, head } => self.commit_audit_head(&who, node, *head),
            Command::SetAuditPolicy { policy } => self.set_audit_policy(&who, policy),
            Command::SetSecurityDomain { domain } => self.set_security_domain(&who, domain),
        }
    }

    fn remember(
        &mut self,
        client: ClientId,
        sequence: u64,
        lowest_unanswered: u64,
        result: &Reply,
    ) {
        let now = (self.progress.applied, self.progress.time_ms);
        let gone = self.replies.remember(client, sequence, lowest_unanswered, result.clone(), now);
        self.changes.put(RecordKey::Reply(client, sequence), codec::encode_result(result));
        for (client, sequence) in gone.replies {
            self.changes.delete(RecordKey::Reply(client, sequence));
        }
        for client in gone.clients {
            self.changes.delete(RecordKey::Client(client));
        }
        if let Some(record) = self.replies.record(client) {
            self.changes.put(RecordKey::Client(client), codec::encode_client(record));
        }
    }

    fn put_cluster(&mut self) {
        if let Some(cluster) = &self.cluster {
            self.changes.put(RecordKey::Cluster, codec::encode_cluster(cluster));
        }
    }

    fn put_topology(&mut self) {
        if let Some(topology) = &self.topology {
            self.changes.put(RecordKey::Topology, codec::encode_topology(topology));
        }
    }

    fn put_user(&mut self, user: User) {
        self.changes.put(RecordKey::User(user.id), codec::encode_user(&user));
        self.users.put(user);
    }

    fn remove_user(&mut self, id: UserId) {
        for record in self.user_records.below(id, "") {
            self.remove_user_record(record);
        }
        self.remove_bindings(|binding| binding.user == id.0);
        self.remove_requests(|request| request.requester == id);
        self.users.remove(id);
        self.changes.delete(RecordKey::User(id));
    }

    fn put_login(&mut self, login: Login) {
        self.changes.put(RecordKey::Login(login.id), codec::encode_login(&login));
        self.logins.insert(login.id, login);
    }

    fn remove_login(&mut self, id: LoginId) {
        if self.logins.remove(&id).is_some() {
            self.changes.delete(RecordKey::Login(id));
            // A login's tokens end with it.
            self.remove_tokens(|token| token.login == id);
        }
    }

    /// Stores an object's blob, and its metadata at version 1.
    fn insert_new(&mut self, handle: Handle, object: NewObject) {
        let NewObject { id, owner, meta, public_key, blob } = object;
        self.changes.0.push(StateChange::PutBlob { id, blob });
        let created_ms = if self.level() >= KEEPS_DELETED_KEYS { self.time_ms() } else { 0 };
        let link = self.new_link(public_key, &meta);
        self.key_events.created.extend(link.map(|_| handle));
        self.put_object(Object { handle, id, owner, version: 1, created_ms, link, meta });
    }

    fn put_object(&mut self, object: Object) {
        self.changes.put(RecordKey::Object(object.handle), codec::encode_object(&object));
        if object.link.is_some() {
            self.outdated.changed.extend([object.handle, self.key_of(object.handle)]);
        }
        self.objects.put(object);
    }

    /// Destroys an object for good.
    fn remove_object(&mut self, handle: Handle) {
        if let Some(object) = self.unlist_object(handle) {
            self.destroy_blob(&object);
        }
    }

    /// Takes an object out of all live tables, and leaves its blob.
    fn unlist_object(&mut self, handle: Handle) -> Option<Object> {
        if self.object(handle)?.link.is_some() {
            self.outdated.changed.push(self.key_of(handle));
        }
        let object = self.objects.remove(handle)?;
        self.changes.delete(RecordKey::Object(handle));
        self.remove_access(handle);
        self.remove_rules(handle);
        self.remove_ledger(handle);
        self.remove_tokens(|token| token.service.is_of_key() && token.key == handle);
        self.remove_requests(|request| {
            request.terms.scopes.iter().any(|scope| scope.key == handle)
        });
        Some(object)
    }

    fn destroy_blob(&mut self, object: &Object) {
        self.changes.0.push(StateChange::DeleteBlob { id: object.id });
        self.remove_last_use(object.handle);
        self.key_events.destroyed.push(object.handle);
    }
}

/// One entry's changes, for the store.
#[derive(Default)]
pub(crate) struct EntryChanges(Vec<StateChange>);

impl EntryChanges {
    fn put(&mut self, key: RecordKey, value: Vec<u8>) {
        self.0.push(StateChange::Put { key: key.to_bytes(), value });
    }

    fn delete(&mut self, key: RecordKey) {
        self.0.push(StateChange::Delete { key: key.to_bytes() });
    }
}

/// Whether a command's reply is kept for retries. Logins are not: one request makes two entries,
/// a repeated one is harmless, and a stranger must not fill the memory.
/// An adoption is: repeated after a logout, it would open the login again.
fn is_remembered(command: &Command, level: u32) -> bool {
    if matches!(
        command,
        Command::AdoptLogin { .. } | Command::OpenWorkloadLogin { adopted: Some(_), .. }
    ) {
        return level >= ADOPTS_LOGINS_ONCE;
    }
    !matches!(
        command,
        Command::ChargeLogin { .. }
            | Command::OpenLogin { .. }
            | Command::OpenWorkloadLogin { .. }
            | Command::SeeLogins { .. }
            | Command::RefundLogin { .. }
            | Command::RefundCharge { .. }
            | Command::ConfirmCharge { .. }
            | Command::CloseLogins { .. }
    )
}

fn check_blob(blob: &[u8]) -> Result<(), Refusal> {
    if blob.is_empty() || blob.len() > crate::limits::BLOB_BYTES_MAX {
        return Err(bad("the encrypted object is empty or larger than 1 MiB"));
    }
    Ok(())
}
