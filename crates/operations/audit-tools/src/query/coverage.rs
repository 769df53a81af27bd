//! Which records a query has read, and which it could not.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use strongroom_audit::json::time;
use strongroom_audit::records::{ChangeRecord, StartRecord};
use strongroom_audit::{Checkpoint, Record, RecordKind};

use crate::archive::short;

/// An HSM's id, and the beginning of its chain's id.
pub(super) type LogName = (String, String);

/// What the logs that were read say about themselves and about each other.
#[derive(Default)]
pub(super) struct LogCoverage {
    /// For each log, the records that were read.
    pub(super) read: Vec<String>,
    gaps: Vec<LogGap>,
    /// The gaps from this one on are in the current log, and end by its next checkpoint.
    first_open_gap: usize,
    /// Where each log ended; `None` if it was read from its HSM.
    ends: BTreeMap<LogName, Option<LogEnd>>,
    /// They have no log of uses.
    witnesses: BTreeSet<String>,
    /// The last record of each log that the cluster has agreed on.
    heads: BTreeMap<LogName, u64>,
    /// The time of the current log's first checkpoint that was read.
    first_checkpoint_ms: Option<u64>,
    /// The same for each HSM's present log. Its earlier logs have ended by then.
    present_since_ms: BTreeMap<String, u64>,
    /// When each former HSM was removed.
    removals_ms: BTreeMap<String, u64>,
}

/// The end of an archived log.
#[derive(Clone, Copy)]
pub(super) struct LogEnd {
    pub(super) record: u64,
    pub(super) checkpoint_ms: u64,
}

struct LogGap {
    description: String,
    /// The missing records are no later than this.
    until_ms: u64,
}

impl LogCoverage {
    /// The gaps that may have records from `since_ms` on.
    pub(super) fn gaps_since(&self, since_ms: u64) -> Vec<String> {
        let gaps = self.gaps.iter().filter(|gap| gap.until_ms >= since_ms);
        gaps.map(|gap| gap.description.clone()).collect()
    }

    /// Notes a gap at this place in the current log.
    pub(super) fn add_gap(&mut self, description: String) {
        self.gaps.push(LogGap { description, until_ms: u64::MAX });
    }

    /// Notes a gap whose time is not known.
    pub(super) fn add_failure(&mut self, description: String) {
        self.gaps.insert(self.first_open_gap, LogGap { description, until_ms: u64::MAX });
        self.first_open_gap += 1;
    }

    pub(super) fn add_head(&mut self, hsm_id: &str, chain_id: &[u8], sequence: u64) {
        let head = self.heads.entry((hsm_id.to_owned(), short(chain_id))).or_default();
        *head = sequence.max(*head);
    }

    /// Takes the next record of the current log. Returns its time if it is a checkpoint.
    pub(super) fn add_record(&mut self, hsm_id: &str, record: &Record) -> Option<u64> {
        let body = record.body.as_slice();
        match record.kind {
            RecordKind::Checkpoint => {
                let time_ms = Checkpoint::decode(body).ok()?.time_ms;
                self.add_checkpoint(time_ms);
                return Some(time_ms);
            }
            RecordKind::Start => {
                let start = StartRecord::decode(body).ok()?;
                if start.uses_lost_max > 0 && !start.after_clean_stop {
                    let (lost, boot) = (start.uses_lost_max, start.boot);
                    self.add_gap(format!("{hsm_id}: up to {lost} uses lost at reboot {boot}"));
                }
                for missing in start.missing {
                    self.add_gap(format!("{hsm_id} was salvaged: {missing}"));
                }
            }
            RecordKind::Change | RecordKind::Event => {
                self.add_change(ChangeRecord::decode(body).ok()?)
            }
            _ => {}
        }
        None
    }

    /// The current log has reached this time.
    pub(super) fn add_checkpoint(&mut self, time_ms: u64) {
        self.gaps[self.first_open_gap..].iter_mut().for_each(|gap| gap.until_ms = time_ms);
        self.first_open_gap = self.gaps.len();
        self.first_checkpoint_ms.get_or_insert(time_ms);
    }

    /// Whether the records so far show when this HSM left.
    pub(super) fn has_removal(&self, hsm_id: &str) -> bool {
        self.removals_ms.contains_key(hsm_id)
    }

