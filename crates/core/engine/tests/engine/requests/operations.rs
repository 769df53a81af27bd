//! Each operation that a quorum guards can be filed, approved, and run once from a new login.

use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use cryptoki_sys::*;
use serde_json::json;
use strongroom_engine::Channel;
use strongroom_wire::message::*;

use super::team::*;
use crate::attacks::wallets::{STORED, from_seed, seed};
use crate::quorum::cmac;
use crate::support::*;

/// Takes an operation through a request that has this action and this many quorums.
fn run_once_as(
    login: impl Fn() -> Client,
    (action, quorums): (&str, usize),
    operation: &Operation,
) -> Option<Outcome> {
    let mut first = login();
    let id = first.file(operation);
    let statement = first.statement(id);
    assert_eq!((&*statement.action, statement.quorums.len()), (action, quorums));
    assert_eq!(first.file(operation), id, "{action} is filed once");
    first.approve_fully(id);
    assert!(first.call(duplicate(operation)).is_err(), "{action} runs without an intent");
    first.done(logout());

    let mut second = login();
    let outcome = second.run(operation).unwrap_or_else(|refused| panic!("{action}: {refused:?}"));
    assert!(second.requests(0).requests.iter().all(|it| it.id != id), "{action} is not spent");
    let again = second.request(operation);
    // Setting an attribute to the value that it has is no change.
    assert!(again.status != CKR_OK || action == "set-meta", "{action} runs twice");
    if again.pending_request != 0 {
        second.done(cancel(again.pending_request));
    }
    second.done(logout());
    outcome
}

fn run_once(
    team: &QuorumFixture,
    name: &str,
    action: &str,
    operation: Operation,
) -> Option<Outcome> {
    run_once_as(|| team.login(name), (action, 1), &operation)
}

fn data(outcome: Option<Outcome>) -> Vec<u8> {
    match outcome {
        Some(Outcome::Data(data) | Outcome::Signature(data)) => data.data.clone(),
        Some(Outcome::Encrypted(reply)) => reply.data,
        Some(Outcome::Salted(reply)) => reply.ciphertext.clone(),
        Some(Outcome::Masked(reply)) => reply.masked,
        other => panic!("no data: {other:?}"),
    }
}

fn aes_template() -> Option<Template> {
    Some(template(&[
        (CKA_CLASS, &number(CKO_SECRET_KEY)),
        (CKA_KEY_TYPE, &number(CKK_AES)),
        (CKA_VALUE_LEN, &number(32)),
        (CKA_TOKEN, TRUE),
    ]))
}

fn set_attribute(handle: u64, kind: u64, value: &[u8]) -> Operation {
    Operation::SetAttributes(SetAttributes { handle, template: Some(template(&[(kind, value)])) })
}

/// Extracts a key, or for handle 0 a user, for a clone.
fn extract(team: &QuorumFixture, handle: u64, user: &str) -> Operation {
    let Ok(Some(Outcome::MaskingKeys(MaskingKeysReply { fingerprints, cluster_id }))) =
        team.hsm.admin().call(Operation::MaskingKeys(MaskingKeys {}))
    else {
        panic!("no masking keys");
    };
    let (role, user) = (role(user).into(), user.to_owned());
    let all_versions = false;
    let request = ExtractMasked { handle, user, role, cluster_id, fingerprints, all_versions };
    Operation::ExtractMasked(request)
}

