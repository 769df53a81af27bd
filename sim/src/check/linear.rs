//! Whether a history could have happened one operation after the other (Wing and Gong's search, with
//! Lowe's memory of configurations that led nowhere).
//!
//! Each operation has an interval, from its call to its reply, and must take effect at one moment in
//! it. One without a reply may take effect at any moment after its call, or never. The search walks over
//! operations in the order of their calls, and so needs no more memory than there are operations that
//! overlap.

use std::collections::HashSet;
use std::hash::Hash;

/// The model that a history is checked against.
pub trait Model {
    /// The object's state.
    type State: Clone + Eq + Hash;
    /// An operation with its result.
    type Operation: PartialEq;

    /// The state before the first operation.
    fn initial(&self) -> Self::State;

    /// The states that an operation with this reply may leave; none if the reply is impossible.
    fn step(&self, state: &Self::State, operation: &Self::Operation) -> Vec<Self::State>;
}

/// One operation of a history.
#[derive(Clone, Debug)]
pub struct Call<O> {
    /// The earliest moment of its effect.
    pub from: u64,
    /// The latest moment of its effect; `None` for any time or never.
    pub until: Option<u64>,
    /// The operation and its result.
    pub operation: O,
}

/// Configurations that one check may look at: a history that needs more is reported, not passed over.
const CONFIGURATIONS_MAX: usize = 2_000_000;

/// A check's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckResult {
    /// A valid order exists.
    Linearizable,
    /// No valid order exists.
    Impossible,
    /// The search hit its limit.
    Unknown,
}

/// Checks one object's history.
pub fn check<M: Model>(model: &M, mut calls: Vec<Call<M::Operation>>) -> CheckResult {
    calls.sort_by_key(|call| (call.from, call.until.unwrap_or(u64::MAX)));
    let has_reply = |at: &usize| calls[*at].until.is_some();
    // Operations after the last answered one need not have happened.
    let answered = (0..calls.len()).rfind(has_reply).map_or(0, |last| last + 1);
    let mut seen = HashSet::new();
    let mut open = vec![(Vec::new(), 0, model.initial())];
    while let Some((skipped, next, state)) = open.pop() {
        // All operations before `next` are placed, but for those in `skipped`.
        if next >= answered && !skipped.iter().any(has_reply) {
            return CheckResult::Linearizable;
        }
        if !seen.insert((skipped.clone(), next, state.clone())) {
            continue;
        }
        if seen.len() > CONFIGURATIONS_MAX {
            return CheckResult::Unknown;
        }
        // The next operation must begin before any remaining one ends.
        let left = skipped.iter().copied().chain(next..calls.len());
        let mut bound = u64::MAX;
        for at in left {
            if calls[at].from > bound {
                break;
            }
            bound = bound.min(calls[at].until.unwrap_or(u64::MAX));
        }
        let candidates: Vec<usize> = skipped
            .iter()
            .copied()
            .chain((next..calls.len()).take_while(|&at| calls[at].from <= bound))
            .filter(|&at| calls[at].from <= bound)
            .collect();
        for at in candidates {
            let lost = calls[at].until.is_none();
            // Among equal unanswered operations, the first can stand for any, which merges many orders.
            let is_same = |other: usize| {
                calls[other].until.is_none() && calls[other].operation == calls[at].operation
            };
            let mut before =
                skipped.iter().copied().chain(next..at).take_while(|&other| other < at);
            if lost && before.any(is_same) {
                continue;
            }
            for after in model.step(&state, &calls[at].operation) {
                if lost && after == state {
                    // It may never have happened.
                    continue;
                }
                let mut skipped: Vec<usize> = skipped
                    .iter()
                    .copied()
                    .chain(next..at.max(next))
                    .filter(|&other| other != at)
                    .collect();
                skipped.sort_unstable();
                let next = if at >= next { at + 1 } else { next };
                open.push((skipped, next, after));
            }
        }
    }
    CheckResult::Impossible
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A register: writes, and reads of a value.
    struct Register;

    #[derive(Clone, Debug, PartialEq)]
    enum Do {
        Write(u64),
        Read(u64),
    }

    impl Model for Register {
        type State = u64;
        type Operation = Do;
        fn initial(&self) -> u64 {
            0
        }
        fn step(&self, state: &u64, operation: &Do) -> Vec<u64> {
            match operation {
                Do::Write(value) => vec![*value],
                Do::Read(value) if value == state => vec![*state],
                Do::Read(_) => vec![],
            }
        }
    }

    fn call(from: u64, until: u64, operation: Do) -> Call<Do> {
        Call { from, until: Some(until), operation }
    }

    fn lost(from: u64, operation: Do) -> Call<Do> {
        Call { from, until: None, operation }
    }

    #[test]
    fn overlapping_operations_may_be_in_either_order() {
        for read in [0, 1] {
            let history = vec![call(0, 10, Do::Write(1)), call(5, 8, Do::Read(read))];
            assert_eq!(check(&Register, history), CheckResult::Linearizable);
        }
    }

    #[test]
    fn a_read_after_a_write_sees_it() {
        let history = vec![call(0, 10, Do::Write(1)), call(11, 12, Do::Read(0))];
        assert_eq!(check(&Register, history), CheckResult::Impossible);
    }

    #[test]
    fn a_value_once_seen_does_not_go_back() {
        let history =
            vec![call(0, 100, Do::Write(1)), call(10, 20, Do::Read(1)), call(30, 40, Do::Read(0))];
        assert_eq!(check(&Register, history), CheckResult::Impossible);
    }

    #[test]
    fn what_had_no_reply_may_happen_late_or_never() {
        for reads in [vec![0, 0], vec![0, 1], vec![1, 1]] {
            let mut history = vec![lost(0, Do::Write(1))];
            for (at, read) in (10..).step_by(10).zip(reads) {
                history.push(call(at, at + 5, Do::Read(read)));
            }
            assert_eq!(check(&Register, history), CheckResult::Linearizable);
        }
        let history =
            vec![lost(0, Do::Write(1)), call(10, 15, Do::Read(1)), call(20, 25, Do::Read(0))];
        assert_eq!(check(&Register, history), CheckResult::Impossible);
    }

    #[test]
    fn many_without_a_reply_are_checked_in_time() {
        /// Each write is added, or lost.
        struct Counter;
        impl Model for Counter {
            type State = u64;
            type Operation = Do;
            fn initial(&self) -> u64 {
                0
            }
            fn step(&self, state: &u64, operation: &Do) -> Vec<u64> {
                match operation {
                    Do::Write(more) => vec![state + more, *state],
                    Do::Read(value) if value == state => vec![*state],
                    Do::Read(_) => vec![],
                }
            }
        }
        let mut history: Vec<_> = (0..40).map(|at| lost(at, Do::Write(1))).collect();
        history.extend(
            (1..=20).map(|read| call(100 + read * 10, 105 + read * 10, Do::Read(2 * read))),
        );
        assert_eq!(check(&Counter, history.clone()), CheckResult::Linearizable);
        history.push(call(1000, 1001, Do::Read(41)));
        assert_eq!(check(&Counter, history), CheckResult::Impossible);
    }

    #[test]
    fn long_histories_of_many_clients_are_checked_in_time() {
        let mut history = Vec::new();
        for round in 0..500 {
            for client in 0..6 {
                history.push(call(round * 10 + client, round * 10 + 9, Do::Write(round)));
            }
            history.push(call(round * 10 + 9, round * 10 + 10, Do::Read(round)));
        }
        assert_eq!(check(&Register, history), CheckResult::Linearizable);
    }
}
