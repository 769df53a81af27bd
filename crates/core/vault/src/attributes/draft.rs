//! A template and an operation's defaults become the metadata of a new object.

use std::borrow::Cow;
use std::sync::OnceLock;

use cryptoki_sys::*;

use super::table::{self, AttributeSpec, AttributeStorage, ObjectKind, TemplateRule};
use super::value::{Attribute, invalid};
use super::{bip32, softhsm2};
use crate::limits::{META_VALUE_BYTES_MAX, TEMPLATE_ATTRIBUTES_MAX};
use crate::{AttributeFlags, ObjectMetadata, Personality, Refusal};

/// How an object is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CreationMethod {
    /// C_GenerateKey.
    Generate,
    /// The public key of C_GenerateKeyPair.
    GeneratePublic,
    /// The private key of C_GenerateKeyPair.
    GeneratePrivate,
    /// C_CreateObject.
    Create,
    /// C_UnwrapKey.
    Unwrap,
    /// C_DeriveKey.
    Derive,
}

impl CreationMethod {
    fn is_generated(self) -> bool {
        matches!(self, Self::Generate | Self::GeneratePublic | Self::GeneratePrivate)
    }
}

/// The plan of a new object. The engine makes or parses the key, and sets [`ObjectMetadata::size_bits`] and
/// [`ObjectMetadata::check_value`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectDraft {
    /// Metadata, except for the fields that come from the key.
    pub meta: ObjectMetadata,
    /// The template's attributes for the key itself, each once, its form checked: CKA_VALUE, CKA_VALUE_LEN,
    /// CKA_MODULUS_BITS, CKA_EC_PARAMS, … Wiped when dropped.
    pub given: Vec<Attribute>,
}

impl ObjectDraft {
    /// The template's value for an attribute of the key itself.
    #[must_use]
    pub fn given(&self, kind: u64) -> Option<&[u8]> {
        let attribute = self.given.iter().find(|attribute| attribute.kind == kind)?;
        Some(&attribute.value)
    }

    /// As [`ObjectDraft::given`], of a CK_ULONG.
    #[must_use]
    pub fn given_number(&self, kind: u64) -> Option<u64> {
        self.given.iter().find(|attribute| attribute.kind == kind)?.as_number()
    }
}

/// Checks a template and completes it.
///
/// `implied_class` and `implied_key_type` are what the mechanism makes; `mechanism` is kept as
/// CKA_KEY_GEN_MECHANISM of a generated key.
///
/// # Errors
/// - CKR_ATTRIBUTE_TYPE_INVALID: no attribute has this number.
/// - CKR_ATTRIBUTE_VALUE_INVALID: a value has the wrong form or is out of range.
/// - CKR_ATTRIBUTE_READ_ONLY: the HSM sets the attribute itself.
/// - CKR_TEMPLATE_INCOMPLETE: an attribute is missing that must be given.
/// - CKR_TEMPLATE_INCONSISTENT: attributes contradict one another, the object's sort, the mechanism
///   or the token's rules.
pub fn draft(
    origin: CreationMethod,
    personality: Personality,
    implied_class: Option<u64>,
    implied_key_type: Option<u64>,
    mechanism: Option<u64>,
    template: &[Attribute],
) -> Result<ObjectDraft, Refusal> {
    let template = as_read_by(personality, template)?;
    let template = without_repeats(&template)?;
    let class = chosen(&template, CKA_CLASS, "CKA_CLASS", implied_class)?
        .ok_or_else(|| incomplete("CKA_CLASS"))?;
    let key_type = match class {
        CKO_DATA => None,
        CKO_CERTIFICATE => Some(required(&template, CKA_CERTIFICATE_TYPE, "CKA_CERTIFICATE_TYPE")?),
        _ => chosen(&template, CKA_KEY_TYPE, "CKA_KEY_TYPE", implied_key_type)?,
    };
    if key_type.is_none() && matches!(class, CKO_SECRET_KEY | CKO_PUBLIC_KEY | CKO_PRIVATE_KEY) {
        return Err(incomplete("CKA_KEY_TYPE"));
    }
    let object_kind =
        ObjectKind::in_personality(personality, class, key_type).ok_or_else(|| {
            inconsistent("this combination of CKA_CLASS and CKA_KEY_TYPE is not supported")
        })?;
    if !exists(origin, object_kind) {
        return Err(inconsistent("this function cannot create an object of this class"));
    }

    let mut draft = ObjectDraft {
        meta: ObjectMetadata { class, key_type, ..ObjectMetadata::default() },
        given: Vec::new(),
    };
    for attribute in &template {
        let row = table::find_for(object_kind, attribute.kind).ok_or_else(|| {
            Refusal::new(
                CKR_ATTRIBUTE_TYPE_INVALID,
                format!("attribute {:#x} is not known", attribute.kind),
            )
        })?;
        row.check(personality, attribute)?;
        let rule = match bip32::is_misplaced(row.kind, key_type) {
            true => TemplateRule::Absent,
            false => row.rule(personality, origin, object_kind),
        };
        let misplaced = match personality {
            Personality::SoftHsm2 => softhsm2::misplaced_code(row.is_of(object_kind)),
            Personality::CloudHsm | Personality::Token => CKR_TEMPLATE_INCONSISTENT,
        };
        admit(row, rule, attribute, misplaced)?;
        if rule != TemplateRule::Absent {
            draft.put(row, attribute)?;
        }
    }
    for &(row, rule) in completion_rules(personality, origin, object_kind) {
        let absent = !template.iter().any(|attribute| attribute.kind == row.kind);
        match rule {
            TemplateRule::Mandatory if absent => return Err(incomplete(row.name)),
            TemplateRule::Optional(default) | TemplateRule::Only(default) if absent => {
                draft.set_flag(row, default);
            }
            TemplateRule::True => draft.set_flag(row, true),
            _ => {}
        }
    }
    if personality == Personality::SoftHsm2 {
        softhsm2::complete(&mut draft.meta);
    }
    draft.finish(origin, object_kind, mechanism)?;
    Ok(draft)
}

