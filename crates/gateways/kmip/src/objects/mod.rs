//! A managed object: its record, its index by name, and its state.

pub(crate) mod attributes;
pub(crate) mod formats;
pub(crate) mod material;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prost::Message;
use strongroom_aws::encoding::uuid_text;
use strongroom_crypto::Hash;
use strongroom_files::hex;
use strongroom_gateway::{Record, RecordFilter, RecordValue, held, now_ms, random};
use strongroom_wire::message::{HeldKey, PutRecord, RecordContent};

use self::attributes::*;
use crate::Attempt;
use crate::error::{Error, Result, bail, quoted};
use crate::products::KmipDialect;
use crate::protocol::enums::{
    CryptographicAlgorithm, KeyFormatType, ObjectState, ObjectType, usage,
};
use crate::protocol::{Item, Value, tag, ttlv};

/// A transaction changes 16 records: two objects, an index record for each of their names, and `naming/GROUP`.
const NAMES_MAX: usize = 6;
/// Lists and audit records have only this much of a name.
const LISTED_NAME_CHARS_MAX: usize = 256;
/// Below a record's 64 KiB, so that the server's own attributes always find room.
const ATTRIBUTE_BYTES_MAX: usize = 48 * 1024;
/// At least what a link to another object takes.
const LINK_BYTES: usize = 128;
/// The number of an object's key in its record. More follow for long secret data, and for an AES key's HMAC.
pub(crate) const FIRST_KEY: u32 = 1;

/// The record `object/GROUP/ID`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct StoredObject {
    #[prost(message, repeated, tag = "1")]
    attributes: Vec<StoredAttribute>,
    /// The Key Format Type that Get defaults to. It is 0 if there are `public_fields`: a gateway of 0.3.0 then
    /// refuses the object, instead of saving it without them.
    #[prost(uint32, tag = "2")]
    format: u32,
    /// Secret Data Type; 0 for a key.
    #[prost(uint32, tag = "3")]
    secret_type: u32,
    /// See [`ManagedObject::public_fields`]. TTLV.
    #[prost(bytes = "vec", tag = "4")]
    public_fields: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct StoredAttribute {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(int32, tag = "2")]
    index: i32,
    /// The item Attribute Value, in TTLV.
    #[prost(bytes = "vec", tag = "3")]
    value: Vec<u8>,
}

impl RecordValue for StoredObject {
    type Derived = Result<ManagedObject>;
}

/// The record `name/GROUP/HASH/ID`. Its parent is its object. `naming/GROUP` is an empty one.
#[derive(Clone, PartialEq, Message)]
struct NameEntry {
    /// The HSM lists the object's keys by it. Empty in the records of versions before 0.6.0.
    #[prost(string, tag = "1")]
    name: String,
}

impl RecordValue for NameEntry {
    type Derived = ();
}

/// An object as operations read and change it.
#[derive(Clone)]
pub(crate) struct ManagedObject {
    pub(crate) id: String,
    pub(crate) attributes: AttributeList,
    pub(crate) format: KeyFormatType,
    pub(crate) secret_type: u32,
    /// The fields of a certificate, an opaque object or a split key, except for the secret.
    pub(crate) public_fields: Vec<Item>,
    pub(crate) keys: Vec<HeldKey>,
    /// The names that its index records have; `None` if it is new.
    indexed: Option<BTreeSet<String>>,
}

impl ManagedObject {
    /// An object without keys. Identifiers are UUIDs of version 7, so that new objects come last in a paged search.
    pub(crate) fn new(
        kind: ObjectType,
        mut attributes: AttributeList,
        format: KeyFormatType,
    ) -> Result<Self> {
        let mut id = random::<16>()?;
        id[..6].copy_from_slice(&now_ms().to_be_bytes()[2..]);
        (id[6], id[8]) = (id[6] & 0x0f | 0x70, id[8] & 0x3f | 0x80);
        attributes.set(OBJECT_TYPE, Value::Enumeration(kind as u32));
        attributes.set(STATE, Value::Enumeration(ObjectState::PreActive as u32));
        attributes.set(INITIAL_DATE, Value::DateTime(crate::now()));
        Ok(Self {
            id: uuid_text(&id),
            attributes,
            format,
            secret_type: 0,
            public_fields: Vec::new(),
            keys: Vec::new(),
            indexed: None,
        })
    }

