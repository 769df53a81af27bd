//! Quorum values, tokens, and registered keys.

use cryptoki_sys::*;

use super::users::{TestUsers, key, sign, signed, spki};
use super::{TestVault, aes, ckr, create_user, public_key, verifier};
use crate::attributes::bip32::CKK_BIP32;
use crate::level::{HAS_QUORUM_REQUESTS, KEEPS_DELETED_KEYS, REPLICATION_HAS_QUORUM};
use crate::limits::QUORUM_TOKENS_MAX;
use crate::quorum::{Service, SignerChange, SignerKey, TOKEN_MS_MAX, TokenTimeouts, seconds_of};
use crate::rules::RulesChange;
use crate::{
    Actor, AttributeFlags, Command, Handle, KeyPermissions, ObjectMetadata, Outcome, Personality,
    Role,
};

fn value(service: Service, value: u32) -> Command {
    Command::SetQuorumValue { service, value }
}

#[test]
fn a_value_is_from_one_to_the_number_of_admins() {
    let mut vault = TestVault::cloudhsm();
    let admin = vault.admin();
    assert_eq!(vault.state.quorum_values(), crate::quorum::QuorumValues::default());
    for (service, number) in [
        (Service::User, 0),
        (Service::User, 2),
        (Service::User, 9),
        (Service::KeyUsage, 1),
        (Service::Registration, 1),
    ] {
        assert_eq!(ckr(vault.apply(admin, value(service, number))), CKR_ARGUMENTS_BAD);
    }
    vault.must(admin, create_user("ada", Role::Admin));
    vault.must(admin, value(Service::User, 2));
    assert_eq!(vault.state.quorum_values().user, 2);
    vault.check();
}

#[test]
fn admins_whom_a_quorum_needs_stay() {
    let mut fixture = TestUsers::new();
    let mut delete = |name: &str| {
        let approval = fixture.approval("admin", (Service::User, Handle(0)), &["admin", "ada"]);
        let (name, role) = (name.to_owned(), Role::Admin);
        let Actor::Login(login) = fixture.actor(&name) else { unreachable!() };
        fixture.apply(&name, Command::CloseLogins { logins: vec![login] }).expect("logged out");
        fixture.approved("admin", approval, Command::DeleteUser { name, role })
    };
    delete("ann").expect("three are left");
    delete("adam").expect("two are left");
    let refused = delete("ada").expect_err("one would be left");
    assert!(refused.message.contains("needed for a quorum"), "{refused}");
}

#[test]
fn a_token_holds_for_ten_minutes_and_its_login() {
    let mut fixture = TestUsers::new();
    let tokens = |fixture: &TestUsers| fixture.vault.state.quorum_tokens().count();
    fixture.token("admin", Service::User, Handle(0));
    fixture.token("admin", Service::Quorum, Handle(0));
    fixture.token("admin", Service::User, Handle(0));
    assert_eq!(tokens(&fixture), 2, "one for each service");
    fixture.token("alice", Service::KeyUsage, fixture.shared);
    fixture.token("alice", Service::KeyUsage, fixture.shared);
    assert_eq!(tokens(&fixture), 4, "as many as one likes for keys");
    fixture.apply("bob", Command::DeleteTokens { all: false }).expect("none of his");
    assert_eq!(tokens(&fixture), 4);
    let Actor::Login(login) = fixture.actor("alice") else { unreachable!() };
    fixture.apply("alice", Command::CloseLogins { logins: vec![login] }).expect("logged out");
    assert_eq!(tokens(&fixture), 2);
    fixture.vault.time_ms += TOKEN_MS_MAX;
    fixture.token("ada", Service::User, Handle(0));
    assert_eq!(tokens(&fixture), 3);
    fixture.vault.time_ms += 1;
    fixture.token("ada", Service::Cluster, Handle(0));
    assert_eq!(tokens(&fixture), 2, "the admin's have expired");
    fixture.vault.check();
}

#[test]
fn there_are_1024_tokens_and_expired_ones_make_room() {
    let mut fixture = TestUsers::new();
    let generate = |key| Command::GenerateToken { service: Service::KeyUsage, key, nonce: [1; 16] };
    let key = fixture.shared;
    for _ in 0..QUORUM_TOKENS_MAX {
        fixture.apply("alice", generate(key)).expect("room");
    }
    fixture.apply("bob", generate(key)).expect_err("no room");
    fixture.vault.time_ms += TOKEN_MS_MAX + 1;
    fixture.apply("bob", generate(key)).expect("room again");
    assert_eq!(fixture.vault.state.quorum_tokens().count(), 1);
    fixture.vault.check();
}

