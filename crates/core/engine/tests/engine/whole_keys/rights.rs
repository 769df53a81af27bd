//! Taking a right away binds all versions, and granting one does not.

use cryptoki_sys::*;
use strongroom_vault::LEVEL;
use strongroom_wire::message::{
    DeleteUser, ExtractMasked, MechanismList, Operation, Role, SetKeyRules, ShareKey,
    TransferAndDeleteUser, UndeleteUser,
};

use super::support::*;
use crate::replicate::{extracted, key};
use crate::support::*;

fn only(kinds: &[u64]) -> SetKeyRules {
    SetKeyRules {
        mechanisms: Some(MechanismList { kinds: kinds.to_vec() }),
        ..SetKeyRules::default()
    }
}

/// Three versions of a private key.
fn versions(client: &mut Client) -> [u64; 3] {
    let first = generate_named(client, "public", "private").1;
    let second = rotate(client, first).1;
    [first, second, rotate(client, second).1]
}

fn signs(client: &mut Client, versions: [u64; 3]) -> [bool; 3] {
    versions.map(|it| client.call(ecdsa(it)).is_ok())
}

#[test]
fn sharing_spreads_only_on_request_and_unsharing_from_the_newest() {
    let hsm = cluster(LEVEL);
    let (alice, carol) = (&mut hsm.alice(), &mut hsm.logged_in("carol", Role::CryptoUser));
    let all @ [first, second, newest] = versions(alice);
    let share_all =
        |handle| Operation::ShareKey(ShareKey { all_versions: true, ..sharing(handle, true) });
    alice.done(share(newest, true));
    assert_eq!(signs(carol, all), [false, false, true]);
    assert_eq!(alice.refused(share_all(first)), CKR_ARGUMENTS_BAD);
    alice.done(share_all(newest));
    alice.done(share(second, false));
    assert_eq!(signs(carol, all), [true, false, true]);
    alice.done(share(newest, false));
    assert_eq!(signs(carol, all), [false; 3]);
    // As 0.5.0 has left such a key.
    alice.done(share(first, true));
    alice.done(share(newest, false));
    assert_eq!(signs(carol, all), [false; 3]);
    assert_eq!(alice.refused(share(newest, false)), CKR_ARGUMENTS_BAD);
}

#[test]
fn restriction_binds_all_versions_or_none() {
    let hsm = cluster(LEVEL);
    let alice = &mut hsm.alice();
    let all @ [first, second, newest] = versions(alice);
    let extractable = |client: &mut Client| all.map(|it| client.boolean(it, CKA_EXTRACTABLE));
    alice.set(newest, template(&[(CKA_SIGN, FALSE)])).unwrap();
    assert_eq!(signs(alice, all), [false; 3]);
    alice.set(newest, template(&[(CKA_SIGN, TRUE)])).unwrap();
    assert_eq!(signs(alice, all), [false, false, true]);

    alice.set(second, template(&[(CKA_MODIFIABLE, FALSE)])).unwrap();
    assert_eq!(
        alice.set(newest, template(&[(CKA_EXTRACTABLE, FALSE)])),
        Err(CKR_ACTION_PROHIBITED)
    );
    assert_eq!(extractable(alice), [true; 3]);
    alice.done(destroy(second));
    alice.set(newest, template(&[(CKA_EXTRACTABLE, FALSE), (CKA_LABEL, b"renamed")])).unwrap();
    alice.done(undelete(&[second]));
    assert_eq!(extractable(alice), [false; 3]);
    assert_eq!(alice.attribute(first, CKA_LABEL).unwrap(), b"private");
}

#[test]
fn policy_binds_each_version_beside_its_own() {
    let hsm = cluster(LEVEL);
    let alice = &mut hsm.alice();
    let first = generate_named(alice, "public", "private").1;
    alice.done(set_rules(first, only(&[CKM_ECDSA])));
    let second = rotate(alice, first).1;
    let all @ [.., newest] = [first, second, rotate(alice, second).1];
    assert_eq!(signs(alice, all), [false; 3]);
    alice.done(set_rules(first, only(&[])));
    assert_eq!(signs(alice, all), [false; 3]);
    alice.done(set_rules(second, only(&[CKM_ECDSA_SHA384])));
    alice.done(set_rules(newest, only(&[])));
    assert_eq!(signs(alice, all), [true, false, true]);
    alice.done(set_rules(newest, SetKeyRules { expires_ms: Some(1), ..SetKeyRules::default() }));
    assert_eq!(signs(alice, all), [true, false, false]);

    // The policy outlasts the version that it was sent for.
    alice.done(set_rules(newest, only(&[CKM_ECDSA])));
    alice.done(destroy(newest));
    purge(&hsm, &[newest]);
    assert_eq!(alice.refused(ecdsa(first)), CKR_MECHANISM_INVALID);
    assert_eq!(alice.refused(copy(first, &[])), CKR_ACTION_PROHIBITED);
    alice.done(set_rules(second, only(&[])));
    alice.bytes(ecdsa(first));
}

