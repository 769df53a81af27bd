//! The one health model of `status`, `doctor` and the console: the problems of each HSM and of the APIs beside them.
//! [`ClientView`] adds what takes a client's connection: whether it accepts the HSM, and when the certificates expire.

use strongroom_client::config::{Config, ConnectTarget};
use strongroom_hsm::SETUP_WARNINGS;
use strongroom_pki::calendar;
use strongroom_provisioner::admin::{
    CLOCK_SKEW_SECONDS_MAX, clock_offset, impairment_warning, state_text,
};
use strongroom_provisioner::certificates::expiry;
use strongroom_provisioner::directory::{
    ClusterDescription, GatewayKind, HsmDescription, Region, clusters, shell_quote,
};
use strongroom_provisioner::driver::ServerClient;
use strongroom_provisioner::driver::crashes::logged_errors;
use strongroom_provisioner::driver::server_protocol::ServerRequest;
use strongroom_provisioner::kit::certificates::CallerRole;
use strongroom_provisioner::reconcile::{client_config, mismatches};
use strongroom_provisioner::service_health::failed_gateway;
use strongroom_provisioner::{Error, Result};
use strongroom_region::{control, gateway};
use strongroom_wire::admin::{HsmState, StatusReply};
use strongroom_wire::health::{Problem, Severity};
use strongroom_wire::message::{ClusterPhase, MemberRole};

use crate::cures;

const PROGRAM: &str = concat!("strongroom status ", env!("CARGO_PKG_VERSION"));

/// The problems of an HSM that has reported `status`, without those of [`of_server_gateways`].
pub(crate) fn of_hsm(region: &Region, status: &StatusReply) -> Vec<Problem> {
    let warning = |message: String| match SETUP_WARNINGS.contains(&message.as_str()) {
        true => Problem::new(Severity::Notice, message),
        false => Problem::new(Severity::Warning, message),
    };
    let is_serving = status.state() == HsmState::Serving;
    let state =
        (!is_serving).then(|| format!("{} is {}", status.hsm_id, state_text(status.state())));
    let warnings = status.warnings.iter().cloned().chain(impairment_warning(region, status));
    let own = status.problems.iter().filter(|problem| failed_gateway(&problem.message).is_none());
    let fitted = |problem: Problem| {
        let messages = cures::fit_to_hsm(region, status, &problem.message).into_iter();
        messages.map(move |message| Problem { severity: problem.severity, message })
    };
    warnings.chain(state).map(warning).chain(own.cloned()).flat_map(fitted).collect()
}

/// The failed gateways of the server whose HSM has reported `status`.
pub(crate) fn of_server_gateways(region: &Region, status: &StatusReply) -> Vec<Problem> {
    let failed = status.problems.iter().filter(|it| failed_gateway(&it.message).is_some());
    failed.map(|it| Problem::new(Severity::Outage, cures::fit(region, &it.message))).collect()
}

/// The gateways that a server lacks, or whose password is due to change: it was down, or a command was interrupted.
pub(crate) fn of_gateway_set_up(
    region: &Region,
    description: &ClusterDescription,
    hsm: &HsmDescription,
    status: &StatusReply,
) -> Vec<Problem> {
    let is_member = matches!(status.state(), HsmState::Serving | HsmState::CutOff);
    let is_due = is_member && hsm.leaving.is_none() && description.gateway_kinds().next().is_some();
    let server = ServerClient::of(region, hsm).filter(|_| is_due);
    let Some(Ok(info)) = server.map(|it| it.open()?.call_for_info(&ServerRequest::Describe)) else {
        return Vec::new();
    };
    let problem = |kind: GatewayKind| {
        let (severity, what) = match info.gateways.iter().find(|gateway| gateway.kind == kind) {
            None => (Severity::Outage, "is not set up"),
            Some(it) if it.generation < status.generation => {
                (Severity::Warning, "has a password that a lost server knew")
            }
            Some(_) => return None,
        };
        let (server, gateway, cure) = (hsm.whereabouts(), kind.title(), cures::renew(region));
        Some(Problem::new(severity, format!("the server {server}: {gateway} {what}: {cure}")))
    };
    description.gateway_kinds().filter_map(problem).collect()
}

