//! Keys and users from one cluster to a clone of it.

use cryptoki_sys::*;
use strongroom_wire::message::{
    ExtractMasked, InsertMasked, KeyAccess, KeyInfo, MaskingKeys, Operation, Outcome,
    QuorumService, Role, RotateKey, SetKeyRules, SetQuorumValue, ShareKey,
};

use crate::quorum::{Signer, approval, token};
use crate::support::*;

const CLUSTER: &str = "cluster-abcdefg2345";

/// Takes something out of one cluster for another.
pub(crate) fn extracted(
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

pub(crate) fn key(handle: u64) -> ExtractMasked {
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
    here.done(Operation::ShareKey(ShareKey {
        handle,
        user: bob,
        role,
        share: true,
        all_versions: false,
    }));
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

/// Sets the `user` quorum to 2. Returns a function that approves an admin's next request.
fn require_two_admins(hsm: &Hsm) -> impl Fn(&mut Client) {
    let (first, second) = (Signer::new(), Signer::new());
    let mut admin = hsm.admin();
    admin.done(create_user("second", Role::Admin));
    first.register(&mut admin);
    second.register(&mut hsm.logged_in("second", Role::Admin));
    admin.done(Operation::SetQuorumValue(SetQuorumValue {
        service: QuorumService::User.into(),
        value: 2,
    }));
    move |admin| {
        let data = token(admin, QuorumService::User, 0);
        admin.approvals = vec![approval(data, &[("admin", &first), ("second", &second)])];
    }
}

#[test]
fn admin_needs_user_quorum_of_source() {
    let (source, clone) = (Hsm::raised(), Hsm::active());
    let approve = require_two_admins(&source);
    let handle = source.alice().object(aes(&[]));
    let (mut here, mut there) = (source.admin(), clone.admin());
    for what in [key(handle), user("second", Role::Admin)] {
        let refused = extracted(&mut here, &mut there, what.clone()).unwrap_err();
        assert!(refused.message.contains("source cluster with --approval"), "{}", refused.message);
        approve(&mut here);
        let both = here.approvals.clone();
        here.approvals[0].signatures.pop();
        assert!(extracted(&mut here, &mut there, what.clone()).is_err(), "one signature");
        here.approvals.clone_from(&both);
        let insert = extracted(&mut here, &mut there, what.clone()).unwrap();
        there.call(insert).unwrap();
        here.approvals = both;
        assert!(extracted(&mut here, &mut there, what).is_err(), "the token is spent");
    }
    assert!(extracted(&mut source.alice(), &mut there, key(handle)).is_ok());
}

#[test]
fn admin_needs_user_quorum_of_destination() {
    let (source, clone) = (Hsm::active(), Hsm::raised());
    let approve = require_two_admins(&clone);
    let handle = source.alice().object(aes(&[]));
    let (mut here, mut there) = (source.admin(), clone.admin());
    here.done(create_user("carol", Role::CryptoUser));
    for what in [key(handle), user("carol", Role::CryptoUser)] {
        let insert = extracted(&mut here, &mut there, what).unwrap();
        let refused = there.call(insert_again(&insert)).unwrap_err();
        assert!(refused.message.contains("--destination-approval"), "{}", refused.message);
        approve(&mut there);
        there.approvals[0].signatures.pop();
        assert_eq!(there.refused(insert_again(&insert)), CKR_ACTION_PROHIBITED);
        approve(&mut there);
        there.call(insert).unwrap();
    }
}

#[test]
fn admin_under_quorum_needs_level_3() {
    let (guarded, other) = (Hsm::active(), Hsm::active());
    let _approve = require_two_admins(&guarded);
    let [ours, theirs] = [&guarded, &other].map(|hsm| hsm.alice().object(aes(&[])));
    let (mut here, mut there) = (guarded.admin(), other.admin());
    assert!(extracted(&mut here, &mut there, key(ours)).unwrap_err().message.contains("--raise"));
    let insert = extracted(&mut there, &mut here, key(theirs)).unwrap();
    assert!(here.call(insert).unwrap_err().message.contains("--raise"));
}

#[test]
fn owner_needs_management_quorum_of_key() {
    let (source, clone) = (Hsm::active(), Hsm::active());
    let (mut here, mut there) = (source.alice(), clone.alice());
    let (hers, his) = (Signer::new(), Signer::new());
    hers.register(&mut here);
    his.register(&mut source.bob());
    here.access = Some(KeyAccess {
        approvers: Vec::new(),
        shared_users: vec!["bob".to_owned()],
        manage_quorum: 2,
        use_quorum: 2,
    });
    let handle = here.object(aes(&[]));
    let refused = extracted(&mut here, &mut there, key(handle)).unwrap_err();
    assert_eq!(refused.status, CKR_KEY_FUNCTION_NOT_PERMITTED);
    let data = token(&mut here, QuorumService::KeyManagement, handle);
    here.approvals = vec![approval(data, &[("alice", &hers), ("bob", &his)])];
    let insert = extracted(&mut here, &mut there, key(handle)).unwrap();
    there.object(insert);
}

#[test]
fn permanent_use_count_does_not_restart() {
    for hsm in [Hsm::active(), Hsm::raised()] {
        let mut alice = hsm.alice();
        let handle = alice.object(aes(&[]));
        let limit = || {
            Operation::SetKeyRules(SetKeyRules {
                handle,
                uses_max: Some(1),
                ..SetKeyRules::default()
            })
        };
        let cmac = || sign(handle, mechanism(CKM_AES_CMAC), b"data");
        alice.done(limit());
        alice.set(handle, template(&[(CKA_MODIFIABLE, FALSE)])).unwrap();
        alice.bytes(cmac());
        assert_eq!(alice.refused(limit()), CKR_ACTION_PROHIBITED);
        let to_itself = extracted(&mut alice, &mut hsm.alice(), key(handle));
        assert_eq!(to_itself.unwrap_err().status, CKR_ACTION_PROHIBITED);
        assert_eq!(alice.refused(cmac()), CKR_KEY_EXHAUSTED);
    }
}

#[test]
fn all_versions_arrive_as_one_key() {
    let (source, clone) = (Hsm::raised(), Hsm::raised());
    let (mut here, mut there) = (source.alice(), clone.alice());
    let label = [(CKA_LABEL, &b"payroll"[..])];
    let (mut handle, mut macs) = (here.object(aes(&label)), Vec::new());
    // The second time, the clone has some of them already.
    for rotations in [2, 1] {
        for _ in 0..rotations {
            macs.push(here.bytes(sign(handle, mechanism(CKM_AES_CMAC), b"data")));
            here.call(Operation::RotateKey(RotateKey { handle })).unwrap();
            handle = here.find(template(&label), 9)[0];
        }
        let all = ExtractMasked { all_versions: true, ..key(handle) };
        let insert = extracted(&mut here, &mut there, all).unwrap();
        let arrived = there.object(insert);
        assert_eq!(there.find(template(&label), 9), [arrived]);
        for mac in &macs {
            there.done(verify(arrived, mechanism(CKM_AES_CMAC), b"data", mac));
        }
    }
}

#[test]
fn version_that_came_alone_gets_its_number_with_the_others() {
    let (source, clone) = (Hsm::raised(), Hsm::raised());
    let (mut here, mut there) = (source.alice(), clone.alice());
    let handle = here.object(aes(&[]));
    here.call(Operation::RotateKey(RotateKey { handle })).unwrap();
    let newest = key(here.find(template(&[]), 9)[0]);
    let alone = extracted(&mut here, &mut there, newest.clone()).unwrap();
    let arrived = there.object(alone);
    let all =
        extracted(&mut here, &mut there, ExtractMasked { all_versions: true, ..newest }).unwrap();
    assert_eq!(there.object(all), arrived);
    assert_eq!(
        there.find(template(&[(strongroom_vault::rules::CKA_VERSION, &number(2))]), 9),
        [arrived]
    );
}