    pub(crate) fn decode(record: &Record<StoredObject>) -> Result<Self> {
        let attribute = |StoredAttribute { name, index, value }: &StoredAttribute| {
            let item = ttlv::decode(value)?
                .pop()
                .ok_or_else(|| Error::internal("a stored attribute has no value"))?;
            Ok(Attribute { name: name.clone(), index: *index, value: item.value })
        };
        let attributes =
            AttributeList(record.value.attributes.iter().map(attribute).collect::<Result<_>>()?);
        Ok(Self {
            id: record.id().to_owned(),
            indexed: Some(attributes.names().map(str::to_owned).collect()),
            attributes,
            format: match record.value.format {
                0 => KeyFormatType::Raw,
                number => KeyFormatType::of(number)?,
            },
            public_fields: ttlv::decode(&record.value.public_fields)?,
            secret_type: record.value.secret_type,
            keys: record.keys.clone(),
        })
    }

    fn encode(&self) -> StoredObject {
        let attribute = |Attribute { name, index, value }: &Attribute| StoredAttribute {
            name: name.clone(),
            index: *index,
            value: ttlv::encode(&tag::ATTRIBUTE_VALUE.with(value.clone())),
        };
        StoredObject {
            attributes: self.attributes.0.iter().map(attribute).collect(),
            format: if self.public_fields.is_empty() { self.format as u32 } else { 0 },
            public_fields: self.public_fields.iter().flat_map(ttlv::encode).collect(),
            secret_type: self.secret_type,
        }
    }

    /// Refuses what a client has added, if it is too much.
    pub(crate) fn check_size(&self) -> Result<()> {
        let of_re_keys =
            self.attributes.all(LINK).chain(self.attributes.get(ACTIVATION_DATE)).count();
        if self.attributes.names().count() > NAMES_MAX
            || self.encode().encoded_len()
                > ATTRIBUTE_BYTES_MAX + of_re_keys.min(SPARE_LINKS) * LINK_BYTES
        {
            bail!(
                InvalidField,
                "an object can have at most {NAMES_MAX} names, and 48 KiB of attributes and certificate"
            );
        }
        Ok(())
    }

    pub(crate) fn kind(&self) -> Result<ObjectType> {
        ObjectType::of(self.attributes.number(OBJECT_TYPE).unwrap_or(0) as u32)
    }

    pub(crate) fn algorithm(&self) -> Result<CryptographicAlgorithm> {
        match self.attributes.number(ALGORITHM) {
            Some(number) => CryptographicAlgorithm::of(number as u32),
            None => bail!(MissingData, "the key has no {ALGORITHM}"),
        }
    }

    pub(crate) fn usage_mask(&self) -> i32 {
        self.attributes.number(USAGE_MASK).unwrap_or(0) as i32
    }

    /// The HSM's handle of one of its keys.
    pub(crate) fn handle(&self, number: u32) -> Result<u64> {
        let key = self.keys.iter().find(|key| key.number == number);
        key.map(|key| key.handle)
            .ok_or_else(|| Error::internal(format!("object {} has lost its key", self.id)))
    }

    /// Gives a new object its next session key.
    pub(crate) fn hold(&mut self, handle: u64, takes_caller_iv: bool) {
        self.keys
            .push(HeldKey { takes_caller_iv, ..held(FIRST_KEY + self.keys.len() as u32, handle) });
    }

    pub(crate) fn link(&mut self, kind: u32, other: &str) -> Result<()> {
        let link =
            vec![tag::LINK_TYPE.enumeration(kind), tag::LINKED_OBJECT_IDENTIFIER.text(other)];
        self.attributes
            .add_below(ATTRIBUTES_MAX + SPARE_LINKS, LINK, Value::Structure(link))
            .map(drop)
    }

    pub(crate) fn has_passed(&self, date: &str) -> bool {
        self.attributes.number(date).is_some_and(|date| date <= crate::now())
    }

