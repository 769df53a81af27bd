//! Keys and users from one cluster to a clone of it.

use cryptoki_sys::*;
use strongroom_wire::message::{
    ExtractMasked, InsertMasked, KeyInfo, MaskingKeys, Operation, Outcome, Role, SetKeyRules,
    ShareKey,
};

use crate::support::*;

const CLUSTER: &str = "cluster-abcdefg2345";

/// Takes something out of one cluster for another.
fn extracted(
    from: &mut Client,
    to: &mut Client,
    what: ExtractMasked,
) -> Result<Operation, Refused> {
    let keys = match to.call(Operation::MaskingKeys(MaskingKeys {}))? {
        Some(Outcome::MaskingKeys(keys)) => keys.fingerprints,
        other => panic!("{other:?}"),
    };
    let extract = ExtractMasked { cluster_id: CLUSTER.to_owned(), fingerprints: keys, ..what };
    match from.call(Operation::ExtractMasked(extract))? {
        Some(Outcome::Masked(reply)) => {
            Ok(Operation::InsertMasked(InsertMasked { masked: reply.masked }))
        }
        other => panic!("{other:?}"),
    }
}

fn key(handle: u64) -> ExtractMasked {
    ExtractMasked { handle, ..ExtractMasked::default() }
}

fn user(name: &str, role: Role) -> ExtractMasked {
    ExtractMasked { user: name.to_owned(), role: role.into(), ..ExtractMasked::default() }
}

#[test]
fn a_key_arrives_with_all_that_was_said_of_it() {
    let (source, clone) = (Hsm::active(), Hsm::active());
    let (mut here, mut there) = (source.alice(), clone.alice());
    let flags = [(CKA_LABEL, &b"payroll"[..]), (CKA_EXTRACTABLE, FALSE)];
    let handle = here.object(aes(&flags));
    let (bob, role) = ("bob".to_owned(), Role::CryptoUser.into());
    here.done(Operation::ShareKey(ShareKey { handle, user: bob, role, share: true }));
    let tags = [("env".to_owned(), "prod".to_owned())].into();
    let rules = SetKeyRules { handle, uses_max: Some(2), tags, ..SetKeyRules::default() };
    here.done(Operation::SetKeyRules(rules));
    let mac = here.bytes(sign(handle, mechanism(CKM_AES_CMAC), b"data"));
    let insert = extracted(&mut here, &mut there, key(handle)).unwrap();
    // A retry gets the first result.
    there.sequence += 1;
    let sequence = there.sequence;
    let replies = [0; 2].map(|_| there.send(sequence, insert_again(&insert)));
    let arrived = match &replies[0].outcome {
        Some(Outcome::Object(object)) => object.handle,
        other => panic!("{other:?} {}", replies[0].message),
    };
    assert_eq!(replies[0].outcome, replies[1].outcome);
    assert_eq!(there.attribute(arrived, CKA_LABEL), Ok(b"payroll".to_vec()));
    assert!(there.boolean(arrived, CKA_NEVER_EXTRACTABLE));
    there.done(verify(arrived, mechanism(CKM_AES_CMAC), b"data", &mac));
    clone.bob().done(verify(arrived, mechanism(CKM_AES_CMAC), b"data", &mac));
    let spent = verify(arrived, mechanism(CKM_AES_CMAC), b"data", &mac);
    assert_eq!(there.refused(spent), CKR_KEY_EXHAUSTED);
    let Ok(Some(Outcome::KeyInfo(info))) =
        there.call(Operation::KeyInfo(KeyInfo { handle: arrived }))
    else {
        panic!("no information");
    };
    assert_eq!(info.rules.unwrap().tags["env"], "prod");
    let refused = there.call(insert).unwrap_err();
    assert!(refused.message.contains("has this key already"), "{}", refused.message);
}

fn insert_again(insert: &Operation) -> Operation {
    let Operation::InsertMasked(insert) = insert else { panic!("an insertion") };
    Operation::InsertMasked(insert.clone())
}