#[test]
fn tokens_hold_for_as_long_as_the_admins_say() {
    let mut fixture = TestUsers::new();
    let mut set = |generated, approved| {
        let approval = fixture.approval("admin", (Service::Quorum, Handle(0)), &["admin", "ada"]);
        fixture.approved("admin", approval, Command::SetTokenTimeouts { generated, approved })
    };
    for wrong in [0, 86_401] {
        assert_eq!(ckr(set(Some(wrong), None)), CKR_ARGUMENTS_BAD);
        assert_eq!(ckr(set(None, Some(wrong))), CKR_ARGUMENTS_BAD);
    }
    set(Some(900), None).expect("longer");
    set(None, Some(300)).expect("the other one");
    let TokenTimeouts { generated, approved } = fixture.vault.state.token_timeouts();
    assert_eq!((generated, approved), (900, 300));
    let approval = fixture.approval("admin", (Service::User, Handle(0)), &["admin", "ada"]);
    fixture.vault.time_ms += 900_000;
    fixture.approved("admin", approval, create_user("zoe", Role::CryptoUser)).expect("in time");
    fixture.vault.check();
}

#[test]
fn a_key_is_registered_by_who_has_its_private_half() {
    let mut fixture = TestUsers::new();
    let mut register = |who: &str, name: &str, key: SignerKey, mfa| {
        let (name, role) = (name.to_owned(), Role::CryptoUser);
        let change = SignerChange::Register { key, mfa };
        fixture.apply(who, Command::ChangeSigner { name, role, verifier: None, change })
    };
    let wrong = SignerKey {
        public_key: spki(key(3)),
        approval_data: vec![1],
        signature: vec![2],
        endorsement: Vec::new(),
    };
    assert_eq!(ckr(register("mallory", "mallory", wrong, false)), CKR_ARGUMENTS_BAD);
    let approval_data = fixture.token("mallory", Service::Registration, Handle(0));
    let by = |number, data: &[u8]| SignerKey {
        public_key: spki(key(3)),
        approval_data: data.to_vec(),
        signature: sign(key(number), data),
        endorsement: Vec::new(),
    };
    let mut register = |who: &str, name: &str, key: SignerKey, mfa| {
        let (name, role) = (name.to_owned(), Role::CryptoUser);
        let change = SignerChange::Register { key, mfa };
        fixture.apply(who, Command::ChangeSigner { name, role, verifier: None, change })
    };
    let by_another = register("mallory", "mallory", by(4, &approval_data), false);
    assert_eq!(ckr(by_another), CKR_SIGNATURE_INVALID);
    let no_key = SignerKey { public_key: vec![0x30; 40], ..by(3, &approval_data) };
    assert_eq!(ckr(register("mallory", "mallory", no_key, false)), CKR_ARGUMENTS_BAD);
    // The proof is bound to the login that asked.
    register("bob", "bob", by(3, &approval_data), false).expect_err("Mallory's token");
    register("mallory", "bob", by(3, &approval_data), true).expect_err("Bob's own");
    register("mallory", "mallory", by(3, &approval_data), false).expect("hers");
    register("mallory", "mallory", by(3, &approval_data), false).expect_err("it is used");
    let mallory = fixture.vault.state.user_by_name("mallory").expect("there");
    assert_eq!(mallory.approver(), Some(&spki(key(3))[..]));
    assert!(!mallory.has_mfa());
    fixture.vault.check();
}

#[test]
fn a_new_user_has_its_second_factor_or_is_not_made() {
    let mut fixture = TestUsers::new();
    let approval_data = fixture.token("admin", Service::Registration, Handle(0));
    let create = |by: usize| {
        let signature = sign(key(by), &approval_data);
        let approval_data = approval_data.clone();
        let factor = Some(SignerKey {
            public_key: spki(key(5)),
            approval_data,
            signature,
            endorsement: Vec::new(),
        });
        let (name, role) = ("zoe".to_owned(), Role::CryptoUser);
        Command::CreateUser {
            name,
            role,
            verifier: verifier("password"),
            factor,
            signing_key: None,
            application: None,
        }
    };
    let approval = fixture.approval("admin", (Service::User, Handle(0)), &["admin", "ada"]);
    let by_another = fixture.approved("admin", approval.clone(), create(4));
    assert_eq!(ckr(by_another), CKR_SIGNATURE_INVALID);
    assert!(fixture.vault.state.user_by_name("zoe").is_none());
    fixture.approved("admin", approval, create(5)).expect("one approval is enough for both");
    assert!(fixture.vault.state.user_by_name("zoe").expect("there").has_mfa());
    fixture.vault.check();
}

