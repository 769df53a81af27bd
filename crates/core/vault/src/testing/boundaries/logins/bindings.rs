//! Bindings of subjects and keys, and their logins.

use super::users::create_application;
use super::*;
use crate::LEVEL;
use crate::level::HAS_SUBJECT_PATTERNS;
use crate::limits::{BINDINGS_MAX, LOGIN_KEY_BYTES_MAX, LOGIN_MAX_AGE_SECONDS};

const TAGS: &str = "repo:acme/shop:ref:refs/tags/";

fn enrol(node: u64, public_key: &[u8]) -> Command {
    let key = LoginBinding { node, public_key: public_key.to_vec(), ..LoginBinding::default() };
    trust_command(TrustChange::EnrolGatewayKey(key))
}

fn with_role(kms_role: &str, binding: LoginBinding) -> LoginBinding {
    LoginBinding { kms_role: kms_role.to_owned(), ..binding }
}

#[test]
fn binding_must_be_well_formed() {
    let mut it = TestCluster::new(LEVEL);
    let (alice, ci) = (it.alice, it.set_issuer(issuer("ci")).id);
    let (key, job) = (|| key_binding(alice, 1), || subject_binding(alice, ci, "job"));
    let of_length = |bytes| LoginBinding { public_key: vec![1; bytes], ..key() };
    let of_age = |max_age_seconds| LoginBinding { max_age_seconds, ..key() };
    let (shortest, longest) = LOGIN_MAX_AGE_SECONDS.into_inner();
    for (binding, words) in [
        (job(), OK),
        (subject_binding(alice, 0, "job"), "needs an issuer and a subject"),
        (subject_binding(alice, ci, ""), "the subject must have"),
        (LoginBinding { issuer: ci, ..key() }, "either a subject or a key"),
        (LoginBinding { subject: "job".to_owned(), ..key() }, "either a subject or a key"),
        (of_length(LOGIN_KEY_BYTES_MAX), OK),
        (of_length(LOGIN_KEY_BYTES_MAX + 1), "too long"),
        (of_age(shortest - 1), "the maximum age"),
        (of_age(shortest), OK),
        (of_age(longest), OK),
        (of_age(longest + 1), "the maximum age"),
        (with_role("a+=,.@_-", job()), OK),
        (with_role("a/b", job()), "a KMS role's name"),
        (with_role("Kubernetes", job()), "reserved"),
        (with_role("reader", key()), "a KMS role needs"),
    ] {
        expect(it.change_trust(TrustChange::AddBinding(binding)), words);
    }
    it.vault.check();
}

#[test]
fn only_some_users_can_be_bound() {
    let mut it = TestCluster::new(LEVEL);
    let ci = it.set_issuer(issuer("ci")).id;
    let auditor = it.add_user("carol", Role::Auditor);
    let gateway = it.add_user("kms_gateway", Role::CryptoUser);
    give_signer(&mut it.vault, "bob", true, true);
    for (user, kms_role, words) in [
        (auditor, "", OK),
        (it.user("admin").id, "", "only crypto users and auditors"),
        (it.bob, "", "a user with MFA"),
        (gateway, "", "only the gateways"),
        (UserId(99), "", "has been deleted"),
        (gateway, "reader", OK),
        (auditor, "reader", "a KMS role needs"),
        (UserId(99), "reader", "a KMS role needs"),
    ] {
        let binding = with_role(kms_role, subject_binding(user, ci, "job"));
        expect(it.change_trust(TrustChange::AddBinding(binding)), words);
    }
}

#[test]
fn subject_patterns_need_level_4() {
    for (level, subject, words) in [
        (HAS_SUBJECT_PATTERNS - 1, format!("{TAGS}*"), "wildcards are not supported"),
        (HAS_SUBJECT_PATTERNS, format!("{TAGS}*"), OK),
        (HAS_SUBJECT_PATTERNS, "repo:*".to_owned(), "the end of a tag or branch"),
    ] {
        let mut it = TestCluster::new(level);
        let binding = subject_binding(it.alice, it.set_issuer(issuer("ci")).id, &subject);
        expect(it.change_trust(TrustChange::AddBinding(binding)), words);
    }
}

#[test]
fn token_matches_the_bindings_of_one_user_only() {
    let mut it = TestCluster::new(LEVEL);
    let [ci, other] = ["ci", "other"].map(|name| it.set_issuer(issuer(name)).id);
    for (user, issuer, tag, words) in [
        (it.alice, ci, "v*", OK),
        (it.bob, ci, "v*", "already logs in as alice"),
        (it.bob, ci, "v1", "overlaps"),
        (it.bob, ci, "w1", OK),
        (it.bob, other, "v1", OK),
        (it.alice, ci, "v1", OK),
    ] {
        let binding = subject_binding(user, issuer, &format!("{TAGS}{tag}"));
        expect(it.change_trust(TrustChange::AddBinding(binding)), words);
    }
}

#[test]
fn binding_that_is_added_again_keeps_its_id_and_belongs_to_no_member() {
    let mut it = TestCluster::new(LEVEL);
    let id = it.bind(key_binding(it.alice, 1));
    let changed = LoginBinding { max_age_seconds: 60, ..key_binding(it.alice, 1) };
    it.bind(LoginBinding { node: 1, ..changed.clone() });
    assert_eq!(Vec::from_iter(it.vault.state.bindings()), [&LoginBinding { id, ..changed }]);
}

