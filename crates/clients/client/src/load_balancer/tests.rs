//! Scenarios by value, and random ones for the invariants.

use proptest::{collection::vec, prelude::*};
use strongroom_wire::message::TopologyHsm;

use super::*;
use crate::config::RetryMode;

const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn ms(milliseconds: u64) -> Timestamp {
    Duration::from_millis(milliseconds)
}

pub(super) fn server(number: u16) -> ServerAddress {
    ServerAddress::new(format!("127.0.{number}.10"), 2223)
}

pub(super) fn hsm(number: u16, zone: &str) -> TopologyHsm {
    TopologyHsm {
        hsm_id: format!("hsm-{number}"),
        address: format!("127.0.{number}.10"),
        port: 2223,
        zone: zone.to_owned(),
        address_v6: String::new(),
    }
}

pub(super) fn topology(version: u64, hsms: Vec<TopologyHsm>) -> TopologyReply {
    TopologyReply { version, hsms }
}

/// HSMs 1 to 3, in zones a to c.
pub(super) fn three() -> (LoadBalancer, [HsmKey; 3]) {
    three_in("")
}

fn three_in(zone: &str) -> (LoadBalancer, [HsmKey; 3]) {
    let mut balancer = LoadBalancer::new(&[server(1)], zone);
    balancer.learn(&topology(5, vec![hsm(1, "a"), hsm(2, "b"), hsm(3, "c")]));
    let keys = [1, 2, 3].map(|number| key(&balancer, number));
    (balancer, keys)
}

pub(super) fn key(balancer: &LoadBalancer, number: u16) -> HsmKey {
    balancer.find(|hsm| hsm.hsm_id == Some(format!("hsm-{number}"))).unwrap()
}

/// HSM `number` answers at the address of `key`, which has resolved to `peer`.
pub(super) fn greet(
    balancer: &mut LoadBalancer,
    key: HsmKey,
    number: u16,
    peer: &ServerAddress,
) -> HsmKey {
    let greeting = HsmGreeting {
        hsm_id: &format!("hsm-{number}"),
        zone: "",
        address: balancer.address(key),
        peer: peer.to_string().parse().ok(),
    };
    balancer.greeted(key, &greeting)
}

pub(super) fn retry_state() -> RetryState {
    RetryState::new(RETRY_TIMEOUT, RetryMode::Standard)
}

pub(super) fn go(step: RetryDecision) -> HsmKey {
    let RetryDecision::Go(key) = step else { panic!("{step:?}") };
    key
}

/// The next HSM, after any pauses.
pub(super) fn go_in_time(
    retry_state: &mut RetryState,
    balancer: &mut LoadBalancer,
    now: &mut Timestamp,
) -> Result<HsmKey, GiveUpReason> {
    loop {
        match retry_state.next(balancer, *now, 7, None) {
            RetryDecision::Go(key) => return Ok(key),
            RetryDecision::Pause(pause) => *now += pause.max(ms(1)),
            RetryDecision::GiveUp(reason) => return Err(reason),
        }
    }
}

#[test]
fn timeouts_grow_while_several_hsms_fail_at_once_and_shrink_again() {
    let (mut balancer, [a, b, c]) = three();
    for expected in [50, 100, 200, 400, 800, 800] {
        for _thread in 0..3 {
            balancer.failed(a, ms(0), 7, AttemptError::Silent);
            balancer.failed(b, ms(0), 7, AttemptError::NotConnected);
            balancer.failed(c, ms(0), 7, AttemptError::NotConnected);
        }
        assert_eq!(balancer.delay_allowance(ms(0)), ms(expected));
        balancer.answered(a, ms(0));
    }
    balancer.answered(b, ms(0));
    let mut check = |now| StallDetector::new(now, 0).check(&mut balancer, a, now);
    assert_eq!(check(ms(0)), StallAction::Wait(OVERDUE + ms(1_600)));
    assert_eq!(check(ms(60_000)), StallAction::Wait(OVERDUE + ms(800)));
    assert_eq!(check(ms(300_000)), StallAction::Wait(OVERDUE));
}