type RowRule = (&'static AttributeSpec, TemplateRule);

/// The rows that are mandatory or set a flag, in the table's order. They are cached, because a walk through the whole
/// table is a large part of making a session key.
fn completion_rules(
    personality: Personality,
    origin: CreationMethod,
    object_kind: ObjectKind,
) -> &'static [RowRule] {
    const PERSONALITIES: usize = Personality::SoftHsm2 as usize + 1;
    const METHODS: usize = CreationMethod::Derive as usize + 1;
    const KINDS: usize = ObjectKind::DhParameters as usize + 1;
    static CACHE: [[[OnceLock<Vec<RowRule>>; KINDS]; METHODS]; PERSONALITIES] =
        [const { [const { [const { OnceLock::new() }; KINDS] }; METHODS] }; PERSONALITIES];

    CACHE[personality as usize][origin as usize][object_kind as usize].get_or_init(|| {
        let rows = table::TABLE.iter().chain(table::own_rows(object_kind));
        rows.map(|row| (row, row.rule(personality, origin, object_kind)))
            .filter(|&(row, rule)| match rule {
                TemplateRule::Mandatory => true,
                TemplateRule::Optional(_) | TemplateRule::Only(_) | TemplateRule::True => {
                    is_flag(row)
                }
                TemplateRule::Absent | TemplateRule::ByHsm => false,
            })
            .collect()
    })
}

impl ObjectDraft {
    /// Puts one attribute where it belongs.
    fn put(&mut self, row: &AttributeSpec, attribute: &Attribute) -> Result<(), Refusal> {
        let value = &attribute.value;
        match row.storage {
            AttributeStorage::Class | AttributeStorage::Type => {}
            AttributeStorage::Flag(flag) => {
                self.meta.flags.set(flag, attribute.as_boolean().unwrap_or(false));
            }
            AttributeStorage::Label => self.meta.label.clone_from(value),
            AttributeStorage::Id => self.meta.cka_id.clone_from(value),
            AttributeStorage::More => {
                if value.len() > META_VALUE_BYTES_MAX {
                    return Err(invalid(row.name, "is longer than 4 KiB"));
                }
                if !value.is_empty() {
                    self.meta.more.insert(row.kind, value.clone());
                }
            }
            // The HSM sets these.
            AttributeStorage::GeneratedBy | AttributeStorage::Identity => {}
            AttributeStorage::CheckValue
            | AttributeStorage::Bits
            | AttributeStorage::Bytes
            | AttributeStorage::Public
            | AttributeStorage::Secret => {
                self.given.push(attribute.clone());
            }
        }
        Ok(())
    }

