//! An object's metadata, in entries and in records.

use std::collections::BTreeMap;

use super::{Error, messages, open_format, seal_format};
use crate::limits::RECORD_BYTES_MAX;
use crate::{AttributeFlags, ObjectMetadata};

/// Metadata as deterministic bytes. An engine binds them into a session object's blob.
#[must_use]
pub fn encode_meta(meta: &ObjectMetadata) -> Vec<u8> {
    seal_format(&to_message(meta))
}

/// Metadata from bytes.
///
/// # Errors
/// If [`encode_meta`] could not have written the bytes.
pub fn decode_meta(bytes: &[u8]) -> Result<ObjectMetadata, Error> {
    from_checked_message(open_format(bytes, RECORD_BYTES_MAX)?)
}

pub(super) fn to_message(meta: &ObjectMetadata) -> messages::MetadataMessage {
    messages::MetadataMessage {
        class: meta.class,
        key_type: meta.key_type,
        flags: meta.flags.0,
        label: meta.label.clone(),
        cka_id: meta.cka_id.clone(),
        size_bits: meta.size_bits,
        check_value: meta.check_value.map(|value| value.to_vec()),
        generated_by: meta.generated_by,
        more: meta
            .more
            .iter()
            .map(|(&kind, value)| messages::ExtraAttribute { kind, value: value.clone() })
            .collect(),
    }
}

/// Decodes any [`ObjectMetadata`]. `apply` checks the limits, because it can refuse.
pub(super) fn from_message(message: messages::MetadataMessage) -> Result<ObjectMetadata, Error> {
    let check_value = match message.check_value {
        None => None,
        Some(value) => Some(value.try_into().map_err(|_| Error::Invalid("check value"))?),
    };
    let mut more = BTreeMap::new();
    for attribute in message.more {
        // Each once and rising: one value has one encoding.
        if more.last_key_value().is_some_and(|(&last, _)| last >= attribute.kind) {
            return Err(Error::Invalid("attribute"));
        }
        more.insert(attribute.kind, attribute.value);
    }
    Ok(ObjectMetadata {
        class: message.class,
        key_type: message.key_type,
        flags: AttributeFlags(message.flags),
        label: message.label,
        cka_id: message.cka_id,
        size_bits: message.size_bits,
        check_value,
        generated_by: message.generated_by,
        more,
    })
}

/// Decodes metadata that `apply` or `draft` has accepted.
pub(super) fn from_checked_message(
    message: messages::MetadataMessage,
) -> Result<ObjectMetadata, Error> {
    let meta = from_message(message)?;
    match meta.over_limit() {
        None => Ok(meta),
        Some(what) => Err(Error::Invalid(what)),
    }
}
