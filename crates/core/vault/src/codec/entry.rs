//! Entries of the log.
//!
//! Ranges of fields (a name's length, a label's) are not checked here: `apply` does, and refuses, so
//! that the client learns of it. An entry that could not be decoded after it was agreed would stop
//! every HSM. Memory is bounded by the entry's own length.

use super::{
    Error, audit, cluster, cluster_messages, messages, meta, open_format, quorum, requests, rules,
    seal_format, security_domain, user_records,
};
use crate::limits::{ENTRY_BYTES_MAX, LOGIN_FAILURES_MAX};
use crate::{
    Actor, ClientId, Command, Entry, Handle, LogIndex, LoginCharge, LoginId, NewObject, NodeId,
    ObjectId, PasswordVerifier, Personality, PreviousPassword, Role, User, UserId,
};

/// An entry as bytes.
#[must_use]
pub fn encode_entry(entry: &Entry) -> Vec<u8> {
    let (actor, login) = match entry.actor {
        Actor::System => (1, 0),
        Actor::Anonymous => (2, 0),
        Actor::Login(login) => (3, login.0),
    };
    seal_format(&messages::Entry {
        time_ms: entry.time_ms,
        client: entry.client.0.to_vec(),
        sequence: entry.sequence,
        lowest_unanswered: entry.lowest_unanswered,
        actor,
        login,
        command: Some(command_to(&entry.command)),
    })
}

/// An entry from bytes.
///
/// # Errors
/// [`Error::UnknownCommand`] if a newer build wrote it; another error if the bytes are malformed.
pub fn decode_entry(bytes: &[u8]) -> Result<Entry, Error> {
    let message: messages::Entry = open_format(bytes, ENTRY_BYTES_MAX)?;
    let actor = match message.actor {
        1 => Actor::System,
        2 => Actor::Anonymous,
        3 => Actor::Login(LoginId(message.login)),
        _ => return Err(Error::Invalid("actor")),
    };
    Ok(Entry {
        time_ms: message.time_ms,
        client: ClientId::from_slice(&message.client).ok_or(Error::Invalid("client"))?,
        sequence: message.sequence,
        lowest_unanswered: message.lowest_unanswered,
        actor,
        command: command_from(message.command.ok_or(Error::UnknownCommand)?)?,
    })
}

