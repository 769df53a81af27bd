//! Ways to spend a request's approvals on something that its approvers have not read, or to do without them.

use std::sync::{Arc, Mutex};

use cryptoki_sys::*;
use strongroom_engine::Options;
use strongroom_vault::guard::AttackGuard;
use strongroom_vault::requests::signed_message;
use strongroom_vault::{
    Command, CommittedEntry, Entry, LogIndex, ObjectId, ReplicationError, Replicator, SharedState,
};
use strongroom_wire::message::{ApproveRequest, Operation, QuorumService, Role};

use super::{CANARY, is_refused_only_by};
use crate::quorum::{approval, cmac, token};
use crate::requests::team::*;
use crate::support::*;

/// The code of an operation that has filed a request of its own, and waits.
const WAITS: u64 = CKR_ACTION_PROHIBITED;

/// The canary stands for an operation that should not have run.
fn forbidden(client: &mut Client, operation: &Operation) -> Result<Vec<u8>, u64> {
    client.run(operation).map(|_| CANARY.to_vec()).map_err(|refused| refused.status)
}

/// A replicator that lets something happen after its HSM has checked a request, and before the log spends it.
struct RacingReplicator {
    memory: Arc<Memory>,
    race: Mutex<Option<Box<dyn FnOnce() + Send>>>,
}

impl Replicator for RacingReplicator {
    fn propose(&self, entry: Entry) -> Result<CommittedEntry, ReplicationError> {
        if matches!(entry.command, Command::Requested { .. }) {
            self.race.lock().unwrap().take().expect("one request is spent")();
        }
        self.memory.propose(entry)
    }

    fn read_barrier(&self) -> Result<LogIndex, ReplicationError> {
        self.memory.read_barrier()
    }

    fn state(&self) -> &SharedState {
        self.memory.state()
    }

    fn blob(&self, id: ObjectId) -> Result<Option<Vec<u8>>, ReplicationError> {
        self.memory.blob(id)
    }
}

/// A second HSM, which loses a race against `race`.
fn slower_hsm(team: &QuorumFixture, race: impl FnOnce() + Send + 'static) -> Hsm {
    let memory = || Arc::clone(&team.hsm.memory);
    let replicator = RacingReplicator { memory: memory(), race: Mutex::new(Some(Box::new(race))) };
    Hsm::of(memory(), Arc::new(replicator), Options::default())
}

#[test]
fn request_is_not_spent_on_another_argument() {
    for instead in [create_user("dave", Role::Admin), delete_user("bob")] {
        is_refused_only_by(AttackGuard::RequestArguments, WAITS, || {
            let mut admin = QuorumFixture::with_admin_quorums().login("admin");
            admin.file_approved(&delete_user("mallory"));
            forbidden(&mut admin, &instead)
        });
    }
}

#[test]
fn request_is_not_spent_on_another_key() {
    is_refused_only_by(AttackGuard::RequestArguments, WAITS, || {
        let team = QuorumFixture::new();
        let ([test, production], mut alice) =
            ([0; 2].map(|_| team.key(shared(2, 2))), team.login("alice"));
        alice.file_approved(&share(test, "mallory", true));
        forbidden(&mut alice, &share(production, "mallory", true))
    });
}

#[test]
fn request_is_not_spent_on_another_digest() {
    is_refused_only_by(AttackGuard::RequestArguments, WAITS, || {
        let mut alice = QuorumFixture::new().login("alice");
        alice.access = Some(shared(2, 2));
        let (_, key) = alice.pair(p256());
        alice.file_approved(&sign(key, mechanism(CKM_ECDSA), &[1; 32]));
        forbidden(&mut alice, &sign(key, mechanism(CKM_ECDSA), &[2; 32]))
    });
}

#[test]
fn request_is_not_spent_by_another_user() {
    is_refused_only_by(AttackGuard::RequestRequester, WAITS, || {
        let team = QuorumFixture::new();
        let operation = decrypt(team.key(shared(2, 2)), mechanism(CKM_AES_ECB), &[7; 16]);
        team.login("alice").file_approved(&operation);
        forbidden(&mut team.login("bob"), &operation)
    });
}

/// Signatures for a request of admin's in `first` are delivered for an equal one in `second`.
fn replay_signatures(first: &QuorumFixture, second: &QuorumFixture) -> Result<Vec<u8>, u64> {
    let operation = change_password("bob", Role::CryptoUser, None, b"the admin's choice");
    let (mut here, mut there) = (first.login("admin"), second.login("admin"));
    let id = here.file_approved(&operation);
    let signed = here.request_info(id);
    here.run(&operation).unwrap();
    let id = there.file(&operation);
    for name in ["admin", "ada"] {
        there.deliver(ApproveRequest { id, ..ApproverKey::of(name).approval(&signed) })?;
    }
    forbidden(&mut there, &operation)
}

#[test]
fn signature_from_another_cluster_is_invalid() {
    is_refused_only_by(AttackGuard::RequestIdentity, CKR_SIGNATURE_INVALID, || {
        replay_signatures(
            &QuorumFixture::with_admin_quorums(),
            &QuorumFixture::with_admin_quorums(),
        )
    });
}