#[test]
fn timeouts_stay_short_while_hsms_fail_one_at_a_time() {
    let (mut balancer, [dead, b, c]) = three();
    balancer.failed(dead, ms(0), 7, AttemptError::NotConnected);
    for (frozen, at) in [(b, 100), (c, 200), (b, 300)] {
        balancer.failed(frozen, ms(at), 7, AttemptError::Silent);
        balancer.failed(frozen, ms(at), 7, AttemptError::NotConnected);
        balancer.failed(dead, ms(at), 7, AttemptError::NotConnected);
        balancer.answered(frozen, ms(at));
    }
    balancer.failed(b, ms(400), 7, AttemptError::Silent);
    balancer.failed(c, ms(3_000), 7, AttemptError::Silent);
    assert_eq!(balancer.delay_allowance(ms(3_000)), ms(0));
}

#[test]
fn one_configured_server_is_enough_to_know_all_hsms() {
    let (balancer, keys) = three();
    assert_eq!(balancer.keys().count(), 3);
    assert_eq!(balancer.address(keys[2]), Some(server(3)));
    assert_eq!(balancer.topology(), 5);
}

#[test]
fn an_older_topology_changes_nothing() {
    let (mut balancer, _) = three();
    assert_eq!(balancer.learn(&topology(4, vec![hsm(9, "")])), TopologyChanges::default());
    assert_eq!((balancer.keys().count(), balancer.topology()), (3, 5));
}

#[test]
fn an_added_hsm_gets_requests_and_a_removed_one_none() {
    let (mut balancer, [first, _, third]) = three();
    let load = balancer.load(third).unwrap();
    let learned = balancer.learn(&topology(6, vec![hsm(1, ""), hsm(2, ""), hsm(4, "")]));
    assert_eq!(learned.added, ["hsm-4 (127.0.4.10:2223)"]);
    assert_eq!(learned.removed, ["hsm-3 (127.0.3.10:2223)"]);
    assert_eq!(load.standing(), Liveness::Gone);
    for busy in [first, key(&balancer, 2)] {
        balancer.load(busy).unwrap().begin();
    }
    assert_eq!(balancer.choose(ms(0), 1, None, &[]), Some(key(&balancer, 4)));
}

#[test]
fn a_configured_hsm_that_the_cluster_has_no_more_is_the_last_way_in() {
    let (mut balancer, [first, ..]) = three();
    balancer.learn(&topology(6, vec![hsm(2, ""), hsm(3, "")]));
    assert_eq!(balancer.load(first).unwrap().standing(), Liveness::Gone);
    for random in 0..20 {
        assert_ne!(balancer.choose(ms(0), random, None, &[]), Some(first));
    }
    let others = [key(&balancer, 2), key(&balancer, 3)];
    assert_eq!(balancer.choose(ms(0), 1, None, &others), Some(first));
}

#[test]
fn two_addresses_of_one_hsm_are_one_hsm() {
    let mut balancer = LoadBalancer::new(&[ServerAddress::new("localhost", 2223), server(2)], "");
    let by_name = balancer.find(|hsm| hsm.addresses[0].hostname == "localhost").unwrap();
    balancer.learn(&topology(1, vec![hsm(1, ""), hsm(2, "")]));
    assert_eq!(balancer.keys().count(), 3);
    let known = greet(&mut balancer, by_name, 1, &server(1));
    assert_eq!(known, key(&balancer, 1));
    assert_eq!(balancer.keys().count(), 2);
    // The address that worked comes first; the other is the fallback.
    assert_eq!(balancer.address(known).unwrap().hostname, "localhost");
    balancer.failed(known, ms(0), 0, AttemptError::NotConnected);
    assert_eq!(balancer.address(known), Some(server(1)));
}

