//! The periodic check that keeps a gateway logged in, and reports what is wrong with it.

use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::time::Duration;

use cryptoki_sys::CKR_PIN_INCORRECT;
use strongroom_wire::health::{Problem, ProblemKind, Severity};

use crate::{Attempt, Cluster, Monitor, Protocol, RecordSource};

/// The time between two calls of [`HealthCheck::run`].
pub const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const ROUNDS_PER_WIPE: u64 = 10;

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

/// The state between checks.
pub struct HealthCheck {
    from_start: Vec<Problem>,
    listener: Option<HealthListener>,
    reported: Option<GatewayHealth>,
    rounds: u64,
}

impl HealthCheck {
    /// `from_start` are the problems that the process has found at its start.
    pub fn new(from_start: Vec<Problem>, listener: Option<HealthListener>) -> Self {
        Self { from_start, listener, reported: None, rounds: 0 }
    }

    /// Logs in again if it must, runs `probe` on fresh records, and reports any change. `other` is a problem of the protocol's own.
    pub fn run<P: Protocol>(
        &mut self,
        cluster: &Cluster<P>,
        monitor: &Monitor,
        other: Option<Problem>,
        mut probe: impl FnMut(&Attempt<'_, P>) -> Result<(), P::Error>,
    ) {
        self.rounds += 1;
        if self.rounds.is_multiple_of(ROUNDS_PER_WIPE) {
            cluster.wipe_connections();
        }
        let mut check =
            || (cluster.keep_login(), cluster.run(RecordSource::Fresh, &mut probe).err());
        let was_logged_in = cluster.client.logged_in().is_some();
        let (mut refusal, mut error) = check();
        // The probe has found that the login has ended. That is no outage if a new login succeeds.
        if was_logged_in && cluster.client.logged_in().is_none() {
            (refusal, error) = check();
        }
        if let Some(error) = error.as_ref().filter(|_| monitor.outage().is_none()) {
            tracing::error!("the gateway cannot use any HSM: {}", P::message(error));
        }
        let is_key_refused = cluster.is_key_refused.swap(false, Ordering::Relaxed);
        let outage = error.map(|_| outage(P::NAME, refusal, is_key_refused));
        monitor.outage.write().unwrap_or_else(PoisonError::into_inner).clone_from(&outage);
        let others = other.into_iter().chain(monitor.connections.problem(P::NAME));
        let problems = self.from_start.iter().cloned().chain(others).chain(outage).collect();
        let health =
            GatewayHealth { problems, is_password_refused: refusal == Some(CKR_PIN_INCORRECT) };
        if self.reported.as_ref() != Some(&health) {
            log_changes(
                self.reported.as_ref().map_or(&[], |before| &before.problems),
                &health.problems,
            );
            self.listener.as_ref().inspect(|listener| listener(&health));
            self.reported = Some(health);
        }
    }
}

/// Strangers read this message at `/ping`, so the details go to the log.
fn outage(protocol: &str, refusal: Option<u64>, is_key_refused: bool) -> Problem {
    let message = match refusal {
        Some(CKR_PIN_INCORRECT) => format!(
            "the cluster has refused the {protocol} gateway's password: restart it with the new one"
        ),
        Some(_) => format!(
            "the {protocol} gateway's crypto user is locked: set a new password, and restart the gateway with it"
        ),
        None if is_key_refused => format!(
            "the cluster has refused the {protocol} gateway's token or key: bind it again, or restart the gateway with another"
        ),
        None => format!("the {protocol} gateway cannot use any HSM: see its log for the cause"),
    };
    Problem::new(ProblemKind::GatewayDown, message).with_severity(Severity::Outage)
}

fn log_changes(before: &[Problem], now: &[Problem]) {
    // The figures of a limit change with every check.
    let is_limit = |problem: &Problem| problem.kind() == ProblemKind::LimitNear;
    let is_known =
        |it: &&Problem| before.contains(it) || (is_limit(it) && before.iter().any(is_limit));
    for problem in now.iter().filter(|problem| !is_known(problem)) {
        tracing::warn!("{}", problem.message);
    }
    if before.iter().any(Problem::is_outage) && !now.iter().any(Problem::is_outage) {
        tracing::info!("the gateway can use the HSMs again");
    }
}
