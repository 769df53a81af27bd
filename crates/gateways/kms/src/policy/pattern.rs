//! IAM's patterns: the wildcards `*` and `?`, the six parts of an ARN, and policy variables.

use super::AccessRequest;
use super::keys::ConditionKey;

/// One character of a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PatternToken {
    Literal(char),
    /// `?`
    AnyOne,
    /// `*`
    AnyMany,
}

impl PatternToken {
    fn of(character: char) -> Self {
        match character {
            '*' => Self::AnyMany,
            '?' => Self::AnyOne,
            other => Self::Literal(other),
        }
    }

    /// As it was written, for operators without wildcards.
    pub(super) fn character(self) -> char {
        match self {
            Self::Literal(character) => character,
            Self::AnyOne => '?',
            Self::AnyMany => '*',
        }
    }
}

/// A policy's value, which may have variables such as `${aws:username}`.
#[derive(Debug)]
pub(super) struct ValueTemplate(Vec<TemplatePart>);

#[derive(Debug)]
enum TemplatePart {
    Fixed(PatternToken),
    Variable { key: ConditionKey, default: Option<String> },
}

impl ValueTemplate {
    /// Returns the variable that the gateway does not know as the error.
    pub(super) fn parse(mut text: &str) -> Result<Self, &str> {
        let mut parts = Vec::new();
        while let Some((before, rest)) = text.split_once("${") {
            parts.extend(before.chars().map(PatternToken::of).map(TemplatePart::Fixed));
            let (variable, after) = rest.split_once('}').ok_or(rest)?;
            parts.push(TemplatePart::of_variable(variable).ok_or(variable)?);
            text = after;
        }
        parts.extend(text.chars().map(PatternToken::of).map(TemplatePart::Fixed));
        Ok(Self(parts))
    }

    /// The pattern, if it has no variable.
    pub(super) fn fixed(&self) -> Option<Vec<PatternToken>> {
        self.0
            .iter()
            .map(|part| if let TemplatePart::Fixed(token) = part { Some(*token) } else { None })
            .collect()
    }

    /// The pattern for a request. The values of variables are never wildcards.
    pub(super) fn resolve(
        &self,
        request: &AccessRequest<'_>,
    ) -> Result<Vec<PatternToken>, VariableError> {
        let mut tokens = Vec::with_capacity(self.0.len());
        for part in &self.0 {
            match part {
                TemplatePart::Fixed(token) => tokens.push(*token),
                TemplatePart::Variable { key, default } => {
                    let values = key.values(request);
                    if values.iter().any(|value| *value != values[0]) {
                        return Err(VariableError::Ambiguous);
                    }
                    let value = values.first().map(AsRef::as_ref).or(default.as_deref());
                    tokens.extend(
                        value.ok_or(VariableError::Absent)?.chars().map(PatternToken::Literal),
                    );
                }
            }
        }
        Ok(tokens)
    }
}

/// Why a variable has no value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VariableError {
    /// The request lacks its key, so the pattern matches nothing.
    Absent,
    /// The request has its key in two spellings, with different values.
    Ambiguous,
}

impl TemplatePart {
    /// `key`, `key, 'default'`, or a character that would otherwise be special.
    fn of_variable(text: &str) -> Option<Self> {
        if let "*" | "?" | "$" = text {
            return text.chars().next().map(PatternToken::Literal).map(Self::Fixed);
        }
        let (name, default) = match text.split_once(',') {
            Some((name, quoted)) => {
                (name, Some(quoted.trim().strip_prefix('\'')?.strip_suffix('\'')?.to_owned()))
            }
            None => (text, None),
        };
        let key = ConditionKey::parse(name.trim()).filter(|key| !key.is_multivalued())?;
        Some(Self::Variable { key, default })
    }
}

/// Whether a text fits a pattern in which `*` is any characters and `?` is one.
pub(super) fn matches(pattern: &str, text: &str) -> bool {
    matches_tokens(pattern.chars().map(PatternToken::of), text)
}

/// The same for an ARN. See [`matches_arn_tokens`].
pub(crate) fn matches_arn(pattern: &str, arn: &str) -> bool {
    matches_arn_tokens(&pattern.chars().map(PatternToken::of).collect::<Vec<_>>(), arn)
}

/// Matches the six parts of an ARN separately, so that no wildcard spans a colon between two of them. A pattern with
/// fewer parts matches as a whole: stored policies and the external key store may have one.
pub(super) fn matches_arn_tokens(pattern: &[PatternToken], arn: &str) -> bool {
    if !has_six_parts(pattern) {
        return matches_tokens(pattern.iter().copied(), arn);
    }
    let mut parts = arn.splitn(6, ':');
    arn_parts(pattern)
        .all(|wanted| parts.next().is_some_and(|part| matches_tokens(wanted.iter().copied(), part)))
}

pub(super) fn has_six_parts(pattern: &[PatternToken]) -> bool {
    arn_parts(pattern).count() == 6
}

fn arn_parts(pattern: &[PatternToken]) -> impl Iterator<Item = &[PatternToken]> {
    pattern.splitn(6, |token| *token == PatternToken::Literal(':'))
}

pub(super) fn matches_tokens(
    mut pattern: impl Iterator<Item = PatternToken> + Clone,
    text: &str,
) -> bool {
    let mut text = text.chars();
    // Only the last star ever needs to take more.
    let mut star = None;
    loop {
        let rest = text.clone();
        match (pattern.next(), text.next()) {
            (Some(PatternToken::AnyMany), _) if pattern.clone().next().is_none() => return true,
            (Some(PatternToken::AnyMany), _) => {
                star = Some((pattern.clone(), rest.clone()));
                text = rest;
            }
            (wanted, None) => return wanted.is_none(),
            (Some(PatternToken::AnyOne), Some(_)) => {}
            (Some(PatternToken::Literal(wanted)), Some(given)) if wanted == given => {}
            _ => {
                let Some((after_star, taken)) = &mut star else { return false };
                taken.next();
                (pattern, text) = (after_star.clone(), taken.clone());
            }
        }
    }
}