#[test]
fn an_hsm_is_found_at_its_new_address() {
    let (mut balancer, [first, ..]) = three();
    let moved = TopologyHsm { address: "127.0.9.9".into(), ..hsm(1, "a") };
    balancer.learn(&topology(6, vec![moved, hsm(2, "b"), hsm(3, "c")]));
    assert_eq!(key(&balancer, 1), first);
    balancer.failed(first, ms(0), 0, AttemptError::NotConnected);
    assert_eq!(balancer.address(first).unwrap().hostname, "127.0.9.9");
}

#[test]
fn a_client_of_ipv6_addresses_finds_the_other_hsms_by_theirs() {
    for (configured, second) in [("fd00::1", "fd00::2"), ("127.0.1.10", "127.0.2.10")] {
        let mut balancer = LoadBalancer::new(&[ServerAddress::new(configured, 2223)], "");
        let with_both =
            |number| TopologyHsm { address_v6: format!("fd00::{number}"), ..hsm(number, "") };
        balancer.learn(&topology(1, vec![with_both(1), with_both(2)]));
        assert_eq!(balancer.keys().count(), 2);
        assert_eq!(balancer.address(key(&balancer, 2)).unwrap().hostname, second);
    }
}

#[test]
fn what_a_topology_says_is_taken_only_where_it_makes_sense() {
    let (mut balancer, _) = three();
    let wrong = |change: fn(&mut TopologyHsm)| {
        let mut told = hsm(8, "");
        change(&mut told);
        told
    };
    let told = vec![
        hsm(1, ""),
        wrong(|hsm| hsm.address = "a name".into()),
        wrong(|hsm| hsm.port = 0),
        wrong(|hsm| hsm.port = 65_536),
    ];
    assert!(balancer.learn(&topology(6, told)).added.is_empty());
    // An empty topology is ignored.
    balancer.learn(&topology(7, Vec::new()));
    balancer.learn(&topology(8, (0..100).map(|number| hsm(number, "")).collect()));
    assert_eq!(balancer.keys().count(), 1);
}

#[test]
fn the_own_zone_comes_first_and_then_the_fewest_requests() {
    let (mut balancer, [first, second, third]) = three_in("b");
    for _ in 0..10 {
        balancer.load(second).unwrap().begin();
    }
    assert_eq!(balancer.choose(ms(0), 3, None, &[]), Some(second));
    balancer.load(first).unwrap().begin();
    balancer.failed(second, ms(0), 0, AttemptError::Silent);
    assert_eq!(balancer.choose(ms(0), 3, None, &[]), Some(third));
    // The client returns to its own zone when that HSM recovers.
    balancer.answered(second, ms(1));
    assert_eq!(balancer.choose(ms(1), 3, Some(third), &[]), Some(second));
}

#[test]
fn threads_spread_and_then_stay() {
    let (balancer, keys) = three();
    let mut on = Vec::new();
    for thread in 0..9 {
        let key = balancer.choose(ms(0), thread, None, &[]).unwrap();
        balancer.load(key).unwrap().begin();
        on.push(key);
    }
    for key in keys {
        assert_eq!(balancer.load(key).unwrap().under_way(), 3);
    }
    for (thread, key) in on.into_iter().enumerate() {
        balancer.load(key).unwrap().answered();
        assert_eq!(balancer.choose(ms(1), thread as u64, Some(key), &[]), Some(key));
        balancer.load(key).unwrap().begin();
    }
}

#[test]
fn one_thread_does_not_wander() {
    let (balancer, keys) = three();
    for random in 0..100 {
        assert_eq!(balancer.choose(ms(random), random, Some(keys[0]), &[]), Some(keys[0]));
    }
}

