//! Draws an operation's arguments from the state.

use cryptoki_sys::*;
use proptest::prelude::Rng as _;
use proptest::test_runner::{RngAlgorithm, TestRng};
use strongroom_vault::Handle;
use strongroom_vault::requests::endorsed_message;
use strongroom_wire::message::*;

use super::support::*;
use super::world::World;
use crate::quorum::cmac;
use crate::requests::team::{self, ApproverKey, rsa_key};
use crate::support::{self, Client, FALSE, PASSWORD, TRUE, mechanism, template};

pub(super) struct Random(TestRng);

impl Random {
    pub(super) fn new(seed: u64) -> Self {
        Self(TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4)))
    }

    pub(super) fn below(&mut self, count: usize) -> usize {
        self.0.next_u32() as usize % count
    }

    pub(super) fn flag(&mut self) -> bool {
        self.below(2) == 0
    }

    pub(super) fn pick<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        &items[self.below(items.len())]
    }
}

/// Gives an operation arguments that may be accepted. One that takes none, or only reads, keeps its empty ones.
pub(super) fn fill(
    operation: Operation,
    world: &World<'_>,
    client: &mut Client,
    random: &mut Random,
) -> Operation {
    let start = world.start;
    let live = world.state(|state| {
        Vec::from_iter(state.objects_after(Handle(start.purged[1])).take(4).map(|it| it.handle.0))
    });
    let all = [&world.guarded_versions()[..], &start.guarded, &[start.plain; 2], &live].concat();
    let keys = [*random.pick(&all), *random.pick(&all)];
    let users = world.state(|state| {
        Vec::from_iter(
            state.users().map(|it| (it.name.clone(), Role::try_from(it.role as i32).unwrap())),
        )
    });
    let users = if random.flag() && !world.accounts.is_empty() { &world.accounts } else { &users };
    let user = random.pick(users).clone();
    let request = world.state(|state| state.quorum_requests().next_back().cloned());
    let key = random.pick(&world.keys);
    match operation {
        Operation::ApproveRequest(_) => request.map_or(operation, |it| {
            Operation::ApproveRequest(key.approval(&RequestInfo {
                id: it.id,
                statement: it.terms.statement,
                ..RequestInfo::default()
            }))
        }),
        Operation::DenyRequest(_) => request.map_or(operation, |it| {
            denial(it.id, &it.terms.statement, random.flag().then_some(key))
        }),
        Operation::CancelRequest(_) => team::cancel(request.map_or(0, |it| it.id)),
        Operation::UnlockByKey(_) => unlock(client, &user.0, key),
        Operation::InsertMasked(_) => rescue(
            &world.hsm,
            &start.backup,
            *random.pick(&[start.purged[0], start.purged[1], keys[0]]),
        )
        .unwrap_or(operation),
        Operation::ExtractMasked(_) => match client.call(Operation::MaskingKeys(MaskingKeys {})) {
            Ok(Some(Outcome::MaskingKeys(MaskingKeysReply { fingerprints, cluster_id }))) => {
                Operation::ExtractMasked(ExtractMasked {
                    handle: if random.flag() { keys[0] } else { 0 },
                    user: user.0,
                    role: user.1.into(),
                    fingerprints,
                    cluster_id,
                    all_versions: random.flag(),
                })
            }
            _ => operation,
        },
        operation => {
            let operation = on_keys(operation, keys, &user, random);
            on_cluster(on_users(operation, world, client, user, random), random)
        }
    }
}

