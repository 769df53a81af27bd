//! Ways around a seed's protection through the keys that are derived from it.

use cryptoki_sys::*;
use strongroom_crypto::mechanism::{
    CKM_BIP32_CHILD_DERIVE, CKM_BIP32_MASTER_DERIVE, CKM_STRONGROOM_SCHNORR,
};
use strongroom_crypto::{Curve, Key};
use strongroom_vault::attributes::{self, Attribute};
use strongroom_vault::guard::{self, AttackGuard};
use strongroom_wire::message::{
    DeriveKey, DeriveKeyPair, HkdfParameter, KeyAccess, MechanismList, Operation, Outcome,
    Parameter, QuorumService, SetKeyRules,
};

use super::{CANARY, KNOWN, aes_of, is_refused_only_by, try_bytes, try_object};
use crate::quorum::{Signer, approval, token};
use crate::support::*;

pub(super) const DERIVES_AND_SIGNS: &[(u64, &[u8])] = &[(CKA_DERIVE, TRUE), (CKA_SIGN, TRUE)];
pub(crate) const STORED: &[(u64, &[u8])] =
    &[(CKA_DERIVE, TRUE), (CKA_SIGN, TRUE), (CKA_TOKEN, TRUE)];

/// A seed that may not leave, whose value is the canary.
pub(crate) fn seed(client: &mut Client, more: &[(u64, &[u8])]) -> u64 {
    let (class, kind) = (number(CKO_SECRET_KEY), number(CKK_GENERIC_SECRET));
    let given = [
        (CKA_CLASS, &class[..]),
        (CKA_KEY_TYPE, &kind),
        (CKA_VALUE, &CANARY),
        (CKA_TOKEN, TRUE),
        (CKA_DERIVE, TRUE),
        (CKA_SENSITIVE, TRUE),
        (CKA_EXTRACTABLE, FALSE),
    ];
    client.object(create(&[&given, more].concat()))
}

/// The private master key if `path` is empty, or else a descendant.
fn derive(
    client: &mut Client,
    handle: u64,
    path: &[u32],
    private: &[(u64, &[u8])],
) -> Result<u64, u64> {
    let request = DeriveKeyPair {
        handle,
        mechanism: if path.is_empty() { CKM_BIP32_MASTER_DERIVE } else { CKM_BIP32_CHILD_DERIVE },
        path: path.to_vec(),
        is_absolute: false,
        public_template: Some(template(&[])),
        private_template: Some(template(private)),
    };
    match client.call(Operation::DeriveKeyPair(request)) {
        Ok(Some(Outcome::Pair(pair))) => Ok(pair.private_handle),
        Ok(other) => panic!("no pair: {other:?}"),
        Err(refused) => Err(refused.status),
    }
}

pub(super) fn set_rules(client: &mut Client, handle: u64, change: SetKeyRules) {
    client.done(Operation::SetKeyRules(SetKeyRules { handle, ..change }));
}

/// The canary stands for a signature that should not exist.
pub(super) fn forbidden_signature(client: &mut Client, key: u64) -> Result<Vec<u8>, u64> {
    try_bytes(client, ecdsa(key)).map(|_| CANARY.to_vec())
}

/// The master key of the canary, and its chain code.
fn master_key() -> Vec<u8> {
    let salt = aws_lc_rs::hmac::Key::new(aws_lc_rs::hmac::HMAC_SHA512, b"Bitcoin seed");
    aws_lc_rs::hmac::sign(&salt, &CANARY).as_ref().to_vec()
}

