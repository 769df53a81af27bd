//! What approvers learn from a statement, and which keys can sign it.

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED_SIGNING, EcdsaKeyPair,
};
use cryptoki_sys::*;
use strongroom_wire::message::{ApproveRequest, Operation, RegisterQuorumKey, RequestIntent, Role};

use super::team::*;
use crate::quorum::cmac;
use crate::support::*;

const SECRET: &[u8] = b"sixteen byte pin";

fn sha256(data: &[u8]) -> Vec<u8> {
    digest(&SHA256, data).as_ref().to_vec()
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

#[test]
fn statement_names_cluster_requester_key_and_expiry() {
    let team = QuorumFixture::new();
    let (key, mut bob) = (team.key(shared(2, 3)), team.login("bob"));
    let reason = "the monthly report".to_owned();
    bob.intent = Some(RequestIntent {
        reason: reason.clone(),
        lifetime_seconds: 60,
        id: None,
        is_of_program: false,
        only_finds: false,
    });
    let id = bob.file(&cmac(key));
    let statement = team.login("carol").statement(id);
    assert_eq!((&*statement.cluster_id, &*statement.requester), ("cluster-abcdefg2345", "bob"));
    assert_eq!((statement.reason, statement.expires_ms), (reason, now_ms() + 60_000));
    assert_eq!((statement.keys[0].handle, &*statement.keys[0].owner), (key, "alice"));
    assert_eq!((statement.quorums[0].handle, statement.quorums[0].required), (key, 3));
}

#[test]
fn password_is_bound_and_not_shown() {
    let team = QuorumFixture::with_admin_quorums();
    let mut admin = team.login("admin");
    let reset = |password| change_password("bob", Role::CryptoUser, None, password);
    let id = admin.file_approved(&reset(SECRET));
    assert!(!contains(&admin.request_info(id).statement, SECRET) && !team.hsm.disk_holds(SECRET));
    // It finds the same request, so the hash in the statement does not depend on the password.
    admin.assert_refused(&reset(b"another password"), &format!("request {id} is for another"));
    admin.run(&reset(SECRET)).unwrap();
    team.hsm.client().log_in("bob", Role::CryptoUser, SECRET).unwrap();
}

#[test]
fn secret_data_is_shown_as_a_salted_hash() {
    let team = QuorumFixture::new();
    let (key, mut alice) = (team.key(shared(2, 2)), team.login("alice"));
    let (ecb, mac) = (|| mechanism(CKM_AES_ECB), || mechanism(CKM_AES_CMAC));
    for operation in [
        encrypt(key, ecb(), SECRET),
        sign(key, mac(), SECRET),
        verify(key, mac(), SECRET, &[0; 16]),
    ] {
        let id = alice.file(&operation);
        let statement = alice.statement(id);
        let input = statement.input.unwrap();
        assert!(input.is_salted);
        assert_eq!(input.sha256, sha256(&[&statement.nonce, SECRET].concat()));
    }
    assert!(!team.hsm.disk_holds(SECRET) && !team.hsm.disk_holds(&sha256(SECRET)));

    let id = alice.file(&decrypt(key, ecb(), &[7; 16]));
    assert_eq!(alice.statement(id).input.unwrap().sha256, sha256(&[7; 16]));
}

#[test]
fn signed_data_is_shown_if_it_is_a_digest_or_can_be_parsed() {
    // A TBSCertList without issuer and entries.
    let crl = b"\x30\x1b\x02\x01\x01\x30\x05\x06\x03\x2b\x65\x70\x30\x00\x17\x0d260101000000Z";
    let team = QuorumFixture::new();
    let mut alice = team.login("alice");
    alice.access = Some(shared(2, 2));
    let (_, key) = alice.pair(p256());
    for (kind, data, is_shown, is_digest) in [
        (CKM_ECDSA_SHA256, &crl[..], true, false),
        (CKM_ECDSA_SHA256, SECRET, false, false),
        (CKM_ECDSA, &[7; 32], true, true),
        // This mechanism signs the first bytes only, so they must not pass for a CRL.
        (CKM_ECDSA, crl, true, true),
    ] {
        let id = alice.file(&sign(key, mechanism(kind), data));
        let input = alice.statement(id).input.unwrap();
        assert_eq!(input.content, if is_shown { data } else { &[] });
        assert_eq!((input.is_salted, input.is_digest), (!is_shown, is_digest));
    }
}

#[test]
fn each_key_type_approves() {
    let ecdsa = |curve| ApproverKey::Ecdsa(EcdsaKeyPair::generate(curve).unwrap());
    let team = QuorumFixture::new();
    let (handle, mut bob) = (team.key(shared(2, 2)), team.login("bob"));
    for key in [
        ApproverKey::Rsa(rsa_key(0)),
        ecdsa(&ECDSA_P256_SHA256_FIXED_SIGNING),
        ecdsa(&ECDSA_P384_SHA384_FIXED_SIGNING),
        ApproverKey::of("another"),
    ] {
        let mut proof = key.proof(&mut bob);
        proof.signature[9] ^= 1;
        let register = Operation::RegisterQuorumKey(RegisterQuorumKey { key: Some(proof) });
        assert_eq!(bob.refused(register), CKR_SIGNATURE_INVALID);
        let id = bob.file(&cmac(handle));
        assert_eq!(bob.approve(id, &key), Err(CKR_ACTION_PROHIBITED));

        key.register(&mut bob).unwrap();
        let approval = key.approval(&bob.request_info(id));
        let mut signature = approval.signature.clone();
        signature[9] ^= 1;
        let altered = ApproveRequest { signature, ..approval.clone() };
        assert_eq!(bob.deliver(altered), Err(CKR_SIGNATURE_INVALID));
        bob.deliver(approval).unwrap();
        bob.approve(id, &ApproverKey::of("carol")).unwrap();
        bob.run(&cmac(handle)).unwrap();
    }
}

#[test]
fn user_with_two_keys_and_key_with_two_users_count_once() {
    let team = QuorumFixture::new();
    let (handle, mut bob) = (team.key(shared(2, 2)), team.login("bob"));
    let (rsa, curve) = (ApproverKey::Rsa(rsa_key(0)), ApproverKey::of("bob"));
    rsa.register(&mut bob).unwrap();
    let id = bob.file(&cmac(handle));
    for key in [&rsa, &curve, &curve] {
        bob.approve(id, key).unwrap();
    }
    assert_eq!(bob.request_info(id).missing, 1);

    curve.register(&mut team.login("carol")).unwrap();
    let id = bob.file_another(&cmac(handle));
    bob.approve(id, &curve).unwrap();
    assert_eq!(bob.request_info(id).missing, 1);
}
