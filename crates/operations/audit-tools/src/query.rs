//! Finds the records that match a filter, in files or on an HSM.

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use prost::Message as _;
use serde_json::Value;
use strongroom_audit::records::{ChangeRecord, PrunedRecord};
use strongroom_audit::uses::{self, KeyUse};
use strongroom_audit::{Checkpoint, Record, RecordKind, json, text};
use strongroom_client::Client;
use strongroom_provisioner::{Error, Result};

use crate::source;

/// How often `tail --follow` asks.
const FOLLOW_INTERVAL: Duration = Duration::from_secs(1);

/// A record must match all that is set. The values are those of the records' JSON form.
#[derive(Default)]
pub struct RecordFilter {
    /// Its number.
    pub record: Option<u64>,
    /// A key's handle.
    pub key: Option<u64>,
    /// The acting or affected user's name or number.
    pub user: Option<String>,
    /// A command, opcode or key function.
    pub command: Option<String>,
    /// The record's kind.
    pub kind: Option<String>,
    /// The earliest time: RFC 3339, or its beginning.
    pub since: Option<String>,
    /// The first time that is too late.
    pub until: Option<String>,
    /// Only refusals.
    pub refused: bool,
}

/// Calls `each` with the records of an exported file.
pub fn in_file(path: &Path, mut each: impl FnMut(Record) -> Result) -> Result {
    let mut is_header = true;
    source::each_line(path, |line| match std::mem::take(&mut is_header) {
        true => Ok(()),
        false => each(Record::from_line(line).map_err(Error::file(path))?),
    })
}

/// Calls `each` with an HSM's records: all, or the `last` ones. With `follow`, it goes on with new ones.
pub fn on_hsm(
    client: &Client,
    hsm_id: &str,
    last: Option<u64>,
    follow: bool,
    mut each: impl FnMut(Record) -> Result,
) -> Result {
    let mut status = client.audit_status(hsm_id, false)?;
    let hsm_id = status.hsm_id.clone();
    let start = last.map_or(0, |count| status.last.saturating_sub(count).saturating_add(1));
    let mut next = start.max(status.first);
    loop {
        source::each_record(client, &hsm_id, next, status.last, &mut each)?;
        if !follow {
            return Ok(());
        }
        next = status.last + 1;
        std::thread::sleep(FOLLOW_INTERVAL);
        status = client.audit_status(&hsm_id, false)?;
    }
}

/// A [`RecordFilter`] with its values parsed. It tests records before they become JSON, which costs far more.
pub struct RecordMatcher {
    filter: RecordFilter,
    user_number: Option<u32>,
    times_ms: Option<Range<u64>>,
}

impl RecordMatcher {
    /// Parses the filter's values.
    #[must_use]
    pub fn new(filter: RecordFilter) -> Self {
        let user_number = filter.user.as_ref().and_then(|user| user.parse().ok());
        let bound = |time: &Option<String>, default| time.as_deref().map_or(default, first_ms_from);
        let has_times = filter.since.is_some() || filter.until.is_some();
        let times_ms = has_times.then(|| bound(&filter.since, 0)..bound(&filter.until, u64::MAX));
        Self { filter, user_number, times_ms }
    }

    /// The lines of a record that match, as JSON. A record of key uses has many.
    #[must_use]
    pub fn matching(&self, record: &Record) -> Vec<Value> {
        let RecordFilter { record: number, kind, .. } = &self.filter;
        if number.is_some_and(|number| number != record.sequence)
            || kind.as_ref().is_some_and(|kind| kind != record.kind.name())
        {
            return Vec::new();
        }
        let body = record.body.as_slice();
        let matches = match record.kind {
            RecordKind::Uses => {
                let uses = uses::decode(body).unwrap_or_default();
                return uses
                    .iter()
                    .filter(|one| self.matches_use(one))
                    .map(|one| json::of_use(record, one))
                    .collect();
            }
            RecordKind::Change | RecordKind::Event => match ChangeRecord::decode(body) {
                Ok(change) => self.matches_change(&change),
                Err(_) => self.matches_other(None, None),
            },
            RecordKind::Checkpoint => {
                self.matches_other(Checkpoint::decode(body).ok().map(|it| it.time_ms), None)
            }
            RecordKind::Pruned => {
                let pruned = PrunedRecord::decode(body).ok();
                self.matches_other(
                    pruned.as_ref().map(|it| it.time_ms),
                    pruned.map(|it| it.user_name),
                )
            }
            RecordKind::Start | RecordKind::Install | RecordKind::Allowance => {
                self.matches_other(None, None)
            }
        };
        if matches { json::of_record(record) } else { Vec::new() }
    }

