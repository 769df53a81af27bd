//! Attributes: their names, their types, and who may set them (KMIP 1.4, section 3).

use std::mem::discriminant;

use crate::error::{Result, bail, quoted};
use crate::products::KmipDialect;
use crate::protocol::{Item, Value, tag};

/// When a client may set an attribute.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClientAccess {
    Never,
    AtCreation,
    /// While the object is Pre-Active.
    BeforeActivation,
    /// While it is Pre-Active or Active, and the date has not passed.
    BeforeItsDate,
    /// One instance, which it may change and delete.
    Single,
    /// Any number of them.
    Multiple,
}

struct AttributeRule {
    name: &'static str,
    /// Any value of the right type.
    example: Value,
    access: ClientAccess,
    /// The first minor version that has it.
    since: i32,
}

const TEXT: Value = Value::Text(String::new());
const STRUCTURE: Value = Value::Structure(Vec::new());
const DATE: Value = Value::DateTime(0);
const INTEGER: Value = Value::Integer(0);
const ENUMERATION: Value = Value::Enumeration(0);
const BOOLEAN: Value = Value::Boolean(false);

macro_rules! attributes {
    ($($constant:ident $name:literal $example:ident $access:ident $since:literal;)*) => {
        $(pub(crate) const $constant: &str = $name;)*
        static RULES: &[AttributeRule] = &[$(AttributeRule { name: $constant, example: $example, access: ClientAccess::$access, since: $since }),*];
    };
}

attributes! {
    UNIQUE_IDENTIFIER "Unique Identifier" TEXT Never 0;
    OBJECT_TYPE "Object Type" ENUMERATION Never 0;
    STATE "State" ENUMERATION Never 0;
    DIGEST "Digest" STRUCTURE Never 0;
    INITIAL_DATE "Initial Date" DATE Never 0;
    LAST_CHANGE_DATE "Last Change Date" DATE Never 0;
    COMPROMISE_DATE "Compromise Date" DATE Never 0;
    COMPROMISE_OCCURRENCE_DATE "Compromise Occurrence Date" DATE Never 0;
    REVOCATION_REASON "Revocation Reason" STRUCTURE Never 0;
    ALWAYS_SENSITIVE "Always Sensitive" BOOLEAN Never 4;
    NEVER_EXTRACTABLE "Never Extractable" BOOLEAN Never 4;
    ALGORITHM "Cryptographic Algorithm" ENUMERATION AtCreation 0;
    LENGTH "Cryptographic Length" INTEGER AtCreation 0;
    CERTIFICATE_TYPE "Certificate Type" ENUMERATION AtCreation 0;
    CERTIFICATE_LENGTH "Certificate Length" INTEGER AtCreation 1;
    USAGE_MASK "Cryptographic Usage Mask" INTEGER AtCreation 0;
    DOMAIN_PARAMETERS "Cryptographic Domain Parameters" STRUCTURE AtCreation 0;
    OPERATION_POLICY_NAME "Operation Policy Name" TEXT AtCreation 0;
    USAGE_LIMITS "Usage Limits" STRUCTURE AtCreation 0;
    ORIGINAL_CREATION_DATE "Original Creation Date" DATE AtCreation 2;
    SENSITIVE "Sensitive" BOOLEAN AtCreation 4;
    EXTRACTABLE "Extractable" BOOLEAN AtCreation 4;
    ACTIVATION_DATE "Activation Date" DATE BeforeActivation 0;
    PROCESS_START_DATE "Process Start Date" DATE BeforeItsDate 0;
    PROTECT_STOP_DATE "Protect Stop Date" DATE BeforeItsDate 0;
    DEACTIVATION_DATE "Deactivation Date" DATE BeforeItsDate 0;
    CONTACT_INFORMATION "Contact Information" TEXT Single 0;
    DESCRIPTION "Description" TEXT Single 4;
    COMMENT "Comment" TEXT Single 4;
    NAME "Name" STRUCTURE Multiple 0;
    OBJECT_GROUP "Object Group" TEXT Multiple 0;
    LINK "Link" STRUCTURE Multiple 0;
    PARAMETERS "Cryptographic Parameters" STRUCTURE Multiple 0;
    APPLICATION_INFORMATION "Application Specific Information" STRUCTURE Multiple 0;
    ALTERNATIVE_NAME "Alternative Name" STRUCTURE Multiple 2;
}

fn rule(name: &str) -> Option<&'static AttributeRule> {
    RULES.iter().find(|rule| rule.name == name)
}

/// When a client may set the attribute with this name.
pub(crate) fn access(name: &str) -> Result<ClientAccess> {
    match rule(name) {
        Some(rule) => Ok(rule.access),
        None if name.starts_with("x-") => Ok(ClientAccess::Multiple),
        None => bail!(
            InvalidField,
            "the attribute {} is not supported. A custom attribute's name begins with x-",
            quoted(name)
        ),
    }
}

/// One instance of an attribute.
#[derive(Clone)]
pub(crate) struct Attribute {
    pub(crate) name: String,
    pub(crate) index: i32,
    pub(crate) value: Value,
}

impl Attribute {
    pub(crate) fn new(name: &str, value: Value) -> Self {
        Self { name: name.to_owned(), index: 0, value }
    }

