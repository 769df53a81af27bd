use cryptoki_sys::*;

use super::super::user_records::tests::{key, put, write};
use super::*;
use crate::limits::REMEMBERED_CLIENTS_MAX;
use crate::quorum::Service;
use crate::rules::{RateLimit, RulesChange};
use crate::testing::members::member;
use crate::testing::{TestVault, aes, ckr, create_user};
use crate::user_records::{NewKey, RecordWrite};
use crate::{
    Actor, AttributeFlags, ClientId, Command, JoinPolicy, LogIndex, Member, NodeId, Personality,
    Role,
};

const DAY_MS: u64 = 86_400_000;
const TODAY_MS: u64 = 20_000 * DAY_MS;

/// A cluster whose HSM knows level 2, with its log at `level`.
fn world(level: u32) -> (TestVault, Actor) {
    let mut world = TestVault::cloudhsm();
    world.time_ms = TODAY_MS;
    world.add(Member { level, ..member(1) }).unwrap();
    let Member { address, address_v6, port_offset, zone, .. } = member(1);
    let (node, level) = (NodeId(1), 2);
    world.must(
        Actor::System,
        Command::UpdateMember { node, address, address_v6, port_offset, zone, level },
    );
    let alice = world.crypto_user("alice");
    (world, alice)
}

/// Writes a record that ends in `days`, with a key, and returns its id.
fn schedule_deletion(world: &mut TestVault, user: Actor, days: u64) -> Handle {
    let mut doomed = RecordWrite { add: vec![key(world, user, 1)], ..put("key", "") };
    doomed.content.ends_ms = world.time_ms + days * DAY_MS;
    world.must(user, write(&[], vec![doomed], &[]));
    record(world).id
}

fn record(world: &TestVault) -> &UserRecord {
    world.state.user_records.iter().next().unwrap()
}

fn run(world: &mut TestVault, record: Handle) -> bool {
    let ran = world.apply(Actor::System, Command::RunSchedule { record, successor: None }).is_ok();
    world.check();
    ran
}

fn let_pass(world: &mut TestVault, ms: u64) {
    for _ in 0..ms / TICK_MS_MAX {
        world.time_ms += TICK_MS_MAX;
        let running_ms = world.state.now().running_ms + TICK_MS_MAX;
        world.must(Actor::System, Command::Tick { running_ms });
    }
}

fn set_clock(world: &mut TestVault, time_ms: u64) {
    world.time_ms = time_ms;
    world.must(Actor::System, Command::SeeLogins { logins: Vec::new() });
    world.check();
}

#[test]
fn deletion_needs_both_clocks() {
    let (mut world, alice) = world(2);
    let id = schedule_deletion(&mut world, alice, 7);
    set_clock(&mut world, TODAY_MS + 40 * DAY_MS);
    assert!(!run(&mut world, id));
    let held =
        |world: &TestVault| world.state.held_records(world.state.now()).map(|it| it.1).next();
    assert_eq!(held(&world), Some(7 * DAY_MS));
    // A write that keeps the deadline does not confirm the clock.
    let rewritten = RecordWrite { content: record(&world).content.clone(), ..put("key", "") };
    world.must(alice, write(&[], vec![rewritten], &[]));
    // Nor does a monotonic clock that has jumped too.
    world.must(Actor::System, Command::Tick { running_ms: 40 * DAY_MS });
    assert!(!run(&mut world, id));

    set_clock(&mut world, TODAY_MS);
    assert_eq!(held(&world), None);
    let_pass(&mut world, 7 * DAY_MS - TICK_MS_MAX);
    assert!(!run(&mut world, id), "the wall clock has not reached it");
    let_pass(&mut world, TICK_MS_MAX);
    assert!(run(&mut world, id));
    assert_eq!(world.state.object_count(), 0);
}

