//! Pairs, certificates and their life cycle, as requests.

use cryptoki_sys::*;
use strongroom_crypto::{Curve, Key};
use strongroom_engine::MaskedObjectChecker;
use strongroom_vault::Handle;
use strongroom_vault::rescue::{KeySelection, RescueStatus};
use strongroom_wire::message::{
    InsertMasked, ListKeys, Operation, Outcome, PurgeKeys, Role, RotateKey, SetDeletionPolicy,
    SetKeyRules, ShareKey, TransferKey, UndeleteKeys,
};
use strongroom_wire::vendor::CKA_STRONGROOM_VERSION;

use crate::memory::Memory;
use crate::support::*;

pub(super) const HOUR_MS: u64 = 3_600_000;

/// A cluster at this level that keeps deleted keys, with the further user `carol`.
pub(super) fn cluster(level: u32) -> Hsm {
    let hsm = Hsm::active();
    hsm.memory.system(strongroom_vault::Command::RaiseLevel { level });
    let mut admin = hsm.admin();
    admin.done(create_user("carol", Role::CryptoUser));
    admin.done(Operation::SetDeletionPolicy(SetDeletionPolicy { keep_seconds: 90 * 86_400 }));
    hsm
}

/// Returns the public and the private key.
pub(super) fn generate_named(
    client: &mut Client,
    public_label: &str,
    private_label: &str,
) -> (u64, u64) {
    client.pair(generate_pair(
        CKM_EC_KEY_PAIR_GEN,
        &[
            (CKA_EC_PARAMS, P256),
            (CKA_TOKEN, TRUE),
            (CKA_VERIFY, TRUE),
            (CKA_LABEL, public_label.as_bytes()),
        ],
        &[
            (CKA_TOKEN, TRUE),
            (CKA_SIGN, TRUE),
            (CKA_EXTRACTABLE, TRUE),
            (CKA_LABEL, private_label.as_bytes()),
        ],
    ))
}

/// The private value of an imported key.
pub(super) fn scalar(number: u32) -> Vec<u8> {
    [&[1; 28][..], &number.to_be_bytes()].concat()
}

/// Imports the private or the public half of the P-256 key with this number.
pub(super) fn import(client: &mut Client, class: u64, key_number: u32, label: &str) -> u64 {
    let value = scalar(key_number);
    let point = Key::from_ec_private(Curve::P256, &value).unwrap().ec_point().unwrap();
    let (class_bytes, key_type, point) = (number(class), number(CKK_EC), der(4, &point));
    let mut template: Vec<(u64, &[u8])> = vec![
        (CKA_CLASS, &class_bytes),
        (CKA_KEY_TYPE, &key_type),
        (CKA_EC_PARAMS, P256),
        (CKA_TOKEN, TRUE),
        (CKA_LABEL, label.as_bytes()),
    ];
    match class {
        CKO_PRIVATE_KEY => {
            template.extend([(CKA_VALUE, &value[..]), (CKA_SIGN, TRUE), (CKA_EXTRACTABLE, TRUE)])
        }
        _ => template.extend([(CKA_EC_POINT, &point[..]), (CKA_VERIFY, TRUE)]),
    }
    client.object(create(&template))
}

fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = u8::try_from(content.len()).unwrap();
    [&[tag][..], if length < 128 { &[] } else { &[0x81] }, &[length], content].concat()
}

/// Stores an unsigned X.509 certificate for a key.
pub(super) fn certify(client: &mut Client, key: u64, label: &str) -> u64 {
    let algorithm = der(0x30, &der(6, &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2]));
    let (name, time) = (der(0x30, &[]), der(0x17, b"270101000000Z"));
    let validity = der(0x30, &[&time[..], &time].concat());
    let fields = [
        der(2, &[1]),
        algorithm.clone(),
        name.clone(),
        validity,
        name.clone(),
        public_key(client, key),
    ];
    let value = der(0x30, &[der(0x30, &fields.concat()), algorithm, der(3, &[0, 0])].concat());
    client.object(create(&[
        (CKA_CLASS, &number(CKO_CERTIFICATE)),
        (CKA_CERTIFICATE_TYPE, &number(CKC_X_509)),
        (CKA_TOKEN, TRUE),
        (CKA_SUBJECT, &name),
        (CKA_LABEL, label.as_bytes()),
        (CKA_VALUE, &value),
    ]))
}

