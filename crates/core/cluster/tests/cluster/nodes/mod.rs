//! Several nodes: a change that a majority has is never lost, and reaches every node.

mod copies;
mod introductions;
mod members;
mod support;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use strongroom_cluster::MemberRole;
use strongroom_vault::{ClientId, Entry, MajorityContact, NodeId, ReplicationError, Replicator};

use crate::common::{blob_of, entry, new_key, new_object};
use support::{Cluster, peer};

#[test]
fn what_one_node_proposes_all_apply() {
    let cluster = Cluster::of(3);
    let owner = cluster.set_up(2);
    for number in 1..=3 {
        cluster.create(number, owner, &format!("by {number}"));
    }
    cluster.same_everywhere();
    assert_eq!(cluster.node(3).state().read().object_count(), 3);
}

#[test]
fn who_asks_after_an_answer_sees_it_on_every_node() {
    let cluster = Cluster::of(3);
    let owner = cluster.set_up(1);
    for round in 0..20 {
        let (by, at) = (1 + round % 3, 1 + (round + 1) % 3);
        let object = new_object(owner, &format!("{round}"));
        let id = object.id;
        let create = strongroom_vault::Command::CreateObjects { objects: vec![object] };
        cluster.apply(by, &entry(owner.actor(), create));
        let node = cluster.node(at);
        node.read_barrier().unwrap();
        assert_eq!(node.state().read().object_count() as u64, round + 1);
        assert_eq!(node.blob(id).unwrap().unwrap(), blob_of(&format!("{round}")));
    }
}

#[test]
fn a_lost_leader_is_replaced_and_nothing_acknowledged_is_lost() {
    let mut cluster = Cluster::of(3);
    let owner = cluster.set_up(1);
    for round in 0..6 {
        let leader = cluster.leader();
        cluster.create(leader, owner, &format!("before {round}"));
        cluster.stop(leader);
        let other = 1 + leader % 3;
        cluster.create(other, owner, &format!("after {round}"));
        assert_eq!(cluster.node(other).state().read().object_count(), 2 * (round + 1));
        cluster.start(leader);
        cluster.same_everywhere();
    }
}

#[test]
fn a_leader_without_a_majority_knows_it_and_commits_nothing() {
    let cluster = Cluster::of(3);
    let owner = cluster.set_up(1);
    cluster.same_everywhere();
    cluster.net.isolate(1);
    cluster.eventually("it notices", |cluster| {
        matches!(cluster.node(1).contact(), MajorityContact::CutOff { .. })
    });
    let refused = cluster.node(1).propose(entry(owner.actor(), new_key(owner, "lost")));
    assert_eq!(refused, Err(ReplicationError::CutOff));
    assert_eq!(cluster.node(1).read_barrier(), Err(ReplicationError::CutOff));
    cluster.create(2, owner, "kept");
    assert_eq!(cluster.node(1).state().read().object_count(), 0);
    cluster.net.heal();
    cluster.eventually("it is in touch again", |cluster| {
        cluster.node(1).contact() == MajorityContact::Connected
    });
    cluster.same_everywhere();
    assert_eq!(cluster.node(1).state().read().object_count(), 1);
}

#[test]
fn a_follower_of_a_leader_without_a_majority_knows_that_it_is_cut_off() {
    let cluster = Cluster::of(5);
    let leader = cluster.leader();
    let follower = 1 + leader % 5;
    for far in (1..=5).filter(|far| ![leader, follower].contains(far)) {
        for near in [leader, follower] {
            cluster.net.cut(near, far);
            cluster.net.cut(far, near);
        }
    }
    cluster.eventually("it notices", |cluster| {
        matches!(cluster.node(follower).contact(), MajorityContact::CutOff { .. })
    });
    assert_eq!(cluster.node(follower).status().leader, Some(NodeId(leader)), "it hears one");
    cluster.net.heal();
    cluster.eventually("it is in touch again", |cluster| {
        cluster.node(follower).contact() == MajorityContact::Connected
    });
}

fn assert_stale_until_caught_up(cluster: &Cluster, returning: u64) {
    let owner = cluster.set_up(1);
    let node = cluster.node(returning);
    cluster.eventually("it is current", |_| node.stale_for().is_none());
    cluster.net.isolate(returning);
    cluster.net.loses_entries.store(returning, Ordering::Relaxed);
    cluster.eventually("it is cut off", |_| node.contact() != MajorityContact::Connected);
    cluster.create(1 + returning % 3, owner, "missed");

    cluster.net.heal();
    cluster.eventually("it hears the others", |_| node.contact() == MajorityContact::Connected);
    let age = node.stale_for().unwrap();
    assert!(age >= Duration::from_secs(1), "{age:?}");
    cluster.eventually("its state's age grows", |_| {
        node.stale_for().unwrap() > age + Duration::from_millis(500)
    });
    cluster.net.loses_entries.store(0, Ordering::Relaxed);
    cluster.eventually("it has caught up", |_| node.stale_for().is_none());
    assert_eq!(node.state().read().object_count(), 1);
}

#[test]
fn follower_with_heartbeats_but_no_entries_is_stale() {
    let cluster = Cluster::of(3);
    assert_follower_is_stale_during(&cluster, &cluster.net.loses_entries);
}

#[test]
fn follower_with_only_keepalives_is_stale() {
    let cluster = Cluster::of(3);
    assert_follower_is_stale_during(&cluster, &cluster.net.gets_only_keepalives);
}

