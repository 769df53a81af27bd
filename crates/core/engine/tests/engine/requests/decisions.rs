//! How a request ends without running, who sees it, and how many there can be.

use cryptoki_sys::*;
use strongroom_vault::limits::REQUESTS_PER_USER_MAX;
use strongroom_wire::limits::{REQUEST_REASON_BYTES_MAX, REQUEST_SECONDS_MAX};
use strongroom_wire::message::{DenyRequest, Operation, RequestIntent, Role};

use super::team::*;
use crate::quorum::cmac;
use crate::support::*;

const DAY_MS: u64 = 86_400_000;

fn deny(id: u32) -> Operation {
    Operation::DenyRequest(DenyRequest { id, public_key: Vec::new(), signature: Vec::new() })
}

#[test]
fn request_expires_after_a_day_and_housekeeping_removes_it() {
    let team = QuorumFixture::new();
    let key = team.key(shared(2, 2));
    let id = team.login("alice").file_approved(&cmac(key));
    pass_ms(DAY_MS - 1);
    team.hsm.engine.housekeeping();
    let mut alice = team.login("alice");
    let late = ApproverKey::of("carol").approval(&alice.request_info(id));

    pass_ms(1);
    assert!(alice.requests(0).requests.is_empty());
    assert_eq!(alice.deliver(late), Err(CKR_FUNCTION_FAILED));
    let next = alice.file(&cmac(key));
    assert_eq!(team.stored_requests(), [id, next]);
    team.hsm.engine.housekeeping();
    assert_eq!(team.stored_requests(), [next]);
}

#[test]
fn approved_request_survives_a_restart() {
    let team = QuorumFixture::new();
    let key = team.key(named(&["bob", "carol"]));
    team.login("alice").file_approved(&cmac(key));
    team.hsm.restart().alice().run(&cmac(key)).unwrap();
}

#[test]
fn retry_of_a_requested_change_gets_its_first_result() {
    let team = QuorumFixture::with_admin_quorums();
    let (mut admin, create) = (team.login("admin"), create_user("dave", Role::CryptoUser));
    admin.file_approved(&create);
    admin.run(&create).unwrap();
    admin.sequence -= 1;
    admin.run(&create).unwrap();
    assert!(team.stored_requests().is_empty());
}

#[test]
fn user_can_have_32_requests() {
    let team = QuorumFixture::new();
    let (key, mut alice) = (team.key(shared(2, 2)), team.login("alice"));
    let ids = [0; REQUESTS_PER_USER_MAX].map(|_| alice.file_another(&cmac(key)));
    alice.assert_refused(&share(key, "mallory", true), "32 open requests");
    let mut bob = team.login("bob");
    bob.file(&cmac(key));

    alice.done(cancel(ids[0]));
    alice.file(&share(key, "mallory", true));
    bob.done(deny(ids[1]));
    alice.file(&share(key, "bob", false));
    assert!(!team.stored_requests().contains(&ids[1]), "a denied request makes room");
    alice.assert_refused(&share(key, "carol", false), "32 open requests");
}

#[test]
fn reason_and_lifetime_are_bounded() {
    let team = QuorumFixture::new();
    let (key, mut alice) = (team.key(shared(2, 2)), team.login("alice"));
    let intent = |bytes, lifetime_seconds| {
        Some(RequestIntent {
            reason: "x".repeat(bytes),
            lifetime_seconds,
            id: None,
            is_of_program: false,
            only_finds: false,
        })
    };
    for wrong in [intent(REQUEST_REASON_BYTES_MAX + 1, 0), intent(0, REQUEST_SECONDS_MAX + 1)] {
        alice.intent = wrong;
        alice.assert_refused(&cmac(key), "up to 30 days");
    }
    alice.intent = intent(REQUEST_REASON_BYTES_MAX, REQUEST_SECONDS_MAX);
    alice.file(&cmac(key));
}

#[test]
fn denial_holds_until_the_requester_cancels() {
    let team = QuorumFixture::new();
    let (key, mut alice) = (team.key(named(&["bob", "carol", "ada"])), team.login("alice"));
    let (id, mut ada) = (alice.file_approved(&cmac(key)), team.login("ada"));
    assert_eq!(alice.refused(deny(id)), CKR_ACTION_PROHIBITED);
    assert_eq!(ada.refused(cancel(id)), CKR_ACTION_PROHIBITED);

    ada.done(deny(id));
    assert_eq!(alice.request_info(id).denied_by, "ada");
    assert_eq!(alice.request(&cmac(key)).status, CKR_FUNCTION_REJECTED);
    assert_eq!(ada.approve(id, &ApproverKey::of("ada")), Err(CKR_FUNCTION_REJECTED));

    alice.done(cancel(id));
    let next = alice.file(&cmac(key));
    assert_eq!((next, alice.request_info(next).missing), (id + 1, 2));
}

#[test]
fn user_cannot_deny_its_own_removal() {
    let team = QuorumFixture::with_admin_quorums();
    let (by_users, by_names) = (team.key(shared(2, 2)), team.key(named(&["bob", "carol", "ada"])));
    let reset = change_password("adam", Role::Admin, None, b"another password");
    for (requester, operation, removed, other) in [
        ("admin", delete_user("adam"), "adam", "ada"),
        ("admin", reset, "adam", "ada"),
        ("alice", share(by_users, "bob", false), "bob", "carol"),
        ("alice", set_approvers(by_names, &["carol", "ada"], &[]), "bob", "carol"),
    ] {
        let id = team.login(requester).file(&operation);
        team.as_user(removed, |client| client.assert_refused(&deny(id), "your own vote"));
        team.login(other).done(deny(id));
    }
}

#[test]
fn others_only_learn_the_number_of_requests() {
    let team = QuorumFixture::new();
    let (key, mut alice) = (team.key(shared(2, 2)), team.login("alice"));
    let id = alice.file(&cmac(key));
    let approval = ApproverKey::of("bob").approval(&alice.request_info(id));
    for name in ["mallory", "admin"] {
        let mut stranger = team.login(name);
        let reply = stranger.requests(0);
        assert_eq!((reply.requests.len(), reply.others), (0, 1));
        for operation in [deny(id), cancel(id), Operation::ApproveRequest(approval.clone())] {
            stranger.assert_refused(&operation, "you have no request");
        }
    }
}

#[test]
fn request_ends_with_its_key_or_its_requester() {
    let team = QuorumFixture::new();
    let key = team.key(shared(2, 2));
    let [hers, _] = ["alice", "bob"].map(|name| team.as_user(name, |it| it.file(&cmac(key))));
    team.login("admin").done(delete_user("bob"));
    assert_eq!(team.stored_requests(), [hers]);
    team.login("alice").done(destroy(key));
    assert!(team.stored_requests().is_empty());
}
