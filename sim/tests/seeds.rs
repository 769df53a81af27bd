//! Runs a fixed set of seeds, and checks that mutants are caught. `cargo xtask sim` runs more.
#![cfg(not(feature = "early-ack"))]

use strongroom_sim::mutant::{self, Mutant};
use strongroom_sim::scenario::{self, Report};

fn run(name: &str, seed: u64) -> Report {
    let scenario = scenario::named(name).unwrap();
    let report = scenario.run(seed, None, false);
    assert!(
        report.problems.is_empty(),
        "again: cargo xtask sim --scenario {name} --from {seed} --seeds 1\n{}\n{}",
        report.tail,
        report.problems.join("\n")
    );
    report
}

/// All of the cases with `cargo xtask test --full`, and otherwise the first.
fn selected<T>(cases: impl IntoIterator<Item = T>) -> impl Iterator<Item = T> {
    let is_full = std::env::var("STRONGROOM_FULL").is_ok_and(|value| value == "1");
    cases.into_iter().take(if is_full { usize::MAX } else { 1 })
}

fn holds(name: &str, seeds: std::ops::Range<u64>) {
    for seed in selected(seeds) {
        // With syncs of 500 ms and a fault each second, this seed seldom has a leader.
        let changes_min = if (name, seed) == ("slow-faults", 5) { 5 } else { 20 };
        let totals = run(name, seed).totals;
        assert!(totals.changes > changes_min && totals.uses > 20, "{name} {seed}: {totals:?}");
    }
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    let names = [
        "crashes", "network", "five", "logins", "theft", "witness", "recovery", "upgrade",
        "bindings", "owner", "requests",
    ];
    // In the last case, an HSM merges several logins that it gave while it was cut off.
    let cases = names.map(|name| (name, 11)).into_iter().chain([("slow-faults", 5)]);
    for (name, seed) in selected(cases) {
        let trace = run(name, seed).trace;
        assert_eq!(trace, run(name, seed).trace, "{name}");
        // One scenario shows that a trace depends on its seed.
        assert!(name != "crashes" || trace != run(name, 12).trace);
    }
}

#[test]
fn nothing_is_lost_when_processes_are_killed() {
    holds("crashes", 1..4);
}

#[test]
fn nothing_is_lost_when_the_network_falls_apart() {
    holds("network", 1..4);
}

#[test]
fn clock_jumps_delete_nothing_early_and_leave_nothing_stuck() {
    holds("clocks", 1..4);
}

#[test]
fn nothing_is_lost_by_bad_disks_old_disks_and_wrong_clocks() {
    holds("disks", 1..3);
    // A leader's disk is put back to an older copy.
    holds("disks", 109..110);
}

#[test]
fn nothing_is_lost_when_hsms_come_and_go() {
    holds("members", 1..3);
}

#[test]
fn simultaneous_departures_keep_the_keys_and_the_majority() {
    // In the first, most voters that an HSM knows leave while it is down.
    holds("departures", 2..8);
    // Only a learner is left of them.
    holds("departures", 23..24);
}

#[test]
fn nothing_is_done_under_a_login_that_has_ended() {
    holds("logins", 1..4);
}

#[test]
fn deleted_keys_are_unusable_and_kept_for_their_period() {
    holds("deletions", 1..6);
}