#[test]
fn uses_of_a_secret_key_run_once() {
    let team = QuorumFixture::new();
    let handle = team.key(shared(2, 2));
    let run = |action, operation| run_once(&team, "bob", action, operation);
    let (mac_mechanism, ecb) = (|| mechanism(CKM_AES_CMAC), || mechanism(CKM_AES_ECB));

    let mac = data(run("sign", cmac(handle)));
    run("verify", verify(handle, mac_mechanism(), b"data", &mac));
    let mut part = MacPart::default();
    (part.handle, part.mechanism) = (handle, mac_mechanism());
    (part.data, part.last) = (b"data".to_vec(), true);
    assert_eq!(data(run("mac", Operation::MacPart(part))), mac);

    let ciphertext = data(run("encrypt", encrypt(handle, ecb(), &[7; 16])));
    assert_eq!(data(run("decrypt", decrypt(handle, ecb(), &ciphertext))), [7; 16]);
    let mut salted = SaltedEncrypt::default();
    (salted.handle, salted.data) = (handle, b"data".to_vec());
    let ciphertext = data(run("encrypt", Operation::SaltedEncrypt(salted)));
    let salted = SaltedDecrypt { handle, aad: Vec::new(), ciphertext };
    assert_eq!(data(run("decrypt", Operation::SaltedDecrypt(salted))), b"data");
}

#[test]
fn wrap_with_two_quorum_keys_is_one_request() {
    let team = QuorumFixture::new();
    let (wrapping, target) = (team.key(shared(2, 2)), team.key(named(&["ada", "mallory"])));
    let kwp = || mechanism(CKM_AES_KEY_WRAP_KWP);
    let operation = wrap(wrapping, kwp(), target);

    let mut alice = team.login("alice");
    let id = alice.file(&operation);
    for name in ["bob", "carol", "ada"] {
        alice.approve(id, &ApproverKey::of(name)).unwrap();
    }
    assert_eq!(alice.file(&operation), id, "the target's quorum lacks one");
    alice.done(cancel(id));

    let wrapped = data(run_once_as(|| team.login("alice"), ("wrap-key", 2), &operation));
    let (class, kind) = (number(CKO_SECRET_KEY), number(CKK_AES));
    let attributes = [(CKA_CLASS, &class[..]), (CKA_KEY_TYPE, &kind), (CKA_TOKEN, TRUE)];
    let made =
        run_once(&team, "alice", "unwrap-key", unwrap(wrapping, kwp(), &wrapped, &attributes));
    let Some(Outcome::Object(made)) = made else { panic!("{made:?}") };
    let [original, copy] = [target, made.handle].map(|key| alice.attribute(key, CKA_CHECK_VALUE));
    assert_eq!(original.unwrap(), copy.unwrap());
}

#[test]
fn derivation_and_decapsulation_run_once() {
    let team = QuorumFixture::new();
    let handle = team.key(shared(2, 2));
    let parameter = EncryptDataParameter { iv: Vec::new(), data: vec![7; 32] };
    let derive = DeriveKey {
        handle,
        mechanism: with(CKM_AES_ECB_ENCRYPT_DATA, Parameter::EncryptData(parameter)),
        template: aes_template(),
    };
    run_once(&team, "alice", "derive-key", Operation::DeriveKey(derive));

    let mut alice = team.login("alice");
    alice.access = Some(shared(2, 2));
    let (public, handle) = alice.pair(generate_pair(
        CKM_ML_KEM_KEY_PAIR_GEN,
        &[(CKA_PARAMETER_SET, &number(CKP_ML_KEM_512)), (CKA_TOKEN, TRUE), (CKA_ENCAPSULATE, TRUE)],
        &[(CKA_TOKEN, TRUE), (CKA_DECAPSULATE, TRUE)],
    ));
    let (mechanism, template) = (mechanism(CKM_ML_KEM), aes_template());
    let encapsulate =
        EncapsulateKey { handle: public, mechanism: mechanism.clone(), template: aes_template() };
    let sent = alice.call(Operation::EncapsulateKey(encapsulate));
    let Ok(Some(Outcome::Encapsulated(sent))) = sent else { panic!("{sent:?}") };
    let decapsulate = DecapsulateKey { handle, mechanism, ciphertext: sent.ciphertext, template };
    run_once(&team, "alice", "decapsulate-key", Operation::DecapsulateKey(decapsulate));
}

