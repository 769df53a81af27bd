//! A key's tags.

use std::collections::BTreeMap;

use strongroom_aws::document::Members;
use strongroom_aws::input::{Input, TAGS_MAX, missing};

use super::nothing;
use super::page::Page;
use crate::call::Call;
use crate::error::{Code, Result, refuse};

type Tags = BTreeMap<String, String>;

pub(super) fn tag(call: &Call<'_>) -> Result<Members> {
    if !call.input.has("Tags") {
        return Err(missing("Tags"));
    }
    change(call, |tags| added(call.input, tags))
}

pub(super) fn untag(call: &Call<'_>) -> Result<Members> {
    let gone = call.input.texts("TagKeys", 0..=TAGS_MAX)?.ok_or_else(|| missing("TagKeys"))?;
    change(call, |tags| {
        Ok(tags.into_iter().filter(|(key, _)| !gone.contains(&key.as_str())).collect())
    })
}

pub(super) fn list(call: &Call<'_>) -> Result<Members> {
    let key = call.managed()?;
    let tags = key.value().tags.iter();
    let tags = tags.map(|(key, value)| {
        (key.clone(), Members::default().text("TagKey", key).text("TagValue", value))
    });
    Ok(Page::of(call)?.cut("Tags", tags))
}

/// `tags` with those of the request.
pub(super) fn added(input: Input<'_>, mut tags: Tags) -> Result<Tags> {
    let given = Input::tags_of(
        input.list("Tags", 0..=TAGS_MAX)?.unwrap_or_default(),
        ["TagKey", "TagValue"],
    )?;
    tags.extend(given.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())));
    if tags.len() > TAGS_MAX {
        return refuse(Code::ResourceLimitExceeded, format!("A key has at most {TAGS_MAX} tags."));
    }
    Ok(tags)
}

fn change(call: &Call<'_>, change: impl FnOnce(Tags) -> Result<Tags>) -> Result<Members> {
    let key = call.managed()?;
    key.check_not_pending_deletion()?;
    let tags = change(key.value().tags.clone())?;
    call.view.put(key.record.changed(|value, _| value.tags = tags)).map(nothing)
}
