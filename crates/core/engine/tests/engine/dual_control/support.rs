//! Operations that the cases and the search share.

use cryptoki_sys::CKR_PIN_LOCKED;
use strongroom_engine::MaskedObjectChecker;
use strongroom_vault::requests::{denial_message, unlock_message};
use strongroom_vault::rescue::{KeySelection, RescueStatus};
use strongroom_vault::{Handle, ObjectSet};
use strongroom_wire::message::{
    DenyRequest, InsertMasked, MfaChallenge, Operation, Outcome, PruneAudit, PurgeKeys, Role,
    SetDeletionPolicy, UnlockByKey,
};

use crate::requests::team::*;
use crate::support::*;

pub(super) const HOUR_MS: u64 = 3_600_000;

pub(super) fn keep_deleted_keys() -> Operation {
    Operation::SetDeletionPolicy(SetDeletionPolicy { keep_seconds: 7 * 86_400 })
}

pub(super) fn purge(id: u64) -> Operation {
    Operation::PurgeKeys(PurgeKeys { ids: vec![id] })
}

/// For the one checkpoint of [`crate::follower::FakeHost`].
pub(super) fn prune() -> Operation {
    Operation::PruneAudit(PruneAudit {
        hsm_id: "hsm-2345abcdefg".into(),
        chain_id: vec![0; 16],
        sequence: 1,
        hash: vec![1; 32],
    })
}

pub(super) fn lock_out(hsm: &Hsm, name: &str, role: Role) {
    while hsm.client().log_in(name, role, b"wrong password").unwrap_err().status != CKR_PIN_LOCKED {
    }
}

pub(super) fn unlock(client: &mut Client, name: &str, key: &ApproverKey) -> Operation {
    let wanted = MfaChallenge { user: name.into(), is_for_unlock: true, ..MfaChallenge::default() };
    let Ok(Some(Outcome::QuorumToken(reply))) = client.call(Operation::MfaChallenge(wanted)) else {
        panic!("no challenge")
    };
    let signature = key.sign(&unlock_message(&reply.approval_data));
    Operation::UnlockByKey(UnlockByKey {
        user: name.into(),
        challenge: reply.approval_data,
        signature,
    })
}

pub(super) fn denial(id: u32, statement: &[u8], key: Option<&ApproverKey>) -> Operation {
    let (public_key, signature) =
        key.map(|it| (it.public_key(), it.sign(&denial_message(statement)))).unwrap_or_default();
    Operation::DenyRequest(DenyRequest { id, public_key, signature })
}

/// What `backup rescue --restore-settings` inserts; `None` if nothing differs.
pub(super) fn rescue(hsm: &Hsm, backup: &Memory, handle: u64) -> Option<Operation> {
    let old = backup.shared.read();
    let selection = KeySelection { handles: [Handle(handle)].into(), ..KeySelection::default() };
    let (mut missing, mut settings) = (ObjectSet::default(), Vec::new());
    for item in hsm.memory.shared.read().plan_rescue(&old, old.select_for_rescue(&selection)) {
        settings.extend(item.settings);
        if let RescueStatus::Missing(set) = item.status {
            missing.append(set);
        }
    }
    if missing.objects.is_empty() && settings.is_empty() {
        return None;
    }
    let checker = MaskedObjectChecker::new(backup.epochs.clone(), old.masking_domain());
    let masked = hsm
        .engine
        .seal_rescue((&missing, settings), &checker, &backup.blobs.lock().unwrap())
        .unwrap();
    Some(Operation::InsertMasked(InsertMasked { masked }))
}

/// Fills alice's deleted keys up to their bound, with keys that have lived for five hours. `meanwhile` runs after three.
pub(super) fn fill_deleted_keys<T>(
    team: &QuorumFixture,
    count: usize,
    meanwhile: impl FnOnce() -> T,
) -> T {
    let keys =
        team.as_user("alice", |alice| Vec::from_iter((0..count).map(|_| alice.object(aes(&[])))));
    pass_ms(3 * HOUR_MS);
    let result = meanwhile();
    pass_ms(2 * HOUR_MS);
    team.as_user("alice", |alice| keys.into_iter().for_each(|key| alice.done(destroy(key))));
    result
}
