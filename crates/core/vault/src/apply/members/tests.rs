//! Tests of joining, leaving and moving.

use cryptoki_sys::{
    CKR_ACTION_PROHIBITED, CKR_ARGUMENTS_BAD, CKR_FUNCTION_FAILED, CKR_USER_NOT_LOGGED_IN,
};

use std::net::Ipv6Addr;

use super::*;
use crate::testing::members::{member, witness};
use crate::testing::{TestVault, ckr, create_user};
use crate::{Actor, Command, LogIndex, Personality, Role};

fn add(member: Member, endorsement: Endorsement) -> Command {
    Command::AddMember { member, endorsement, replaces: None }
}

fn remove(node: u64, receipt: bool) -> Command {
    Command::RemoveMember { node: NodeId(node), receipt }
}

fn quorum(vault: &mut TestVault, approvals: u32) -> Vec<Actor> {
    let admins: Vec<_> =
        (0..approvals).map(|number| vault.another_admin(&format!("boss{number}"))).collect();
    let policy = JoinPolicy::Quorum { approvals };
    vault.must(admins[0], Command::SetJoinPolicy { policy });
    admins
}

#[test]
fn a_number_is_given_once_though_its_member_goes() {
    let mut vault = TestVault::cluster(3);
    vault.must(Actor::System, remove(3, true));
    assert_eq!(vault.add(member(4)), Ok(Outcome::MemberAdded(NodeId(4))));
    assert_eq!(vault.nodes(), [1, 2, 4]);
    vault.check();
}

#[test]
fn a_removed_device_never_joins_again() {
    let mut vault = TestVault::cluster(2);
    let thief = member(2).fingerprint();
    vault.must(Actor::System, remove(2, true));
    assert!(vault.state.is_revoked(&thief));
    assert_eq!(ckr(vault.add(member(2))), CKR_ACTION_PROHIBITED);
    // Nor under another name, at another place, or as another kind.
    let moved = Member { hsm_id: "hsm-9".to_owned(), ..member(9) };
    let disguised = Member { device_key: member(2).device_key, ..moved };
    assert_eq!(ckr(vault.add(disguised)), CKR_ACTION_PROHIBITED);
    let replaces = Some(NodeId(2));
    let endorsement = Endorsement::Provisioner;
    let rejoin = Command::AddMember { member: member(2), endorsement, replaces };
    assert_eq!(ckr(vault.apply(Actor::System, rejoin)), CKR_ARGUMENTS_BAD);
    assert_eq!(vault.add(member(3)), Ok(Outcome::MemberAdded(NodeId(3))));
    vault.check();
}

#[test]
fn the_last_hsm_stays_though_a_witness_is_there() {
    let mut vault = TestVault::cluster(1);
    assert!(vault.add(witness(2)).is_ok());
    assert_eq!(ckr(vault.apply(Actor::System, remove(1, true))), CKR_ACTION_PROHIBITED);
    vault.must(Actor::System, remove(2, true));
    assert_eq!(ckr(vault.apply(Actor::System, remove(1, true))), CKR_ACTION_PROHIBITED);
    assert_eq!(ckr(vault.apply(Actor::System, remove(7, true))), CKR_ARGUMENTS_BAD);
    vault.check();
}

#[test]
fn only_the_hsms_change_who_is_a_member() {
    let mut vault = TestVault::cluster(2);
    let admin = vault.admin();
    let alone = vec![NodeId(1)];
    for command in [
        add(member(3), Endorsement::Provisioner),
        remove(2, true),
        Command::RequestJoin { member: member(3) },
        Command::Recovered { fence: 1, members: alone },
    ] {
        for actor in [admin, Actor::Anonymous] {
            let result = vault.apply(actor, command.clone());
            assert_eq!(ckr(result), CKR_ACTION_PROHIBITED, "{command:?}");
        }
    }
    assert_eq!(vault.nodes(), [1, 2]);
}

