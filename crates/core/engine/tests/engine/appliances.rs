//! A cluster of appliances only beside its clone, whose root has the masking key.

use std::sync::Arc;

use cryptoki_sys::*;
use prost::Message as _;
use strongroom_attestation::KeyClaims;
use strongroom_engine::{EngineEnvironment, MaskedObjectChecker, Options, RaftStatus};
use strongroom_vault::rescue::{KeySelection, RescueStatus};
use strongroom_vault::{Command, Endorsement, Handle, LEVEL, Member};
use strongroom_wire::appliance::{ApplianceRules, VerifiedAppliance};
use strongroom_wire::message::{AttestKey, InsertMasked, Operation};
use strongroom_wire::ownership::Ownership;

use crate::replicate::{extracted, key};
use crate::support::*;

/// A cluster that has moved onto one appliance.
fn appliance() -> Hsm {
    let (hsm, hsm_id, image) = (Hsm::active(), "hsm-1".to_owned(), "a".repeat(64));
    let member = Member {
        hsm_id: hsm_id.clone(),
        address: "127.0.0.1".to_owned(),
        device_key: vec![1],
        sealing_key: vec![2],
        level: LEVEL,
        ..Member::default()
    };
    hsm.memory.system(Command::AddMember {
        member,
        endorsement: Endorsement::Provisioner,
        replaces: None,
    });
    let members = vec![VerifiedAppliance { hsm_id, image, machine: "b".repeat(64) }];
    let rules = ApplianceRules {
        images: Vec::new(),
        members,
        is_required: true,
        was_on_ordinary_server: true,
    };
    let ownership = Ownership { version: 1, appliances: Some(rules), ..Ownership::default() };
    let members_version = hsm.memory.shared.read().topology_version();
    hsm.memory.system(Command::SetOwnership {
        previous: Vec::new(),
        members_version,
        ownership: ownership.encode_to_vec(),
        trust_anchor: None,
    });
    hsm
}

/// Destroys a new key, and seals it for a rescue from the state before.
fn rescue_parcel(hsm: &Hsm) -> impl Fn() -> Operation + use<> {
    let mut alice = hsm.alice();
    let handle = alice.object(aes(&[(CKA_EXTRACTABLE, FALSE)]));
    let backup = hsm.memory.restarted();
    alice.done(destroy(handle));
    let old = backup.shared.read();
    let selection = KeySelection { handles: [Handle(handle)].into(), ..KeySelection::default() };
    let mut items = hsm.memory.shared.read().plan_rescue(&old, old.select_for_rescue(&selection));
    let RescueStatus::Missing(set) = items.remove(0).status else { panic!("the key is there") };
    let checker = MaskedObjectChecker::new(backup.epochs.clone(), old.masking_domain());
    let masked = hsm
        .engine
        .seal_rescue((&set, Vec::new()), &checker, &backup.blobs.lock().unwrap())
        .unwrap();
    move || Operation::InsertMasked(InsertMasked { masked: masked.clone() })
}

#[test]
fn keys_do_not_travel_to_or_from_a_clone() {
    let replicate = |from: &Hsm, to: &Hsm| {
        let handle = from.alice().object(aes(&[(CKA_EXTRACTABLE, FALSE)]));
        extracted(&mut from.admin(), &mut to.admin(), key(handle))
    };
    let parcel =
        || replicate(&Hsm::raised(), &Hsm::raised()).expect("it is open without the rules");
    Hsm::raised().admin().object(parcel());
    for refused in
        [replicate(&appliance(), &Hsm::raised()), replicate(&Hsm::raised(), &appliance())]
    {
        assert!(refused.is_err_and(|it| it.message.contains("does not replicate")));
    }
    assert_eq!(appliance().admin().refused(parcel()), CKR_ARGUMENTS_BAD);
}

#[test]
fn clone_can_neither_open_nor_forge_a_rescue() {
    let is_foreign = |hsm: &Hsm, insert| {
        hsm.admin().call(insert).is_err_and(|it| it.message.contains("does not come from a clone"))
    };
    let (clone, appliance) = (Hsm::raised(), appliance());
    let of_clone = rescue_parcel(&clone);
    assert!(!is_foreign(&Hsm::raised(), of_clone()), "it is open without the rules");
    assert!(is_foreign(&appliance, of_clone()));
    let own = rescue_parcel(&appliance);
    assert!(is_foreign(&clone, own()));
    appliance.admin().done(own());
    assert_eq!(appliance.memory.shared.read().object_count(), 1);
}

/// Returns claims without a signature.
struct UnsignedAttester;

impl EngineEnvironment for UnsignedAttester {
    fn csr(&self) -> Result<(String, u64), String> {
        Err(String::new())
    }

    fn check_certificate(&self, _: &str) -> Result<(Vec<u8>, u64), String> {
        Err(String::new())
    }

    fn check_recovery_key(&self, _: &[u8]) -> Result<(), String> {
        Err(String::new())
    }

    fn check_trust_anchor(&self, _: &str) -> Result<(), String> {
        Err(String::new())
    }

    fn raft_statuses(&self) -> Vec<RaftStatus> {
        Vec::new()
    }

    fn attest(&self, claims: KeyClaims) -> Result<Vec<u8>, String> {
        claims.to_der().map_err(|e| e.to_string())
    }
}

#[test]
fn attestation_has_claims_about_appliances_only_with_the_rules() {
    let attest = |hsm: Hsm| {
        let options = Options { host: Arc::new(UnsignedAttester), ..Options::default() };
        let mut alice = Hsm::of(hsm.memory.clone(), hsm.memory.clone(), options).alice();
        let (_, handle) = alice.pair(p256());
        alice.bytes(Operation::AttestKey(AttestKey { handle, nonce: vec![0; 8] }))
    };
    // A claim of the platform ends its identifier with 1, 1 and its number. Its value follows.
    let has = |der: &[u8], number: u8, value: &[u8]| {
        let wanted = [&[0x12, 1, 1, number], value].concat();
        der.windows(wanted.len()).any(|it| it == wanted)
    };
    let (claims, member) =
        (attest(appliance()), format!("hsm-1:{}:{}", "a".repeat(64), "b".repeat(64)));
    assert!(has(&claims, 5, &[1, 1, 0xff]) && has(&claims, 6, &[1, 1, 0xff]));
    assert!(
        has(&claims, 7, &[&[0x0c, 0x81, 135], member.as_bytes()].concat())
            && has(&claims, 8, &[0x0c, 0])
    );
    let plain = attest(Hsm::raised());
    assert!(has(&plain, 4, &[]) && (5..=8).all(|number| !has(&plain, number, &[])));
}
