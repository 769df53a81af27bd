//! Key policies: a pure function from a policy and a question to a verdict.
//!
//! Nothing is skipped in silence. An unknown element makes a policy malformed. An unknown condition denies: its `Allow`
//! does not apply, and its `Deny` does.

mod condition;
#[cfg(test)]
mod tests;

use serde_json::{Map, Value, json};
use strongroom_aws::error::shown;

use crate::account::Account;
use crate::ciphertext::Context;
use crate::error::{ApiError, MALFORMED_POLICY, Result};
use crate::key::KeyValue;
use condition::Condition;
pub(crate) use condition::matches;

/// The policy of a key that was given none: it trusts the account.
pub(crate) fn default(account: &Account) -> String {
    let statement = json!({
        "Sid": "Enable IAM User Permissions",
        "Effect": "Allow",
        "Principal": { "AWS": account.principal("root") },
        "Action": "kms:*",
        "Resource": "*",
    });
    format!(
        "{:#}",
        json!({ "Version": "2012-10-17", "Id": "key-default-1", "Statement": [statement] })
    )
}

/// May this caller do this with this key?
#[derive(Clone, Copy)]
pub(crate) struct Question<'a> {
    pub(crate) account: &'a str,
    /// An ARN in that account.
    pub(crate) caller: &'a str,
    /// Whether the caller gets what the policy allows to the account.
    pub(crate) has_right: bool,
    /// Without `kms:`.
    pub(crate) action: &'a str,
    pub(crate) resource: &'a str,
    pub(crate) key: &'a KeyValue,
    pub(crate) context: Option<&'a Context<'a>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Allow,
    Deny,
    /// No statement applies. A grant may still allow it.
    Silent,
}

pub(crate) struct Policy(Vec<Statement>);

impl Policy {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let document =
            strongroom_files::json::value(text.as_bytes()).map_err(|e| malformed(e.to_string()))?;
        if let Some(member) = strongroom_files::json::repeated(text.as_bytes()).first() {
            return Err(malformed(format!("{} appears twice", shown(member))));
        }
        let document = object(&document, &["Version", "Id", "Statement"])?;
        if document
            .get("Version")
            .is_some_and(|version| version != "2012-10-17" && version != "2008-10-17")
        {
            return Err(malformed("Version must be 2012-10-17"));
        }
        let statements =
            document.get("Statement").ok_or_else(|| malformed("it has no Statement"))?;
        one_or_many(statements)?.iter().map(Statement::parse).collect::<Result<_>>().map(Self)
    }

    pub(crate) fn decide(&self, question: &Question<'_>) -> Verdict {
        let action = ["kms:", question.action].concat().to_ascii_lowercase();
        let mut verdict = Verdict::Silent;
        for statement in self.0.iter().filter(|statement| statement.applies(&action, question)) {
            if statement.denies {
                return Verdict::Deny;
            }
            verdict = Verdict::Allow;
        }
        verdict
    }
}

struct Statement {
    denies: bool,
    principals: Element,
    /// In lower case.
    actions: Element,
    resources: Element,
    conditions: Vec<Condition>,
}

impl Statement {
    fn parse(value: &Value) -> Result<Self> {
        let known = [
            "Sid",
            "Effect",
            "Principal",
            "NotPrincipal",
            "Action",
            "NotAction",
            "Resource",
            "NotResource",
            "Condition",
        ];
        let members = object(value, &known)?;
        let denies = match members.get("Effect").and_then(Value::as_str) {
            Some("Allow") => false,
            Some("Deny") => true,
            _ => return Err(malformed("a statement's Effect must be Allow or Deny")),
        };
        let principals = Element::parse(members, "Principal", principals)?;
        if principals.negated && !denies {
            return Err(malformed("NotPrincipal needs the Effect Deny"));
        }
        Ok(Self {
            denies,
            principals,
            actions: Element::parse(members, "Action", actions)?,
            resources: Element::parse(members, "Resource", strings)?,
            conditions: members.get("Condition").map_or(Ok(Vec::new()), Condition::parse_all)?,
        })
    }

