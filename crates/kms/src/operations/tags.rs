//! A key's tags.

use std::collections::BTreeMap;

use strongroom_aws::document::DocumentBuilder;
use strongroom_aws::input::{Input, TAGS_MAX, missing};

use super::nothing;
use super::page::PageRequest;
use crate::error::{ErrorCode, Result, bail};
use crate::request_context::RequestContext;

type Tags = BTreeMap<String, String>;

pub(super) fn tag(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    if !ctx.input.has("Tags") {
        return Err(missing("Tags"));
    }
    change(ctx, |tags| added(ctx.input, tags))
}

pub(super) fn untag(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    let gone = ctx.input.texts("TagKeys", 0..=TAGS_MAX)?.ok_or_else(|| missing("TagKeys"))?;
    change(ctx, |tags| {
        Ok(tags.into_iter().filter(|(key, _)| !gone.contains(&key.as_str())).collect())
    })
}

pub(super) fn list(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    let key = ctx.managed()?;
    let tags = key.value().tags.iter();
    let tags = tags.map(|(key, value)| {
        (key.clone(), DocumentBuilder::default().text("TagKey", key).text("TagValue", value))
    });
    Ok(PageRequest::of(ctx)?.cut("Tags", tags))
}

/// `tags` with those of the request.
pub(super) fn added(input: Input<'_>, mut tags: Tags) -> Result<Tags> {
    let given = input.list("Tags", 0..=TAGS_MAX)?.unwrap_or_default();
    let given = Input::tags_of(given, ["TagKey", "TagValue"])?;
    tags.extend(given.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())));
    if tags.len() > TAGS_MAX {
        bail!(ErrorCode::ResourceLimitExceeded, "A key may have at most {TAGS_MAX} tags.");
    }
    Ok(tags)
}

fn change(
    ctx: &RequestContext<'_>,
    change: impl FnOnce(Tags) -> Result<Tags>,
) -> Result<DocumentBuilder> {
    let key = ctx.managed()?;
    key.check_not_pending_deletion()?;
    let tags = change(key.value().tags.clone())?;
    ctx.attempt.put(key.record.changed(|value, _| value.tags = tags)).map(nothing)
}
