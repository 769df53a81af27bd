//! AWS JSON 1.1: documents as JSON text.

use serde::{Serialize, Serializer};
use serde_json::Value;

use crate::document::{DEPTH_MAX, Document};

/// Decodes a request's body. An empty body has no members.
///
/// # Errors
/// The reason why it is malformed.
pub fn decode(bytes: &[u8]) -> Result<Document, String> {
    if bytes.is_empty() {
        return Ok(Document::Map(Vec::new()));
    }
    // The parser's limit of 128 levels protects the stack. Ours is stricter.
    let value: Value = serde_json::from_slice(bytes).map_err(|e| e.to_string())?;
    document(value, 0)
}

fn document(value: Value, depth: usize) -> Result<Document, String> {
    if depth > DEPTH_MAX {
        return Err(format!("more than {DEPTH_MAX} levels of nesting"));
    }
    Ok(match value {
        Value::Null => Document::Null,
        Value::Bool(is) => Document::Bool(is),
        Value::Number(number) => match number.as_i64() {
            Some(number) => Document::Integer(number),
            None => Document::Float(number.as_f64().unwrap_or(f64::NAN)),
        },
        Value::String(text) => Document::Text(text),
        Value::Array(values) => Document::List(
            values.into_iter().map(|value| document(value, depth + 1)).collect::<Result<_, _>>()?,
        ),
        Value::Object(members) => Document::Map(
            members
                .into_iter()
                .map(|(name, value)| Ok((name, document(value, depth + 1)?)))
                .collect::<Result<_, String>>()?,
        ),
    })
}

/// A reply's body. Times are seconds, with a fraction: strict SDKs take nothing else.
pub fn encode(document: &Document) -> Vec<u8> {
    let mut body = Vec::with_capacity(512);
    // Only a key that is not a string could fail.
    serde_json::to_writer(&mut body, document).map(|()| body).unwrap_or_default()
}

/// A document as a JSON value.
pub fn value(document: &Document) -> Value {
    serde_json::to_value(document).unwrap_or_default()
}

impl Serialize for Document {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Null => to.serialize_unit(),
            Self::Bool(is) => to.serialize_bool(*is),
            Self::Integer(number) => to.serialize_i64(*number),
            Self::Float(number) => to.serialize_f64(*number),
            Self::Text(text) => to.serialize_str(text),
            Self::Time(ms) => to.serialize_f64(*ms as f64 / 1000.0),
            Self::List(values) => to.collect_seq(values),
            Self::Map(members) => to.collect_map(members.iter().map(|(name, value)| (name, value))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_a_number_of_seconds_with_its_milliseconds() {
        assert_eq!(encode(&Document::Time(1_502_423_370_069)), b"1502423370.069");
    }

    #[test]
    fn deep_text_is_refused_and_not_followed() {
        let deep = |levels: usize| "[".repeat(levels) + &"]".repeat(levels);
        assert!(decode(deep(DEPTH_MAX).as_bytes()).is_ok());
        assert!(decode(deep(DEPTH_MAX + 2).as_bytes()).is_err());
        assert!(decode(deep(100_000).as_bytes()).is_err());
    }

    #[test]
    fn a_body_may_be_empty_and_must_not_be_cut() {
        assert_eq!(decode(b""), Ok(Document::Map(Vec::new())));
        assert!(decode(b"{\"ClusterId\": \"cl").is_err());
        assert!(decode(b"\xff\xfe").is_err());
    }
}
