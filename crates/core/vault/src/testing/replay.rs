//! The state machine as a whole: deterministic, total, and the same from its records.

use std::collections::{BTreeMap, BTreeSet};

use proptest::collection::vec;
use proptest::prelude::*;

use super::generate::entry;
use super::requests::TestRequests;
use super::{TestVault, verifier};
use crate::requests::RequestCommand;
use crate::{Actor, Command, Entry, LoginId, Personality, Role, UserId};

/// The state from which a log starts.
#[derive(Clone, Copy, Debug)]
enum InitialState {
    Token,
    CloudHsm,
    KeepsDeletedKeys,
    HasRequests,
}

/// Random entries, mostly by actors that are logged in, after a set-up that makes them matter.
fn log() -> impl Strategy<Value = (InitialState, Vec<Entry>)> {
    let starts = vec![
        InitialState::Token,
        InitialState::CloudHsm,
        InitialState::KeepsDeletedKeys,
        InitialState::HasRequests,
    ];
    (prop::sample::select(starts), vec(entry(), 0..120))
}

fn vault(start: InitialState) -> TestVault {
    match start {
        InitialState::Token => TestVault::token().0,
        InitialState::HasRequests => TestRequests::new().vault,
        InitialState::CloudHsm | InitialState::KeepsDeletedKeys => {
            let mut vault = TestVault::cloudhsm();
            let alice = vault.crypto_user("alice");
            let admin = vault.admin();
            if matches!(start, InitialState::KeepsDeletedKeys) {
                super::deletion::keep_for(&mut vault, admin, 60);
                for _ in 0..4 {
                    vault.object(alice, super::aes(Personality::CloudHsm));
                }
            }
            vault
        }
    }
}

/// The same entry by a login that is open, if it names one.
fn aimed(vault: &TestVault, mut entry: Entry) -> Entry {
    if of_the_cluster(&entry.command) && !entry.time_ms.is_multiple_of(8) {
        entry.actor = Actor::System;
    }
    let logins: Vec<_> = vault.state.logins().map(|login| login.id).collect();
    if let Actor::Login(LoginId(number)) = entry.actor
        && number % 8 != 0
        && !logins.is_empty()
    {
        entry.actor = Actor::Login(logins[number as usize % logins.len()]);
    }
    if let Command::CreateObjects { objects } = &mut entry.command {
        let owner = vault.user_of(entry.actor);
        for object in objects {
            if object.owner != UserId(5) {
                object.owner = owner;
            }
        }
    }
    entry
}

/// Whether only the HSMs themselves may do it.
fn of_the_cluster(command: &Command) -> bool {
    if let Command::Request(command) = command {
        return matches!(**command, RequestCommand::Expire(_));
    }
    matches!(
        command,
        Command::AddMember { .. }
            | Command::RequestJoin { .. }
            | Command::BeginLeave { .. }
            | Command::CancelLeave { .. }
            | Command::ReleaseMember { .. }
            | Command::RemoveMember { .. }
            | Command::UpdateMember { .. }
            | Command::SetQuota { .. }
            | Command::RaiseLevel { .. }
            | Command::RotateSecrets { .. }
            | Command::Remask { .. }
            | Command::MergeFailures { .. }
            | Command::Recovered { .. }
    )
}

/// The seeds differ from run to run, and the long form has more of them.
fn cases() -> u32 {
    if std::env::var("STRONGROOM_FULL").is_ok_and(|value| value == "1") { 1024 } else { 64 }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases()))]

    #[test]
    fn the_records_of_all_changes_make_the_same_state((start, entries) in log()) {
        let mut vault = vault(start);
        for entry in entries {
            let entry = aimed(&vault, entry);
            let _ = vault.apply_entry(entry);
        }
        vault.check();
    }

    #[test]
    fn the_same_log_gives_the_same_state_and_results((start, entries) in log()) {
        let (mut one, mut two) = (vault(start), vault(start));
        for entry in entries {
            let entry = aimed(&one, entry);
            prop_assert_eq!(one.apply_entry(entry.clone()), two.apply_entry(entry));
        }
        prop_assert_eq!(one.state.digest(), two.state.digest());
    }

    #[test]
    fn an_entry_that_is_not_of_a_set_up_cluster_changes_little(entries in vec(entry(), 1..60)) {
        let mut vault = TestVault::new();
        for entry in entries {
            let _ = vault.apply_entry(entry);
        }
        vault.check();
    }

    #[test]
    fn time_handles_and_numbers_never_go_back((start, entries) in log()) {
        let mut vault = vault(start);
        let mut before = vault.state.progress;
        for entry in entries {
            let entry = aimed(&vault, entry);
            let is_correction = vault.state.is_clock_correction(entry.time_ms);
            let _ = vault.apply_entry(entry);
            let now = vault.state.progress;
            prop_assert!(now.time_ms >= before.time_ms || (is_correction && vault.state.has_running_time()));
            prop_assert!(now.running_ms >= before.running_ms);
            prop_assert!(now.next_handle >= before.next_handle);
            prop_assert!(now.next_user >= before.next_user);
            prop_assert!(now.next_node >= before.next_node);
            prop_assert!(now.applied > before.applied);
            before = now;
        }
    }

    #[test]
    fn a_revoked_device_stays_out_and_epochs_never_go_back((start, entries) in log()) {
        let mut vault = vault(start);
        let marks = |state: &crate::State| {
            [
                state.secrets_epoch(),
                state.generation(),
                state.certified_generation(),
                state.fence(),
                state.topology_version().0,
                state.level().into(),
            ]
        };
        let (mut revoked, mut before) = (BTreeSet::new(), marks(&vault.state));
        let (mut given, mut hsms) = (BTreeMap::new(), 0);
        for entry in entries {
            let entry = aimed(&vault, entry);
            let _ = vault.apply_entry(entry);
            let state = &vault.state;
            prop_assert!(revoked.iter().all(|key| state.is_revoked(key)));
            revoked.extend(state.revoked().copied());
            for member in state.members() {
                prop_assert!(!revoked.contains(&member.fingerprint()));
                // A number is one device's for ever.
                let key = given.entry(member.node).or_insert_with(|| member.device_key.clone());
                prop_assert_eq!(key, &member.device_key);
            }
            let now = marks(state);
            prop_assert!(now.iter().zip(before).all(|(now, before)| *now >= before));
            before = now;
            // The last HSM with the keys never leaves.
            let present = state.members().filter(|member| !member.witness).count();
            prop_assert!(present > 0 || hsms == 0);
            hsms = present;
        }
        vault.check();
    }

    #[test]
    fn a_cluster_in_use_always_has_an_admin((start, entries) in log()) {
        let mut vault = vault(start);
        for entry in entries {
            let entry = aimed(&vault, entry);
            let _ = vault.apply_entry(entry);
            prop_assert!(vault.state.users().any(|user| user.role == Role::Admin));
        }
    }
}

#[test]
fn an_entry_is_not_applied_twice() {
    let mut vault = TestVault::cloudhsm();
    let entry = Entry {
        time_ms: 5,
        client: crate::ClientId::default(),
        sequence: 0,
        lowest_unanswered: 0,
        actor: Actor::System,
        command: Command::ActivateCluster { verifier: verifier("x") },
    };
    let before = vault.state.digest();
    let (result, changes) = vault.state.apply(vault.state.applied(), entry);
    assert!(result.is_err());
    assert!(changes.is_empty());
    assert_eq!(vault.state.digest(), before);
}
