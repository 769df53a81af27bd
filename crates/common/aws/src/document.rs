//! The content of a request or reply, independent of the protocol.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// A value of AWS's protocols.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "the types of JSON")]
pub enum Document {
    Null,
    Bool(bool),
    Integer(i64),
    Float(f64),
    Text(String),
    /// Milliseconds since 1970: only in replies.
    Time(u64),
    List(Vec<Document>),
    /// In the model's order, with unique names.
    Map(Vec<(String, Document)>),
}

/// The deepest value that is read: the model's deepest request nests 4 levels.
pub const DEPTH_MAX: usize = 16;

impl Document {
    /// A member of a map; a member that is null counts as absent, as in AWS's protocols.
    pub fn member(&self, name: &str) -> Option<&Self> {
        let Self::Map(members) = self else { return None };
        let found = members.iter().find(|(known, _)| known == name).map(|(_, value)| value);
        found.filter(|value| **value != Self::Null)
    }

    /// A string.
    pub fn text(text: impl Into<String>) -> Self {
        Self::Text(text.into())
    }
}

/// A map for a reply, made member by member; absent values are left out.
#[derive(Default)]
pub struct DocumentBuilder(Vec<(String, Document)>);

impl DocumentBuilder {
    /// Adds a member.
    pub fn with(mut self, name: &str, value: Document) -> Self {
        self.0.push((name.to_owned(), value));
        self
    }

    /// Adds a string.
    pub fn text(self, name: &str, value: impl Into<String>) -> Self {
        self.with(name, Document::text(value))
    }

    /// Adds a member, if there is a value.
    pub fn with_if(self, name: &str, value: Option<Document>) -> Self {
        match value {
            Some(value) => self.with(name, value),
            None => self,
        }
    }

    /// Adds a string, if there is one.
    pub fn text_if(self, name: &str, value: Option<impl Into<String>>) -> Self {
        self.with_if(name, value.map(Document::text))
    }

    /// Adds bytes, in Base64.
    pub fn blob(self, name: &str, value: &[u8]) -> Self {
        self.text(name, STANDARD.encode(value))
    }

    /// Adds a list.
    pub fn list(self, name: &str, items: impl IntoIterator<Item = Document>) -> Self {
        self.with(name, Document::List(items.into_iter().collect()))
    }

    /// The finished map.
    pub fn done(self) -> Document {
        Document::Map(self.0)
    }
}