    /// The stored state, advanced by the dates. It is stored too, so that a gateway with a slow clock sees an Activate or a Revoke at once.
    pub(crate) fn state(&self) -> ObjectState {
        let stored = ObjectState::of(self.attributes.number(STATE).unwrap_or(0) as u32)
            .unwrap_or(ObjectState::Compromised);
        let state =
            if self.has_passed(ACTIVATION_DATE) { stored.max(ObjectState::Active) } else { stored };
        if state == ObjectState::Active && self.has_passed(DEACTIVATION_DATE) {
            ObjectState::Deactivated
        } else {
            state
        }
    }

    /// Its attributes as of now, but for the Digest, which needs the key.
    pub(crate) fn current_attributes(&self) -> AttributeList {
        let mut all = self.attributes.clone();
        all.set(UNIQUE_IDENTIFIER, Value::Text(self.id.clone()));
        all.set(STATE, Value::Enumeration(self.state() as u32));
        // Neither can change after creation.
        if let (Some(Value::Boolean(sensitive)), Some(Value::Boolean(extractable))) =
            (self.attributes.get(SENSITIVE), self.attributes.get(EXTRACTABLE))
        {
            all.set(ALWAYS_SENSITIVE, Value::Boolean(*sensitive));
            all.set(NEVER_EXTRACTABLE, Value::Boolean(!extractable));
        }
        all
    }

    /// Checks the mask, the state and the dates for one bit of [`usage`].
    pub(crate) fn check_use(&self, bit: i32) -> Result<()> {
        let (id, state) = (&self.id, self.state());
        if !self.kind()?.is_key() {
            bail!(
                IllegalOperation,
                "object {id} has the type {:?}, and is not a key",
                self.kind()?
            );
        }
        if self.usage_mask() & bit == 0 {
            bail!(
                PermissionDenied,
                "the {USAGE_MASK} of key {id} lacks the bit {bit:#x} for this operation"
            );
        }
        if state == ObjectState::PreActive {
            bail!(PermissionDenied, "key {id} is Pre-Active: activate it first");
        }
        if [usage::ENCRYPT, usage::SIGN, usage::MAC_GENERATE, usage::WRAP_KEY].contains(&bit) {
            if state != ObjectState::Active {
                bail!(PermissionDenied, "key {id} is {state:?}, so it only decrypts and verifies");
            }
            if self.has_passed(PROTECT_STOP_DATE) {
                bail!(PermissionDenied, "the {PROTECT_STOP_DATE} of key {id} has passed");
            }
        } else if self.attributes.get(PROCESS_START_DATE).is_some()
            && !self.has_passed(PROCESS_START_DATE)
        {
            bail!(PermissionDenied, "the {PROCESS_START_DATE} of key {id} has not come yet");
        }
        Ok(())
    }
}

/// The objects of one group. No name outside its prefixes can be reached from here.
#[derive(Clone, Copy)]
pub(crate) struct ObjectStore<'a> {
    pub(crate) attempt: &'a Attempt<'a>,
    pub(crate) group: &'a str,
    pub(crate) dialect: KmipDialect,
}