#[test]
fn no_request_runs_twice_or_without_its_approvals() {
    for seed in selected(1..6) {
        let totals = run("requests", seed).totals;
        // One signature is made after the faults.
        assert!(totals.uses > 1, "{totals:?}");
    }
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn requests_that_must_not_run_are_noticed() {
    for (mutant, expected) in [
        (Mutant::ReusableRequest, "a request runs twice"),
        (Mutant::UncountedApprovals, "a request runs without its approvals"),
        (Mutant::IgnoredDenial, "a request runs after its denial"),
        (Mutant::IgnoredCancellation, "a request runs after its cancellation"),
    ] {
        let problem = mutant::noticed(Some(mutant), "requests", 1, 5).map(|(_, problem)| problem);
        assert!(
            problem.as_ref().is_some_and(|it| it.starts_with(expected)),
            "{mutant:?}: {problem:?}"
        );
    }
}

#[test]
fn bound_logins_end_with_their_age_or_binding() {
    holds("bindings", 1..4);
}

#[test]
fn bound_logins_without_a_guard_are_noticed() {
    for (mutant, expected) in selected([
        (Mutant::TokenExpiry, "an expired token is accepted"),
        (Mutant::LoginMaxAge, "a login outlives its maximum age"),
        (Mutant::BindingRemoval, "a login outlives its binding"),
    ]) {
        let problem = mutant::noticed(Some(mutant), "bindings", 1, 5).map(|(_, problem)| problem);
        assert_eq!(problem.as_deref(), Some(expected), "{mutant:?}");
    }
}

#[test]
fn five_hsms_hold_against_everything_at_once() {
    holds("five", 1..4);
}

#[test]
fn who_was_removed_and_runs_on_gets_nowhere_and_the_rest_have_new_secrets() {
    holds("theft", 1..4);
    // An HSM that was removed answers a client that has seen its key destroyed.
    holds("theft", 8..9);
}

#[test]
fn what_a_witness_alone_has_is_not_lost() {
    holds("witness", 1..4);
}

#[test]
fn a_cluster_goes_on_without_its_majority_which_is_fenced_when_it_returns() {
    // In the first one a survivor begins again under another number: new secrets were sealed to its old
    // one. And a follower of a leader that has lost its majority has to know that it is cut off.
    holds("recovery", 1..5);
}

#[test]
fn hsms_of_two_versions_are_one_cluster_until_the_newer_one_is_agreed_on() {
    holds("upgrade", 1..4);
}

#[test]
fn no_snapshot_and_no_copy_costs_a_key() {
    holds("copies", 1..4);
}

#[test]
fn interrupted_commands_of_the_owner_are_finished_from_any_directory() {
    for seed in 1..5 {
        assert!(run("owner", seed).totals.changes > 5);
    }
}

#[test]
fn faults_of_a_kit_rotation_are_noticed() {
    for (mutant, expected) in selected([
        (Mutant::BackupNeedsCertificate, "backups have stopped"),
        (Mutant::GatewayResetByAdmin, "a repeated command does not finish"),
        (Mutant::UnreportedOldLogins, "all commands have succeeded, but old logins"),
    ]) {
        let problem = mutant::noticed(Some(mutant), "owner", 1, 40).map(|(_, problem)| problem);
        assert!(
            problem.as_ref().is_some_and(|it| it.starts_with(expected)),
            "{mutant:?}: {problem:?}"
        );
    }
}

#[test]
fn repairs_in_any_order_end_with_equal_hsms() {
    holds("repairs", 1..3);
}

#[test]
fn an_hsm_keeps_what_the_others_went_on_without() {
    for seed in 1..4 {
        run("loss", seed);
    }
}

#[test]
fn behind_a_firewall_a_change_is_made_within_a_second_or_refused_within_three() {
    for seed in 1..4 {
        run("firewall", seed);
    }
}

/// With seed 1, changes stop for 1.2 s when the leader fails, and for 2.5 s in `very-far` (`cargo xtask sim --trace`).
#[test]
fn a_far_member_stays_current_and_goes_on_with_one_near_one() {
    run("far", 1);
}

#[test]
fn slow_machines_elect_and_keep_a_leader() {
    for name in selected(["slow-disks", "slow-faults", "starved"]) {
        holds(name, 1..6);
    }
}

#[test]
fn queued_heartbeats_of_a_dead_leader_do_not_fail_the_election() {
    // In these seeds the only other voter is writing when the vote request arrives.
    for seed in selected([40, 119]) {
        run("slow-disks", seed);
    }
}

#[test]
fn leader_is_replaced_only_if_its_disk_hangs() {
    // In this seed, the first slow write of the log waits behind another.
    holds("stalled-disk", 28..29);
    holds("stalled-disk", 1..4);
    holds("stalled-far", 1..4);
}

#[test]
fn a_hundred_leaders_in_a_row_are_replaced_within_a_second_each() {
    let scenario = scenario::named("leader-loss").unwrap().with_leaders_killed(100);
    let report = scenario.run(1, None, false);
    assert!(report.problems.is_empty(), "{}", report.problems.join("\n"));
    assert_eq!(report.stalls_ms.len(), 100);
}

#[test]
fn what_is_broken_on_purpose_is_noticed() {
    // Some that are caught at once; `cargo xtask sim --mutants` has all.
    for (mutant, scenario) in selected([
        (Mutant::SkippedFsync, "crashes"),
        (Mutant::ForgottenReplies, "crashes"),
        (Mutant::UnchargedGuess, "logins"),
        (Mutant::StaleTicket, "logins"),
        (Mutant::DoubleProposal, "calm"),
        (Mutant::NoRotation, "theft"),
        (Mutant::NoFence, "recovery"),
        (Mutant::NoNotes, "copies"),
        (Mutant::NoAddress, "copies"),
    ]) {
        assert!(mutant::noticed(Some(mutant), scenario, 1, 5).is_some(), "{mutant:?}");
    }
}
