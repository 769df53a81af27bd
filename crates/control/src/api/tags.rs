//! Tags of clusters and backups.

use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_aws::input::{Input, TAGS_MAX, missing};

use super::page::PageRequest;
use super::{Api, ApiCall, Result, backups, clusters, output};
use crate::ids;
use crate::state::{Transaction, tags};

const PAGE_MAX: i64 = 100;

/// The resource that an input names, if the caller's account has it.
fn resource<'a>(state: &Transaction<'_>, call: &ApiCall<'_>, input: Input<'a>) -> Result<&'a str> {
    let id = input.must_match("ResourceId", "(?:cluster|backup)-[2-7a-zA-Z]{11,16}", |id| {
        ids::is_base32_id(id, "cluster-") || ids::is_base32_id(id, "backup-")
    })?;
    if id.starts_with("backup-") {
        backups::of_account(state, call, id)?;
        return Ok(id);
    }
    clusters::of_account(state, call, id)?;
    Ok(id)
}

/// TagResource.
pub(super) fn tag(
    _: &Api,
    state: &Transaction<'_>,
    call: &ApiCall<'_>,
    input: Input<'_>,
) -> Result<Document> {
    let tags = input.tags("TagList")?.ok_or_else(|| missing("TagList"))?;
    let id = resource(state, call, input)?;
    clusters::add_tags(state, id, &tags, TAGS_MAX)?;
    Ok(DocumentBuilder::default().done())
}

/// UntagResource.
pub(super) fn untag(
    _: &Api,
    state: &Transaction<'_>,
    call: &ApiCall<'_>,
    input: Input<'_>,
) -> Result<Document> {
    let keys = input.tag_keys("TagKeyList")?;
    let id = resource(state, call, input)?;
    for key in keys {
        tags::remove(state, id, key)?;
    }
    Ok(DocumentBuilder::default().done())
}

/// ListTags.
pub(super) fn list(
    api: &Api,
    state: &Transaction<'_>,
    call: &ApiCall<'_>,
    input: Input<'_>,
) -> Result<Document> {
    let page = PageRequest::of(&api.state, call, input, PAGE_MAX)?;
    let id = resource(state, call, input)?;
    let found: Vec<_> = tags::of(state, id)?.into_iter().enumerate().collect();
    // Keys are too long for a token, so it holds a position.
    let (found, out) =
        page.cut(found, |(number, _)| format!("{number:03}"), DocumentBuilder::default());
    let found: Vec<_> = found.into_iter().map(|(_, tag)| tag).collect();
    Ok(out.with("TagList", output::tag_list(&found)).done())
}
