//! Requests that arrive while a reconnected HSM reports its logins and failed logins to the cluster.

use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use cryptoki_sys::CKR_PIN_LOCKED;
use strongroom_vault::limits::LOGIN_FAILURES_MAX;
use strongroom_vault::wait::{Scheduler, schedule_by};
use strongroom_wire::message::Role;

use crate::follower::*;
use crate::support::*;

/// Resumes the paused merge when its thread first has to wait, or when it is dropped.
struct ResumeOnWait(mpsc::Sender<()>);

impl Scheduler for ResumeOnWait {
    fn wait(&self, timeout: Duration, _: &Arc<AtomicU64>, ready: &dyn Fn() -> bool) -> bool {
        let _ = self.0.send(());
        let start = Instant::now();
        while start.elapsed() < timeout {
            if ready() {
                return true;
            }
            std::thread::yield_now();
        }
        false
    }
}

/// A leader, and a follower that is cut off from it.
fn partitioned() -> (Hsm, Hsm, Arc<Follower>) {
    let leader = Hsm::raised();
    let (other, link) = follower(&leader, Some(&Arc::new(Counters::default())));
    link.cut_off_for(Some(5));
    (leader, other, link)
}

fn log_in(hsm: &Hsm) -> Client {
    let mut alice = hsm.client();
    alice.log_in("alice", Role::CryptoUser, PASSWORD).unwrap();
    alice
}

/// Reconnects the follower, and starts `request` before the merge's first proposal reaches the leader.
fn during_merge(hsm: &Hsm, link: &Follower, request: impl FnOnce() + Send) {
    let ((pause, paused), (resume, resumed)) = (mpsc::channel(), mpsc::channel());
    *link.before_proposal.lock().unwrap() = Some(Box::new(move || {
        pause.send(()).unwrap();
        let _ = resumed.recv();
    }));
    link.cut_off_for(None);
    std::thread::scope(|scope| {
        scope.spawn(move || {
            paused.recv().unwrap();
            schedule_by(Some(Rc::new(ResumeOnWait(resume))));
            request();
        });
        hsm.engine.housekeeping();
        // If nothing was proposed, this makes the other thread fail instead of hang.
        link.before_proposal.lock().unwrap().take();
    });
}

#[test]
fn logout_during_adoption_ends_the_login_everywhere() {
    let (leader, other, link) = partitioned();
    // Otherwise the search for ended logins, which is due once a minute, could hide the fault.
    other.engine.housekeeping();
    let (before, mut alice) = (leader.memory.shared_logins(), log_in(&other));
    during_merge(&other, &link, || alice.done(logout()));
    assert_eq!(leader.memory.shared_logins(), before);
}

#[test]
fn logout_after_unanswered_adoption_ends_the_login_everywhere() {
    let (leader, other, link) = partitioned();
    let (before, mut alice) = (leader.memory.shared_logins(), log_in(&other));
    link.cut_off_for(None);
    link.loses_answer.store(true, Ordering::Relaxed);
    other.engine.housekeeping();
    assert_eq!(leader.memory.shared_logins(), before + 1);
    alice.done(logout());
    assert_eq!(leader.memory.shared_logins(), before);
    other.engine.housekeeping();
    assert_eq!(leader.memory.shared_logins(), before);
}

#[test]
fn repeated_adoption_does_not_undo_a_logout_through_another_hsm() {
    let (leader, other, link) = partitioned();
    let (before, alice) = (leader.memory.shared_logins(), log_in(&other));
    link.cut_off_for(None);
    link.loses_answer.store(true, Ordering::Relaxed);
    other.engine.housekeeping();
    alice.moved(&leader).done(logout());
    link.catch_up();
    other.engine.housekeeping();
    assert_eq!(leader.memory.shared_logins(), before);
}

#[test]
fn adoption_keeps_later_failed_logins() {
    let (leader, other, link) = partitioned();
    let _alice = log_in(&other);
    for hsm in [&leader, &other] {
        hsm.client().log_in("alice", Role::CryptoUser, b"wrong password").unwrap_err();
    }
    link.cut_off_for(None);
    other.engine.housekeeping();
    assert_eq!(leader.memory.user("alice").failures, 2);
}

#[test]
fn change_during_adoption_succeeds() {
    let (_leader, other, link) = partitioned();
    let mut alice = log_in(&other);
    during_merge(&other, &link, || {
        alice.object(aes(&[]));
    });
}

#[test]
fn login_during_merge_counts_the_local_failures() {
    let (_leader, other, link) = partitioned();
    let guess = || other.client().log_in("alice", Role::CryptoUser, b"wrong password").unwrap_err();
    for _ in 0..LOGIN_FAILURES_MAX {
        guess();
    }
    during_merge(&other, &link, || assert_eq!(guess().status, CKR_PIN_LOCKED));
}