#[test]
fn deletion_scheduled_by_a_slow_clock_keeps_its_waiting_period() {
    let (mut world, alice) = world(2);
    set_clock(&mut world, TODAY_MS - 40 * DAY_MS);
    let id = schedule_deletion(&mut world, alice, 7);
    set_clock(&mut world, TODAY_MS);
    assert!(!run(&mut world, id));
    let_pass(&mut world, 7 * DAY_MS);
    assert!(run(&mut world, id));
}

#[test]
fn confirming_the_clock_releases_what_is_due() {
    let (mut world, alice) = world(2);
    let expiring = NewKey { ends_ms: TODAY_MS + DAY_MS, ..key(&world, alice, 1) };
    let later = NewKey { ends_ms: TODAY_MS + 60 * DAY_MS, ..key(&world, alice, 2) };
    world.must(
        alice,
        write(&[], vec![RecordWrite { add: vec![expiring, later], ..put("key", "") }], &[]),
    );
    let id = record(&world).id;
    set_clock(&mut world, TODAY_MS + 30 * DAY_MS);
    assert!(!run(&mut world, id));
    assert!(world.apply(alice, Command::ConfirmClock).is_err());
    world.must(Actor::System, Command::ConfirmClock);
    assert!(run(&mut world, id));
    assert_eq!(record(&world).keys.iter().map(|key| key.number).collect::<Vec<_>>(), [2]);
}

#[test]
fn correction_revives_no_quorum_token_and_extends_no_login() {
    let (mut world, _) = world(2);
    let admin = world.admin();
    let generate =
        Command::GenerateToken { service: Service::User, key: Handle(0), nonce: [1; 16] };
    world.must(admin, generate);
    set_clock(&mut world, TODAY_MS + 40 * DAY_MS);
    world.admin();
    set_clock(&mut world, TODAY_MS);
    assert_eq!(world.state.time_ms(), TODAY_MS);
    assert_eq!(world.state.quorum_tokens().count(), 0);
    assert!(world.state.logins().all(|login| login.seen_ms == TODAY_MS));
}

#[test]
fn raising_the_level_frees_a_cluster_that_is_stuck_in_the_future() {
    let (mut world, alice) = world(1);
    let (handle, admin) = (world.object(alice, aes(Personality::CloudHsm)), world.admin());
    let id = schedule_deletion(&mut world, alice, 30);
    set_clock(&mut world, TODAY_MS + 40 * DAY_MS);
    let rate = Some(RateLimit { uses: 1, seconds: 60 });
    let change = Box::new(RulesChange { rate, rotate_every_s: Some(3600), ..Default::default() });
    world.must(alice, Command::SetRules { handle, change });
    let lease = |world: &mut TestVault| {
        let command = Command::LeaseUses { handle, returned: (LogIndex(0), 0), wanted: 1 };
        matches!(world.must(Actor::System, command), Outcome::Leased { uses: 1, .. })
    };
    let is_admitted = |world: &mut TestVault, number: usize| {
        let (client, command) = ((number as u128).to_be_bytes(), create_user("", Role::Admin));
        ckr(world.apply_as(ClientId(client), 1, 1, admin, command)) != CKR_FUNCTION_FAILED
    };
    assert!(lease(&mut world));
    set_clock(&mut world, TODAY_MS);
    assert!((0..REMEMBERED_CLIENTS_MAX).all(|number| is_admitted(&mut world, number)));
    set_clock(&mut world, TODAY_MS + 120_000);
    assert!(!lease(&mut world) && !is_admitted(&mut world, usize::MAX));

    world.must(Actor::System, Command::RaiseLevel { level: 2 });
    assert!(is_admitted(&mut world, usize::MAX));
    assert_eq!(world.state.rules(handle).unwrap().rotate_at_ms, world.time_ms + 3_600_000);
    assert!(!lease(&mut world), "its use still counts for one period");
    set_clock(&mut world, TODAY_MS + 180_000);
    assert!(lease(&mut world));
    set_clock(&mut world, TODAY_MS + 40 * DAY_MS);
    assert!(!run(&mut world, id), "a deadline from level 1 is guarded too");
}