#[test]
fn hkdf_does_not_compute_the_master_key() {
    for salt in [&b"Bitcoin seed"[..], b"Bitcoin seed\0\0"] {
        is_refused_only_by(AttackGuard::SeedSecrecy, CKR_MECHANISM_PARAM_INVALID, || {
            let hsm = Hsm::token();
            let mut user = hsm.user();
            let handle = seed(&mut user, &[]);
            let hkdf = HkdfParameter {
                extract: true,
                expand: false,
                hash: CKM_SHA512,
                salt: salt.to_vec(),
                info: Vec::new(),
            };
            let (class, kind) = (number(CKO_SECRET_KEY), number(CKK_GENERIC_SECRET));
            let readable = template(&[
                (CKA_CLASS, &class),
                (CKA_KEY_TYPE, &kind),
                (CKA_SENSITIVE, FALSE),
                (CKA_EXTRACTABLE, TRUE),
            ]);
            let mechanism = with(CKM_HKDF_DERIVE, Parameter::Hkdf(hkdf));
            let key = try_object(
                &mut user,
                Operation::DeriveKey(DeriveKey { handle, mechanism, template: Some(readable) }),
            )?;
            assert_eq!(user.attribute(key, CKA_VALUE)?, master_key());
            Ok(CANARY.to_vec())
        });
    }
}

#[test]
fn a_derived_key_is_no_easier_to_wrap_than_its_seed() {
    is_refused_only_by(AttackGuard::Inheritance, CKR_TEMPLATE_INCONSISTENT, || {
        let hsm = Hsm::raised();
        let mut alice = hsm.alice();
        let seed = seed(&mut alice, &[]);
        let master = derive(&mut alice, seed, &[], &[(CKA_EXTRACTABLE, TRUE)])?;
        let own = aes_of(&mut alice, &KNOWN, &[(CKA_WRAP, TRUE)]);
        let wrapped = try_bytes(&mut alice, wrap(own, mechanism(CKM_AES_KEY_WRAP_KWP), master))?;
        let own = Key::from_secret(CKK_AES, KNOWN.to_vec()).unwrap();
        let kwp = strongroom_crypto::mechanism::find(CKM_AES_KEY_WRAP_KWP).unwrap();
        let pkcs8 =
            strongroom_crypto::unwrap(&own, kwp, &strongroom_crypto::Params::None, &wrapped)
                .unwrap();
        assert_eq!(
            Key::from_pkcs8(pkcs8.as_bytes()).unwrap().to_stored().as_bytes(),
            &master_key()[..32]
        );
        Ok(CANARY.to_vec())
    });
}

#[test]
fn a_child_keeps_its_parents_protection_and_mechanisms() {
    let hsm = Hsm::raised();
    let mut alice = hsm.alice();
    let seed = seed(&mut alice, &[(CKA_WRAP_WITH_TRUSTED, TRUE)]);
    let allowed = [CKM_BIP32_CHILD_DERIVE, CKM_STRONGROOM_SCHNORR].map(number).concat();
    let master = derive(
        &mut alice,
        seed,
        &[],
        &[DERIVES_AND_SIGNS, &[(CKA_ALLOWED_MECHANISMS, &allowed)]].concat(),
    )
    .unwrap();
    let child = derive(&mut alice, master, &[0], DERIVES_AND_SIGNS).unwrap();
    assert!(alice.boolean(child, CKA_SENSITIVE) && alice.boolean(child, CKA_WRAP_WITH_TRUSTED));
    assert!(!alice.boolean(child, CKA_EXTRACTABLE));
    assert_eq!(alice.attribute(child, CKA_VALUE), Err(CKR_ATTRIBUTE_SENSITIVE));
    alice.bytes(sign(child, mechanism(CKM_STRONGROOM_SCHNORR), b"data"));
    assert_eq!(alice.refused(ecdsa(child)), CKR_MECHANISM_INVALID);
    let wider = number(CKM_ECDSA_SHA256);
    for weaker in [(CKA_WRAP_WITH_TRUSTED, FALSE), (CKA_ALLOWED_MECHANISMS, &wider)] {
        assert_eq!(derive(&mut alice, master, &[0], &[weaker]), Err(CKR_TEMPLATE_INCONSISTENT));
    }
}

