//! Aliases. Changing one takes the right in the account, and the permission of each key that it names.

use std::sync::Arc;

use strongroom_aws::document::{Document, DocumentBuilder};

use super::nothing;
use super::page::PageRequest;
use crate::account::is_word;
use crate::cluster::{Record, RecordFilter, RecordValue as _};
use crate::error::{ALREADY_EXISTS, ApiError, ErrorCode, INVALID_ALIAS_NAME, Result, refuse};
use crate::key::{ALIASES, Alias, KEYS, Key};
use crate::request_context::RequestContext;

const PER_KEY_MAX: usize = 50;

pub(super) fn create(call: &RequestContext<'_>) -> Result<DocumentBuilder> {
    let name = name(call)?;
    if name.starts_with("alias/aws/") {
        return refuse(INVALID_ALIAS_NAME, "Aliases that begin with alias/aws/ are reserved.");
    }
    let key = target(call, name)?;
    if call.view.get::<Alias>(name)?.is_some() {
        return refuse(
            ALREADY_EXISTS,
            format!("An alias with the name {} already exists", call.account.arn(name)),
        );
    }
    let alias = Alias { created_ms: call.now_ms(), updated_ms: call.now_ms() };
    call.view.put(alias.put(name, key.record.child())).map(nothing)
}

pub(super) fn update(call: &RequestContext<'_>) -> Result<DocumentBuilder> {
    let (alias, old) = existing(call)?;
    let new = target(call, &alias.name)?;
    let kind = |key: &Key| (key.usage, key.spec.secret_bytes().is_some());
    if kind(&old) != kind(&new) {
        return Err(ApiError::invalid(
            "An alias can move only to a key of the same type and usage.",
        ));
    }
    let moved = Alias { updated_ms: call.now_ms(), ..alias.value };
    call.view.put(moved.put(&alias.name, new.record.child())).map(nothing)
}

pub(super) fn delete(call: &RequestContext<'_>) -> Result<DocumentBuilder> {
    call.view.delete(&existing(call)?.0.name).map(nothing)
}

pub(super) fn list(call: &RequestContext<'_>) -> Result<DocumentBuilder> {
    call.authorise_in_account()?;
    let key = call.input.has("KeyId").then(|| call.named_by_id("KeyId")).transpose()?;
    let parent = key.as_ref().map_or("", |key| &key.record.name);
    let show = |alias: &Record<Alias>| {
        DocumentBuilder::default()
            .text("AliasName", &alias.name)
            .text("AliasArn", call.account.arn(&alias.name))
            .text("TargetKeyId", key_id(alias))
            .with("CreationDate", Document::Time(alias.value.created_ms))
            .with("LastUpdatedDate", Document::Time(alias.value.updated_ms))
    };
    PageRequest::of_records(
        call,
        "Aliases",
        RecordFilter { prefix: ALIASES, parent, after: "" },
        |_| true,
        show,
    )
}

fn name<'a>(call: &RequestContext<'a>) -> Result<&'a str> {
    call.authorise_in_account()?;
    call.input.must_match("AliasName", "^alias/[a-zA-Z0-9:/_-]{1,250}$", |name| {
        name.strip_prefix(ALIASES).is_some_and(|rest| is_word(rest, 250, ":/_-"))
    })
}

/// The alias of the request, and its present key.
fn existing(call: &RequestContext<'_>) -> Result<(Arc<Record<Alias>>, Key)> {
    let name = name(call)?;
    let alias = call.view.get(name)?.ok_or_else(|| call.no_alias(name))?;
    let key = call.find(key_id(&alias))?;
    call.authorise(&key, None)?;
    Ok((alias, key))
}

/// The key that is to get the alias.
fn target(call: &RequestContext<'_>, name: &str) -> Result<Key> {
    let key = call.named_by_id("TargetKeyId")?;
    call.authorise(&key, None)?;
    key.check_not_pending_deletion()?;
    let listing = RecordFilter { prefix: ALIASES, parent: &key.record.name, after: "" };
    if call.view.list::<Alias>(listing, PER_KEY_MAX, |other| other.name != name)?.len()
        == PER_KEY_MAX
    {
        return refuse(
            ErrorCode::ResourceLimitExceeded,
            format!("A key has at most {PER_KEY_MAX} aliases."),
        );
    }
    Ok(key)
}

fn key_id(alias: &Record<Alias>) -> &str {
    alias.content.parent.trim_start_matches(KEYS)
}
