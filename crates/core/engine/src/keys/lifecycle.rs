//! Requests about deleted keys and users, and transfers. [`strongroom_vault::deletion`] has the model.

use std::collections::BTreeMap;

use cryptoki_sys::{CKO_CERTIFICATE, CKO_DATA, CKO_PUBLIC_KEY};
use strongroom_vault::clock::ClusterTime;
use strongroom_vault::deletion::{DeletedKey, DeletedUser};
use strongroom_vault::level::{KEEPS_DELETED_KEYS, LINKS_KEY_PARTS};
use strongroom_vault::lifecycle::{LifecycleCommand, NewOwner};
use strongroom_vault::{Action, Handle, Object, Principal, State, quorum};
use strongroom_wire::limits::{FIND_HANDLES_MAX, FOUND_BYTES_ENOUGH};
use strongroom_wire::message::{
    DeletedKeyInfo, DeletedKeysReply, DeletedUserInfo, DeletedUsersReply, FoundReply,
    ListDeletedKeys, ListDeletedUsers, Outcome, PurgeKeys, SetDeletionPolicy,
    TransferAndDeleteUser, TransferKey, UndeleteKeys, UndeleteUser,
};

use super::objects::VisibleObject;
use super::{records, template};
use crate::auth::login::wire_role;
use crate::auth::users::check_name;
use crate::connection::Connection;
use crate::engine::Engine;
use crate::error::{Error, bail};

/// As many deleted users as fit into one reply.
const LISTED_USERS_MAX: usize = 4096;

impl Connection {
    pub(crate) fn set_deletion_policy(&mut self, request: SetDeletionPolicy) -> Result<(), Error> {
        self.may(&Action::Govern)?;
        self.change_lifecycle(LifecycleCommand::SetDeletionPolicy {
            keep_seconds: request.keep_seconds,
        })
    }

    pub(crate) fn list_deleted_keys(&mut self, request: ListDeletedKeys) -> Result<Outcome, Error> {
        let template = template::attributes(request.template)?;
        self.read_barrier()?;
        self.view(|_, who| who.user().ok_or_else(Error::not_logged_in))?;
        let engine = self.engine.clone();
        if let Err(error) = engine.link_objects() {
            tracing::debug!("the deleted keys may lack their links: {error}");
        }
        let mut reply = self.view(|state, who| {
            let (mut reply, mut bytes, now) = (DeletedKeysReply::default(), 0, engine.now(state));
            for key in state.deleted_keys(who, Handle(request.after)) {
                if request.handle != 0 && key.set.handles().all(|it| it.0 != request.handle) {
                    continue;
                }
                let first = key.set.objects.first().map(|it| &it.object);
                if !request.with_certificates && first.is_some_and(|it| it.meta.class == CKO_CERTIFICATE) {
                    continue;
                }
                match key.matches(&template) {
                    Some(true) if reply.keys.len() == FIND_HANDLES_MAX || bytes >= FOUND_BYTES_ENOUGH => {
                        reply.more = true;
                        break;
                    }
                    Some(true) => {
                        let info = key_info(state, who, key, now);
                        bytes += prost::Message::encoded_len(&info);
                        reply.keys.push(info);
                    }
                    Some(false) => {}
                    None => bail!("cannot select a deleted key by a part of its value: use its label, id or check value"),
                }
            }
            let mut superseded = BTreeMap::new();
            for info in reply.keys.iter_mut().filter(|it| it.key != it.first_version) {
                let parts = superseded.entry(info.key).or_insert_with(|| state.superseded_parts(Handle(info.key)));
                info.is_superseded = parts.contains(&Handle(info.handle));
            }
            Ok(reply)
        })?;
        self.add_inferred_keys(&mut reply.keys)?;
        Ok(Outcome::DeletedKeys(reply))
    }

    /// Below level 5, the state does not know the keys of public halves.
    fn add_inferred_keys(&mut self, deleted: &mut [DeletedKeyInfo]) -> Result<(), Error> {
        let halves = self.read_state(|state| {
            let halves = deleted
                .iter()
                .filter(|it| it.class == CKO_PUBLIC_KEY && state.level() < LINKS_KEY_PARTS);
            Vec::from_iter(halves.filter_map(|it| state.stored_object(Handle(it.handle))).cloned())
        });
        let pairs = self.engine.infer_pairs(&halves)?;
        self.read_state(|state| {
            for info in deleted {
                if let Some(private) = pairs.get(&Handle(info.handle)) {
                    (info.key, info.private_key) = (state.key_of(*private).0, private.0);
                }
            }
        });
        Ok(())
    }