    fn add_change(&mut self, change: ChangeRecord) {
        if change.result != 0 {
            return;
        }
        if let Some(head) = &change.head {
            self.add_head(&head.hsm_id, &head.chain, head.sequence);
        }
        let hsms = change.inventory.iter().flat_map(|page| &page.cluster).flat_map(|it| &it.hsms);
        self.witnesses.extend(hsms.filter(|hsm| hsm.witness).map(|hsm| hsm.hsm_id.clone()));
        match change.command.as_str() {
            "remove-member" => {
                self.witnesses.extend(change.target_hsms.iter().filter(|_| change.is_witness).cloned());
                self.removals_ms.extend(change.target_hsms.into_iter().map(|id| (id, change.time_ms)));
            }
            "restore-backup" => self.add_gap(format!(
                "this cluster was restored at {}: for the time before, query the files of the backup's cluster; else give --since",
                time(change.time_ms)
            )),
            _ => {}
        }
    }

    pub(super) fn end_log(&mut self, name: &LogName, end: Option<LogEnd>) {
        self.first_open_gap = self.gaps.len();
        if let Some(time_ms) = self.first_checkpoint_ms.take().filter(|_| end.is_none()) {
            self.present_since_ms.insert(name.0.clone(), time_ms);
        }
        self.ends.insert(name.clone(), end);
    }

    /// Adds the gaps that only the other logs show. `unread` are the members that did not answer.
    pub(super) fn finish(&mut self, unread: &[&str], cure: &str) {
        let logs: BTreeSet<_> = self.heads.keys().chain(self.ends.keys()).collect();
        for &name @ (hsm_id, _) in logs.iter().filter(|(id, _)| !unread.contains(&id.as_str())) {
            let head = self.heads.get(name).copied().unwrap_or_default();
            let until_ms = self
                .removals_ms
                .get(hsm_id)
                .or(self.present_since_ms.get(hsm_id))
                .copied()
                .unwrap_or(u64::MAX);
            let description = match self.ends.get(name) {
                None => format!(
                    "{hsm_id}: its former log, of {head} records or more, was not read{cure}"
                ),
                Some(Some(end)) if end.record < head => {
                    format!(
                        "{hsm_id}: records {} to {head}, and any later ones, are not in the archive",
                        end.record + 1
                    )
                }
                // It may have used keys after its last run of the archive.
                Some(Some(end)) if end.checkpoint_ms < until_ms => {
                    format!(
                        "{hsm_id}: its archived log ends at {}; any later uses are missing",
                        time(end.checkpoint_ms)
                    )
                }
                Some(_) => continue,
            };
            self.gaps.push(LogGap { description, until_ms });
        }
        // An HSM may leave before the cluster has agreed on any of its records.
        for (hsm_id, &until_ms) in &self.removals_ms {
            if !self.witnesses.contains(hsm_id) && !logs.iter().any(|(known, _)| known == hsm_id) {
                let description = format!("{hsm_id} has left, and its log was not read{cure}");
                self.gaps.push(LogGap { description, until_ms });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(kind: RecordKind, body: &impl prost::Message) -> Record {
        Record { sequence: 1, kind, hash: [0; 32], body: body.encode_to_vec() }
    }

    #[test]
    fn gaps_before_the_period_are_left_out() {
        let mut coverage = LogCoverage::default();
        let crash = StartRecord { boot: 2, uses_lost_max: 1024, ..StartRecord::default() };
        coverage.add_record("hsm-a", &record(RecordKind::Start, &crash));
        coverage.add_failure("unreadable".to_owned());
        let checkpoint = Checkpoint { time_ms: 50, ..Checkpoint::default() };
        coverage.add_record("hsm-a", &record(RecordKind::Checkpoint, &checkpoint));
        let removal = ChangeRecord {
            time_ms: 70,
            command: "remove-member".to_owned(),
            target_hsms: vec!["hsm-b".to_owned()],
            ..ChangeRecord::default()
        };
        coverage.add_record("hsm-a", &record(RecordKind::Change, &removal));
        coverage.add_head("hsm-b", &[1; 16], 9);
        coverage.end_log(
            &("hsm-b".to_owned(), short(&[1; 16])),
            Some(LogEnd { record: 4, checkpoint_ms: 9 }),
        );
        coverage.finish(&[], "");
        let tail = "hsm-b: records 5 to 9, and any later ones, are not in the archive";
        let crash = "hsm-a: up to 1024 uses lost at reboot 2";
        assert_eq!(coverage.gaps_since(50), ["unreadable", crash, tail]);
        assert_eq!(coverage.gaps_since(51), ["unreadable", tail]);
        assert_eq!(coverage.gaps_since(71), ["unreadable"]);
    }
}