#[test]
fn a_key_that_may_be_out_there_is_followed_by_another() {
    let mut vault = TestVault::cluster(4);
    assert_eq!((vault.state.generation(), vault.state.certified_generation()), (1, 1));
    vault.must(Actor::System, remove(4, true));
    assert!(!vault.state.cluster_key_compromised(), "it left a receipt");
    assert!(vault.state.rotation_due(), "it has seen the secrets");
    vault.must(Actor::System, remove(3, false));
    assert!(vault.state.cluster_key_compromised());
    assert_eq!((vault.state.generation(), vault.state.certified_generation()), (2, 1));
    vault.check();
}

#[test]
fn a_witness_takes_no_secrets_away() {
    let mut vault = TestVault::cluster(2);
    assert!(vault.add(witness(3)).is_ok());
    assert_eq!(ckr(vault.add(witness(4))), CKR_FUNCTION_FAILED);
    vault.must(Actor::System, remove(3, false));
    assert!(!vault.state.rotation_due());
    assert!(!vault.state.cluster_key_compromised());
    assert!(vault.state.is_revoked(&witness(3).fingerprint()));
}

#[test]
fn a_rejoining_hsm_keeps_its_keys_and_gets_another_number() {
    let mut vault = TestVault::cluster(2);
    let sealed = vec![(NodeId(1), vec![1]), (NodeId(2), vec![2])];
    vault.must(Actor::System, Command::RotateSecrets { epoch: 2, sealed });
    let rejoin = |member: Member| Command::AddMember {
        member,
        endorsement: Endorsement::Admins,
        replaces: Some(NodeId(2)),
    };
    let impostor = Member { sealing_key: vec![9], ..member(2) };
    assert_eq!(ckr(vault.apply(Actor::System, rejoin(impostor))), CKR_ARGUMENTS_BAD);
    let outcome = vault.must(Actor::System, rejoin(member(2)));
    assert_eq!(outcome, Outcome::MemberAdded(NodeId(3)));
    assert_eq!(vault.nodes(), [1, 3]);
    let left: Vec<_> = vault.state.rotations(NodeId(3), 1).collect();
    assert_eq!(left, [(2, &[2][..])]);
    assert!(!vault.state.is_revoked(&member(2).fingerprint()));
    // Sent again, it finds nobody of that number.
    assert!(vault.apply(Actor::System, rejoin(member(2))).is_err());
    vault.check();
}

#[test]
fn a_new_member_has_its_own_name_address_and_key() {
    let mut vault = TestVault::cluster(2);
    for taken in [
        Member { hsm_id: "hsm-1".to_owned(), ..member(3) },
        Member { address: "127.0.1.1".to_owned(), ..member(3) },
        Member { device_key: member(1).device_key, ..member(3) },
    ] {
        assert_eq!(ckr(vault.add(taken)), CKR_ARGUMENTS_BAD);
    }
    let update = |port_offset| Command::UpdateMember {
        node: NodeId(2),
        address: "127.0.1.1".to_owned(),
        address_v6: Some(Ipv6Addr::LOCALHOST),
        port_offset,
        zone: "b".to_owned(),
        level: 0,
        name: String::new(),
    };
    let nobody = Command::UpdateMember {
        node: NodeId(2),
        address: "nowhere".to_owned(),
        address_v6: None,
        port_offset: 0,
        zone: String::new(),
        level: 0,
        name: String::new(),
    };
    assert_eq!(ckr(vault.apply(Actor::System, nobody)), CKR_ARGUMENTS_BAD);
    let before = vault.state.topology_version();
    vault.must(Actor::System, update(100));
    assert!(vault.state.topology_version() > before);
    let now = vault.state.topology_version();
    vault.must(Actor::System, update(100));
    assert_eq!(vault.state.topology_version(), now, "nothing changed");
    vault.check();
}

#[test]
fn a_cluster_has_28_hsms() {
    let mut vault = TestVault::cluster(28);
    assert_eq!(ckr(vault.add(member(29))), CKR_FUNCTION_FAILED);
    assert!(vault.add(witness(30)).is_ok());
    vault.must(Actor::System, remove(28, true));
    assert!(vault.add(member(29)).is_ok());
    vault.check();
}

