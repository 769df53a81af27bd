//! A cluster that has turned quorum tokens off.

use cryptoki_sys::*;
use strongroom_wire::message::{ChangePassword, GenerateQuorumToken, Operation, QuorumService};

use super::team::*;
use crate::quorum::{approval, cmac, token};
use crate::support::*;

fn drop_signing_key(name: &str) -> Operation {
    let mut change = ChangePassword::default();
    (change.user, change.role) = (name.to_owned(), role(name).into());
    (change.password, change.deregister_quorum) = (PASSWORD.to_vec(), true);
    Operation::ChangePassword(change)
}

#[test]
fn enforcement_needs_an_admin_both_values_and_enough_keys() {
    for service in [QuorumService::User, QuorumService::Quorum] {
        let mut admin = QuorumFixture::new().login("admin");
        admin.done(quorum_value(service, 2));
        admin.assert_refused(&enforce(true), "values of at least 2");
    }
    let team = QuorumFixture::with_admin_quorums();
    team.login("alice").assert_refused(&enforce(true), "only an admin");
    team.login("adam").done(drop_signing_key("adam"));
    // Two admins with one key have one vote.
    ApproverKey::of("admin").register(&mut team.login("ada")).unwrap();
    team.login("admin").assert_refused(&enforce(true), "only 1 would have a key");
}

#[test]
fn enforcement_refuses_tokens_until_it_is_turned_off() {
    let team = QuorumFixture::with_admin_quorums();
    let (key, mut alice) = (team.key(shared(2, 2)), team.login("alice"));
    rsa_key(0).register(&mut alice);
    rsa_key(1).register(&mut team.login("bob"));
    let signed = |alice: &mut Client| {
        let data = token(alice, QuorumService::KeyUsage, key);
        vec![approval(data, &[("alice", rsa_key(0)), ("bob", rsa_key(1))])]
    };
    let earlier = signed(&mut alice);
    team.run("admin", &enforce(true));
    alice.approvals.clone_from(&earlier);
    alice.assert_refused(&cmac(key), "takes no quorum tokens");
    let generate = GenerateQuorumToken { service: QuorumService::User.into(), handle: 0 };
    let generate = Operation::GenerateQuorumToken(generate);
    team.login("admin").assert_refused(&generate, "takes no quorum tokens");

    team.run("admin", &enforce(false));
    alice.approvals = earlier;
    assert_eq!(alice.refused(cmac(key)), CKR_KEY_FUNCTION_NOT_PERMITTED);
    alice.approvals = signed(&mut alice);
    alice.bytes(cmac(key));
}

#[test]
fn deleting_a_key_needs_its_higher_value() {
    let team = QuorumFixture::enforcing();
    let mut alice = team.login("alice");
    for (manage_quorum, use_quorum) in [(1, 3), (3, 2)] {
        let key = team.key(shared(manage_quorum, use_quorum));
        assert_eq!(alice.refused(destroy(key)), CKR_KEY_FUNCTION_NOT_PERMITTED);
        let id = alice.file(&destroy(key));
        assert_eq!(alice.request_info(id).missing, 3);
        alice.approve_fully(id);
        alice.run(&destroy(key)).unwrap();
    }
    alice.done(destroy(team.key(shared(1, 1))));
}

#[test]
fn enforcement_keeps_its_values_and_enough_admins() {
    let team = QuorumFixture::enforcing();
    let mut admin = team.login("admin");
    for service in [QuorumService::User, QuorumService::Quorum, QuorumService::Cluster] {
        admin.assert_refused(&quorum_value(service, 1), "of at least 2");
    }
    team.run("admin", &drop_signing_key("adam"));
    admin.assert_refused(&quorum_value(QuorumService::Cluster, 3), "only 2 would have a key");
    admin.assert_refused(&delete_user("ada"), "only 1 would have a key");
    team.login("ada").assert_refused(&drop_signing_key("ada"), "only 1 would have a key");
}