#[test]
fn a_silent_hsm_is_found_dead_in_less_than_100_ms_and_a_slow_one_is_not() {
    let (mut balancer, [first, ..]) = three();
    let load = balancer.load(first).unwrap();
    let mut watch = StallDetector::new(ms(1000), load.answers());
    assert_eq!(watch.check(&mut balancer, first, ms(1000)), StallAction::Wait(OVERDUE));
    assert_eq!(watch.check(&mut balancer, first, ms(1050)), StallAction::Ping);
    // Answered: it is slow.
    assert_eq!(balancer.answered(first, ms(1051)), None);
    assert_eq!(watch.check(&mut balancer, first, ms(1051)), StallAction::Wait(OVERDUE));
    assert_eq!(watch.check(&mut balancer, first, ms(1101)), StallAction::Ping);
    // Not answered: it is dead, for all threads that wait for it.
    let died = balancer.failed(first, ms(1101) + PONG, 0, AttemptError::Silent);
    assert!(matches!(died, Some(HealthEvent::Died(_))), "{died:?}");
    assert_eq!(watch.check(&mut balancer, first, ms(1142)), StallAction::Leave);
    let mut other = StallDetector::new(ms(1090), load.answers());
    assert_eq!(other.check(&mut balancer, first, ms(1142)), StallAction::Leave);
    assert!(OVERDUE + PONG < ms(100));
    // Once is enough for the log.
    assert_eq!(balancer.failed(first, ms(1143), 0, AttemptError::Silent), None);
    assert!(matches!(balancer.answered(first, ms(1200)), Some(HealthEvent::Returned(_))));
    assert_eq!(balancer.answered(first, ms(1201)), None);
}

#[test]
fn answers_to_other_threads_are_signs_of_life() {
    let (mut balancer, [first, ..]) = three();
    let load = balancer.load(first).unwrap();
    let mut watch = StallDetector::new(ms(0), load.answers());
    load.begin();
    load.answered();
    assert_eq!(watch.check(&mut balancer, first, ms(50)), StallAction::Wait(OVERDUE));
    assert_eq!(watch.check(&mut balancer, first, ms(100)), StallAction::Ping);
}

#[test]
fn a_request_that_takes_long_is_looked_after_less_often() {
    let (mut balancer, [first, ..]) = three();
    let mut watch = StallDetector::new(ms(0), balancer.load(first).unwrap().answers());
    let (mut now, mut pings) = (ms(50), Vec::new());
    while now < ms(10_000) {
        match watch.check(&mut balancer, first, now) {
            StallAction::Wait(timeout) => now += timeout,
            StallAction::Ping => {
                pings.push(now);
                assert_eq!(balancer.answered(first, now), None);
            }
            StallAction::Leave => panic!("it has answered"),
        }
    }
    assert_eq!(pings[..4], [50, 100, 150, 200].map(ms));
    let in_time = |two: &[Timestamp]| two[1] - two[0] <= OVERDUE.max(two[1] / 4 + ms(1));
    assert!(pings.windows(2).all(in_time), "{pings:?}");
    assert!(pings.len() < 25, "{pings:?}");
}

#[test]
fn one_thread_pings_and_the_others_wait_for_what_it_finds() {
    let (mut balancer, [first, ..]) = three();
    let load = balancer.load(first).unwrap();
    let mut watches = [StallDetector::new(ms(0), load.answers()); 3];
    let looks = watches.each_mut().map(|watch| watch.check(&mut balancer, first, ms(50)));
    assert_eq!(looks[0], StallAction::Ping);
    assert!(looks[1..].iter().all(|look| matches!(look, StallAction::Wait(_))), "{looks:?}");
}

#[test]
fn nobody_leaves_where_there_is_nowhere_else_to_go() {
    let mut balancer = LoadBalancer::new(&[server(1)], "");
    let key = balancer.keys().next().unwrap();
    let mut watch = StallDetector::new(ms(0), balancer.load(key).unwrap().answers());
    for now in [50, 100, 60_000] {
        assert!(matches!(watch.check(&mut balancer, key, ms(now)), StallAction::Wait(_)));
    }
}

#[test]
fn a_lost_request_goes_elsewhere_at_once() {
    for error in [
        AttemptError::Broken,
        AttemptError::Silent,
        AttemptError::NotConnected,
        AttemptError::Elsewhere,
    ] {
        let (mut balancer, _) = three();
        let mut retry_state = retry_state();
        let first = go(retry_state.next(&mut balancer, ms(0), 1, None));
        retry_state.record_failure(&mut balancer, first, ms(0), 1, (error, true));
        let second = go(retry_state.next(&mut balancer, ms(0), 1, None));
        retry_state.record_failure(&mut balancer, second, ms(0), 1, (error, true));
        let third = go(retry_state.next(&mut balancer, ms(0), 1, None));
        assert!(first != second && second != third && third != first);
    }
}