/// What to do about an HSM that is no working member, if its error does not say. `role` is the one that the leader lists:
/// all these commands need a leader. `level` is the cluster's.
pub(crate) fn member_cure(
    region: &Region,
    hsm: &HsmDescription,
    status: &Result<StatusReply>,
    role: Option<MemberRole>,
    level: u32,
) -> Option<String> {
    let state = status.as_ref().ok().map(StatusReply::state);
    // A member's first role is that of a learner, before it has any data.
    let is_joining =
        state == Some(HsmState::Waiting) && role.is_none_or(|it| it == MemberRole::Learner);
    if let Some(server) = &hsm.server {
        if server.has_joined && role.is_none() && hsm.leaving.is_none() {
            return Some(mismatches::unlisted_server(region, hsm));
        }
        if let Some(problem) =
            status.as_ref().ok().and_then(|it| mismatches::too_old(region, hsm, it, level))
        {
            return Some(problem);
        }
        return server_cure(region, hsm, status, is_joining || !server.has_joined);
    }
    let (id, option) = (&hsm.hsm_id, region.dir_option());
    let cause = match state {
        // The control plane needs no command.
        _ if clusters::is_api_managed(region) => return None,
        _ if is_joining || hsm.leaving.is_some() => {
            return Some(format!("{id} is yet to join or leave: run `strongroom up{option}`"));
        }
        Some(HsmState::Waiting) => "has lost its data",
        Some(HsmState::Retired) if role.is_none() => "is not a member",
        None if region.zeroised_record(hsm).exists() => "is zeroised",
        _ => return None,
    };
    Some(format!("{id} {cause}: run `strongroom replace {id}{option}`"))
}

fn server_cure(
    region: &Region,
    hsm: &HsmDescription,
    status: &Result<StatusReply>,
    is_joining: bool,
) -> Option<String> {
    let name = hsm.location()?;
    let command = |verb| {
        format!("`strongroom {verb} {}{}`", shell_quote(&name.to_string()), region.dir_option())
    };
    let (add, leave, replace) = (command("add"), command("leave"), command("replace"));
    Some(match status {
        _ if hsm.leaving.is_some() => format!("the removal of {name} is not finished: run {leave}"),
        _ if is_joining => format!("{name} has not joined the cluster yet: run {add}"),
        Ok(status) if status.state() == HsmState::Waiting => {
            format!("the HSM of {name} has lost its data: run {replace}")
        }
        Err(error) if error.to_string().contains("`strongroom replace") => return None,
        Err(Error::ServerUnreachable { .. }) => {
            format!(
                "if {name} is lost for good, set up a new server under that name, and run {replace}"
            )
        }
        Err(Error::Server { problem, .. }) if problem.starts_with("its HSM does not start") => {
            format!("if the HSM of {name} is zeroised or its data is damaged, run {replace}")
        }
        _ => return None,
    })
}

/// The problems of an HSM that does not respond.
pub(crate) fn of_silent_hsm(region: &Region, hsm: &HsmDescription) -> Vec<Problem> {
    Vec::from_iter(logged_errors(region, hsm).map(|errors| Problem::new(Severity::Warning, errors)))
}

/// The problems of the KMS gateway and the control plane that belong to a cluster's directory.
pub(crate) fn of_services(region: &Region) -> Vec<Problem> {
    let mut problems = gateway::problems(region);
    problems.extend(control::crash(&clusters::region_of(region)));
    problems.extend(control::failed_tasks(region));
    problems.extend(strongroom_control::held_backups(&clusters::region_of(region).control()));
    let operator = expiry::read_chain(&region.caller(CallerRole::Operator).certificate);
    let expiring =
        operator.iter().filter_map(|certificate| expiry::warning("operator.crt", certificate));
    let cure = |what| format!("{what}: {}", cures::renew(region));
    problems.extend(expiring.map(|what| Problem::new(Severity::Warning, cure(what))));
    for problem in &mut problems {
        problem.message = cures::fit(region, &problem.message);
    }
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
        let cure = |what| format!("{what}: {}", cures::renew(region));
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
