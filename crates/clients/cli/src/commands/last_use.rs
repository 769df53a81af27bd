//! Keys' last uses, in `key list --verbose` and after `key delete`.

use std::io::IsTerminal as _;

use serde_json::{Value, json};
use strongroom_client::KeyActivity;
use strongroom_files::escape;
use strongroom_pki::calendar::{self, DAY_SECONDS};
use strongroom_wire::message::UseGap;

use super::Session;
use crate::key::KeyAttributes;
use crate::times;

/// The keys' last uses by key reference; `None` if the cluster does not track them. They stand beside the keys, whose form
/// stays CloudHSM's.
pub(super) fn of_keys(session: &Session, handles: &[u64]) -> Option<Value> {
    let activities = handles.iter().zip(session.backend.last_uses(handles)?);
    // Of a session key, or of another user's public key, nothing is known.
    let known = activities.filter(|(_, it)| it.last.tracked_since_ms != UseGap::OPEN);
    let members = known.map(|(handle, KeyActivity { last, covered_since_ms })| {
        let is_used = last.time_ms > 0;
        let last_use = json!({
            "time": is_used.then(|| times::shown(last.time_ms)),
            "user": is_used.then_some(last.user),
            "function": is_used.then_some(last.function),
            "exported": last.is_exported,
            "uses-known-since": covered_since_ms.map(|since_ms| times::shown(since_ms + 999)),
        });
        (KeyAttributes::reference_of(*handle), crate::output::packed(&last_use))
    });
    Some(members.collect())
}

/// For a person who deletes a key that was used in the last day. A script's output stays as CloudHSM's.
pub(super) fn recent_use_warning(session: &Session, handle: u64) -> Option<String> {
    if !std::io::stdout().is_terminal() {
        return None;
    }
    let KeyActivity { last, covered_since_ms } = session.backend.last_uses(&[handle])?.pop()?;
    if last.time_ms / 1000 + DAY_SECONDS > calendar::now() {
        let (time, user) = (times::shown(last.time_ms), escape::line(&last.user));
        return Some(format!("This key was in use: {} by {user} at {time}", last.function));
    }
    let is_unknown = covered_since_ms.is_none() && last.tracked_since_ms != UseGap::OPEN;
    is_unknown.then(|| "This key may have been in use: not all HSMs' uses are known. `strongroom keys` says why".to_owned())
}