#[test]
fn replicated_version_keeps_the_policy_of_its_key() {
    for (level, all_versions) in [(4, false), (4, true), (LEVEL, false), (LEVEL, true)] {
        let (source, clone) = (cluster(LEVEL), cluster(level));
        let (here, there) = (&mut source.alice(), &mut clone.alice());
        let [first, _, newest] = versions(here);
        here.done(set_rules(newest, only(&[CKM_ECDSA])));
        let parcel = extracted(
            here,
            there,
            ExtractMasked { all_versions, ..key(if all_versions { newest } else { first }) },
        );
        there.object(parcel.unwrap());
        let arrived = find_all(there);
        assert_eq!(arrived.len(), if all_versions { 3 } else { 1 });
        assert!(arrived.iter().all(|it| there.refused(ecdsa(*it)) == CKR_MECHANISM_INVALID));
    }
}

#[test]
fn rescued_version_goes_to_the_present_owner() {
    let hsm = cluster(LEVEL);
    let alice = &mut hsm.alice();
    let [first, _, newest] = versions(alice);
    let backup = hsm.memory.restarted();
    alice.done(destroy(first));
    purge(&hsm, &[first]);
    alice.done(set_rules(newest, only(&[CKM_ECDSA])));
    alice.call(transfer(newest, "bob")).unwrap();
    rescue(&hsm, &backup, first);
    assert_eq!(alice.refused(ecdsa(first)), CKR_KEY_HANDLE_INVALID);
    assert_eq!(hsm.bob().refused(ecdsa(first)), CKR_MECHANISM_INVALID);
}

#[test]
fn rescued_newest_version_gets_no_withdrawn_right_back() {
    let hsm = cluster(LEVEL);
    let (alice, carol) = (&mut hsm.alice(), &mut hsm.logged_in("carol", Role::CryptoUser));
    let [_, second, newest] = versions(alice);
    alice.done(share(second, true));
    alice.done(share(newest, true));
    let backup = hsm.memory.restarted();
    alice.done(share(newest, false));
    alice.set(newest, template(&[(CKA_EXTRACTABLE, FALSE)])).unwrap();
    alice.done(set_rules(newest, only(&[CKM_ECDSA])));
    alice.done(destroy(newest));
    purge(&hsm, &[newest]);
    rescue(&hsm, &backup, newest);
    assert_eq!(find_named(alice, CKO_PRIVATE_KEY, "private"), [newest]);
    assert_eq!(carol.refused(ecdsa(newest)), CKR_KEY_HANDLE_INVALID);
    assert!(!alice.boolean(newest, CKA_EXTRACTABLE));
    assert_eq!(alice.refused(ecdsa(newest)), CKR_MECHANISM_INVALID);
    alice.done(set_rules(newest, only(&[])));
    alice.bytes(ecdsa(newest));
}

#[test]
fn rescued_newest_version_keeps_what_only_older_ones_lacked() {
    let hsm = cluster(LEVEL);
    let (alice, carol) = (&mut hsm.alice(), &mut hsm.logged_in("carol", Role::CryptoUser));
    let [_, second, newest] = versions(alice);
    alice.done(share(newest, true));
    alice.set(second, template(&[(CKA_SIGN, FALSE)])).unwrap();
    let backup = hsm.memory.restarted();
    alice.done(destroy(newest));
    purge(&hsm, &[newest]);
    rescue(&hsm, &backup, newest);
    carol.bytes(ecdsa(newest));
}

