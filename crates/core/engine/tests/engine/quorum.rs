//! Shared keys, quorum and second factors as requests: what an approval allows, and how often.

use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _, RSA_PKCS1_SHA256, RsaKeyPair};
use cryptoki_sys::*;
use strongroom_wire::message::{
    Approval, ApprovalSignature, ChangeMfa, GenerateQuorumToken, KeyAccess, KeyInfo, ListUsers,
    Login, MfaChallenge, MfaProof, Operation, Outcome, QuorumService, RegisterQuorumKey, Role,
    SetMtlsEnforcement, ShareKey, SignerKey,
};

use crate::support::*;

/// A person's key on a disk of their own.
pub(crate) struct Signer(pub(crate) RsaKeyPair);

impl Signer {
    pub(crate) fn new() -> Self {
        Self(RsaKeyPair::generate(KeySize::Rsa2048).expect("an RSA key"))
    }

    pub(crate) fn sign(&self, data: &[u8]) -> Vec<u8> {
        let mut signature = vec![0; self.0.public_modulus_len()];
        let random = SystemRandom::new();
        self.0.sign(&RSA_PKCS1_SHA256, &random, data, &mut signature).expect("signed");
        signature
    }

    /// A proof of possession for this login.
    pub(crate) fn proof(&self, client: &mut Client) -> SignerKey {
        let approval_data = token(client, QuorumService::Registration, 0);
        let signature = self.sign(&approval_data);
        let public_key = self.0.public_key().as_der().expect("DER").as_ref().to_vec();
        SignerKey { public_key, approval_data, signature, endorsement: Vec::new() }
    }

    pub(crate) fn register(&self, client: &mut Client) {
        let key = Some(self.proof(client));
        client.done(Operation::RegisterQuorumKey(RegisterQuorumKey { key }));
    }
}

pub(crate) fn token(client: &mut Client, service: QuorumService, handle: u64) -> Vec<u8> {
    let generate = GenerateQuorumToken { service: service.into(), handle };
    match client.call(Operation::GenerateQuorumToken(generate)) {
        Ok(Some(Outcome::QuorumToken(token))) => token.approval_data,
        other => panic!("{other:?}"),
    }
}

pub(crate) fn approval(approval_data: Vec<u8>, signers: &[(&str, &Signer)]) -> Approval {
    let signatures = signers.iter().map(|(user, signer)| ApprovalSignature {
        user: (*user).to_owned(),
        signature: signer.sign(&approval_data),
    });
    Approval { signatures: signatures.collect(), approval_data }
}

fn share(handle: u64, share: bool) -> Operation {
    let (user, role) = ("bob".to_owned(), Role::CryptoUser.into());
    Operation::ShareKey(ShareKey { handle, user, role, share, all_versions: false })
}

/// An AES key of Alice's, which signs and may leave; shared with Bob if `quorum`, two must agree.
fn key(alice: &mut Client, quorum: u32) -> u64 {
    if quorum > 0 {
        alice.access = Some(KeyAccess {
            approvers: Vec::new(),
            shared_users: vec!["bob".to_owned()],
            manage_quorum: quorum,
            use_quorum: quorum,
        });
    }
    alice.object(aes(&[(CKA_TOKEN, &[1]), (CKA_SIGN, &[1]), (CKA_WRAP, &[1])]))
}

pub(crate) fn cmac(handle: u64) -> Operation {
    sign(handle, mechanism(CKM_AES_CMAC), b"data")
}

