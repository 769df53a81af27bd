//! The bindings to the account's roles, and those of its applications. They are not records, so no HSM confirms them with the use of a key.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use strongroom_client::Call as _;
use strongroom_wire::message::{BindingInfo, Personality};

use super::RoleSession;
use crate::cluster::{Attempt, Cluster, KmsProtocol, Protocol as _};
use crate::error::Result;
use crate::lock;

/// The first level of the log that has bindings.
const LEVEL_WITH_BINDINGS: u32 = 3;
/// How long a session can outlast its binding.
const CACHE_AGE_MAX: Duration = Duration::from_secs(1);

/// Whether the cluster could have bindings at the last read of a record.
pub(crate) fn are_supported(cluster: &Cluster) -> bool {
    cluster.level() >= LEVEL_WITH_BINDINGS
        && cluster.client.info().personality == Personality::CloudHsm
}

/// The bindings that name a role.
pub(crate) fn read_bindings(attempt: &Attempt<'_>) -> Result<Vec<BindingInfo>> {
    Ok(read_all_bindings(attempt)?.into_iter().filter(|it| !it.kms_role.is_empty()).collect())
}

pub(crate) fn read_all_bindings(attempt: &Attempt<'_>) -> Result<Vec<BindingInfo>> {
    if !are_supported(attempt.cluster) {
        return Ok(Vec::new());
    }
    Ok(attempt.hsm().login_trust().map_err(KmsProtocol::error)?.bindings)
}

#[derive(Default)]
pub(crate) struct BindingCache(Mutex<Option<CachedBindings>>);

struct CachedBindings {
    by_id: BTreeMap<u64, BindingInfo>,
    /// When their read began.
    read_at: Instant,
    is_refreshing: bool,
}

impl BindingCache {
    /// Whether the binding from which a session came still exists.
    pub(super) fn has_binding_of(
        &self,
        attempt: &Attempt<'_>,
        session: &RoleSession,
    ) -> Result<bool> {
        self.has(attempt, session.binding_id, |it| {
            it.issuer == session.issuer
                && it.subject == session.bound_subject
                && it.kms_role == session.role
        })
    }

    /// Whether a binding has this id and `matches`. After a restore, another binding can get the same id.
    pub(crate) fn has(
        &self,
        attempt: &Attempt<'_>,
        id: u64,
        matches: impl Fn(&BindingInfo) -> bool,
    ) -> Result<bool> {
        let is_in = |cached: &CachedBindings| cached.by_id.get(&id).is_some_and(&matches);
        if let Some(cached) = lock(&self.0).as_mut().filter(|it| is_in(it)) {
            // One request reads early, so that under load all the others need not.
            let age = cached.read_at.elapsed();
            if age < CACHE_AGE_MAX / 2 || (cached.is_refreshing && age < CACHE_AGE_MAX) {
                return Ok(true);
            }
            cached.is_refreshing = true;
        }
        let read_at = Instant::now();
        let by_id = read_all_bindings(attempt)?.into_iter().map(|it| (it.id, it)).collect();
        let current = CachedBindings { by_id, read_at, is_refreshing: false };
        let is_bound = is_in(&current);
        let mut cached = lock(&self.0);
        if cached.as_ref().is_none_or(|it| it.read_at < read_at) {
            *cached = Some(current);
        }
        Ok(is_bound)
    }
}
