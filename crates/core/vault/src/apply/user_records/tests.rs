use cryptoki_sys::*;

use super::*;
use crate::testing::members::member;
use crate::testing::{TestVault, aes_with, ckr};
use crate::user_records::{CKR_RECORD_CHANGED, UserRecordContent};
use crate::{Actor, ClientId, Command, Entry, LogIndex, Member, ObjectId, Personality, Role};

const HOUR_MS: u64 = 3_600_000;

fn vault() -> (TestVault, Actor) {
    let mut vault = TestVault::cloudhsm();
    vault.add(Member { level: 1, ..member(1) }).unwrap();
    let alice = vault.crypto_user("alice");
    (vault, alice)
}

pub(in crate::apply) fn put(name: &str, parent: &str) -> RecordWrite {
    let content = UserRecordContent {
        parent: parent.to_owned(),
        value: vec![7],
        ..UserRecordContent::default()
    };
    RecordWrite { name: name.to_owned(), content, ..RecordWrite::default() }
}

pub(in crate::apply) fn key(vault: &TestVault, user: Actor, number: u8) -> NewKey {
    let meta =
        aes_with(Personality::CloudHsm, &[(CKA_DESTROYABLE, false), (CKA_MODIFIABLE, false)]);
    let object = NewObject {
        public_key: None,
        id: ObjectId([number; 16]),
        owner: vault.user_of(user),
        meta,
        blob: vec![1],
    };
    NewKey { number: number.into(), ends_ms: 0, object }
}

pub(in crate::apply) fn write(
    conditions: &[(&str, LogIndex)],
    puts: Vec<RecordWrite>,
    deletes: &[&str],
) -> Command {
    let conditions =
        conditions.iter().map(|(name, version)| ((*name).to_owned(), *version)).collect();
    let deletes = deletes.iter().map(|name| (*name).to_owned()).collect();
    Command::WriteRecords {
        transaction: RecordTransaction { conditions, puts, deletes, caller: Vec::new() },
    }
}

fn records(vault: &TestVault, user: Actor) -> Vec<UserRecord> {
    vault.check();
    vault.state.user_records(vault.user_of(user), "", "").cloned().collect()
}

fn names(vault: &TestVault, user: Actor) -> Vec<String> {
    records(vault, user).into_iter().map(|record| record.name).collect()
}

fn run_at(
    vault: &mut TestVault,
    time_ms: u64,
    record: Handle,
    successor: Option<NewObject>,
) -> Result<Outcome, Refusal> {
    let command = Command::RunSchedule { record, successor };
    let (client, actor) = (ClientId::default(), Actor::System);
    vault.apply_entry(Entry { time_ms, client, sequence: 0, lowest_unanswered: 0, actor, command })
}

#[test]
fn of_two_writers_who_saw_one_version_the_second_changes_nothing() {
    let (mut vault, alice) = vault();
    vault.must(alice, write(&[("a", LogIndex(0))], vec![put("a", "")], &[]));
    let seen = records(&vault, alice)[0].version;
    vault.must(alice, write(&[("a", seen)], vec![put("a", "")], &[]));
    for version in [seen, LogIndex(0)] {
        let with_key = RecordWrite { add: vec![key(&vault, alice, 1)], ..put("b", "") };
        assert_eq!(
            ckr(vault.apply(alice, write(&[("a", version)], vec![with_key], &["a"]))),
            CKR_RECORD_CHANGED
        );
    }
    assert_eq!(names(&vault, alice), ["a"]);
    assert_eq!(vault.state.object_count(), 0);
}

#[test]
fn records_are_their_owners_alone_and_wait_for_level_1() {
    let (mut vault, alice) = vault();
    vault.must(alice, write(&[], vec![put("a", "")], &[]));
    let (bob, admin) = (vault.crypto_user("bob"), vault.admin());
    vault.must(bob, write(&[("a", LogIndex(0))], vec![put("b", "")], &["a"]));
    assert_eq!([names(&vault, alice), names(&vault, bob)], [["a"], ["b"]]);
    for other in [admin, Actor::System, Actor::Anonymous] {
        assert!(vault.apply(other, write(&[], vec![put("c", "")], &[])).is_err());
    }
    let Actor::Login(login) = bob else { unreachable!() };
    vault.must(bob, Command::CloseLogins { logins: vec![login] });
    vault.must(admin, Command::DeleteUser { name: "bob".to_owned(), role: Role::CryptoUser });
    assert_eq!(vault.state.user_records.iter().count(), 1);
    vault.check();

    let mut old = TestVault::cluster(1);
    let user = old.crypto_user("alice");
    let refusal = old.apply(user, write(&[], vec![put("a", "")], &[])).unwrap_err();
    assert!(refusal.message.contains("--raise"));
}

