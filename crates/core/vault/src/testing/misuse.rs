//! The misuse matrix: each way to get something done without the people who must agree to it, and the
//! refusal of each. A refused approval leaves its token as it was.

use super::users::{TestUsers, key, sign, signed};
use super::{create_user, verifier};
use crate::quorum::{Approval, Service, SignerChange};
use crate::{AttributeFlags, Command, Handle, ObjectMetadata, Outcome, Refusal, Role};

type Result = std::result::Result<Outcome, Refusal>;

const ADMIN_REFUSAL: &str = "Quorum approval is required for this operation";
const KEY_REFUSAL: &str = "Quorum Failed";

const USER: (Service, Handle) = (Service::User, Handle(0));
const QUORUM: (Service, Handle) = (Service::Quorum, Handle(0));
const CLUSTER: (Service, Handle) = (Service::Cluster, Handle(0));

fn zoe() -> Command {
    create_user("zoe", Role::CryptoUser)
}

fn delete(name: &str, role: Role) -> Command {
    Command::DeleteUser { name: name.to_owned(), role }
}

fn password(name: &str, role: Role) -> Command {
    Command::ChangePassword { name: name.to_owned(), role, verifier: verifier("new") }
}

fn no_mfa(name: &str, role: Role) -> Command {
    let change = SignerChange::Drop { mfa: true };
    Command::ChangeSigner { name: name.to_owned(), role, verifier: None, change }
}

fn value(service: Service, value: u32) -> Command {
    Command::SetQuorumValue { service, value }
}

fn timeouts(generated: u32) -> Command {
    Command::SetTokenTimeouts { generated: Some(generated), approved: None }
}

fn anchor() -> Command {
    Command::RegisterTrustAnchor { certificate: "PEM".to_owned() }
}

fn share(handle: Handle, name: &str, share: bool) -> Command {
    let (name, role) = (name.to_owned(), Role::CryptoUser);
    Command::ShareObject { handle, name, role, share }
}

fn renamed(fixture: &TestUsers, handle: Handle) -> Command {
    let meta = ObjectMetadata { label: b"renamed".to_vec(), ..fixture.vault.meta(handle) };
    Command::SetMeta { handle, version: 1, meta }
}

fn use_key(handle: Handle) -> Command {
    Command::UseKey { handle, service: Service::KeyUsage }
}

/// `who` has a token approved by `approvers`, and runs a command under it.
fn under(
    fixture: &mut TestUsers,
    who: &str,
    about: (Service, Handle),
    approvers: &[&str],
    command: Command,
) -> Result {
    let approval = fixture.approval(who, about, approvers);
    fixture.approved(who, approval, command)
}

/// An approval of `user` by two admins, altered, for the creation of Zoe.
fn altered(fixture: &mut TestUsers, alter: impl FnOnce(&mut Approval)) -> Result {
    let mut approval = fixture.approval("admin", USER, &["admin", "ada"]);
    alter(&mut approval);
    fixture.approved("admin", approval, zoe())
}

type Case = (&'static str, &'static str, fn(&mut TestUsers) -> Result);