#[test]
fn a_connection_that_had_died_unnoticed_is_replaced_at_once_also_where_there_is_one_hsm() {
    let mut balancer = LoadBalancer::local();
    let mut retry_state = retry_state();
    let key = go(retry_state.next(&mut balancer, ms(0), 1, None));
    retry_state.record_failure(&mut balancer, key, ms(0), 1, (AttemptError::Broken, true));
    assert_eq!(retry_state.next(&mut balancer, ms(0), 1, None), RetryDecision::Pause(ms(0)));
    assert_eq!(go(retry_state.next(&mut balancer, ms(0), 1, None)), key);
}

#[test]
fn a_dead_hsm_is_tried_by_one_at_a_time_and_ever_less_often() {
    let (mut balancer, [first, ..]) = three();
    balancer.failed(first, ms(0), u64::MAX, AttemptError::Silent);
    assert_eq!(balancer.due_probe(ms(99), 0), None);
    let mut now = ms(0);
    let mut pauses = Vec::new();
    for _ in 0..9 {
        let before = now;
        while balancer.due_probe(now, u64::MAX).is_none() {
            now += ms(1);
        }
        pauses.push((now - before).as_millis());
        assert_eq!(balancer.due_probe(now, u64::MAX), None, "one at a time");
        assert_eq!(balancer.failed(first, now, u64::MAX, AttemptError::NotConnected), None);
    }
    assert_eq!(pauses, [100, 200, 400, 800, 1600, 3200, 5000, 5000, 5000]);
    balancer.answered(first, now);
    assert_eq!(balancer.due_probe(now + ms(10_000), 0), None);
}

#[test]
fn all_dead_then_back_is_an_answer_and_no_failure() {
    let (mut balancer, keys) = three();
    let mut retry_state = retry_state();
    let mut now = ms(0);
    let mut attempts = 0;
    while now < ms(9_000) {
        let key = go_in_time(&mut retry_state, &mut balancer, &mut now).unwrap();
        retry_state.record_failure(&mut balancer, key, now, 7, (AttemptError::NotConnected, false));
        attempts += 1;
    }
    // Patient, not frantic.
    assert!(attempts < 200, "{attempts}");
    let key = go_in_time(&mut retry_state, &mut balancer, &mut now).unwrap();
    assert!(keys.contains(&key));
    assert!(matches!(balancer.answered(key, now), Some(HealthEvent::Returned(_))));
}

#[test]
fn patience_ends() {
    let (mut balancer, _) = three();
    let mut retry_state = retry_state();
    let mut now = ms(500);
    let reason = loop {
        match go_in_time(&mut retry_state, &mut balancer, &mut now) {
            Ok(key) => {
                retry_state.record_failure(
                    &mut balancer,
                    key,
                    now,
                    7,
                    (AttemptError::NotConnected, false),
                );
            }
            Err(reason) => break reason,
        }
    };
    assert_eq!(reason, GiveUpReason::Unreachable);
    assert!(now >= ms(500) + RETRY_TIMEOUT && now < ms(600) + RETRY_TIMEOUT, "{now:?}");
}

#[test]
fn without_a_majority_the_hsms_words_come_after_an_elections_time() {
    for (error, one_is_dead) in [(AttemptError::Elsewhere, false), (AttemptError::Again, true)] {
        let (mut balancer, [first, ..]) = three();
        let mut retry_state = retry_state();
        let mut now = ms(0);
        let mut tried = std::collections::BTreeSet::new();
        let reason = loop {
            match go_in_time(&mut retry_state, &mut balancer, &mut now) {
                Ok(key) if one_is_dead && key == first => {
                    retry_state.record_failure(
                        &mut balancer,
                        key,
                        now,
                        7,
                        (AttemptError::NotConnected, false),
                    );
                }
                Ok(key) => {
                    tried.insert(key);
                    retry_state.record_failure(&mut balancer, key, now, 7, (error, true));
                }
                Err(reason) => break reason,
            }
        };
        assert_eq!(reason, GiveUpReason::Refused);
        assert!(now >= ms(2_200) && now < ms(2_300), "{now:?}");
        assert!(tried.len() >= 2);
    }
}

