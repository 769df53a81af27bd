//! The operations. One table decides what runs, which fields it may have, and what Query lists.

mod attributes;
mod cipher;
mod creation;
mod derivation;
mod get;
mod lifecycle;
mod locate;
mod parameters;
mod registration;
mod service;
mod signing;

use std::cell::RefCell;

use strongroom_gateway::RecordSource::{self, Cached, Fresh};

use crate::error::{Result, bail};
use crate::objects::{ManagedObject, ObjectStore};
use crate::protocol::tag::{self, *};
use crate::protocol::{Item, Value};

pub(crate) use service::{MINOR_MAX, version_item};

/// One attempt at one batch item.
pub(crate) struct OperationContext<'a> {
    pub(crate) store: ObjectStore<'a>,
    /// Whether the group's new keys are extractable.
    pub(crate) may_fetch: bool,
    /// The message's version is 1.`minor`.
    pub(crate) minor: i32,
    pub(crate) payload: &'a Value,
    /// The ID Placeholder: the object that the batch has last made or located.
    pub(crate) placeholder: Option<&'a str>,
    /// The objects that it has read or made, for its event.
    pub(crate) touched: &'a RefCell<Vec<String>>,
}

impl OperationContext<'_> {
    /// The object that the request names.
    fn object(&self) -> Result<ManagedObject> {
        self.object_with_id(
            UNIQUE_IDENTIFIER
                .require(self.payload.text(UNIQUE_IDENTIFIER)?.or(self.placeholder))?,
        )
    }

    fn object_with_id(&self, id: &str) -> Result<ManagedObject> {
        let object = self.store.get(id)?;
        self.touched.borrow_mut().push(object.id.clone());
        Ok(object)
    }

    fn data(&self) -> Result<&[u8]> {
        // Streaming needs a state in the gateway. One part that is both first and last needs none.
        let [first, last] =
            [INIT_INDICATOR, FINAL_INDICATOR].map(|indicator| self.payload.boolean(indicator));
        if first?.unwrap_or(false) != last?.unwrap_or(false) {
            bail!(FeatureNotSupported, "streaming is not supported: send all data in one request");
        }
        DATA.require(self.payload.bytes(DATA)?)
    }
}

/// A response's payload that begins with the object's identifier.
fn response(object: &ManagedObject, more: impl IntoIterator<Item = Item>) -> Vec<Item> {
    [tag::UNIQUE_IDENTIFIER.text(&object.id)].into_iter().chain(more).collect()
}

/// One row of the table.
pub(crate) struct OperationSpec {
    pub(crate) number: u32,
    pub(crate) name: &'static str,
    /// The first minor version that has it. Query does not list it to older clients.
    since: i32,
    /// `Cached` if it ends in the use of a key.
    pub(crate) source: RecordSource,
    /// Whether its response sets the ID Placeholder.
    pub(crate) sets_placeholder: bool,
    fields: &'static [Tag],
    run: fn(&OperationContext<'_>) -> Result<Vec<Item>>,
}

impl OperationSpec {
    pub(crate) fn find(number: u32) -> Result<&'static Self> {
        match OPERATIONS.iter().find(|operation| operation.number == number) {
            Some(operation) => Ok(operation),
            None => bail!(
                OperationNotSupported,
                "operation {number:#x} is not supported: Query lists those that are"
            ),
        }
    }

    /// The fields of the response's payload.
    pub(crate) fn run(&self, context: &OperationContext<'_>) -> Result<Vec<Item>> {
        context.payload.allow_only(self.fields)?;
        (self.run)(context)
    }
}

macro_rules! operations {
    ($($number:literal $name:ident, $since:literal, $source:ident, $sets:literal, $run:path, $fields:expr;)*) => {
        static OPERATIONS: &[OperationSpec] = &[$(OperationSpec {
            number: $number, name: stringify!($name), since: $since, source: $source, sets_placeholder: $sets, fields: $fields, run: $run,
        }),*];
    };
}

/// The fields of an operation on data, and further ones.
macro_rules! on_data {
    ($($more:ident),*) => {
        &[UNIQUE_IDENTIFIER, CRYPTOGRAPHIC_PARAMETERS, DATA, INIT_INDICATOR, FINAL_INDICATOR, $($more),*]
    };
}

