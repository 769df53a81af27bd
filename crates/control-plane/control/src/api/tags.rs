//! Tags of clusters and backups.

use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_aws::input::{TAGS_MAX, missing, tag_error};

use super::page::PageRequest;
use super::{CallContext, Result, backups, clusters, output};
use crate::api_error::{ApiError, ErrorCode};
use crate::ids;
use crate::state::tags;

const PAGE_MAX: i64 = 100;

/// The resource that an input names, if the caller's account has it.
fn resource<'a>(context: CallContext<'a>) -> Result<&'a str> {
    let is_id = |id: &str| ids::is_base32_id(id, "cluster-") || ids::is_base32_id(id, "backup-");
    let id =
        context.input.must_match("ResourceId", "(?:cluster|backup)-[2-7a-zA-Z]{11,16}", is_id)?;
    if id.starts_with("backup-") {
        backups::of_account(context, id)?;
    } else {
        clusters::of_account(context, id)?;
    }
    Ok(id)
}

/// TagResource.
pub(super) fn tag(context: CallContext<'_>) -> Result<Document> {
    let tags = context.input.tags("TagList")?.ok_or_else(|| missing("TagList"))?;
    let id = resource(context)?;
    for (key, value) in &tags {
        tags::set(context.state, id, key, value)?;
    }
    if tags::of(context.state, id)?.len() > TAGS_MAX {
        let message = format!("A resource can have at most {TAGS_MAX} tags.");
        return Err(ApiError::new(ErrorCode::ResourceLimitExceeded, message));
    }
    if tags.is_empty() {
        return Err(tag_error("Specify at least one tag."));
    }
    Ok(DocumentBuilder::default().done())
}

/// UntagResource.
pub(super) fn untag(context: CallContext<'_>) -> Result<Document> {
    let keys = context.input.tag_keys("TagKeyList")?;
    let id = resource(context)?;
    for key in keys {
        tags::remove(context.state, id, key)?;
    }
    Ok(DocumentBuilder::default().done())
}

/// ListTags.
pub(super) fn list(context: CallContext<'_>) -> Result<Document> {
    let page = PageRequest::of(context, PAGE_MAX)?;
    let id = resource(context)?;
    let mut found: Vec<_> = tags::of(context.state, id)?.into_iter().enumerate().collect();
    // Keys are too long for a token, so it holds a position.
    let out = page.cut(&mut found, |(number, _)| format!("{number:03}"));
    let found: Vec<_> = found.into_iter().map(|(_, tag)| tag).collect();
    Ok(out.with("TagList", output::tag_list(&found)).done())
}