#[test]
fn shared_wallet_child_waits_for_the_approvers_of_its_seed() {
    let team = QuorumFixture::new();
    let mut alice = team.login("alice");
    alice.access = Some(named(&["ada", "carol"]));
    let root = seed(&mut alice, &[]);
    let pair = run_once(&team, "alice", "derive-key", from_seed(root, &[1, 2], STORED));
    let Some(Outcome::Pair(pair)) = pair else { panic!("{pair:?}") };
    let child = pair.private_handle;
    run_once(&team, "alice", "share-object", share(child, "bob", true));
    run_once(&team, "bob", "sign", ecdsa(child));

    let mut bob = team.login("bob");
    assert_eq!(bob.attribute(root, CKA_CLASS), Err(CKR_OBJECT_HANDLE_INVALID));
    let id = bob.file(&ecdsa(child));
    assert_eq!(bob.request_info(id).quorums[0].handle, root);
    assert_eq!(bob.approve(id, &ApproverKey::of("bob")), Err(CKR_ACTION_PROHIBITED));
}

#[test]
fn changes_of_a_key_run_once() {
    let team = QuorumFixture::new();
    type Change = fn(u64) -> Operation;
    let changes: [(&str, Change); 8] = [
        ("set-meta", |key| set_attribute(key, CKA_LABEL, b"renamed")),
        ("share-object", |key| share(key, "mallory", true)),
        ("unshare-object", |key| share(key, "bob", false)),
        ("set-key-rules", |handle| {
            let uses_max = Some(5);
            Operation::SetKeyRules(SetKeyRules { handle, uses_max, ..SetKeyRules::default() })
        }),
        ("rotate-keys", |handle| Operation::RotateKey(RotateKey { handle })),
        ("transfer-keys", |key| transfer(key, "mallory")),
        ("set-approvers", |key| set_approvers(key, &["ada", "bob"], &[])),
        ("destroy-object", destroy),
    ];
    for (action, change) in changes {
        let shared_users = vec!["bob".to_owned()];
        let key = team.key(KeyAccess { shared_users, ..named(&["ada", "carol"]) });
        run_once(&team, "alice", action, change(key));
    }
    run_once(&team, "alice", "extract-masked", extract(&team, team.key(shared(2, 1)), ""));
}

#[test]
fn admin_needs_named_approvers_to_trust_a_key() {
    let team = QuorumFixture::new();
    let mut alice = team.login("alice");
    alice.access = Some(named(&["bob", "carol"]));
    let key = alice.object(aes(&[(CKA_WRAP, TRUE)]));
    run_once(&team, "admin", "set-meta", set_attribute(key, CKA_TRUSTED, TRUE));
    assert!(alice.boolean(key, CKA_TRUSTED));
}

#[test]
fn transfer_by_an_admin_is_one_request_for_all_quorums() {
    let team = QuorumFixture::with_admin_quorums();
    let keys = [0; 3].map(|_| team.key(named(&["bob", "carol"])));
    let admin = || team.login("admin");
    run_once_as(admin, ("transfer-keys", 2), &transfer(keys[0], "mallory"));
    let all = TransferAndDeleteUser {
        user: "alice".into(),
        role: Role::CryptoUser.into(),
        new_owner: "mallory".into(),
        allow_duplicates: true,
    };
    run_once_as(admin, ("delete-user", 3), &Operation::TransferAndDeleteUser(all));
    assert_eq!(team.login("mallory").find(template(&[]), 9), keys);
}

#[test]
fn replication_by_an_admin_needs_named_approvers_and_both_clusters() {
    let (source, clone) =
        (QuorumFixture::with_admin_quorums(), QuorumFixture::with_admin_quorums());
    let key = source.key(named(&["bob", "carol"]));
    let extracted =
        run_once_as(|| source.login("admin"), ("extract-masked", 2), &extract(&clone, key, ""));
    let insert = Operation::InsertMasked(InsertMasked { masked: data(extracted) });
    // Approvers may take longer than the ten minutes for which the data is valid.
    clone.login("admin").file(&insert);
    pass_ms(3_600_000);
    clone.login("ada").assert_refused(&insert, "older than ten minutes");
    let arrived = run_once(&clone, "admin", "insert-masked", insert);
    let Some(Outcome::Object(arrived)) = arrived else { panic!("{arrived:?}") };
    let mut alice = clone.login("alice");
    let id = alice.file(&cmac(arrived.handle));
    assert_eq!(alice.request_info(id).quorums[0].approvers, ["bob", "carol"]);

    source.run("admin", &create_user("dave", Role::CryptoUser));
    let masked = data(run_once(&source, "admin", "extract-masked", extract(&clone, 0, "dave")));
    run_once(&clone, "admin", "insert-masked", Operation::InsertMasked(InsertMasked { masked }));
    clone.login("dave");
}