fn on_keys(
    operation: Operation,
    [handle, other]: [u64; 2],
    (name, role): &(String, Role),
    random: &mut Random,
) -> Operation {
    let key_template = || {
        Some(template(&[
            (CKA_CLASS, &support::number(CKO_SECRET_KEY)),
            (CKA_KEY_TYPE, &support::number(CKK_AES)),
        ]))
    };
    let (user, role) = (name.clone(), *role as i32);
    match operation {
        Operation::Sign(_) => cmac(handle),
        Operation::Verify(_) => support::verify(handle, mechanism(CKM_AES_CMAC), b"data", &[0; 16]),
        Operation::MacPart(mut it) => {
            (it.handle, it.mechanism, it.last) = (handle, mechanism(CKM_AES_CMAC), true);
            Operation::MacPart(it)
        }
        Operation::Encrypt(_) => support::encrypt(handle, mechanism(CKM_AES_ECB), &[0; 16]),
        Operation::Decrypt(_) => support::decrypt(handle, mechanism(CKM_AES_ECB), &[0; 16]),
        Operation::SaltedEncrypt(mut it) => {
            (it.handle, it.random_bytes) = (handle, 16);
            Operation::SaltedEncrypt(it)
        }
        Operation::WrapKey(_) => support::wrap(other, mechanism(CKM_AES_KEY_WRAP_PAD), handle),
        Operation::DeriveKey(mut it) => {
            (it.handle, it.mechanism, it.template) =
                (handle, mechanism(CKM_AES_ECB_ENCRYPT_DATA), key_template());
            Operation::DeriveKey(it)
        }
        Operation::GenerateKey(_) => support::aes(&[(CKA_WRAP, TRUE), (CKA_UNWRAP, TRUE)]),
        Operation::GenerateKeyPair(_) => support::p256(),
        Operation::CopyObject(_) => support::copy(handle, &[]),
        Operation::SetAttributes(_) => {
            let changes: [&[(u64, &[u8])]; 5] = [
                &[(CKA_TRUSTED, TRUE)],
                &[(CKA_SIGN, FALSE)],
                &[(CKA_SIGN, FALSE), (CKA_DESTROYABLE, FALSE), (CKA_MODIFIABLE, FALSE)],
                &[(CKA_DESTROYABLE, FALSE), (CKA_MODIFIABLE, FALSE)],
                &[(CKA_DECRYPT, TRUE)],
            ];
            Operation::SetAttributes(SetAttributes {
                handle,
                template: Some(template(changes[random.below(changes.len())])),
            })
        }
        Operation::SetKeyRules(it) => Operation::SetKeyRules(SetKeyRules {
            handle,
            not_after_ms: Some(random.flag().into()),
            ..it
        }),
        Operation::RotateKey(_) => Operation::RotateKey(RotateKey { handle }),
        Operation::ShareKey(_) => Operation::ShareKey(ShareKey {
            handle,
            user,
            role,
            share: random.flag(),
            all_versions: random.flag(),
        }),
        Operation::SetApprovers(_) => {
            team::set_approvers(handle, &[name, ["alice", "bob", "adam"][random.below(3)]], &[name])
        }
        Operation::TransferKey(_) => team::transfer(handle, name),
        Operation::DestroyObject(_) => support::destroy(handle),
        Operation::DeleteKey(_) => Operation::DeleteKey(DeleteKey { handle }),
        Operation::UndeleteKeys(_) => {
            Operation::UndeleteKeys(UndeleteKeys { ids: vec![handle], allow_duplicates: true })
        }
        Operation::PurgeKeys(_) => purge(handle),
        Operation::GenerateQuorumToken(_) => {
            let service = 3 + random.below(6) as i32;
            Operation::GenerateQuorumToken(GenerateQuorumToken {
                service,
                handle: if matches!(service, 5 | 6) { handle } else { 0 },
            })
        }
        other => other,
    }
}