#[test]
fn a_key_is_replicated_by_its_owner_or_an_admin_and_never_without_its_owner() {
    let (source, clone) = (Hsm::active(), Hsm::active());
    let mut alice = source.alice();
    let handle = alice.object(aes(&[]));
    let mut to = clone.bob();
    let not_his = extracted(&mut source.bob(), &mut to, key(handle)).unwrap_err();
    assert_eq!(not_his.status, CKR_OBJECT_HANDLE_INVALID);
    let insert = extracted(&mut alice, &mut to, key(handle)).unwrap();
    assert_eq!(to.refused(insert), CKR_ACTION_PROHIBITED);
    let (mut admin, mut other_admin) = (source.admin(), clone.admin());
    let insert = extracted(&mut admin, &mut other_admin, key(handle)).unwrap();
    let arrived = other_admin.object(insert);
    clone.alice().bytes(sign(arrived, mechanism(CKM_AES_CMAC), b"data"));
    admin.done(create_user("carol", Role::CryptoUser));
    let hers = source.logged_in("carol", Role::CryptoUser).object(aes(&[]));
    let insert = extracted(&mut admin, &mut other_admin, key(hers)).unwrap();
    let refused = other_admin.call(insert).unwrap_err();
    assert!(refused.message.contains("replicate the user first"), "{}", refused.message);
    let insert = extracted(&mut admin, &mut other_admin, user("carol", Role::CryptoUser)).unwrap();
    other_admin.done(insert);
    let insert = extracted(&mut admin, &mut other_admin, key(hers)).unwrap();
    let arrived = other_admin.object(insert);
    let mut carol = clone.logged_in("carol", Role::CryptoUser);
    carol.bytes(sign(arrived, mechanism(CKM_AES_CMAC), b"data"));
}

#[test]
fn a_user_who_is_there_with_other_credentials_stays_as_they_are() {
    let (source, clone) = (Hsm::active(), Hsm::active());
    let (mut admin, mut other_admin) = (source.admin(), clone.admin());
    admin.done(create_user("carol", Role::Admin));
    for _ in 0..2 {
        let insert = extracted(&mut admin, &mut other_admin, user("carol", Role::Admin)).unwrap();
        other_admin.done(insert);
    }
    // The same password, and another salt.
    let insert = extracted(&mut admin, &mut other_admin, user("alice", Role::CryptoUser)).unwrap();
    let refused = other_admin.call(insert).unwrap_err();
    assert_eq!(refused.message, "User replicate failed on 1 of 1 connections");
    let by_alice = extracted(&mut source.alice(), &mut other_admin, user("carol", Role::Admin));
    assert_eq!(by_alice.unwrap_err().status, CKR_ACTION_PROHIBITED);
    let insert = extracted(&mut admin, &mut other_admin, user("carol", Role::Admin)).unwrap();
    assert_eq!(clone.alice().refused(insert), CKR_ACTION_PROHIBITED);
}

#[test]
fn a_parcel_is_for_one_cluster_and_ten_minutes_and_tells_nothing() {
    let (source, clone) = (Hsm::active(), Hsm::active());
    let (mut here, mut there) = (source.alice(), clone.alice());
    let handle = here.object(aes(&[(CKA_LABEL, b"canary-label")]));
    let insert = extracted(&mut here, &mut there, key(handle)).unwrap();
    let Operation::InsertMasked(InsertMasked { masked }) = &insert else { panic!("an insertion") };
    assert!(!masked.windows(12).any(|window| window == b"canary-label"));
    for at in (0..masked.len()).step_by(7) {
        let mut masked = masked.clone();
        masked[at] ^= 1;
        let altered = Operation::InsertMasked(InsertMasked { masked });
        assert_eq!(there.refused(altered), CKR_ARGUMENTS_BAD);
        let masked = insert_again(&insert);
        let Operation::InsertMasked(InsertMasked { mut masked }) = masked else { unreachable!() };
        masked.truncate(at);
        let cut = Operation::InsertMasked(InsertMasked { masked });
        assert_eq!(there.refused(cut), CKR_ARGUMENTS_BAD);
    }
    pass_ms(600_001);
    assert_eq!(there.refused(insert), CKR_ARGUMENTS_BAD);
    let Ok(Some(Outcome::MaskingKeys(keys))) = there.call(Operation::MaskingKeys(MaskingKeys {}))
    else {
        panic!("no keys");
    };
    let (cluster_id, fingerprints) = ("cluster-other".to_owned(), keys.fingerprints);
    let elsewhere = ExtractMasked { cluster_id, fingerprints, ..key(handle) };
    let Ok(Some(Outcome::Masked(reply))) = here.call(Operation::ExtractMasked(elsewhere)) else {
        panic!("nothing masked");
    };
    let insert = Operation::InsertMasked(InsertMasked { masked: reply.masked });
    assert_eq!(there.refused(insert), CKR_ARGUMENTS_BAD);
}

#[test]
fn clusters_without_a_common_masking_key_are_told_so() {
    let (source, clone) = (Hsm::active(), Hsm::active());
    let (mut here, mut there) = (source.alice(), clone.alice());
    let handle = here.object(aes(&[]));
    // An HSM has left one of them: as long as the old key is there, it serves.
    source.memory.epochs.rotate();
    let insert = extracted(&mut here, &mut there, key(handle)).unwrap();
    there.object(insert);
    source.memory.epochs.forget_before(2);
    let handle = here.object(aes(&[]));
    let refused = extracted(&mut here, &mut there, key(handle)).unwrap_err();
    assert_eq!(refused.status, CKR_KEY_NOT_WRAPPABLE);
    assert!(refused.message.contains("no masking key in common"), "{}", refused.message);
}