#[test]
fn uses_of_descendants_count_against_the_seeds_limit() {
    is_refused_only_by(AttackGuard::Ancestry, CKR_KEY_EXHAUSTED, || {
        let hsm = Hsm::raised();
        let mut alice = hsm.alice();
        let seed = seed(&mut alice, &[]);
        set_rules(&mut alice, seed, SetKeyRules { uses_max: Some(4), ..Default::default() });
        let master = derive(&mut alice, seed, &[], DERIVES_AND_SIGNS).unwrap();
        let child = derive(&mut alice, master, &[0], DERIVES_AND_SIGNS).unwrap();
        alice.bytes(ecdsa(child));
        alice.bytes(ecdsa(master));
        forbidden_signature(&mut alice, child)
    });
}

#[test]
fn a_policy_binds_keys_that_were_derived_before_it_and_their_copies() {
    is_refused_only_by(AttackGuard::Ancestry, CKR_MECHANISM_INVALID, || {
        let hsm = Hsm::raised();
        let mut alice = hsm.alice();
        let seed = seed(&mut alice, &[]);
        let master = derive(&mut alice, seed, &[], DERIVES_AND_SIGNS).unwrap();
        let child = derive(&mut alice, master, &[1, 2], STORED).unwrap();
        let copied = alice.object(copy(child, &[(CKA_TOKEN, FALSE)]));
        alice.bytes(ecdsa(copied));
        let mechanisms = Some(MechanismList { kinds: vec![CKM_STRONGROOM_SCHNORR] });
        set_rules(&mut alice, seed, SetKeyRules { mechanisms, ..Default::default() });
        let restarted = hsm.restart();
        let results = [
            forbidden_signature(&mut alice.moved(&hsm.beside()), copied),
            forbidden_signature(&mut alice, child),
            forbidden_signature(&mut restarted.alice(), child),
        ];
        assert!(results.iter().all(|result| *result == results[0]), "{results:?}");
        forbidden_signature(&mut alice, copied)
    });
}

#[test]
fn each_use_of_a_descendant_needs_the_seeds_quorum() {
    let (hers, his) = (Signer::new(), Signer::new());
    is_refused_only_by(AttackGuard::Ancestry, CKR_KEY_FUNCTION_NOT_PERMITTED, || {
        let hsm = Hsm::raised();
        let mut alice = hsm.alice();
        hers.register(&mut alice);
        his.register(&mut hsm.bob());
        alice.access = Some(KeyAccess {
            approvers: Vec::new(),
            shared_users: vec!["bob".to_owned()],
            manage_quorum: 2,
            use_quorum: 2,
        });
        let seed = seed(&mut alice, &[]);
        let approve = |alice: &mut Client, key| {
            let data = token(alice, QuorumService::KeyUsage, key);
            alice.approvals = vec![approval(data, &[("alice", &hers), ("bob", &his)])];
        };
        assert_eq!(derive(&mut alice, seed, &[], STORED), Err(CKR_KEY_FUNCTION_NOT_PERMITTED));
        approve(&mut alice, seed);
        let master = derive(&mut alice, seed, &[], STORED).unwrap();
        if guard::is_enforced(AttackGuard::Ancestry) {
            approve(&mut alice, master);
            alice.bytes(ecdsa(master));
        }
        forbidden_signature(&mut alice, master)
    });
}

pub(crate) fn from_seed(handle: u64, path: &[u32], private: &[(u64, &[u8])]) -> Operation {
    Operation::DeriveKeyPair(DeriveKeyPair {
        handle,
        mechanism: CKM_BIP32_MASTER_DERIVE,
        path: path.to_vec(),
        is_absolute: true,
        public_template: Some(template(&[])),
        private_template: Some(template(private)),
    })
}

fn quorum_with_bob() -> KeyAccess {
    KeyAccess {
        approvers: Vec::new(),
        shared_users: vec!["bob".to_owned()],
        manage_quorum: 2,
        use_quorum: 2,
    }
}

