//! Puts the matches of several logs in time order, each change once. An external merge sort keeps the memory bounded.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read, Seek as _, Write as _};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use serde_json::{Map, Value};
use strongroom_audit::json::time;
use strongroom_provisioner::{Error, Result};

use super::NameIndex;
use super::cluster::LogPosition;

/// More than this is sorted in runs, in a temporary file.
const RUN_BYTES_MAX: usize = 32 * 1024 * 1024;
const SORT_FAILED: &str =
    "cannot sort the records in a temporary file: narrow the filter, or set TMPDIR";

/// The matches so far, as lines of a sort key, a tab, and JSON. Two logs' records of one change have the same key.
pub(super) struct TimeOrder {
    run_bytes_max: usize,
    lines: Vec<String>,
    bytes: usize,
    file: Option<File>,
    runs: Vec<Range<u64>>,
}

impl Default for TimeOrder {
    fn default() -> Self {
        Self {
            run_bytes_max: RUN_BYTES_MAX,
            lines: Vec::new(),
            bytes: 0,
            file: None,
            runs: Vec::new(),
        }
    }
}

impl TimeOrder {
    /// Takes the matching lines of one record.
    ///
    /// # Errors
    /// If the temporary file can't be written.
    pub(super) fn add(&mut self, position: &LogPosition<'_>, lines: Vec<Value>) -> Result {
        for (number, mut line) in lines.into_iter().enumerate() {
            let key = sort_key(position, number, &line);
            line["hsm"] = position.hsm_id.into();
            let line = format!("{key}\t{line}");
            self.bytes += line.len();
            self.lines.push(line);
            if self.bytes >= self.run_bytes_max {
                self.write_run().map_err(Error::io(SORT_FAILED))?;
            }
        }
        Ok(())
    }

    fn write_run(&mut self) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            file => file.insert(tempfile::tempfile()?),
        };
        let start = file.stream_position()?;
        let mut writer = BufWriter::new(file);
        self.lines.sort_unstable();
        self.lines.drain(..).try_for_each(|line| writeln!(writer, "{line}"))?;
        self.runs.push(start..writer.stream_position()?);
        self.bytes = 0;
        Ok(())
    }

    /// Calls `each` with the lines in order. Uses of keys get their names.
    ///
    /// # Errors
    /// If the temporary file can't be read, or the closure's.
    pub(super) fn finish(
        mut self,
        names: &NameIndex,
        mut each: impl FnMut(Value) -> Result,
    ) -> Result {
        self.lines.sort_unstable();
        let mut runs: Vec<Box<dyn Iterator<Item = io::Result<String>>>> =
            vec![Box::new(self.lines.into_iter().map(Ok))];
        if let Some(file) = &self.file {
            for range in self.runs {
                runs.push(Box::new(BufReader::new(FileRange { file, range }).lines()));
            }
        }
        let count = runs.len();
        let mut next = |run: usize| {
            let line = runs[run].next().transpose().map_err(Error::io(SORT_FAILED))?;
            Ok::<_, Error>(line.map(|line| Reverse((line, run))))
        };
        let mut heads = BinaryHeap::new();
        for run in 0..count {
            heads.extend(next(run)?);
        }
        let mut last_key = String::new();
        while let Some(Reverse((line, run))) = heads.pop() {
            heads.extend(next(run)?);
            let Some((key, json)) = line.split_once('\t').filter(|(key, _)| *key != last_key)
            else {
                continue;
            };
            key.clone_into(&mut last_key);
            let mut fields: Map<_, _> =
                serde_json::from_str(json).map_err(Error::io(SORT_FAILED))?;
            names.annotate(&mut fields);
            each(fields.into())?;
        }
        Ok(())
    }
}

/// Text that sorts by time, then changes by their index, then each log's own records by their number.
fn sort_key(position: &LogPosition<'_>, number: usize, line: &Value) -> String {
    let time = line["time"].as_str().map_or_else(|| time(position.checkpoint_ms), str::to_owned);
    let record = line["record"].as_u64().unwrap_or_default();
    match (line["index"].as_u64(), line["destroyed-keys"][0].as_str()) {
        (Some(index), _) if line["kind"] == "change" => format!("{time} 1 {index:020}"),
        // Each HSM has the events that continue a change's list of destroyed keys.
        (_, Some(first_key)) => format!("{time} 2 {first_key}"),
        _ => format!("{time} 3 {:010} {record:020} {number:010}", position.log),
    }
}

/// Reads a part of a file that other readers share.
struct FileRange<'a> {
    file: &'a File,
    range: Range<u64>,
}

impl Read for FileRange<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let left = usize::try_from(self.range.end - self.range.start).unwrap_or(usize::MAX);
        let length = left.min(buffer.len());
        let read = self.file.read_at(&mut buffer[..length], self.range.start)?;
        self.range.start += read as u64;
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn runs_merge_in_time_order_with_each_change_once() {
        for run_bytes_max in [1, 700, RUN_BYTES_MAX] {
            let mut order = TimeOrder { run_bytes_max, ..TimeOrder::default() };
            for (log, hsm_id) in ["hsm-a", "hsm-b", "hsm-c"].into_iter().enumerate() {
                let position = LogPosition { log, hsm_id, checkpoint_ms: 0 };
                for index in (1..=20).rev() {
                    let time = time(index * 500);
                    let change = json!({ "record": index + log as u64, "kind": "change", "time": time, "index": index });
                    let one = json!({ "record": 100 + index, "kind": "uses", "time": time });
                    order.add(&position, vec![change]).unwrap();
                    order.add(&position, vec![one.clone(), one]).unwrap();
                }
            }
            assert_eq!(order.runs.is_empty(), run_bytes_max == RUN_BYTES_MAX);
            let mut lines = Vec::new();
            let collect = |line| {
                lines.push(line);
                Ok(())
            };
            order.finish(&NameIndex::default(), collect).unwrap();
            assert!(lines.is_sorted_by_key(|line| line["time"].to_string()));
            let indexes = lines.iter().filter_map(|line| line["index"].as_u64());
            assert!(indexes.eq(1..=20));
            assert_eq!(lines.len(), 20 + 20 * 3 * 2);
        }
    }
}
