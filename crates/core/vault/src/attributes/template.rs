//! Templates that are themselves an attribute's value: CKA_WRAP_TEMPLATE, CKA_UNWRAP_TEMPLATE, CKA_DERIVE_TEMPLATE.

use cryptoki_sys::*;
use prost::Message;

use super::draft::{CreationMethod, inconsistent};
use super::table::{self, AttributeStorage, ValueType};
use super::value::Attribute;
use crate::guard::{AttackGuard, is_enforced};
use crate::limits::{META_VALUE_BYTES_MAX, NESTED_TEMPLATE_ATTRIBUTES_MAX};
use crate::{AttributeFlags, ObjectMetadata, Refusal};

/// It has the same tags as the wire's `Template`.
#[derive(PartialEq, Message)]
struct TemplateMessage {
    #[prost(message, repeated, tag = "1")]
    attributes: Vec<AttributeMessage>,
}

#[derive(PartialEq, Message)]
#[prost(skip_debug)]
struct AttributeMessage {
    #[prost(uint64, tag = "1")]
    kind: u64,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

impl std::fmt::Debug for AttributeMessage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "AttributeMessage({:#x})", self.kind)
    }
}

/// A template as an attribute's value. Empty for an empty template.
#[must_use]
pub fn encode_template(template: &[Attribute]) -> Vec<u8> {
    let attributes = template
        .iter()
        .map(|attribute| AttributeMessage { kind: attribute.kind, value: attribute.value.clone() })
        .collect();
    TemplateMessage { attributes }.encode_to_vec()
}

/// The template that is an attribute's value. Its attributes are known, have the right form, appear once, and are
/// neither templates nor key material.
///
/// # Errors
/// CKR_ATTRIBUTE_VALUE_INVALID.
pub fn decode_template(value: &[u8]) -> Result<Vec<Attribute>, Refusal> {
    let invalid = |what| Refusal::new(CKR_ATTRIBUTE_VALUE_INVALID, what);
    if value.len() > META_VALUE_BYTES_MAX {
        return Err(invalid("the nested template is longer than 4 KiB"));
    }
    let message =
        TemplateMessage::decode(value).map_err(|_| invalid("the nested template is malformed"))?;
    if message.attributes.len() > NESTED_TEMPLATE_ATTRIBUTES_MAX {
        return Err(invalid("the nested template has more than 32 attributes"));
    }
    let mut template: Vec<Attribute> = Vec::with_capacity(message.attributes.len());
    for AttributeMessage { kind, value } in message.attributes {
        let attribute = Attribute { kind, value };
        let row = table::find(kind)
            .filter(|row| {
                row.value_type != ValueType::Template && row.storage != AttributeStorage::Secret
            })
            .ok_or_else(|| invalid("the nested template has an unsupported attribute"))?;
        row.value_type.check(&attribute, row.name)?;
        if template.iter().any(|other| other.kind == kind) {
            return Err(invalid("the nested template has an attribute twice"));
        }
        template.push(attribute);
    }
    Ok(template)
}

/// The attributes that a key inherits from its unwrapping or base key, for [`merge`].
///
/// A wrapped key carries no attributes: the user who unwraps it chooses them. So a key that left under a trusted key
/// could return readable, or wrappable by any key (Bortolozzo and others, CCS 2010). Likewise, a derivation can be
/// repeated with other attributes. So both inherit their source's protection: sensitive, and wrapped by trusted keys
/// only.
#[must_use]
pub fn inherited(origin: CreationMethod, from: &ObjectMetadata) -> Vec<Attribute> {
    let guarded = match origin {
        CreationMethod::Unwrap => {
            from.class == CKO_SECRET_KEY && from.flags.contains(AttributeFlags::TRUSTED)
        }
        CreationMethod::Derive => from.flags.contains(AttributeFlags::WRAP_WITH_TRUSTED),
        _ => false,
    };
    if !guarded || !is_enforced(AttackGuard::Inheritance) {
        return Vec::new();
    }
    [CKA_SENSITIVE, CKA_WRAP_WITH_TRUSTED].map(|kind| Attribute::new(kind, [1])).to_vec()
}

/// The attributes that a private key of BIP-32 inherits from its parent or seed, for [`merge`].
///
/// An unhardened child's private key and its parent's extended public key give the parent's private key. So a child
/// is never easier to read or wrap. A seed's mechanisms and template concern its master key alone.
#[must_use]
pub fn inherited_by_child(parent: &ObjectMetadata) -> Vec<Attribute> {
    if !is_enforced(AttackGuard::Inheritance) {
        return Vec::new();
    }
    let restrictions = [
        (CKA_SENSITIVE, AttributeFlags::SENSITIVE, true),
        (CKA_EXTRACTABLE, AttributeFlags::EXTRACTABLE, false),
        (CKA_WRAP_WITH_TRUSTED, AttributeFlags::WRAP_WITH_TRUSTED, true),
        (CKA_PRIVATE, AttributeFlags::PRIVATE, true),
        (CKA_ALWAYS_AUTHENTICATE, AttributeFlags::ALWAYS_AUTHENTICATE, true),
    ];
    let flags =
        restrictions.into_iter().filter(|(_, flag, value)| parent.flags.contains(*flag) == *value);
    let lists = [CKA_ALLOWED_MECHANISMS, CKA_DERIVE_TEMPLATE]
        .into_iter()
        .filter(|_| parent.class == CKO_PRIVATE_KEY);
    let lists =
        lists.filter_map(|kind| Some(Attribute::new(kind, parent.more.get(&kind)?.clone())));
    flags.map(|(kind, _, value)| Attribute::boolean(kind, value)).chain(lists).collect()
}

/// The attributes of a base key's CKA_DERIVE_TEMPLATE, for [`merge`].
///
/// # Errors
/// As [`decode_template`].
pub fn derive_template(base: &ObjectMetadata) -> Result<Vec<Attribute>, Refusal> {
    base.more.get(&CKA_DERIVE_TEMPLATE).map_or(Ok(Vec::new()), |template| decode_template(template))
}

/// The caller's template with another key's additions: its CKA_UNWRAP_TEMPLATE or CKA_DERIVE_TEMPLATE, or the [`inherited`] attributes.
///
/// CloudHSM adds silently what the caller's template lacks; PKCS#11 v3.1, section 4.8, would have the caller's applied
/// after the key's, which is the same if they don't contradict each other.
///
/// # Errors
/// CKR_TEMPLATE_INCONSISTENT if both give an attribute, with different values.
pub fn merge(caller: &[Attribute], added: &[Attribute]) -> Result<Vec<Attribute>, Refusal> {
    let mut merged = caller.to_vec();
    for attribute in added {
        // The caller may give an attribute twice, and personality `softhsm2` would take the second value.
        let mut given = caller.iter().filter(|given| given.kind == attribute.kind);
        match given.clone().next() {
            None => merged.push(attribute.clone()),
            Some(_) if given.all(|given| given.value == attribute.value) => {}
            Some(_) => {
                let name = table::find(attribute.kind).map_or("an attribute", |row| row.name);
                return Err(inconsistent(format!(
                    "the new key inherits {name} from the unwrapping or base key, or from that key's \
                     CKA_UNWRAP_TEMPLATE or CKA_DERIVE_TEMPLATE: leave it out of the template"
                )));
            }
        }
    }
    Ok(merged)
}