    fn matches_use(&self, one: &KeyUse) -> bool {
        let RecordFilter { key, user, command, refused, .. } = &self.filter;
        key.is_none_or(|key| key == one.handle)
            && (user.is_none() || self.user_number == Some(one.user))
            && command.as_ref().is_none_or(|command| command == one.function.name())
            && (!refused || one.status != 0)
            && self.matches_time(Some(one.time_ms))
    }

    fn matches_change(&self, change: &ChangeRecord) -> bool {
        let RecordFilter { key, user, command, refused, .. } = &self.filter;
        let is_user = |user: &String| {
            [&change.user_name, &change.target_user].contains(&user) && !user.is_empty()
                || self.user_number == Some(change.user) && change.user > 0
        };
        let is_command = |command: &String| {
            *command == change.command
                || change.management.is_some() && *command == text::opcode(change).name
        };
        key.is_none_or(|key| change.handles.contains(&key))
            && user.as_ref().is_none_or(is_user)
            && command.as_ref().is_none_or(is_command)
            && (!refused || change.result != 0)
            && self.matches_time(Some(change.time_ms))
    }

    /// For a record without key, command and result.
    fn matches_other(&self, time_ms: Option<u64>, user_name: Option<String>) -> bool {
        let RecordFilter { key, user, command, refused, .. } = &self.filter;
        key.is_none()
            && command.is_none()
            && !refused
            && (user.is_none() || *user == user_name)
            && self.matches_time(time_ms)
    }

    fn matches_time(&self, time_ms: Option<u64>) -> bool {
        self.times_ms.as_ref().is_none_or(|times| time_ms.is_some_and(|time| times.contains(&time)))
    }
}

/// The first millisecond whose text does not sort before `time`, which may be just the beginning of one.
fn first_ms_from(time: &str) -> u64 {
    const YEAR_10000_MS: u64 = 253_402_300_800_000;
    let (mut low, mut high) = (0, YEAR_10000_MS);
    while low < high {
        let middle = low.midpoint(high);
        if json::time(middle).as_str() < time { low = middle + 1 } else { high = middle }
    }
    low
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-11-24T15:00:00.000Z
    const TIME_MS: u64 = 1_795_532_400_000;

    #[test]
    fn a_use_and_a_change_must_match_every_filter() {
        let one = KeyUse {
            time_ms: TIME_MS,
            last_ms: TIME_MS,
            count: 1,
            login: 1,
            user: 3,
            client: [1; 8],
            handle: 0x680001,
            mechanism: 0,
            function: uses::KeyOperation::Sign,
            status: 0,
        };
        let change = ChangeRecord {
            time_ms: TIME_MS,
            user: 3,
            handles: vec![0x680001],
            command: "sign".to_owned(),
            ..ChangeRecord::default()
        };
        let text = |text: &str| Some(text.to_owned());
        for (filter, expected) in [
            (RecordFilter::default(), true),
            (
                RecordFilter {
                    key: Some(0x680001),
                    user: text("3"),
                    command: text("sign"),
                    ..Default::default()
                },
                true,
            ),
            (
                RecordFilter {
                    since: text("2026-11-24T15"),
                    until: text("2026-11-25"),
                    ..Default::default()
                },
                true,
            ),
            (RecordFilter { since: text("2026-11-24T15:00:00.001Z"), ..Default::default() }, false),
            (RecordFilter { until: text("2026-11-24T15"), ..Default::default() }, false),
            (RecordFilter { key: Some(1), ..Default::default() }, false),
            (RecordFilter { user: text("4"), ..Default::default() }, false),
            (RecordFilter { user: text("alice"), ..Default::default() }, false),
            (RecordFilter { command: text("verify"), ..Default::default() }, false),
            (RecordFilter { refused: true, ..Default::default() }, false),
        ] {
            let matcher = RecordMatcher::new(filter);
            assert_eq!([matcher.matches_use(&one), matcher.matches_change(&change)], [expected; 2]);
        }
    }
}