pub(super) fn public_key(client: &mut Client, key: u64) -> Vec<u8> {
    client.attribute(key, CKA_PUBLIC_KEY_INFO).unwrap()
}

pub(super) fn find_named(client: &mut Client, class: u64, label: &str) -> Vec<u64> {
    client.find(template(&[(CKA_CLASS, &number(class)), (CKA_LABEL, label.as_bytes())]), 100)
}

/// All versions of all keys, and all certificates, that the client sees.
pub(super) fn find_all(client: &mut Client) -> Vec<u64> {
    let mut all = client.find(template(&[(CKA_STRONGROOM_VERSION, &[])]), 100);
    all.extend(client.find(template(&[(CKA_CLASS, &number(CKO_CERTIFICATE))]), 100));
    all
}

pub(super) fn rotation(handle: u64) -> Operation {
    Operation::RotateKey(RotateKey { handle })
}

/// Returns the first new public half, if there is one, and the new version.
pub(super) fn rotate(client: &mut Client, handle: u64) -> (Option<u64>, u64) {
    match client.call(rotation(handle)) {
        Ok(Some(Outcome::Pair(pair))) => (Some(pair.public_handle), pair.private_handle),
        Ok(Some(Outcome::Object(key))) => (None, key.handle),
        other => panic!("{other:?}"),
    }
}

/// The request that shares a key with carol, or stops that.
pub(super) fn sharing(handle: u64, share: bool) -> ShareKey {
    ShareKey {
        handle,
        user: "carol".into(),
        role: Role::CryptoUser.into(),
        share,
        ..ShareKey::default()
    }
}

pub(super) fn share(handle: u64, share: bool) -> Operation {
    Operation::ShareKey(sharing(handle, share))
}

pub(super) fn set_rules(handle: u64, change: SetKeyRules) -> Operation {
    Operation::SetKeyRules(SetKeyRules { handle, ..change })
}

pub(super) fn transfer(handle: u64, new_owner: &str) -> Operation {
    Operation::TransferKey(TransferKey {
        handle,
        new_owner: new_owner.into(),
        allow_duplicates: false,
    })
}

pub(super) fn undelete(ids: &[u64]) -> Operation {
    Operation::UndeleteKeys(UndeleteKeys { ids: ids.to_vec(), allow_duplicates: true })
}

pub(super) fn purge(hsm: &Hsm, ids: &[u64]) {
    hsm.admin().done(Operation::PurgeKeys(PurgeKeys { ids: ids.to_vec() }));
}

/// Brings back what the cluster lacks of the key with this part.
pub(super) fn rescue(hsm: &Hsm, backup: &Memory, handle: u64) {
    let old = backup.shared.read();
    let selection = KeySelection { handles: [Handle(handle)].into(), ..KeySelection::default() };
    let mut missing = strongroom_vault::ObjectSet::default();
    for item in hsm.memory.shared.read().plan_rescue(&old, old.select_for_rescue(&selection)) {
        if let RescueStatus::Missing(set) = item.status {
            missing.append(set);
        }
    }
    let checker = MaskedObjectChecker::new(backup.epochs.clone(), old.masking_domain());
    let masked = hsm
        .engine
        .seal_rescue((&missing, Vec::new()), &checker, &backup.blobs.lock().unwrap())
        .unwrap();
    hsm.admin().done(Operation::InsertMasked(InsertMasked { masked }));
}

/// The handles of an inventory's rows.
pub(super) fn listed(hsm: &Hsm, request: ListKeys) -> Vec<u64> {
    let Ok(Some(Outcome::Keys(reply))) = hsm.admin().call(Operation::ListKeys(request)) else {
        panic!("no keys")
    };
    assert_eq!(reply.next, 0);
    let entry = |bytes: &[u8]| {
        <strongroom_audit::inventory::KeyEntry as prost::Message>::decode(bytes).unwrap()
    };
    reply.keys.iter().map(|key| entry(&key.entry).handle).collect()
}
