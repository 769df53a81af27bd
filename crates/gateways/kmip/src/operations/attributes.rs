//! Reading and changing an object's attributes.

use strongroom_crypto::Hash;

use super::{OperationContext, response};
use crate::error::{Result, bail, quoted};
use crate::objects::ManagedObject;
use crate::objects::attributes::*;
use crate::protocol::enums::ObjectState;
use crate::protocol::{Item, Value, tag};

const SHA_256: u32 = 6;

/// The named attributes that the object has, or all of them.
pub(super) fn get(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    let object = context.object()?;
    let mut wanted = Vec::new();
    for name in context.payload.all(tag::ATTRIBUTE_NAME).take(ATTRIBUTES_MAX + 1) {
        let Value::Text(name) = name else {
            bail!(InvalidField, "an attribute's name must be text")
        };
        wanted.push(name.as_str());
    }
    if wanted.len() > ATTRIBUTES_MAX {
        bail!(InvalidField, "ask for at most {ATTRIBUTES_MAX} attributes");
    }
    let mut all = object.current_attributes();
    // PyKMIP can't decode a Digest of version 1.0, so only a client that asks for that gets it.
    if ((wanted.is_empty() && context.minor > 0) || wanted.contains(&DIGEST)) && has_digest(&object)
    {
        all.set(DIGEST, digest(context, &object)?);
    }
    let place = |attribute: &Attribute| wanted.iter().position(|name| *name == attribute.name);
    all.0.retain(|attribute| {
        attribute.exists_in(context.minor) && (wanted.is_empty() || place(attribute).is_some())
    });
    all.0.sort_by_key(place);
    Ok(response(&object, all.0.iter().map(|it| it.to_item(context.store.dialect))))
}

pub(super) fn list(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    let object = context.object()?;
    let all = object.current_attributes();
    let mut names: Vec<&str> =
        all.0.iter().filter(|it| it.exists_in(context.minor)).map(|it| it.name.as_str()).collect();
    names.extend(has_digest(&object).then_some(DIGEST));
    names.sort_unstable();
    names.dedup();
    Ok(response(&object, names.into_iter().map(|name| tag::ATTRIBUTE_NAME.text(name))))
}

/// The gateway computes it from the key, so a key that it may not show has none.
fn has_digest(object: &ManagedObject) -> bool {
    !object.attributes.is(EXTRACTABLE, false) && !object.attributes.is(SENSITIVE, true)
}

fn digest(context: &OperationContext<'_>, object: &ManagedObject) -> Result<Value> {
    let Value::Bytes(material) = context.store.key_material(object, object.format)?.value else {
        bail!(GeneralFailure, "the key's own format is not a byte string");
    };
    let mut fields = vec![
        tag::HASHING_ALGORITHM.enumeration(SHA_256),
        tag::DIGEST_VALUE.bytes(Hash::Sha256.digest(&material)),
    ];
    fields.extend(
        (context.minor >= 1).then(|| tag::KEY_FORMAT_TYPE.enumeration(object.format as u32)),
    );
    Ok(Value::Structure(fields))
}

pub(super) fn add(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    let (mut object, Attribute { name, value, .. }) = (context.object()?, given(context)?);
    if changeable(&object, &name)? != ClientAccess::Multiple
        && object.attributes.get(&name).is_some()
    {
        bail!(IllegalOperation, "the object has {name} already: use Modify Attribute");
    }
    let added = object.attributes.add(&name, value)?;
    save(context, object, &added)
}

pub(super) fn modify(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    let (mut object, attribute) = (context.object()?, given(context)?);
    changeable(&object, &attribute.name)?;
    let place = position(&object, &attribute.name, attribute.index)?;
    object.attributes.0[place] = attribute.clone();
    save(context, object, &attribute)
}

pub(super) fn delete(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    let mut object = context.object()?;
    let name = tag::ATTRIBUTE_NAME.require(context.payload.text(tag::ATTRIBUTE_NAME)?)?;
    if !matches!(access(name)?, ClientAccess::Single | ClientAccess::Multiple) {
        bail!(PermissionDenied, "{name} can't be deleted");
    }
    let place =
        position(&object, name, context.payload.integer(tag::ATTRIBUTE_INDEX)?.unwrap_or(0))?;
    let deleted = object.attributes.0.remove(place);
    let answer = response(&object, [deleted.to_item(context.store.dialect)]);
    context.store.save([object]).map(|()| answer)
}

fn given(context: &OperationContext<'_>) -> Result<Attribute> {
    Attribute::parse(tag::ATTRIBUTE.require(context.payload.structure(tag::ATTRIBUTE)?)?)
}

fn position(object: &ManagedObject, name: &str, index: i32) -> Result<usize> {
    match object.attributes.0.iter().position(|it| it.name == name && it.index == index) {
        Some(place) => Ok(place),
        None => {
            bail!(ItemNotFound, "the object has no attribute {} with index {index}", quoted(name))
        }
    }
}

/// The attribute's rule, if it lets a client set it now.
fn changeable(object: &ManagedObject, name: &str) -> Result<ClientAccess> {
    match (access(name)?, object.state()) {
        (ClientAccess::Never | ClientAccess::AtCreation, _) => {
            bail!(PermissionDenied, "a client can't change {name}")
        }
        (ClientAccess::BeforeActivation, state @ ObjectState::Active)
        | (
            ClientAccess::BeforeActivation | ClientAccess::BeforeItsDate,
            state @ (ObjectState::Deactivated | ObjectState::Compromised),
        ) => {
            bail!(PermissionDenied, "{name} can't change while the object is {state:?}")
        }
        (ClientAccess::BeforeItsDate, _) if object.has_passed(name) => {
            bail!(PermissionDenied, "{name} has passed, and can't change any more")
        }
        (access, _) => Ok(access),
    }
}

fn save(
    context: &OperationContext<'_>,
    object: ManagedObject,
    changed: &Attribute,
) -> Result<Vec<Item>> {
    object.check_size()?;
    let answer = response(&object, [changed.to_item(context.store.dialect)]);
    context.store.save([object]).map(|()| answer)
}