#[test]
fn with_mfa_one_key_serves_both_and_goes_with_it() {
    let mut fixture = TestUsers::new();
    let user =
        |fixture: &TestUsers| fixture.vault.state.user_by_name("mallory").expect("there").clone();
    let other = fixture.vault.login("mallory", Role::CryptoUser);
    fixture.change_signer("mallory", "mallory", 3, true).expect("MFA");
    assert!(user(&fixture).has_mfa() && user(&fixture).approver().is_some());
    assert!(fixture.vault.state.principal(other).is_err(), "a login without the factor ends");
    assert!(fixture.vault.state.principal(fixture.actor("mallory")).is_ok());
    fixture.register("mallory", 4).expect_err("another key for quorum");
    fixture.register("mallory", 3).expect("the same");
    // "Changing an MFA user's password drops the quorum registration."
    let password = Command::ChangePassword {
        name: "mallory".to_owned(),
        role: Role::CryptoUser,
        verifier: verifier("new"),
    };
    fixture.apply("mallory", password).expect("her own");
    assert!(user(&fixture).has_mfa() && user(&fixture).approver().is_none());
    fixture.logins.insert("mallory", fixture.vault.login("mallory", Role::CryptoUser));
    fixture.register("mallory", 3).expect("again");
    // Only an admin resets it, with the others' approval if the quorum asks for that.
    let drop = Command::ChangeSigner {
        name: "mallory".to_owned(),
        role: Role::CryptoUser,
        verifier: None,
        change: SignerChange::Drop { mfa: true },
    };
    fixture.apply("alice", drop.clone()).expect_err("not hers");
    let approval = fixture.approval("admin", (Service::User, Handle(0)), &["admin", "ada"]);
    fixture.approved("admin", approval, drop).expect("reset");
    assert_eq!(user(&fixture).signer, None);
    assert!(fixture.vault.state.principal(fixture.actor("mallory")).is_err());
    fixture.vault.check();
}

#[test]
fn only_the_first_admin_enforces_mtls_and_nobody_locks_all_out() {
    let mut vault = TestVault::cloudhsm();
    let admin = vault.admin();
    vault.must(admin, create_user("ada", Role::Admin));
    let ada = vault.login("ada", Role::Admin);
    let enforce = |enforced| Command::SetMtlsEnforcement { enforced };
    let register = |pem: &str| Command::RegisterTrustAnchor { certificate: pem.to_owned() };
    vault.apply(admin, enforce(true)).expect_err("nobody could connect");
    assert_eq!(vault.must(ada, register("one")), Outcome::TrustAnchorRegistered(1));
    vault.apply(ada, register("one")).expect_err("it is there");
    assert_eq!(vault.must(ada, register("two")), Outcome::TrustAnchorRegistered(2));
    vault.apply(ada, register("three")).expect_err("two are enough");
    vault.apply(ada, enforce(true)).expect_err("she is not `admin`");
    vault.must(admin, enforce(true));
    assert!(vault.state.mtls_enforced());
    let deregister = |reference| Command::DeregisterTrustAnchor { reference };
    vault.apply(ada, deregister(7)).expect_err("none");
    vault.must(ada, deregister(1));
    vault.apply(ada, deregister(2)).expect_err("the last one");
    vault.must(admin, enforce(false));
    vault.must(ada, deregister(2));
    assert_eq!(vault.must(ada, register("three")), Outcome::TrustAnchorRegistered(3));
    assert_eq!(Vec::from_iter(vault.state.trust_anchors()), [(3, "three")]);
    let alice = vault.crypto_user("alice");
    vault.apply(alice, register("hers")).expect_err("a crypto user");
    vault.check();
}

#[test]
fn the_audit_policy_needs_the_clusters_quorum_from_level_one_on() {
    use crate::AuditPolicy::{Counted, Each};
    let set = |policy| Command::SetAuditPolicy { policy };
    let mut fixture = TestUsers::new();
    fixture.apply("admin", set(Counted)).expect("as version 0.1.0 applies it");
    fixture.vault.must(Actor::System, Command::RaiseLevel { level: 1 });
    assert_eq!(fixture.apply("admin", set(Each)), Err(Service::Cluster.lacking()));
    assert_eq!(fixture.vault.state.audit_policy(), Counted);
    let approval = fixture.approval("admin", (Service::Cluster, Handle(0)), &["admin", "ada"]);
    fixture.approved("admin", approval, set(Each)).expect("approved");
    assert_eq!(fixture.vault.state.audit_policy(), Each);
}

#[test]
fn replication_needs_the_user_quorum_from_level_three_on() {
    let mut fixture = TestUsers::new();
    let alice = fixture.actor("alice");
    for (level, code) in
        [(REPLICATION_HAS_QUORUM - 1, CKR_OK), (REPLICATION_HAS_QUORUM, CKR_ACTION_PROHIBITED)]
    {
        fixture.vault.must(Actor::System, Command::RaiseLevel { level });
        let creation = fixture.vault.creation(alice, aes(Personality::CloudHsm));
        let Command::CreateObjects { mut objects } = creation else { unreachable!() };
        let (object, access, rules) =
            (objects.remove(0), KeyPermissions::default(), Box::default());
        let insert = Command::InsertObject { object, access, rules };
        assert_eq!(ckr(fixture.apply("admin", insert)), code, "level {level}");
    }
}