impl ObjectStore<'_> {
    /// Reads an object. The attempt depends on its version from now on.
    pub(crate) fn get(self, id: &str) -> Result<ManagedObject> {
        let is_plausible = id.len() == 36;
        let record: Option<Arc<Record<StoredObject>>> =
            if is_plausible { self.attempt.get(&self.record_name(id))? } else { None };
        match record {
            Some(record) => record.derived.get_or_init(|| ManagedObject::decode(&record)).clone(),
            None => bail!(ItemNotFound, "this client's group has no object {}", quoted(id)),
        }
    }

    /// The identifiers of the first `max` objects that fit, oldest first. With a `name`, only objects that have it are read.
    pub(crate) fn find(
        self,
        name: Option<&str>,
        max: usize,
        fits: impl Fn(&ManagedObject) -> bool,
    ) -> Result<Vec<String>> {
        let with_prefix = |id: &str, max| -> Result<Vec<String>> {
            let fits = |record: &Record<StoredObject>| {
                ManagedObject::decode(record).is_ok_and(|object| fits(&object))
            };
            let found =
                self.attempt.list(RecordFilter::prefix(&self.record_name(id)), max, fits)?;
            Ok(found.iter().map(|record| record.id().to_owned()).collect())
        };
        let Some(name) = name else { return with_prefix("", max) };
        let mut found = Vec::new();
        for entry in self.attempt.all::<NameEntry>(&self.index_name(name, ""))? {
            if found.len() == max {
                break;
            }
            found.extend(with_prefix(entry.id(), 1)?);
        }
        Ok(found)
    }

    /// Writes new and changed objects, with their keys and index records, in one log entry.
    pub(crate) fn save(self, objects: impl IntoIterator<Item = ManagedObject>) -> Result<()> {
        let (mut puts, mut deletes) = (Vec::new(), Vec::new());
        let objects: Vec<ManagedObject> = objects.into_iter().collect();
        if self.dialect == KmipDialect::UniqueNames {
            puts.extend(self.reserve_names(&objects)?);
        }
        for mut object in objects {
            object.attributes.set(STATE, Value::Enumeration(object.state() as u32));
            object.attributes.set(LAST_CHANGE_DATE, Value::DateTime(crate::now()));
            let parent = self.record_name(&object.id);
            let add = if object.indexed.is_none() { object.keys.clone() } else { Vec::new() };
            puts.push(PutRecord { add, ..object.encode().put(&parent, RecordContent::default()) });
            let entry = |name: &str| self.index_name(name, &object.id);
            let before: BTreeSet<String> =
                object.indexed.iter().flatten().map(|name| entry(name)).collect();
            let after: BTreeSet<String> = object.attributes.names().map(entry).collect();
            let child = RecordContent { parent, ..RecordContent::default() };
            // Unchanged names are written too, which completes the records of older versions.
            let names =
                BTreeMap::from_iter(object.attributes.names().map(|name| (entry(name), name)));
            puts.extend(names.into_iter().map(|(record, name)| {
                NameEntry { name: name.chars().take(LISTED_NAME_CHARS_MAX).collect() }
                    .put(&record, child.clone())
            }));
            deletes.extend(before.difference(&after).cloned());
        }
        self.attempt.write(puts, deletes)
    }

    /// Refuses a new name that another object has. A search is no condition of a write, so all writers of new names
    /// also change one record, and the second of two concurrent ones runs again.
    fn reserve_names(self, objects: &[ManagedObject]) -> Result<Option<PutRecord>> {
        let (record, mut put) = (["naming/", self.group].concat(), None);
        for object in objects {
            let is_new =
                |name: &&str| object.indexed.as_ref().is_none_or(|old| !old.contains(*name));
            for name in object.attributes.names().filter(is_new) {
                self.attempt.get::<NameEntry>(&record)?;
                let holders = self.find(Some(name), 1, |other| {
                    other.attributes.names().any(|it| it == name)
                        && objects.iter().all(|it| it.id != other.id)
                })?;
                if let Some(id) = holders.first() {
                    bail!(
                        InvalidField,
                        "object {id} has the name {} already, and this client's product fails on two: use that object, or another name",
                        quoted(name)
                    );
                }
                put = Some(NameEntry::default().put(&record, RecordContent::default()));
            }
        }
        Ok(put)
    }

    /// Deletes an object with its keys and index records.
    pub(crate) fn destroy(self, object: &ManagedObject) -> Result<()> {
        self.attempt.delete(&self.record_name(&object.id))
    }

    /// CKA_LABEL of an object's keys, by which reports and audit logs show them.
    pub(crate) fn label(self, id: &str) -> String {
        format!("kmip/{}/{id}", self.group)
    }

    fn record_name(self, id: &str) -> String {
        ["object/", self.group, "/", id].concat()
    }

    /// A search compares the names themselves, so a short hash is enough.
    fn index_name(self, name: &str, id: &str) -> String {
        format!("name/{}/{}/{id}", self.group, hex(&Hash::Sha256.digest(name.as_bytes())[..8]))
    }
}