#[test]
fn an_hsm_that_said_it_stops_and_then_is_gone_is_waited_for_as_long_as_any() {
    let mut balancer = LoadBalancer::local();
    let mut retry_state = retry_state();
    let mut now = ms(0);
    let key = go_in_time(&mut retry_state, &mut balancer, &mut now).unwrap();
    retry_state.record_failure(&mut balancer, key, now, 7, (AttemptError::Elsewhere, true));
    while now < ms(6_000) {
        let key = go_in_time(&mut retry_state, &mut balancer, &mut now).unwrap();
        retry_state.record_failure(&mut balancer, key, now, 7, (AttemptError::NotConnected, false));
    }
}

#[test]
fn where_nobody_is_to_be_trusted_that_is_said_at_once() {
    let (mut balancer, _) = three();
    let mut retry_state = retry_state();
    let mut now = ms(0);
    for error in [AttemptError::NotConnected, AttemptError::Untrusted, AttemptError::Untrusted] {
        let key = go_in_time(&mut retry_state, &mut balancer, &mut now).unwrap();
        retry_state.record_failure(&mut balancer, key, now, 7, (error, false));
    }
    assert_eq!(
        retry_state.next(&mut balancer, now, 7, None),
        RetryDecision::GiveUp(GiveUpReason::Untrusted)
    );
    assert_eq!(now, ms(0));
}

#[test]
fn hsms_that_stood_still_are_asked_before_a_refused_request_fails() {
    let (mut balancer, [leaver, second, third]) = three();
    // Their next probes are seconds away.
    for key in [second, third].repeat(8) {
        balancer.failed(key, ms(0), u64::MAX, AttemptError::Silent);
    }
    let (mut retry_state, mut now) = (retry_state(), ms(0));
    while go_in_time(&mut retry_state, &mut balancer, &mut now).unwrap() == leaver {
        retry_state.record_failure(&mut balancer, leaver, now, 7, (AttemptError::Elsewhere, true));
    }
    assert!(now >= ms(1_000), "{now:?}");
}

#[test]
fn with_retry_mode_off_nothing_is_sent_twice() {
    let (mut balancer, _) = three();
    let mut retry_state = RetryState::new(RETRY_TIMEOUT, RetryMode::Off);
    let first = go(retry_state.next(&mut balancer, ms(0), 1, None));
    retry_state.record_failure(&mut balancer, first, ms(0), 1, (AttemptError::NotConnected, false));
    let second = go(retry_state.next(&mut balancer, ms(0), 1, None));
    retry_state.record_failure(&mut balancer, second, ms(0), 1, (AttemptError::Broken, true));
    assert_eq!(
        retry_state.next(&mut balancer, ms(0), 1, None),
        RetryDecision::GiveUp(GiveUpReason::NotAgain)
    );
}

#[test]
fn retries_beyond_the_budget_wait_and_the_first_after_a_death_never_does() {
    let (mut balancer, [first, second, third]) = three();
    // Two HSMs that are known to be in trouble use the budget up.
    let mut paid = 0;
    loop {
        let mut retry_state = retry_state();
        for key in [first, second] {
            retry_state.record_failure(
                &mut balancer,
                key,
                ms(0),
                1,
                (AttemptError::Elsewhere, true),
            );
        }
        match retry_state.next(&mut balancer, ms(0), 1, None) {
            RetryDecision::Go(_) => paid += 1,
            step => {
                assert!(matches!(step, RetryDecision::Pause(_)), "{step:?}");
                break;
            }
        }
        assert!(paid < 1000);
    }
    // A good HSM dies: its request goes elsewhere at once.
    let mut retry_state = retry_state();
    retry_state.record_failure(&mut balancer, third, ms(0), 1, (AttemptError::Broken, true));
    go(retry_state.next(&mut balancer, ms(0), 1, None));
}

