//! The clock by which old backups and events are deleted. It counts only the time that the control plane has seen pass.
//!
//! A clock that jumps ahead looks like a control plane that was down. Both leave a *gap*, and nothing ages during a gap
//! until the operator confirms the clock.
//!
//! ```text
//! clock.json        when the clock was last read, the gaps, and the backups that they hold
//! clock-confirmed   the time of the last `strongroom confirm-clock`
//! ```

use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};

use serde::{Deserialize, Serialize};
use strongroom_seal::write_atomically;
use strongroom_wire::health::{Problem, ProblemKind};
use strongroom_wire::{advice, command};

use crate::error::Error;
use crate::lock;

const FILE: &str = "clock.json";
const CONFIRMED_FILE: &str = "clock-confirmed";
/// A longer time between two readings is a gap.
const GAP_MS_MIN: u64 = 3_600_000;
/// The last reading is saved this often.
const SAVE_INTERVAL_MS: u64 = GAP_MS_MIN / 6;
/// More than one for each day of the longest retention.
const GAPS_MAX: usize = 1024;

/// A control plane's retention clock.
pub(crate) struct RetentionClock {
    folder: PathBuf,
    /// The present readings, and those in the file.
    readings: Mutex<(ClockReadings, ClockReadings)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct ClockReadings {
    last_ms: u64,
    /// The start and end of each gap, in order.
    gaps: Vec<(u64, u64)>,
    held_backups: Vec<String>,
}

impl RetentionClock {
    /// Continues from the folder's file. Without one, the control plane last ran at `last_known_ms`, or never.
    pub(crate) fn open(folder: &Path, last_known_ms: Option<u64>) -> Self {
        let first =
            || ClockReadings { last_ms: last_known_ms.unwrap_or(0), ..ClockReadings::default() };
        let readings = (load(folder).unwrap_or_else(first), ClockReadings::default());
        Self { folder: folder.to_owned(), readings: Mutex::new(readings) }
    }

    /// The part of the time from `since_ms` to `now_ms` that lies in gaps.
    pub(crate) fn unseen_ms(&self, since_ms: u64, now_ms: u64) -> u64 {
        let readings = self.read(now_ms);
        readings.0.gaps.iter().map(|(from, to)| to.saturating_sub(since_ms.max(*from))).sum()
    }

    /// The time since which the control plane has seen `age_ms` pass.
    pub(crate) fn cutoff_ms(&self, age_ms: u64, now_ms: u64) -> u64 {
        let readings = self.read(now_ms);
        let before_gap = |cutoff_ms: u64, (from, to): &(u64, u64)| match *to > cutoff_ms {
            true => cutoff_ms.saturating_sub(to - from),
            false => cutoff_ms,
        };
        readings.0.gaps.iter().rev().fold(now_ms.saturating_sub(age_ms), before_gap)
    }

    /// Notes the backups that only the gaps keep, for `status`, and saves the readings if they have changed.
    pub(crate) fn save(&self, held_backups: Vec<String>, now_ms: u64) -> Result<(), Error> {
        let (present, saved) = &mut *self.read(now_ms);
        present.held_backups = held_backups;
        if present.last_ms.abs_diff(saved.last_ms) >= SAVE_INTERVAL_MS
            || (&present.gaps, &present.held_backups) != (&saved.gaps, &saved.held_backups)
        {
            let text = serde_json::json!(present).to_string();
            write_atomically(&self.folder.join(FILE), text.as_bytes())?;
            saved.clone_from(present);
        }
        Ok(())
    }

