//! The gateway's periodic work, and its health.

use std::sync::Weak;
use std::time::{Duration, Instant};

use strongroom_gateway::{CHECK_INTERVAL, HealthCheck};

use crate::account::Account;
use crate::server::Gateway;
use crate::{lock, stored_keys};

/// How often all keys are read. While there is a warning it is more often, so that a fix shows soon. An emulator
/// always has the short interval, so `status` warns of a new policy after about a minute.
const REVIEW_INTERVAL: Duration = Duration::from_secs(3600);
const REVIEW_INTERVAL_WITH_FINDINGS: Duration = Duration::from_secs(60);

/// Keeps the login, the health and the external key store's handles current, until the gateway ends.
pub(crate) fn run(gateway: &Weak<Gateway>, mut check: HealthCheck) {
    while let Some(gateway) = gateway.upgrade() {
        let policies = lock(&gateway.policy_problem).clone();
        check.run(&gateway.cluster, &gateway.monitor, policies, |attempt| match &gateway.xks {
            Some(proxy) => proxy.refresh(attempt),
            None => Account::read(attempt).map(drop),
        });
        drop(gateway);
        std::thread::sleep(CHECK_INTERVAL);
    }
}

/// Reviews the stored keys at the start, when the log's level rises, and now and then. It has its own thread, because a
/// large account takes a while.
pub(crate) fn review_keys(gateway: &Weak<Gateway>) {
    let mut next: Option<(Instant, u32)> = None;
    while let Some(gateway) = gateway.upgrade() {
        let level = gateway.cluster.level();
        if next.is_none_or(|(due, reviewed_level)| due <= Instant::now() || reviewed_level < level)
        {
            let findings = stored_keys::mark_disabled(&gateway.cluster)
                .and_then(|()| stored_keys::review_policies(&gateway.cluster, &gateway.account));
            // Only an emulator stores new policies that have findings.
            let stays_clean =
                findings.as_ref().is_ok_and(Vec::is_empty) && !gateway.account.is_emulator;
            let interval =
                if stays_clean { REVIEW_INTERVAL } else { REVIEW_INTERVAL_WITH_FINDINGS };
            next = Some((Instant::now() + interval, level));
            if let Ok(findings) = findings {
                *lock(&gateway.policy_problem) = stored_keys::problem(&findings);
            }
        }
        drop(gateway);
        std::thread::sleep(CHECK_INTERVAL);
    }
}
