//! Applies time: stamps, ticks, corrections of the clock, and new waiting periods. [`crate::clock`] has the model.

use super::{EntryChanges, Reply};
use crate::clock::{RESTORED_WAIT_MS, TICK_MS_MAX};
use crate::codec::{self, RecordKey};
use crate::level::HAS_RUNNING_TIME;
use crate::trust::VerifiedBinding;
use crate::user_records::UserRecord;
use crate::{Action, Handle, Login, Outcome, Principal, State};

impl State {
    /// Takes an entry's stamp as the state's time.
    pub(super) fn follow_stamp(&mut self, stamp_ms: u64) {
        if self.has_running_time() && self.is_clock_correction(stamp_ms) {
            self.set_time_back(stamp_ms);
        }
        self.progress.time_ms = self.progress.time_ms.max(stamp_ms);
    }

    pub(super) fn tick(&mut self, who: &Principal, running_ms: u64) -> Reply {
        self.authorise(who, &Action::Maintain)?;
        self.require_level(HAS_RUNNING_TIME)?;
        let before_ms = self.progress.running_ms;
        self.progress.running_ms =
            running_ms.clamp(before_ms, before_ms.saturating_add(TICK_MS_MAX));
        Ok(Outcome::Done)
    }

    pub(super) fn confirm_clock(&mut self, who: &Principal) -> Reply {
        self.authorise(who, &Action::Maintain)?;
        self.require_level(HAS_RUNNING_TIME)?;
        self.trust_wall_time();
        Ok(Outcome::Done)
    }

    /// Derives all deadlines in running time from the present wall time.
    ///
    /// Deleted keys keep theirs: only the admins' quorum may end their period early.
    pub(super) fn trust_wall_time(&mut self) {
        self.update_schedules(Self::derive_running_deadlines);
    }

    pub(super) fn derive_running_deadlines(&self, record: &mut UserRecord) {
        record.ends_running_ms = self.running_deadline_ms(record.content.ends_ms);
        for key in &mut record.keys {
            key.ends_running_ms = self.running_deadline_ms(key.ends_ms);
        }
    }

    /// Moves a restored state to the wall time `now_ms`. The caller stores all records afterwards.
    pub(crate) fn resume_restored(&mut self, had_running_time: bool, now_ms: u64) {
        if !had_running_time {
            // By the backup's own time: the clock of the restoring machine may be wrong.
            self.trust_wall_time();
        }
        self.follow_stamp(now_ms);
        self.restart_waiting_periods();
        self.add_rollback_gap();
        self.last_uses.coverage.positions.clear();
        // A restore is no entry: nobody takes these changes.
        self.changes = EntryChanges::default();
    }

    /// After entries were lost: one of them may have cancelled a deletion or a rotation, so the owner gets the time to
    /// do that again. Imported material keeps its expiry, which a new period would revive.
    pub(super) fn restart_waiting_periods(&mut self) {
        let now_ms = self.progress.time_ms;
        self.update_schedules(Self::restart_waiting_period);
        self.update_rotations(|at_ms, every_ms| postponed(now_ms, at_ms, every_ms));
        self.restart_retention_periods();
        // One of them may have spent or denied a request.
        self.remove_requests(|_| true);
    }

    pub(super) fn restart_waiting_period(&self, record: &mut UserRecord) {
        let (content, now_ms) = (&mut record.content, self.progress.time_ms);
        content.rotate_at_ms = postponed(now_ms, content.rotate_at_ms, content.rotate_every_ms);
        if content.ends_ms != 0 {
            content.ends_ms = content.ends_ms.max(now_ms.saturating_add(RESTORED_WAIT_MS));
            record.ends_running_ms = self.running_deadline_ms(content.ends_ms);
        }
    }

    /// Nothing that was stamped by the wrong clock may wait for that time to come again.
    fn set_time_back(&mut self, now_ms: u64) {
        self.set_previous_passwords_back(now_ms);
        self.progress.time_ms = now_ms;
        // Every token and request would be younger than it is, and an expired one valid again.
        self.remove_tokens(|_| true);
        self.remove_requests(|_| true);
        let ahead = self.logins().filter(|login| login.seen_ms > now_ms);
        for login in ahead.cloned().collect::<Vec<_>>() {
            // Its age is unknown, so a login with a maximum age must be renewed.
            let verified = login.verified.map(|it| VerifiedBinding {
                time_ms: if it.time_ms > now_ms { 0 } else { it.time_ms },
                ..it
            });
            let expires_ms = login.expires_ms.min(now_ms.max(1));
            self.put_login(Login { seen_ms: now_ms, verified, expires_ms, ..login });
        }
        for (client, record) in self.replies.set_time_back(now_ms) {
            self.changes.put(RecordKey::Client(client), codec::encode_client(&record));
        }
        self.set_rate_periods_back(now_ms);
        self.set_retention_periods_back();
        let limited = |at_ms: u64, every_ms: u64| match every_ms {
            0 => at_ms,
            _ => at_ms.min(now_ms.saturating_add(every_ms)),
        };
        self.update_schedules(|_, UserRecord { content, .. }| {
            content.rotate_at_ms = limited(content.rotate_at_ms, content.rotate_every_ms);
        });
        self.update_rotations(limited);
    }

    /// A period that began in the future begins now, with the uses that it has had.
    fn set_rate_periods_back(&mut self, now_ms: u64) {
        let ahead = self.rule_table.ledgers().filter(|(_, ledger)| ledger.period_ms > now_ms);
        let ahead: Vec<_> = ahead.map(|(handle, ledger)| (handle, ledger.clone())).collect();
        for (handle, mut ledger) in ahead {
            let began_ms = std::mem::replace(&mut ledger.period_ms, now_ms);
            for lease in ledger.leases.values_mut().filter(|lease| lease.period_ms == began_ms) {
                lease.period_ms = now_ms;
            }
            self.put_ledger(handle, ledger);
        }
    }

    /// Updates each record that has a schedule. Its version rises only if its owner can see the change.
    fn update_schedules(&mut self, update: impl Fn(&Self, &mut UserRecord)) {
        let changed = self.user_records.due_by(u64::MAX).filter_map(|old| {
            let mut new = old.clone();
            update(self, &mut new);
            if new.content != old.content {
                new.version = self.applied();
            }
            (new != *old).then_some(new)
        });
        for record in changed.collect::<Vec<_>>() {
            self.put_user_record(record);
        }
    }

    /// Gives each key that rotates by itself the time `next(rotate_at_ms, period_ms)`.
    fn update_rotations(&mut self, next: impl Fn(u64, u64) -> u64) {
        let changed = self.rule_table.iter().filter_map(|(handle, rules)| {
            let rotate_at_ms = next(rules.rotate_at_ms, rules.rotate_every_s.saturating_mul(1000));
            (rotate_at_ms != rules.rotate_at_ms)
                .then(|| (handle, crate::rules::Rules { rotate_at_ms, ..rules.clone() }))
        });
        for (handle, rules) in changed.collect::<Vec<(Handle, _)>>() {
            self.put_rules(handle, rules);
        }
    }
}

/// A rotation's time, put off if it is overdue.
fn postponed(now_ms: u64, at_ms: u64, every_ms: u64) -> u64 {
    match at_ms {
        1.. if at_ms <= now_ms => now_ms.saturating_add(every_ms.min(RESTORED_WAIT_MS)),
        _ => at_ms,
    }
}

#[cfg(test)]
mod tests;
