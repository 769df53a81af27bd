//! Finds where a period begins in an HSM's log, by bisection over its checkpoints.

use prost::Message as _;
use strongroom_audit::{Checkpoint, RecordKind};
use strongroom_client::Client;
use strongroom_provisioner::Result;

/// A change has the leader's time, which may be ahead of the clock of the HSM's next checkpoint.
const CLOCK_MARGIN_MS: u64 = 10 * 60 * 1000;
/// This many records are read rather than halved.
const RECORDS_MIN: u64 = 512;
/// The pages in which a probe looks for a checkpoint.
const PROBED_PAGES_MAX: usize = 8;

/// A checkpoint's record number and time.
pub(super) type CheckpointPosition = (u64, u64);

/// The first checkpoint from record `from` on, if one is near.
pub(super) fn next_checkpoint(
    client: &Client,
    hsm_id: &str,
    mut from: u64,
) -> Result<Option<CheckpointPosition>> {
    for _ in 0..PROBED_PAGES_MAX {
        let page = client.audit_records(hsm_id, from)?;
        if let Some(record) = page.iter().find(|it| it.kind == RecordKind::Checkpoint as u32) {
            return Ok(Checkpoint::decode(&*record.body)
                .ok()
                .map(|it| (record.sequence, it.time_ms)));
        }
        let Some(last) = page.last() else { break };
        from = last.sequence.saturating_add(1);
    }
    Ok(None)
}

/// A late checkpoint, from `first` on and before record `last`, such that no earlier record is of `since_ms` or later.
pub(super) fn last_before(
    since_ms: u64,
    first: CheckpointPosition,
    mut last: u64,
    mut next_checkpoint: impl FnMut(u64) -> Result<Option<CheckpointPosition>>,
) -> Result<Option<CheckpointPosition>> {
    let is_before = |time_ms: u64| time_ms.saturating_add(CLOCK_MARGIN_MS) < since_ms;
    let mut found = first;
    if !is_before(found.1) {
        return Ok(None);
    }
    while last.saturating_sub(found.0) > RECORDS_MIN {
        let middle = found.0.midpoint(last);
        match next_checkpoint(middle)? {
            // A time before one of an earlier record shows that the clock was set back.
            Some(next) if is_before(next.1) && next.1 >= found.1 && next.0 < last => found = next,
            _ => last = middle,
        }
    }
    Ok(Some(found))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    fn seek(since_ms: u64, time_of: impl Fn(u64) -> u64) -> (Option<u64>, u32) {
        let mut probes = 0;
        let found = last_before(since_ms, (10, time_of(10)), 1_000_000, |from| {
            probes += 1;
            let number = from.next_multiple_of(10);
            Ok(Some((number, time_of(number))))
        });
        (found.unwrap().map(|(number, _)| number), probes)
    }

    #[test]
    fn start_is_found_in_few_probes() {
        let time_of = |number| HOUR_MS + number * 1000;
        let (found, probes) = seek(time_of(700_000), time_of);
        assert!((700_000 - 600 - RECORDS_MIN - 10..700_000 - 600).contains(&found.unwrap()));
        assert!(probes <= 12, "{probes}");
        assert_eq!(seek(time_of(500), time_of), (None, 0));
    }

    #[test]
    fn clock_that_was_reset_hides_no_earlier_record() {
        let time_of = |number| if number > 400_000 { number } else { HOUR_MS + number * 1000 };
        assert!(seek(time_of(300_000), time_of).0.unwrap() < 300_000);
    }
}
