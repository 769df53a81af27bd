//! Query and tail: matching records, as JSON lines or in CloudHSM's text form.

use std::io::Write as _;
use std::time::Duration;

use serde_json::Value;
use strongroom_audit::{Record, show, text};
use strongroom_files::escape;

use super::arguments::{FilterOptions, QueryOptions, TailOptions};
use super::{connect, source};
use crate::error::Error;

/// How often `tail --follow` asks.
const FOLLOW: Duration = Duration::from_secs(1);

/// Prints the matching records.
///
/// # Errors
/// If a file does not read, or the HSM refuses.
pub(crate) fn run(options: &QueryOptions) -> Result<(), Error> {
    let filter = Filter::new(&options.filter)?;
    let print = |record: &Record| print(record, &filter, options.text);
    for path in &options.files {
        let mut first = true;
        source::each_line(path, |line| {
            if !std::mem::take(&mut first) {
                print(&Record::from_line(line).map_err(Error::file(path))?)?;
            }
            Ok(())
        })?;
    }
    if options.files.is_empty() {
        let client = connect(&options.region.region())?;
        let status = client.audit_status(&options.hsm, false)?;
        let hsm_id = status.hsm_id.clone();
        source::each_record(&client, &hsm_id, status.first, status.last, |record| print(&record))?;
    }
    Ok(())
}

/// Prints the last records, and optionally follows the log.
///
/// # Errors
/// If the HSM refuses.
pub(crate) fn tail(options: &TailOptions) -> Result<(), Error> {
    let client = connect(&options.region.region())?;
    let filter = Filter::new(&FilterOptions::default())?;
    let mut status = client.audit_status(&options.hsm, false)?;
    let hsm_id = status.hsm_id.clone();
    let mut next = status.last.saturating_sub(options.records).saturating_add(1).max(status.first);
    loop {
        source::each_record(&client, &hsm_id, next, status.last, |record| {
            print(&record, &filter, options.text)
        })?;
        if !options.follow {
            return Ok(());
        }
        next = status.last + 1;
        std::thread::sleep(FOLLOW);
        status = client.audit_status(&hsm_id, false)?;
    }
}

fn print(record: &Record, filter: &Filter, as_text: bool) -> Result<(), Error> {
    let mut out = std::io::stdout().lock();
    let fitting: Vec<Value> =
        show::of_record(record).into_iter().filter(|value| filter.fits(value)).collect();
    let written = if as_text {
        let text = text::of_record(record).filter(|_| !fitting.is_empty());
        text.map_or(Ok(()), |text| out.write_all(text.as_bytes()))
    } else {
        fitting.iter().try_for_each(|value| writeln!(out, "{}", escape::line(&value.to_string())))
    };
    match written {
        // The reader has closed the pipe.
        Err(e) if e.kind() == std::io::ErrorKind::BrokenPipe => std::process::exit(0),
        written => written.map_err(Error::io("writing")),
    }
}

/// The filters, in the records' JSON form.
struct Filter {
    record: Option<u64>,
    key: Option<String>,
    user: Option<String>,
    command: Option<String>,
    kind: Option<String>,
    since: Option<String>,
    until: Option<String>,
    refused: bool,
}

impl Filter {
    fn new(options: &FilterOptions) -> Result<Self, Error> {
        let key = options.key.as_ref().map(|key| {
            let number = match key.strip_prefix("0x") {
                Some(digits) => u64::from_str_radix(digits, 16),
                None => key.parse(),
            };
            number
                .map(|number| format!("{number:#018x}"))
                .map_err(|_| Error::Usage("--key takes a handle, 0x… or decimal".to_owned()))
        });
        Ok(Self {
            record: options.record,
            key: key.transpose()?,
            user: options.user.clone(),
            command: options.command.clone(),
            kind: options.kind.clone(),
            since: options.since.clone(),
            until: options.until.clone(),
            refused: options.refused,
        })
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
        let has_key = |wanted: &String| {
            let keys = value["keys"].as_array();
            is("key", wanted) || keys.is_some_and(|keys| keys.iter().any(|key| key == wanted))
        };
        // Times of this form sort as text does.
        let time = value["time"].as_str().unwrap_or_default();
        self.key.as_ref().is_none_or(has_key)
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
    fn a_filter_takes_what_fits_all_that_is_asked() {
        let one = json!({
            "kind": "uses", "function": "sign", "key": "0x0000000000680001", "user": 3,
            "time": "2026-11-24T15:00:00.000Z", "result": "0x0",
        });
        let fits = |options: FilterOptions| Filter::new(&options).unwrap().fits(&one);
        let text = |text: &str| Some(text.to_owned());
        assert!(fits(FilterOptions::default()));
        assert!(fits(FilterOptions {
            key: text("0x680001"),
            user: text("3"),
            ..Default::default()
        }));
        assert!(fits(FilterOptions { since: text("2026-11-24"), ..Default::default() }));
        for not in [
            FilterOptions { key: text("1"), ..Default::default() },
            FilterOptions { user: text("4"), ..Default::default() },
            FilterOptions { command: text("verify"), ..Default::default() },
            FilterOptions { until: text("2026-11-24T15"), ..Default::default() },
            FilterOptions { refused: true, ..Default::default() },
        ] {
            assert!(!fits(not));
        }
        assert!(Filter::new(&FilterOptions { key: text("x"), ..Default::default() }).is_err());
    }
}
