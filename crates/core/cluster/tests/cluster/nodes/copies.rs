//! Disks restored from a copy. The cluster never relies on one, whichever other nodes are up.

use std::sync::atomic::Ordering;
use std::time::Duration;

use strongroom_cluster::ExitReason;
use strongroom_vault::{NodeId, ReplicationError, Replicator};

use super::support::{Cluster, peer};
use crate::common::{Owner, entry, new_key};

/// Longer than the others need to elect a leader.
const ELECTIONS: Duration = Duration::from_secs(2);

#[test]
fn a_disk_that_was_put_back_from_a_copy_is_found_out() {
    let mut cluster = Cluster::of(3);
    let owner = cluster.set_up(1);
    cluster.create(1, owner, "old");
    cluster.same_everywhere();
    cluster.stop(3);
    let copy = cluster.copy(3);
    cluster.start(3);
    cluster.create(3, owner, "new");
    cluster.same_everywhere();
    cluster.stop(3);
    cluster.put_back(3, &copy);
    cluster.start(3);
    cluster
        .eventually("it is found out", |cluster| cluster.ended(3) == Some(ExitReason::RolledBack));
    let refused = cluster.node(3).propose(entry(owner.actor(), new_key(owner, "no")));
    assert_eq!(refused, Err(ReplicationError::CutOff));
    // It rejoins under a new number, with nothing.
    cluster.stop(3);
    cluster.prepare(4);
    cluster.start(4);
    let leader = cluster.leader();
    let added = cluster.node(leader).add_learner(NodeId(4), peer(4));
    cluster.runtime.block_on(added).unwrap();
    cluster.same_everywhere();
}

/// 3 misses the changes that 1 and 2 commit; then 2's disk is put back from before, and 1 is down.
fn forgotten_by_two() -> (Cluster, Owner) {
    let mut cluster = Cluster::of(3);
    let owner = cluster.set_up(1);
    cluster.create(1, owner, "old");
    cluster.same_everywhere();
    cluster.stop(3);
    cluster.stop(2);
    let copy = cluster.copy(2);
    cluster.start(2);
    for label in ["new", "newer", "newest"] {
        cluster.create(1, owner, label);
    }
    cluster.same_everywhere();
    cluster.remembered.insert(2, cluster.node(2).status().disk);
    cluster.stop(1);
    cluster.stop(2);
    cluster.put_back(2, &copy);
    (cluster, owner)
}

#[test]
fn an_old_disk_votes_for_nobody_though_all_who_saw_more_are_down() {
    let (mut cluster, owner) = forgotten_by_two();
    cluster.start(2);
    cluster.start(3);
    assert!(!cluster.node(3).ready(ELECTIONS), "without what was acknowledged nobody leads");
    assert_eq!(cluster.node(2).status().older_than, cluster.remembered.get(&2).copied());
    assert_eq!(cluster.node(3).status().older_than, None);
    // The one that has it leads with 3, whose disk is as it was.
    cluster.start(1);
    cluster.eventually("the old one is out", |cluster| {
        cluster.ended(2) == Some(ExitReason::RolledBack)
    });
    assert_eq!(cluster.leader(), 1);
    cluster.create(3, owner, "and on");
    assert_eq!(cluster.node(3).state().read().object_count(), 5);
}

#[test]
fn empty_log_elects_nobody() {
    let (mut cluster, _) = forgotten_by_two();
    cluster.start(3);
    cluster.start_empty::<3>(2);
    assert!(!cluster.node(3).ready(ELECTIONS), "3 lacks acknowledged changes");
    cluster.start(1);
    cluster.eventually("no key is lost", |cluster| {
        cluster.running().all(|(_, node)| node.state().read().object_count() == 4)
    });
}

