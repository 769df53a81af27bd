//! Finds the rules of a policy that can never match. The gateway refuses to store such a policy.
//!
//! A statement is at fault if it matches no request at all. One value of a list is at fault if the policy allows more
//! without it, as with a mistyped action in a `Deny`. Whatever only AWS has (its services, other accounts, its other
//! condition keys) counts as possible, so that a policy which was written for AWS works unchanged.

use strongroom_aws::error::shown;

use super::condition::{Condition, ConditionTest};
use super::keys::{ConditionKey, exists_at_aws};
use super::operator::{Comparison, ConditionOperator, SetOperator, date, number};
use super::pattern::{PatternToken, ValueTemplate, has_six_parts, matches, matches_tokens};
use super::principal::{KnownPrincipals, is_account_id};
use super::{Policy, Statement};
use crate::operations;

/// The most values of one key that are tried against its conditions.
const CANDIDATES_MAX: usize = 256;

/// The first fault of something.
type PolicyReview = Result<(), String>;

impl Policy {
    /// The first fault of each statement, as the policy of the key `key_arn`.
    pub(crate) fn faults(&self, key_arn: &str, principals: &KnownPrincipals) -> Vec<String> {
        let faults = (1..).zip(&self.statements).filter_map(|(number, statement)| {
            let fault = statement.review(key_arn, principals, self.has_variables).err()?;
            Some(format!("statement {number}: {fault}"))
        });
        faults.collect()
    }

    /// The parts that version 0.2.0 evaluated in another way.
    pub(crate) fn changes_since_0_2_0(&self) -> Vec<String> {
        let mut changes = Vec::new();
        for (number, statement) in (1..).zip(&self.statements) {
            let mut resources = statement.resources.values.iter();
            if resources.any(|(text, template)| text.contains("${") && template.is_some()) {
                changes.push(format!(
                    "statement {number}: the variable in its Resource {NOW_EVALUATED}"
                ));
            }
            for condition in &statement.conditions {
                let change = condition.change_since_0_2_0();
                changes.extend(
                    change.map(|it| format!("statement {number}: {} {it}", condition.name())),
                );
            }
        }
        changes
    }
}

const NOW_EVALUATED: &str = "is now evaluated; version 0.2.0 always denied access instead";

impl Statement {
    fn review(
        &self,
        key_arn: &str,
        principals: &KnownPrincipals,
        has_variables: bool,
    ) -> PolicyReview {
        self.review_principals(principals)?;
        self.review_actions()?;
        self.review_resources(key_arn, has_variables)?;
        for condition in &self.conditions {
            condition.review(self.denies, principals, has_variables)?;
        }
        self.review_combinations()
    }

    fn review_principals(&self, known: &KnownPrincipals) -> PolicyReview {
        let names = &self.principals.values;
        if names.is_empty() && !self.names_services {
            return Err("its Principal is empty".to_owned());
        }
        if self.principals.negated && names.iter().any(|name| name == "*") {
            return Err("NotPrincipal * exempts everyone".to_owned());
        }
        let mut arns = names.iter().filter(|name| *name != "*" && !is_account_id(name));
        arns.find_map(|arn| known.fault(arn)).map_or(Ok(()), Err)
    }

    fn review_actions(&self) -> PolicyReview {
        let actions = &self.actions;
        let is_unknown =
            |pattern: &&String| !operations::actions().any(|(name, _)| matches(pattern, &name));
        if self.denies != actions.negated
            && let Some(pattern) = actions.values.iter().find(is_unknown)
        {
            return Err(format!("'{}' matches no KMS action", shown(pattern)));
        }
        // AWS's own examples allow actions such as `kms:CreateKey`. That does no harm, unlike a `Deny` without effect.
        let mut possible =
            operations::actions().filter(|(_, is_on_key)| *is_on_key || !self.denies);
        if !possible.any(|(name, _)| actions.fits(|pattern| matches(pattern, &name))) {
            let listed = shown(&actions.values.join(", "));
            return Err(format!("its actions ({listed}) include none that a key policy decides"));
        }
        Ok(())
    }

    fn review_resources(&self, key_arn: &str, has_variables: bool) -> PolicyReview {
        let mut fixed = Vec::new();
        for (text, template) in &self.resources.values {
            review_variables(text, has_variables)?;
            fixed.push(template.as_ref().and_then(ValueTemplate::fixed));
        }
        // A pattern with a variable may match or not, whichever lets the statement apply.
        let is_named = fixed.iter().any(|pattern| match pattern {
            Some(pattern) => matches_tokens(pattern.iter().copied(), key_arn),
            None => !self.resources.negated,
        });
        if is_named == self.resources.negated {
            let listed: Vec<&str> = self.resources.values.iter().map(|(text, _)| &**text).collect();
            return Err(format!(
                "its resources ({}) leave out this key: in a key policy, use \"Resource\": \"*\"",
                shown(&listed.join(", "))
            ));
        }
        Ok(())
    }