pub(super) fn command_to(command: &Command) -> messages::Command {
    use messages::Command as To;
    match command {
        Command::CreateCluster { masking_domain, cluster_id, personality, join_policy } => {
            To::CreateCluster(messages::CreateCluster {
                masking_domain: masking_domain.to_vec(),
                cluster_id: cluster_id.clone(),
                personality: personality_to(*personality),
                join_policy: Some(cluster::policy_to(*join_policy)),
            })
        }
        Command::InitialiseCluster { cluster_certificate, trust_anchor } => {
            To::InitialiseCluster(messages::InitialiseCluster {
                cluster_certificate: cluster_certificate.clone(),
                trust_anchor: trust_anchor.clone(),
            })
        }
        Command::ActivateCluster { verifier } => To::ActivateCluster(verifier_to(verifier)),
        Command::InitToken { label, so_verifier, so_epoch } => To::InitToken(messages::InitToken {
            label: label.clone(),
            so_verifier: Some(verifier_to(so_verifier)),
            so_epoch: *so_epoch,
        }),
        Command::InitPin { verifier } => To::InitPin(verifier_to(verifier)),
        Command::CreateUser { name, role, verifier, factor, signing_key, application } => {
            To::CreateUser(messages::NamedUser {
                factor: factor.as_ref().map(quorum::key_to),
                signing_key: signing_key.clone(),
                application: application.clone(),
                ..named(name, *role, Some(verifier))
            })
        }
        Command::DeleteUser { name, role } => To::DeleteUser(named(name, *role, None)),
        Command::ChangePassword { name, role, verifier } => {
            To::ChangePassword(named(name, *role, Some(verifier)))
        }
        Command::RotatePassword { name, role, verifier, keep_previous_seconds } => {
            let user = Some(named(name, *role, Some(verifier)));
            To::RotatePassword(messages::RotatePassword {
                user,
                keep_previous_seconds: *keep_previous_seconds,
            })
        }
        Command::RefundCharge { user, charge } => {
            To::RefundCharge(messages::ChargeReference { user: user.0, charge: charge.0 })
        }
        Command::ConfirmCharge { user, charge } => {
            To::ConfirmCharge(messages::ChargeReference { user: user.0, charge: charge.0 })
        }
        Command::ChargeLogin { name, role } => To::ChargeLogin(named(name, *role, None)),
        Command::OpenLogin { user, epoch, client_key, is_remembered } => {
            To::OpenLogin(messages::Login {
                is_remembered: *is_remembered,
                user: user.0,
                epoch: *epoch,
                client_key: client_key.to_vec(),
                ..messages::Login::default()
            })
        }
        Command::AdoptLogin { login, user, epoch, client_key } => To::AdoptLogin(messages::Login {
            user: user.0,
            epoch: *epoch,
            client_key: client_key.to_vec(),
            id: login.0,
            ..messages::Login::default()
        }),
        Command::SeeLogins { logins } => To::SeeLogins(messages::NumberList {
            numbers: logins.iter().map(|login| login.0).collect(),
        }),
        Command::RefundLogin { user, epoch } => {
            To::RefundLogin(messages::UserEpoch { user: user.0, epoch: *epoch })
        }
        Command::CloseLogins { logins } => To::CloseLogins(messages::NumberList {
            numbers: logins.iter().map(|login| login.0).collect(),
        }),
        Command::CreateObjects { objects } => To::CreateObjects(messages::CreateObjects {
            objects: objects.iter().map(new_object_to).collect(),
        }),
        Command::DestroyObject { handle } => {
            To::DestroyObject(messages::NumberMessage { number: handle.0 })
        }
        Command::SetMeta { handle, version, meta } => To::SetMeta(messages::SetMeta {
            handle: handle.0,
            version: *version,
            meta: Some(meta::to_message(meta)),
        }),
        Command::AddMember { member, endorsement, replaces } => {
            To::AddMember(cluster::add_member_to(member, endorsement, *replaces))
        }
        Command::RequestJoin { member } => To::RequestJoin(cluster::member_to(member)),
        Command::ApproveJoin { fingerprint } => {
            To::ApproveJoin(cluster_messages::BytesMessage { bytes: fingerprint.to_vec() })
        }
        Command::BeginLeave { node } => To::BeginLeave(node.0),
        Command::CancelLeave { node, since } => {
            To::CancelLeave(cluster_messages::Departure { node: node.0, since: since.0 })
        }
        Command::ReleaseMember { node, since, holder, secrets_epoch } => {
            To::ReleaseMember(cluster_messages::ReleaseMember {
                node: node.0,
                since: since.0,
                holder: holder.0,
                secrets_epoch: *secrets_epoch,
            })
        }
        Command::RemoveMember { node, receipt } => {
            To::RemoveMember(cluster_messages::RemoveMember { node: node.0, receipt: *receipt })
        }
        Command::UpdateMember { node, address, address_v6, port_offset, zone, level, name } => {
            To::UpdateMember(cluster_messages::UpdateMember {
                node: node.0,
                address: address.clone(),
                address_v6: cluster::address_v6_to(*address_v6),
                port_offset: (*port_offset).into(),
                zone: zone.clone(),
                level: *level,
                name: name.clone(),
            })
        }
        Command::SetJoinPolicy { policy } => To::SetJoinPolicy(cluster::policy_to(*policy)),
        Command::SetCutOffPolicy { seconds } => {
            To::SetCutOffPolicy(messages::NumberMessage { number: *seconds })
        }
        Command::SetSecurityGroup { networks } => {
            To::SetSecurityGroup(rules::networks_to(networks))
        }
        Command::SetQuota { quota } => To::SetQuota(cluster::quota_to(*quota)),
        Command::RaiseLevel { level } => To::RaiseLevel(*level),
        Command::SetRecoveryKeys { keys, threshold } => {
            To::SetRecoveryKeys(cluster::recovery_keys_to(keys, *threshold))
        }
        Command::RotateSecrets { epoch, sealed } => {
            To::RotateSecrets(cluster::rotate_to(*epoch, sealed))
        }
        Command::Remask { objects } => To::Remask(cluster::remask_to(objects)),
        Command::InstallClusterCertificate { generation, cluster_certificate } => {
            To::InstallClusterCertificate(cluster_messages::InstallClusterCertificate {
                generation: *generation,
                cluster_certificate: cluster_certificate.clone(),
            })
        }
        Command::MergeFailures { failures } => To::MergeFailures(cluster::merge_to(failures)),
        Command::Recovered { fence, members } => {
            let members = members.iter().map(|node| node.0).collect();
            To::Recovered(cluster_messages::RecoveryCommand { fence: *fence, members })
        }
        Command::CommitAuditHead { node, head } => {
            To::CommitAuditHead(audit::commit_to(*node, head))
        }
        Command::SetAuditPolicy { policy } => To::SetAuditPolicy(audit::policy_to(*policy)),
        Command::Approved { approval, command } => {
            To::Approved(quorum::approved_to(approval, command))
        }
        Command::UseKey { handle, service } => To::UseKey(quorum::service_to(*service, handle.0)),
        Command::GenerateToken { service, key, nonce } => {
            To::GenerateToken(quorum::generate_to(*service, *key, *nonce))
        }
        Command::DeleteTokens { all } => To::DeleteTokens(*all),
        Command::SetQuorumValue { service, value } => {
            To::SetQuorumValue(quorum::service_to(*service, (*value).into()))
        }
        Command::SetTokenTimeouts { generated, approved } => {
            let (generated, approved) = (*generated, *approved);
            To::SetTokenTimeouts(quorum::TokenTimeoutsMessage { generated, approved })
        }
        Command::ChangeSigner { name, role, verifier, change } => To::ChangeSigner(
            quorum::change_signer_to(named(name, *role, verifier.as_ref()), change),
        ),
        Command::CreateShared { objects, access } => {
            To::CreateShared(quorum::CreateSharedObjects {
                create: Some(messages::CreateObjects {
                    objects: objects.iter().map(new_object_to).collect(),
                }),
                access: Some(quorum::access_to(access)),
            })
        }
        Command::ShareObject { handle, name, role, share } => {
            To::ShareObject(quorum::share_to(*handle, name, *role, *share))
        }
        Command::RegisterTrustAnchor { certificate } => {
            To::RegisterTrustAnchor(quorum::TextMessage { text: certificate.clone() })
        }
        Command::DeregisterTrustAnchor { reference } => To::DeregisterTrustAnchor(*reference),
        Command::SetMtlsEnforcement { enforced } => To::SetMtlsEnforcement(*enforced),
        Command::SetRules { handle, change } => To::SetRules(rules::set_to(*handle, change)),
        Command::RotateKeys { keys } => To::RotateKeys(rules::rotate_to(keys)),
        &Command::LeaseUses { handle, returned: (returned, unused), wanted } => {
            To::LeaseUses(rules::LeaseUses {
                handle: handle.0,
                returned: returned.0,
                unused,
                wanted,
            })
        }
        Command::InsertObject { object, access, rules: key_rules } => {
            To::InsertObject(Box::new(rules::insert_to(object, access, key_rules)))
        }
        Command::InsertUser { name, role, verifier, signer } => To::InsertUser(rules::InsertUser {
            user: Some(named(name, *role, Some(verifier))),
            signer: signer.as_ref().map(quorum::signer_to),
        }),
        Command::WriteRecords { transaction } => {
            To::WriteRecords(user_records::write_to(transaction))
        }
        Command::RunSchedule { record, successor } => {
            let successor = successor.as_ref().map(new_object_to);
            To::RunSchedule(user_records::RunSchedule { record: record.0, successor })
        }
        Command::WholeKey(command) => To::WholeKey(super::whole_key::command_to(command)),
        Command::Lifecycle(command) => To::Lifecycle(super::lifecycle::command_to(command)),
        Command::ReportUses(report) => To::ReportUses((**report).clone()),
        Command::Request(command) => To::Request(requests::command_to(command)),
        Command::Requested { id, arguments_hash, command } => {
            To::Requested(requests::requested_to(*id, arguments_hash, command))
        }
        Command::Tick { running_ms } => To::Tick(*running_ms),
        Command::ConfirmClock => To::ConfirmClock(messages::EmptyReply {}),
        Command::AcceptLoss => To::AcceptLoss(messages::EmptyReply {}),
        Command::SetOwnership { previous, members_version, ownership, trust_anchor } => {
            To::SetOwnership(messages::SetOwnership {
                previous: previous.clone(),
                members_version: members_version.0,
                ownership: ownership.clone(),
                trust_anchor: trust_anchor.clone(),
            })
        }
        Command::ResetAdminPassword { user, verifier } => {
            To::ResetAdminPassword(messages::ResetAdminPassword {
                user: user.0,
                verifier: Some(verifier_to(verifier)),
            })
        }
        Command::ResetGatewayUser { name, epoch, verifier } => {
            To::ResetGatewayUser(messages::ResetGatewayUser {
                name: name.clone(),
                epoch: *epoch,
                verifier: Some(verifier_to(verifier)),
            })
        }
        Command::OwnerSigned { owner, command } => {
            let entry =
                messages::Entry { command: Some(command_to(command)), ..Default::default() };
            To::OwnerSigned(messages::OwnerSigned {
                owner: owner.0.to_vec(),
                command: Some(entry.into()),
            })
        }
        Command::ChangeTrust { change } => {
            To::ChangeTrust(messages::ChangeTrust { change: Some((**change).clone()) })
        }
        Command::OpenWorkloadLogin { verified, client_key, adopted, token_subject } => {
            To::OpenWorkloadLogin(messages::Login {
                verified: Some(*verified),
                token_subject: token_subject.clone(),
                client_key: client_key.to_vec(),
                id: adopted.map_or(0, |id| id.0),
                ..messages::Login::default()
            })
        }
        Command::UnlockAdmin { user, epoch } => {
            To::UnlockAdmin(messages::UserEpoch { user: user.0, epoch: *epoch })
        }
        Command::SetSecurityDomain { domain } => {
            To::SetSecurityDomain(security_domain::set_to(domain.as_ref()))
        }
    }
}