    pub(crate) fn undelete_keys(&mut self, request: UndeleteKeys) -> Result<(), Error> {
        let keys = request.ids.into_iter().map(Handle).collect();
        self.change_lifecycle(LifecycleCommand::Undelete {
            keys,
            allow_duplicates: request.allow_duplicates,
        })
    }

    pub(crate) fn purge_keys(&mut self, request: PurgeKeys) -> Result<(), Error> {
        self.change_lifecycle(LifecycleCommand::Purge {
            keys: request.ids.into_iter().map(Handle).collect(),
        })
    }

    pub(crate) fn list_deleted_users(
        &mut self,
        request: &ListDeletedUsers,
    ) -> Result<Outcome, Error> {
        self.read_barrier()?;
        self.may(&Action::ManageUsers)?;
        let role =
            (!request.user.is_empty()).then(|| self.requested_role(request.role)).transpose()?;
        let engine = self.engine.clone();
        let mut users: Vec<_> = self.read_state(|state| {
            let now = engine.now(state);
            let info = |user: &DeletedUser| DeletedUserInfo {
                user: user.name.clone(),
                role: wire_role(user.role).into(),
                deleted_ms: user.retention.deleted_ms,
                until_ms: user.retention.until_ms(now),
                signer: user.signer.clone(),
                bindings: if role.is_some() { user.bindings.clone() } else { Vec::new() },
                approved_keys: role
                    .iter()
                    .flat_map(|_| state.keys_naming(user.id))
                    .take(100)
                    .map(|it| it.0)
                    .collect(),
            };
            match role {
                Some(role) => {
                    state.deleted_user(&request.user, role).into_iter().map(info).collect()
                }
                None => state.deleted_users().map(info).collect(),
            }
        });
        users.sort_by_key(|user: &DeletedUserInfo| std::cmp::Reverse(user.deleted_ms));
        let left_out = users.len().saturating_sub(LISTED_USERS_MAX) as u64;
        users.truncate(LISTED_USERS_MAX);
        Ok(Outcome::DeletedUsers(DeletedUsersReply { users, left_out }))
    }

    pub(crate) fn undelete_user(&mut self, request: &UndeleteUser) -> Result<(), Error> {
        let role = self.requested_role(request.role)?;
        [&request.user, &request.new_name].into_iter().try_for_each(|name| check_name(name))?;
        self.may(&Action::ManageUsers)?;
        let verifier = self.new_verifier(&request.password)?;
        let [name, new_name] = [&request.user, &request.new_name].map(|it| it.to_ascii_lowercase());
        self.change_lifecycle(LifecycleCommand::UndeleteUser { name, role, new_name, verifier })
    }

    pub(crate) fn transfer_key(&mut self, request: &TransferKey) -> Result<Outcome, Error> {
        let mut keys = vec![Handle(request.handle)];
        // The look-up may advance the state past this request's first run, after which the former owner no longer sees the key.
        let found = self.object(keys[0]);
        if self.already_done()? {
            let object = self.read_state(|state| state.object(keys[0]).cloned());
            keys.extend(object.map(|it| self.public_half_of(it)).transpose()?.flatten());
        } else {
            let VisibleObject::Token(object) = found? else {
                bail!("a session key can't be transferred: use a token key");
            };
            keys[0] = object.handle;
            keys.extend(self.public_half_of(*object)?);
            let to = self.new_owner(&request.new_owner, request.allow_duplicates)?;
            self.change_lifecycle(LifecycleCommand::Transfer { keys: keys.clone(), to })?;
        }
        let moved = self.read_state(|state| state.keys_moving_with(&keys));
        let handles = moved.iter().take(FIND_HANDLES_MAX).map(|it| it.0).collect();
        Ok(Outcome::Found(FoundReply {
            handles,
            more: moved.len() > FIND_HANDLES_MAX,
            objects: Vec::new(),
        }))
    }

