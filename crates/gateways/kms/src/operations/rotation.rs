//! New material for a symmetric key. The old materials stay, so that old ciphertexts open.

use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_wire::message::PutRecord;

use super::page::PageRequest;
use super::{import, multi_region, nothing, time};
use crate::DAY_MS;
use crate::cluster::held;
use crate::error::{CONFLICT, ErrorCode, INVALID_STATE, Result, UNSUPPORTED, bail};
use crate::key::{Key, KeyState, KeyValue};
use crate::request_context::RequestContext;
use crate::spec::KeySpec;

const ON_DEMAND_MAX: usize = 25;
/// No rotation on demand this shortly before an automatic one.
const CONFLICT_MS: u64 = 20 * 60_000;

/// The period for the record's schedule. A disabled key is not rotated.
pub(super) fn period_ms(value: &KeyValue) -> u64 {
    if value.disabled { 0 } else { value.rotation_days * DAY_MS }
}

pub(super) fn status(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    let key = ctx.managed()?;
    let record = key.material_record();
    let days =
        Some(record.value.rotation_days).filter(|days| *days != 0 && !key.is_pending_deletion());
    Ok(DocumentBuilder::default()
        .with("KeyRotationEnabled", Document::Bool(days.is_some()))
        .text("KeyId", &key.arn)
        .with_if("RotationPeriodInDays", days.map(|days| Document::Integer(days as i64)))
        .with_if("NextRotationDate", days.and(time(record.content.rotate_at_ms))))
}

pub(super) fn enable(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    let days = ctx.input.natural("RotationPeriodInDays")?.unwrap_or(365);
    if !(90..=2560).contains(&days) {
        bail!("RotationPeriodInDays must be between 90 and 2560.");
    }
    schedule(ctx, days)
}

pub(super) fn disable(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    schedule(ctx, 0)
}

fn schedule(ctx: &RequestContext<'_>, days: u64) -> Result<DocumentBuilder> {
    let key = ctx.managed()?;
    key.check_state(&[KeyState::PendingImport])?;
    check_symmetric(&key)?;
    if key.value().external {
        bail!(UNSUPPORTED, "{} origin is EXTERNAL which is not valid for this operation.", key.arn);
    }
    multi_region::check_not_replica(&key)?;
    let put = key.material_record().changed(|value, content| {
        // A script that enables rotation every day must not put it off.
        let since_ms = match value.rotation_days {
            0 => ctx.now_ms(),
            before => content.rotate_at_ms.saturating_sub(before * DAY_MS),
        };
        value.rotation_days = days;
        content.rotate_every_ms = period_ms(value);
        content.rotate_at_ms = if days == 0 { 0 } else { since_ms + days * DAY_MS };
    });
    ctx.attempt.put(put).map(nothing)
}

pub(super) fn on_demand(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    let key = ctx.managed()?;
    key.check_state(&[])?;
    check_symmetric(&key)?;
    multi_region::check_not_replica(&key)?;
    let (record, next) = (key.material_record(), key.current() + 1);
    if record.keys.iter().filter(|it| (2..next).contains(&it.number) && !it.scheduled).count()
        >= ON_DEMAND_MAX
    {
        bail!(
            ErrorCode::ResourceLimitExceeded,
            "The key is at its limit of {ON_DEMAND_MAX} on-demand rotations."
        );
    }
    if (1..ctx.now_ms() + CONFLICT_MS).contains(&record.content.rotate_at_ms) {
        bail!(CONFLICT, "An automatic rotation of this key is due within 20 minutes.");
    }
    let put = if !key.value().external {
        let (material, _) = ctx.attempt.make(key.spec.generate(&key.label(), key.usage.uses()))?;
        PutRecord { add: vec![held(next, material)], ..record.changed(|_, _| {}) }
    } else if key.material(next).is_some() {
        record.changed(|value, _| {
            for material in value.imported.iter_mut().filter(|material| material.pending) {
                (material.pending, material.rotated_ms) = (false, ctx.now_ms());
            }
        })
    } else {
        bail!(
            INVALID_STATE,
            "No key material is pending rotation: import one as NEW_KEY_MATERIAL first."
        );
    };
    ctx.attempt.put(put)?;
    Ok(key.output())
}

pub(super) fn list(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    let wanted = ctx.input.one_of("IncludeKeyMaterial", &["ALL_KEY_MATERIAL", "ROTATIONS_ONLY"])?;
    let key = ctx.managed()?;
    if wanted.is_some() {
        check_symmetric(&key)?;
    }
    let last = if key.value().external { key.value().imported.len() as u32 } else { key.current() };
    let numbers = if wanted == Some("ALL_KEY_MATERIAL") { 1..=last } else { 2..=key.current() };
    Ok(PageRequest::of(ctx)?
        .cut("Rotations", numbers.map(|number| (format!("{number:010}"), entry(&key, number)))))
}

fn entry(key: &Key, number: u32) -> DocumentBuilder {
    let (held, imported) = (key.material(number), key.imported(number));
    let state = match number.cmp(&key.current()) {
        std::cmp::Ordering::Less => "NON_CURRENT",
        std::cmp::Ordering::Equal => "CURRENT",
        std::cmp::Ordering::Greater => "PENDING_ROTATION",
    };
    let rotated_ms = imported.map(|it| it.rotated_ms).or(held.map(|it| it.added_ms));
    let rotated = rotated_ms.filter(|_| number > 1).and_then(time);
    let kind = if held.is_some_and(|it| it.scheduled) { "AUTOMATIC" } else { "ON_DEMAND" };
    let all = key
        .output()
        .text_if("KeyMaterialId", key.material_id(number))
        .text("KeyMaterialState", state)
        .text_if("RotationType", rotated.as_ref().map(|_| kind))
        .with_if("RotationDate", rotated);
    let Some(imported) = imported else { return all };
    import::with_expiry(all, held)
        .text("ImportState", if held.is_some() { "IMPORTED" } else { "PENDING_IMPORT" })
        .text("KeyMaterialDescription", &imported.description)
}

/// As at AWS, a wrong state is reported before this.
fn check_symmetric(key: &Key) -> Result<()> {
    if key.spec != KeySpec::Aes {
        bail!(
            UNSUPPORTED,
            "{} is not a symmetric encryption key, so it can't be rotated.",
            key.arn
        );
    }
    Ok(())
}
