//! Create, Create Key Pair and Re-key, and the defaults of all new objects.
//! Each ends in one log entry, so nothing is ever half made.

use super::OperationContext;
use crate::error::{Result, bail};
use crate::objects::attributes::*;
use crate::objects::{ManagedObject, formats};
use crate::products::KmipDialect;
use crate::protocol::enums::{CryptographicAlgorithm, KeyFormatType, ObjectType, link, usage};
use crate::protocol::{Item, Value, tag};

pub(super) fn create(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    if object_type(context)? != ObjectType::SymmetricKey {
        bail!(InvalidField, "Create makes only symmetric keys: use Create Key Pair or Register");
    }
    let mut key =
        generated(context, ObjectType::SymmetricKey, template(context, tag::TEMPLATE_ATTRIBUTE)?)?;
    context.store.generate_symmetric(&mut key)?;
    let answer = vec![
        tag::OBJECT_TYPE.enumeration(ObjectType::SymmetricKey as u32),
        tag::UNIQUE_IDENTIFIER.text(&key.id),
    ];
    context.store.save([key]).map(|()| answer)
}

pub(super) fn create_key_pair(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    let common = template(context, tag::COMMON_TEMPLATE_ATTRIBUTE)?;
    let mut private =
        common.clone().merged(template(context, tag::PRIVATE_KEY_TEMPLATE_ATTRIBUTE)?)?;
    let mut public = common.merged(template(context, tag::PUBLIC_KEY_TEMPLATE_ATTRIBUTE)?)?;
    for name in [ALGORITHM, LENGTH, DOMAIN_PARAMETERS] {
        if let Some(value) = private.get(name).or(public.get(name)).cloned() {
            private.agree(name, value.clone())?;
            public.agree(name, value)?;
        }
    }
    let mut private = generated(context, ObjectType::PrivateKey, private)?;
    let mut public = generated(context, ObjectType::PublicKey, public)?;
    private.link(link::PUBLIC_KEY, &public.id)?;
    public.link(link::PRIVATE_KEY, &private.id)?;
    context.store.generate_pair(&mut private, &mut public)?;
    let answer = vec![
        tag::PRIVATE_KEY_UNIQUE_IDENTIFIER.text(&private.id),
        tag::PUBLIC_KEY_UNIQUE_IDENTIFIER.text(&public.id),
    ];
    context.store.save([private, public]).map(|()| answer)
}

/// The replacement takes the old key's names, and a copy of what else the client has set (KMIP 1.4, section 4.4).
pub(super) fn re_key(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    let mut old = context.object()?;
    if old.kind()? != ObjectType::SymmetricKey {
        bail!(IllegalOperation, "Re-key replaces only symmetric keys");
    }
    let mut copied = old.attributes.clone();
    copied.0.retain(|it| {
        it.name != LINK && access(&it.name).is_ok_and(|access| access != ClientAccess::Never)
    });
    copied.remove(ORIGINAL_CREATION_DATE);
    // The date of a Revoke is no schedule: the replacement would be deactivated from the start.
    if old.attributes.get(REVOCATION_REASON).is_some() {
        copied.remove(DEACTIVATION_DATE);
    }
    if let Some(offset) = context.payload.interval(tag::OFFSET)? {
        let activation = crate::now() + i64::from(offset);
        let shift = activation.saturating_sub(copied.number(ACTIVATION_DATE).unwrap_or(activation));
        for name in [PROCESS_START_DATE, PROTECT_STOP_DATE, DEACTIVATION_DATE] {
            if let Some(date) = copied.number(name) {
                copied.set(name, Value::DateTime(date.saturating_add(shift)));
            }
        }
        copied.set(ACTIVATION_DATE, Value::DateTime(activation));
    }
    let mut new = generated(
        context,
        ObjectType::SymmetricKey,
        copied.merged(template(context, tag::TEMPLATE_ATTRIBUTE)?)?,
    )?;
    old.attributes.remove(NAME);
    old.link(link::REPLACEMENT, &new.id)?;
    old.check_size()?;
    new.link(link::REPLACED, &old.id)?;
    context.store.generate_symmetric(&mut new)?;
    let answer = super::response(&new, []);
    context.store.save([old, new]).map(|()| answer)
}

