//! Finds the records that match a filter, in files or on an HSM.

use std::path::Path;
use std::time::Duration;

use serde_json::Value;
use strongroom_audit::{Record, json};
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

impl RecordFilter {
    /// The lines of a record that match, as JSON. A record of key uses has many.
    pub fn matching(&self, record: &Record) -> Vec<Value> {
        json::of_record(record).into_iter().filter(|value| self.fits(value)).collect()
    }

    fn fits(&self, value: &Value) -> bool {
        let is = |name: &str, wanted: &str| match &value[name] {
            Value::String(text) => text == wanted,
            Value::Number(number) => number.to_string() == wanted,
            _ => false,
        };
        let any = |names: &[&str], wanted: &Option<String>| {
            wanted.as_ref().is_none_or(|wanted| names.iter().any(|name| is(name, wanted)))
        };
        let has_key = |handle: u64| {
            let wanted = &format!("{handle:#018x}");
            let keys = value["keys"].as_array();
            is("key", wanted) || keys.is_some_and(|keys| keys.iter().any(|key| key == wanted))
        };
        // Times of this form sort as text does.
        let time = value["time"].as_str().unwrap_or_default();
        self.key.is_none_or(has_key)
            && self.record.is_none_or(|number| value["record"] == number)
            && any(&["user", "user_name", "target_user"], &self.user)
            && any(&["command", "opcode", "function"], &self.command)
            && any(&["kind"], &self.kind)
            && self.since.as_ref().is_none_or(|since| time >= since.as_str())
            && self.until.as_ref().is_none_or(|until| !time.is_empty() && time < until.as_str())
            && (!self.refused || value["result"].as_str().is_some_and(|result| result != "0x0"))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn record_must_match_every_filter() {
        let one = json!({
            "kind": "uses", "function": "sign", "key": "0x0000000000680001", "user": 3,
            "time": "2026-11-24T15:00:00.000Z", "result": "0x0",
        });
        let fits = |filter: RecordFilter| filter.fits(&one);
        let text = |text: &str| Some(text.to_owned());
        assert!(fits(RecordFilter::default()));
        assert!(fits(RecordFilter { key: Some(0x680001), user: text("3"), ..Default::default() }));
        assert!(fits(RecordFilter { since: text("2026-11-24"), ..Default::default() }));
        for not in [
            RecordFilter { key: Some(1), ..Default::default() },
            RecordFilter { user: text("4"), ..Default::default() },
            RecordFilter { command: text("verify"), ..Default::default() },
            RecordFilter { until: text("2026-11-24T15"), ..Default::default() },
            RecordFilter { refused: true, ..Default::default() },
        ] {
            assert!(!fits(not));
        }
    }
}
