//! A crypto user's records: reading and writing them, the conditions of other requests, and schedules.

use std::sync::Arc;

use cryptoki_sys::{CKK_AES, CKO_SECRET_KEY, CKR_ACTION_PROHIBITED, CKR_TEMPLATE_INCONSISTENT};
use strongroom_crypto::Key;
use strongroom_vault::attributes::Attribute;
use strongroom_vault::clock::ClusterTime;
use strongroom_vault::guard::{AttackGuard, is_enforced};
use strongroom_vault::level::{TAKES_CALLER_IV, TRACKS_LAST_USE};
use strongroom_vault::limits::{OBJECTS_PER_ENTRY_MAX, TRANSACTION_RECORDS_MAX};
use strongroom_vault::user_records::{
    CKR_RECORD_CHANGED, HeldKey, NewKey, RecordTransaction, RecordWrite, UserRecord,
    UserRecordContent,
};
use strongroom_vault::{
    Action, AttributeFlags, Command, Handle, LEVEL, LogIndex, NewObject, ObjectMetadata, State,
};
use strongroom_wire::limits::{FIND_HANDLES_MAX, FOUND_BYTES_ENOUGH};
use strongroom_wire::message::{
    self, Outcome, PutRecord, ReadRecords, RecordContent, RecordsReply, WriteRecords,
};
use strongroom_wire::vendor::CKR_STRONGROOM_RECORD_CHANGED;

use crate::connection::Connection;
use crate::engine::Engine;
use crate::error::{Error, bail};
use crate::keys::create;
use crate::keys::objects::VisibleObject;
use crate::masking::content::{CALLER_IV, ObjectContent};

const _: () = assert!(CKR_RECORD_CHANGED == CKR_STRONGROOM_RECORD_CHANGED);

/// Records whose schedules one round of housekeeping carries out.
const SCHEDULES_AT_ONCE: usize = 16;

impl Connection {
    /// Refuses the running request if a record that allowed it has changed.
    pub(crate) fn check_conditions(&mut self) -> Result<(), Error> {
        let conditions = std::mem::take(&mut self.request.conditions);
        self.view(|state, who| {
            let owner = state.records_owner(who)?;
            Ok(conditions
                .iter()
                .try_for_each(|it| state.check_version(owner, &it.name, LogIndex(it.version)))?)
        })
    }

    /// A local HSM has no operator who could raise its log's level, and no older peer. It raises the level when a user
    /// first needs records: until then, the released versions can still open its folder.
    fn raise_local_level(&mut self) -> Result<(), Error> {
        if self.channel.local && self.read_state(State::level) < LEVEL {
            self.may(&Action::KeepRecords)?;
            self.require_level(LEVEL)?;
        }
        Ok(())
    }

    pub(crate) fn read_records(&mut self, request: &ReadRecords) -> Result<Outcome, Error> {
        let ReadRecords { prefix, after, parent, max, fresh } = request;
        self.raise_local_level()?;
        if *fresh {
            self.read_barrier()?;
        }
        let max = (*max as usize).clamp(1, FIND_HANDLES_MAX);
        let time_ms = (self.engine.clock)();
        self.view(|state, who| {
            let from = state.user_records(state.records_owner(who)?, parent, prefix.max(after));
            let wanted = from
                .skip_while(|it| it.name == *after)
                .take_while(|it| it.name.starts_with(prefix));
            let mut reply =
                RecordsReply { time_ms, level: state.level(), ..RecordsReply::default() };
            let mut bytes = 0;
            for record in wanted {
                if reply.records.len() == max || bytes >= FOUND_BYTES_ENOUGH {
                    reply.more = true;
                    break;
                }
                let record = record_message(record);
                bytes += prost::Message::encoded_len(&record);
                reply.records.push(record);
            }
            Ok(Outcome::Records(reply))
        })
    }

    pub(crate) fn write_records(
        &mut self,
        WriteRecords { puts, deletes }: WriteRecords,
    ) -> Result<(), Error> {
        self.raise_local_level()?;
        // Before the log has the command: an HSM of version 0.1.0 would stop at it.
        self.view(|state, who| Ok(state.records_owner(who)?))?;
        let keys: usize = puts.iter().map(|put| put.add.len()).sum();
        if keys > OBJECTS_PER_ENTRY_MAX || puts.len() + deletes.len() > TRANSACTION_RECORDS_MAX {
            bail!("a transaction may change at most 16 records and create at most 4 keys");
        }
        let conditions =
            self.request.conditions.drain(..).map(|it| (it.name, LogIndex(it.version))).collect();
        let puts: Vec<_> =
            puts.into_iter().map(|put| self.put_of(put)).collect::<Result<_, _>>()?;
        let has_deadline = |put: &RecordWrite| {
            put.content.ends_ms != 0 || put.add.iter().any(|key| key.ends_ms != 0)
        };
        if puts.iter().any(has_deadline) {
            // The waiting period counts from the running time that the state has.
            self.engine.tick()?;
        } else if !deletes.is_empty() {
            self.engine.tick_before_deletion()?;
        }
        let takes_caller = self.read_state(State::level) >= TRACKS_LAST_USE;
        let caller = self.request.caller.as_ref().filter(|_| takes_caller);
        let caller = caller.map(prost::Message::encode_to_vec).unwrap_or_default();
        let transaction = RecordTransaction { conditions, puts, deletes, caller };
        self.change(Command::WriteRecords { transaction }).map(drop)
    }

