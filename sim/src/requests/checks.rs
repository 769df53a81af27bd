//! Compares the applied log with what clients saw.
//!
//! The checks count approvals themselves. They don't trust the approvers that the record of a run lists.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use cryptoki_sys::CKR_OK;
use strongroom_store::audit::ChangeRecord;

use super::{APPROVERS, QUORUM};
use crate::client::CallResult;
use crate::world::World;

const KEY_USE: &str = "use-key";
/// Commands that an HSM proposes under no idempotency key.
const NEVER_RETRIED: [&str; 3] = ["file-request", "expire-request", KEY_USE];

/// What the clients have sent and received.
#[derive(Default)]
pub(super) struct ClientObservations {
    /// The requests for which each approver has sent a valid signature.
    pub(super) signed: BTreeSet<(u32, &'static str)>,
    pub(super) successes: Vec<SuccessfulCall>,
    /// For a request, its first confirmed denial or cancellation, and the HSM's last applied entry then.
    ends: BTreeMap<u32, (&'static str, u64)>,
}

impl ClientObservations {
    /// Notes that an HSM has confirmed a request's denial or cancellation.
    pub(super) fn end(&mut self, id: u32, cause: &'static str, called: &CallResult) {
        self.ends.entry(id).or_insert((cause, called.applied.end));
    }
}

/// An operation under a request that a client saw succeed.
pub(super) struct SuccessfulCall {
    /// Identifies the operation.
    pub(super) reason: String,
    pub(super) is_signature: bool,
    /// The last entry that the HSM had applied before the call, and after it.
    pub(super) applied: Range<u64>,
}

#[derive(Default)]
struct LoggedRequest {
    reason: String,
    approved_by: BTreeSet<String>,
    /// Why it may no longer run.
    end: Option<&'static str>,
    has_run: bool,
}

/// Follows the log, entry by entry.
struct LogChecker<'a> {
    world: &'a World,
    observations: &'a ClientObservations,
    /// The users who have a vote.
    approvers: BTreeSet<String>,
    requests: BTreeMap<u32, LoggedRequest>,
    /// The entries that have run a request, by the request's reason.
    runs: BTreeMap<String, BTreeSet<u64>>,
    /// How many approvals of open requests have stopped counting.
    lost_approvals: usize,
}

pub(super) fn check(world: &World, observations: &ClientObservations) {
    // An HSM lacks the entries that it got as a snapshot, but another has applied them.
    let log = BTreeMap::from_iter(world.hsms().iter().flat_map(|hsm| hsm.drive.copy().entries));
    if log.keys().next_back() != Some(&(log.len() as u64)) {
        return world.history.problem("the disks lack some applied entries");
    }
    let mut checker = LogChecker {
        world,
        observations,
        approvers: APPROVERS.map(str::to_owned).into(),
        requests: BTreeMap::new(),
        runs: BTreeMap::new(),
        lost_approvals: 0,
    };
    for entry in log.values().filter(|entry| entry.record.result == CKR_OK) {
        // A retry is logged with the result of its first run, but it does nothing and stores no reply.
        if entry.stores_reply || NEVER_RETRIED.contains(&entry.record.command.as_str()) {
            checker.follow(&entry.record);
        }
    }
    checker.note_totals();
    checker.check_successes();
}

impl LogChecker<'_> {
    fn follow(&mut self, record: &ChangeRecord) {
        let command = record.command.as_str();
        if command == "delete-user" {
            self.set_approvers(&self.approvers - &BTreeSet::from([record.target_user.clone()]));
        }
        let Some(named) = &record.request else {
            if [KEY_USE, "set-meta", "set-approvers"].contains(&command) {
                self.world.history.problem(format!("{command} runs without a request"));
            }
            return;
        };
        let request = self.requests.entry(named.id).or_default();
        match command {
            "file-request" => request.reason.clone_from(&named.reason),
            "approve-request" => request.approved_by.extend(record.approvers.iter().cloned()),
            "deny-request" => request.end = request.end.or(Some("denial")),
            "cancel-request" => request.end = request.end.or(Some("cancellation")),
            "expire-request" => request.end = request.end.or(Some("expiry")),
            _ => self.check_run(named.id, record.index),
        }
        if command == "set-approvers" {
            self.set_approvers(record.new_approvers.iter().cloned().collect());
        }
    }

    fn set_approvers(&mut self, approvers: BTreeSet<String>) {
        let removed = &self.approvers - &approvers;
        let open = self.requests.values().filter(|it| !it.has_run && it.end.is_none());
        self.lost_approvals += open.flat_map(|it| it.approved_by.intersection(&removed)).count();
        self.approvers = approvers;
    }

    fn check_run(&mut self, id: u32, index: u64) {
        let problem = |what: &str| {
            self.world
                .history
                .problem(format!("a request runs {what}: request {id}, entry {index}"));
        };
        let request = self.requests.entry(id).or_default();
        if std::mem::replace(&mut request.has_run, true) {
            problem("twice");
        }
        let votes = request.approved_by.intersection(&self.approvers);
        let valid = votes.filter(|name| self.observations.signed.contains(&(id, name.as_str())));
        if valid.count() < QUORUM as usize {
            problem("without its approvals");
        }
        let confirmed_end = self.observations.ends.get(&id).filter(|(_, at)| *at < index);
        if let Some(cause) = request.end.or(confirmed_end.map(|(cause, _)| *cause)) {
            problem(&format!("after its {cause}"));
        }
        self.runs.entry(request.reason.clone()).or_default().insert(index);
    }

    /// Each signature needs a run of its own, during its call. A change needs any earlier run: the label may have had
    /// its value already, or the reply may be to a retry.
    fn check_successes(mut self) {
        let mut calls = Vec::from_iter(&self.observations.successes);
        calls.sort_by_key(|call| call.applied.end);
        for SuccessfulCall { reason, is_signature, applied } in calls {
            let runs = self.runs.entry(reason.clone()).or_default();
            let after = if *is_signature { applied.start } else { 0 };
            match runs.iter().copied().find(|index| after < *index && *index <= applied.end) {
                Some(index) if *is_signature => drop(runs.remove(&index)),
                Some(_) => {}
                None => {
                    let what = if *is_signature { "a signature" } else { "a change" };
                    self.world.history.problem(format!("{what} has spent no request: {reason}"));
                }
            }
        }
    }

    fn note_totals(&self) {
        let successes = &self.observations.successes;
        let signatures = successes.iter().filter(|it| it.is_signature).count() as u64;
        self.world.history.add_totals(successes.len() as u64 - signatures, signatures);
        let ended = |cause| self.requests.values().filter(|it| it.end == Some(cause)).count();
        self.world.trace.note(format_args!(
            "{} requests: {} run, {} denied, {} cancelled, {} expired; {} approvals lost with their approver",
            self.requests.len(),
            self.requests.values().filter(|it| it.has_run).count(),
            ended("denial"),
            ended("cancellation"),
            ended("expiry"),
            self.lost_approvals,
        ));
    }
}