#[test]
fn the_owner_endorses_under_policy_owner() {
    let mut vault = TestVault::cluster(1);
    let admin = vault.admin();
    vault.must(admin, Command::SetJoinPolicy { policy: JoinPolicy::Owner });
    for endorsement in [
        Endorsement::Provisioner,
        Endorsement::Admins,
        Endorsement::Owner { certificate: Vec::new() },
    ] {
        assert!(vault.apply(Actor::System, add(member(2), endorsement)).is_err());
    }
    let endorsement = Endorsement::Owner { certificate: vec![0x30] };
    vault.must(Actor::System, add(member(2), endorsement));
    vault.check();
}

#[test]
fn only_the_first_member_of_an_ownerless_cluster_needs_no_word() {
    let mut vault = TestVault::new();
    let create = Command::CreateCluster {
        masking_domain: [1; 16],
        cluster_id: "cluster-1".to_owned(),
        personality: Personality::CloudHsm,
        join_policy: JoinPolicy::Owner,
    };
    let first = add(member(1), Endorsement::Provisioner);
    assert!(vault.apply(Actor::System, first.clone()).is_err(), "there is no cluster yet");
    vault.must(Actor::System, create);
    assert!(vault.add(witness(1)).is_err(), "it would have no secrets to share");
    vault.must(Actor::System, first);
    let endorsement = Endorsement::Owner { certificate: vec![0x30] };
    let second = vault.apply(Actor::System, add(member(2), endorsement));
    assert_eq!(ckr(second), CKR_ACTION_PROHIBITED);
    vault.check();
}

#[test]
fn so_many_different_admins_approve_as_the_policy_asks_for() {
    let mut vault = TestVault::cluster(1);
    let admins = quorum(&mut vault, 2);
    let join = add(member(2), Endorsement::Admins);
    let approve = Command::ApproveJoin { fingerprint: member(2).fingerprint() };
    assert_eq!(ckr(vault.apply(admins[0], approve.clone())), CKR_ARGUMENTS_BAD);
    assert!(vault.apply(Actor::System, join.clone()).is_err());
    vault.must(Actor::System, Command::RequestJoin { member: member(2) });
    for actor in [Actor::System, Actor::Anonymous] {
        assert_eq!(ckr(vault.apply(actor, approve.clone())), CKR_USER_NOT_LOGGED_IN);
    }
    for _ in 0..2 {
        vault.must(admins[0], approve.clone());
        assert!(vault.apply(Actor::System, join.clone()).is_err(), "one admin is one");
    }
    vault.must(admins[1], approve);
    // The approval is for this device, with the key that secrets will be sealed to.
    let other = Member { sealing_key: vec![9], ..member(2) };
    assert!(vault.apply(Actor::System, add(other, Endorsement::Admins)).is_err());
    vault.check();
    vault.must(Actor::System, join);
    assert_eq!(vault.state.join_requests().count(), 0);
    vault.check();
}

#[test]
fn an_approval_dies_with_its_admin_and_with_the_policy() {
    let mut vault = TestVault::cluster(1);
    let admins = quorum(&mut vault, 2);
    let approve = Command::ApproveJoin { fingerprint: member(2).fingerprint() };
    vault.must(Actor::System, Command::RequestJoin { member: member(2) });
    vault.must(admins[1], approve.clone());
    let Actor::Login(login) = admins[1] else { panic!() };
    vault.must(admins[1], Command::CloseLogins { logins: vec![login] });
    let delete = Command::DeleteUser { name: "boss1".to_owned(), role: Role::Admin };
    vault.must(admins[0], delete);
    vault.check();
    vault.must(admins[0], create_user("boss1", Role::Admin));
    vault.must(admins[0], approve.clone());
    let join = add(member(2), Endorsement::Admins);
    assert!(vault.apply(Actor::System, join.clone()).is_err(), "the new boss1 said nothing");
    let policy = JoinPolicy::Quorum { approvals: 1 };
    vault.must(admins[0], Command::SetJoinPolicy { policy });
    assert!(vault.apply(Actor::System, join.clone()).is_err(), "said under another policy");
    vault.must(Actor::System, Command::RequestJoin { member: member(2) });
    vault.must(admins[0], approve);
    vault.must(Actor::System, join);
    vault.check();
}