// Number and name, first version, source of records, whether it sets the placeholder, function, fields.
operations! {
    0x01 Create, 0, Fresh, true, creation::create, &[OBJECT_TYPE, TEMPLATE_ATTRIBUTE];
    0x02 CreateKeyPair, 0, Fresh, true, creation::create_key_pair,
        &[COMMON_TEMPLATE_ATTRIBUTE, PRIVATE_KEY_TEMPLATE_ATTRIBUTE, PUBLIC_KEY_TEMPLATE_ATTRIBUTE];
    0x03 Register, 0, Fresh, true, registration::register,
        &[OBJECT_TYPE, TEMPLATE_ATTRIBUTE, SYMMETRIC_KEY, PUBLIC_KEY, PRIVATE_KEY, SECRET_DATA, CERTIFICATE, OPAQUE_OBJECT,
            SPLIT_KEY, TEMPLATE, PGP_KEY];
    0x04 ReKey, 0, Fresh, true, creation::re_key, &[UNIQUE_IDENTIFIER, OFFSET, TEMPLATE_ATTRIBUTE];
    0x05 DeriveKey, 0, Fresh, true, derivation::derive_key,
        &[OBJECT_TYPE, UNIQUE_IDENTIFIER, DERIVATION_METHOD, DERIVATION_PARAMETERS, TEMPLATE_ATTRIBUTE];
    0x08 Locate, 0, Fresh, true, locate::locate, &[MAXIMUM_ITEMS, OFFSET_ITEMS, STORAGE_STATUS_MASK, ATTRIBUTE];
    0x0A Get, 0, Cached, false, get::get, &[UNIQUE_IDENTIFIER, KEY_FORMAT_TYPE, KEY_COMPRESSION_TYPE, KEY_WRAPPING_SPECIFICATION];
    0x0B GetAttributes, 0, Fresh, false, attributes::get, &[UNIQUE_IDENTIFIER, ATTRIBUTE_NAME];
    0x0C GetAttributeList, 0, Fresh, false, attributes::list, &[UNIQUE_IDENTIFIER];
    0x0D AddAttribute, 0, Fresh, false, attributes::add, &[UNIQUE_IDENTIFIER, ATTRIBUTE];
    0x0E ModifyAttribute, 0, Fresh, false, attributes::modify, &[UNIQUE_IDENTIFIER, ATTRIBUTE];
    0x0F DeleteAttribute, 0, Fresh, false, attributes::delete, &[UNIQUE_IDENTIFIER, ATTRIBUTE_NAME, ATTRIBUTE_INDEX];
    0x12 Activate, 0, Fresh, false, lifecycle::activate, &[UNIQUE_IDENTIFIER];
    0x13 Revoke, 0, Fresh, false, lifecycle::revoke, &[UNIQUE_IDENTIFIER, REVOCATION_REASON, COMPROMISE_OCCURRENCE_DATE];
    0x14 Destroy, 0, Fresh, false, lifecycle::destroy, &[UNIQUE_IDENTIFIER];
    0x18 Query, 0, Fresh, false, service::query, &[QUERY_FUNCTION];
    0x1E DiscoverVersions, 1, Fresh, false, service::discover_versions, &[PROTOCOL_VERSION];
    0x1F Encrypt, 2, Cached, false, cipher::encrypt, on_data![IV_COUNTER_NONCE, AUTHENTICATED_ENCRYPTION_ADDITIONAL_DATA];
    0x20 Decrypt, 2, Cached, false, cipher::decrypt,
        on_data![IV_COUNTER_NONCE, AUTHENTICATED_ENCRYPTION_ADDITIONAL_DATA, AUTHENTICATED_ENCRYPTION_TAG];
    0x21 Sign, 2, Cached, false, signing::sign, on_data![DIGESTED_DATA];
    0x22 SignatureVerify, 2, Cached, false, signing::verify_signature, on_data![DIGESTED_DATA, SIGNATURE_DATA];
    0x23 MAC, 2, Cached, false, signing::mac, on_data![];
    0x24 MACVerify, 2, Cached, false, signing::verify_mac, on_data![MAC_DATA];
    0x25 RNGRetrieve, 2, Cached, false, service::random, &[DATA_LENGTH];
    0x27 Hash, 2, Fresh, false, service::hash, &[CRYPTOGRAPHIC_PARAMETERS, DATA, INIT_INDICATOR, FINAL_INDICATOR];
}