    /// Looks for a key whose conditions no value satisfies together.
    fn review_combinations(&self) -> PolicyReview {
        let fixed: Vec<FixedCondition<'_>> =
            self.conditions.iter().filter_map(FixedCondition::of).collect();
        for (at, first) in fixed.iter().enumerate() {
            let key = &first.test.key;
            if fixed[..at].iter().any(|earlier| earlier.test.key == *key) {
                continue;
            }
            let group: Vec<_> = fixed.iter().filter(|other| other.test.key == *key).collect();
            let all_hold = |given: &[&String]| {
                group.iter().all(|it| it.test.holds_for(&it.patterns, given) == Some(true))
            };
            let Some(candidates) = candidates(key, &group) else { continue };
            let holds_if_absent = key.can_be_absent() && all_hold(&[]);
            if !holds_if_absent && !candidates.iter().any(|it| all_hold(&[it])) {
                return Err(format!(
                    "no value of {} satisfies its conditions",
                    shown(&first.condition.key_name)
                ));
            }
        }
        Ok(())
    }
}

/// A condition without variables.
struct FixedCondition<'a> {
    condition: &'a Condition,
    test: &'a ConditionTest,
    patterns: Vec<Vec<PatternToken>>,
}

impl<'a> FixedCondition<'a> {
    fn of(condition: &'a Condition) -> Option<Self> {
        let test = condition.test.as_ref()?;
        let patterns = test.values.iter().map(ValueTemplate::fixed).collect::<Option<_>>()?;
        Some(Self { condition, test, patterns })
    }
}