#[test]
fn who_shares_a_key_signs_with_it_and_takes_it_nowhere() {
    let hsm = Hsm::active();
    let (mut alice, mut bob) = (hsm.alice(), hsm.bob());
    let shared = key(&mut alice, 0);
    let own = key(&mut bob, 0);
    assert_eq!(bob.refused(cmac(shared)), CKR_KEY_HANDLE_INVALID);
    alice.done(share(shared, true));
    assert!(bob.call(cmac(shared)).is_ok());
    let wrap = |wrapping, handle| wrap(wrapping, mechanism(CKM_AES_KEY_WRAP_KWP), handle);
    assert_eq!(bob.refused(wrap(own, shared)), CKR_ACTION_PROHIBITED);
    assert_eq!(bob.refused(wrap(shared, own)), CKR_KEY_FUNCTION_NOT_PERMITTED);
    assert_eq!(bob.refused(share(shared, false)), CKR_ACTION_PROHIBITED);
    assert_eq!(bob.refused(destroy(shared)), CKR_ACTION_PROHIBITED);
    let info = |client: &mut Client| match client
        .call(Operation::KeyInfo(KeyInfo { handle: shared }))
    {
        Ok(Some(Outcome::KeyInfo(info))) => (info.owner, info.access.expect("access").shared_users),
        other => panic!("{other:?}"),
    };
    assert_eq!(info(&mut bob), ("alice".to_owned(), vec!["bob".to_owned()]));
    alice.done(share(shared, false));
    assert_eq!(bob.refused(cmac(shared)), CKR_KEY_HANDLE_INVALID);
    assert!(alice.call(cmac(shared)).is_ok());
}

#[test]
fn each_use_of_a_key_with_a_quorum_takes_an_approval_of_its_own() {
    let hsm = Hsm::active();
    let (mut alice, mut bob) = (hsm.alice(), hsm.bob());
    let (hers, his) = (Signer::new(), Signer::new());
    hers.register(&mut alice);
    his.register(&mut bob);
    let handle = key(&mut alice, 2);
    assert_eq!(alice.refused(cmac(handle)), CKR_KEY_FUNCTION_NOT_PERMITTED);
    let both = |data| approval(data, &[("alice", &hers), ("bob", &his)]);
    for _ in 0..2 {
        let data = token(&mut alice, QuorumService::KeyUsage, handle);
        alice.approvals = vec![both(data.clone())];
        assert!(alice.call(cmac(handle)).is_ok());
        // Not remembered as allowed, and not again by the same approval.
        assert_eq!(alice.refused(cmac(handle)), CKR_KEY_FUNCTION_NOT_PERMITTED);
        alice.approvals = vec![both(data)];
        assert_eq!(alice.refused(cmac(handle)), CKR_KEY_FUNCTION_NOT_PERMITTED);
    }
    // A key with a quorum leaves by its own approval, not by the other key's.
    let plain = key(&mut alice, 0);
    let wrap = || wrap(plain, mechanism(CKM_AES_KEY_WRAP_KWP), handle);
    assert_eq!(alice.refused(wrap()), CKR_KEY_FUNCTION_NOT_PERMITTED);
    let data = token(&mut alice, QuorumService::KeyUsage, handle);
    alice.approvals = vec![both(data)];
    assert_eq!(alice.refused(wrap()), CKR_KEY_FUNCTION_NOT_PERMITTED);
    let data = token(&mut alice, QuorumService::KeyManagement, handle);
    alice.approvals = vec![both(data)];
    assert!(alice.call(wrap()).is_ok());
    // Changes: one approval, one change.
    let data = token(&mut alice, QuorumService::KeyManagement, handle);
    alice.approvals = vec![both(data)];
    let carol = "carol".to_owned();
    hsm.admin().done(create_user(&carol, Role::CryptoUser));
    let role = Role::CryptoUser.into();
    alice.done(Operation::ShareKey(ShareKey {
        handle,
        user: carol,
        role,
        share: true,
        all_versions: false,
    }));
    assert_eq!(alice.refused(share(handle, false)), CKR_KEY_FUNCTION_NOT_PERMITTED);
}

