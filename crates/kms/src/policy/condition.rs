//! A statement's conditions: the operators and keys that the gateway knows.

use serde_json::Value;

use super::{Question, has_variable, malformed, strings};
use crate::error::Result;

/// The only condition key that is meant to have several values.
const CONTEXT_KEYS: &str = "kms:encryptioncontextkeys";

pub(super) struct Condition {
    operator: String,
    /// In lower case: the names of condition keys ignore case.
    key: String,
    values: Vec<String>,
}

impl Condition {
    pub(super) fn parse_all(block: &Value) -> Result<Vec<Self>> {
        let not_nested = || malformed(r#"a Condition has the form {"Operator": {"key": "value"}}"#);
        let mut all = Vec::new();
        for (operator, keys) in block.as_object().ok_or_else(not_nested)? {
            for (key, values) in keys.as_object().ok_or_else(not_nested)? {
                all.push(Self {
                    operator: operator.clone(),
                    key: key.to_lowercase(),
                    values: strings(values)?,
                });
            }
        }
        Ok(all)
    }

    /// `None` if the gateway does not know the operator or the key, if there is a policy variable, or if the
    /// request is ambiguous.
    pub(super) fn holds(&self, question: &Question<'_>) -> Option<bool> {
        let given = values_of(&self.key, question)?;
        if self.values.iter().chain([&self.key]).any(|text| has_variable(text)) {
            return None;
        }
        if self.operator == "Null" {
            let [wanted] = &self.values[..] else { return None };
            return Some(wanted.parse::<bool>().ok()? == given.is_empty());
        }
        let (set, operator) = self.operator.split_once(':').unwrap_or(("", &self.operator));
        let (compare, negated) = comparison(operator.strip_suffix("IfExists").unwrap_or(operator))?;
        let fits = |given: &&str| self.values.iter().any(|value| compare(value, given)) != negated;
        // `tenant=other` must not pass because `TENANT=own` stands beside it.
        if self.key != CONTEXT_KEYS && given.iter().any(fits) && !given.iter().all(fits) {
            return None;
        }
        let holds = match set {
            "ForAllValues" => given.iter().all(fits),
            "ForAnyValue" => given.iter().any(fits),
            "" if negated => given.iter().all(fits),
            "" => given.iter().any(fits),
            _ => return None,
        };
        Some(holds || (given.is_empty() && operator.ends_with("IfExists")))
    }
}

type Compare = fn(&str, &str) -> bool;

/// How an operator compares, and whether it negates that.
fn comparison(operator: &str) -> Option<(Compare, bool)> {
    let compare: Compare = match operator {
        "StringEquals" | "StringNotEquals" => str::eq,
        "StringEqualsIgnoreCase" | "StringNotEqualsIgnoreCase" | "Bool" => {
            |a, b| a.to_lowercase() == b.to_lowercase()
        }
        "StringLike" | "StringNotLike" | "ArnEquals" | "ArnNotEquals" | "ArnLike"
        | "ArnNotLike" => matches,
        _ => return None,
    };
    Some((compare, operator.contains("Not")))
}

/// The request's values for a condition key; `None` for an unknown key.
fn values_of<'a>(key: &str, question: &Question<'a>) -> Option<Vec<&'a str>> {
    let context = question.context.into_iter().flatten();
    if let Some(name) = key.strip_prefix("kms:encryptioncontext:") {
        return Some(
            context
                .filter(|(key, _)| key.to_lowercase() == name)
                .map(|(_, value)| *value)
                .collect(),
        );
    }
    if let Some(name) = key.strip_prefix("aws:resourcetag/") {
        let tags = question.key.tags.iter().filter(|(key, _)| key.to_lowercase() == name);
        return Some(tags.map(|(_, value)| value.as_str()).collect());
    }
    Some(match key {
        CONTEXT_KEYS => context.map(|(key, _)| *key).collect(),
        "kms:calleraccount" | "aws:principalaccount" => vec![question.account],
        "aws:principalarn" => vec![question.caller],
        "kms:keyspec" => vec![&question.key.spec],
        "kms:keyusage" => vec![&question.key.usage],
        // No service of AWS calls here for a user.
        "kms:viaservice" => Vec::new(),
        "kms:grantisforawsresource" => vec!["false"],
        _ => return None,
    })
}

/// Whether a text fits a pattern in which `*` is any characters and `?` is one.
pub(crate) fn matches(pattern: &str, text: &str) -> bool {
    let (mut pattern, mut text) = (pattern.chars(), text.chars());
    // Only the last star ever needs to take more.
    let mut star = None;
    loop {
        let rest = text.clone();
        match (pattern.next(), text.next()) {
            (Some('*'), _) if pattern.as_str().is_empty() => return true,
            (Some('*'), _) => {
                star = Some((pattern.clone(), rest.clone()));
                text = rest;
            }
            (wanted, None) => return wanted.is_none(),
            (Some(wanted), Some(given)) if wanted == given || wanted == '?' => {}
            _ => {
                let Some((after_star, taken)) = &mut star else { return false };
                taken.next();
                (pattern, text) = (after_star.clone(), taken.clone());
            }
        }
    }
}