#[test]
fn account_policy_binds_keys_derived_from_above() {
    let hsm = Hsm::raised();
    let mut alice = hsm.alice();
    let root = seed(&mut alice, &[]);
    let (_, account) = alice.pair(from_seed(root, &[1, 2], STORED));
    let (_, earlier) = alice.pair(from_seed(root, &[1, 2, 3], STORED));
    let mechanisms = Some(MechanismList { kinds: vec![CKM_STRONGROOM_SCHNORR] });
    set_rules(&mut alice, account, SetKeyRules { mechanisms, ..Default::default() });

    let hsm = hsm.restart();
    let (mut alice, mut bob) = (hsm.alice(), hsm.bob());
    let copied = alice.object(copy(root, &[(CKA_TOKEN, FALSE)]));
    let master = derive(&mut alice, root, &[], DERIVES_AND_SIGNS).unwrap();
    for key in [
        earlier,
        alice.pair(from_seed(root, &[1, 2], DERIVES_AND_SIGNS)).1,
        alice.pair(from_seed(copied, &[1, 2, 0, 5], DERIVES_AND_SIGNS)).1,
        derive(&mut alice, master, &[1, 2, 4], DERIVES_AND_SIGNS).unwrap(),
    ] {
        assert_eq!(alice.refused(ecdsa(key)), CKR_MECHANISM_INVALID);
        alice.bytes(sign(key, mechanism(CKM_STRONGROOM_SCHNORR), b"data"));
    }
    let (_, sibling) = alice.pair(from_seed(root, &[1, 3, 0], DERIVES_AND_SIGNS));
    alice.bytes(ecdsa(sibling));
    let same_seed = seed(&mut bob, &[]);
    let (_, his) = bob.pair(from_seed(same_seed, &[1, 2, 3], DERIVES_AND_SIGNS));
    bob.bytes(ecdsa(his));
}

#[test]
fn account_quorum_binds_keys_derived_from_above() {
    let hsm = Hsm::raised();
    let mut alice = hsm.alice();
    let seed = seed(&mut alice, &[]);
    let with_quorum = |alice: &mut Client, path: &[u32]| {
        let Operation::DeriveKeyPair(request) = from_seed(seed, path, STORED) else {
            unreachable!()
        };
        let public_template = Some(template(&[(CKA_TOKEN, TRUE)]));
        alice.access = Some(quorum_with_bob());
        alice.pair(Operation::DeriveKeyPair(DeriveKeyPair { public_template, ..request }));
    };
    with_quorum(&mut alice, &[1, 2]);
    let (_, child) = alice.pair(from_seed(seed, &[1, 2, 3], DERIVES_AND_SIGNS));
    assert_eq!(alice.refused(ecdsa(child)), CKR_KEY_FUNCTION_NOT_PERMITTED);
    // A new quorum above the account must not take its place.
    with_quorum(&mut alice, &[1]);
    assert_eq!(alice.refused(from_seed(seed, &[1, 2, 3], STORED)), CKR_ACTION_PROHIBITED);
}

#[test]
fn retry_of_approved_derivation_creates_no_other_key() {
    let hsm = Hsm::raised();
    let mut alice = hsm.alice();
    let (hers, his) = (Signer::new(), Signer::new());
    hers.register(&mut alice);
    his.register(&mut hsm.bob());
    alice.access = Some(quorum_with_bob());
    let seed = seed(&mut alice, &[]);
    let unapproved = alice.send(alice.sequence, from_seed(seed, &[1], DERIVES_AND_SIGNS));
    assert_eq!(unapproved.status, CKR_ARGUMENTS_BAD);

    let data = token(&mut alice, QuorumService::KeyUsage, seed);
    alice.approvals = vec![approval(data, &[("alice", &hers), ("bob", &his)])];
    let first = alice.call(from_seed(seed, &[1], STORED)).unwrap();
    assert_eq!(alice.send(alice.sequence, from_seed(seed, &[1], STORED)).outcome, first);
}

