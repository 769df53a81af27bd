//! Aliases. Changing one takes the right in the account, and the permission of each key that it names.

use std::sync::Arc;

use strongroom_aws::document::{Document, DocumentBuilder};

use super::page::PageRequest;
use super::{aws_managed, nothing};
use crate::cluster::{Record, RecordFilter, RecordValue as _};
use crate::error::{ALREADY_EXISTS, ErrorCode, INVALID_ALIAS_NAME, Result, bail};
use crate::key::{ALIASES, Alias, Key};
use crate::request_context::RequestContext;

const PER_KEY_MAX: usize = 50;

pub(super) fn create(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    let name = name(ctx)?;
    if name.starts_with(aws_managed::PREFIX) && !ctx.account.is_emulator {
        bail!(INVALID_ALIAS_NAME, "Aliases that begin with alias/aws/ are reserved.");
    }
    let name = &ctx.account.record_name(name);
    let key = target(ctx, name)?;
    if ctx.attempt.get::<Alias>(name)?.is_some() {
        bail!(ALREADY_EXISTS, "An alias with the name {} already exists", ctx.account.arn(name));
    }
    let alias = Alias::new(ctx.account, ctx.now_ms());
    ctx.attempt.put(alias.put(name, key.record.child())).map(nothing)
}

pub(super) fn update(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    let (alias, old) = existing(ctx)?;
    let new = target(ctx, &alias.name)?;
    let kind = |key: &Key| (key.usage, key.spec.secret_bytes().is_some());
    if kind(&old) != kind(&new) && !ctx.account.is_emulator {
        bail!("An alias can move only to a key of the same type and usage.");
    }
    let moved = Alias { updated_ms: ctx.now_ms(), ..alias.value };
    ctx.attempt.put(moved.put(&alias.name, new.record.child())).map(nothing)
}

pub(super) fn delete(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    ctx.attempt.delete(&existing(ctx)?.0.name).map(nothing)
}

pub(super) fn list(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    ctx.authorise_in_account()?;
    let key = ctx.input.has("KeyId").then(|| ctx.named_by_id("KeyId")).transpose()?;
    let parent = key.as_ref().map_or("", |key| &key.record.name);
    let entry = |name: &str| {
        DocumentBuilder::default().text("AliasName", name).text("AliasArn", ctx.account.arn(name))
    };
    let show = |alias: &Record<Alias>| {
        entry(Alias::name(alias))
            .text("TargetKeyId", Alias::key_id(alias))
            .with("CreationDate", Document::Time(alias.value.created_ms))
            .with("LastUpdatedDate", Document::Time(alias.value.updated_ms))
    };
    let listing = RecordFilter { prefix: &ctx.account.record_name(ALIASES), parent, after: "" };
    let page = PageRequest::of(ctx)?;
    let stored = page.records(ctx, listing, |_| true, |alias: &Alias| alias.created_ms)?;
    // Their names sort after all creation times.
    let predefined = aws_managed::predefined_aliases(ctx.account)
        .filter(|name| key.is_none() && stored.values().all(|alias| Alias::name(alias) != name))
        .map(|name| (name.clone(), entry(&name)));
    let stored = stored.iter().map(|(place, alias)| (place.clone(), show(alias)));
    Ok(page.cut("Aliases", stored.chain(predefined)))
}

fn name<'a>(ctx: &RequestContext<'a>) -> Result<&'a str> {
    ctx.authorise_in_account()?;
    ctx.input.must_match("AliasName", "^alias/[a-zA-Z0-9:/_-]{1,250}$", |name| {
        name.strip_prefix(ALIASES).is_some_and(|rest| Alias::is_name(rest, ctx.account.is_emulator))
    })
}

/// The alias of the request, and its present key.
fn existing(ctx: &RequestContext<'_>) -> Result<(Arc<Record<Alias>>, Key)> {
    let name = name(ctx)?;
    let alias = ctx.attempt.get::<Alias>(&ctx.account.record_name(name))?;
    let alias = alias.ok_or_else(|| ctx.no_alias(name))?;
    let key = ctx.find(Alias::key_id(&alias))?;
    ctx.authorise(&key, None)?;
    Ok((alias, key))
}

/// The key that is to get the alias.
fn target(ctx: &RequestContext<'_>, name: &str) -> Result<Key> {
    let key = ctx.named_by_id("TargetKeyId")?;
    ctx.authorise(&key, None)?;
    key.check_not_pending_deletion()?;
    let prefix = &ctx.account.record_name(ALIASES);
    let listing = RecordFilter { prefix, parent: &key.record.name, after: "" };
    let others = ctx.attempt.list::<Alias>(listing, PER_KEY_MAX, |other| other.name != name)?;
    if others.len() == PER_KEY_MAX {
        bail!(
            ErrorCode::ResourceLimitExceeded,
            "The key is at its limit of {PER_KEY_MAX} aliases."
        );
    }
    Ok(key)
}
