//! Entry points, names and distances, by value.

use super::tests::{go, go_in_time, greet, hsm, key, ms, retry_state, server, three, topology};
use super::*;

const BALANCER: u16 = 99;

fn members() -> TopologyReply {
    topology(1, vec![hsm(1, ""), hsm(2, ""), hsm(3, "")])
}

/// A client that has only the balancer's address, where HSM 1 has answered. Also the entry point's key.
fn behind_a_balancer() -> (LoadBalancer, HsmKey) {
    let mut balancer = LoadBalancer::new(&[server(BALANCER)], "");
    let only = balancer.keys().next().unwrap();
    greet(&mut balancer, only, 1, &server(BALANCER));
    balancer.learn(&members());
    let entry_point = balancer.find(|entry| entry.entry_point).unwrap();
    (balancer, entry_point)
}

fn name(number: u16) -> ServerAddress {
    ServerAddress::new(format!("hsm{number}.example"), 2223)
}

/// A client that has the three HSMs' names, and has met them all.
fn by_name() -> LoadBalancer {
    let mut balancer = LoadBalancer::new(&[1, 2, 3].map(name), "");
    for (number, key) in (1..).zip(Vec::from_iter(balancer.keys())) {
        greet(&mut balancer, key, number, &server(number));
    }
    balancer.learn(&members());
    assert_eq!(balancer.keys().count(), 3);
    balancer
}

#[test]
fn a_balancer_is_tried_again_at_once_and_before_any_listed_address() {
    for error in [AttemptError::Broken, AttemptError::Silent, AttemptError::Elsewhere] {
        let (mut balancer, entry_point) = behind_a_balancer();
        let (mut retry_state, first) = (retry_state(), key(&balancer, 1));
        retry_state.record_failure(&mut balancer, first, ms(0), 1, (error, true));
        // It leads to the failed HSM again, three times.
        for random in 0..3 {
            assert_eq!(go(retry_state.next(&mut balancer, ms(0), random, None)), entry_point);
            let failure = (AttemptError::NotConnected, false);
            let event = retry_state.record_failure(&mut balancer, entry_point, ms(0), 1, failure);
            assert_eq!(event, None);
        }
        assert_eq!(go(retry_state.next(&mut balancer, ms(0), 1, None)), entry_point);
        let second = greet(&mut balancer, entry_point, 2, &server(BALANCER));
        balancer.answered(entry_point, ms(0));
        assert_eq!(second, key(&balancer, 2));
        // The thread stays, new ones go to the balancer, and no call pays for a probe.
        assert_eq!(balancer.choose(ms(1), 1, Some(second), &[]), Some(second));
        assert_eq!(balancer.choose(ms(1), 1, None, &[]), Some(entry_point));
        assert_eq!(balancer.due_probe(ms(60_000), 1), None);
    }
}

#[test]
fn listed_addresses_are_the_last_resort_when_the_balancer_is_down() {
    let (mut balancer, entry_point) = behind_a_balancer();
    greet(&mut balancer, entry_point, 2, &server(BALANCER));
    let (mut retry_state, mut now, mut tried) = (retry_state(), ms(0), Vec::new());
    for _ in 0..9 {
        let key = go_in_time(&mut retry_state, &mut balancer, &mut now).unwrap();
        tried.extend(balancer.address(key));
        retry_state.record_failure(&mut balancer, key, now, 1, (AttemptError::NotConnected, false));
    }
    assert_eq!(tried[..6], [BALANCER; 6].map(server));
    assert!([1, 2, 3].iter().all(|number| tried.contains(&server(*number))), "{tried:?}");
}

#[test]
fn an_election_behind_a_balancer_costs_few_connections_and_none_to_listed_addresses() {
    let (mut balancer, entry_point) = behind_a_balancer();
    let (mut retry_state, mut now, mut connections) = (retry_state(), ms(0), 0);
    while let Ok(key) = go_in_time(&mut retry_state, &mut balancer, &mut now) {
        assert_eq!(balancer.address(key), Some(server(BALANCER)));
        connections += 1;
        let hsm = greet(&mut balancer, key, connections % 3 + 1, &server(BALANCER));
        balancer.answered(hsm, now);
        balancer.answered(entry_point, now);
        retry_state.record_failure(&mut balancer, hsm, now, 1, (AttemptError::Again, true));
    }
    assert!((10..60).contains(&connections), "{connections}");
}

#[test]
fn a_balancer_outlives_all_hsms_that_were_behind_it() {
    let (mut balancer, entry_point) = behind_a_balancer();
    balancer.learn(&topology(2, vec![hsm(4, ""), hsm(5, ""), hsm(6, "")]));
    assert_eq!(balancer.keys().count(), 4);
    assert_eq!(balancer.choose(ms(0), 1, None, &[]), Some(entry_point));
}

#[test]
fn named_hsms_are_found_again_when_all_addresses_change() {
    let mut balancer = by_name();
    let keys = [1, 2, 3].map(|number| key(&balancer, number));
    // While they are down, the client moves on to their listed addresses.
    for key in keys {
        balancer.failed(key, ms(0), 1, AttemptError::NotConnected);
    }
    let (mut retry_state, mut now) = (retry_state(), ms(0));
    let found = loop {
        let key = go_in_time(&mut retry_state, &mut balancer, &mut now).unwrap();
        if balancer.address(key) == Some(name(1)) {
            break greet(&mut balancer, key, 1, &server(11));
        }
        retry_state.record_failure(&mut balancer, key, now, 1, (AttemptError::NotConnected, false));
    };
    assert_eq!(found, keys[0]);
    let mut moved = members();
    moved.version = 2;
    (11..).zip(&mut moved.hsms).for_each(|(at, hsm)| hsm.address = server(at).hostname);
    balancer.learn(&moved);
    assert_eq!(Vec::from_iter(balancer.keys()), keys);
    for (number, key) in (1..).zip(keys) {
        assert_eq!(balancer.hsms[&key].addresses, [name(number), server(10 + number)]);
    }
}

#[test]
fn a_new_hsm_under_an_old_name_is_used_and_inherits_nothing() {
    for is_listed_first in [false, true] {
        let mut balancer = by_name();
        let old = key(&balancer, 1);
        let replaced = topology(2, vec![hsm(4, ""), hsm(2, ""), hsm(3, "")]);
        if is_listed_first {
            balancer.learn(&replaced);
        }
        let new = greet(&mut balancer, old, 4, &server(4));
        assert_ne!(new, old, "the key says which session objects an HSM has");
        balancer.answered(new, ms(0));
        assert_eq!(balancer.load(new).unwrap().standing(), Liveness::Good);
        balancer.learn(&replaced);
        assert_eq!(balancer.keys().count(), 3);
        assert_eq!(balancer.hsms[&new].addresses, [name(1), server(4)]);
    }
}

#[test]
fn a_distant_hsm_gets_time_to_answer_and_requests_only_if_no_near_one_serves() {
    let (mut balancer, [first, second, far]) = three();
    for (key, round_trip) in [(first, 1), (second, 2), (far, 200)] {
        balancer.measured(key, ms(round_trip));
    }
    let mut watch = StallDetector::new(ms(0), 0);
    assert_eq!(watch.check(&mut balancer, far, ms(200)), StallAction::Wait(ms(250)));
    for near in [first, second, first, second] {
        balancer.load(near).unwrap().begin();
    }
    assert_ne!(balancer.choose(ms(0), 1, Some(far), &[]), Some(far));
    assert_eq!(balancer.choose(ms(0), 1, None, &[first, second]), Some(far));
}