pub(super) fn command_from(message: messages::Command) -> Result<Command, Error> {
    use messages::Command as From;
    Ok(match message {
        From::CreateCluster(create) => Command::CreateCluster {
            masking_domain: sixteen(&create.masking_domain, "masking domain")?,
            cluster_id: create.cluster_id,
            personality: personality_from(create.personality)?,
            join_policy: cluster::policy_from(&create.join_policy.ok_or(Error::Malformed)?)?,
        },
        From::InitialiseCluster(initialise) => Command::InitialiseCluster {
            cluster_certificate: initialise.cluster_certificate,
            trust_anchor: initialise.trust_anchor,
        },
        From::ActivateCluster(verifier) => {
            Command::ActivateCluster { verifier: verifier_from(verifier) }
        }
        From::InitToken(init) => Command::InitToken {
            label: init.label,
            so_verifier: given_verifier(init.so_verifier)?,
            so_epoch: init.so_epoch,
        },
        From::InitPin(verifier) => Command::InitPin { verifier: verifier_from(verifier) },
        From::CreateUser(user) => Command::CreateUser {
            name: user.name,
            role: role_from(user.role)?,
            verifier: given_verifier(user.verifier)?,
            factor: user.factor.map(quorum::key_from),
            signing_key: user.signing_key,
            application: user.application,
        },
        From::DeleteUser(user) => {
            Command::DeleteUser { name: user.name, role: role_from(user.role)? }
        }
        From::ChangePassword(user) => Command::ChangePassword {
            name: user.name,
            role: role_from(user.role)?,
            verifier: given_verifier(user.verifier)?,
        },
        From::RotatePassword(rotate) => {
            let user = rotate.user.ok_or(Error::Malformed)?;
            Command::RotatePassword {
                name: user.name,
                role: role_from(user.role)?,
                verifier: given_verifier(user.verifier)?,
                keep_previous_seconds: rotate.keep_previous_seconds,
            }
        }
        From::ConfirmCharge(miss) => {
            Command::ConfirmCharge { user: UserId(miss.user), charge: LogIndex(miss.charge) }
        }
        From::RefundCharge(refund) => {
            Command::RefundCharge { user: UserId(refund.user), charge: LogIndex(refund.charge) }
        }
        From::ChargeLogin(user) => {
            Command::ChargeLogin { name: user.name, role: role_from(user.role)? }
        }
        From::OpenLogin(login) => Command::OpenLogin {
            user: UserId(login.user),
            epoch: login.epoch,
            client_key: client_key(&login.client_key)?,
            is_remembered: login.is_remembered,
        },
        From::AdoptLogin(login) => Command::AdoptLogin {
            login: LoginId(login.id),
            user: UserId(login.user),
            epoch: login.epoch,
            client_key: client_key(&login.client_key)?,
        },
        From::SeeLogins(logins) => {
            Command::SeeLogins { logins: logins.numbers.into_iter().map(LoginId).collect() }
        }
        From::RefundLogin(login) => {
            Command::RefundLogin { user: UserId(login.user), epoch: login.epoch }
        }
        From::CloseLogins(logins) => {
            Command::CloseLogins { logins: logins.numbers.into_iter().map(LoginId).collect() }
        }
        From::CreateObjects(create) => {
            let objects = create.objects.into_iter().map(new_object_from);
            Command::CreateObjects { objects: objects.collect::<Result<_, _>>()? }
        }
        From::DestroyObject(destroy) => Command::DestroyObject { handle: Handle(destroy.number) },
        From::SetMeta(set) => Command::SetMeta {
            handle: Handle(set.handle),
            version: set.version,
            meta: meta::from_message(set.meta.ok_or(Error::Malformed)?)?,
        },
        From::AddMember(add) => cluster::add_member_from(add)?,
        From::RequestJoin(member) => Command::RequestJoin { member: cluster::member_from(member)? },
        From::ApproveJoin(approve) => {
            Command::ApproveJoin { fingerprint: cluster::fingerprint_from(&approve.bytes)? }
        }
        From::BeginLeave(node) => Command::BeginLeave { node: NodeId(node) },
        From::CancelLeave(cancel) => {
            Command::CancelLeave { node: NodeId(cancel.node), since: LogIndex(cancel.since) }
        }
        From::ReleaseMember(release) => Command::ReleaseMember {
            node: NodeId(release.node),
            since: LogIndex(release.since),
            holder: NodeId(release.holder),
            secrets_epoch: release.secrets_epoch,
        },
        From::RemoveMember(remove) => {
            Command::RemoveMember { node: NodeId(remove.node), receipt: remove.receipt }
        }
        From::UpdateMember(update) => cluster::update_from(update)?,
        From::SetJoinPolicy(policy) => {
            Command::SetJoinPolicy { policy: cluster::policy_from(&policy)? }
        }
        From::SetCutOffPolicy(policy) => Command::SetCutOffPolicy { seconds: policy.number },
        From::SetSecurityGroup(networks) => {
            Command::SetSecurityGroup { networks: rules::networks_from(networks)? }
        }
        From::SetQuota(quota) => Command::SetQuota { quota: cluster::quota_from(quota) },
        From::RaiseLevel(level) => Command::RaiseLevel { level },
        From::SetRecoveryKeys(set) => {
            Command::SetRecoveryKeys { keys: set.keys, threshold: set.threshold }
        }
        From::RotateSecrets(rotate) => cluster::rotate_from(rotate),
        From::Remask(remask) => cluster::remask_from(remask)?,
        From::InstallClusterCertificate(install) => Command::InstallClusterCertificate {
            generation: install.generation,
            cluster_certificate: install.cluster_certificate,
        },
        From::MergeFailures(merge) => cluster::merge_from(merge),
        From::Recovered(recovered) => Command::Recovered {
            fence: recovered.fence,
            members: recovered.members.into_iter().map(NodeId).collect(),
        },
        From::CommitAuditHead(commit) => audit::commit_from(commit)?,
        From::SetAuditPolicy(policy) => {
            Command::SetAuditPolicy { policy: audit::policy_from(&policy)? }
        }
        From::Approved(approved) => quorum::approved_from(approved)?,
        From::UseKey(used) => quorum::use_key_from(&used)?,
        From::GenerateToken(generate) => quorum::generate_from(&generate)?,
        From::DeleteTokens(all) => Command::DeleteTokens { all },
        From::SetQuorumValue(set) => quorum::set_value_from(&set)?,
        From::SetTokenTimeouts(quorum::TokenTimeoutsMessage { generated, approved }) => {
            Command::SetTokenTimeouts { generated, approved }
        }
        From::ChangeSigner(change) => quorum::change_signer_from(change)?,
        From::CreateShared(create) => {
            let objects = create.create.ok_or(Error::Malformed)?.objects.into_iter();
            Command::CreateShared {
                objects: objects.map(new_object_from).collect::<Result<_, _>>()?,
                access: quorum::access_from(create.access.ok_or(Error::Malformed)?),
            }
        }
        From::ShareObject(share) => quorum::share_from(share)?,
        From::RegisterTrustAnchor(anchor) => {
            Command::RegisterTrustAnchor { certificate: anchor.text }
        }
        From::DeregisterTrustAnchor(reference) => Command::DeregisterTrustAnchor { reference },
        From::SetMtlsEnforcement(enforced) => Command::SetMtlsEnforcement { enforced },
        From::SetRules(set) => rules::set_from(set)?,
        From::RotateKeys(rotate) => rules::rotate_from(rotate)?,
        From::LeaseUses(lease) => Command::LeaseUses {
            handle: Handle(lease.handle),
            returned: (LogIndex(lease.returned), lease.unused),
            wanted: lease.wanted,
        },
        From::InsertObject(insert) => {
            let (object, access, rules) = rules::insert_from(*insert)?;
            Command::InsertObject { object, access, rules: Box::new(rules) }
        }
        From::InsertUser(insert) => {
            let user = insert.user.ok_or(Error::Malformed)?;
            Command::InsertUser {
                name: user.name,
                role: role_from(user.role)?,
                verifier: given_verifier(user.verifier)?,
                signer: insert.signer.map(quorum::signer_from),
            }
        }
        From::WriteRecords(write) => user_records::write_from(write)?,
        From::RunSchedule(run) => Command::RunSchedule {
            record: Handle(run.record),
            successor: run.successor.map(new_object_from).transpose()?,
        },
        From::WholeKey(command) => super::whole_key::command_from(command)?.into(),
        From::Lifecycle(command) => super::lifecycle::command_from(command)?.into(),
        From::ReportUses(report) => Command::ReportUses(Box::new(report)),
        From::Request(command) => requests::command_from(command)?.into(),
        From::Requested(requested) => requests::requested_from(requested)?,
        From::Tick(running_ms) => Command::Tick { running_ms },
        From::ConfirmClock(_) => Command::ConfirmClock,
        From::AcceptLoss(_) => Command::AcceptLoss,
        From::SetOwnership(set) => Command::SetOwnership {
            previous: set.previous,
            members_version: crate::LogIndex(set.members_version),
            ownership: set.ownership,
            trust_anchor: set.trust_anchor,
        },
        From::ResetAdminPassword(reset) => Command::ResetAdminPassword {
            user: UserId(reset.user),
            verifier: verifier_from(reset.verifier.unwrap_or_default()),
        },
        From::ResetGatewayUser(reset) => Command::ResetGatewayUser {
            name: reset.name,
            epoch: reset.epoch,
            verifier: verifier_from(reset.verifier.unwrap_or_default()),
        },
        From::OwnerSigned(signed) => {
            let command = signed.command.ok_or(Error::Malformed)?.command;
            Command::OwnerSigned {
                owner: crate::OwnerId(signed.owner.try_into().map_err(|_| Error::Malformed)?),
                command: command_from(command.ok_or(Error::UnknownCommand)?)?.into(),
            }
        }
        From::ChangeTrust(trust) => {
            Command::ChangeTrust { change: Box::new(trust.change.ok_or(Error::UnknownCommand)?) }
        }
        From::OpenWorkloadLogin(login) => Command::OpenWorkloadLogin {
            verified: login.verified.ok_or(Error::Malformed)?,
            client_key: client_key(&login.client_key)?,
            adopted: (login.id != 0).then_some(LoginId(login.id)),
            token_subject: login.token_subject,
        },
        From::UnlockAdmin(admin) => {
            Command::UnlockAdmin { user: UserId(admin.user), epoch: admin.epoch }
        }
        From::SetSecurityDomain(set) => security_domain::set_from(set),
    })
}

