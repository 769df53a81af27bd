//! Condition operators: their names, and how each compares two values.

use std::cmp::Ordering;
use std::net::IpAddr;

use ipnet::IpNet;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::pattern::{PatternToken, matches_arn_tokens, matches_tokens};

/// A name such as `ForAnyValue:StringNotLikeIfExists`, taken apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ConditionOperator {
    pub(super) set: Option<SetOperator>,
    pub(super) comparison: Comparison,
    pub(super) negated: bool,
    pub(super) if_exists: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SetOperator {
    ForAllValues,
    ForAnyValue,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    Equals,
    EqualsIgnoreCase,
    Like,
    Arn,
    Bool,
    /// With the orderings of the request's value that satisfy it.
    Numeric(&'static [Ordering]),
    Date(&'static [Ordering]),
    IpAddress,
    Null,
}

impl ConditionOperator {
    pub(super) fn parse(name: &str) -> Option<Self> {
        let (set, rest) = match name.split_once(':') {
            Some(("ForAllValues", rest)) => (Some(SetOperator::ForAllValues), rest),
            Some(("ForAnyValue", rest)) => (Some(SetOperator::ForAnyValue), rest),
            _ => (None, name),
        };
        let base = rest.strip_suffix("IfExists").unwrap_or(rest);
        let comparison = match base {
            "StringEquals" | "StringNotEquals" => Comparison::Equals,
            "StringEqualsIgnoreCase" | "StringNotEqualsIgnoreCase" => Comparison::EqualsIgnoreCase,
            "StringLike" | "StringNotLike" => Comparison::Like,
            "ArnEquals" | "ArnNotEquals" | "ArnLike" | "ArnNotLike" => Comparison::Arn,
            "Bool" => Comparison::Bool,
            "IpAddress" | "NotIpAddress" => Comparison::IpAddress,
            "Null" if name == base => Comparison::Null,
            _ => match base.strip_prefix("Numeric") {
                Some(relation) => Comparison::Numeric(orderings(relation)?),
                None => Comparison::Date(orderings(base.strip_prefix("Date")?)?),
            },
        };
        Some(Self { set, comparison, negated: base.contains("Not"), if_exists: base != rest })
    }
}

fn orderings(relation: &str) -> Option<&'static [Ordering]> {
    use Ordering::{Equal, Greater, Less};
    Some(match relation {
        "Equals" | "NotEquals" => &[Equal],
        "LessThan" => &[Less],
        "LessThanEquals" => &[Less, Equal],
        "GreaterThan" => &[Greater],
        "GreaterThanEquals" => &[Greater, Equal],
        _ => return None,
    })
}

impl Comparison {
    /// What a policy's value must be, if `value` is not that.
    pub(super) fn type_error(self, value: &str) -> Option<&'static str> {
        match self {
            Self::Bool if !["true", "false"].contains(&&*value.to_lowercase()) => {
                Some("true or false")
            }
            Self::Null if value.parse::<bool>().is_err() => Some("true or false"),
            Self::Numeric(_) if number(value).is_none() => Some("a number"),
            Self::Date(_) if date(value).is_none() => Some("a date such as 2027-01-31T12:00:00Z"),
            Self::IpAddress if network(value).is_none() => Some("a network such as 10.0.0.0/8"),
            _ => None,
        }
    }

    /// Whether its values may have policy variables.
    pub(super) fn takes_variables(self) -> bool {
        matches!(self, Self::Equals | Self::EqualsIgnoreCase | Self::Like | Self::Arn)
    }

    /// Compares a request's value with a policy's. `None` if one of them is not of the operator's type.
    pub(super) fn compare(self, wanted: &[PatternToken], given: &str) -> Option<bool> {
        let characters = || wanted.iter().map(|token| token.character());
        let text = || characters().collect::<String>();
        Some(match self {
            Self::Equals => characters().eq(given.chars()),
            Self::EqualsIgnoreCase | Self::Bool | Self::Null => {
                text().to_lowercase() == given.to_lowercase()
            }
            Self::Like => matches_tokens(wanted.iter().copied(), given),
            Self::Arn => matches_arn_tokens(wanted, given),
            Self::Numeric(fitting) => {
                fitting.contains(&number(given)?.partial_cmp(&number(&text())?)?)
            }
            Self::Date(fitting) => fitting.contains(&date(given)?.cmp(&date(&text())?)),
            Self::IpAddress => {
                network(&text())?.contains(&given.parse::<IpAddr>().ok()?.to_canonical())
            }
        })
    }
}

pub(super) fn number(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}

/// Seconds since 1970, from that number or from ISO 8601 with or without a time of day.
pub(super) fn date(text: &str) -> Option<i64> {
    let parse = |text: &str| OffsetDateTime::parse(text, &Rfc3339).ok();
    let time = parse(text).or_else(|| parse(&format!("{text}T00:00:00Z")));
    time.map(OffsetDateTime::unix_timestamp).or_else(|| text.parse().ok())
}

fn network(text: &str) -> Option<IpNet> {
    text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
}
