//! An operation's input, member by member: of the right type, within the model's limits.
//!
//! Each method fails with AWS's message for an invalid request. An absent member is `None`.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::RangeInclusive;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::document::Document;
use crate::error::{ApiError, ErrorCode, shown};

type Result<T> = std::result::Result<T, ApiError>;

const FILTERS_MAX: usize = 30;

/// An operation's input, or a structure in it.
#[derive(Clone, Copy)]
pub struct Input<'a>(&'a Document);

impl<'a> Input<'a> {
    /// Reads from this map.
    pub fn of(document: &'a Document) -> Self {
        Self(document)
    }

    /// A string.
    pub fn text(self, name: &str) -> Result<Option<&'a str>> {
        match self.0.member(name) {
            None => Ok(None),
            Some(Document::Text(text)) => Ok(Some(text)),
            Some(_) => Err(wrong_type(name, "a string")),
        }
    }

    /// A required string.
    pub fn must_text(self, name: &str) -> Result<&'a str> {
        self.text(name)?.ok_or_else(|| missing(name))
    }

    /// A string that passes a check. `pattern` is the model's.
    pub fn matching(
        self,
        name: &str,
        pattern: &str,
        holds: impl FnOnce(&str) -> bool,
    ) -> Result<Option<&'a str>> {
        match self.text(name)? {
            Some(text) if !holds(text) => Err(no_match(text, name, pattern)),
            text => Ok(text),
        }
    }

    /// A required string that passes a check.
    pub fn must_match(
        self,
        name: &str,
        pattern: &str,
        holds: impl FnOnce(&str) -> bool,
    ) -> Result<&'a str> {
        self.matching(name, pattern, holds)?.ok_or_else(|| missing(name))
    }

    /// One of an enum's names.
    pub fn one_of(self, name: &str, names: &[&str]) -> Result<Option<&'a str>> {
        match self.text(name)? {
            Some(text) if !names.contains(&text) => {
                let rule = format!("satisfy enum value set: [{}]", names.join(", "));
                Err(violation(&format!("Value '{}'", shown(text)), name, &rule))
            }
            text => Ok(text),
        }
    }

    /// A boolean.
    pub fn truth(self, name: &str) -> Result<Option<bool>> {
        match self.0.member(name) {
            None => Ok(None),
            Some(Document::Bool(is)) => Ok(Some(*is)),
            Some(_) => Err(wrong_type(name, "a boolean")),
        }
    }

    /// A number between 1 and `max`.
    pub fn count(self, name: &str, max: i64) -> Result<Option<usize>> {
        Ok(self.number(name, 1..=max)?.map(|number| number as usize))
    }

    /// A whole number that is not negative.
    pub fn natural(self, name: &str) -> Result<Option<u64>> {
        Ok(self.number(name, 0..=i64::MAX)?.map(i64::unsigned_abs))
    }

    fn number(self, name: &str, range: RangeInclusive<i64>) -> Result<Option<i64>> {
        match self.0.member(name) {
            None => Ok(None),
            Some(Document::Integer(number)) if range.contains(number) => Ok(Some(*number)),
            Some(Document::Integer(number)) => {
                let rule = format!("have value {}", broken_bound(*number, range));
                Err(violation(&format!("Value '{number}'"), name, &rule))
            }
            Some(_) => Err(wrong_type(name, "a number")),
        }
    }

    /// A time, in milliseconds since 1970.
    pub fn time(self, name: &str) -> Result<Option<u64>> {
        match self.0.member(name) {
            None => Ok(None),
            Some(Document::Time(ms)) => Ok(Some(*ms)),
            // In JSON a time is a number of seconds. An earlier time becomes 1970.
            Some(Document::Integer(seconds)) => {
                Ok(Some(u64::try_from(*seconds).unwrap_or(0).saturating_mul(1000)))
            }
            Some(Document::Float(seconds)) => Ok(Some((seconds * 1000.0).round() as u64)),
            Some(_) => Err(wrong_type(name, "a time")),
        }
    }

    /// A nested structure.
    pub fn structure(self, name: &str) -> Result<Option<Self>> {
        match self.0.member(name) {
            None => Ok(None),
            Some(found @ Document::Map(_)) => Ok(Some(Self(found))),
            Some(_) => Err(wrong_type(name, "a structure")),
        }
    }

    /// A list with this many items.
    pub fn list(self, name: &str, sizes: RangeInclusive<usize>) -> Result<Option<&'a [Document]>> {
        let found = match self.0.member(name) {
            None => return Ok(None),
            Some(Document::List(list)) => list,
            Some(_) => return Err(wrong_type(name, "a list")),
        };
        check_length(name, found.len(), sizes)?;
        Ok(Some(found))
    }

    /// A string with this many characters.
    pub fn sized(self, name: &str, sizes: RangeInclusive<usize>) -> Result<Option<&'a str>> {
        let Some(text) = self.text(name)? else { return Ok(None) };
        check_length(name, text.chars().count(), sizes)?;
        Ok(Some(text))
    }

    /// This many bytes, which JSON carries in Base64.
    pub fn blob(self, name: &str, sizes: RangeInclusive<usize>) -> Result<Option<Vec<u8>>> {
        let Some(text) = self.text(name)? else { return Ok(None) };
        let bytes = STANDARD.decode(text).map_err(|_| wrong_type(name, "Base64"))?;
        check_length(name, bytes.len(), sizes)?;
        Ok(Some(bytes))
    }

    /// A required blob.
    pub fn must_blob(self, name: &str, sizes: RangeInclusive<usize>) -> Result<Vec<u8>> {
        self.blob(name, sizes)?.ok_or_else(|| missing(name))
    }

    /// A map of strings, in the order of its keys.
    pub fn map(self, name: &str) -> Result<Option<BTreeMap<&'a str, &'a str>>> {
        let wrong = || wrong_type(name, "a map of strings");
        let Some(member) = self.0.member(name) else { return Ok(None) };
        let Document::Map(pairs) = member else { return Err(wrong()) };
        let pairs = pairs.iter().map(|(key, value)| match value {
            Document::Text(value) => Ok((key.as_str(), value.as_str())),
            _ => Err(wrong()),
        });
        pairs.collect::<Result<_>>().map(Some)
    }

    /// The names of all members.
    pub fn names(self) -> impl Iterator<Item = &'a str> {
        let members = if let Document::Map(members) = self.0 { &members[..] } else { &[] };
        members.iter().map(|(name, _)| name.as_str())
    }

    /// Whether a member is present.
    #[must_use]
    pub fn has(self, name: &str) -> bool {
        self.0.member(name).is_some()
    }

    /// A list with this many strings.
    pub fn texts(self, name: &str, sizes: RangeInclusive<usize>) -> Result<Option<Vec<&'a str>>> {
        let Some(list) = self.list(name, sizes)? else { return Ok(None) };
        list.iter().map(|item| text_of(item, name)).collect::<Result<_>>().map(Some)
    }

    /// `Filters`: a field's name and the values that pass. Only fields that are known may be named.
    pub fn filters(self, known: &[&str]) -> Result<Vec<(&'a str, Vec<&'a str>)>> {
        let fields = match self.0.member("Filters") {
            None => return Ok(Vec::new()),
            Some(Document::Map(fields)) => fields,
            Some(_) => return Err(wrong_type("Filters", "a map")),
        };
        if fields.len() > FILTERS_MAX {
            return Err(ApiError::invalid(format!(
                "Too many filters: the limit is {FILTERS_MAX}."
            )));
        }
        let mut filters = Vec::new();
        for (field, values) in fields {
            if !known.contains(&field.as_str()) {
                return Err(ApiError::invalid(format!(
                    "Invalid filter '{}'; valid filters are {}.",
                    shown(field),
                    known.join(", ")
                )));
            }
            let Document::List(values) = values else {
                return Err(wrong_type(field, "a list"));
            };
            let values = values.iter().map(|value| text_of(value, field)).collect::<Result<_>>()?;
            filters.push((field.as_str(), values));
        }
        Ok(filters)
    }

    /// A list of 1 to 50 tags with the members `Key` and `Value`.
    pub fn tags(self, name: &str) -> Result<Option<Vec<(&'a str, &'a str)>>> {
        self.list(name, 1..=TAGS_MAX)?.map(|list| Self::tags_of(list, ["Key", "Value"])).transpose()
    }

    /// Tags whose members have these names. Each key appears once, and none is Amazon's.
    pub fn tags_of(
        list: &'a [Document],
        [key, value_name]: [&str; 2],
    ) -> Result<Vec<(&'a str, &'a str)>> {
        let mut tags: Vec<(&str, &str)> = Vec::new();
        for item in list {
            let tag = Self(item);
            let key = check_tag_key(tag.must_text(key)?)?;
            let value = tag.must_text(value_name)?;
            if value.chars().count() > 256 || !value.chars().all(is_tag_char) {
                return Err(no_match(value, value_name, TAG_PATTERN));
            }
            if key.to_ascii_lowercase().starts_with("aws:") {
                return Err(tag_error("Tag keys that begin with aws: are reserved."));
            }
            if tags.iter().any(|(known, _)| *known == key) {
                return Err(tag_error("A tag key appears twice."));
            }
            tags.push((key, value));
        }
        Ok(tags)
    }

    /// `TagKeyList`.
    pub fn tag_keys(self, name: &str) -> Result<Vec<&'a str>> {
        let keys = self.texts(name, 1..=TAGS_MAX)?.ok_or_else(|| missing(name))?;
        keys.into_iter().map(check_tag_key).collect()
    }
}

