//! Divides the processors by user. The kernel divides them by thread, which rewards the user with the most connections.
//!
//! Each connection reports its thread's processor time once a millisecond, or rarely if its user is alone. Its user waits if it has lately had more than
//! another active user, and only while other threads are ready to run. So a lone user never waits, nor does anyone on an
//! HSM with idle time.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};
use strongroom_engine::holders;
use strongroom_vault::{State, UserId};
use strongroom_wire::health::Problem;
use strongroom_wire::usage::{Resource, ResourceUsage};

use super::connections::ConnectionSlot;
use crate::lock;
use crate::os::priority::CORES;

/// How often a busy connection reports.
const REPORT_INTERVAL: Duration = Duration::from_millis(1);
/// The same while no other user is active.
const LONE_REPORT_INTERVAL: Duration = Duration::from_millis(15);
/// A user counts as active for this long after a report.
const ACTIVE: Duration = Duration::from_millis(20);
/// With less load, in cores, a user makes nobody wait: the kernel runs such a thread at once.
const LOAD_MIN: f64 = 0.01;
/// The time constant of a user's load.
const LOAD_DECAY: Duration = Duration::from_millis(50);
/// A yield that takes longer has let another thread run.
const CONTENDED: Duration = Duration::from_micros(10);
/// One wait, for each of the user's waiting threads. So they wake at the same rate, however many there are.
const PAUSE: Duration = Duration::from_micros(500);
/// A request waits no longer, so that its client sees no stall.
const WAIT_MAX: Duration = Duration::from_millis(200);
/// How long `status` tells of a wait.
const NOTICE: Duration = Duration::from_secs(5);

/// The load of the users who have sent requests lately.
#[derive(Default)]
pub(crate) struct ProcessorTurns(Mutex<TurnState>);

#[derive(Default)]
struct TurnState {
    users: BTreeMap<UserId, UserLoad>,
    waits: u64,
    last_wait: Option<Instant>,
    /// At the last report.
    active_users: u32,
}

struct UserLoad {
    /// In cores, at `reported`.
    cores: f64,
    reported: Instant,
    waiting: u32,
}

/// When a connection last reported, and its thread's processor time then.
pub(crate) struct TurnClock {
    reported: Instant,
    spent: Duration,
    interval: Duration,
}

impl TurnClock {
    pub(crate) fn new() -> Self {
        Self::at(Instant::now())
    }

    fn at(now: Instant) -> Self {
        Self { reported: now, spent: thread_time(), interval: REPORT_INTERVAL }
    }
}

fn thread_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

impl UserLoad {
    fn at(&self, now: Instant) -> f64 {
        self.cores
            * (-now.saturating_duration_since(self.reported).div_duration_f64(LOAD_DECAY)).exp()
    }
}

impl TurnState {
    /// Adds to the load of a user with this many threads. Returns whether the user should wait if the processors are busy.
    fn charge(
        &mut self,
        user: UserId,
        spent: Duration,
        now: Instant,
        cores: u32,
        threads: u32,
    ) -> bool {
        let own =
            self.users.entry(user).or_insert(UserLoad { cores: 0.0, reported: now, waiting: 0 });
        (own.cores, own.reported) = (own.at(now) + spent.div_duration_f64(LOAD_DECAY), now);
        let load = own.cores;
        let (mut active, mut least) = (1, load);
        // Beside many threads, even a busy user gets little.
        let load_min = LOAD_MIN.min(f64::from(cores) / f64::from(4 * threads.max(1)));
        self.users.retain(|other, it| {
            let age = now.saturating_duration_since(it.reported);
            // Connections without a login may be this user's next ones.
            if ![user, UserId(0)].contains(other) && age < ACTIVE && it.at(now) >= load_min {
                (active, least) = (active + 1, least.min(it.at(now)));
            }
            age < NOTICE || it.waiting > 0
        });
        self.active_users = active;
        // Other programs may be what keeps the processors busy, so a quarter of an equal part is never taken.
        load > least && load > f64::from(cores) / f64::from(4 * active)
    }

