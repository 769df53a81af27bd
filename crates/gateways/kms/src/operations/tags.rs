//! A key's tags.

use std::collections::BTreeMap;

use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_aws::input::{Input, TAGS_MAX, missing, tag_error};

use super::nothing;
use super::page::PageRequest;
use crate::error::{Result, bail};
use crate::request_context::RequestContext;

const KEY_CHARS_MAX: usize = 128;
const VALUE_CHARS_MAX: usize = 256;

type Tags = BTreeMap<String, String>;

pub(super) fn tag(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    if !ctx.input.has("Tags") {
        return Err(missing("Tags"));
    }
    change(ctx, |tags| added(ctx, tags))
}

pub(super) fn untag(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    let gone = ctx.input.texts("TagKeys", 0..=usize::MAX)?.ok_or_else(|| missing("TagKeys"))?;
    if gone.iter().any(|key| !(1..=KEY_CHARS_MAX).contains(&key.chars().count())) {
        bail!("Each of TagKeys must have 1 to {KEY_CHARS_MAX} characters.");
    }
    gone.iter().try_for_each(|key| check_not_reserved(key))?;
    change(ctx, |tags| {
        Ok(tags.into_iter().filter(|(key, _)| !gone.contains(&key.as_str())).collect())
    })
}

pub(super) fn list(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    let key = ctx.managed()?;
    let tags = key.value().tags.iter();
    Ok(PageRequest::of(ctx)?.cut("Tags", tags.map(|tag| (tag.0.clone(), entry(tag)))))
}

pub(super) fn entry((key, value): (&String, &String)) -> DocumentBuilder {
    DocumentBuilder::default().text("TagKey", key).text("TagValue", value)
}

/// `tags` with those of the request.
pub(super) fn added(ctx: &RequestContext<'_>, mut tags: Tags) -> Result<Tags> {
    let too_many = || tag_error(&format!("Too many tags: a key may have at most {TAGS_MAX}."));
    let given = ctx.input.list("Tags", 0..=usize::MAX)?.unwrap_or_default();
    if given.len() > TAGS_MAX {
        return Err(too_many());
    }
    // KMS's model limits only the lengths. Every other fault is a TagException.
    for tag in given.iter().map(Input::of) {
        tag.sized("TagKey", 1..=KEY_CHARS_MAX)?.ok_or_else(|| missing("TagKey"))?;
        tag.sized("TagValue", 0..=VALUE_CHARS_MAX)?.ok_or_else(|| missing("TagValue"))?;
    }
    let given = match ctx.account.is_emulator {
        true => with_any_characters(given)?,
        false => {
            Input::tags_of(given, ["TagKey", "TagValue"]).map_err(|e| tag_error(&e.message))?
        }
    };
    tags.extend(given.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())));
    if tags.len() > TAGS_MAX {
        return Err(too_many());
    }
    Ok(tags)
}

/// LocalStack and local-kms don't limit the characters of a tag.
fn with_any_characters(given: &[Document]) -> Result<Vec<(&str, &str)>> {
    let mut tags = BTreeMap::new();
    for tag in given.iter().map(Input::of) {
        let key = tag.must_text("TagKey")?;
        check_not_reserved(key)?;
        if tags.insert(key, tag.must_text("TagValue")?).is_some() {
            return Err(tag_error("A tag key appears twice."));
        }
    }
    Ok(tags.into_iter().collect())
}

fn check_not_reserved(key: &str) -> Result<()> {
    if key.to_ascii_lowercase().starts_with("aws:") {
        return Err(tag_error("Tag keys that begin with aws: are reserved."));
    }
    Ok(())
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