#[test]
fn signature_for_an_equal_request_is_invalid() {
    is_refused_only_by(AttackGuard::RequestIdentity, CKR_SIGNATURE_INVALID, || {
        let team = QuorumFixture::with_admin_quorums();
        replay_signatures(&team, &team)
    });
}

#[test]
fn request_does_not_run_twice() {
    for is_retry in [false, true] {
        is_refused_only_by(AttackGuard::RequestSingleUse, WAITS, || {
            let team = QuorumFixture::new();
            let (key, mut alice) = (team.key(shared(2, 2)), team.login("alice"));
            alice.file_approved(&cmac(key));
            alice.run(&cmac(key)).unwrap();
            alice.sequence -= u64::from(is_retry);
            forbidden(&mut alice, &cmac(key))
        });
    }
}

#[test]
fn request_does_not_run_on_two_hsms_at_once() {
    is_refused_only_by(AttackGuard::RequestSingleUse, CKR_FUNCTION_FAILED, || {
        let team = QuorumFixture::new();
        let (key, mut alice) = (team.key(shared(2, 2)), team.login("alice"));
        alice.file_approved(&cmac(key));
        let slower = slower_hsm(&team, move || drop(alice.run(&cmac(key)).unwrap()));
        forbidden(&mut slower.alice(), &cmac(key))
    });
}

#[test]
fn approval_of_a_deleted_admin_does_not_count() {
    is_refused_only_by(AttackGuard::RequestApprovals, WAITS, || {
        let team = QuorumFixture::with_admin_quorums();
        let (mut admin, operation) = (team.login("admin"), create_user("dave", Role::Admin));
        let id = admin.file(&operation);
        for name in ["admin", "adam"] {
            admin.approve(id, &ApproverKey::of(name)).unwrap();
        }
        team.run("admin", &delete_user("adam"));
        forbidden(&mut admin, &operation)
    });
}

#[test]
fn approver_who_is_removed_during_the_run_does_not_count() {
    is_refused_only_by(AttackGuard::RequestApprovals, CKR_KEY_FUNCTION_NOT_PERMITTED, || {
        let team = QuorumFixture::new();
        let (key, mut alice) = (team.key(shared(1, 2)), team.login("alice"));
        let id = alice.file_approved(&cmac(key));
        assert_eq!(alice.request_info(id).quorums[0].approved_by, ["alice", "bob"]);
        let slower = slower_hsm(&team, move || alice.done(share(key, "bob", false)));
        forbidden(&mut slower.alice(), &cmac(key))
    });
}

#[test]
fn admin_gains_no_vote_by_taking_over_named_approvers() {
    is_refused_only_by(AttackGuard::PinnedApproverKeys, CKR_ACTION_PROHIBITED, || {
        let team = QuorumFixture::new();
        let key = team.key(named(&["bob", "carol"]));
        let take_over = |name| {
            let (password, mut client) = (b"the admin's choice", team.hsm.client());
            team.login("admin").done(change_password(name, Role::CryptoUser, None, password));
            client.log_in(name, Role::CryptoUser, password).unwrap();
            client
        };
        let mut owner = take_over("alice");
        let id = owner.file(&cmac(key));
        for name in ["bob", "carol"] {
            let own_key = ApproverKey::of(&format!("the admin's key for {name}"));
            own_key.register(&mut take_over(name)).unwrap();
            owner.approve(id, &own_key)?;
        }
        forbidden(&mut owner, &cmac(key))
    });
}

#[test]
fn signature_by_the_scheme_of_tokens_and_mfa_is_invalid() {
    let team = QuorumFixture::new();
    let (key, mut bob) = (team.key(shared(2, 2)), team.login("bob"));
    rsa_key(0).register(&mut bob);
    let id = bob.file(&cmac(key));
    let request = bob.request_info(id);
    let valid = ApproverKey::Rsa(rsa_key(0)).approval(&request);
    let signature = rsa_key(0).sign(&signed_message(&request.statement));
    let blind = ApproveRequest { signature, ..valid.clone() };
    assert_eq!(bob.deliver(blind), Err(CKR_SIGNATURE_INVALID));
    bob.deliver(valid).unwrap();
}

#[test]
fn token_does_not_replace_approvers_or_delete_a_key() {
    let team = QuorumFixture::new();
    let signers = [("dave", rsa_key(0)), ("erin", rsa_key(1))];
    for (name, signer) in signers {
        team.login("admin").done(create_user(name, Role::CryptoUser));
        signer.register(&mut team.login(name));
    }
    let (key, mut alice) = (team.key(named(&["dave", "erin"])), team.login("alice"));
    let signed = vec![approval(token(&mut alice, QuorumService::KeyManagement, key), &signers)];
    for operation in [set_approvers(key, &["alice", "mallory"], &[]), destroy(key)] {
        alice.approvals.clone_from(&signed);
        alice.assert_refused(&operation, "a token can't approve this");
    }
    alice.approvals = signed;
    alice.done(share(key, "bob", true));
}
