//! Audit records and replies fit a frame when the cluster is at its limits.

use cryptoki_sys::CKA_TOKEN;
use prost::Message as _;
use strongroom_audit::BODY_BYTES_MAX;
use strongroom_vault::limits::{AUDIT_HEADS_MAX, CERTIFICATE_BYTES_MAX};
use strongroom_vault::{AuditHead, Command, Endorsement, NodeId};
use strongroom_wire::limits::FRAME_BYTES_MAX;
use strongroom_wire::message::{
    AuditStatus, AuditStatusReply, KeyAccess, Operation, Outcome, Role,
};

use crate::cluster::member;
use crate::follower::follower;
use crate::memory::pass_ms;
use crate::support::*;

fn status(hsm: &Hsm, request: AuditStatus) -> AuditStatusReply {
    match hsm.admin().call(Operation::AuditStatus(request)) {
        Ok(Some(Outcome::AuditStatus(status))) => *status,
        other => panic!("no status: {other:?}"),
    }
}

#[test]
fn inventory_of_widely_shared_keys_is_split() {
    let leader = Hsm::active();
    let (mut admin, mut alice) = (leader.admin(), leader.alice());
    let shared_users: Vec<_> = (0..600).map(|number| format!("u{number:030}")).collect();
    shared_users.iter().for_each(|name| admin.done(create_user(name, Role::CryptoUser)));
    let mut make_key = |_| {
        alice.access =
            Some(KeyAccess { shared_users: shared_users.clone(), ..KeyAccess::default() });
        alice.object(aes(&[(CKA_TOKEN, &[1])]))
    };
    let keys: Vec<_> = (0..70).map(&mut make_key).collect();

    let (hsm, _) = follower(&leader, None);
    status(&hsm, AuditStatus { inventory: true, inventory_keys: true, ..AuditStatus::default() });
    let events = hsm.uses.events.lock().unwrap();
    assert!(events.iter().all(|event| event.encoded_len() <= BODY_BYTES_MAX));
    let pages: Vec<_> = events.iter().filter_map(|event| event.inventory.as_ref()).collect();
    let listed: Vec<_> = pages.iter().flat_map(|page| &page.keys).map(|key| key.handle).collect();
    assert_eq!(listed, keys);
    assert_eq!(pages.iter().position(|page| page.is_last), Some(pages.len() - 1));
}

#[test]
fn refused_changes_are_logged_at_a_limited_rate() {
    let hsm = Hsm::active();
    let mut alice = hsm.alice();
    hsm.uses.events.lock().unwrap().clear();
    let mut try_to_create = || assert!(alice.call(create_user("eve", Role::Admin)).is_err());
    (0..20).for_each(|_| try_to_create());
    pass_ms(1000);
    try_to_create();
    let events = hsm.uses.events.lock().unwrap();
    for event in events.iter() {
        let names = [&event.command, &event.user_name, &event.target_user];
        assert!(names == ["create-user", "alice", "eve"] && event.result != 0, "{event:?}");
    }
    assert_eq!((events.len(), events[16].unlogged_refusals), (17, 4));
}

#[test]
fn status_omits_the_oldest_former_members_that_do_not_fit() {
    let leader = Hsm::active();
    let last = u8::try_from(AUDIT_HEADS_MAX).unwrap();
    for number in 1..=last {
        let (member, node) = (member(number, false), NodeId(number.into()));
        let (hsm_id, certificate) = (member.hsm_id.clone(), vec![0; CERTIFICATE_BYTES_MAX]);
        let endorsement = Endorsement::Provisioner;
        leader.memory.system(Command::AddMember { member, endorsement, replaces: None });
        let head = AuditHead { hsm_id, sequence: node.0, certificate, ..AuditHead::default() };
        leader.memory.system(Command::CommitAuditHead { node, head: Box::new(head) });
        if number > 1 {
            leader.memory.system(Command::RemoveMember { node, receipt: true });
        }
    }
    let status = status(&follower(&leader, None).0, AuditStatus::default());
    assert!(status.encoded_len() < FRAME_BYTES_MAX);
    let nodes: Vec<_> = status.heads.iter().map(|head| head.sequence).collect();
    assert!(nodes.len() > 30 && nodes.last() == Some(&last.into()), "{nodes:?}");
    assert!(nodes[0] == 1 && nodes[1] > 2, "{nodes:?}");
}