/// Decodes a login's client key.
pub(super) fn client_key(bytes: &[u8]) -> Result<[u8; 32], Error> {
    bytes.try_into().map_err(|_| Error::Invalid("client key"))
}

pub(super) fn new_object_to(object: &NewObject) -> messages::NewObject {
    messages::NewObject {
        id: object.id.0.to_vec(),
        owner: object.owner.0,
        meta: Some(meta::to_message(&object.meta)),
        blob: object.blob.clone(),
        public_key: object.public_key.map(|hash| hash.0.to_vec()),
    }
}

pub(super) fn new_object_from(message: messages::NewObject) -> Result<NewObject, Error> {
    Ok(NewObject {
        id: ObjectId::from_slice(&message.id).ok_or(Error::Invalid("object id"))?,
        owner: UserId(message.owner),
        meta: meta::from_message(message.meta.ok_or(Error::Malformed)?)?,
        blob: message.blob,
        public_key: message.public_key.map(super::whole_key::hash_from).transpose()?,
    })
}

pub(super) fn user_to(user: &User) -> messages::User {
    let charge_to = |charge: &LoginCharge| messages::LoginCharge {
        index: charge.index.0,
        time_ms: charge.time_ms,
    };
    messages::User {
        id: user.id.0,
        name: user.name.clone(),
        role: user.role as u32,
        verifier: user.verifier.as_ref().map(verifier_to),
        failures: user.failures,
        open_charges: user.open_charges.iter().map(charge_to).collect(),
        epoch: user.epoch,
        signer: user.signer.as_ref().map(quorum::signer_to),
        curve_key: user.curve_key.clone(),
        kit_unlock_ms: user.kit_unlock_ms,
        kit_key_ms: user.kit_key_ms,
        cap_percent: user.cap_percent,
        previous: user.previous.as_deref().map(previous_to).map(Box::new),
    }
}