#[test]
fn empty_log_elects_no_shorter_log_than_its_leaders() {
    let (mut cluster, _) = forgotten_by_two();
    // 1 leads, and has forgotten what 2 acknowledged. Its entries reach nobody.
    cluster.net.loses_entries.store(3, Ordering::Relaxed);
    *cluster.net.wrong_address.lock().unwrap() = Some((1, 2));
    cluster.start(1);
    cluster.start(3);
    cluster.eventually("3 follows", |cluster| cluster.node(3).follows_majority());
    cluster.start_empty::<3>(2);
    std::thread::sleep(ELECTIONS);
    cluster.stop(1);
    assert!(!cluster.node(2).ready(ELECTIONS), "3 lacks acknowledged changes");
    assert_ne!(cluster.node(3).status().leader, Some(NodeId(3)));

    cluster.net.loses_entries.store(0, Ordering::Relaxed);
    *cluster.net.wrong_address.lock().unwrap() = None;
    cluster.start(1);
    cluster.eventually("no key is lost", |cluster| {
        cluster.running().all(|(_, node)| node.state().read().object_count() == 4)
    });
}

#[test]
fn empty_log_notices_that_its_hsm_has_rejoined() {
    let mut cluster = Cluster::of(2);
    let leader = cluster.node(cluster.leader());
    cluster.runtime.block_on(leader.add_learner(NodeId(4), peer(3))).unwrap();
    cluster.same_everywhere();
    cluster.start_empty::<3>(3);
    cluster.eventually("it ends", |cluster| cluster.ended(3) == Some(ExitReason::RolledBack));
}

#[test]
fn two_current_disks_lead_without_the_third() {
    let (mut cluster, owner) = forgotten_by_two();
    cluster.start(1);
    let disk = cluster.node(1).status().disk;
    cluster.stop(1);
    cluster.remembered.insert(1, disk);
    cluster.start(1);
    cluster.start(3);
    cluster.create(3, owner, "and on");
    // Node 3 answers once it has applied the entry itself.
    cluster.eventually("node 1 has all five keys", |cluster| {
        cluster.node(1).state().read().object_count() == 5
    });
}

#[test]
fn node_that_is_ahead_never_follows_the_majority() {
    let (mut cluster, owner) = forgotten_by_two();
    cluster.remembered.clear();
    cluster.start(2);
    cluster.start(3);
    cluster.create(3, owner, "another");
    cluster.eventually("node 3 follows the majority", |cluster| cluster.node(3).follows_majority());
    cluster.start(1);
    cluster.eventually("node 1 ends as ahead", |cluster| {
        let is_ahead = matches!(cluster.ended(1), Some(ExitReason::Ahead { .. }));
        assert!(!cluster.node(1).follows_majority());
        is_ahead
    });
    cluster.stop(2);
    cluster.eventually("node 3 is cut off", |cluster| !cluster.node(3).follows_majority());
}

#[test]
fn a_node_with_changes_that_the_cluster_lacks_keeps_them_and_says_so() {
    let (mut cluster, owner) = forgotten_by_two();
    // The note was put back too.
    cluster.remembered.clear();
    cluster.start(2);
    cluster.start(3);
    cluster.create(3, owner, "another");
    cluster.start(1);
    cluster.eventually("it is found out", |cluster| {
        matches!(cluster.ended(1), Some(ExitReason::Ahead { .. }))
    });
    let Some(ExitReason::Ahead { first, last }) = cluster.node(1).status().ended else { panic!() };
    assert!(last - first >= 2, "three keys, and perhaps a leader's first entry");
    assert_eq!(cluster.node(1).state().read().object_count(), 4, "its own are there");
    cluster.create(3, owner, "the others go on");
    assert_eq!(cluster.node(3).state().read().object_count(), 3);
    // Also after it has started again.
    cluster.stop(1);
    *cluster.hsms[&1].watch.ended.lock().unwrap() = None;
    cluster.start(1);
    cluster.eventually("it is found out again", |cluster| {
        matches!(cluster.ended(1), Some(ExitReason::Ahead { .. }))
    });
    assert_eq!(cluster.node(1).state().read().object_count(), 4);
}