/// The most tags of a resource or a request.
pub const TAGS_MAX: usize = 50;
const TAG_PATTERN: &str = r"^([\p{L}\p{Z}\p{N}_.:/=+\-@]*)$";

fn check_length(name: &str, length: usize, sizes: RangeInclusive<usize>) -> Result<()> {
    if sizes.contains(&length) {
        return Ok(());
    }
    Err(violation("Value", name, &format!("have length {}", broken_bound(length, sizes))))
}

/// The bound that a value outside the range breaks, in AWS's words.
fn broken_bound<T: PartialOrd + Display>(value: T, range: RangeInclusive<T>) -> String {
    let (min, max) = range.into_inner();
    let (bound, limit) = if value < min { ("greater", min) } else { ("less", max) };
    format!("{bound} than or equal to {limit}")
}

fn check_tag_key(key: &str) -> Result<&str> {
    let sound = (1..=128).contains(&key.chars().count()) && key.chars().all(is_tag_char);
    if sound { Ok(key) } else { Err(no_match(key, "Key", TAG_PATTERN)) }
}

/// `[\p{L}\p{Z}\p{N}_.:/=+\-@]`
fn is_tag_char(c: char) -> bool {
    let is_space = c.is_whitespace() && !c.is_control();
    c.is_alphanumeric() || is_space || "_.:/=+-@".contains(c)
}