#[test]
fn restore_restarts_the_waiting_period() {
    for level in [1, 2] {
        let (mut world, alice) = world(level);
        schedule_deletion(&mut world, alice, 7);
        let day_8_ms = TODAY_MS + 8 * DAY_MS;
        world.state.restore_to(Member { level: 2, ..member(9) }, 1, day_8_ms);
        assert_eq!(record(&world).content.ends_ms, day_8_ms + RESTORED_WAIT_MS);
        assert_eq!(record(&world).ends_running_ms, RESTORED_WAIT_MS);
        assert!(world.state.due_record(world.state.now()).is_none());
    }
}

#[test]
fn lost_entries_restart_the_waiting_period_and_leave_their_handles_unused() {
    let recovered = Command::Recovered { fence: 1, members: vec![NodeId(1)] };
    for command in [recovered, Command::AcceptLoss] {
        let (mut world, alice) = world(2);
        let id = schedule_deletion(&mut world, alice, 7);
        let_pass(&mut world, 8 * DAY_MS);
        world.must(Actor::System, command);
        assert!(!run(&mut world, id));
        assert!(world.object(alice, aes(Personality::CloudHsm)).0 > id.0 + 1_000_000);
    }
}

#[test]
fn disabled_record_blocks_use_and_sharing_from_level_2_on() {
    for level in [1, 2] {
        let (mut world, alice) = world(level);
        world.crypto_user("bob");
        let mut disabled = RecordWrite { add: vec![key(&world, alice, 1)], ..put("key", "") };
        disabled.content.disabled = true;
        let flags = &mut disabled.add[0].object.meta.flags;
        *flags = *flags | AttributeFlags::ENCRYPT;
        world.must(alice, write(&[], vec![disabled], &[]));
        let handle = record(&world).keys[0].handle;
        let is_usable = |world: &TestVault| {
            let (who, object) = (world.state.principal(alice).unwrap(), world.state.object(handle));
            world
                .state
                .authorise(
                    &who,
                    &Action::Use { object: object.unwrap(), flag: AttributeFlags::ENCRYPT },
                )
                .is_ok()
        };
        let (name, role) = ("bob".to_owned(), Role::CryptoUser);
        let shared = world.apply(alice, Command::ShareObject { handle, name, role, share: true });
        assert_eq!([is_usable(&world), shared.is_ok()], [level == 1; 2]);
        world.must(alice, write(&[], vec![put("key", "")], &[]));
        assert!(is_usable(&world));
        world.check();
    }
}

#[test]
fn owner_unlocks_only_a_locked_admin_and_only_once_for_each_signature() {
    let (mut world, _) = world(2);
    let other = world.another_admin("other");
    let lock = |world: &mut TestVault, name: &str, role| {
        for _ in 0..5 {
            world.must(Actor::Anonymous, Command::ChargeLogin { name: name.to_owned(), role });
        }
        let user = world.state.user_by_name(name).unwrap();
        Command::UnlockAdmin { user: user.id, epoch: user.epoch }
    };
    let of_alice = lock(&mut world, "alice", Role::CryptoUser);
    assert_eq!(ckr(world.apply(Actor::System, of_alice)), CKR_ACTION_PROHIBITED);
    let first = lock(&mut world, "admin", Role::Admin);
    assert!(world.apply(Actor::Anonymous, first.clone()).is_err());
    world.must(Actor::System, first.clone());
    let second = lock(&mut world, "admin", Role::Admin);
    assert_eq!(ckr(world.apply(Actor::System, first)), CKR_ACTION_PROHIBITED);
    world.must(other, Command::SetJoinPolicy { policy: JoinPolicy::Quorum { approvals: 2 } });
    assert_eq!(ckr(world.apply(Actor::System, second)), CKR_ACTION_PROHIBITED);
    world.check();
}