    fn set_flag(&mut self, row: &AttributeSpec, on: bool) {
        if let AttributeStorage::Flag(flag) = row.storage {
            self.meta.flags.set(flag, on);
        }
    }

    /// Sets the HSM's own attributes, and checks consistency.
    fn finish(
        &mut self,
        origin: CreationMethod,
        object_kind: ObjectKind,
        mechanism: Option<u64>,
    ) -> Result<(), Refusal> {
        let generated = origin.is_generated();
        let flags = &mut self.meta.flags;
        flags.set(AttributeFlags::LOCAL, generated);
        if object_kind.is_secret() {
            // PKCS#11 v3.1, section 4.9: CKA_ALWAYS_SENSITIVE is "CK_TRUE if key has always had the CKA_SENSITIVE
            // attribute set to CK_TRUE", CKA_NEVER_EXTRACTABLE likewise. A key that was once elsewhere has not; for a
            // derived one the engine consults its base.
            flags.set(
                AttributeFlags::ALWAYS_SENSITIVE,
                generated && flags.contains(AttributeFlags::SENSITIVE),
            );
            flags.set(
                AttributeFlags::NEVER_EXTRACTABLE,
                generated && !flags.contains(AttributeFlags::EXTRACTABLE),
            );
        }
        if generated {
            self.meta.generated_by = mechanism;
        }
        if object_kind == ObjectKind::RsaPublic
            && generated
            && self.given(CKA_PUBLIC_EXPONENT).is_none()
        {
            self.given.push(Attribute::new(CKA_PUBLIC_EXPONENT, [1, 0, 1]));
        }
        if let (Some(value), Some(length)) =
            (self.given(CKA_VALUE), self.given_number(CKA_VALUE_LEN))
            && value.len() as u64 != length
        {
            return Err(inconsistent("CKA_VALUE_LEN does not match the length of CKA_VALUE"));
        }
        match self.meta.over_limit() {
            None => Ok(()),
            Some(what) => Err(invalid(&format!("the template's {what}"), "is too long")),
        }
    }
}

/// Whether an operation can make objects of this sort.
fn exists(origin: CreationMethod, object_kind: ObjectKind) -> bool {
    match origin {
        CreationMethod::Generate if object_kind.is_domain_parameters() => true,
        CreationMethod::Generate | CreationMethod::Derive => {
            matches!(object_kind, ObjectKind::Aes | ObjectKind::OneLength | ObjectKind::Generic)
        }
        CreationMethod::GeneratePublic => {
            matches!(
                object_kind.column(),
                ObjectKind::EcPublic | ObjectKind::RsaPublic | ObjectKind::PqPublic
            )
        }
        CreationMethod::GeneratePrivate => {
            matches!(
                object_kind.column(),
                ObjectKind::EcPrivate | ObjectKind::RsaPrivate | ObjectKind::PqPrivate
            )
        }
        CreationMethod::Create => true,
        CreationMethod::Unwrap => object_kind.is_secret(),
    }
}

/// Whether the template may give this value. `misplaced` is the code for an attribute that it must not name.
fn admit(
    row: &AttributeSpec,
    rule: TemplateRule,
    attribute: &Attribute,
    misplaced: CK_RV,
) -> Result<(), Refusal> {
    match rule {
        TemplateRule::Mandatory | TemplateRule::Optional(_) | TemplateRule::True => Ok(()),
        TemplateRule::Only(value) if attribute.as_boolean() == Some(value) => Ok(()),
        TemplateRule::Only(value) => {
            Err(inconsistent(format!("{} must be {value} for this type of key", row.name)))
        }
        TemplateRule::Absent if attribute.as_boolean() == Some(false) && is_flag(row) => Ok(()),
        TemplateRule::Absent => {
            Err(Refusal::new(misplaced, format!("{} is not allowed in this template", row.name)))
        }
        TemplateRule::ByHsm => Err(Refusal::new(
            CKR_ATTRIBUTE_READ_ONLY,
            format!("{} is set by the HSM: remove it from the template", row.name),
        )),
    }
}

fn is_flag(row: &AttributeSpec) -> bool {
    matches!(row.storage, AttributeStorage::Flag(_))
}