#[test]
fn changes_of_users_and_deleted_keys_run_once() {
    let team = QuorumFixture::with_admin_quorums();
    let run = |action, operation| run_once(&team, "admin", action, operation);
    let policy = SetDeletionPolicy { keep_seconds: 3600 };
    run("set-deletion-policy", Operation::SetDeletionPolicy(policy));
    let keys = [0; 2].map(|_| team.key(shared(1, 1)));
    team.as_user("alice", |alice| keys.map(|key| alice.done(destroy(key))));

    let (user, role) = (|| "dave".to_owned(), Role::CryptoUser);
    let password = || b"the last password".to_vec();
    let mfa = ChangeMfa { user: user(), role: role.into(), key: None, password: password() };
    let undelete =
        UndeleteUser { user: user(), role: role.into(), new_name: user(), password: password() };
    let undelete_keys = UndeleteKeys { ids: vec![keys[0]], allow_duplicates: false };
    for (action, operation) in [
        ("create-user", create_user("dave", role)),
        ("change-password", change_password("dave", role, None, b"the second password")),
        ("rotate-password", rotate_password("dave", role, b"the third password", 60)),
        ("change-signer", Operation::ChangeMfa(mfa)),
        ("delete-user", delete_user("dave")),
        ("undelete-user", Operation::UndeleteUser(undelete)),
        ("undelete-keys", Operation::UndeleteKeys(undelete_keys)),
        ("purge-keys", Operation::PurgeKeys(PurgeKeys { ids: vec![keys[1]] })),
    ] {
        run(action, operation);
    }
    team.hsm.client().log_in("dave", role, &password()).unwrap();
    assert_eq!(team.login("alice").find(template(&[]), 9), keys[..1]);
}

#[test]
fn changes_of_login_trust_run_once() {
    let team = QuorumFixture::with_admin_quorums();
    let run = |action, operation| run_once(&team, "admin", action, operation);
    let key = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap();
    let (x, y) = key.public_key().as_ref()[1..].split_at(32);
    let jwk = json!({ "kty": "EC", "crv": "P-256", "x": BASE64.encode(x), "y": BASE64.encode(y) });
    let (name, user, role) = (|| "platform".into(), || "bob".into(), Role::CryptoUser.into());
    let issuer = SetIssuer {
        name: name(),
        url: "https://issuer.example".into(),
        audience: "hsm".into(),
        keys: json!({ "keys": [jwk] }).to_string().into_bytes(),
        ..SetIssuer::default()
    };
    run("set-issuer", Operation::SetIssuer(issuer));
    let (issuer, subject) = (name(), "app".into());
    let binding = AddBinding { user: user(), role, issuer, subject, ..AddBinding::default() };
    let added = run("add-binding", Operation::AddBinding(binding));
    let Some(Outcome::Binding(added)) = added else { panic!("{added:?}") };
    run(
        "set-user-cap",
        Operation::SetUserCap(strongroom_wire::message::SetUserCap { user: user(), percent: 50 }),
    );
    run("disable-password", Operation::DisablePassword(DisablePassword { user: user(), role }));
    run("remove-binding", Operation::RemoveBinding(RemoveBinding { id: added.id }));
    run("remove-issuer", Operation::RemoveIssuer(RemoveIssuer { name: name() }));
}

