//! An operation's input, member by member: of the right type, within the model's limits.
//!
//! What fails is told in AWS's words for it, as an invalid request, which every operation declares.

use super::{Result, shown};
use crate::api_error::{ApiError, Code};
use crate::document::Document;

const FILTERS_MAX: usize = 30;

/// An operation's input, or a structure in it.
#[derive(Clone, Copy)]
pub(super) struct Input<'a>(&'a Document);

impl<'a> Input<'a> {
    pub(super) fn of(document: &'a Document) -> Self {
        Self(document)
    }

    pub(super) fn text(self, name: &str) -> Result<Option<&'a str>> {
        match self.0.member(name) {
            None => Ok(None),
            Some(Document::Text(text)) => Ok(Some(text)),
            Some(_) => Err(wrong_type(name, "a string")),
        }
    }

    pub(super) fn must_text(self, name: &str) -> Result<&'a str> {
        self.text(name)?.ok_or_else(|| missing(name))
    }

    /// A text that a check of the model holds for; `pattern` is the model's.
    pub(super) fn matching(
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

    pub(super) fn must_match(
        self,
        name: &str,
        pattern: &str,
        holds: impl FnOnce(&str) -> bool,
    ) -> Result<&'a str> {
        self.matching(name, pattern, holds)?.ok_or_else(|| missing(name))
    }

    /// One of an enum's names.
    pub(super) fn one_of(self, name: &str, names: &[&str]) -> Result<Option<&'a str>> {
        let text = self.text(name)?;
        match text {
            Some(text) if !names.contains(&text) => Err(ApiError::invalid(format!(
                "1 validation error detected: Value '{}' at '{}' failed to satisfy constraint: Member \
                 must satisfy enum value set: [{}]",
                shown(text),
                camel(name),
                names.join(", "),
            ))),
            text => Ok(text),
        }
    }

    pub(super) fn truth(self, name: &str) -> Result<Option<bool>> {
        match self.0.member(name) {
            None => Ok(None),
            Some(Document::Bool(is)) => Ok(Some(*is)),
            Some(_) => Err(wrong_type(name, "a boolean")),
        }
    }

    /// A number between 1 and `max`.
    pub(super) fn count(self, name: &str, max: i64) -> Result<Option<usize>> {
        let number = match self.0.member(name) {
            None => return Ok(None),
            Some(Document::Integer(number)) => *number,
            Some(_) => return Err(wrong_type(name, "a number")),
        };
        if (1..=max).contains(&number) {
            return Ok(Some(number as usize));
        }
        let (bound, limit) = if number < 1 { ("greater", 1) } else { ("less", max) };
        Err(ApiError::invalid(format!(
            "1 validation error detected: Value '{number}' at '{}' failed to satisfy constraint: Member \
             must have value {bound} than or equal to {limit}",
            camel(name)
        )))
    }

    /// A whole number that is not negative.
    pub(super) fn natural(self, name: &str) -> Result<Option<u64>> {
        match self.0.member(name) {
            None => Ok(None),
            Some(Document::Integer(number)) => u64::try_from(*number).map(Some).map_err(|_| {
                ApiError::invalid(format!(
                    "1 validation error detected: Value '{number}' at '{}' failed to satisfy \
                     constraint: Member must have value greater than or equal to 0",
                    camel(name)
                ))
            }),
            Some(_) => Err(wrong_type(name, "a number")),
        }
    }

    /// A time, in milliseconds since 1970.
    pub(super) fn time(self, name: &str) -> Result<Option<u64>> {
        match self.0.member(name) {
            None => Ok(None),
            Some(Document::Time(ms)) => Ok(Some(*ms)),
            // In JSON a time is a number of seconds. What is before 1970 is 1970.
            Some(Document::Integer(seconds)) => {
                Ok(Some(u64::try_from(*seconds).unwrap_or(0).saturating_mul(1000)))
            }
            Some(Document::Float(seconds)) => Ok(Some((seconds * 1000.0).round() as u64)),
            Some(_) => Err(wrong_type(name, "a time")),
        }
    }

    pub(super) fn structure(self, name: &str) -> Result<Option<Self>> {
        match self.0.member(name) {
            None => Ok(None),
            Some(found @ Document::Map(_)) => Ok(Some(Self(found))),
            Some(_) => Err(wrong_type(name, "a structure")),
        }
    }

    pub(super) fn list(
        self,
        name: &str,
        sizes: std::ops::RangeInclusive<usize>,
    ) -> Result<Option<&'a [Document]>> {
        let found = match self.0.member(name) {
            None => return Ok(None),
            Some(Document::List(list)) => list,
            Some(_) => return Err(wrong_type(name, "a list")),
        };
        if sizes.contains(&found.len()) {
            return Ok(Some(found));
        }
        let (bound, limit) = if found.len() < *sizes.start() {
            ("greater", sizes.start())
        } else {
            ("less", sizes.end())
        };
        Err(ApiError::invalid(format!(
            "1 validation error detected: Value at '{}' failed to satisfy constraint: Member must have \
             length {bound} than or equal to {limit}",
            camel(name)
        )))
    }

    pub(super) fn texts(
        self,
        name: &str,
        sizes: std::ops::RangeInclusive<usize>,
    ) -> Result<Option<Vec<&'a str>>> {
        let Some(list) = self.list(name, sizes)? else { return Ok(None) };
        list.iter().map(|item| text_of(item, name)).collect::<Result<_>>().map(Some)
    }

    /// `Filters`: a field's name and the values that pass. Only fields that are known may be named.
    pub(super) fn filters(self, known: &[&str]) -> Result<Vec<(&'a str, Vec<&'a str>)>> {
        let fields = match self.0.member("Filters") {
            None => return Ok(Vec::new()),
            Some(Document::Map(fields)) => fields,
            Some(_) => return Err(wrong_type("Filters", "a map")),
        };
        if fields.len() > FILTERS_MAX {
            return Err(ApiError::invalid(format!("There are more than {FILTERS_MAX} filters.")));
        }
        let mut filters = Vec::new();
        for (field, values) in fields {
            if !known.contains(&field.as_str()) {
                return Err(ApiError::invalid(format!(
                    "Invalid filter '{}'; the filters are {}.",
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

    /// `TagList`, or none: keys once each, and not Amazon's.
    pub(super) fn tags(self, name: &str) -> Result<Option<Vec<(&'a str, &'a str)>>> {
        let Some(list) = self.list(name, 1..=TAGS_MAX)? else { return Ok(None) };
        let mut tags: Vec<(&str, &str)> = Vec::new();
        for item in list {
            let tag = Self(item);
            let key = check_tag_key(tag.must_text("Key")?)?;
            let value = tag.must_text("Value")?;
            if value.chars().count() > 256 || !value.chars().all(is_tag_char) {
                return Err(no_match(value, "Value", TAG_PATTERN));
            }
            if key.to_ascii_lowercase().starts_with("aws:") {
                return Err(tag_error("Tag keys that begin with aws: are reserved."));
            }
            if tags.iter().any(|(known, _)| *known == key) {
                return Err(tag_error("A tag key appears twice."));
            }
            tags.push((key, value));
        }
        Ok(Some(tags))
    }

    /// `TagKeyList`.
    pub(super) fn tag_keys(self, name: &str) -> Result<Vec<&'a str>> {
        let keys = self.texts(name, 1..=TAGS_MAX)?.ok_or_else(|| missing(name))?;
        keys.into_iter().map(check_tag_key).collect()
    }
}

/// Of a resource, and of a request.
pub(super) const TAGS_MAX: usize = 50;
const TAG_PATTERN: &str = r"^([\p{L}\p{Z}\p{N}_.:/=+\-@]*)$";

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

pub(super) fn missing(name: &str) -> ApiError {
    ApiError::invalid(format!(
        "1 validation error detected: Value null at '{}' failed to satisfy constraint: Member must not \
         be null",
        camel(name)
    ))
}

fn no_match(value: &str, name: &str, pattern: &str) -> ApiError {
    ApiError::invalid(format!(
        "1 validation error detected: Value '{}' at '{}' failed to satisfy constraint: Member must \
         satisfy regular expression pattern: {pattern}",
        shown(value),
        camel(name)
    ))
}

fn wrong_type(name: &str, wanted: &str) -> ApiError {
    ApiError::new(Code::Serialization, format!("{} is not {wanted}.", shown(name)))
}

pub(super) fn tag_error(message: &str) -> ApiError {
    ApiError::new(Code::Tag, message)
}

/// As AWS writes members in its messages.
fn camel(name: &str) -> String {
    let mut chars = name.chars();
    chars.next().map_or_else(String::new, |first| first.to_lowercase().chain(chars).collect())
}