    /// Returns how many of the user's threads wait now.
    fn count_waiter(&mut self, user: UserId, change: i32) -> u32 {
        self.users.get_mut(&user).map_or(1, |it| {
            it.waiting = it.waiting.saturating_add_signed(change);
            it.waiting
        })
    }
}

impl ProcessorTurns {
    /// Call it before each request. Returns when the user's turn has come.
    pub(crate) fn take_turn(&self, clock: &mut TurnClock, slot: &ConnectionSlot, now: Instant) {
        if now.saturating_duration_since(clock.reported) >= clock.interval {
            self.report_and_wait(clock, slot.user(), slot.connections_of_user(), now);
        }
    }

    fn report_and_wait(&self, clock: &mut TurnClock, user: UserId, threads: u32, begun: Instant) {
        let mut now = begun;
        loop {
            let before = std::mem::replace(clock, TurnClock::at(now));
            let mut state = lock(&self.0);
            let is_ahead =
                state.charge(user, clock.spent.saturating_sub(before.spent), now, *CORES, threads);
            if state.active_users == 1 {
                clock.interval = LONE_REPORT_INTERVAL;
            }
            drop(state);
            if !is_ahead || now - begun >= WAIT_MAX || !is_contended() {
                return;
            }
            let mut state = lock(&self.0);
            (state.waits, state.last_wait) = (state.waits + u64::from(now == begun), Some(now));
            let waiting = state.count_waiter(user, 1);
            drop(state);
            std::thread::sleep((PAUSE * waiting).min(WAIT_MAX - (now - begun)));
            lock(&self.0).count_waiter(user, -1);
            now = Instant::now();
        }
    }

    /// The use of the processors, and a problem if a user has had to wait lately.
    pub(super) fn usage(&self, hsm_id: &str, state: &State) -> (ResourceUsage, Option<Problem>) {
        let (turns, now) = (lock(&self.0), Instant::now());
        let loads = BTreeMap::from_iter(
            turns.users.iter().map(|(user, it)| (*user, (it.at(now) * 1000.0) as u64)),
        );
        let usage =
            ResourceUsage::new(Resource::Processor, loads.values().sum(), u64::from(*CORES) * 1000);
        let has_waits = turns.last_wait.is_some_and(|at| now - at < NOTICE);
        let problem = has_waits.then(|| {
            ResourceUsage { limit: usage.used, ..usage }.problem(hsm_id, holders(state, loads))
        });
        (ResourceUsage { refusals: turns.waits, ..usage }, problem.flatten())
    }
}

/// Whether another thread is ready to run on this core.
fn is_contended() -> bool {
    let begun = Instant::now();
    std::thread::yield_now();
    begun.elapsed() > CONTENDED
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_starved_by_many_threads_counts_as_active() {
        let (mut state, now) = (TurnState::default(), Instant::now());
        state.charge(UserId(2), Duration::from_micros(200), now, 2, 1);
        assert!(!state.charge(UserId(1), Duration::from_millis(90), now, 2, 4));
        assert!(state.charge(UserId(1), Duration::ZERO, now, 2, 256));
    }

    #[test]
    fn only_the_heavier_of_two_active_users_is_ahead() {
        let (mut state, start) = (TurnState::default(), Instant::now());
        let ms = Duration::from_millis;
        let mut is_ahead = |user, spent_ms, at_ms| {
            state.charge(UserId(user), ms(spent_ms), start + ms(at_ms), 2, 4)
        };
        assert!(!is_ahead(1, 90, 0), "alone");
        assert!(
            !is_ahead(0, 1, 0) && !is_ahead(3, 0, 0) && !is_ahead(1, 1, 0),
            "beside a login and a light user"
        );
        assert!(!is_ahead(2, 1, 1));
        assert!(is_ahead(1, 1, 2));
        assert!(!is_ahead(1, 40, 30), "the other is no longer active");
        assert!(
            !is_ahead(2, 1, 1000) && !is_ahead(1, 10, 1001),
            "below a quarter of an equal part"
        );
    }
}