    fn put_of(
        &mut self,
        PutRecord { name, content, destroy, add }: PutRecord,
    ) -> Result<RecordWrite, Error> {
        let RecordContent { parent, value, ends_ms, rotate_at_ms, rotate_every_ms, disabled } =
            content.unwrap_or_default();
        let content =
            UserRecordContent { parent, value, ends_ms, rotate_at_ms, rotate_every_ms, disabled };
        let add = add.iter().map(|key| self.token_key_of(key)).collect::<Result<_, _>>()?;
        Ok(RecordWrite { name, content, destroy, add })
    }

    /// Masks a session key as a token object, if its owner could also set its CKA_TOKEN.
    fn token_key_of(&mut self, key: &message::HeldKey) -> Result<NewKey, Error> {
        let session = match self.object(Handle(key.handle))? {
            VisibleObject::Session(session)
                if session.object.meta.flags.contains(AttributeFlags::MODIFIABLE) =>
            {
                session
            }
            _ => bail!(
                CKR_ACTION_PROHIBITED,
                "only modifiable session keys can be added to a record"
            ),
        };
        self.may(&Action::Own(&session.object))?;
        session.content.key()?;
        let mut meta = session.object.meta.clone();
        meta.flags.set(AttributeFlags::TOKEN, true);
        meta.flags.set(
            AttributeFlags::MODIFIABLE | AttributeFlags::DESTROYABLE | AttributeFlags::COPYABLE,
            false,
        );
        self.check_new_kind(&meta, session.content.key.as_ref())?;
        let (id, domain) = (create::object_id()?, self.read_state(State::masking_domain));
        let content = if key.takes_caller_iv {
            self.with_caller_iv(&meta, &session.content)?
        } else {
            Arc::clone(&session.content)
        };
        let blob = self.engine.masking.mask(&domain, id, &content)?;
        let public_key = super::links::public_key_hash(&meta, &content);
        let object = NewObject { id, owner: session.object.owner, meta, public_key, blob };
        Ok(NewKey { number: key.number, ends_ms: key.ends_ms, object })
    }

    /// The same key, sealed as one that takes a caller's GCM IV.
    fn with_caller_iv(
        &mut self,
        meta: &ObjectMetadata,
        content: &ObjectContent,
    ) -> Result<Arc<ObjectContent>, Error> {
        self.require_level(TAKES_CALLER_IV)?;
        // Encrypting under a wrapped key's IV would give its key stream.
        let wraps = [AttributeFlags::WRAP, AttributeFlags::UNWRAP]
            .iter()
            .any(|flag| meta.flags.contains(*flag));
        if meta.key_type != Some(CKK_AES) || (wraps && is_enforced(AttackGuard::Oracles)) {
            bail!(
                CKR_TEMPLATE_INCONSISTENT,
                "only an AES key that neither wraps nor unwraps can take a caller's IV"
            );
        }
        let key = content.key()?;
        let attributes = content
            .attributes
            .iter()
            .cloned()
            .chain([Attribute::boolean(CALLER_IV, true)])
            .collect();
        let key = Some(Key::from_stored(key.kind(), key.to_stored().as_bytes())?);
        Ok(Arc::new(ObjectContent { origin: content.origin, key, attributes }))
    }
}

impl Engine {
    /// As the leader: rotates, expires and deletes what users' records have scheduled.
    pub(crate) fn run_schedules(&self) -> Result<(), Error> {
        for _ in (0..SCHEDULES_AT_ONCE).take_while(|_| self.replicator.leads()) {
            let (record, to_rotate) = {
                let state = self.replicator.state().read();
                let now = ClusterTime { wall_ms: (self.clock)(), ..state.now() };
                let Some(record) = state.due_record(now) else { break };
                let last = record.keys.last().filter(|_| record.rotation_is_due(now.wall_ms));
                let last = last.and_then(|key| state.object(key.handle));
                (record.id, last.filter(|key| key.meta.class == CKO_SECRET_KEY).cloned())
            };
            // Without a successor the vault puts the rotation off.
            let successor =
                to_rotate.as_ref().and_then(|key| Some(self.successors(key).ok()?.pop()?.1));
            let (_, outcome) = self.propose_own(Command::RunSchedule { record, successor })?;
            if let (Some(key), strongroom_vault::Outcome::Done) = (to_rotate, outcome) {
                tracing::warn!(handle = %key.handle, "a key was not rotated: is the cluster full? Trying again in an hour");
            }
        }
        Ok(())
    }
}

/// A record as its owner reads it.
#[must_use]
pub fn record_message(record: &UserRecord) -> message::UserRecord {
    let UserRecord { id: _, owner: _, name, version, content, ends_running_ms: _, keys } =
        record.clone();
    let UserRecordContent { parent, value, ends_ms, rotate_at_ms, rotate_every_ms, disabled } =
        content;
    let content =
        Some(RecordContent { parent, value, ends_ms, rotate_at_ms, rotate_every_ms, disabled });
    let key = |HeldKey { number, handle, added_ms, ends_ms, ends_running_ms: _, scheduled }| {
        message::HeldKey {
            number,
            handle: handle.0,
            ends_ms,
            added_ms,
            scheduled,
            takes_caller_iv: false,
        }
    };
    message::UserRecord {
        name,
        version: version.0,
        content,
        keys: keys.into_iter().map(key).collect(),
    }
}
