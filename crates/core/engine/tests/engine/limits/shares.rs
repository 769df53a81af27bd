//! Alice takes all that she can get of each resource. Bob and the admin go on, and the report names her.

use cryptoki_sys::*;
use strongroom_vault::{Command, Quota, Replicator as _};
use strongroom_wire::health::Severity;
use strongroom_wire::message::{GenerateQuorumToken, Operation, QuorumService, Role, SetUserCap};
use strongroom_wire::usage::Resource;

use super::probes::{data_object, put_record};
use crate::support::*;

/// How often `attempt` succeeds, and its refusal.
fn until_refused<T>(mut attempt: impl FnMut(usize) -> Result<T, Refused>) -> (usize, String) {
    (0..).find_map(|count| Some((count, attempt(count).err()?.message))).unwrap()
}

fn problem(hsm: &Hsm, resource: Resource) -> Option<(Severity, String)> {
    let usage = hsm.engine.usage(&hsm.memory.state().read());
    let (_, problem) = usage.into_iter().find(|(it, _)| it.resource() == resource)?;
    problem.map(|it| (it.severity(), it.message))
}

fn assert_names_alice(hsm: &Hsm, resource: Resource) {
    let (severity, message) = problem(hsm, resource).unwrap();
    assert!(severity == Severity::Warning && message.contains("most by alice"), "{message}");
}

fn cap(user: &str, percent: u32) -> Operation {
    Operation::SetUserCap(SetUserCap { user: user.to_owned(), percent })
}

fn with_1000_keys() -> Hsm {
    let hsm = Hsm::raised();
    hsm.memory.system(Command::SetQuota { quota: Quota { keys: 1000, ..Quota::default() } });
    hsm
}

#[test]
fn token_objects_of_one_user_leave_room_for_another() {
    let hsm = with_1000_keys();
    let mut alice = hsm.alice();
    let first = alice.object(aes(&[]));
    let (count, message) = until_refused(|_| alice.call(aes(&[])));
    assert!(
        count == 969 && message.contains("970 of the limit of 1,000 in use, and alice holds 970"),
        "{message}"
    );
    assert_names_alice(&hsm, Resource::TokenObjects);
    let made = hsm.bob().object(aes(&[]));
    alice.done(destroy(first));
    hsm.bob().done(destroy(made));
    alice.object(aes(&[]));
}

#[test]
fn retry_of_the_last_allowed_creation_gets_its_key() {
    let mut alice = with_1000_keys().alice();
    (0..970).for_each(|_| _ = alice.object(aes(&[])));
    assert_eq!(alice.send(alice.sequence, aes(&[])).status, CKR_OK);
}

#[test]
fn cap_stops_a_smaller_user_before_it_hurts_a_larger_one() {
    let hsm = with_1000_keys();
    let (mut admin, mut alice, mut bob) = (hsm.admin(), hsm.alice(), hsm.bob());
    (0..600).for_each(|_| _ = bob.object(aes(&[])));
    assert!(
        [cap("alice", 0), cap("alice", 101), cap("admin", 10)]
            .into_iter()
            .all(|it| admin.call(it).is_err())
    );
    assert!(alice.call(cap("bob", 1)).is_err());
    admin.done(cap("alice", 10));
    let (count, message) = until_refused(|_| alice.call(aes(&[])));
    assert!(count == 100 && message.contains("capped alice at 10 %"), "{message}");
    assert_eq!(problem(&hsm, Resource::TokenObjects).unwrap().0, Severity::Notice);
    bob.object(aes(&[]));
    assert!(hsm.restart().alice().call(aes(&[])).is_err());
    admin.done(cap("alice", 100));
    alice.object(aes(&[]));
}

#[test]
fn refused_logins_of_a_capped_user_do_not_lock_it_and_idle_ones_go() {
    let hsm = Hsm::raised();
    hsm.admin().done(cap("alice", 1));
    let log_in = |_| hsm.client().log_in("alice", Role::CryptoUser, PASSWORD);
    assert_eq!(until_refused(log_in).0, 655);
    assert!((0..10).all(|it| log_in(it).unwrap_err().message.contains("limit of 65,536")));
    for _ in 0..10 {
        pass_ms(60_000);
        hsm.engine.housekeeping();
    }
    log_in(0).unwrap();
}