    fn applies(&self, action: &str, question: &Question<'_>) -> bool {
        // Naming the account denies all its users, allows those who have the right, and exempts none.
        let account_counts = !self.principals.negated && (self.denies || question.has_right);
        let is_account = |name: &str| {
            name.strip_prefix("arn:aws:iam::")
                .and_then(|rest| rest.strip_suffix(":root"))
                .unwrap_or(name)
                == question.account
        };
        // A pattern with a variable counts in the way that denies.
        let is_resource = |pattern: &str| match has_variable(pattern) {
            true => self.denies != self.resources.negated,
            false => matches(pattern, question.resource),
        };
        self.principals.fits(|name| {
            name == "*" || name == question.caller || (account_counts && is_account(name))
        }) && self.actions.fits(|pattern| matches(pattern, action))
            && self.resources.fits(is_resource)
            && self
                .conditions
                .iter()
                .all(|condition| condition.holds(question).unwrap_or(self.denies))
    }
}

/// `Action` or `NotAction`, and their like.
struct Element {
    negated: bool,
    values: Vec<String>,
}

impl Element {
    fn parse(
        members: &Map<String, Value>,
        name: &str,
        read: fn(&Value) -> Result<Vec<String>>,
    ) -> Result<Self> {
        match (members.get(name), members.get(&format!("Not{name}"))) {
            (Some(value), None) => Ok(Self { negated: false, values: read(value)? }),
            (None, Some(value)) => Ok(Self { negated: true, values: read(value)? }),
            _ => Err(malformed(format!("a statement needs either {name} or Not{name}"))),
        }
    }

    fn fits(&self, fits: impl Fn(&str) -> bool) -> bool {
        self.values.iter().any(|value| fits(value)) != self.negated
    }
}

fn has_variable(text: &str) -> bool {
    text.contains("${")
}

/// The AWS principals. No service or federated user ever calls here.
fn principals(value: &Value) -> Result<Vec<String>> {
    if value == "*" {
        return strings(value);
    }
    let names = object(value, &["AWS", "Service", "Federated"])?
        .get("AWS")
        .map_or(Ok(Vec::new()), strings)?;
    let is_account =
        |name: &str| name.len() == 12 && name.bytes().all(|byte| byte.is_ascii_digit());
    match names.iter().find(|name| {
        *name != "*" && !is_account(name) && (!name.starts_with("arn:") || name.contains('*'))
    }) {
        Some(name) => Err(malformed(format!(
            "the principal {} is not *, an account or a whole ARN",
            shown(name)
        ))),
        None => Ok(names),
    }
}

fn actions(value: &Value) -> Result<Vec<String>> {
    let checked = |action: String| match action == "*" || action.contains(':') {
        true => Ok(action.to_ascii_lowercase()),
        false => Err(malformed(format!("the action {} lacks its prefix kms:", shown(&action)))),
    };
    strings(value)?.into_iter().map(checked).collect()
}

fn strings(value: &Value) -> Result<Vec<String>> {
    let text = |value: &Value| match value {
        Value::String(text) => Ok(text.clone()),
        Value::Bool(_) | Value::Number(_) => Ok(value.to_string()),
        _ => Err(malformed("a value is neither a string nor a list of strings")),
    };
    one_or_many(value)?.iter().map(text).collect()
}

fn one_or_many(value: &Value) -> Result<&[Value]> {
    match value {
        Value::Array(many) if many.is_empty() => Err(malformed("a list is empty")),
        Value::Array(many) => Ok(many),
        one => Ok(std::slice::from_ref(one)),
    }
}

fn object<'a>(value: &'a Value, known: &[&str]) -> Result<&'a Map<String, Value>> {
    let members = value
        .as_object()
        .ok_or_else(|| malformed(format!("expected an object with {}", known.join(", "))))?;
    match members.keys().find(|name| !known.contains(&name.as_str())) {
        Some(name) => Err(malformed(format!("{} is none of {}", shown(name), known.join(", ")))),
        None => Ok(members),
    }
}

fn malformed(cause: impl std::fmt::Display) -> ApiError {
    ApiError::new(MALFORMED_POLICY, format!("The key policy is malformed: {cause}."))
}
