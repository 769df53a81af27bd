//! One condition of a statement: an operator, a key, and values.

use serde_json::Value;

use super::keys::ConditionKey;
use super::operator::{Comparison, ConditionOperator, SetOperator};
use super::pattern::{PatternToken, ValueTemplate, VariableError};
use super::{AccessRequest, malformed, strings, template};
use crate::error::Result;

pub(super) struct Condition {
    /// The three parts as they were written.
    pub(super) operator_name: String,
    pub(super) key_name: String,
    pub(super) values: Vec<String>,
    /// `None` if the gateway does not know the operator, the key or a variable, or if a value is not of the operator's
    /// type.
    pub(super) test: Option<ConditionTest>,
}

/// A condition that the gateway can evaluate.
pub(super) struct ConditionTest {
    pub(super) operator: ConditionOperator,
    pub(super) key: ConditionKey,
    pub(super) values: Vec<ValueTemplate>,
}

impl Condition {
    pub(super) fn parse_all(block: &Value, has_variables: bool) -> Result<Vec<Self>> {
        let not_nested = || malformed(r#"a Condition has the form {"Operator": {"key": "value"}}"#);
        let mut all = Vec::new();
        for (operator, keys) in block.as_object().ok_or_else(not_nested)? {
            for (key, values) in keys.as_object().ok_or_else(not_nested)? {
                let values = strings(values)?;
                let test = ConditionTest::parse(operator, key, &values, has_variables);
                let (operator_name, key_name) = (operator.clone(), key.clone());
                all.push(Self { operator_name, key_name, values, test });
            }
        }
        Ok(all)
    }

    /// Whether a principal can meet it in one request and miss it in another.
    pub(super) fn depends_on_request(&self) -> bool {
        self.test.as_ref().is_some_and(|test| {
            !test.key.is_same_in_all_requests() || test.values.iter().any(|it| it.fixed().is_none())
        })
    }

    /// `None` if the gateway can't evaluate it, or if the request is ambiguous.
    pub(super) fn holds(&self, request: &AccessRequest<'_>) -> Option<bool> {
        let test = self.test.as_ref()?;
        let mut wanted = Vec::with_capacity(test.values.len());
        for value in &test.values {
            match value.resolve(request) {
                Ok(pattern) => wanted.push(pattern),
                Err(VariableError::Absent) => {}
                Err(VariableError::Ambiguous) => return None,
            }
        }
        test.holds_for(&wanted, &test.key.values(request))
    }
}

impl ConditionTest {
    fn parse(operator: &str, key: &str, values: &[String], has_variables: bool) -> Option<Self> {
        let (operator, key) = (ConditionOperator::parse(operator)?, ConditionKey::parse(key)?);
        let comparison = operator.comparison;
        // `Bool` compares any text, as it did when older policies were stored.
        let is_typed = |value: &String| {
            comparison == Comparison::Bool || comparison.type_error(value).is_none()
        };
        if !values.iter().all(is_typed) || (comparison == Comparison::Null && values.len() > 1) {
            return None;
        }
        let has_variables = has_variables && comparison.takes_variables();
        let values = values.iter().map(|value| template(value, has_variables));
        Some(Self { operator, key, values: values.collect::<Option<_>>()? })
    }

    /// Whether it holds if the request has the values `given`.
    pub(super) fn holds_for(
        &self,
        wanted: &[Vec<PatternToken>],
        given: &[impl AsRef<str>],
    ) -> Option<bool> {
        let ConditionOperator { set, comparison, negated, if_exists } = self.operator;
        if comparison == Comparison::Null {
            return comparison
                .compare(wanted.first()?, if given.is_empty() { "true" } else { "false" });
        }
        let mut fitting = 0;
        for given in given {
            let mut is_match = false;
            for wanted in wanted {
                is_match |= comparison.compare(wanted, given.as_ref())?;
            }
            fitting += usize::from(is_match != negated);
        }
        let (any, all) = (fitting > 0, fitting == given.len());
        // `tenant=other` must not pass because `TENANT=own` stands beside it.
        if !self.key.is_multivalued() && any && !all {
            return None;
        }
        let holds = match set {
            Some(SetOperator::ForAllValues) => all,
            None if negated => all,
            Some(SetOperator::ForAnyValue) | None => any,
        };
        Some(holds || (given.is_empty() && if_exists))
    }
}
