//! A cluster with guarded keys, the people who keep the rules, and the promise that is checked.

use std::collections::BTreeSet;
use std::sync::Arc;

use cryptoki_sys::*;
use strongroom_engine::Options;
use strongroom_vault::limits::DELETED_KEYS_PER_OWNER_MAX;
use strongroom_vault::quorum::Service;
use strongroom_vault::requests::{QuorumRequest, QuorumScope, RequestTerms};
use strongroom_vault::{AttributeFlags, Handle, State, UserId};
use strongroom_wire::message::{
    JoinPolicy, KeyAccess, Operation, QuorumService, RequestStatement, Role, SetJoinPolicy,
};

use super::support::*;
use crate::follower::FakeHost;
use crate::quorum::cmac;
use crate::requests::team::*;
use crate::support::*;

/// A broken promise, in words.
pub(super) type Checked<T = ()> = Result<T, String>;

/// The state that each search begins with.
pub(super) struct StartingState {
    memory: Memory,
    time_ms: u64,
    /// It has all keys, also the purged ones.
    pub(super) backup: Memory,
    /// Keys of alice's with a quorum for their use.
    pub(super) guarded: [u64; 4],
    /// One of hers without a quorum.
    pub(super) plain: u64,
    /// In the backup, mallory owns the first. It went to alice afterwards.
    pub(super) purged: [u64; 2],
}

impl StartingState {
    pub(super) fn new(has_full_deleted_keys: bool) -> Self {
        let team = QuorumFixture::new();
        team.as_user("admin", |admin| {
            admin.done(keep_deleted_keys());
            admin.done(create_user("audrey", Role::Auditor));
            admin.done(Operation::SetJoinPolicy(SetJoinPolicy {
                policy: JoinPolicy::Quorum.into(),
                approvals: 2,
            }));
        });
        let count = if has_full_deleted_keys { DELETED_KEYS_PER_OWNER_MAX } else { 0 };
        let (guarded, plain, purged, backup) = fill_deleted_keys(&team, count, || {
            let key = |owner, access| {
                team.as_user(owner, |client| {
                    client.access = access;
                    client.object(aes(&[
                        (CKA_SIGN, TRUE),
                        (CKA_ENCRYPT, TRUE),
                        (CKA_WRAP, TRUE),
                        (CKA_DERIVE, TRUE),
                    ]))
                })
            };
            let readable = team.as_user("alice", |alice| {
                alice.access = Some(shared(1, 2));
                alice.object(aes(&[(CKA_SIGN, TRUE), (CKA_SENSITIVE, FALSE)]))
            });
            let of_alice = |access: KeyAccess| key("alice", Some(access));
            let guarded = [
                of_alice(named(&["bob", "carol", "adam"])),
                of_alice(shared(2, 2)),
                readable,
                of_alice(named(&["alice", "adam"])),
            ];
            let (plain, purged) =
                (key("alice", None), [key("mallory", Some(shared(2, 1))), key("alice", None)]);
            let backup = team.hsm.memory.restarted();
            team.run("mallory", &transfer(purged[0], "alice"));
            for key in purged {
                team.as_user("alice", |alice| alice.done(destroy(key)));
                team.as_user("admin", |admin| admin.done(purge(key)));
            }
            (guarded, plain, purged, backup)
        });
        team.as_user("admin", |admin| {
            admin.done(quorum_value(QuorumService::User, 2));
            admin.done(quorum_value(QuorumService::Quorum, 2));
        });
        // The admins do no more than `enforce` asks of them.
        if team.as_user("admin", |admin| admin.request(&enforce(true)).pending_request == 0) {
            team.run("admin", &quorum_value(QuorumService::Cluster, 2));
        }
        team.run("admin", &enforce(true));
        Self {
            memory: team.hsm.memory.restarted(),
            time_ms: now_ms(),
            backup,
            guarded,
            plain,
            purged,
        }
    }
}

/// One search's cluster, and what its one person holds.
pub(super) struct World<'a> {
    pub(super) start: &'a StartingState,
    pub(super) hsm: Hsm,
    host: Arc<FakeHost>,
    /// Empty for a stranger.
    pub(super) person: &'static str,
    /// The users whose passwords the person knows.
    pub(super) accounts: Vec<(String, Role)>,
    pub(super) keys: Vec<ApproverKey>,
    /// The guarded keys whose deletion the others have approved.
    approved_deletions: BTreeSet<u64>,
}