#[test]
fn session_bytes_are_shared_and_leftovers_go() {
    let (hsm, value) = (Hsm::raised(), vec![0; 1 << 20]);
    let make = |client: &mut Client| {
        client.call(data_object(&[(CKA_VALUE, &value)])).map(|_| client.kept.clear())
    };
    let mut programs = Vec::from_iter((0..8).map(|_| hsm.alice()));
    let (count, message) = until_refused(|count| make(&mut programs[count % 8]));
    assert!(count == 248 && message.contains("limit of 256 MiB"), "{count}: {message}");
    assert_names_alice(&hsm, Resource::SessionBytes);
    let mut bob = hsm.bob();
    make(&mut bob).unwrap();
    drop(programs);
    (0..100).for_each(|_| make(&mut bob).unwrap());
    // Bob's program has more than it keeps copies of, so they stay although its connection has broken.
    drop(bob);
    hsm.engine.housekeeping();
    assert_eq!(hsm.engine.session_objects(), 101);
}

#[test]
fn capped_user_keeps_its_session_objects_on_another_hsm() {
    let hsm = Hsm::raised();
    let mut alice = hsm.alice();
    let made = [(); 4].map(|()| alice.object(data_object(&[(CKA_VALUE, &vec![0; 1 << 20])])));
    hsm.admin().done(cap("alice", 1));
    assert!(alice.moved(&hsm.beside()).attribute(made[3], CKA_VALUE).is_ok());
}

#[test]
fn growing_record_counts_and_disabling_it_does_not() {
    let hsm = Hsm::raised();
    let mut alice = hsm.alice();
    (0..50).for_each(|count| alice.done(put_record(&format!("key/{count}"), 0, false)));
    hsm.admin().done(cap("alice", 1));
    assert_eq!(
        until_refused(|count| alice.call(put_record(&format!("key/{count}"), 65_536, false))).0,
        40
    );
    alice.done(put_record("key/0", 65_538, true));
    // Over its cap, it can still note a revocation.
    (0..65).for_each(|step| alice.done(put_record("key/49", step * 1000, false)));
    assert_eq!(alice.refused(put_record("new", 1000, false)), CKR_DEVICE_MEMORY);
}

#[test]
fn many_short_programs_leave_room_for_another_user() {
    let hsm = Hsm::raised();
    let mut alice = hsm.alice();
    let key = alice.object(aes(&[]));
    let change = |client: &mut Client| client.call(aes(&[]));
    let (count, message) = until_refused(|_| {
        let mut program = hsm.alice();
        change(&mut program).and(program.call(logout()))
    });
    assert!(count > 3900 && message.contains("limit of 4,096"), "{count}: {message}");
    assert_names_alice(&hsm, Resource::ChangingPrograms);
    change(&mut hsm.bob()).unwrap();
    hsm.alice().done(destroy(key));
    pass_ms(60_000);
    change(&mut hsm.alice()).unwrap();
}

#[test]
fn tokens_of_one_user_leave_room_for_admins() {
    let hsm = Hsm::raised();
    let token = |service: QuorumService, handle| {
        Operation::GenerateQuorumToken(GenerateQuorumToken { service: service.into(), handle })
    };
    let mut alice = hsm.alice();
    let key = alice.object(aes(&[]));
    assert_eq!(until_refused(|_| alice.call(token(QuorumService::KeyUsage, key))).0, 993);
    assert_names_alice(&hsm, Resource::QuorumTokens);
    hsm.admin().call(token(QuorumService::User, 0)).unwrap();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn records_of_one_user_leave_room_for_another() {
    let hsm = Hsm::raised();
    let mut alice = hsm.alice();
    (0..200).for_each(|count| alice.done(put_record(&format!("tagged/{count}"), 0, false)));
    let (_, message) =
        until_refused(|count| alice.call(put_record(&format!("key/{count}"), 65_536, false)));
    assert!(message.contains("limit of 256 MiB"), "{message}");
    assert_names_alice(&hsm, Resource::Records);
    // Small additions to existing records go further, and end too.
    let addition =
        |count| put_record(&format!("tagged/{}", count % 200), (count / 200 + 1) * 1000, false);
    let (count, message) = until_refused(|count| alice.call(addition(count)));
    assert!(count > 1000 && message.contains("limit of 256 MiB"), "{count}: {message}");
    alice.done(put_record("key/0", 65_538, true));
    hsm.bob().done(put_record("key/0", 65_536, false));
}