    /// Below level 5, the public half of a pair's newest version. From then on the vault knows it.
    fn public_half_of(&mut self, key: Object) -> Result<Option<Handle>, Error> {
        if self.read_state(State::level) >= LINKS_KEY_PARTS {
            return self.engine.link_objects().map(|()| None);
        }
        let newest = self.read_state(|state| {
            let newest = state.other_versions(key.handle).find(|it| state.is_newest_version(*it));
            newest.and_then(|it| state.object(it)).filter(|it| it.owner == key.owner).cloned()
        });
        Ok(self.engine.public_halves(&newest.unwrap_or(key))?.first().map(|half| half.handle))
    }

    pub(crate) fn transfer_and_delete_user(
        &mut self,
        request: &TransferAndDeleteUser,
    ) -> Result<(), Error> {
        let role = self.requested_role(request.role)?;
        check_name(&request.user)?;
        self.may(&Action::ManageUsers)?;
        let (name, to) = (
            request.user.to_ascii_lowercase(),
            self.new_owner(&request.new_owner, request.allow_duplicates)?,
        );
        self.engine.tick_before_deletion()?;
        self.change_lifecycle(LifecycleCommand::TransferAndDeleteUser { name, role, to })
    }

    /// Takes the request's approvals for keys. An admin's own stays with the request.
    fn new_owner(&mut self, name: &str, allow_duplicates: bool) -> Result<NewOwner, Error> {
        check_name(name)?;
        let is_for_key =
            |data: &[u8]| quorum::named_by(data).is_some_and(|(_, key)| key != Handle(0));
        let approvals = self.request.approvals.extract_if(.., |it| is_for_key(&it.approval_data));
        Ok(NewOwner {
            name: name.to_ascii_lowercase(),
            approvals: approvals.collect(),
            allow_duplicates,
        })
    }

    pub(super) fn change_lifecycle(&mut self, command: LifecycleCommand) -> Result<(), Error> {
        self.check_lifecycle()?;
        self.change(command.into()).map(drop)
    }

    /// Call this before proposing a [`LifecycleCommand`].
    pub(super) fn check_lifecycle(&mut self) -> Result<(), Error> {
        self.require_cloudhsm(
            "only CloudHSM clusters keep deleted keys, and have users to transfer keys to",
        )?;
        self.view(|_, who| who.user().ok_or_else(Error::not_logged_in))?;
        self.require_level(KEEPS_DELETED_KEYS)
    }
}

impl Engine {
    /// As the leader: destroys deleted keys and users whose period has ended.
    pub(crate) fn expire_deleted(&self) -> Result<(), Error> {
        let is_due = {
            let state = self.replicator.state().read();
            state.has_expired_deletions(ClusterTime { wall_ms: (self.clock)(), ..state.now() })
        };
        if is_due && self.replicator.leads() {
            self.propose_own(LifecycleCommand::Expire.into())?;
        }
        Ok(())
    }
}

fn key_info(state: &State, who: &Principal, key: &DeletedKey, now: ClusterTime) -> DeletedKeyInfo {
    let first = key.set.objects.first();
    let meta = first.map(|it| &it.object.meta);
    DeletedKeyInfo {
        id: key.id.0,
        handle: first.map_or(key.id, |it| it.object.handle).0,
        owner: state.owner_name(key.owner).unwrap_or_default().to_owned(),
        deleted_ms: key.retention.deleted_ms,
        until_ms: key.retention.until_ms(now),
        label: key.set.label().to_vec(),
        cka_id: meta.map(|it| it.cka_id.clone()).unwrap_or_default(),
        class: meta.map_or(CKO_DATA, |it| it.class),
        key_type: meta.and_then(|it| it.key_type),
        check_value: meta.and_then(|it| it.check_value).map(Vec::from).unwrap_or_default(),
        version: first.and_then(|it| it.rules.version).map_or(0, |it| it.number),
        first_version: first.map_or(key.id, |it| it.first_version()).0,
        key: first.map_or(key.id, |it| state.key_of(it.object.handle)).0,
        private_key: first
            .and_then(|it| state.private_version_of(&it.object))
            .map_or(0, |it| it.handle.0),
        is_superseded: false,
        is_linking: first.is_some_and(|it| state.check_linked(&it.object).is_err()),
        record: key
            .set
            .records
            .first()
            .filter(|_| who.user() == Some(key.owner))
            .map(records::record_message),
    }
}
