//! The fields of a query string or a posted form.

use strongroom_aws::encoding::{form_value, percent_encode};

/// Names and values, in the order sent.
pub(crate) struct Form(Vec<(String, String)>);

impl Form {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let pairs = text.split('&').filter_map(|pair| pair.split_once('='));
        pairs
            .map(|(name, value)| Ok((form_value(name)?, form_value(value)?)))
            .collect::<Result<_, _>>()
            .map(Self)
    }

    /// Every value of a field, trimmed.
    pub(crate) fn all(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(known, _)| known == name).map(|(_, value)| value.trim())
    }

    /// A field's value, unless it is missing or empty.
    pub(crate) fn filled(&self, name: &'static str) -> Option<&str> {
        self.all(name).find(|value| !value.is_empty())
    }

    /// A field's value; empty if it is missing.
    pub(crate) fn text(&self, name: &'static str) -> &str {
        self.filled(name).unwrap_or_default()
    }

    /// A link to the same page with one field changed.
    pub(crate) fn link_with(&self, name: &str, value: &str) -> String {
        let kept = self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let fields = kept.filter(|(known, _)| *known != name).chain([(name, value)]);
        let fields: Vec<_> = fields
            .map(|(name, value)| format!("{}={}", percent_encode(name), percent_encode(value)))
            .collect();
        format!("?{}", fields.join("&"))
    }
}