fn on_users(
    operation: Operation,
    world: &World<'_>,
    client: &mut Client,
    (user, role): (String, Role),
    random: &mut Random,
) -> Operation {
    let mut proof = |key: &ApproverKey, random: &mut Random| {
        let generate =
            GenerateQuorumToken { service: QuorumService::Registration.into(), handle: 0 };
        client.call(Operation::GenerateQuorumToken(generate)).ok()?;
        let mut proof = key.proof(client);
        if random.below(4) == 0 {
            proof.endorsement = random
                .pick(&world.keys)
                .sign(&endorsed_message(&proof.approval_data, &proof.public_key));
        }
        Some(proof)
    };
    match operation {
        Operation::CreateUser(mut it) => {
            (it.user, it.password) = (format!("new{}", random.below(3)), PASSWORD.to_vec());
            it.role = *random.pick(&[Role::Admin, Role::Admin, Role::CryptoUser]) as i32;
            if random.below(4) == 0 {
                it.signing_key = random.pick(&world.keys).public_key();
            }
            Operation::CreateUser(it)
        }
        Operation::DeleteUser(_) => Operation::DeleteUser(DeleteUser { user, role: role.into() }),
        Operation::TransferAndDeleteUser(_) => {
            Operation::TransferAndDeleteUser(TransferAndDeleteUser {
                user,
                role: role.into(),
                new_owner: "mallory".into(),
                allow_duplicates: true,
            })
        }
        Operation::UndeleteUser(mut it) => {
            (it.new_name, it.user, it.role, it.password) =
                (user.clone(), user, role.into(), PASSWORD.to_vec());
            Operation::UndeleteUser(it)
        }
        Operation::ChangePassword(mut it) => {
            (it.user, it.role, it.password, it.deregister_quorum) =
                (user, role.into(), PASSWORD.to_vec(), random.flag());
            Operation::ChangePassword(it)
        }
        Operation::RotatePassword(_) => support::rotate_password(&user, role, PASSWORD, 60),
        Operation::RegisterQuorumKey(_) => Operation::RegisterQuorumKey(RegisterQuorumKey {
            key: proof(random.pick(&world.keys), random),
        }),
        Operation::ChangeMfa(mut it) => {
            (it.user, it.role) = (user, role.into());
            it.key = random.flag().then(|| proof(&ApproverKey::Rsa(rsa_key(0)), random)).flatten();
            Operation::ChangeMfa(it)
        }
        Operation::AddBinding(it) => Operation::AddBinding(AddBinding {
            user,
            role: role.into(),
            public_key: random.pick(&world.keys).public_key(),
            ..it
        }),
        Operation::SetUserCap(_) => {
            Operation::SetUserCap(strongroom_wire::message::SetUserCap { user, percent: 50 })
        }
        Operation::DisablePassword(_) => {
            Operation::DisablePassword(DisablePassword { user, role: role.into() })
        }
        other => other,
    }
}

fn on_cluster(operation: Operation, random: &mut Random) -> Operation {
    match operation {
        Operation::SetQuorumValue(_) => {
            let service =
                *random.pick(&[QuorumService::User, QuorumService::Quorum, QuorumService::Cluster]);
            team::quorum_value(service, 1 + random.below(3) as u32)
        }
        Operation::SetTokenTimeouts(_) => {
            Operation::SetTokenTimeouts(SetTokenTimeouts { generated: 900, approved: 0 })
        }
        Operation::SetRecoveryKeys(_) => {
            Operation::SetRecoveryKeys(SetRecoveryKeys { keys: vec![vec![1, 2, 3]], threshold: 1 })
        }
        Operation::SetSecurityDomain(_) => {
            let holders =
                [0, 1].map(|number| ApproverKey::Rsa(rsa_key(number)).public_key()).into();
            Operation::SetSecurityDomain(SetSecurityDomain { holders, threshold: 2 })
        }
        Operation::RegisterTrustAnchor(_) => {
            Operation::RegisterTrustAnchor(RegisterTrustAnchor { certificate: "PEM".into() })
        }
        Operation::InstallClusterCertificate(mut it) => {
            it.signed_certificate = "signed".into();
            Operation::InstallClusterCertificate(it)
        }
        Operation::ApproveJoin(_) => {
            Operation::ApproveJoin(ApproveJoin { fingerprint: vec![7; 32] })
        }
        Operation::PruneAudit(_) => prune(),
        other => other,
    }
}