/// Values of which one satisfies all these conditions on `key`, if any value does. `None` if that is not known.
fn candidates(key: &ConditionKey, group: &[&FixedCondition<'_>]) -> Option<Vec<String>> {
    let text = |pattern: &Vec<PatternToken>| {
        pattern.iter().map(|token| token.character()).collect::<String>()
    };
    let has = |comparison: Comparison| {
        group.iter().filter(move |it| {
            it.test.operator.comparison == comparison && !it.test.operator.negated
        })
    };
    if has(Comparison::Null).any(|it| it.condition.values == ["true"]) {
        return Some(Vec::new());
    }
    if key.is_multivalued() {
        return None;
    }
    let listed = || Some(has(Comparison::Equals).next()?.patterns.iter().map(text).collect());
    let candidates: Vec<String> = key.domain().or_else(listed).or_else(|| around_bounds(group))?;
    (candidates.len() <= CANDIDATES_MAX).then_some(candidates)
}

/// If all conditions compare dates or all compare numbers: each bound, and a value on either side of it.
fn around_bounds(group: &[&FixedCondition<'_>]) -> Option<Vec<String>> {
    let comparisons =
        || group.iter().map(|it| it.test.operator.comparison).filter(|it| *it != Comparison::Null);
    let values = group.iter().flat_map(|it| &it.condition.values);
    comparisons().next()?;
    if comparisons().all(|it| matches!(it, Comparison::Date(_))) {
        let around = |at: i64| [at.saturating_sub(1), at, at.saturating_add(1)];
        return Some(
            values.filter_map(|it| date(it)).flat_map(around).map(|at| at.to_string()).collect(),
        );
    }
    let around = |at: f64| [at.next_down(), at, at.next_up()];
    let numbers = values.filter_map(|it| number(it)).flat_map(around).map(|at| at.to_string());
    comparisons().all(|it| matches!(it, Comparison::Numeric(_))).then(|| numbers.collect())
}

impl Condition {
    fn name(&self) -> String {
        format!("the condition {} on {}", shown(&self.operator_name), shown(&self.key_name))
    }

    fn review(
        &self,
        denies: bool,
        principals: &KnownPrincipals,
        has_variables: bool,
    ) -> PolicyReview {
        let (name, key_name) = (self.name(), self.key_name.to_lowercase());
        let operator = ConditionOperator::parse(&self.operator_name).ok_or_else(|| {
            format!("'{}' is not a condition operator", shown(&self.operator_name))
        })?;
        let is_single =
            ["kms:encryptioncontext:", "aws:requesttag/"].iter().any(|it| key_name.starts_with(it));
        if operator.set == Some(SetOperator::ForAllValues) && is_single {
            return Err(format!(
                "OverlyPermissiveCondition: {name} also holds for a request without that key. Remove ForAllValues"
            ));
        }
        let key = ConditionKey::parse(&self.key_name);
        if key.is_none() && !exists_at_aws(&self.key_name) {
            return Err(format!("'{}' is not a condition key", shown(&self.key_name)));
        }
        if operator.comparison == Comparison::Null && self.values.len() > 1 {
            return Err(format!("{name} takes one value"));
        }
        for value in &self.values {
            if let Some(expected) = operator.comparison.type_error(value) {
                return Err(format!(
                    "{name} has the value '{}', which is not {expected}",
                    shown(value)
                ));
            }
            review_variables(value, has_variables)?;
        }
        let Some(key) = key else { return Ok(()) };
        if let Some(needed) = needed_operator(&key, operator.comparison) {
            return Err(format!("{name} can never hold: use {needed}"));
        }
        let faults: Vec<_> = self
            .values
            .iter()
            .filter_map(|it| value_fault(&key, operator.comparison, it, principals))
            .collect();
        let all_are_dead = faults.len() == self.values.len() && !operator.negated;
        match faults.first() {
            Some(fault) if denies != operator.negated || all_are_dead => {
                Err(format!("in {name}, {fault}"))
            }
            _ => Ok(()),
        }
    }

    fn change_since_0_2_0(&self) -> Option<&'static str> {
        let test = self.test.as_ref()?;
        let comparison = test.operator.comparison;
        if !test.key.was_known_to_0_2_0()
            || matches!(
                comparison,
                Comparison::Numeric(_) | Comparison::Date(_) | Comparison::IpAddress
            )
            || self.values.iter().any(|value| value.contains("${"))
        {
            return Some(NOW_EVALUATED);
        }
        let has_wildcard_part = |value: &String| {
            value.matches(':').count() >= 5
                && value.split(':').take(5).any(|part| part.contains(['*', '?']))
        };
        (comparison == Comparison::Arn && self.values.iter().any(has_wildcard_part))
            .then_some("now matches the six parts of an ARN separately")
    }
}

fn review_variables(text: &str, has_variables: bool) -> PolicyReview {
    if text.contains("${") && !has_variables {
        return Err(format!("the variable in '{}' needs \"Version\": \"2012-10-17\"", shown(text)));
    }
    match ValueTemplate::parse(text) {
        Err(variable) if !exists_at_aws(variable.split(',').next().unwrap_or_default().trim()) => {
            Err(format!("'{}' is not a policy variable", shown(variable)))
        }
        _ => Ok(()),
    }
}

/// The kind of operator that a key needs, if `comparison` does not fit its values.
fn needed_operator(key: &ConditionKey, comparison: Comparison) -> Option<&'static str> {
    use Comparison::{Arn, Bool, Date, Equals, EqualsIgnoreCase, IpAddress, Like, Null, Numeric};
    use ConditionKey as Key;
    match (key, comparison) {
        (_, Null)
        | (Key::EncryptionContext(_) | Key::ResourceTag(_), _)
        | (Key::SourceIp, IpAddress)
        | (Key::CurrentTime | Key::EpochTime, Date(_))
        | (Key::EpochTime | Key::PendingWindow | Key::Account, Numeric(_))
        | (Key::SecureTransport | Key::GrantIsForAwsResource, Bool)
        | (Key::PrincipalArn, Arn) => None,
        (Key::SourceIp, _) => Some("IpAddress or NotIpAddress"),
        (Key::CurrentTime | Key::EpochTime, _) => Some("a Date operator"),
        (_, Equals | EqualsIgnoreCase | Like) => None,
        _ => Some("a String operator"),
    }
}

/// Why no value of `key` matches a policy's `value`.
fn value_fault(
    key: &ConditionKey,
    comparison: Comparison,
    value: &str,
    principals: &KnownPrincipals,
) -> Option<String> {
    let pattern = ValueTemplate::parse(value).ok()?.fixed()?;
    let has_wildcards =
        matches!(comparison, Comparison::Like | Comparison::Arn) && value.contains(['*', '?']);
    let (is_text, quoted) = (comparison.takes_variables(), format!("'{}'", shown(value)));
    if comparison == Comparison::Arn && value != "*" && !has_six_parts(&pattern) {
        return Some(format!("{quoted} does not have the six parts of an ARN"));
    }
    if let Some(domain) = key.domain().filter(|_| is_text) {
        let is_possible = domain.iter().any(|it| comparison.compare(&pattern, it) == Some(true));
        return (!is_possible).then(|| format!("{quoted} is not one of {}", domain.join(", ")));
    }
    match key {
        _ if has_wildcards || !is_text => None,
        ConditionKey::PrincipalArn if comparison != Comparison::EqualsIgnoreCase => {
            principals.condition_fault(value)
        }
        ConditionKey::Account if !is_account_id(value) => {
            Some(format!("{quoted} is not an account id"))
        }
        ConditionKey::RequestAlias | ConditionKey::ResourceAliases
            if !value.to_lowercase().starts_with("alias/") =>
        {
            Some(format!("{quoted} does not begin with alias/"))
        }
        _ => None,
    }
}
