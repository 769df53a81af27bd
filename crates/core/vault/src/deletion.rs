//! Deleted keys and users, which the cluster keeps for a waiting period (from level 4 on).
//!
//! A deleted key leaves all live tables, so no search, use or limit has to know of it. Only its sealed blob stays where
//! it was. Its period is fixed at the deletion, and ends by [both clocks](crate::clock). Backups include it.
//!
//! Each owner's deleted keys are bounded. At the bound, the one that has lived for the shortest time goes first, so a
//! program that makes and deletes keys in a loop displaces only its own. From level 5 on, a key whose deletion needed
//! approvals is never displaced, nor under dual control one that has lived for an hour. Such a deletion is refused instead.

use cryptoki_sys::CKA_LABEL;

use crate::attributes::{self, Attribute};
use crate::clock::ClusterTime;
use crate::rules::{CKA_TAG, CKA_VERSION};
use crate::{CompleteObject, Handle, ObjectSet, Principal, Role, UserId};

/// A deleted record whose name begins with this is kept like a key. KMIP's objects have such names.
pub(crate) const KEPT_RECORD_PREFIX: &str = "object/";

/// When something was deleted, and when it is destroyed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionPeriod {
    /// The wall time of the deletion.
    pub deleted_ms: u64,
    /// The policy at that time.
    pub length_ms: u64,
    /// The deadline on each clock.
    pub ends: ClusterTime,
}

/// A deleted key, or a deleted record with its keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedKey {
    /// The key's handle, or the record's id.
    pub id: Handle,
    /// It may be a deleted user.
    pub owner: UserId,
    /// The time from its creation to its deletion. From level 5 on, from its key's first version.
    pub lifetime_ms: u64,
    /// How long it is kept.
    pub retention: RetentionPeriod,
    /// What comes back.
    pub set: ObjectSet,
}

/// A deleted user. It is kept at least as long as its deleted keys, which can't come back without it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedUser {
    /// Its number, which it gets back.
    pub id: UserId,
    /// Its name, which is free meanwhile.
    pub name: String,
    /// Its role.
    pub role: Role,
    /// Its last [`crate::User::epoch`].
    pub epoch: u64,
    /// How long it is kept.
    pub retention: RetentionPeriod,
    /// The fingerprint of its key for approvals or MFA; empty if it had none. The key does not come back.
    pub signer: String,
    /// Its bindings, for people. They do not come back.
    pub bindings: Vec<String>,
}

impl DeletedKey {
    /// Whether one of its objects has all these attributes. `None` if that depends on one in the sealed blob.
    #[must_use]
    pub fn matches(&self, template: &[Attribute]) -> Option<bool> {
        let matches = |key: &CompleteObject, wanted: &Attribute| match wanted.kind {
            CKA_VERSION => Some(
                wanted.value.is_empty() || wanted.as_number() == Some(key.version_number().into()),
            ),
            CKA_TAG => Some(key.rules.has_tag(&wanted.value)),
            _ => attributes::matches(&key.object.meta, wanted),
        };
        // A record may hold no key.
        let mut found = template.iter().all(|it| {
            (it.kind == CKA_LABEL && it.value == self.set.label())
                || (it.kind == CKA_VERSION && it.value.is_empty())
        });
        for key in &self.set.objects {
            let results = template.iter().map(|wanted| matches(key, wanted));
            found |= !results.clone().any(|it| it == Some(false))
                && results.collect::<Option<Vec<_>>>().map(|_| true)?;
        }
        Some(found)
    }

    /// Its owner, the admins and the auditors may list it.
    pub(crate) fn is_visible_to(&self, who: &Principal) -> bool {
        matches!(who.role(), Some(Role::Admin | Role::Auditor)) || who.user() == Some(self.owner)
    }
}

impl RetentionPeriod {
    /// A period that begins `now`.
    pub(crate) fn new(now: ClusterTime, length_ms: u64) -> Self {
        let ends = ClusterTime {
            wall_ms: now.wall_ms.saturating_add(length_ms),
            running_ms: now.running_ms.saturating_add(length_ms),
        };
        Self { deleted_ms: now.wall_ms, length_ms, ends }
    }

    /// The same deletion, with its whole period from `now` on.
    pub(crate) fn restarted(self, now: ClusterTime) -> Self {
        Self { ends: Self::new(now, self.length_ms).ends, ..self }
    }

    pub(crate) fn has_ended(&self, now: ClusterTime) -> bool {
        self.ends.wall_ms <= now.wall_ms && self.ends.running_ms <= now.running_ms
    }

    /// The wall time at which both deadlines are reached, if the cluster keeps running.
    #[must_use]
    pub fn until_ms(&self, now: ClusterTime) -> u64 {
        let missing_ms = self.ends.running_ms.saturating_sub(now.running_ms);
        self.ends.wall_ms.max(now.wall_ms.saturating_add(missing_ms))
    }
}
