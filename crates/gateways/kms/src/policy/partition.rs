//! An emulator's ARNs follow the region's partition, but version 0.3.0 wrote `arn:aws:` everywhere. Policies, grants and
//! clients have stored those, so `arn:aws:` stands for the region's partition.

use std::borrow::Cow;

use serde_json::Value;
use strongroom_aws::partition;

/// The members of a policy whose values name a caller or a key. An encryption context is the caller's own text.
const ARN_MEMBERS: [&str; 4] = ["AWS", "Resource", "NotResource", "aws:PrincipalArn"];

/// `text` with `partition` in place of the default one.
pub(crate) fn in_partition<'a>(text: &'a str, partition: &str) -> Cow<'a, str> {
    match text.strip_prefix("arn:aws:") {
        Some(rest) if partition != partition::DEFAULT => format!("arn:{partition}:{rest}").into(),
        _ => text.into(),
    }
}

pub(crate) fn partition_of(arn: &str) -> &str {
    arn.split(':').nth(1).unwrap_or_default()
}

/// Moves a policy's ARNs into `partition`. The JSON reader has bounded its depth.
pub(super) fn translate(value: &mut Value, partition: &str, is_arn: bool) {
    match value {
        Value::String(text) if is_arn => *text = in_partition(text, partition).into_owned(),
        Value::Array(items) => items.iter_mut().for_each(|it| translate(it, partition, is_arn)),
        Value::Object(members) => {
            for (name, member) in members {
                translate(
                    member,
                    partition,
                    ARN_MEMBERS.iter().any(|it| it.eq_ignore_ascii_case(name)),
                );
            }
        }
        _ => {}
    }
}
