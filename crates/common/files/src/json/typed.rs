//! From a JSON value to a Rust type. Serde tells a deserializer the fields of each struct, so this one can
//! apply the rule for unknown members at every depth, without a second list of names.

use std::cell::RefCell;

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Deserializer, Error as _, IntoDeserializer, Visitor};
use serde_json::{Error, Value};

use super::path::JsonPath;
use crate::ParseError;

pub(super) fn parse<T: DeserializeOwned>(value: &Value) -> Result<(T, Vec<String>), ParseError> {
    let notes = RefCell::default();
    let parsed = T::deserialize(JsonNode { value, path: JsonPath::Root, notes: &notes });
    let ParseDiagnostics { warnings, failure } = notes.take();
    let parsed = parsed.map_err(|error| failure.unwrap_or(ParseError(error.to_string())))?;
    Ok((parsed, warnings))
}

#[derive(Default)]
struct ParseDiagnostics {
    warnings: Vec<String>,
    /// The innermost error, with its path.
    failure: Option<ParseError>,
}

struct JsonNode<'a, 'p> {
    value: &'a Value,
    path: JsonPath<'p>,
    notes: &'a RefCell<ParseDiagnostics>,
}

impl<'a> JsonNode<'a, '_> {
    /// Visits the value. In an object, it visits only the `wanted` members.
    fn visit<V: Visitor<'a>>(
        &self,
        visitor: V,
        wanted: &dyn Fn(&str) -> bool,
    ) -> Result<V::Value, Error> {
        let node = |path, value| JsonNode { value, path, notes: self.notes };
        let visited = match self.value {
            Value::Array(items) => {
                let item = |(at, item)| node(JsonPath::Item(&self.path, at), item);
                SeqDeserializer::new(items.iter().enumerate().map(item)).deserialize_any(visitor)
            }
            Value::Object(members) => {
                let members = members.iter().filter(|(name, _)| wanted(name));
                let members = members.map(|(name, value)| {
                    (name.as_str(), node(JsonPath::Member(&self.path, name), value))
                });
                MapDeserializer::new(members).deserialize_any(visitor)
            }
            scalar => scalar.deserialize_any(visitor),
        };
        visited.inspect_err(|error| self.note(error))
    }

    fn note(&self, error: &Error) {
        let mut message = error.to_string();
        if let Value::String(text) = self.value {
            // Serde quotes a string of the wrong type, which may be a URL with a password.
            message = message.replace(&format!(" {text:?}"), "");
        }
        let colon = if matches!(self.path, JsonPath::Root) { "" } else { ": " };
        self.notes
            .borrow_mut()
            .failure
            .get_or_insert(ParseError(format!("{}{colon}{message}", self.path)));
    }
}

impl<'a> IntoDeserializer<'a, Error> for JsonNode<'a, '_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'a> Deserializer<'a> for JsonNode<'a, '_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        self.visit(visitor, &|_| true)
    }

    fn deserialize_option<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.value.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'a>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_struct<V: Visitor<'a>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let warnings = super::unknown(self.value, &self.path.to_string(), fields)
            .map_err(|error| Error::custom(self.notes.borrow_mut().failure.insert(error)))?;
        self.notes.borrow_mut().warnings.extend(warnings);
        self.visit(visitor, &|name| fields.contains(&name))
    }

    fn deserialize_enum<V: Visitor<'a>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.value.deserialize_enum(name, variants, visitor).inspect_err(|error| self.note(error))
    }

    serde::forward_to_deserialize_any! {
        <V: Visitor<'a>>
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit unit_struct seq tuple
        tuple_struct map identifier ignored_any
    }
}
