//! Activate, Revoke and Destroy (KMIP 1.4, section 3.22), and usage limits.

use super::{OperationContext, response};
use crate::error::{Result, bail};
use crate::objects::ManagedObject;
use crate::objects::attributes::*;
use crate::products::KmipDialect;
use crate::protocol::enums::ObjectState;
use crate::protocol::{Item, Value, tag};

const KEY_COMPROMISE: u32 = 2;
const CA_COMPROMISE: u32 = 3;
const UNIT_BYTE: u32 = 1;
const UNIT_OBJECT: u32 = 2;

pub(super) fn activate(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    let mut object = context.object()?;
    if object.state() != ObjectState::PreActive {
        bail!(
            PermissionDenied,
            "object {} is {:?}: only a Pre-Active one can be activated",
            object.id,
            object.state()
        );
    }
    object.attributes.set(ACTIVATION_DATE, Value::DateTime(crate::now()));
    enter(context, object, ObjectState::Active)
}

pub(super) fn revoke(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    let (mut object, now) = (context.object()?, crate::now());
    let reason =
        tag::REVOCATION_REASON.require(context.payload.structure(tag::REVOCATION_REASON)?)?;
    let code =
        tag::REVOCATION_REASON_CODE.require(reason.enumeration(tag::REVOCATION_REASON_CODE)?)?;
    let needs_activation =
        !(context.store.dialect == KmipDialect::Cascade && object.kind()?.is_public());
    let state = match (object.state(), code) {
        (ObjectState::Compromised, _) => {
            bail!(PermissionDenied, "object {} is Compromised already", object.id)
        }
        (_, KEY_COMPROMISE | CA_COMPROMISE) => {
            let since = context
                .payload
                .date(tag::COMPROMISE_OCCURRENCE_DATE)?
                .or(object.attributes.number(INITIAL_DATE));
            object
                .attributes
                .set(COMPROMISE_OCCURRENCE_DATE, Value::DateTime(since.unwrap_or(now)));
            object.attributes.set(COMPROMISE_DATE, Value::DateTime(now));
            ObjectState::Compromised
        }
        (state, _)
            if state == ObjectState::Active
                || (state == ObjectState::PreActive && !needs_activation) =>
        {
            object.attributes.set(DEACTIVATION_DATE, Value::DateTime(now));
            ObjectState::Deactivated
        }
        (state, _) => bail!(
            PermissionDenied,
            "object {} is {state:?}: it can be destroyed, or revoked as compromised",
            object.id
        ),
    };
    object.attributes.set(REVOCATION_REASON, reason.clone());
    enter(context, object, state)
}

fn enter(
    context: &OperationContext<'_>,
    mut object: ManagedObject,
    state: ObjectState,
) -> Result<Vec<Item>> {
    object.attributes.set(STATE, Value::Enumeration(state as u32));
    let answer = response(&object, []);
    context.store.save([object]).map(|()| answer)
}

/// The attributes go with the key, as the standard allows.
pub(super) fn destroy(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    let object = context.object()?;
    if object.state() == ObjectState::Active {
        bail!(PermissionDenied, "object {} is Active: revoke it first", object.id);
    }
    context.store.destroy(&object).map(|()| response(&object, []))
}

/// Usage Limits with `left` units, or with all of them.
pub(super) fn usage_limits(limits: &Value, left: Option<i64>) -> Result<Value> {
    let total = tag::USAGE_LIMITS_TOTAL.require(limits.long_integer(tag::USAGE_LIMITS_TOTAL)?)?;
    let Some(unit @ (UNIT_BYTE | UNIT_OBJECT)) = limits.enumeration(tag::USAGE_LIMITS_UNIT)? else {
        bail!(InvalidField, "the unit of {USAGE_LIMITS} must be Byte or Object");
    };
    Ok(Value::Structure(vec![
        tag::USAGE_LIMITS_TOTAL.with(Value::LongInteger(total)),
        tag::USAGE_LIMITS_COUNT.with(Value::LongInteger(left.unwrap_or(total))),
        tag::USAGE_LIMITS_UNIT.enumeration(unit),
    ]))
}

/// Charges a key that has protected `bytes`. This must succeed before the result is given out.
pub(super) fn charge(
    context: &OperationContext<'_>,
    key: &ManagedObject,
    bytes: usize,
) -> Result<()> {
    let Some(limits) = key.attributes.get(USAGE_LIMITS) else { return Ok(()) };
    let units = if limits.enumeration(tag::USAGE_LIMITS_UNIT)? == Some(UNIT_BYTE) {
        bytes as i64
    } else {
        1
    };
    let left = limits.long_integer(tag::USAGE_LIMITS_COUNT)?.unwrap_or(0);
    if left < units {
        bail!(
            PermissionDenied,
            "the {USAGE_LIMITS} of key {} leave {left}, and this needs {units}: re-key it",
            key.id
        );
    }
    let mut key = key.clone();
    key.attributes.set(USAGE_LIMITS, usage_limits(limits, Some(left - units))?);
    context.store.save([key])
}