pub(super) fn object_type(context: &OperationContext<'_>) -> Result<ObjectType> {
    ObjectType::of(tag::OBJECT_TYPE.require(context.payload.enumeration(tag::OBJECT_TYPE)?)?)
}

pub(super) fn template(context: &OperationContext<'_>, tag: tag::Tag) -> Result<AttributeList> {
    AttributeList::from_template(context.payload.structure(tag)?)
}

/// A new object whose key the HSM will generate.
pub(super) fn generated(
    context: &OperationContext<'_>,
    kind: ObjectType,
    mut attributes: AttributeList,
) -> Result<ManagedObject> {
    attributes.set(ORIGINAL_CREATION_DATE, Value::DateTime(crate::now()));
    new_object(context, kind, attributes, None)
}

/// Checks a client's attributes, and adds the defaults.
pub(super) fn new_object(
    context: &OperationContext<'_>,
    kind: ObjectType,
    mut attributes: AttributeList,
    registered_as: Option<KeyFormatType>,
) -> Result<ManagedObject> {
    if attributes
        .get(OPERATION_POLICY_NAME)
        .is_some_and(|name| *name != Value::Text("default".to_owned()))
    {
        bail!(
            InvalidField,
            "the only {OPERATION_POLICY_NAME} is \"default\": the owner shares objects by putting clients in a group"
        );
    }
    if context.store.dialect == KmipDialect::PyKmipServer {
        attributes.set(OPERATION_POLICY_NAME, Value::Text("default".to_owned()));
    }
    if !kind.is_public() {
        if attributes.is(EXTRACTABLE, true) && !context.may_fetch {
            bail!(
                PermissionDenied,
                "only a client that was added with --may-fetch can make an extractable key"
            );
        }
        attributes.set(
            EXTRACTABLE,
            Value::Boolean(context.may_fetch && !attributes.is(EXTRACTABLE, false)),
        );
        attributes.set(SENSITIVE, Value::Boolean(attributes.is(SENSITIVE, true)));
        // A database that stored a secret and could never read it would lose its data.
        if !kind.is_key() && attributes.is(EXTRACTABLE, false) {
            bail!(
                PermissionDenied,
                "an object of type {kind:?} must be extractable, and so needs a client that was added with --may-fetch"
            );
        }
        if kind == ObjectType::OpaqueObject && attributes.is(SENSITIVE, true) {
            bail!(InvalidField, "an opaque object can't be wrapped, so it can't be Sensitive");
        }
    }
    if let Some(limits) = attributes.get(USAGE_LIMITS) {
        attributes.set(USAGE_LIMITS, super::lifecycle::usage_limits(limits, None)?);
    }
    let algorithm = attributes
        .number(ALGORITHM)
        .and_then(|number| CryptographicAlgorithm::of(number as u32).ok());
    let is_rsa = algorithm == Some(CryptographicAlgorithm::Rsa);
    let default_mask = match kind {
        ObjectType::SymmetricKey if algorithm.is_some_and(|it| it.hmac_hash().is_some()) => {
            usage::MAC_GENERATE | usage::MAC_VERIFY
        }
        ObjectType::SymmetricKey => usage::ENCRYPT | usage::DECRYPT,
        ObjectType::PrivateKey => usage::SIGN | if is_rsa { usage::DECRYPT } else { 0 },
        ObjectType::PublicKey => usage::VERIFY | if is_rsa { usage::ENCRYPT } else { 0 },
        _ => 0,
    };
    if attributes.get(USAGE_MASK).is_none() {
        attributes.set(USAGE_MASK, Value::Integer(default_mask));
    }
    let object =
        ManagedObject::new(kind, attributes, formats::default_format(kind, is_rsa, registered_as))?;
    context.touched.borrow_mut().push(object.id.clone());
    object.check_size().map(|()| object)
}