#[test]
fn changes_of_the_cluster_run_once() {
    use Operation as Op;
    let team = QuorumFixture::with_admin_quorums();
    let run = |action, operation| run_once(&team, "admin", action, operation);
    let anchor = RegisterTrustAnchor { certificate: "PEM".into() };
    run("register-trust-anchor", Op::RegisterTrustAnchor(anchor));
    let with_certificate = || {
        let mut client = team.hsm.client();
        let (binding, peer) = (client.binding, "test".to_owned());
        client.connection =
            team.hsm.engine.connect(Channel { binding, local: false, peer, anchor: Some(1) });
        client.call(hello()).unwrap();
        client.attach().unwrap();
        client.log_in("admin", Role::Admin, PASSWORD).unwrap();
        client
    };
    let mtls = Op::SetMtlsEnforcement(SetMtlsEnforcement { enforced: false });
    run_once_as(with_certificate, ("set-mtls-enforcement", 1), &mtls);

    let anchor = DeregisterTrustAnchor { reference: 1 };
    let timeouts = SetTokenTimeouts { generated: 900, approved: 0 };
    let join = SetJoinPolicy { policy: JoinPolicy::Owner.into(), approvals: 0 };
    let holders = [0, 1].map(|number| ApproverKey::Rsa(rsa_key(number)).public_key()).into();
    let domain = SetSecurityDomain { holders, threshold: 2 };
    let recovery = SetRecoveryKeys { keys: vec![vec![1, 2, 3]], threshold: 1 };
    for (action, operation) in [
        ("deregister-trust-anchor", Op::DeregisterTrustAnchor(anchor)),
        ("set-token-timeouts", Op::SetTokenTimeouts(timeouts)),
        ("set-join-policy", Op::SetJoinPolicy(join)),
        ("set-cut-off-policy", Op::SetCutOffPolicy(SetCutOffPolicy { seconds: 60 })),
        ("set-security-group", Op::SetSecurityGroup(SetSecurityGroup::default())),
        ("set-recovery-keys", Op::SetRecoveryKeys(recovery)),
        ("set-security-domain", Op::SetSecurityDomain(domain)),
        (
            "set-audit-policy",
            Op::SetAuditPolicy(SetAuditPolicy { uses: AuditUses::Counted.into() }),
        ),
        ("enforce-requests", Op::EnforceRequests(EnforceRequests { enforced: true })),
        ("set-quorum-value", quorum_value(QuorumService::Cluster, 3)),
    ] {
        run(action, operation);
    }
}

#[test]
fn operation_without_a_quorum_just_runs() {
    let team = QuorumFixture::new();
    let key = team.key(shared(2, 1));
    team.login("alice").run(&cmac(key)).unwrap();
    team.login("admin").run(&create_user("dave", Role::CryptoUser)).unwrap();
    assert!(team.stored_requests().is_empty());
}

#[test]
fn requests_need_level_4() {
    let hsm = Hsm::active();
    hsm.admin().done(create_user("carol", Role::CryptoUser));
    let team = QuorumFixture { hsm };
    team.hsm.memory.system(strongroom_vault::Command::RaiseLevel { level: 3 });
    let key = team.key(shared(2, 2));
    let (mut alice, mut admin) = (team.login("alice"), team.login("admin"));
    let proof = Some(ApproverKey::of("alice").proof(&mut alice));
    let entries = team.hsm.memory.durable();
    for operation in [
        cmac(key),
        share(key, "bob", false),
        set_approvers(key, &["alice", "bob"], &[]),
        cancel(1),
        Operation::ListRequests(ListRequests::default()),
        Operation::ApproveRequest(ApproveRequest::default()),
        Operation::DenyRequest(DenyRequest::default()),
        Operation::RegisterQuorumKey(RegisterQuorumKey { key: proof }),
    ] {
        alice.assert_refused(&operation, "--raise");
    }
    alice.access = Some(named(&["alice", "bob"]));
    alice.assert_refused(&aes(&[]), "--raise");
    admin.assert_refused(&Operation::EnforceRequests(EnforceRequests::default()), "--raise");
    assert_eq!(team.hsm.memory.durable(), entries, "an older HSM could not read such an entry");
}