#[test]
fn destroying_the_seed_does_not_lift_its_policy() {
    for (template, refusal) in
        [(STORED, CKR_ACTION_PROHIBITED), (DERIVES_AND_SIGNS, CKR_KEY_FUNCTION_NOT_PERMITTED)]
    {
        is_refused_only_by(AttackGuard::Ancestry, refusal, || {
            let hsm = Hsm::raised();
            let mut alice = hsm.alice();
            let seed = seed(&mut alice, &[]);
            set_rules(&mut alice, seed, SetKeyRules { uses_max: Some(1), ..Default::default() });
            let master = derive(&mut alice, seed, &[], template).unwrap();
            alice.call(destroy(seed)).map_err(|refused| refused.status)?;
            forbidden_signature(&mut alice, master)
        });
    }
}

#[test]
fn a_seed_without_a_policy_may_be_destroyed() {
    let hsm = Hsm::raised();
    let mut alice = hsm.alice();
    let seed = seed(&mut alice, &[]);
    let master = derive(&mut alice, seed, &[], STORED).unwrap();
    alice.done(destroy(seed));
    alice.bytes(ecdsa(master));
}

#[test]
fn a_derive_template_binds_every_derived_key_and_cannot_be_removed() {
    let hsm = Hsm::raised();
    let mut alice = hsm.alice();
    let never_signs = attributes::encode_template(&[Attribute::boolean(CKA_SIGN, false)]);
    let seed = seed(&mut alice, &[(CKA_DERIVE_TEMPLATE, &never_signs)]);
    assert_eq!(derive(&mut alice, seed, &[], DERIVES_AND_SIGNS), Err(CKR_TEMPLATE_INCONSISTENT));
    let hkdf = HkdfParameter {
        extract: true,
        expand: true,
        hash: CKM_SHA256,
        salt: Vec::new(),
        info: Vec::new(),
    };
    let (class, kind, length) = (number(CKO_SECRET_KEY), number(CKK_AES), number(32));
    let signing = template(&[
        (CKA_CLASS, &class),
        (CKA_KEY_TYPE, &kind),
        (CKA_VALUE_LEN, &length),
        (CKA_SIGN, TRUE),
    ]);
    let request = DeriveKey {
        handle: seed,
        mechanism: with(CKM_HKDF_DERIVE, Parameter::Hkdf(hkdf)),
        template: Some(signing),
    };
    assert_eq!(alice.refused(Operation::DeriveKey(request)), CKR_TEMPLATE_INCONSISTENT);
    assert_eq!(
        alice.set(seed, template(&[(CKA_DERIVE_TEMPLATE, &[])])),
        Err(CKR_ATTRIBUTE_READ_ONLY)
    );
    assert_eq!(alice.refused(copy(seed, &[(CKA_DERIVE_TEMPLATE, &[])])), CKR_ATTRIBUTE_READ_ONLY);
}

#[test]
fn new_kinds_of_keys_need_level_2_and_are_refused_in_fips_mode() {
    let brainpool = || {
        generate_pair(CKM_EC_KEY_PAIR_GEN, &[(CKA_EC_PARAMS, Curve::BrainpoolP256r1.params())], &[])
    };
    let old = Hsm::active();
    let mut alice = old.alice();
    let handle = seed(&mut alice, &[]);
    assert!(alice.call(brainpool()).unwrap_err().message.contains("--raise"));
    assert_eq!(derive(&mut alice, handle, &[], &[]), Err(alice.refused(brainpool())));

    let hsm = Hsm::raised();
    let handle = seed(&mut hsm.alice(), &[]);
    let master = derive(&mut hsm.alice(), handle, &[], STORED).unwrap();
    hsm.alice().pair(brainpool());
    let mut alice = hsm.in_fips_mode().alice();
    assert_eq!(alice.refused(brainpool()), CKR_CURVE_NOT_SUPPORTED);
    assert_eq!(derive(&mut alice, handle, &[], &[]), Err(CKR_MECHANISM_INVALID));
    assert_eq!(
        alice.refused(sign(master, mechanism(CKM_STRONGROOM_SCHNORR), b"data")),
        CKR_MECHANISM_INVALID
    );
}