#[test]
fn admin_gets_a_key_management_token_from_level_four_on() {
    let mut fixture = TestUsers::new();
    let (service, key) = (Service::KeyManagement, fixture.shared);
    for (level, code) in
        [(KEEPS_DELETED_KEYS - 1, CKR_ACTION_PROHIBITED), (KEEPS_DELETED_KEYS, CKR_OK)]
    {
        fixture.vault.must(Actor::System, Command::RaiseLevel { level });
        let generate = Command::GenerateToken { service, key, nonce: [1; 16] };
        assert_eq!(ckr(fixture.apply("admin", generate)), code, "level {level}");
    }
}

#[test]
fn hidden_wallet_ancestor_takes_a_use_from_level_four_on() {
    let mut vault = TestVault::cloudhsm();
    let (alice, bob) = (vault.crypto_user("alice"), vault.crypto_user("bob"));
    let handle = vault.object(alice, aes(Personality::CloudHsm));
    let change = Box::new(RulesChange { uses_max: Some(1), ..RulesChange::default() });
    vault.must(alice, Command::SetRules { handle, change });
    vault.must(Actor::System, Command::RaiseLevel { level: HAS_QUORUM_REQUESTS - 1 });
    let mut child = ObjectMetadata {
        class: CKO_PRIVATE_KEY,
        key_type: Some(CKK_BIP32),
        ..public_key(AttributeFlags::PRIVATE)
    };
    let parent = vault.state.object(handle).expect("there");
    vault.state.record_ancestors(parent, &[], &mut child).expect("no quorum");
    vault.object(alice, child);
    let use_key = Command::UseKey { handle, service: Service::KeyUsage };
    assert_eq!(ckr(vault.apply(bob, use_key.clone())), CKR_OBJECT_HANDLE_INVALID);
    vault.must(Actor::System, Command::RaiseLevel { level: HAS_QUORUM_REQUESTS });
    vault.must(bob, use_key);
}

#[test]
fn change_of_a_key_by_the_so_takes_no_approval() {
    let (mut vault, so, _) = TestVault::token();
    let handle = vault.object(so, public_key(AttributeFlags::VERIFY));
    let command = Box::new(Command::SetMeta { handle, version: 1, meta: vault.meta(handle) });
    let approved = Command::Approved { approval: signed(Vec::new(), &[]), command };
    assert_eq!(ckr(vault.apply(so, approved)), CKR_ARGUMENTS_BAD);
}

#[test]
fn token_has_its_creation_time_in_seconds() {
    let mut fixture = TestUsers::new();
    let approval_data = fixture.token("admin", Service::User, Handle(0));
    assert_eq!(seconds_of(&approval_data), Some(fixture.vault.time_ms / 1000));
}

#[test]
fn cluster_has_a_quorum_while_a_key_has_one() {
    let mut vault = TestVault::cloudhsm();
    let (alice, bob) = (vault.crypto_user("alice"), vault.crypto_user("bob"));
    let creation = vault.creation(alice, aes(Personality::CloudHsm));
    let Command::CreateObjects { objects } = creation else { unreachable!() };
    let shared = [vault.user_of(bob)].into();
    let access = KeyPermissions { shared, use_quorum: 2, ..KeyPermissions::default() };
    vault.must(alice, Command::CreateShared { objects, access });
    assert!(vault.state.has_any_quorum());
    vault.must(alice, Command::DestroyObject { handle: Handle::FIRST });
    assert!(!vault.state.has_any_quorum());
}

#[test]
fn auditor_cannot_register_a_key() {
    let mut fixture = TestUsers::new();
    fixture.vault.must(Actor::System, Command::RaiseLevel { level: crate::LEVEL });
    let as_admins = |fixture: &mut TestUsers, command| {
        let approval = fixture.approval("admin", (Service::User, Handle(0)), &["admin", "ada"]);
        fixture.approved("admin", approval, command)
    };
    as_admins(&mut fixture, create_user("audrey", Role::Auditor)).expect("created");
    let approval_data = fixture.token("admin", Service::Registration, Handle(0));
    let signature = sign(key(0), &approval_data);
    let key =
        SignerKey { public_key: spki(key(0)), approval_data, signature, endorsement: Vec::new() };
    let (name, change) = ("audrey".to_owned(), SignerChange::Register { key, mfa: true });
    let register = Command::ChangeSigner { name, role: Role::Auditor, verifier: None, change };
    let refused = as_admins(&mut fixture, register).expect_err("an auditor");
    assert!(refused.message.contains("auditor"), "{refused}");
}
