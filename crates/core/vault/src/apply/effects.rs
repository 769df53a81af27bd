//! Computes a command's effects from the plans that apply it. [`crate::effects`] has the model.

use std::collections::BTreeSet;

use super::rules::has_permanent_policy;
use crate::effects::{ApprovedEffects, Change, Effect, Right};
use crate::guard::{AttackGuard, is_enforced};
use crate::level::HAS_DUAL_CONTROL;
use crate::lifecycle::LifecycleCommand;
use crate::refusal::prohibited;
use crate::requests::{QuorumRequest, RequestCommand};
use crate::rules::Rules;
use crate::state::is_public_part;
use crate::whole_key::KeyCommand;
use crate::{
    AttributeFlags, Command, CompleteObject, Handle, KeyPermissions, NewObject, Object,
    ObjectMetadata, Principal, Refusal, Role, State, User, UserId,
};

type Rights = BTreeSet<(String, Right)>;

impl State {
    /// The effects of a command, if `who` ran it now.
    ///
    /// # Errors
    /// If its plan is refused.
    pub fn effects(&self, who: &Principal, command: &Command) -> Result<BTreeSet<Effect>, Refusal> {
        let mut list = EffectList { state: self, who, effects: BTreeSet::new() };
        list.add_command(command)?;
        Ok(list.effects)
    }

    /// What a new request keeps of these effects; `None` below level 5.
    #[must_use]
    pub fn approved_effects(&self, effects: &BTreeSet<Effect>) -> Option<ApprovedEffects> {
        (self.level() >= HAS_DUAL_CONTROL)
            .then(|| ApprovedEffects::new(effects, self.progress.next_handle))
    }

    /// Checks that a command still has the effects that its request was filed with.
    ///
    /// # Errors
    /// CKR_ACTION_PROHIBITED.
    pub fn check_effects(
        &self,
        who: &Principal,
        request: &QuorumRequest,
        command: &Command,
    ) -> Result<(), Refusal> {
        let is_checked =
            is_enforced(AttackGuard::ApprovedEffects) && is_enforced(AttackGuard::RequestArguments);
        let Some(approved) = request.terms.effects.filter(|_| is_checked) else {
            return Ok(());
        };
        if ApprovedEffects::new(&self.effects(who, command)?, approved.next_handle) == approved {
            return Ok(());
        }
        let id = request.id;
        Err(prohibited(format!(
            "request {id} would now have other effects than its approvers see: run `quorum request cancel {id}`, and ask again. \
             If a user who is to be deleted keeps changing them, set a new password for that user first"
        )))
    }
}

struct EffectList<'a> {
    state: &'a State,
    who: &'a Principal,
    effects: BTreeSet<Effect>,
}