/// Each case: its name, the start of its refusal, and the attempt.
const CASES: &[Case] = &[
    // Without an approval.
    ("create a user", ADMIN_REFUSAL, |p| p.apply("admin", zoe())),
    ("delete a user", ADMIN_REFUSAL, |p| p.apply("admin", delete("mallory", Role::CryptoUser))),
    ("set another's password", ADMIN_REFUSAL, |p| p.apply("admin", password("ada", Role::Admin))),
    ("take another's MFA", ADMIN_REFUSAL, |p| p.apply("admin", no_mfa("ada", Role::Admin))),
    ("lower the quorum of users", ADMIN_REFUSAL, |p| p.apply("admin", value(Service::User, 1))),
    ("lower the quorum's quorum", ADMIN_REFUSAL, |p| p.apply("admin", value(Service::Quorum, 1))),
    ("have tokens hold for longer", ADMIN_REFUSAL, |p| p.apply("admin", timeouts(86_400))),
    ("register a trust anchor", ADMIN_REFUSAL, |p| p.apply("admin", anchor())),
    ("deregister a trust anchor", ADMIN_REFUSAL, |p| {
        p.apply("admin", Command::DeregisterTrustAnchor { reference: 1 })
    }),
    ("set the enforcement", ADMIN_REFUSAL, |p| {
        p.apply("admin", Command::SetMtlsEnforcement { enforced: true })
    }),
    ("let HSMs in by oneself", ADMIN_REFUSAL, |p| {
        p.apply("admin", Command::SetJoinPolicy { policy: crate::JoinPolicy::Automatic })
    }),
    ("set other recovery keys", ADMIN_REFUSAL, |p| {
        p.apply("admin", Command::SetRecoveryKeys { keys: Vec::new(), threshold: 0 })
    }),
    ("leave backups to nobody", ADMIN_REFUSAL, |p| {
        p.apply("admin", Command::SetSecurityDomain { domain: None })
    }),
    ("use a key", KEY_REFUSAL, |p| p.apply("alice", use_key(p.shared))),
    ("use a shared key", KEY_REFUSAL, |p| p.apply("bob", use_key(p.shared))),
    ("share a key", KEY_REFUSAL, |p| p.apply("alice", share(p.shared, "mallory", true))),
    ("unshare a key", KEY_REFUSAL, |p| p.apply("alice", share(p.shared, "bob", false))),
    ("change a key", KEY_REFUSAL, |p| p.apply("alice", renamed(p, p.shared))),
    ("wrap a key", KEY_REFUSAL, |p| {
        let use_key = Command::UseKey { handle: p.shared, service: Service::KeyManagement };
        p.apply("alice", use_key)
    }),
    // Too few, or not the right ones.
    ("nobody's signature", ADMIN_REFUSAL, |p| under(p, "admin", USER, &[], zoe())),
    ("one signature", ADMIN_REFUSAL, |p| under(p, "admin", USER, &["admin"], zoe())),
    ("one approver twice", ADMIN_REFUSAL, |p| under(p, "admin", USER, &["ada", "ada"], zoe())),
    ("one approver twice, in another case", ADMIN_REFUSAL, |p| {
        altered(p, |approval| {
            approval.signatures[1] = ("ADMIN".to_owned(), approval.signatures[0].1.clone());
        })
    }),
    ("an approver without a key", ADMIN_REFUSAL, |p| {
        under(p, "admin", USER, &["admin", "ann"], zoe())
    }),
    ("a crypto user for an admin", ADMIN_REFUSAL, |p| {
        under(p, "admin", USER, &["admin", "bob"], zoe())
    }),
    ("nobody of this name", ADMIN_REFUSAL, |p| under(p, "admin", USER, &["admin", "zoe"], zoe())),
    ("the appliance user", ADMIN_REFUSAL, |p| {
        under(p, "admin", USER, &["admin", "app_user"], zoe())
    }),
    ("an admin for a key", KEY_REFUSAL, |p| {
        under(p, "alice", (Service::KeyUsage, p.shared), &["alice", "admin"], use_key(p.shared))
    }),
    ("a crypto user who does not share the key", KEY_REFUSAL, |p| {
        under(p, "alice", (Service::KeyUsage, p.own), &["alice", "carol"], use_key(p.own))
    }),
    ("one signature for a key", KEY_REFUSAL, |p| {
        under(p, "bob", (Service::KeyUsage, p.shared), &["bob"], use_key(p.shared))
    }),
    // Invalid signatures.
    ("another's signature under one's name", ADMIN_REFUSAL, |p| {
        altered(p, |approval| approval.signatures[1].1 = approval.signatures[0].1.clone())
    }),
    ("a signature over the token's hash alone", ADMIN_REFUSAL, |p| {
        altered(p, |approval| {
            let hash =
                aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, &approval.approval_data);
            approval.signatures[1].1 = sign(key(1), hash.as_ref());
        })
    }),
    ("a changed signature", ADMIN_REFUSAL, |p| {
        altered(p, |approval| approval.signatures[1].1[100] ^= 1)
    }),
    ("an empty signature", ADMIN_REFUSAL, |p| {
        altered(p, |approval| approval.signatures[1].1.clear())
    }),
    ("a signature by a key that was replaced", ADMIN_REFUSAL, |p| {
        let approval = p.approval("admin", USER, &["admin", "ada"]);
        p.register("ada", 4).expect("another key");
        p.approved("admin", approval, zoe())
    }),
    ("an approver whose registration was dropped", ADMIN_REFUSAL, |p| {
        let approval = p.approval("admin", USER, &["admin", "ada"]);
        let change = SignerChange::Drop { mfa: false };
        let (name, role, verifier) = ("ada".to_owned(), Role::Admin, None);
        p.apply("ada", Command::ChangeSigner { name, role, verifier, change }).expect("dropped");
        p.approved("admin", approval, zoe())
    }),
    ("an approver who was deleted", ADMIN_REFUSAL, |p| {
        let logout = p.approval("adam", USER, &[]);
        assert_eq!(logout.signatures.len(), 0);
        let approval = p.approval("ada", USER, &["ada", "adam"]);
        let crate::Actor::Login(login) = p.actor("adam") else { unreachable!() };
        p.apply("adam", Command::CloseLogins { logins: vec![login] }).expect("logged out");
        under(p, "admin", USER, &["admin", "ada"], delete("adam", Role::Admin)).expect("deleted");
        p.approved("ada", approval, zoe())
    }),
    ("one who shared the key until now", KEY_REFUSAL, |p| {
        let about = (Service::KeyManagement, p.shared);
        let approval = p.approval("alice", (Service::KeyUsage, p.shared), &["alice", "bob"]);
        under(p, "alice", about, &["alice", "carol"], share(p.shared, "bob", false))
            .expect("unshared");
        p.approved("alice", approval, use_key(p.shared))
    }),
    // Tokens that are for something else.
    ("a token of users for a quorum value", ADMIN_REFUSAL, |p| {
        under(p, "admin", USER, &["admin", "ada"], value(Service::User, 1))
    }),
    ("a token of quorum for a user", ADMIN_REFUSAL, |p| {
        under(p, "admin", QUORUM, &["admin", "ada"], zoe())
    }),
    ("a token of the cluster for a user", ADMIN_REFUSAL, |p| {
        under(p, "admin", CLUSTER, &["admin", "ada"], zoe())
    }),
    ("a token of users for a trust anchor", ADMIN_REFUSAL, |p| {
        under(p, "admin", USER, &["admin", "ada"], anchor())
    }),
    ("a token of registration for a user", ADMIN_REFUSAL, |p| {
        let about = (Service::Registration, Handle(0));
        under(p, "admin", about, &["admin", "ada"], zoe())
    }),
    ("a token of use for a share", KEY_REFUSAL, |p| {
        let about = (Service::KeyUsage, p.shared);
        under(p, "alice", about, &["alice", "bob"], share(p.shared, "mallory", true))
    }),
    ("a token of management for a use", KEY_REFUSAL, |p| {
        let about = (Service::KeyManagement, p.shared);
        under(p, "alice", about, &["alice", "bob"], use_key(p.shared))
    }),
    ("a token of another key", KEY_REFUSAL, |p| {
        under(p, "alice", (Service::KeyUsage, p.own), &["alice", "bob"], use_key(p.shared))
    }),
    ("an approval for what needs none", "this operation needs no quorum", |p| {
        let close = Command::CloseLogins { logins: Vec::new() };
        under(p, "admin", USER, &["admin", "ada"], close)
    }),
    // Tokens that are not one's own, or not any more.
    ("another admin's token", ADMIN_REFUSAL, |p| {
        let approval = p.approval("ada", USER, &["admin", "ada"]);
        p.approved("admin", approval, zoe())
    }),
    ("another user's token of a key", KEY_REFUSAL, |p| {
        let approval = p.approval("bob", (Service::KeyUsage, p.shared), &["alice", "bob"]);
        p.approved("alice", approval, use_key(p.shared))
    }),
    ("the same user's other login", ADMIN_REFUSAL, |p| {
        let approval = p.approval("admin", USER, &["admin", "ada"]);
        let again = p.vault.admin();
        p.vault.apply(again, Command::Approved { approval, command: Box::new(zoe()) })
    }),
    ("a token of before the logout", ADMIN_REFUSAL, |p| {
        let approval = p.approval("admin", USER, &["admin", "ada"]);
        let crate::Actor::Login(login) = p.actor("admin") else { unreachable!() };
        p.apply("admin", Command::CloseLogins { logins: vec![login] }).expect("logged out");
        let again = p.vault.admin();
        p.vault.apply(again, Command::Approved { approval, command: Box::new(zoe()) })
    }),
    ("a token that was used", ADMIN_REFUSAL, |p| {
        let approval = p.approval("admin", USER, &["admin", "ada"]);
        p.approved("admin", approval.clone(), zoe()).expect("the first time");
        p.approved("admin", approval, create_user("yan", Role::CryptoUser))
    }),
    ("a token of a key that was used", KEY_REFUSAL, |p| {
        let approval = p.approval("alice", (Service::KeyUsage, p.shared), &["alice", "bob"]);
        p.approved("alice", approval.clone(), use_key(p.shared)).expect("the first time");
        p.approved("alice", approval, use_key(p.shared))
    }),
    ("a token that was deleted", ADMIN_REFUSAL, |p| {
        let approval = p.approval("admin", USER, &["admin", "ada"]);
        p.apply("ada", Command::DeleteTokens { all: true }).expect("deleted");
        p.approved("admin", approval, zoe())
    }),
    ("a token that a newer one replaced", ADMIN_REFUSAL, |p| {
        let approval = p.approval("admin", USER, &["admin", "ada"]);
        p.token("admin", Service::User, Handle(0));
        p.approved("admin", approval, zoe())
    }),
    ("a token of 600.001 seconds", ADMIN_REFUSAL, |p| {
        let approval = p.approval("admin", USER, &["admin", "ada"]);
        p.vault.time_ms += crate::quorum::TOKEN_MS_MAX + 1;
        p.approved("admin", approval, zoe())
    }),
    ("a token that was made before its time was cut", ADMIN_REFUSAL, |p| {
        let approval = p.approval("admin", USER, &["admin", "ada"]);
        p.vault.time_ms += 60_001;
        under(p, "ada", QUORUM, &["admin", "ada"], timeouts(60)).expect("shorter");
        p.approved("admin", approval, zoe())
    }),
    ("a token of a key that is gone", KEY_REFUSAL, |p| {
        let approval = p.approval("alice", (Service::KeyUsage, p.shared), &["alice", "bob"]);
        p.apply("alice", Command::DestroyObject { handle: p.shared }).expect("destroyed");
        p.approved("alice", approval, use_key(p.shared))
    }),
    // Malformed and foreign tokens.
    ("a token of another cluster", ADMIN_REFUSAL, |p| {
        let mut other = TestUsers::new();
        other.nonce = 100;
        let elsewhere = other.token("admin", Service::User, Handle(0));
        let approval = signed(elsewhere, &["admin", "ada"]);
        p.token("admin", Service::User, Handle(0));
        p.approved("admin", approval, zoe())
    }),
    ("another random", ADMIN_REFUSAL, |p| {
        altered(p, |approval| {
            approval.approval_data[16] ^= 1;
            *approval = signed(approval.approval_data.clone(), &["admin", "ada"]);
        })
    }),
    ("a later time", ADMIN_REFUSAL, |p| {
        altered(p, |approval| {
            approval.approval_data[71] += 1;
            *approval = signed(approval.approval_data.clone(), &["admin", "ada"]);
        })
    }),
    ("another user's name in the token", ADMIN_REFUSAL, |p| {
        altered(p, |approval| {
            approval.approval_data[32..37].copy_from_slice(b"ada\0\0");
            *approval = signed(approval.approval_data.clone(), &["admin", "ada"]);
        })
    }),
    ("a token that is cut off", ADMIN_REFUSAL, |p| {
        altered(p, |approval| approval.approval_data.truncate(79))
    }),
    ("no token", ADMIN_REFUSAL, |p| altered(p, |approval| approval.approval_data.clear())),
    ("a token of a number that never was", ADMIN_REFUSAL, |p| {
        altered(p, |approval| {
            approval.approval_data[4] = 0x7f;
            *approval = signed(approval.approval_data.clone(), &["admin", "ada"]);
        })
    }),
    // Roles that have no say at all.
    ("a crypto user creates a user", "only an admin", |p| p.apply("alice", zoe())),
    ("a crypto user asks for an admin's token", "your role cannot generate tokens", |p| {
        let (service, key, nonce) = (Service::User, Handle(0), [9; 16]);
        p.apply("alice", Command::GenerateToken { service, key, nonce })
    }),
    ("an admin asks for a key's token", "your role cannot generate tokens", |p| {
        let (service, key, nonce) = (Service::KeyUsage, p.shared, [9; 16]);
        p.apply("admin", Command::GenerateToken { service, key, nonce })
    }),
    ("a stranger to the key asks for its token", "no object has this handle", |p| {
        let (service, key, nonce) = (Service::KeyUsage, p.shared, [9; 16]);
        p.apply("mallory", Command::GenerateToken { service, key, nonce })
    }),
    ("one who shares a key asks to manage it", "only the object's owner", |p| {
        let (service, key, nonce) = (Service::KeyManagement, p.shared, [9; 16]);
        p.apply("bob", Command::GenerateToken { service, key, nonce })
    }),
    ("a crypto user deletes all tokens", "only an admin", |p| {
        p.apply("alice", Command::DeleteTokens { all: true })
    }),
    ("an approval in an approval", "this operation needs no quorum", |p| {
        let outer = p.approval("admin", USER, &["admin", "ada"]);
        let inner = Command::Approved { approval: outer.clone(), command: Box::new(zoe()) };
        p.approved("admin", outer, inner)
    }),
];