#[derive(Clone, Debug)]
enum Happening {
    Answer,
    Failure(AttemptError),
    Topology(u64, Vec<u16>),
    Greeting(u16),
    Time(u64),
    Probe,
}

fn happening() -> impl Strategy<Value = Happening> {
    use AttemptError::{Again, Broken, Elsewhere, NotConnected, Silent, Untrusted};
    prop_oneof![
        3 => Just(Happening::Answer),
        3 => prop::sample::select(vec![Again, Broken, Elsewhere, NotConnected, Silent, Untrusted])
            .prop_map(Happening::Failure),
        1 => (0..20_u64, vec(1..8_u16, 0..6)).prop_map(|(v, hsms)| Happening::Topology(v, hsms)),
        1 => (1..8_u16).prop_map(Happening::Greeting),
        2 => (1..3_000_u64).prop_map(Happening::Time),
        1 => Just(Happening::Probe),
    ]
}

proptest! {
    #[test]
    fn whatever_happens_there_is_always_somewhere_to_go_and_the_alive_come_first(
        happenings in vec((happening(), any::<u64>()), 1..200),
        configured in vec(1..6_u16, 1..4),
    ) {
        let servers: Vec<_> = configured.iter().map(|number| server(*number)).collect();
        let mut balancer = LoadBalancer::new(&servers, "b");
        let mut now = ms(0);
        let mut retry_state = retry_state();
        for (happening, random) in happenings {
            let chosen = balancer.choose(now, random, None, &[]);
            prop_assert!(chosen.is_some());
            let chosen = chosen.unwrap();
            prop_assert!(balancer.address(chosen).is_some());
            let named = |hsm: &HsmEntry| hsm.listed || balancer.topology == 0;
            let alive = balancer.hsms.values().any(|hsm| named(hsm) && hsm.health == HsmHealth::Alive);
            prop_assert!(!alive || (balancer.is_alive(chosen) && named(&balancer.hsms[&chosen])));
            match happening {
                Happening::Answer => {
                    balancer.answered(chosen, now);
                    prop_assert!(balancer.is_alive(chosen));
                    retry_state = RetryState::new(RETRY_TIMEOUT, RetryMode::Standard);
                }
                Happening::Failure(error) => {
                    let tried = retry_state.tried.clone();
                    match retry_state.next(&mut balancer, now, random, Some(chosen)) {
                        RetryDecision::Go(key) => {
                            prop_assert!(!tried.contains(&key), "twice in a round");
                            retry_state.record_failure(&mut balancer, key, now, random, (error, true));
                        }
                        RetryDecision::Pause(pause) => {
                            prop_assert!(pause <= ms(500));
                            now += pause;
                        }
                        RetryDecision::GiveUp(_) => retry_state = RetryState::new(RETRY_TIMEOUT, RetryMode::Standard),
                    }
                }
                Happening::Topology(version, numbers) => {
                    let hsms = numbers.iter().map(|number| hsm(*number, "b")).collect();
                    balancer.learn(&topology(version, hsms));
                }
                Happening::Greeting(number) => {
                    let key = greet(&mut balancer, chosen, number, &server(number));
                    prop_assert!(balancer.load(key).is_some());
                }
                Happening::Time(passed) => now += ms(passed),
                Happening::Probe => {
                    if let Some(key) = balancer.due_probe(now, random) {
                        balancer.failed(key, now, random, AttemptError::NotConnected);
                        prop_assert_eq!(balancer.load(key).unwrap().standing(), Liveness::Gone);
                    }
                }
            }
        }
        // No two entries for one HSM.
        let ids: Vec<_> = balancer.hsms.values().filter_map(|hsm| hsm.hsm_id.clone()).collect();
        let distinct: std::collections::BTreeSet<_> = ids.iter().collect();
        prop_assert_eq!(ids.len(), distinct.len());
    }
}
