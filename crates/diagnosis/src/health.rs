//! The one health model of `status`, `doctor` and the console: the problems of each HSM and of the APIs beside them.
//! [`ClientView`] adds what takes a client's connection: whether it accepts the HSM, and when the certificates expire.

use strongroom_client::config::{Config, ConnectTarget};
use strongroom_hsm::SETUP_WARNINGS;
use strongroom_pki::calendar;
use strongroom_provisioner::admin::{
    CLOCK_SKEW_SECONDS_MAX, clock_offset, impairment_warning, state_text,
};
use strongroom_provisioner::certificates::expiry;
use strongroom_provisioner::directory::{HsmDescription, Region, clusters};
use strongroom_provisioner::driver::crashes::logged_errors;
use strongroom_provisioner::kit::certificates::CallerRole;
use strongroom_provisioner::reconcile::client_config;
use strongroom_region::{control, gateway};
use strongroom_wire::admin::{HsmState, StatusReply};
use strongroom_wire::health::{Problem, Severity};
use strongroom_wire::message::ClusterPhase;

const PROGRAM: &str = concat!("strongroom status ", env!("CARGO_PKG_VERSION"));
/// The problems of an HSM that has reported `status`.
pub(crate) fn of_hsm(region: &Region, status: &StatusReply) -> Vec<Problem> {
    let warning = |message: String| match SETUP_WARNINGS.contains(&message.as_str()) {
        true => Problem::new(Severity::Notice, message),
        false => Problem::new(Severity::Warning, message),
    };
    let is_serving = status.state() == HsmState::Serving;
    let state =
        (!is_serving).then(|| format!("{} is {}", status.hsm_id, state_text(status.state())));
    let warnings = status.warnings.iter().cloned().chain(impairment_warning(region, status));
    warnings.chain(state).map(warning).chain(status.problems.iter().cloned()).collect()
}

/// The problems of an HSM that does not respond.
pub(crate) fn of_silent_hsm(region: &Region, hsm: &HsmDescription) -> Vec<Problem> {
    Vec::from_iter(logged_errors(region, hsm).map(|errors| Problem::new(Severity::Warning, errors)))
}

/// The problems of the KMS gateway and the control plane that belong to a cluster's directory.
pub(crate) fn of_services(region: &Region) -> Vec<Problem> {
    let mut problems = gateway::problems(region);
    problems.extend(control::crash(&clusters::region_of(region)));
    problems.extend(strongroom_control::held_backups(&clusters::region_of(region).control()));
    let operator = expiry::read_chain(&region.caller(CallerRole::Operator).certificate);
    let expiring =
        operator.iter().filter_map(|certificate| expiry::warning("operator.crt", certificate));
    let cure = |what| format!("{what}: run `strongroom renew{}`", region.dir_option());
    problems.extend(expiring.map(|what| Problem::new(Severity::Warning, cure(what))));
    problems
}

/// One HSM as a client on this machine sees it.
#[derive(Default)]
pub(crate) struct ClientView {
    /// Clients do not trust the HSM.
    pub refused: bool,
    pub(crate) warnings: Vec<String>,
}

impl ClientView {
    /// Connects to an HSM that has just reported `status`.
    pub(crate) fn of(region: &Region, hsm: &HsmDescription, status: &StatusReply) -> Self {
        let mut view = Self::default();
        let (id, now) = (&hsm.hsm_id, calendar::now());
        if let Some(time) =
            status.time_seconds.filter(|time| time.abs_diff(now) > CLOCK_SKEW_SECONDS_MAX)
        {
            view.warnings.push(clock_offset(id, time));
        }
        let expiring = expiry::owner_certificates(region, status)
            .filter_map(|(name, certificate)| expiry::warning(name, &certificate));
        let cure = |what| {
            let key = if hsm.server.is_some() { "" } else { " --key customerCA.key" };
            format!("{what}: run `strongroom renew{key}{}`", region.dir_option())
        };
        view.warnings.extend(expiring.map(cure));
        view.warnings.extend(
            expiry::admission_warnings(region, status)
                .map(|(what, cure)| format!("{what}: {cure}")),
        );

        let serves = matches!(status.state(), HsmState::Serving | HsmState::CutOff)
            && matches!(status.phase(), ClusterPhase::Initialized | ClusterPhase::Active);
        if hsm.witness || !serves {
            return view;
        }
        match connect(region, hsm) {
            Ok(()) => {}
            Err(strongroom_client::Error::Trust(why)) => {
                view.refused = true;
                view.warnings.push(format!("clients refuse {id}: {why}"));
            }
            // The security group may keep this machine out on purpose.
            Err(why) => {
                view.warnings.push(format!("a client on this machine can't use {id}: {why}"))
            }
        }
        view
    }
}

fn connect(region: &Region, hsm: &HsmDescription) -> Result<(), strongroom_client::Error> {
    let (server, configured) = (client_config::server(hsm), region.client_config().exists());
    let config = if configured {
        client_config::read(region)?
    } else {
        Config::cluster(region.customer_ca().certificate, Vec::new())
    };
    match &config.target {
        ConnectTarget::Cluster(cluster) if configured => {
            strongroom_client::greet(cluster, &server, PROGRAM).map(drop)
        }
        // A control plane has no client certificate, so it stops after the HSM's half of the handshake.
        ConnectTarget::Cluster(cluster) => strongroom_client::identify(cluster, &server).map(drop),
        _ => Ok(()),
    }
}