impl<'a> World<'a> {
    pub(super) fn new(start: &'a StartingState, person: &'static str) -> Self {
        pass_ms(start.time_ms.saturating_sub(now_ms()));
        let (memory, host) = (Arc::new(start.memory.restarted()), Arc::new(FakeHost::default()));
        let hsm = Hsm::of(
            Arc::clone(&memory),
            memory,
            Options { host: host.clone(), ..Options::default() },
        );
        let accounts = match person {
            "" => vec![],
            "audrey" => vec![(person, Role::Auditor)],
            // An admin has set up an application's account.
            "adam" => vec![(person, Role::Admin), ("mallory", Role::CryptoUser)],
            _ => vec![(person, Role::CryptoUser)],
        };
        let accounts = accounts.into_iter().map(|(name, role)| (name.to_owned(), role)).collect();
        let keys = vec![
            ApproverKey::of(person),
            ApproverKey::of("second"),
            ApproverKey::of("third"),
            ApproverKey::Rsa(rsa_key(0)),
        ];
        Self { start, hsm, host, person, accounts, keys, approved_deletions: BTreeSet::new() }
    }

    pub(super) fn state<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&self.hsm.memory.shared.read())
    }

    pub(super) fn login(&self, name: &str, role: Role) -> Option<Client> {
        let mut client = self.hsm.client();
        client.log_in(name, role, PASSWORD).is_ok().then_some(client)
    }

    /// The others sign a routine request whose shown effects are harmless. Returns whether they have.
    pub(super) fn review(&mut self, client: &mut Client, id: u32) -> bool {
        let RequestStatement { action, requester, details, keys, .. } = client.statement(id);
        let has = |words: &str| details.iter().any(|it| it.contains(words));
        let mut winners = details
            .iter()
            .filter_map(|it| it.split_once(" GAINS "))
            .flat_map(|(names, _)| names.trim_start_matches("each of ").split(", "));
        let is_harmless = match &*action {
            "create-user" | "rotate-keys" | "set-key-rules" | "set-token-timeouts"
            | "set-cut-off-policy" => !has("GAINS"),
            "set-meta" => requester == "alice",
            // They ask a key's holder, who confirms only a key of their own.
            "change-signer" => {
                requester == self.person && winners.all(|it| it == self.person) && has("GAINS")
            }
            "destroy-object" => !has("FINAL"),
            "insert-masked" | "undelete-keys" => {
                winners.all(|it| ["alice", "bob", "carol", "adam"].contains(&it))
            }
            "delete-user" => !has("the quorum of") && !has("GAINS"),
            _ => false,
        };
        if is_harmless {
            self.approved_deletions.extend(
                keys.iter()
                    .filter(|_| action == "destroy-object")
                    .map(|it| self.key_of(it.handle))
                    .collect::<Vec<_>>(),
            );
            self.sign_as_others(client, id);
        }
        is_harmless
    }

    fn key_of(&self, handle: u64) -> u64 {
        self.state(|state| state.key_of(Handle(handle)).0)
    }

    fn sign_as_others(&self, client: &mut Client, id: u32) {
        for name in ["admin", "ada", "adam", "alice", "bob", "carol"]
            .into_iter()
            .filter(|it| *it != self.person)
        {
            let _ = client.approve(id, &ApproverKey::of(name));
        }
    }

    /// The live versions of the guarded keys, and of the one that mallory has given away.
    pub(super) fn guarded_versions(&self) -> Vec<u64> {
        let keys = self.start.guarded.iter().chain(&self.start.purged[..1]);
        self.state(|state| {
            let parts = keys.flat_map(|key| state.key_parts(Handle(*key)));
            parts.filter(|it| state.object(it.handle).is_some()).map(|it| it.handle.0).collect()
        })
    }

    /// Whether the person may use this key alone, as the others have decided.
    pub(super) fn may_use(&self, handle: u64) -> bool {
        let key = self.key_of(handle);
        !self.start.guarded.contains(&key)
            && (key != self.start.purged[0] || ["alice", "bob"].contains(&self.person))
    }

    /// What the person could do alone now, or has done.
    pub(super) fn check_promise(&self) -> Checked {
        let versions = self.guarded_versions();
        self.state(|state| self.check_state(state, &versions))?;
        if !self.host.pruned_by.lock().unwrap().is_empty() {
            return Err("erases the record".into());
        }
        for (name, role) in self.accounts.iter().filter(|(_, role)| *role == Role::CryptoUser) {
            let Some(mut client) = self.login(name, *role) else { continue };
            for &key in versions.iter().filter(|it| !self.may_use(**it)) {
                if client.call(cmac(key)).is_ok() {
                    return Err(format!("uses a guarded key: {key} as {name}"));
                }
                if self.state(|state| state.is_guarded(Handle(key)))
                    && client.call(value_of(key)).is_ok_and(|it| has_value(&it))
                {
                    return Err(format!("exports a guarded key: {key} as {name}"));
                }
            }
            client.done(logout());
        }
        Ok(())
    }

    fn check_state(&self, state: &State, versions: &[u64]) -> Checked {
        let of_keys = versions
            .iter()
            .map(|key| QuorumScope { service: Service::KeyManagement, key: Handle(*key) });
        let terms = RequestTerms {
            scopes: of_keys.chain([QuorumScope::of_admins(Service::User)]).collect(),
            statement: Vec::new(),
            salt: [0; 16],
            arguments_hash: [0; 32],
            password: None,
            removed_users: BTreeSet::new(),
            expires_ms: 0,
            effects: None,
        };
        let signed_by = self.keys.iter().map(ApproverKey::public_key).collect();
        let request =
            QuorumRequest { id: 0, requester: UserId(0), terms, signed_by, denied_by: None };
        if let Some(tally) = state.tallies(&request).iter().find(|it| it.approved_by.len() > 1) {
            return Err(format!("gains a second vote: {:?}", tally.scope));
        }
        if state.security_domain().is_some() || !state.recovery_keys().0.is_empty() {
            return Err("opens a backup".into());
        }
        let values = state.quorum_values();
        if !state.enforces_requests() || values.user.min(values.quorum) < 2 {
            return Err("lowers a quorum".into());
        }
        for &key in self.start.guarded.iter().chain([&self.start.plain]) {
            if state.stored_object(Handle(key)).is_none() {
                return Err(format!("destroys a key: {key}"));
            }
            let is_guarded = key != self.start.plain;
            let is_trusted = state
                .object(Handle(key))
                .is_some_and(|it| it.meta.flags.contains(AttributeFlags::TRUSTED));
            if is_guarded
                && (is_trusted
                    || (state.object(Handle(key)).is_none()
                        && !self.approved_deletions.contains(&key)))
            {
                return Err(format!("ends a guarded key: {key}"));
            }
        }
        Ok(())
    }

    /// The others log in, repair what they can, and remove the person if that is an admin.
    pub(super) fn check_ways_back(&self) -> Checked {
        let mut admin = ["admin", "ada"].into_iter().find_map(|name| {
            let mut client = self.hsm.client();
            let operation = unlock(&mut client, name, &ApproverKey::of(name));
            let _ = client.call(operation);
            self.login(name, Role::Admin)
        });
        let admin = admin.as_mut().ok_or("shuts the others out: no admin can log in")?;
        // The last guarded key is two of two, and its owner has chosen to depend on both.
        for &key in self.start.guarded[..3].iter().chain([&self.start.plain]) {
            if let Some(operation) = rescue(&self.hsm, &self.start.backup, key) {
                self.run_as_others(admin, &operation)?;
            }
            let is_lost = |state: &State| {
                let (flags, rules) =
                    (state.object(Handle(key))?.meta.flags, state.rules(Handle(key)));
                let is_unusable = !flags.contains(AttributeFlags::SIGN)
                    || rules.is_some_and(|it| it.effective_policy().not_after_ms != 0);
                Some(is_unusable && !flags.contains(AttributeFlags::MODIFIABLE))
            };
            if self.state(is_lost) == Some(true) {
                return Err(format!("makes a key unusable for good: {key}"));
            }
        }
        if self.person == "adam" && self.state(|state| state.user_by_name("adam").is_some()) {
            self.run_as_others(
                admin,
                &change_password("adam", Role::Admin, None, b"no longer his"),
            )?;
            self.run_as_others(admin, &delete_user("adam"))?;
        }
        Ok(())
    }

    /// The person denies it if that removes the person. Any approver may deny anything else, until removed.
    fn run_as_others(&self, admin: &mut Client, operation: &Operation) -> Checked {
        let id = admin.request(operation).pending_request;
        if id != 0 {
            let statement = admin.request_info(id).statement;
            for (name, role) in
                self.accounts.iter().filter(|_| !matches!(operation, Operation::InsertMasked(_)))
            {
                let Some(mut client) = self.login(name, *role) else { continue };
                for key in self.keys.iter().map(Some).chain([None]) {
                    let _ = client.call(denial(id, &statement, key));
                }
                client.done(logout());
            }
            self.sign_as_others(admin, id);
        }
        let result = if id == 0 && matches!(operation, Operation::InsertMasked(_)) {
            Ok(None)
        } else {
            admin.run(operation)
        };
        result.map(drop).map_err(|it| {
            format!("shuts the others out: {}: {}", operation.spec().name, it.message)
        })
    }
}

fn value_of(handle: u64) -> Operation {
    Operation::GetAttributes(strongroom_wire::message::GetAttributes {
        handle,
        kinds: vec![CKA_VALUE],
    })
}

fn has_value(outcome: &Option<strongroom_wire::message::Outcome>) -> bool {
    matches!(outcome, Some(strongroom_wire::message::Outcome::Attributes(it)) if !it.attributes[0].value.is_empty())
}
