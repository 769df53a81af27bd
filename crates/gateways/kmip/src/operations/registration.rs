//! Register. A secret goes into the HSM, and the rest of an object into its record.

use super::OperationContext;
use super::creation::{new_object, object_type, template};
use crate::error::Result;
use crate::objects::attributes::*;
use crate::objects::{ManagedObject, formats};
use crate::protocol::enums::{KeyFormatType, ObjectType};
use crate::protocol::{Item, Value, tag};

pub(super) fn register(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    let kind = object_type(context)?;
    let given = kind.tag().require(context.payload.structure(kind.tag())?)?;
    let object = match kind {
        ObjectType::Certificate => certificate(context, given)?,
        ObjectType::OpaqueObject => opaque_object(context, given)?,
        _ => object_with_key_block(context, kind, given)?,
    };
    if !object.public_fields.is_empty() {
        object.check_size()?;
    }
    let answer = super::response(&object, []);
    context.store.save([object]).map(|()| answer)
}

/// The gateway never relies on a stored certificate, so it does not parse one.
fn certificate(context: &OperationContext<'_>, given: &Value) -> Result<ManagedObject> {
    let kind = required_enumeration(given, tag::CERTIFICATE_TYPE)?;
    let value = tag::CERTIFICATE_VALUE.require(given.bytes(tag::CERTIFICATE_VALUE)?)?;
    let mut attributes = template(context, tag::TEMPLATE_ATTRIBUTE)?;
    attributes.agree(CERTIFICATE_TYPE, kind.value.clone())?;
    attributes.agree(CERTIFICATE_LENGTH, Value::Integer(value.len() as i32))?;
    let mut object = new_object(context, ObjectType::Certificate, attributes, None)?;
    object.public_fields = vec![kind, tag::CERTIFICATE_VALUE.bytes(value)];
    Ok(object)
}

/// Barbican keeps secrets in opaque objects, so they are protected as secret data is.
fn opaque_object(context: &OperationContext<'_>, given: &Value) -> Result<ManagedObject> {
    let attributes = template(context, tag::TEMPLATE_ATTRIBUTE)?;
    let mut object = new_object(context, ObjectType::OpaqueObject, attributes, None)?;
    object.public_fields = vec![required_enumeration(given, tag::OPAQUE_DATA_TYPE)?];
    let value = tag::OPAQUE_DATA_VALUE.require(given.bytes(tag::OPAQUE_DATA_VALUE)?)?;
    context.store.import_secret_data(&mut object, value).map(|()| object)
}

fn object_with_key_block(
    context: &OperationContext<'_>,
    kind: ObjectType,
    given: &Value,
) -> Result<ManagedObject> {
    let block = tag::KEY_BLOCK.require(given.structure(tag::KEY_BLOCK)?)?;
    block.allow_only(&[
        tag::KEY_FORMAT_TYPE,
        // libkmip sends it even with an AES key. An EC key's own bytes show whether its point is compressed.
        tag::KEY_COMPRESSION_TYPE,
        tag::KEY_VALUE,
        tag::CRYPTOGRAPHIC_ALGORITHM,
        tag::CRYPTOGRAPHIC_LENGTH,
    ])?;
    let format =
        KeyFormatType::of(tag::KEY_FORMAT_TYPE.require(block.enumeration(tag::KEY_FORMAT_TYPE)?)?)?;
    let key_value = tag::KEY_VALUE.require(block.structure(tag::KEY_VALUE)?)?;
    let bytes = formats::material_bytes(kind, format, key_value)?;
    let inner = Value::Structure(
        key_value.fields().iter().filter(|field| field.tag != tag::KEY_MATERIAL).cloned().collect(),
    );
    let mut attributes = AttributeList::from_template(Some(&inner))?
        .merged(template(context, tag::TEMPLATE_ATTRIBUTE)?)?;
    if let Some(algorithm) = block.enumeration(tag::CRYPTOGRAPHIC_ALGORITHM)? {
        attributes.agree(ALGORITHM, Value::Enumeration(algorithm))?;
    }
    if let Some(bits) = block.integer(tag::CRYPTOGRAPHIC_LENGTH)? {
        attributes.agree(LENGTH, Value::Integer(bits))?;
    }
    let mut object = new_object(context, kind, attributes, Some(format))?;
    match kind {
        ObjectType::SymmetricKey => context.store.import_symmetric(&mut object, bytes)?,
        ObjectType::SecretData => {
            let secret_type =
                given.enumeration(tag::SECRET_DATA_TYPE)?.filter(|number| *number != 0);
            object.secret_type = tag::SECRET_DATA_TYPE.require(secret_type)?;
            context.store.import_secret_data(&mut object, bytes)?;
        }
        ObjectType::SplitKey => {
            object.public_fields = split_key_fields(given)?;
            context.store.import_secret_data(&mut object, bytes)?;
        }
        _ => context
            .store
            .import_asymmetric(&mut object, &formats::parse_asymmetric(kind, bytes)?)?,
    }
    Ok(object)
}

fn split_key_fields(given: &Value) -> Result<Vec<Item>> {
    let mut fields = Vec::new();
    for tag in [tag::SPLIT_KEY_PARTS, tag::KEY_PART_IDENTIFIER, tag::SPLIT_KEY_THRESHOLD] {
        fields.push(tag.integer(tag.require(given.integer(tag)?)?));
    }
    fields.push(required_enumeration(given, tag::SPLIT_KEY_METHOD)?);
    fields.extend(
        given.field(tag::PRIME_FIELD_SIZE)?.map(|size| tag::PRIME_FIELD_SIZE.with(size.clone())),
    );
    Ok(fields)
}

fn required_enumeration(given: &Value, tag: tag::Tag) -> Result<Item> {
    Ok(tag.enumeration(tag.require(given.enumeration(tag)?)?))
}
