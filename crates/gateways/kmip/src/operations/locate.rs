//! Locate (KMIP 1.4, section 4.9). A filter that it does not understand is an error, never a match.

use super::OperationContext;
use crate::error::{Result, bail};
use crate::objects::attributes::*;
use crate::products::KmipDialect;
use crate::protocol::{Item, Value, tag};

const ON_LINE_STORAGE: i32 = 1;

pub(super) fn locate(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    let payload = context.payload;
    let filter =
        AttributeList(payload.all(tag::ATTRIBUTE).map(Attribute::parse).collect::<Result<_>>()?);
    if filter.get(DIGEST).is_some() || filter.0.len() > ATTRIBUTES_MAX {
        bail!(
            FeatureNotSupported,
            "Locate takes at most {ATTRIBUTES_MAX} attributes, and no {DIGEST}"
        );
    }
    // Nothing is ever archived.
    if payload.integer(tag::STORAGE_STATUS_MASK)?.is_some_and(|mask| mask & ON_LINE_STORAGE == 0) {
        return Ok(Vec::new());
    }
    let offset = payload.count(tag::OFFSET_ITEMS)?.unwrap_or(0);
    // libkmip's users send 0 for no limit.
    let max = payload
        .count(tag::MAXIMUM_ITEMS)?
        .filter(|max| *max > 0)
        .map_or(usize::MAX, |max| offset.saturating_add(max));
    let is_newest_first = context.store.dialect == KmipDialect::PyKmipServer;
    let read_max = if is_newest_first { usize::MAX } else { max };
    let mut found = context.store.find(filter.names().next(), read_max, |object| {
        matches(&filter, &object.current_attributes())
    })?;
    if is_newest_first {
        found.reverse();
    }
    Ok(found.into_iter().take(max).skip(offset).map(|id| tag::UNIQUE_IDENTIFIER.text(id)).collect())
}

fn matches(filter: &AttributeList, object: &AttributeList) -> bool {
    filter.0.iter().all(|Attribute { name, value: wanted, .. }| {
        object.all(name).any(|value| match (wanted, value) {
            (Value::Integer(wanted), Value::Integer(mask)) if name == USAGE_MASK => {
                wanted & mask == *wanted
            }
            // Two dates are a range.
            (Value::DateTime(_), Value::DateTime(date)) => {
                let bounds = || {
                    filter.all(name).filter_map(|bound| {
                        if let Value::DateTime(bound) = bound { Some(bound) } else { None }
                    })
                };
                bounds().any(|bound| bound <= date) && bounds().any(|bound| bound >= date)
            }
            (Value::Structure(wanted), Value::Structure(fields)) => {
                wanted.iter().all(|field| fields.contains(field))
            }
            _ => wanted == value,
        })
    })
}