/// A template as this personality reads it.
pub(super) fn as_read_by(
    personality: Personality,
    template: &[Attribute],
) -> Result<Cow<'_, [Attribute]>, Refusal> {
    if template.len() > TEMPLATE_ATTRIBUTES_MAX {
        return Err(inconsistent("the template has more than 128 attributes"));
    }
    Ok(match personality {
        Personality::SoftHsm2 => Cow::Owned(softhsm2::normalised(template)),
        Personality::CloudHsm | Personality::Token => Cow::Borrowed(template),
    })
}

/// The template with each attribute once.
///
/// PKCS#11 v3.1, section 4.1.1: "One example of an inconsistent template would be using a template
/// which specifies two different values for the same attribute."
fn without_repeats(template: &[Attribute]) -> Result<Vec<&Attribute>, Refusal> {
    let mut unique: Vec<&Attribute> = Vec::with_capacity(template.len());
    for attribute in template {
        match unique.iter().find(|other| other.kind == attribute.kind) {
            None => unique.push(attribute),
            Some(other) if other.value == attribute.value => {}
            Some(_) => {
                return Err(inconsistent("the template gives an attribute two different values"));
            }
        }
    }
    Ok(unique)
}

/// A number that the template gives or the mechanism implies; both must agree.
fn chosen(
    template: &[&Attribute],
    kind: u64,
    name: &str,
    implied: Option<u64>,
) -> Result<Option<u64>, Refusal> {
    let Some(attribute) = template.iter().find(|attribute| attribute.kind == kind) else {
        return Ok(implied);
    };
    let given = attribute.as_number().ok_or_else(|| invalid(name, "is not a CK_ULONG"))?;
    match implied {
        Some(implied) if implied != given => {
            Err(inconsistent(format!("{name} in the template does not match the mechanism")))
        }
        _ => Ok(Some(given)),
    }
}

fn required(template: &[&Attribute], kind: u64, name: &str) -> Result<u64, Refusal> {
    chosen(template, kind, name, None)?.ok_or_else(|| incomplete(name))
}

fn incomplete(name: &str) -> Refusal {
    Refusal::new(CKR_TEMPLATE_INCOMPLETE, format!("the template lacks {name}"))
}

pub(super) fn inconsistent(what: impl Into<String>) -> Refusal {
    Refusal::new(CKR_TEMPLATE_INCONSISTENT, what)
}

/// Checks metadata of a new object that comes with a command, whoever drafted it.
pub(crate) fn check_new(meta: &ObjectMetadata, personality: Personality) -> Result<(), Refusal> {
    let object_kind = ObjectKind::in_personality(personality, meta.class, meta.key_type)
        .ok_or_else(|| inconsistent("this object class and key type are not supported"))?;
    if let Some(what) = meta.over_limit() {
        return Err(Refusal::new(
            CKR_ATTRIBUTE_VALUE_INVALID,
            format!("the new object's {what} is too long"),
        ));
    }
    for row in table::TABLE {
        if let AttributeStorage::Flag(flag) = row.storage
            && meta.flags.contains(flag)
            && !row.is_of(object_kind)
        {
            return Err(inconsistent(format!("{} is not valid for this type of object", row.name)));
        }
    }
    for (&kind, value) in &meta.more {
        let row = table::find(kind)
            .filter(|row| row.storage == AttributeStorage::More && row.is_of(object_kind))
            .ok_or_else(|| {
                inconsistent(format!("attribute {kind:#x} is not valid for this object"))
            })?;
        row.check(personality, &Attribute::new(kind, value.clone()))?;
    }
    let flags = meta.flags;
    if personality == Personality::CloudHsm
        && object_kind.is_secret()
        && !flags.contains(AttributeFlags::PRIVATE)
    {
        return Err(inconsistent("CKA_PRIVATE must be true for private and secret keys"));
    }
    let contradicts = |always, now: bool| flags.contains(always) && !now;
    if contradicts(AttributeFlags::ALWAYS_SENSITIVE, flags.contains(AttributeFlags::SENSITIVE))
        || contradicts(
            AttributeFlags::NEVER_EXTRACTABLE,
            !flags.contains(AttributeFlags::EXTRACTABLE),
        )
    {
        return Err(inconsistent(
            "CKA_ALWAYS_SENSITIVE or CKA_NEVER_EXTRACTABLE contradicts the key",
        ));
    }
    Ok(())
}