    /// Takes a reading of the wall clock.
    fn read(&self, now_ms: u64) -> MutexGuard<'_, (ClockReadings, ClockReadings)> {
        let mut guard = lock(&self.readings);
        let ClockReadings { last_ms, gaps, .. } = &mut guard.0;
        if *last_ms != 0 && now_ms.saturating_sub(*last_ms) > GAP_MS_MIN {
            gaps.push((*last_ms, now_ms));
            gaps.drain(..gaps.len().saturating_sub(GAPS_MAX));
        }
        // Another thread's reading may be a little older.
        if now_ms > *last_ms || *last_ms - now_ms > GAP_MS_MIN {
            *last_ms = now_ms;
        }
        if !gaps.is_empty() {
            // A confirmation by a clock that was ahead itself is void.
            let confirmed_ms = confirmed_ms(&self.folder).filter(|ms| ms <= last_ms).unwrap_or(0);
            gaps.retain_mut(|(from, to)| {
                (*from, *to) = ((*from).max(confirmed_ms), (*to).min(*last_ms));
                from < to
            });
        }
        guard
    }
}

/// Confirms the present time for the control plane of this folder, whether or not it runs.
///
/// # Errors
/// If the file can't be written.
pub fn confirm_clock(folder: &Path) -> Result<(), Error> {
    let now_ms = crate::control_plane::now_ms().to_string();
    Ok(write_atomically(&folder.join(CONFIRMED_FILE), now_ms.as_bytes())?)
}

/// A warning if the control plane of this folder keeps backups that the clock alone would delete.
#[must_use]
pub fn held_backups(folder: &Path) -> Option<Problem> {
    let held = load(folder)?.held_backups;
    let names = match &held[..] {
        [] => return None,
        [only] => only.clone(),
        [first, rest @ ..] => format!("{first} and {} more backups", rest.len()),
    };
    let message = format!(
        "the expiry or deletion of {names} is held back, because the clock has jumped or the control plane was \
         down. If the clock is right, run "
    );
    Some(Problem::new(ProblemKind::BackupExpiryHeld, advice![message, command!("confirm-clock")]))
}

fn load(folder: &Path) -> Option<ClockReadings> {
    serde_json::from_slice(&std::fs::read(folder.join(FILE)).ok()?).ok()
}

fn confirmed_ms(folder: &Path) -> Option<u64> {
    std::fs::read_to_string(folder.join(CONFIRMED_FILE)).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 86_400_000;
    const TODAY_MS: u64 = 20_000 * DAY_MS;

    #[test]
    fn nothing_ages_during_a_jump_and_its_correction_leaves_no_trace() {
        let folder = tempfile::tempdir().unwrap();
        let clock = RetentionClock::open(folder.path(), None);
        assert_eq!(clock.cutoff_ms(7 * DAY_MS, TODAY_MS), TODAY_MS - 7 * DAY_MS);
        let later_ms = TODAY_MS + 40 * DAY_MS;
        assert_eq!(clock.cutoff_ms(7 * DAY_MS, later_ms), TODAY_MS - 7 * DAY_MS);
        assert_eq!(clock.unseen_ms(TODAY_MS - DAY_MS, later_ms), 40 * DAY_MS);
        assert_eq!(clock.unseen_ms(later_ms, later_ms), 0);
        assert_eq!(clock.unseen_ms(0, TODAY_MS), 0);
    }

    #[test]
    fn downtime_is_a_gap_until_the_clock_is_confirmed() {
        let folder = tempfile::tempdir().unwrap();
        let month_ago_ms = crate::control_plane::now_ms() - 30 * DAY_MS;
        RetentionClock::open(folder.path(), None).save(Vec::new(), month_ago_ms).unwrap();
        let (clock, now_ms) =
            (RetentionClock::open(folder.path(), None), month_ago_ms + 30 * DAY_MS);
        assert_eq!(clock.unseen_ms(0, now_ms), 30 * DAY_MS);
        clock.save(vec!["backup-1".to_owned()], now_ms).unwrap();
        assert!(held_backups(folder.path()).unwrap().message.contains("backup-1"));
        confirm_clock(folder.path()).unwrap();
        assert_eq!(clock.unseen_ms(0, crate::control_plane::now_ms()), 0);
    }
}