/// `fault` holds the number of the node that it affects.
fn assert_follower_is_stale_during(cluster: &Cluster, fault: &AtomicU64) {
    let (owner, leader) = (cluster.set_up(1), cluster.leader());
    let follower = 1 + leader % 3;
    let node = cluster.node(follower);
    cluster.eventually("it is current", |_| node.stale_for().is_none());
    fault.store(follower, Ordering::Relaxed);
    cluster.create(leader, owner, "missed");
    cluster.eventually("it is connected but stale", |_| {
        node.contact() == MajorityContact::Connected && node.status().is_returning()
    });

    fault.store(0, Ordering::Relaxed);
    cluster.eventually("it has caught up", |_| node.stale_for().is_none());
    assert_eq!(node.state().read().object_count(), 1);
}

#[test]
fn returning_follower_is_stale_until_it_has_caught_up() {
    let cluster = Cluster::of(3);
    assert_stale_until_caught_up(&cluster, 1 + cluster.leader() % 3);
}

#[test]
fn deposed_leader_is_stale_until_it_has_caught_up() {
    let cluster = Cluster::of(3);
    assert_stale_until_caught_up(&cluster, cluster.leader());
}

/// openraft #1802: with five voters, two acknowledgements of five advanced the commit index.
#[test]
fn two_of_five_voters_commit_nothing() {
    let cluster = Cluster::of(5);
    let owner = cluster.set_up(1);
    cluster.same_everywhere();
    let leader = cluster.leader();
    let follower = 1 + leader % 5;
    for far in (1..=5).filter(|far| ![leader, follower].contains(far)) {
        for near in [leader, follower] {
            cluster.net.cut(near, far);
            cluster.net.cut(far, near);
        }
    }
    let committed = cluster.node(leader).status().committed;
    let answer = cluster.node(leader).propose(entry(owner.actor(), new_key(owner, "lost")));
    assert!(matches!(answer, Err(ReplicationError::NoQuorum | ReplicationError::CutOff)));
    assert_eq!(cluster.node(leader).status().committed, committed);
    let other = (1..=5).find(|n| ![leader, follower].contains(n)).unwrap();
    cluster.create(other, owner, "kept");
    cluster.net.heal();
    cluster.same_everywhere();
}

#[test]
fn deposed_leader_does_not_send_its_successors_entries() {
    let cluster = Cluster::of(3);
    let (owner, net) = (cluster.set_up(1), &cluster.net);
    cluster.lead(1);
    cluster.same_everywhere();
    *net.blocked.lock().unwrap() = Some((1, 3));
    cluster.eventually("a heartbeat waits", |_| net.blocked_heartbeats.load(Ordering::Relaxed) > 0);
    net.isolate(1);
    // The order to send this entry waits behind the heartbeat.
    cluster.node(1).propose(entry(owner.actor(), new_key(owner, "lost"))).unwrap_err();
    cluster.create(2, owner, "kept");
    net.heal();
    cluster.same_everywhere();
    // The heartbeat must time out: a reply with the new term would end the task.
    net.cut(1, 3);
    *net.blocked.lock().unwrap() = None;
    std::thread::sleep(Duration::from_secs(2));
    assert_eq!(net.entries_under_old_votes.load(Ordering::Relaxed), 0);
}

#[test]
fn a_retry_through_another_node_gets_the_first_answer() {
    let cluster = Cluster::of(3);
    let owner = cluster.set_up(1);
    let client = ClientId([9; 16]);
    let request = Entry { client, sequence: 5, ..entry(owner.actor(), new_key(owner, "once")) };
    let first = cluster.propose(2, &request);
    let again = cluster.propose(3, &request);
    assert_eq!(again.result, first.result);
    cluster.same_everywhere();
    assert_eq!(cluster.node(1).state().read().object_count(), 1);
}

#[test]
fn a_node_that_comes_back_disturbs_nobody() {
    let cluster = Cluster::of(3);
    let owner = cluster.set_up(1);
    let leader = cluster.leader();
    let flapping = 1 + leader % 3;
    let term = cluster.node(leader).status().term;
    for round in 0..3 {
        cluster.net.isolate(flapping);
        cluster.eventually("it is cut off", |cluster| {
            matches!(cluster.node(flapping).contact(), MajorityContact::CutOff { .. })
        });
        cluster.net.heal();
        cluster.create(flapping, owner, &format!("{round}"));
    }
    assert_eq!(cluster.node(leader).status().term, term);
    assert_eq!(cluster.leader(), leader);
}

#[test]
fn a_leader_hands_over_when_it_is_told_to() {
    let cluster = Cluster::of(3);
    let owner = cluster.set_up(1);
    let leader = cluster.leader();
    cluster.runtime.block_on(cluster.node(leader).transfer_leadership()).unwrap();
    cluster.create(leader, owner, "after");
    assert_ne!(cluster.leader(), leader);
}

#[test]
fn roles_and_lag_show_in_the_status() {
    let cluster = Cluster::of(3);
    let status = cluster.node(cluster.leader()).status();
    let roles: Vec<MemberRole> = status.members.iter().map(|member| member.role).collect();
    assert_eq!(roles, [MemberRole::Leader, MemberRole::Voter, MemberRole::Voter]);
    cluster.eventually("nobody lags", |cluster| {
        let status = cluster.node(1).status();
        status.members.iter().all(|member| member.lag == Some(0))
    });
    let second = status.members.iter().find(|member| member.peer.device_key == peer(2).device_key);
    assert_eq!(second.map(|member| member.node), Some(NodeId(2)));
}