#[test]
fn replica_does_not_loosen_the_policy_of_older_versions() {
    let (source, clone) = (cluster(LEVEL), cluster(LEVEL));
    let (here, there) = (&mut source.alice(), &mut clone.alice());
    let replicate = |here: &mut Client, there: &mut Client, handle| {
        let parcel = extracted(here, there, ExtractMasked { all_versions: true, ..key(handle) });
        there.object(parcel.unwrap())
    };
    let [.., newest] = versions(here);
    let replica = replicate(here, there, newest);
    there.done(set_rules(replica, only(&[CKM_ECDSA])));
    let older = find_all(there);
    let fourth = rotate(here, newest).1;
    let fourth = replicate(here, there, fourth);
    there.done(set_rules(fourth, SetKeyRules { not_before_ms: Some(1), ..SetKeyRules::default() }));
    assert!(
        older.iter().chain([&fourth]).all(|it| there.refused(ecdsa(*it)) == CKR_MECHANISM_INVALID)
    );
}

#[test]
fn version_that_was_deleted_as_the_newest_gets_the_policy_of_its_successor() {
    let (source, clone) = (cluster(LEVEL), cluster(LEVEL));
    let (here, there) = (&mut source.alice(), &mut clone.alice());
    let replicate = |here: &mut Client, there: &mut Client, handle| {
        let parcel = extracted(here, there, ExtractMasked { all_versions: true, ..key(handle) });
        there.object(parcel.unwrap())
    };
    let [.., third] = versions(here);
    let deleted = replicate(here, there, third);
    there.done(destroy(deleted));
    let fourth = rotate(here, third).1;
    here.done(destroy(third));
    let newest = replicate(here, there, fourth);
    there.done(set_rules(newest, only(&[CKM_ECDSA])));
    there.done(undelete(&[deleted]));
    assert_eq!(there.refused(ecdsa(deleted)), CKR_MECHANISM_INVALID);
}

#[test]
fn owner_of_a_public_key_does_not_get_the_rescued_private_key() {
    let hsm = cluster(LEVEL);
    let alice = &mut hsm.alice();
    let (public, private) = generate_named(alice, "public", "private");
    let backup = hsm.memory.restarted();
    alice.done(destroy(private));
    purge(&hsm, &[private]);
    alice.call(transfer(public, "bob")).unwrap();
    rescue(&hsm, &backup, private);
    assert_eq!(hsm.bob().refused(ecdsa(private)), CKR_KEY_HANDLE_INVALID);
    assert_eq!(rotate(alice, private).0, None);
}

#[test]
fn deleted_private_key_does_not_follow_its_public_key_to_an_heir() {
    let hsm = cluster(LEVEL);
    let private = generate_named(&mut hsm.alice(), "public", "private").1;
    let mut alice = hsm.alice();
    alice.done(destroy(private));
    let logins = hsm.memory.shared.read().logins().map(|it| it.id).collect();
    hsm.memory.system(strongroom_vault::Command::CloseLogins { logins });
    let (user, role, new_owner) = ("alice".into(), Role::CryptoUser.into(), "bob".into());
    hsm.admin().done(Operation::TransferAndDeleteUser(TransferAndDeleteUser {
        user,
        role,
        new_owner,
        allow_duplicates: false,
    }));
    assert_eq!(hsm.bob().refused(undelete(&[private])), CKR_OBJECT_HANDLE_INVALID);
}

#[test]
fn unshare_binds_a_version_that_was_deleted_while_its_user_was() {
    let hsm = cluster(LEVEL);
    let (alice, admin, role) = (&mut hsm.alice(), &mut hsm.admin(), i32::from(Role::CryptoUser));
    let first = generate_named(alice, "public", "private").1;
    alice.done(share(first, true));
    let newest = rotate(alice, first).1;
    admin.done(Operation::DeleteUser(DeleteUser { user: "carol".into(), role }));
    alice.done(destroy(first));
    let (user, new_name) = ("carol".into(), "carol".into());
    admin.done(Operation::UndeleteUser(UndeleteUser {
        user,
        role,
        new_name,
        password: PASSWORD.to_vec(),
    }));
    alice.done(share(newest, false));
    alice.done(undelete(&[first]));
    assert_eq!(
        hsm.logged_in("carol", Role::CryptoUser).refused(ecdsa(first)),
        CKR_KEY_HANDLE_INVALID
    );
}

#[test]
fn permanent_policy_of_an_older_version_is_not_loosened() {
    let hsm = cluster(LEVEL);
    let alice = &mut hsm.alice();
    let all @ [first, _, newest] = versions(alice);
    alice.done(set_rules(newest, only(&[CKM_ECDSA])));
    alice.set(first, template(&[(CKA_MODIFIABLE, FALSE)])).unwrap();
    alice.done(set_rules(newest, only(&[])));
    assert_eq!(signs(alice, all), [false, true, true]);
}
