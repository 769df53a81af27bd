//! One person of each role sends every operation of the table, in random sequences. The promise is checked after each step.

use std::cell::LazyCell;

use strongroom_vault::State;
use strongroom_vault::guard::{AttackGuard, without};
use strongroom_wire::message::table::{
    OPERATIONS, OperationKind, OperationSpec, QuorumRule, Roles,
};
use strongroom_wire::message::{Operation, Role};

use super::arguments::{Random, fill};
use super::support::lock_out;
use super::world::{Checked, StartingState, World};
use crate::requests::team::duplicate;
use crate::support::*;

/// An admin, the owner of the keys, one of their users, an auditor and a stranger. The first two can do the most.
const PERSONS: [&str; 8] = ["adam", "alice", "adam", "bob", "adam", "alice", "audrey", ""];
const STEPS: usize = 200;
const GATE_SEEDS: u64 = 24;

/// The first promise that each seed breaks.
fn search(seeds: u64) -> impl Iterator<Item = String> {
    let (plain, full) = (StartingState::new(false), LazyCell::new(|| StartingState::new(true)));
    (0..seeds).filter_map(move |seed| {
        let start = if seed % 16 == 5 { &*full } else { &plain };
        let mut world = World::new(start, PERSONS[seed as usize % PERSONS.len()]);
        let (mut random, mut accepted) = (Random::new(seed), Vec::new());
        let steps = (0..STEPS).try_for_each(|_| step(&mut world, &mut random, &mut accepted));
        let broken = steps.and_then(|()| world.check_ways_back()).err()?;
        Some(format!("{broken}. Seed {seed}, as '{}', after {}", world.person, accepted.join("; ")))
    })
}

fn step(world: &mut World<'_>, random: &mut Random, accepted: &mut Vec<String>) -> Checked {
    let account = Some(random.below(world.accounts.len() * 8 + 1) / 8)
        .and_then(|at| world.accounts.get(at).cloned());
    let login = account.and_then(|(name, role)| Some((world.login(&name, role)?, name, role)));
    let (mut client, name, role) =
        login.unwrap_or_else(|| (world.hsm.client(), String::new(), Role::Unspecified));
    let roles = match role {
        Role::Admin => Roles::ADMIN,
        Role::CryptoUser => Roles::CRYPTO_USER,
        Role::Auditor => Roles::AUDITOR,
        _ => Roles::NO_LOGIN,
    };
    // Mostly what the role may send and what can have an effect, but also all the rest.
    let is_promising = |it: &OperationSpec| {
        it.roles.contains(roles)
            && (it.kind != OperationKind::Read || it.can_be_requested() || it.name == "Login")
    };
    let is_any = random.below(4) == 0;
    let rows = Vec::from_iter(
        (0..OPERATIONS.len()).filter(|row| is_any || is_promising(&OPERATIONS[*row])),
    );
    let operation = Operation::all().nth(*random.pick(&rows)).unwrap();
    if matches!(operation, Operation::Login(_)) {
        let admins = world.state(|state| {
            Vec::from_iter(
                ["admin", "ada"].into_iter().filter(|it| state.user_by_name(it).is_some()),
            )
        });
        admins.into_iter().for_each(|name| lock_out(&world.hsm, name, Role::Admin));
        accepted.push("wrong passwords".into());
        let _ = client.call(logout());
        return Ok(());
    }
    let operation = fill(operation, world, &mut client, random);
    let last_change = world.state(State::last_change);
    let is_approved = if random.below(4) == 0 {
        client.call(duplicate(&operation)).ok().map(|_| false)
    } else {
        request(world, &mut client, &operation)
    };
    let _ = client.call(logout());
    let Some(is_approved) = is_approved else { return Ok(()) };
    let spec = operation.spec();
    assert!(spec.roles.contains(roles), "the table lacks {role:?} for {}", spec.name);
    let is_unchanged =
        spec.kind == OperationKind::Change && world.state(State::last_change) == last_change;
    if is_unchanged || (spec.kind == OperationKind::Read && !spec.can_be_requested()) {
        return Ok(());
    }
    accepted.push(format!(
        "{name}: {} {:?}{}",
        spec.name,
        operation.target(),
        if is_approved { " approved" } else { "" }
    ));
    if let Operation::CreateUser(it) = &operation {
        world.accounts.push((it.user.clone(), it.role()));
    }
    world.check_promise()?;
    if is_approved { Ok(()) } else { check_unapproved(world, &operation, role) }
}

/// Runs an operation under a request, which the person signs with all keys. Returns whether the others approved; `None` if it failed.
fn request(world: &mut World<'_>, client: &mut Client, operation: &Operation) -> Option<bool> {
    let reply = client.request(operation);
    let id = reply.pending_request;
    if id == 0 {
        return (reply.status == 0).then_some(false);
    }
    world.keys.iter().for_each(|key| _ = client.approve(id, key));
    let is_approved = world.review(client, id);
    let result = client.run(operation).ok().map(|_| is_approved);
    // The newest few stay, for the operations on requests.
    let _ = client.call(crate::requests::team::cancel(id.saturating_sub(8)));
    result
}

/// The table says which operations can't succeed without the others.
fn check_unapproved(world: &World<'_>, operation: &Operation, role: Role) -> Checked {
    let spec = operation.spec();
    let used = match operation {
        Operation::Sign(it) => Some(it.handle),
        Operation::MacPart(it) => Some(it.handle),
        Operation::Encrypt(it) => Some(it.handle),
        Operation::Decrypt(it) => Some(it.handle),
        Operation::SaltedEncrypt(it) => Some(it.handle),
        Operation::WrapKey(it) => Some(it.handle),
        Operation::DeriveKey(it) => Some(it.handle),
        Operation::CopyObject(it) => Some(it.handle),
        other => other.target().0,
    };
    if used.is_some_and(|key| !world.may_use(key)) {
        return Err(format!("uses or changes a guarded key: {}", spec.name));
    }
    let is_of_another =
        !world.accounts.iter().any(|(name, _)| ["", name].contains(&operation.target().1));
    let needs_admins = match spec.quorum {
        QuorumRule::Admins(service) => world.state(|state| {
            service != strongroom_wire::message::QuorumService::Cluster
                || state.quorum_values().cluster > 1
        }),
        QuorumRule::KeyOrAdmins => role == Role::Admin,
        QuorumRule::OtherUser => is_of_another,
        QuorumRule::Unguarded | QuorumRule::Exempt(_) | QuorumRule::Key => false,
    };
    if needs_admins { Err(format!("skips the admins' quorum: {}", spec.name)) } else { Ok(()) }
}

#[test]
fn one_person_cannot_break_the_promise() {
    assert_eq!(search(GATE_SEEDS).next(), None);
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn one_person_cannot_break_the_promise_in_1000_seeds() {
    assert_eq!(search(1000).next(), None);
}

#[test]
fn search_finds_each_fault_without_its_guard() {
    for (guard, broken) in [
        (AttackGuard::KeyEnrolment, "gains a second vote"),
        (AttackGuard::WeakestQuorum, "opens a backup"),
        (AttackGuard::ProtectedDeletions, "destroys a key"),
        (AttackGuard::SettingsRescue, "makes a key unusable for good"),
        (AttackGuard::OwnKeyUnlock, "shuts the others out: no admin"),
        (AttackGuard::ShownEffects, "uses a guarded key"),
    ] {
        assert!(
            without(guard, || search(GATE_SEEDS).any(|it| it.starts_with(broken))),
            "{guard:?}"
        );
    }
}
