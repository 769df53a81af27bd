//! Ways around a quorum, a policy or a wallet's account key, by a transfer or a deletion.

use cryptoki_sys::*;
use strongroom_crypto::mechanism::CKM_STRONGROOM_SCHNORR;
use strongroom_vault::guard::AttackGuard;
use strongroom_wire::message::{
    KeyAccess, MechanismList, Operation, QuorumService, Role, SetDeletionPolicy, SetKeyRules,
    TransferAndDeleteUser, TransferKey, UndeleteKeys,
};

use super::wallets::{DERIVES_AND_SIGNS, STORED, forbidden_signature, from_seed, seed, set_rules};
use super::{CANARY, is_refused_only_by};
use crate::quorum::{Signer, approval, token};
use crate::support::*;

fn transfer(handle: u64, new_owner: &str) -> Operation {
    Operation::TransferKey(TransferKey {
        handle,
        new_owner: new_owner.to_owned(),
        allow_duplicates: false,
    })
}

/// A cluster with the further user mallory, and a key of alice's that she and bob manage together.
fn key_with_quorum() -> (Hsm, u64) {
    let hsm = Hsm::raised();
    hsm.admin().done(create_user("mallory", Role::CryptoUser));
    let mut alice = hsm.alice();
    alice.access = Some(KeyAccess {
        approvers: Vec::new(),
        shared_users: vec!["bob".to_owned()],
        manage_quorum: 2,
        use_quorum: 1,
    });
    let key = alice.object(aes(&[]));
    alice.done(logout());
    (hsm, key)
}

#[test]
fn transfer_needs_the_keys_quorum_from_owner_and_admin() {
    for attempt in 0..3 {
        is_refused_only_by(AttackGuard::TransferQuorum, CKR_KEY_FUNCTION_NOT_PERMITTED, || {
            let (hsm, key) = key_with_quorum();
            let all = TransferAndDeleteUser {
                user: "alice".to_owned(),
                role: Role::CryptoUser.into(),
                new_owner: "mallory".to_owned(),
                allow_duplicates: false,
            };
            let result = match attempt {
                0 => hsm.alice().call(transfer(key, "mallory")),
                1 => hsm.admin().call(transfer(key, "mallory")),
                _ => hsm.admin().call(Operation::TransferAndDeleteUser(all)),
            };
            result.map_err(|refused| refused.status)?;
            hsm.logged_in("mallory", Role::CryptoUser).bytes(sign(
                key,
                mechanism(CKM_AES_CMAC),
                b"data",
            ));
            Ok(CANARY.to_vec())
        });
    }
}

#[test]
fn approved_transfer_keeps_the_quorum() {
    let ((hsm, key), hers, his) = (key_with_quorum(), Signer::new(), Signer::new());
    hers.register(&mut hsm.alice());
    his.register(&mut hsm.bob());
    let mut admin = hsm.admin();
    let data = token(&mut admin, QuorumService::KeyManagement, key);
    let approvals = vec![approval(data, &[("alice", &hers), ("bob", &his)])];
    admin.approvals.clone_from(&approvals);
    assert!(
        admin.call(transfer(key, "bob")).unwrap_err().message.contains("too few would be left")
    );
    admin.approvals.clone_from(&approvals);
    admin.call(transfer(key, "mallory")).unwrap();
    admin.approvals = approvals;
    assert_eq!(admin.refused(transfer(key, "alice")), CKR_KEY_FUNCTION_NOT_PERMITTED);
    assert_eq!(
        hsm.logged_in("mallory", Role::CryptoUser).refused(transfer(key, "alice")),
        CKR_KEY_FUNCTION_NOT_PERMITTED
    );
}

#[test]
fn use_limit_survives_a_transfer_and_a_deletion() {
    let hsm = Hsm::raised();
    hsm.admin().done(Operation::SetDeletionPolicy(SetDeletionPolicy { keep_seconds: 3600 }));
    let (mut alice, mut bob) = (hsm.alice(), hsm.bob());
    let (_, key) = alice.pair(p256());
    set_rules(&mut alice, key, SetKeyRules { uses_max: Some(1), ..SetKeyRules::default() });
    alice.bytes(ecdsa(key));
    alice.call(transfer(key, "bob")).unwrap();
    assert_eq!(bob.refused(ecdsa(key)), CKR_KEY_EXHAUSTED);
    bob.done(destroy(key));
    bob.done(Operation::UndeleteKeys(UndeleteKeys { ids: vec![key], allow_duplicates: false }));
    assert_eq!(bob.refused(ecdsa(key)), CKR_KEY_EXHAUSTED);
}

#[test]
fn account_key_binds_its_children_after_it_is_parted_from_the_seed() {
    for gives_account in [true, false] {
        is_refused_only_by(AttackGuard::TransferredWallets, CKR_MECHANISM_INVALID, || {
            let hsm = Hsm::raised();
            let mut alice = hsm.alice();
            let root = seed(&mut alice, &[]);
            let (_, account) = alice.pair(from_seed(root, &[1, 2], STORED));
            let mechanisms = Some(MechanismList { kinds: vec![CKM_STRONGROOM_SCHNORR] });
            set_rules(&mut alice, account, SetKeyRules { mechanisms, ..SetKeyRules::default() });
            let copied = alice.object(copy(root, &[]));
            alice.call(transfer(if gives_account { account } else { copied }, "bob")).unwrap();
            let mut holder = if gives_account { alice } else { hsm.bob() };
            let (_, child) = holder.pair(from_seed(copied, &[1, 2, 3], DERIVES_AND_SIGNS));
            forbidden_signature(&mut holder, child)
        });
    }
}