#[test]
fn every_misuse_of_the_matrix_is_refused_and_changes_nothing() {
    assert!(CASES.len() >= 40, "{} cases", CASES.len());
    for (name, message, misuse) in CASES {
        let mut fixture = TestUsers::new();
        let users = fixture.vault.state.users().count();
        match misuse(&mut fixture) {
            Err(refusal) => assert!(refusal.message.starts_with(message), "{name}: {refusal}"),
            Ok(outcome) => panic!("{name}: {outcome:?}"),
        }
        // But for Zoe of the first use, and one who was deleted.
        assert!(fixture.vault.state.users().count().abs_diff(users) <= 1, "{name}");
        let shared = fixture.vault.state.object(fixture.shared);
        let label = shared.map(|object| object.meta.label.clone()).unwrap_or_default();
        assert!(label.is_empty(), "{name}");
        fixture.vault.check();
    }
}

#[test]
fn what_is_refused_uses_no_token_up() {
    let mut fixture = TestUsers::new();
    let approval = fixture.approval("admin", USER, &["admin", "ada"]);
    let one = Approval { signatures: approval.signatures[..1].to_vec(), ..approval.clone() };
    fixture.approved("admin", one, zoe()).expect_err("one is too few");
    fixture.approved("admin", approval.clone(), value(Service::User, 1)).expect_err("another");
    // The command itself is refused.
    let twice = create_user("alice", Role::CryptoUser);
    fixture.approved("admin", approval.clone(), twice).expect_err("she is there");
    fixture.approved("admin", approval, zoe()).expect("now it is used");
    fixture.vault.check();
}