fn text_of<'a>(item: &'a Document, name: &str) -> Result<&'a str> {
    match item {
        Document::Text(text) => Ok(text),
        _ => Err(wrong_type(name, "a list of strings")),
    }
}

/// The error for a required member that is absent.
pub fn missing(name: &str) -> ApiError {
    ApiError { is_missing_member: true, ..violation("Value null", name, "not be null") }
}

/// The error for a member that does not match the model's pattern.
pub fn no_match(value: &str, name: &str, pattern: &str) -> ApiError {
    let rule = format!("satisfy regular expression pattern: {pattern}");
    violation(&format!("Value '{}'", shown(value)), name, &rule)
}

/// AWS's error for a member that breaks a rule of the model.
fn violation(value: &str, name: &str, rule: &str) -> ApiError {
    ApiError::invalid(format!(
        "1 validation error detected: {value} at '{}' failed to satisfy constraint: Member must {rule}",
        camel(name)
    ))
}

fn wrong_type(name: &str, wanted: &str) -> ApiError {
    ApiError::new(ErrorCode::Serialization, format!("{} is not {wanted}.", shown(name)))
}

/// The error for a tag that breaks a rule.
pub fn tag_error(message: &str) -> ApiError {
    ApiError::new(ErrorCode::Tag, message)
}

/// A member's name as AWS writes it in messages and events.
pub fn camel(name: &str) -> String {
    let mut chars = name.chars();
    let mut text = String::with_capacity(name.len());
    text.extend(chars.next().into_iter().flat_map(char::to_lowercase));
    text + chars.as_str()
}