impl EffectList<'_> {
    fn add_command(&mut self, command: &Command) -> Result<(), Refusal> {
        let (state, who) = (self.state, self.who);
        match command {
            Command::CreateUser { name, role, factor, signing_key, .. } => {
                let keys = factor.iter().map(|it| &it.public_key).chain(signing_key);
                self.add_rights(
                    Handle(0),
                    &Rights::new(),
                    &votes(name, *role, keys.map(Vec::as_slice)),
                );
            }
            Command::InsertUser { name, role, signer, .. } => {
                let keys = signer.iter().filter(|it| it.quorum).map(|it| &*it.public_key);
                self.add_rights(Handle(0), &Rights::new(), &votes(name, *role, keys));
            }
            Command::ChangePassword { name, role, verifier }
            | Command::RotatePassword { name, role, verifier, .. } => {
                let user = state.named(name, *role)?;
                self.add_credentials(
                    user,
                    &state.with_password(user.clone(), verifier.clone()),
                    true,
                );
            }
            Command::ChangeSigner { name, role, verifier, change } => {
                let new = state.plan_signer(who, (name, *role), change)?;
                self.add_credentials(state.named(name, *role)?, &new, verifier.is_some());
            }
            Command::DeleteUser { name, role } => self.add_user_deletion(state.named(name, *role)?),
            Command::ShareObject { handle, name, role, share } => {
                let user = state.check_share(who, *handle, (name, *role))?;
                let others = if *share { Vec::new() } else { state.bound_versions(*handle)? };
                self.add_all_parts(*handle, others.len() + 1);
                for version in others.into_iter().chain(state.object(*handle)) {
                    self.add_share(*handle, version.handle, user, *share);
                }
            }
            Command::SetMeta { handle, meta, .. } => self.add_new_meta(*handle, meta),
            Command::SetRules { handle, change } if change.is_key_wide() => {
                self.add_all_parts(*handle, state.bound_versions(*handle)?.len() + 1);
            }
            Command::DestroyObject { handle } => self.add_deletion(*handle),
            Command::InsertObject { object, access, rules } => {
                self.add_arrival(Handle(0), object.owner, access, rules)
            }
            Command::WholeKey(command) => self.add_key_command(command)?,
            Command::Lifecycle(command) => self.add_lifecycle(command)?,
            Command::Request(command) => self.add_request_command(command)?,
            // All that the others do is in their arguments.
            _ => {}
        }
        Ok(())
    }

    fn add_key_command(&mut self, command: &KeyCommand) -> Result<(), Refusal> {
        let (state, who) = (self.state, self.who);
        match command {
            KeyCommand::Restrict { handle, meta, .. } => {
                self.add_all_parts(*handle, state.bound_versions(*handle)?.len() + 1);
                self.add_new_meta(*handle, meta);
            }
            KeyCommand::Share { handle, name, role } => {
                let (user, versions) = (
                    state.check_share(who, *handle, (name, *role))?,
                    state.live_versions(who, *handle)?,
                );
                self.add_all_parts(*handle, versions.len());
                versions.into_iter().for_each(|it| self.add_share(*handle, it.handle, user, true));
            }
            KeyCommand::Delete { handle } => {
                self.add_all_parts(*handle, state.plan_key_deletion(who, *handle)?.len());
                self.add_deletion(*handle);
            }
            KeyCommand::Link { .. } => {}
        }
        Ok(())
    }

    fn add_lifecycle(&mut self, command: &LifecycleCommand) -> Result<(), Refusal> {
        let (state, who) = (self.state, self.who);
        match command {
            LifecycleCommand::Undelete { keys, .. } => {
                let deleted = state.named_deleted(who, keys)?;
                deleted.iter().flat_map(|it| &it.set.objects).for_each(|it| self.add_return(it));
            }
            LifecycleCommand::Purge { keys } => {
                keys.iter().for_each(|key| self.add(*key, Change::Destroyed))
            }
            LifecycleCommand::UndeleteUser { name, role, .. } => {
                state
                    .deleted_user(name, *role)
                    .into_iter()
                    .for_each(|it| self.add_user_return(it.id));
            }
            LifecycleCommand::Transfer { keys, to } => {
                self.add_transfer(state.plan_transfer(who, keys, to)?)
            }
            LifecycleCommand::TransferAndDeleteUser { name, role, to } => {
                self.add_transfer(state.plan_user_transfer(who, (name, *role), to)?);
                self.add_user_deletion(state.named(name, *role)?);
            }
            LifecycleCommand::Rescue { set, settings, .. } => {
                for mut arrival in set.objects.iter().cloned() {
                    state.admit(&mut arrival);
                    self.add_return(&arrival);
                    // Its owner may have made it unextractable after the backup.
                    if arrival.object.meta.flags.contains(AttributeFlags::EXTRACTABLE)
                        && !is_public_part(&arrival.object)
                    {
                        let (set, cleared) = (AttributeFlags::EXTRACTABLE, AttributeFlags(0));
                        self.add(arrival.object.handle, Change::Attributes { set, cleared });
                    }
                }
                for (old, new) in state.plan_settings(settings)? {
                    self.add_settings(&old, &new);
                }
            }
            LifecycleCommand::InsertVersions { existing, versions } => {
                for (new, access, rules) in versions {
                    let NewObject { id, owner, .. } = *new;
                    let object = Object {
                        handle: Handle(0),
                        id,
                        created_ms: 0,
                        link: None,
                        owner,
                        version: 0,
                        meta: new.meta.clone(),
                    };
                    let mut arrival = CompleteObject {
                        object,
                        access: access.clone(),
                        rules: rules.clone(),
                        ledger: None,
                    };
                    if let Some((key, _)) = existing {
                        arrival
                            .rules
                            .version
                            .iter_mut()
                            .for_each(|it| it.first = state.first_version(*key));
                        state.admit(&mut arrival);
                    }
                    self.add_arrival(Handle(0), owner, &arrival.access, &arrival.rules);
                }
            }
            LifecycleCommand::SetDeletionPolicy { .. } | LifecycleCommand::Expire => {}
        }
        Ok(())
    }

    fn add_request_command(&mut self, command: &RequestCommand) -> Result<(), Refusal> {
        let state = self.state;
        match command {
            RequestCommand::SetApprovers { key, approvers } => {
                for (version, new) in state.plan_approvers(self.who, *key, approvers)? {
                    self.add_change(*key, version, |it| it.access = new);
                }
            }
            // From now on these keys decide, so this is the time to check that each has a holder of its own.
            RequestCommand::SetEnforcement(true) => {
                let admins = state.users().filter(|it| it.role == Role::Admin);
                self.add_rights(Handle(0), &Rights::new(), &admins.flat_map(votes_of).collect());
            }
            _ => {}
        }
        Ok(())
    }

    fn add_credentials(&mut self, old: &User, new: &User, sets_password: bool) {
        self.add_rights(Handle(0), &votes_of(old), &votes_of(new));
        if sets_password && old.role != Role::Auditor && !self.state.has_dual_control() {
            self.add(Handle(0), Change::ExposesVote(old.name.clone()));
        }
    }

    fn add_user_deletion(&mut self, user: &User) {
        let state = self.state;
        self.add_rights(Handle(0), &votes_of(user), &Rights::new());
        if user.role == Role::Admin && user.request_key().is_some() {
            let others = state.users().filter(|it| it.role == Role::Admin && it.id != user.id);
            let left = others.filter(|it| it.request_key().is_some()).count();
            let (required, left) =
                (state.quorum_values().highest(), u32::try_from(left).unwrap_or(u32::MAX));
            self.add(Handle(0), Change::Weakens { required, left });
        }
        for (key, access) in state.accesses.iter().filter(|(_, it)| it.gives_vote_to(user.id)) {
            let (required, left) =
                (access.highest_quorum(), state.present_voters(access).saturating_sub(1));
            self.add(state.first_version(key), Change::Weakens { required, left });
        }
    }

    fn add_user_return(&mut self, id: UserId) {
        let state = self.state;
        let name = self.name(id);
        for (key, access) in state.accesses.iter() {
            let is_shared = access.deleted_users.contains(&id);
            let by_share =
                (is_shared && access.highest_quorum() > 1 && !access.has_named_approvers())
                    .then(Vec::new);
            let vote = access.approvers.get(&id).cloned().or(by_share).map(Right::KeyVote);
            for right in vote.into_iter().chain(is_shared.then_some(Right::Use)) {
                self.add(state.first_version(key), Change::Gains(name.clone(), right));
            }
        }
    }

    fn add_share(&mut self, key: Handle, version: Handle, user: UserId, share: bool) {
        self.add_change(key, version, |it| match share {
            true => _ = it.access.shared.insert(user),
            false => it.access.remove_user(user),
        });
    }

    fn add_transfer(&mut self, transfer: super::transfer::CheckedTransfer) {
        let state = self.state;
        for handle in transfer.keys {
            self.add_change(state.key_of(handle), handle, |it| it.give_to(transfer.parties[1]));
        }
    }

    /// Adds what a change to one part of `key` does to its rights.
    fn add_change(&mut self, key: Handle, part: Handle, change: impl FnOnce(&mut CompleteObject)) {
        let Some(mut part) = self.state.stored_complete(part) else { return };
        let before = self.rights(part.object.owner, &part.access);
        change(&mut part);
        self.add_rights(key, &before, &self.rights(part.object.owner, &part.access));
    }

    fn add_new_meta(&mut self, handle: Handle, meta: &ObjectMetadata) {
        let Some(old) = self.state.object(handle) else { return };
        if !has_permanent_policy(old)
            && has_permanent_policy(&Object { meta: meta.clone(), ..old.clone() })
        {
            self.add(handle, Change::Permanent);
        }
    }

    fn add_deletion(&mut self, handle: Handle) {
        let state = self.state;
        let change = match state.object(handle).and_then(|it| state.plan_deletion(it)) {
            Some(key) => Change::Kept {
                seconds: key.retention.length_ms / 1000,
                is_protected: state.is_protected(&key),
            },
            None => Change::Destroyed,
        };
        self.add(handle, change);
    }

    fn add_return(&mut self, CompleteObject { object, access, rules, .. }: &CompleteObject) {
        if !is_public_part(object) {
            self.add_arrival(
                object.handle,
                object.owner,
                &self.state.with_present_users(access.clone()),
                rules,
            );
        }
    }

    fn add_arrival(&mut self, key: Handle, owner: UserId, access: &KeyPermissions, rules: &Rules) {
        if is_enforced(AttackGuard::ShownEffects) {
            self.add_rights(key, &Rights::new(), &self.rights(owner, access));
            self.add(
                key,
                Change::Quorums { manage: access.manage_quorum, usage: access.use_quorum },
            );
            self.add(key, Change::Policy(rules.effective_policy().into()));
        }
    }

    fn add_settings(&mut self, old: &CompleteObject, new: &CompleteObject) {
        let (key, before, after) =
            (old.object.handle, old.object.meta.flags.0, new.object.meta.flags.0);
        if before != after {
            self.add(
                key,
                Change::Attributes {
                    set: AttributeFlags(after & !before),
                    cleared: AttributeFlags(before & !after),
                },
            );
        }
        if old.rules != new.rules {
            self.add(key, Change::Policy(new.rules.effective_policy().into()));
        }
    }

    fn add_all_parts(&mut self, key: Handle, count: usize) {
        if count > 1 {
            self.add(key, Change::AllParts(count));
        }
    }

    fn add_rights(&mut self, key: Handle, before: &Rights, after: &Rights) {
        after
            .difference(before)
            .cloned()
            .for_each(|(name, right)| self.add(key, Change::Gains(name, right)));
        before
            .difference(after)
            .cloned()
            .for_each(|(name, right)| self.add(key, Change::Loses(name, right)));
    }

    fn add(&mut self, key: Handle, change: Change) {
        self.effects.insert(Effect { change, key });
    }

    fn rights(&self, owner: UserId, access: &KeyPermissions) -> Rights {
        let users = access.shared.iter().map(|id| (*id, Right::Use));
        let named = access.approvers.iter().map(|(id, key)| (*id, Right::KeyVote(key.clone())));
        let voters = access
            .shared
            .iter()
            .chain([&owner])
            .filter(|_| access.highest_quorum() > 1 && !access.has_named_approvers());
        let all = users
            .chain(named)
            .chain(voters.map(|id| (*id, Right::KeyVote(Vec::new()))))
            .chain([(owner, Right::Ownership)]);
        all.map(|(id, right)| (self.name(id), right)).collect()
    }

    /// Empty for a user who is gone for good.
    fn name(&self, id: UserId) -> String {
        self.state.owner_name(id).unwrap_or_default().to_owned()
    }
}

fn votes_of(user: &User) -> Rights {
    votes(&user.name, user.role, user.signing_keys())
}

fn votes<'a>(name: &str, role: Role, keys: impl Iterator<Item = &'a [u8]>) -> Rights {
    let right = if role == Role::Admin { Right::AdminVote } else { Right::SigningKey };
    keys.map(|key| (name.to_owned(), right(key.to_vec()))).collect()
}
