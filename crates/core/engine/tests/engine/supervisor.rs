//! What a server may ask of its own HSM without a login.

use std::sync::Arc;

use cryptoki_sys::*;
use strongroom_audit::records::ActorKind;
use strongroom_engine::Options;
use strongroom_wire::message::{
    AuditStatus, ListUsers, Operation, Outcome, PruneAudit, ReadAudit, Reply, Request, Role,
    SetAuditPolicy,
};

use crate::follower::*;
use crate::support::*;

fn ask(hsm: &Hsm, operation: Operation) -> Reply {
    hsm.engine.audit_for_supervisor(Request { operation: Some(operation), ..Request::default() })
}

fn records_inventory(hsm: &Hsm) -> bool {
    let status = AuditStatus { inventory: true, inventory_keys: true, ..AuditStatus::default() };
    match ask(hsm, Operation::AuditStatus(status)).outcome {
        Some(Outcome::AuditStatus(status)) => status.inventory,
        other => panic!("no status: {other:?}"),
    }
}

pub(crate) fn prune(hash: u8) -> Operation {
    let hsm_id = "hsm-2345abcdefg".to_owned();
    Operation::PruneAudit(PruneAudit {
        hsm_id,
        chain_id: vec![0; 16],
        sequence: 1,
        hash: vec![hash; 32],
    })
}

#[test]
fn supervisor_gets_a_verifier_only_for_a_valid_password() {
    let hsm = Hsm::initialised();
    let refusal = hsm.engine.verifier_for_supervisor(b"short").map(drop).unwrap_err();
    assert_eq!(refusal.ckr, CKR_PIN_LEN_RANGE);
    assert!(hsm.engine.verifier_for_supervisor(PASSWORD).is_ok());
}

#[test]
fn supervisor_prunes_a_full_log_while_cut_off() {
    let leader = Hsm::active();
    leader.alice().pair(p256());
    let (_, link) = follower(&leader, None);
    let host = Arc::new(FakeHost::default());
    let options = Options { host: host.clone(), ..Options::default() };
    let hsm = Hsm::of(Arc::clone(&leader.memory), link.clone(), options);
    assert!(records_inventory(&hsm));
    let events = hsm.uses.events.lock().unwrap().clone();
    assert!(events.iter().all(|event| event.actor() == ActorKind::System));
    let keys = &events[1].inventory.as_ref().unwrap().keys;
    assert!(keys.len() == 2 && keys.iter().all(|key| key.algorithm != "unreadable"));

    link.cut_off_for(Some(u64::from(u32::MAX)));
    assert!(!records_inventory(&hsm));
    hsm.engine.set_log_full(true);
    let page = ask(&hsm, Operation::ReadAudit(ReadAudit::default())).outcome;
    assert!(matches!(page, Some(Outcome::AuditPage(page)) if page.records.len() == 1));
    assert_eq!(ask(&hsm, prune(2)).status, CKR_ARGUMENTS_BAD, "the hash proves the export");
    assert_eq!(ask(&hsm, prune(1)).status, CKR_OK);
    assert_eq!(*host.pruned_by.lock().unwrap(), ["strongroom server"]);
    assert_eq!(hsm.engine.connections(), 0);
}

#[test]
fn supervisor_gets_nothing_but_its_own_audit_log() {
    let (hsm, _) = follower(&Hsm::active(), None);
    for operation in [
        hello(),
        aes(&[]),
        create_user("carol", Role::Admin),
        Operation::ListUsers(ListUsers {}),
        Operation::SetAuditPolicy(SetAuditPolicy::default()),
    ] {
        assert_eq!(ask(&hsm, operation).status, CKR_ACTION_PROHIBITED);
    }
    let foreign = ReadAudit { hsm_id: "hsm-another".to_owned(), ..ReadAudit::default() };
    assert_eq!(ask(&hsm, Operation::ReadAudit(foreign)).status, CKR_DEVICE_ERROR);
    assert_eq!(hsm.client().refused(prune(1)), CKR_USER_NOT_LOGGED_IN);
}
