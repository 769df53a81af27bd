//! A decoded item, and typed access to the fields of a structure.

use super::Tag;
use crate::error::{Error, Result, ResultReason, bail};

/// A tag and its value. It has no `Debug`, because it may hold a key.
#[derive(Clone, PartialEq)]
pub(crate) struct Item {
    pub(crate) tag: Tag,
    pub(crate) value: Value,
}

#[derive(Clone, PartialEq)]
pub(crate) enum Value {
    Structure(Vec<Item>),
    Integer(i32),
    LongInteger(i64),
    /// Two's complement, big-endian, in a multiple of 8 bytes.
    BigInteger(Vec<u8>),
    Enumeration(u32),
    Boolean(bool),
    Text(String),
    Bytes(Vec<u8>),
    /// Seconds since 1970.
    DateTime(i64),
    /// Seconds.
    Interval(u32),
}

impl Tag {
    pub(crate) fn with(self, value: Value) -> Item {
        Item { tag: self, value }
    }

    pub(crate) fn structure(self, fields: impl IntoIterator<Item = Item>) -> Item {
        self.with(Value::Structure(fields.into_iter().collect()))
    }

    pub(crate) fn integer(self, number: i32) -> Item {
        self.with(Value::Integer(number))
    }

    pub(crate) fn enumeration(self, number: u32) -> Item {
        self.with(Value::Enumeration(number))
    }

    pub(crate) fn text(self, text: impl Into<String>) -> Item {
        self.with(Value::Text(text.into()))
    }

    pub(crate) fn bytes(self, bytes: impl Into<Vec<u8>>) -> Item {
        self.with(Value::Bytes(bytes.into()))
    }

    /// For a big-endian number without a sign.
    pub(crate) fn big_integer(self, magnitude: &[u8]) -> Item {
        let mut bytes = vec![0; 8 - magnitude.len() % 8];
        bytes.extend(magnitude);
        self.with(Value::BigInteger(bytes))
    }

    /// The value of a field that must be there.
    pub(crate) fn require<T>(self, value: Option<T>) -> Result<T> {
        value.ok_or_else(|| {
            Error::new(ResultReason::MissingData, format!("the request lacks {self}"))
        })
    }
}

macro_rules! typed_fields {
    ($($method:ident: $variant:ident($value:ident) -> $type:ty = $result:expr;)*) => {$(
        /// The field with this tag, if there is one. Another type is an error.
        pub(crate) fn $method(&self, tag: Tag) -> Result<Option<$type>> {
            match self.field(tag)? {
                None => Ok(None),
                Some(Self::$variant($value)) => Ok(Some($result)),
                Some(_) => bail!(InvalidField, "{tag} must have the type {}", stringify!($variant)),
            }
        }
    )*};
}

impl Value {
    /// Empty unless it is a structure.
    pub(crate) fn fields(&self) -> &[Item] {
        match self {
            Self::Structure(fields) => fields,
            _ => &[],
        }
    }

    /// The fields with a tag that may be repeated.
    pub(crate) fn all(&self, tag: Tag) -> impl Iterator<Item = &Self> {
        self.fields().iter().filter(move |field| field.tag == tag).map(|field| &field.value)
    }

    /// The field with a tag that may not be repeated.
    pub(crate) fn field(&self, tag: Tag) -> Result<Option<&Self>> {
        let mut found = self.all(tag);
        match (found.next(), found.next()) {
            (first, None) => Ok(first),
            _ => bail!(InvalidMessage, "{tag} is given twice"),
        }
    }

    pub(crate) fn structure(&self, tag: Tag) -> Result<Option<&Self>> {
        match self.field(tag)? {
            found @ (None | Some(Self::Structure(_))) => Ok(found),
            Some(_) => bail!(InvalidField, "{tag} must have the type Structure"),
        }
    }

    typed_fields! {
        integer: Integer(number) -> i32 = *number;
        long_integer: LongInteger(number) -> i64 = *number;
        enumeration: Enumeration(number) -> u32 = *number;
        boolean: Boolean(value) -> bool = *value;
        text: Text(text) -> &str = text;
        bytes: Bytes(bytes) -> &[u8] = bytes;
        date: DateTime(seconds) -> i64 = *seconds;
        interval: Interval(seconds) -> u32 = *seconds;
    }

    /// An integer that counts something.
    pub(crate) fn count(&self, tag: Tag) -> Result<Option<usize>> {
        match self.integer(tag)?.map(usize::try_from).transpose() {
            Ok(count) => Ok(count),
            Err(_) => bail!(InvalidField, "{tag} must not be negative"),
        }
    }

    /// Refuses any other standard field: to ignore one would be to answer another request.
    pub(crate) fn allow_only(&self, known: &[Tag]) -> Result<()> {
        match self
            .fields()
            .iter()
            .find(|field| !known.contains(&field.tag) && !field.tag.is_extension())
        {
            None => Ok(()),
            Some(Item { tag, .. }) => {
                bail!(FeatureNotSupported, "{tag} is not supported here: leave it out")
            }
        }
    }
}