#[test]
fn of_connections_that_race_on_one_token_one_signs() {
    let hsm = Hsm::active();
    let (mut alice, mut bob) = (hsm.alice(), hsm.bob());
    let (hers, his) = (Signer::new(), Signer::new());
    hers.register(&mut alice);
    his.register(&mut bob);
    let handle = key(&mut alice, 2);
    let data = token(&mut alice, QuorumService::KeyUsage, handle);
    let both = approval(data, &[("alice", &hers), ("bob", &his)]);
    let connections: Vec<Client> = (0..4).map(|_| alice.another(&hsm)).collect();
    let signed = std::thread::scope(|scope| {
        let threads: Vec<_> = connections
            .into_iter()
            .map(|mut connection| {
                connection.approvals = vec![both.clone()];
                scope.spawn(move || connection.call(cmac(handle)).is_ok())
            })
            .collect();
        threads.into_iter().filter_map(|thread| thread.join().ok()).filter(|signed| *signed).count()
    });
    assert_eq!(signed, 1);
}

/// A login with a second factor. The challenge or the signer may be someone else's.
pub(crate) fn log_in_signed(
    client: &mut Client,
    password: &[u8],
    signer: &Signer,
    challenged: &[u8],
    client_public_key: &[u8],
) -> Result<(), u64> {
    let challenge = MfaChallenge {
        user: "alice".to_owned(),
        client_public_key: challenged.to_vec(),
        is_for_unlock: false,
    };
    let approval_data = match client.call(Operation::MfaChallenge(challenge)) {
        Ok(Some(Outcome::QuorumToken(token))) => token.approval_data,
        other => panic!("{other:?}"),
    };
    let signature = signer.sign(&approval_data);
    let login = Login {
        user: "alice".to_owned(),
        role: Role::CryptoUser.into(),
        password: password.to_vec(),
        client_public_key: client_public_key.to_vec(),
        mfa: Some(MfaProof { approval_data, signature }),
        only_in_touch: false,
        is_remembered: false,
    };
    client.call(Operation::Login(login)).map(drop).map_err(|refused| refused.status)
}

#[test]
fn with_a_second_factor_a_password_alone_opens_nothing() {
    let hsm = Hsm::active();
    let mut alice = hsm.alice();
    let (signer, other) = (Signer::new(), Signer::new());
    let key = Some(signer.proof(&mut alice));
    let change = |key, password: &[u8]| ChangeMfa {
        user: "alice".to_owned(),
        role: Role::CryptoUser.into(),
        key,
        password: password.to_vec(),
    };
    alice.done(Operation::ChangeMfa(change(key, b"")));
    let mut client = hsm.client();
    let Ok(Some(Outcome::Users(users))) = client.call(Operation::ListUsers(ListUsers {})) else {
        panic!("no users");
    };
    let listed = users.users.iter().find(|user| user.user == "alice").expect("alice");
    assert!(listed.mfa && listed.quorum);

    // Nothing is counted, and right and wrong passwords get the same answer.
    for password in [PASSWORD, b"wrong password"] {
        for _ in 0..6 {
            client.log_in("alice", Role::CryptoUser, password).unwrap_err();
        }
    }
    let key = Ed25519KeyPair::generate().expect("a key");
    let public = key.public_key().as_ref();
    let mut log_in = |password: &[u8], signer, challenged: &[u8]| {
        log_in_signed(&mut client, password, signer, challenged, public)
    };
    assert_eq!(log_in(PASSWORD, &other, public), Err(CKR_PIN_INCORRECT));
    assert_eq!(log_in(b"wrong password", &signer, public), Err(CKR_PIN_INCORRECT));
    assert_eq!(log_in(PASSWORD, &signer, &[7; 32]), Err(CKR_PIN_INCORRECT), "another client's");
    assert_eq!(log_in(PASSWORD, &signer, public), Ok(()));
    // The password is cached now, but a quick refusal would confirm it.
    let hashes = hsm.engine.password_hashes();
    assert_eq!(log_in(PASSWORD, &other, public), Err(CKR_PIN_INCORRECT));
    assert_eq!(log_in(PASSWORD, &signer, public), Ok(()));
    assert_eq!(hsm.engine.password_hashes(), hashes + 1);
    // Anyone who only knows the password doesn't change it either.
    let set_pin = change_password("alice", Role::CryptoUser, Some(PASSWORD), b"another one");
    assert_eq!(hsm.client().refused(set_pin), CKR_PIN_INCORRECT);
    // Failures with a factor count: five, and the account is locked.
    for _ in 0..4 {
        assert_eq!(log_in(b"wrong password", &signer, public), Err(CKR_PIN_INCORRECT));
    }
    assert_eq!(log_in(PASSWORD, &signer, public), Err(CKR_PIN_LOCKED));

    // An admin's reset takes the factor away and gives a password.
    hsm.admin().done(Operation::ChangeMfa(change(None, b"a new password")));
    hsm.client().log_in("alice", Role::CryptoUser, b"a new password").unwrap();
}