    /// Reads the structure Attribute, whose name must be known and whose value must have its type.
    pub(crate) fn parse(structure: &Value) -> Result<Self> {
        let name = tag::ATTRIBUTE_NAME.require(structure.text(tag::ATTRIBUTE_NAME)?)?;
        let value = tag::ATTRIBUTE_VALUE.require(structure.field(tag::ATTRIBUTE_VALUE)?)?;
        access(name)?;
        if rule(name).is_some_and(|rule| discriminant(&rule.example) != discriminant(value)) {
            bail!(InvalidField, "the value of {name} has the wrong type");
        }
        if name == NAME {
            tag::NAME_VALUE.require(value.text(tag::NAME_VALUE)?)?;
        }
        let index = structure.integer(tag::ATTRIBUTE_INDEX)?.unwrap_or(0);
        Ok(Self { index, ..Self::new(name, value.clone()) })
    }

    pub(crate) fn to_item(&self, dialect: KmipDialect) -> Item {
        let index = (self.index != 0 || dialect == KmipDialect::PyKmipServer)
            .then(|| tag::ATTRIBUTE_INDEX.integer(self.index));
        let fields = [
            Some(tag::ATTRIBUTE_NAME.text(&self.name)),
            index,
            Some(tag::ATTRIBUTE_VALUE.with(self.value.clone())),
        ];
        tag::ATTRIBUTE.structure(fields.into_iter().flatten())
    }

    /// Whether a client of version 1.`minor` can decode it.
    pub(crate) fn exists_in(&self, minor: i32) -> bool {
        rule(&self.name).is_none_or(|rule| rule.since <= minor)
    }
}

/// The attributes of an object or a template.
#[derive(Clone, Default)]
pub(crate) struct AttributeList(pub(crate) Vec<Attribute>);

impl AttributeList {
    /// Reads a client's Template-Attribute.
    pub(crate) fn from_template(template: Option<&Value>) -> Result<Self> {
        let mut list = Self::default();
        let Some(template) = template else { return Ok(list) };
        template.allow_only(&[tag::ATTRIBUTE])?;
        for attribute in template.all(tag::ATTRIBUTE) {
            let Attribute { name, value, .. } = Attribute::parse(attribute)?;
            match access(&name)? {
                ClientAccess::Never => bail!(InvalidField, "only the server sets {name}"),
                ClientAccess::Multiple => drop(list.add(&name, value)?),
                _ => list.agree(&name, value)?,
            }
        }
        Ok(list)
    }

    pub(crate) fn all<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Value> {
        self.0.iter().filter(move |it| it.name == name).map(|it| &it.value)
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Value> {
        self.all(name).next()
    }

    /// The value of an Integer, an Enumeration or a Date-Time.
    pub(crate) fn number(&self, name: &str) -> Option<i64> {
        match self.get(name)? {
            Value::Integer(number) => Some((*number).into()),
            Value::Enumeration(number) => Some((*number).into()),
            Value::DateTime(seconds) => Some(*seconds),
            _ => None,
        }
    }

    pub(crate) fn is(&self, name: &str, value: bool) -> bool {
        self.get(name) == Some(&Value::Boolean(value))
    }

    /// The values of its Names.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.all(NAME).filter_map(|name| name.text(tag::NAME_VALUE).ok()?)
    }

    /// Adds an instance, and returns it.
    pub(crate) fn add(&mut self, name: &str, value: Value) -> Result<Attribute> {
        self.add_below(ATTRIBUTES_MAX, name, value)
    }

    pub(super) fn add_below(&mut self, max: usize, name: &str, value: Value) -> Result<Attribute> {
        if self.0.len() >= max {
            bail!(InvalidField, "an object can have at most {ATTRIBUTES_MAX} attributes");
        }
        let index = self
            .0
            .iter()
            .filter(|it| it.name == name)
            .map(|it| it.index.saturating_add(1))
            .max()
            .unwrap_or(0);
        let attribute = Attribute { index, ..Attribute::new(name, value) };
        self.0.push(attribute.clone());
        Ok(attribute)
    }

    /// Replaces all instances.
    pub(crate) fn set(&mut self, name: &str, value: Value) {
        self.remove(name);
        self.0.push(Attribute::new(name, value));
    }

    /// Sets an attribute that a request may give twice, but only with the same value.
    pub(crate) fn agree(&mut self, name: &str, value: Value) -> Result<()> {
        if self.get(name).is_some_and(|given| *given != value) {
            bail!(InvalidField, "{name} contradicts the key, or another part of the request");
        }
        self.set(name, value);
        Ok(())
    }

    pub(crate) fn remove(&mut self, name: &str) {
        self.0.retain(|it| it.name != name);
    }

    /// These attributes with `other`'s, which win where there is room for one only.
    pub(crate) fn merged(mut self, other: Self) -> Result<Self> {
        for Attribute { name, value, .. } in other.0 {
            if access(&name)? != ClientAccess::Multiple {
                self.set(&name, value);
            } else if self.all(&name).all(|known| *known != value) {
                self.add(&name, value)?;
            }
        }
        Ok(self)
    }
}

pub(crate) const ATTRIBUTES_MAX: usize = 256;
/// The links for which a full object still has room, so that Re-key can replace it.
pub(crate) const SPARE_LINKS: usize = 64;
