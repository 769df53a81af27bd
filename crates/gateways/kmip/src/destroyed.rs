//! Destroyed objects, which the cluster keeps for its waiting period.

use strongroom_client::{Call, read_deleted_keys};
use strongroom_gateway::{Protocol, Record, RecordSource};
use strongroom_wire::message::{DeletedKeyInfo, ListDeletedKeys, UndeleteKeys, UserRecord};

use crate::error::{KmipProtocol, Result, bail, quoted};
use crate::objects::attributes::USAGE_LIMITS;
use crate::objects::{ManagedObject, ObjectStore};
use crate::products::KmipDialect;
use crate::protocol::tag;
use crate::{Attempt, KmipOwner};

/// An object, as its owner sees it.
pub struct ObjectSummary {
    /// Its Unique Identifier.
    pub id: String,
    /// Its group.
    pub group: String,
    /// Its names.
    pub names: Vec<String>,
    /// Its state, as in `Deactivated`.
    pub state: String,
    /// What is left of its Usage Limits, if it has any.
    pub usage_left: Option<i64>,
}

/// A destroyed object that can come back.
pub struct DestroyedObject {
    /// The object as it was.
    pub object: ObjectSummary,
    /// When it was destroyed, in milliseconds since 1970.
    pub destroyed_ms: u64,
    /// Until when it is kept.
    pub until_ms: u64,
    /// The cluster's name for it.
    deleted_id: u64,
}

impl ObjectSummary {
    /// Describes the record of an object.
    ///
    /// # Errors
    /// If this version can't read it.
    pub fn of(record: UserRecord) -> Result<Self> {
        let group = record.name.split('/').nth(1).unwrap_or_default().to_owned();
        let object = ManagedObject::decode(&Record::decode(record).map_err(KmipProtocol::error)?)?;
        let limits = object.attributes.get(USAGE_LIMITS);
        Ok(Self {
            group,
            names: object.attributes.names().map(str::to_owned).collect(),
            state: format!("{:?}", object.state()),
            usage_left: limits
                .map(|it| it.long_integer(tag::USAGE_LIMITS_COUNT))
                .transpose()?
                .flatten(),
            id: object.id,
        })
    }
}

impl KmipOwner {
    /// The destroyed objects that are kept, in the order of their creation.
    pub fn destroyed_objects(&self) -> Result<Vec<DestroyedObject>> {
        self.0.run(RecordSource::Fresh, list)
    }

    /// Brings a destroyed object back. Unless `allow_duplicates` is set, no other object of its group may have its name.
    pub fn undelete(&self, id: &str, allow_duplicates: bool) -> Result<ObjectSummary> {
        self.0.run(RecordSource::Fresh, |attempt| {
            let Some(DestroyedObject { object, deleted_id, .. }) = list(attempt)?.into_iter().find(|it| it.object.id == id)
            else {
                bail!(
                    ItemNotFound,
                    "the cluster keeps no destroyed object {}: see `strongroom kmip list-deleted`, or `strongroom backup find`",
                    quoted(id)
                );
            };
            let store = ObjectStore { attempt, group: &object.group, dialect: KmipDialect::Standard };
            for name in object.names.iter().filter(|_| !allow_duplicates) {
                let holders = store.find(Some(name), 1, |other| other.attributes.names().any(|it| it == name))?;
                if let Some(other) = holders.first() {
                    bail!(
                        InvalidField,
                        "object {other} has the name {} now, so clients would find both. Rename or destroy that one first, or add --allow-duplicates",
                        quoted(name)
                    );
                }
            }
            let request = UndeleteKeys { ids: vec![deleted_id], allow_duplicates: true };
            attempt.hsm().undelete_keys(request).map_err(KmipProtocol::error)?;
            Ok(object)
        })
    }
}

fn list(attempt: &Attempt<'_>) -> Result<Vec<DestroyedObject>> {
    let keys =
        read_deleted_keys(ListDeletedKeys::default(), |page| attempt.hsm().list_deleted_keys(page));
    let object = |DeletedKeyInfo { id, deleted_ms, until_ms, record, .. }| {
        let object = ObjectSummary::of(record?);
        Some(object.map(|object| DestroyedObject {
            object,
            destroyed_ms: deleted_ms,
            until_ms,
            deleted_id: id,
        }))
    };
    keys.map_err(KmipProtocol::error)?.into_iter().filter_map(object).collect()
}
