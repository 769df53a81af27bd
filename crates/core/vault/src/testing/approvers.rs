//! Keys whose approvers are named.

use cryptoki_sys::*;

use super::requests::{TestRequests, public_key};
use super::{aes, ckr};
use crate::limits::NAMED_APPROVERS_MAX;
use crate::quorum::Service;
use crate::requests::RequestCommand;
use crate::{Command, Handle, KeyPermissions, NamedApprovers, Personality, Role};

/// Makes a key of alice's with these approvers, and its quorum values for changes and for uses.
fn create(it: &mut TestRequests, approvers: &NamedApprovers, values: (u32, u32)) -> u64 {
    let creation = it.vault.creation(it.alice, aes(Personality::CloudHsm));
    let Command::CreateObjects { objects } = creation else { unreachable!() };
    let ((manage_quorum, use_quorum), approvers) = (values, approvers.clone());
    let access = KeyPermissions { manage_quorum, use_quorum, approvers, ..Default::default() };
    ckr(it.apply(it.alice, Command::CreateShared { objects, access }))
}

fn set_approvers(key: Handle, approvers: &NamedApprovers) -> Command {
    RequestCommand::SetApprovers { key, approvers: approvers.clone() }.into()
}

#[test]
fn key_has_at_most_20_approvers() {
    let mut it = TestRequests::new();
    let mut approvers = it.add_admins(3..=23);
    assert_eq!(approvers.len(), NAMED_APPROVERS_MAX + 1);
    assert_eq!(create(&mut it, &approvers, (2, 2)), CKR_ARGUMENTS_BAD);
    approvers.pop_last();
    assert_eq!(create(&mut it, &approvers, (2, 2)), CKR_OK);
}

#[test]
fn changes_need_two_approvers_and_no_fewer_than_uses() {
    let mut it = TestRequests::new();
    let approvers = it.add_admins(3..=5);
    for values in [(1, 1), (2, 3)] {
        assert_eq!(create(&mut it, &approvers, values), CKR_ARGUMENTS_BAD, "{values:?}");
    }
    assert_eq!(create(&mut it, &approvers, (3, 2)), CKR_OK);
}

#[test]
fn new_approvers_replace_the_old_ones() {
    let mut it = TestRequests::new();
    let approvers = it.add_admins(3..=4);
    it.approved(it.alice, &[1, 2], set_approvers(it.key, &approvers)).expect("approved");
    assert_eq!(it.vault.state.access(it.key).map(|it| &it.approvers), Some(&approvers));
    it.vault.check();
}

#[test]
fn approver_that_a_quorum_needs_cannot_be_deleted() {
    let mut it = TestRequests::new();
    it.vault.must(it.admin, Command::SetQuorumValue { service: Service::User, value: 1 });
    let delete = Command::DeleteUser { name: "ada".to_owned(), role: Role::Admin };
    let refused = it.apply(it.admin, delete).expect_err("one approver would be left");
    assert!(refused.message.contains("needed for the quorum of key"), "{refused}");
}

#[test]
fn only_an_approver_who_loses_its_vote_counts_as_removed() {
    let mut it = TestRequests::new();
    let mut approvers = it.add_admins(3..=3);
    approvers.insert(it.vault.user_of(it.admin), public_key(1));
    let removed = |command| Vec::from_iter(it.vault.state.users_removed_by(&command));
    assert_eq!(removed(set_approvers(it.key, &approvers)), [it.vault.user_of(it.ada)]);
    // A named approver keeps its vote without a share.
    let name = "ada".to_owned();
    let unshare = Command::ShareObject { handle: it.key, name, role: Role::Admin, share: false };
    assert!(removed(unshare).is_empty());
}
