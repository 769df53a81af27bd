//! Sums uses of keys by key, user and function.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use strongroom_audit::json::time;
use strongroom_audit::uses::{KeyOperation, KeyUse};

use super::NameIndex;

/// The sums so far.
#[derive(Default)]
pub struct UseSummary(BTreeMap<(u64, u32, KeyOperation), UseTotal>);

struct UseTotal {
    done: u64,
    refused: u64,
    first_ms: u64,
    last_ms: u64,
}

impl UseSummary {
    /// Counts a use, or a counter of uses.
    pub fn add(&mut self, one: &KeyUse) {
        let empty = UseTotal { done: 0, refused: 0, first_ms: u64::MAX, last_ms: 0 };
        let total = self.0.entry((one.handle, one.user, one.function)).or_insert(empty);
        let count = if one.status == 0 { &mut total.done } else { &mut total.refused };
        *count = count.saturating_add(one.count);
        total.first_ms = total.first_ms.min(one.time_ms);
        total.last_ms = total.last_ms.max(one.last_ms);
    }

    /// A JSON object for each sum, by key.
    pub fn lines(self, names: &NameIndex) -> impl Iterator<Item = Value> {
        self.0.into_iter().map(|((handle, user, function), total)| {
            let mut line = json!({
                "key": format!("{handle:#018x}"),
                "user": user,
                "function": function.name(),
                "count": total.done,
                "refused": total.refused,
                "first": time(total.first_ms),
                "last": time(total.last_ms),
            });
            line.as_object_mut().into_iter().for_each(|line| names.annotate(line));
            line
        })
    }
}