#[test]
fn full_table_of_bindings_takes_only_gateway_keys() {
    let mut it = TestCluster::new(LEVEL);
    let gateway = it.vault.crypto_user("kms_gateway");
    // Adding them by commands would take quadratic time.
    let filler = |id| (id, LoginBinding { id, ..key_binding(it.bob, 0) });
    it.vault.state.trust.bindings.extend((1_000..).take(BINDINGS_MAX - 1).map(filler));
    expect(it.as_admin(create_application("last", &[1], &[])), OK);

    let limit = "limit of 1000 bindings";
    expect(it.change_trust(TrustChange::AddBinding(key_binding(it.alice, 2))), limit);
    expect(it.as_admin(create_application("shop", &[2], &[])), limit);
    assert_eq!(it.vault.state.user_by_name("shop"), None);
    expect(it.vault.apply(gateway, enrol(1, &[2])), OK);
}

#[test]
fn removed_binding_ends_only_its_own_logins() {
    let mut it = TestCluster::new(LEVEL);
    let [removed, kept] = [1, 2].map(|number| it.bind(key_binding(it.alice, number)));
    let logins = [removed, kept].map(|binding| opened(it.workload_login(binding, 0, 1)));
    for words in [OK, "there is no binding"] {
        expect(it.change_trust(TrustChange::RemoveBinding(removed)), words);
    }
    assert_eq!(it.binding_ids(), [kept]);
    assert_eq!(logins.map(|login| it.is_open(login)), [false, true]);
    expect(it.workload_login(removed, 0, 1), "changed during the login");
}

/// A cut-off HSM keeps its logins outside the state, where the removal can't close them.
#[test]
fn login_of_a_removed_binding_has_no_user() {
    let mut it = TestCluster::new(LEVEL);
    let binding = it.bind(key_binding(it.alice, 1));
    let id = opened(it.workload_login(binding, 0, 1));
    let login = it.vault.state.login(id).expect("open").clone();
    assert_eq!(it.vault.state.user_of_login(&login).map(|user| user.id), Some(it.alice));
    expect(it.change_trust(TrustChange::RemoveBinding(binding)), OK);
    assert_eq!(it.vault.state.user_of_login(&login), None);
}

#[test]
fn binding_for_a_kms_role_opens_no_login() {
    let mut it = TestCluster::new(LEVEL);
    let ci = it.set_issuer(issuer("ci"));
    let binding = it.bind(with_role("reader", subject_binding(it.alice, ci.id, "job")));
    expect(it.workload_login(binding, ci.version, 1), "changed during the login");
}

#[test]
fn retry_of_a_workload_login_returns_the_same_login() {
    let mut it = TestCluster::new(LEVEL);
    let [one, other] = [1, 2].map(|number| it.bind(key_binding(it.alice, number)));
    let first = opened(it.workload_login(one, 0, 1));
    for (binding, client, is_same) in [(one, 1, true), (one, 2, false), (other, 1, false)] {
        assert_eq!(opened(it.workload_login(binding, 0, client)) == first, is_same);
    }
}

#[test]
fn hsm_adopts_a_cut_off_workload_login_with_no_future_time() {
    let mut it = TestCluster::new(LEVEL);
    let (binding, now_ms) = (it.bind(key_binding(it.alice, 1)), it.vault.time_ms);
    let verified = |time_ms| VerifiedBinding { binding, issuer_version: 0, time_ms };
    let adopt = |login, time_ms| open_workload_login(verified(time_ms), 1, Some(login));
    expect(it.as_admin(adopt(cut_off_login(1), now_ms)), "only the cluster's HSMs");
    expect(it.as_system(adopt(LoginId(99), now_ms)), "not from a disconnected HSM");
    for (login, time_ms, stored_ms) in
        [(cut_off_login(1), now_ms - 1, now_ms - 1), (cut_off_login(2), now_ms + 1, now_ms)]
    {
        assert_eq!(opened(it.as_system(adopt(login, time_ms))), login);
        assert_eq!(it.vault.state.login(login).expect("open").verified, Some(verified(stored_ms)));
    }
    it.vault.check();
}

#[test]
fn only_a_gateways_crypto_user_without_mfa_enrols_a_members_key() {
    for (name, role, has_mfa, node, key, words) in [
        ("kms_gateway", Role::CryptoUser, false, 1, &[1][..], OK),
        ("kms_gateway", Role::CryptoUser, false, 2, &[1], "must belong to a member"),
        ("kms_gateway", Role::CryptoUser, false, 1, &[], "must belong to a member"),
        ("kms_gateway", Role::CryptoUser, true, 1, &[1], "only a gateway's user"),
        ("kms_gateway", Role::Admin, false, 1, &[1], "only a gateway's user"),
        ("carol", Role::CryptoUser, false, 1, &[1], "only a gateway's user"),
    ] {
        let mut it = TestCluster::new(LEVEL);
        it.add_user(name, role);
        let login = it.vault.login(name, role);
        give_signer(&mut it.vault, name, has_mfa, true);
        expect(it.vault.apply(login, enrol(node, key)), words);
    }
}

#[test]
fn gateway_key_replaces_only_that_of_the_same_user_and_member() {
    let mut it = TestCluster::new(LEVEL);
    expect(it.vault.add(Member { level: LEVEL, ..member(2) }), OK);
    let [kms, kmip] = ["kms_gateway", "kmip_gateway"].map(|name| it.vault.crypto_user(name));
    for (gateway, node, key) in [(kms, 1, 1), (kms, 2, 2), (kmip, 1, 3), (kms, 1, 4)] {
        it.vault.must(gateway, enrol(node, &[key]));
    }
    let [kms, kmip] = [kms, kmip].map(|login| it.vault.user_of(login).0);
    let stored = it.vault.state.bindings().map(|it| (it.user, it.node, it.public_key[0]));
    assert_eq!(Vec::from_iter(stored), [(kms, 2, 2), (kmip, 1, 3), (kms, 1, 4)]);
    it.vault.check();
}
