//! Reading and replacing a key's policy.

use strongroom_aws::document::{Document, Members};

use super::nothing;
use crate::call::Call;
use crate::error::{ApiError, Code, MALFORMED_POLICY, Result, refuse};
use crate::key::Key;
use crate::policy::{self, KnownPrincipals, Policy, Verdict};

const NAME: &str = "default";
const BYTES_MAX: usize = 32 * 1024;

pub(super) fn get(call: &Call<'_>) -> Result<Members> {
    let key = key_of(call)?;
    Ok(Members::default().text("Policy", &key.value().policy).text("PolicyName", NAME))
}

pub(super) fn put(call: &Call<'_>) -> Result<Members> {
    let text = call.input.must_text("Policy")?;
    let key = key_of(call)?;
    check(call, &key, text)?;
    let put = key
        .record
        .changed(|value, _| (value.policy, value.is_policy_reviewed) = (text.to_owned(), true));
    call.view.put(put).map(nothing)
}

pub(super) fn list(call: &Call<'_>) -> Result<Members> {
    call.managed()?;
    Ok(Members::default()
        .list("PolicyNames", [Document::text(NAME)])
        .with("Truncated", Document::Bool(false)))
}

/// Checks that a policy is sound, and that its caller could replace it again.
pub(super) fn check(call: &Call<'_>, key: &Key, text: &str) -> Result<()> {
    if text.len() > BYTES_MAX {
        return refuse(
            Code::ResourceLimitExceeded,
            format!("A key policy has at most {BYTES_MAX} bytes."),
        );
    }
    let policy = Policy::parse(text)?;
    // The default policy names no user, which saves a read.
    let principals = match text == policy::default(call.account) {
        true => KnownPrincipals::of([]),
        false => KnownPrincipals::read(call.view, call.account)?,
    };
    if let Some(fault) = policy.faults(&key.arn, &principals).first() {
        return Err(policy::malformed(fault));
    }
    let verdict = call.as_action("PutKeyPolicy").decide(&policy, key, None)?;
    if verdict != Verdict::Allow
        && call.input.truth("BypassPolicyLockoutSafetyCheck")? != Some(true)
    {
        return refuse(
            MALFORMED_POLICY,
            "The new key policy will not allow you to update the key policy in the future.",
        );
    }
    Ok(())
}

fn key_of(call: &Call<'_>) -> Result<Key> {
    if call.input.text("PolicyName")?.is_some_and(|name| name != NAME) {
        return Err(ApiError::not_found(
            "No such policy exists: a key's one policy is named default.",
        ));
    }
    call.managed()
}