#[test]
fn mtls_is_not_enforced_over_a_connection_without_it() {
    let hsm = Hsm::active();
    let enforce = Operation::SetMtlsEnforcement(SetMtlsEnforcement { enforced: true });
    assert_eq!(hsm.admin().refused(enforce), CKR_ACTION_PROHIBITED);
}

#[test]
fn second_factor_login_needs_the_proof_of_its_key() {
    let hsm = Hsm::active();
    let (mut alice, signer) = (hsm.alice(), Signer::new());
    let key = Some(signer.proof(&mut alice));
    let (user, role) = ("alice".to_owned(), Role::CryptoUser.into());
    alice.done(Operation::ChangeMfa(ChangeMfa { user, role, key, password: Vec::new() }));
    let mut client = hsm.client();
    client.attach_as = client.id.to_vec();
    assert_eq!(log_in_signed(&mut client, PASSWORD, &signer, &[7; 32], &[7; 32]), Ok(()));
    assert_eq!(client.refused(aes(&[])), CKR_USER_NOT_LOGGED_IN);
}

#[test]
fn previous_password_needs_the_second_factor_too() {
    let hsm = Hsm::raised();
    let (mut alice, signer) = (hsm.alice(), Signer::new());
    let key = Some(signer.proof(&mut alice));
    let (user, role) = ("alice".to_owned(), Role::CryptoUser.into());
    alice.done(Operation::ChangeMfa(ChangeMfa { user, role, key, password: Vec::new() }));
    alice.done(rotate_password("alice", Role::CryptoUser, b"a new password", 60));
    let user = hsm.memory.user("alice");
    assert!(user.has_mfa() && user.approver().is_none(), "as after a change");
    let key = Ed25519KeyPair::generate().expect("a key");
    let public = key.public_key().as_ref();
    let log_in =
        |challenged| log_in_signed(&mut hsm.client(), PASSWORD, &signer, challenged, public);
    assert_eq!([log_in(&[7; 32]), log_in(public)], [Err(CKR_PIN_INCORRECT), Ok(())]);
    assert_eq!(hsm.memory.user("alice").failures, 1);
}

#[test]
fn auditor_gets_no_key_for_mfa_or_approvals() {
    let hsm = Hsm::raised();
    let (mut admin, signer) = (hsm.admin(), Signer::new());
    let Operation::CreateUser(mut create) = create_user("carol", Role::Auditor) else {
        unreachable!()
    };
    create.key = Some(signer.proof(&mut admin));
    assert_eq!(admin.refused(Operation::CreateUser(create)), CKR_ACTION_PROHIBITED);
    admin.done(create_user("carol", Role::Auditor));
    let (user, role, key) =
        ("carol".to_owned(), Role::Auditor.into(), Some(signer.proof(&mut admin)));
    let change = ChangeMfa { user, role, key, password: Vec::new() };
    assert_eq!(admin.refused(Operation::ChangeMfa(change)), CKR_ACTION_PROHIBITED);
}

#[test]
fn reused_sequence_number_does_not_replace_approval() {
    let hsm = Hsm::active();
    let mut alice = hsm.alice();
    let plain = key(&mut alice, 0);
    let handle = key(&mut alice, 2);
    let sequence = alice.sequence;
    for operation in [cmac(handle), wrap(plain, mechanism(CKM_AES_KEY_WRAP_KWP), handle)] {
        assert_eq!(alice.send(sequence, operation).status, CKR_KEY_FUNCTION_NOT_PERMITTED);
    }
}