#[test]
fn those_who_only_ask_keep_nobody_out_who_is_approved() {
    let mut vault = TestVault::cluster(1);
    let admins = quorum(&mut vault, 1);
    for number in 50..66 {
        vault.time_ms += 1;
        vault.must(Actor::System, Command::RequestJoin { member: member(number) });
    }
    let fingerprint = member(50).fingerprint();
    vault.must(admins[0], Command::ApproveJoin { fingerprint });
    for number in 100..140 {
        vault.time_ms += 1;
        vault.must(Actor::System, Command::RequestJoin { member: member(number) });
    }
    assert_eq!(vault.state.join_requests().count(), JOIN_REQUESTS_MAX);
    // It moved meanwhile, and is still approved.
    let moved = Member { address: "127.0.9.9".to_owned(), ..member(50) };
    vault.must(Actor::System, Command::RequestJoin { member: moved.clone() });
    vault.must(Actor::System, add(moved, Endorsement::Admins));
    vault.check();
}

#[test]
fn a_recovery_leaves_only_whom_it_names_and_is_behind_no_other() {
    let mut vault = TestVault::cluster(3);
    assert!(vault.add(witness(4)).is_ok());
    let recovered = |fence, members: &[u64]| Command::Recovered {
        fence,
        members: members.iter().copied().map(NodeId).collect(),
    };
    for wrong in [recovered(0, &[1]), recovered(1, &[]), recovered(1, &[4]), recovered(1, &[9])] {
        assert!(vault.apply(Actor::System, wrong.clone()).is_err(), "{wrong:?}");
    }
    vault.must(Actor::System, recovered(5, &[2]));
    assert_eq!(vault.nodes(), [2]);
    assert_eq!(vault.state.fence(), 5);
    assert!(vault.state.rotation_due() && vault.state.cluster_key_compromised());
    for gone in [member(1), member(3), witness(4)] {
        assert!(vault.state.is_revoked(&gone.fingerprint()));
    }
    assert!(vault.apply(Actor::System, recovered(5, &[2])).is_err());
    vault.check();
}

#[test]
fn init_token_leaves_the_members() {
    let (mut vault, _) = TestVault::token_with_members();
    vault.must(Actor::System, remove(2, true));
    let sealed = vec![(NodeId(1), vec![1])];
    vault.must(Actor::System, Command::RotateSecrets { epoch: 2, sealed });
    let so_epoch = vault.state.user_by_name("so").expect("the SO").epoch;
    vault.must(Actor::Anonymous, crate::testing::init_token(so_epoch));
    assert_eq!(vault.nodes(), [1]);
    assert!(vault.state.is_revoked(&member(2).fingerprint()));
    assert_eq!(vault.state.secrets_epoch(), 2);
    assert_eq!(vault.state.rotations(NodeId(1), 0).count(), 1);
    vault.check();
}

#[test]
fn the_topology_is_as_new_as_the_entry_that_changed_it() {
    let mut vault = TestVault::cluster(2);
    let version = vault.state.topology_version();
    assert_eq!(version, vault.state.applied());
    vault.admin();
    assert_eq!(vault.state.topology_version(), version);
    vault.must(Actor::System, remove(2, true));
    assert_eq!(vault.state.topology_version(), LogIndex(version.0 + 3));
}

#[test]
fn gateway_key_survives_a_rejoin_and_ends_with_the_membership() {
    use crate::trust::{LoginBinding, TrustChange};

    let member = |number| Member { level: crate::LEVEL, ..member(number) };
    let mut vault = TestVault::cluster(0);
    (1..=3).for_each(|number| drop(vault.add(member(number)).unwrap()));
    let gateway = vault.crypto_user("kms_gateway");
    let key = LoginBinding { node: 2, public_key: vec![1], ..LoginBinding::default() };
    vault.must(
        gateway,
        Command::ChangeTrust { change: Box::new(TrustChange::EnrolGatewayKey(key)) },
    );
    let (endorsement, replaces) = (Endorsement::Admins, Some(NodeId(2)));
    vault.must(Actor::System, Command::AddMember { member: member(2), endorsement, replaces });
    assert_eq!(Vec::from_iter(vault.state.bindings().map(|it| it.node)), [4]);
    vault.check();
    vault.must(Actor::System, Command::Recovered { fence: 1, members: vec![NodeId(1)] });
    assert_eq!(vault.state.bindings().count(), 0);
    vault.check();
}
