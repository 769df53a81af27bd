//! A sole voter whose disk is from before its cluster grew.

use std::time::Duration;

use strongroom_cluster::{ExitReason, NodeOptions};
use strongroom_store::RotationReason;
use strongroom_vault::Replicator;
use strongroom_wire::greeting::MemberIntroduction;

use super::support::{Cluster, TIMEOUT, peer};

/// Node 1 is down, and its disk is from before 2 and 3 joined.
fn with_early_copy() -> Cluster {
    let mut cluster = Cluster::of(1);
    let owner = cluster.set_up(1);
    cluster.add_member(1, 1);
    cluster.stop(1);
    let copy = cluster.copy(1);
    cluster.start(1);
    assert!(cluster.node(1).ready(TIMEOUT));
    cluster.grow_to(3);
    cluster.create(1, owner, "later");
    cluster.same_everywhere();
    cluster.stop(1);
    cluster.put_back(1, &copy);
    cluster.options = || NodeOptions { awaits_introductions: true, ..NodeOptions::default() };
    cluster
}

/// Starts node 1. It ignores introductions until Raft has reported its membership: a real peer connects again.
fn start_copy(cluster: &mut Cluster) {
    cluster.start(1);
    cluster.eventually("it lists itself", |cluster| !cluster.node(1).status().members.is_empty());
}

fn introduction_of_two(cluster: &Cluster, to: u64) -> MemberIntroduction {
    cluster.node(2).introduction(&peer(to).device_key).unwrap()
}

fn rotate_secrets(cluster: &Cluster, number: u64) {
    let secrets = &cluster.hsms[&number].secrets;
    secrets.add_epoch(secrets.cluster().unwrap().next(RotationReason::Routine).unwrap()).unwrap();
}

#[test]
fn member_of_a_later_epoch_shows_that_the_disk_is_old() {
    let mut cluster = with_early_copy();
    rotate_secrets(&cluster, 2);
    start_copy(&mut cluster);
    cluster.node(1).take_introduction(&peer(2).device_key, introduction_of_two(&cluster, 1));
    cluster.eventually("it ends", |cluster| cluster.ended(1) == Some(ExitReason::RolledBack));
    assert!(!cluster.node(1).may_serve());
    assert_eq!(cluster.node(1).introduced().len(), 3);
}

#[test]
fn late_introduction_ends_a_node_with_the_longer_log() {
    let mut cluster = with_early_copy();
    let introduction = MemberIntroduction { committed: 1, ..introduction_of_two(&cluster, 1) };
    cluster.start(1);
    cluster.node(1).wait_for_introductions(Duration::ZERO);
    assert!(cluster.node(1).ready(TIMEOUT));
    cluster.node(1).take_introduction(&peer(2).device_key, introduction);
    cluster.eventually("it ends", |cluster| {
        matches!(cluster.ended(1), Some(ExitReason::Ahead { .. }))
    });
    assert!(cluster.node(1).status().older_than.is_some());
}

/// Starts node 1, and gives it the introduction from the device of node `from`.
fn assert_ignored(mut cluster: Cluster, from: u64, introduction: MemberIntroduction) {
    start_copy(&mut cluster);
    cluster.node(1).take_introduction(&peer(from).device_key, introduction);
    cluster.node(1).wait_for_introductions(Duration::ZERO);
    cluster.eventually("it leads alone", |cluster| cluster.node(1).leads());
    assert_eq!(cluster.node(1).status().older_than, None);
    assert!(!cluster.node(1).knows(&peer(from).device_key));
}

#[test]
fn proof_of_another_caller_is_ignored() {
    let cluster = with_early_copy();
    let member = Some(peer(4).to_member(4));
    let introduction = MemberIntroduction { member, ..introduction_of_two(&cluster, 1) };
    assert_ignored(cluster, 4, introduction);
}

#[test]
fn proof_of_an_earlier_epoch_is_ignored() {
    let cluster = with_early_copy();
    rotate_secrets(&cluster, 1);
    let introduction = introduction_of_two(&cluster, 1);
    assert_ignored(cluster, 2, introduction);
}

#[test]
fn unknown_member_without_later_entries_is_ignored_at_the_start() {
    let cluster = with_early_copy();
    let introduction = MemberIntroduction { committed: 1, ..introduction_of_two(&cluster, 1) };
    assert_ignored(cluster, 2, introduction);
}