pub(super) fn user_from(message: messages::User) -> Result<User, Error> {
    if message.open_charges.len() > LOGIN_FAILURES_MAX as usize {
        return Err(Error::Invalid("login charges"));
    }
    let charge_from = |charge: &messages::LoginCharge| LoginCharge {
        index: LogIndex(charge.index),
        time_ms: charge.time_ms,
    };
    Ok(User {
        id: UserId(message.id),
        name: message.name,
        role: role_from(message.role)?,
        verifier: message.verifier.map(verifier_from),
        failures: message.failures,
        open_charges: message.open_charges.iter().map(charge_from).collect(),
        epoch: message.epoch,
        signer: message.signer.map(quorum::signer_from),
        curve_key: message.curve_key,
        kit_unlock_ms: message.kit_unlock_ms,
        kit_key_ms: message.kit_key_ms,
        cap_percent: message.cap_percent,
        previous: message
            .previous
            .map(|previous| previous_from(*previous).map(Box::new))
            .transpose()?,
    })
}

fn previous_to(previous: &PreviousPassword) -> messages::PreviousPassword {
    messages::PreviousPassword {
        verifier: Some(verifier_to(&previous.verifier)),
        rotated_ms: previous.rotated_ms,
        valid_until_ms: previous.valid_until_ms,
        oldest_login_epoch: previous.oldest_login_epoch,
    }
}