#[test]
fn of_two_that_race_on_one_token_one_wins() {
    let mut fixture = TestUsers::new();
    let approval =
        fixture.approval("alice", (Service::KeyUsage, fixture.shared), &["bob", "carol"]);
    // Both were proposed while the token was there; the log has an order.
    let use_it = Command::Approved { approval, command: Box::new(use_key(fixture.shared)) };
    let results = [fixture.apply("alice", use_it.clone()), fixture.apply("alice", use_it)];
    assert_eq!(results.iter().filter(|result| result.is_ok()).count(), 1);
}

#[test]
fn what_the_matrix_refuses_is_allowed_with_the_right_approval() {
    let mut fixture = TestUsers::new();
    let two = ["admin", "ada"];
    under(&mut fixture, "admin", USER, &two, zoe()).expect("a user");
    under(&mut fixture, "admin", USER, &two, password("mallory", Role::CryptoUser)).expect("hers");
    under(&mut fixture, "admin", USER, &two, delete("zoe", Role::CryptoUser)).expect("deleted");
    under(&mut fixture, "ada", QUORUM, &two, value(Service::User, 3)).expect("a value");
    under(&mut fixture, "admin", USER, &two, zoe()).expect_err("three now");
    let three = ["admin", "ada", "adam"];
    under(&mut fixture, "admin", USER, &three, zoe()).expect("three");
    under(&mut fixture, "admin", CLUSTER, &two, anchor()).expect("an anchor");
    let shared = fixture.shared;
    let usage = (Service::KeyUsage, shared);
    under(&mut fixture, "bob", usage, &["alice", "bob"], use_key(shared)).expect("a use");
    under(&mut fixture, "alice", usage, &["carol", "bob"], use_key(shared)).expect("without her");
    let manage = (Service::KeyManagement, shared);
    let to_mallory = share(shared, "mallory", true);
    fixture.logins.insert("mallory", fixture.vault.login("mallory", Role::CryptoUser));
    under(&mut fixture, "alice", manage, &["alice", "bob"], to_mallory).expect("shared");
    let rename = renamed(&fixture, shared);
    under(&mut fixture, "alice", manage, &["alice", "bob"], rename).expect("renamed");
    // An admin needs no approval to mark a key as trusted.
    let mut meta = fixture.vault.meta(shared);
    meta.flags.set(AttributeFlags::TRUSTED, true);
    fixture.apply("admin", Command::SetMeta { handle: shared, version: 2, meta }).expect("trusted");
    fixture.vault.check();
}
