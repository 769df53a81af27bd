//! The gateway's periodic work, and its health.

use std::sync::{PoisonError, Weak};
use std::time::{Duration, Instant};

use cryptoki_sys::CKR_PIN_INCORRECT;
use strongroom_wire::health::{Problem, Severity};

use crate::account::Account;
use crate::cluster::RecordSource;
use crate::server::Gateway;
use crate::{lock, stored_keys};

const INTERVAL: Duration = Duration::from_secs(1);
const ROUNDS_PER_WIPE: u64 = 10;
/// How often all keys are read. While there is a warning it is more often, so that a fix shows soon.
const REVIEW_INTERVAL: Duration = Duration::from_secs(3600);
const REVIEW_INTERVAL_WITH_FINDINGS: Duration = Duration::from_secs(60);

/// What is wrong with a gateway.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GatewayHealth {
    /// Empty if all is well.
    pub problems: Vec<Problem>,
    /// The cluster has refused its password, so that a restart with the same one would count towards the lock-out.
    pub is_password_refused: bool,
}

/// Is called with a gateway's health at its start, and after each change.
pub type HealthListener = Box<dyn Fn(&GatewayHealth) + Send + Sync>;

/// Keeps the login, the health and the external key store's handles current, until the gateway ends.
pub(crate) fn run(
    gateway: &Weak<Gateway>,
    from_start: &[Problem],
    listener: Option<&HealthListener>,
) {
    let mut reported: Option<GatewayHealth> = None;
    for round in 1.. {
        let Some(gateway) = gateway.upgrade() else { return };
        if round % ROUNDS_PER_WIPE == 0 {
            gateway.cluster.wipe_connections();
        }
        let refusal = gateway.cluster.keep_login();
        let outage = outage(&gateway, refusal);
        *gateway.outage.write().unwrap_or_else(PoisonError::into_inner) = outage.clone();
        let policies = lock(&gateway.policy_problem).clone();
        let problems = from_start.iter().cloned().chain(policies).chain(outage).collect();
        let health =
            GatewayHealth { problems, is_password_refused: refusal == Some(CKR_PIN_INCORRECT) };
        if reported.as_ref() != Some(&health) {
            log_changes(reported.as_ref().map_or(&[], |before| &before.problems), &health.problems);
            listener.inspect(|listener| listener(&health));
            reported = Some(health);
        }
        drop(gateway);
        std::thread::sleep(INTERVAL);
    }
}

/// Why the gateway uses no key. Strangers read the message at `/ping`, so the details go to the log.
fn outage(gateway: &Gateway, refusal: Option<u64>) -> Option<Problem> {
    let result = gateway.cluster.run(RecordSource::Fresh, |attempt| match &gateway.xks {
        Some(proxy) => proxy.refresh(attempt),
        None => Account::read(attempt).map(drop),
    });
    let error = result.err()?;
    if gateway.outage.read().unwrap_or_else(PoisonError::into_inner).is_none() {
        tracing::error!("the gateway cannot use any HSM: {}", error.message);
    }
    let message = match refusal {
        Some(CKR_PIN_INCORRECT) => {
            "the cluster has refused the KMS gateway's password: restart it with the new one"
        }
        Some(_) => {
            "the KMS gateway's crypto user is locked: set a new password, and restart the gateway with it"
        }
        None => "the KMS gateway cannot use any HSM: see its log for the cause",
    };
    Some(Problem::new(Severity::Outage, message))
}

fn log_changes(before: &[Problem], now: &[Problem]) {
    for problem in now.iter().filter(|problem| !before.contains(problem)) {
        tracing::warn!("{}", problem.message);
    }
    if before.iter().any(Problem::is_outage) && !now.iter().any(Problem::is_outage) {
        tracing::info!("the gateway can use the HSMs again");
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
            let is_clean = findings.as_ref().is_ok_and(Vec::is_empty);
            let interval = if is_clean { REVIEW_INTERVAL } else { REVIEW_INTERVAL_WITH_FINDINGS };
            next = Some((Instant::now() + interval, level));
            if let Ok(findings) = findings {
                *lock(&gateway.policy_problem) = stored_keys::problem(&findings);
            }
        }
        drop(gateway);
        std::thread::sleep(INTERVAL);
    }
}
