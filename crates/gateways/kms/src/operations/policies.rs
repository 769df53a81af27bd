//! Reading and replacing a key's policy.

use std::sync::Arc;

use strongroom_aws::document::{Document, DocumentBuilder};

use super::nothing;
use crate::cluster::Record;
use crate::error::{ApiError, ErrorCode, MALFORMED_POLICY, Result, bail};
use crate::key::{Key, KeyValue};
use crate::policy::{self, KnownPrincipals, Policy, PolicyDecision};
use crate::request_context::RequestContext;

const NAME: &str = "default";
const BYTES_MAX: usize = 32 * 1024;

pub(super) fn get(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    let key = key_of(ctx)?;
    Ok(DocumentBuilder::default().text("Policy", &key.value().policy).text("PolicyName", NAME))
}

pub(super) fn put(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    let text = ctx.input.must_text("Policy")?;
    let key = key_of(ctx)?;
    let is_ignored = !admit(ctx, &key, text)?;
    let put = key.record.changed(|value, _| {
        value.policy = text.to_owned();
        (value.is_policy_reviewed, value.is_policy_ignored) = (true, is_ignored);
    });
    ctx.attempt.put(put).map(nothing)
}

pub(super) fn list(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    ctx.managed()?;
    Ok(DocumentBuilder::default()
        .list("PolicyNames", [Document::text(NAME)])
        .with("Truncated", Document::Bool(false)))
}

/// [`admit`] for the policy of a key that is not yet stored.
pub(super) fn admit_new(ctx: &RequestContext<'_>, key: &mut Key) -> Result<()> {
    if !admit(ctx, key, &key.value().policy)? {
        let value = KeyValue { is_policy_ignored: true, ..key.value().clone() };
        key.record = Arc::new(Record::unstored(key.record.name.clone(), value));
    }
    Ok(())
}

/// Refuses a policy, or returns whether it will apply. An emulator stores any text, as LocalStack and local-kms do.
fn admit(ctx: &RequestContext<'_>, key: &Key, text: &str) -> Result<bool> {
    match check(ctx, key, text) {
        Err(error) if ctx.account.is_emulator && error.code == MALFORMED_POLICY => {
            tracing::warn!(
                "the policy of {} is stored, but the default policy applies: {}",
                key.arn,
                error.message
            );
            Ok(false)
        }
        checked => checked.map(|()| true),
    }
}

/// Checks that a policy is sound, and that its caller could replace it again.
fn check(ctx: &RequestContext<'_>, key: &Key, text: &str) -> Result<()> {
    if text.len() > BYTES_MAX {
        bail!(ErrorCode::ResourceLimitExceeded, "The key policy is longer than {BYTES_MAX} bytes.");
    }
    let policy = Policy::parse_in(text, ctx.account.partition())?;
    // The default policy names no user, which saves a read.
    let principals = match text == policy::default(ctx.account) {
        true => KnownPrincipals::of([]),
        false => KnownPrincipals::read(ctx.attempt, ctx.account)?,
    };
    if let Some(fault) = policy.faults(&key.arn, &principals).first() {
        if !ctx.account.is_emulator {
            return Err(policy::malformed(fault));
        }
        tracing::warn!("only an emulator stores the policy of {}: {fault}", key.arn);
    }
    let decision = ctx.as_action("PutKeyPolicy").decide(&policy, key, None)?;
    if decision != PolicyDecision::Allow
        && ctx.input.truth("BypassPolicyLockoutSafetyCheck")? != Some(true)
    {
        bail!(
            MALFORMED_POLICY,
            "The new key policy will not allow you to update the key policy in the future."
        );
    }
    Ok(())
}

fn key_of(ctx: &RequestContext<'_>) -> Result<Key> {
    if ctx.input.text("PolicyName")?.is_some_and(|name| name != NAME) {
        return Err(ApiError::not_found("No such policy exists: the only policy name is default."));
    }
    ctx.managed()
}
