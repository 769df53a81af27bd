//! Bounds how many threads do something at once. Users take turns, however many threads each has waiting.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use strongroom_vault::{UserId, WaitCondition};

use crate::lock;

/// A number of places, and the threads that wait for one.
pub(crate) struct FairQueue {
    places: usize,
    /// A user with nothing running needs no place, so that it never waits for another user's long work.
    admits_one_each: bool,
    state: Mutex<QueueState>,
    changed: WaitCondition,
}

/// A waiter's round, and its number of arrival. Each user has at most one waiter in a round.
type Position = (u64, u64);

#[derive(Default)]
struct QueueState {
    running: Vec<UserId>,
    waiting: BTreeMap<Position, UserId>,
    /// The round of each user's last waiter, if that is not over.
    last_rounds: BTreeMap<UserId, u64>,
    round: u64,
    arrivals: u64,
}

/// One place of a [`FairQueue`], until it is dropped.
pub(crate) struct QueuePermit<'a> {
    queue: &'a FairQueue,
    user: UserId,
}

impl FairQueue {
    pub(crate) fn new(places: usize, admits_one_each: bool) -> Self {
        Self { places, admits_one_each, state: Mutex::default(), changed: WaitCondition::new() }
    }

    /// Waits for `user`'s turn; `None` after `timeout`.
    pub(crate) fn acquire(&self, user: UserId, timeout: Duration) -> Option<QueuePermit<'_>> {
        let position = lock(&self.state).enqueue(user);
        let has_place = self.changed.wait(timeout, || self.take_place(user, position));
        lock(&self.state).waiting.remove(&position);
        // The next waiter is the first now.
        self.changed.notify();
        has_place.then(|| QueuePermit { queue: self, user })
    }

    fn take_place(&self, user: UserId, position: Position) -> bool {
        let mut state = lock(&self.state);
        let is_next =
            state.running.len() < self.places && state.waiting.keys().next() == Some(&position);
        if is_next {
            state.round = state.round.max(position.0);
        } else if !self.admits_one_each || state.running.contains(&user) {
            return false;
        }
        state.waiting.remove(&position);
        state.running.push(user);
        true
    }
}

impl QueueState {
    fn enqueue(&mut self, user: UserId) -> Position {
        let current = self.round;
        self.last_rounds.retain(|_, round| *round >= current);
        let round =
            *self.last_rounds.entry(user).and_modify(|round| *round += 1).or_insert(current);
        self.arrivals += 1;
        self.waiting.insert((round, self.arrivals), user);
        (round, self.arrivals)
    }
}

impl Drop for QueuePermit<'_> {
    fn drop(&mut self) {
        let mut state = lock(&self.queue.state);
        if let Some(place) = state.running.iter().position(|user| *user == self.user) {
            state.running.swap_remove(place);
        }
        drop(state);
        self.queue.changed.notify();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: UserId = UserId(1);
    const B: UserId = UserId(2);

    #[test]
    fn dropped_permit_frees_its_place() {
        let queue = FairQueue::new(1, false);
        let permit = queue.acquire(A, Duration::ZERO);
        assert!(permit.is_some() && queue.acquire(B, Duration::ZERO).is_none());
        drop(permit);
        assert!(queue.acquire(B, Duration::ZERO).is_some());
    }

    #[test]
    fn late_user_passes_another_users_backlog() {
        let mut state = QueueState::default();
        for user in [A, A, A, B, B] {
            state.enqueue(user);
        }
        assert_eq!(Vec::from_iter(state.waiting.into_values()), [A, B, A, B, A]);
    }

    #[test]
    fn each_user_may_run_one_without_a_place() {
        let queue = FairQueue::new(1, true);
        let permits = [A, A, B, B].map(|user| queue.acquire(user, Duration::ZERO));
        assert_eq!(permits.each_ref().map(Option::is_some), [true, false, true, false]);
    }
}