#[test]
fn keys_and_children_end_with_their_record_and_in_no_other_way() {
    let (mut vault, alice) = vault();
    let a = RecordWrite { add: vec![key(&vault, alice, 1)], ..put("a", "") };
    vault.must(alice, write(&[], vec![a, put("b", ""), put("moves", "a"), put("stays", "a")], &[]));
    let handle = records(&vault, alice)[0].keys[0].handle;
    assert_eq!(ckr(vault.apply(alice, Command::DestroyObject { handle })), CKR_ACTION_PROHIBITED);
    vault.must(alice, write(&[], vec![put("moves", "b")], &["a"]));
    assert_eq!(names(&vault, alice), ["b", "moves"]);
    assert_eq!(vault.state.object_count(), 0);
    vault.must(alice, write(&[], Vec::new(), &["b"]));
    assert_eq!(vault.state.user_records.weight_bytes(), 0);
}

#[test]
fn a_transaction_with_one_bad_part_leaves_nothing() {
    let (mut vault, alice) = vault();
    let a = RecordWrite { add: vec![key(&vault, alice, 1)], ..put("a", "") };
    vault.must(alice, write(&[], vec![a.clone(), put("child", "a")], &[]));
    let before = records(&vault, alice);
    let mut destroyable = key(&vault, alice, 2);
    destroyable.object.meta.flags.set(AttributeFlags::DESTROYABLE, true);
    let with = |content| RecordWrite { content, ..put("c", "") };
    for bad in [
        a,
        put("", ""),
        put("good", ""),
        put("c", "c"),
        put("c", "child"),
        put("a", "good"),
        RecordWrite { destroy: vec![2], ..put("a", "") },
        RecordWrite { add: vec![destroyable], ..put("c", "") },
        with(UserRecordContent {
            value: vec![0; USER_RECORD_VALUE_BYTES_MAX + 1],
            ..UserRecordContent::default()
        }),
        with(UserRecordContent { rotate_every_ms: 1, ..UserRecordContent::default() }),
    ] {
        assert!(
            vault.apply(alice, write(&[], vec![put("good", ""), bad.clone()], &[])).is_err(),
            "{}",
            bad.name
        );
        assert_eq!(records(&vault, alice), before);
    }
}

#[test]
fn a_schedule_rotates_expires_and_deletes_on_time_and_once() {
    let (mut vault, alice) = vault();
    let start = vault.state.time_ms();
    let at = |hours: u64| start + hours * HOUR_MS;
    let content = UserRecordContent {
        rotate_at_ms: at(1),
        rotate_every_ms: 99 * HOUR_MS,
        ends_ms: at(4),
        ..UserRecordContent::default()
    };
    let first = NewKey { ends_ms: at(3), ..key(&vault, alice, 1) };
    vault.must(
        alice,
        write(
            &[],
            vec![RecordWrite { content, add: vec![first], ..put("a", "") }, put("b", "a")],
            &[],
        ),
    );
    let id = records(&vault, alice)[0].id;
    let mut next = key(&vault, alice, 2).object;
    next.meta = attributes::successor(&next.meta, Some(CKM_AES_KEY_GEN));
    let numbers = |vault: &TestVault| {
        records(vault, alice)[0].keys.iter().map(|key| key.number).collect::<Vec<_>>()
    };

    assert!(
        vault
            .state
            .due_record(crate::clock::ClusterTime { wall_ms: at(1) - 1, running_ms: 0 })
            .is_none()
    );
    assert!(run_at(&mut vault, at(1) - 1, id, Some(next.clone())).is_err());
    let unlike = NewObject {
        public_key: None,
        meta: ObjectMetadata { size_bits: 8, ..next.meta.clone() },
        ..next.clone()
    };
    assert_eq!(run_at(&mut vault, at(1), id, Some(unlike)), Ok(Outcome::Done), "it is put off");
    run_at(&mut vault, at(2), id, Some(next.clone())).unwrap();
    assert!(run_at(&mut vault, at(2), id, Some(next)).is_err());
    assert_eq!(numbers(&vault), [1, 2]);
    run_at(&mut vault, at(3), id, None).unwrap();
    assert_eq!(numbers(&vault), [2]);
    run_at(&mut vault, at(4), id, None).unwrap();
    assert_eq!((records(&vault, alice).len(), vault.state.object_count()), (0, 0));
}

#[test]
fn a_damaged_record_costs_only_itself_and_its_children() {
    let (mut vault, alice) = vault();
    vault.must(alice, write(&[], vec![put("a", ""), put("b", ""), put("child", "a")], &[]));
    let damaged = RecordKey::UserRecord(records(&vault, alice)[0].id).to_bytes();
    let mut saved = State::new();
    for (key, value) in vault.state.records().filter(|(key, _)| *key != damaged) {
        saved.load(&key, &value).unwrap();
    }
    assert_eq!(
        saved.salvage(vault.state.applied(), 1, |key| key == damaged, |_| true).unwrap().len(),
        1
    );
    assert_eq!(saved.user_records.iter().map(|record| &record.name).collect::<Vec<_>>(), ["b"]);
}