fn previous_from(message: messages::PreviousPassword) -> Result<PreviousPassword, Error> {
    Ok(PreviousPassword {
        verifier: given_verifier(message.verifier)?,
        rotated_ms: message.rotated_ms,
        valid_until_ms: message.valid_until_ms,
        oldest_login_epoch: message.oldest_login_epoch,
    })
}

pub(super) fn named(
    name: &str,
    role: Role,
    verifier: Option<&PasswordVerifier>,
) -> messages::NamedUser {
    messages::NamedUser {
        name: name.to_owned(),
        role: role as u32,
        verifier: verifier.map(verifier_to),
        factor: None,
        signing_key: None,
        application: None,
    }
}

pub(super) fn role_from(role: u32) -> Result<Role, Error> {
    Role::from_number(role).ok_or(Error::Invalid("role"))
}

pub(super) fn personality_to(personality: Personality) -> u32 {
    match personality {
        Personality::CloudHsm => 0,
        Personality::Token => 1,
        Personality::SoftHsm2 => 2,
    }
}

pub(super) fn personality_from(personality: u32) -> Result<Personality, Error> {
    match personality {
        0 => Ok(Personality::CloudHsm),
        1 => Ok(Personality::Token),
        2 => Ok(Personality::SoftHsm2),
        _ => Err(Error::Invalid("personality")),
    }
}

fn verifier_to(verifier: &PasswordVerifier) -> messages::Verifier {
    messages::Verifier { phc: verifier.0.clone() }
}

pub(super) fn verifier_from(mut message: messages::Verifier) -> PasswordVerifier {
    PasswordVerifier(std::mem::take(&mut message.phc))
}

fn given_verifier(message: Option<messages::Verifier>) -> Result<PasswordVerifier, Error> {
    message.map(verifier_from).ok_or(Error::Malformed)
}

pub(super) fn sixteen(bytes: &[u8], what: &'static str) -> Result<[u8; 16], Error> {
    bytes.try_into().map_err(|_| Error::Invalid(what))
}
