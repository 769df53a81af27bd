//! The one health model of `status`, `doctor` and the console: the problems of each HSM and of the APIs beside them.
//! [`ClientView`] adds what takes a client's connection: whether it accepts the HSM, and when the certificates expire.

use strongroom_client::config::{Config, ConnectTarget};
use strongroom_description::{ClusterDescription, GatewayKind, HsmDescription};
use strongroom_files::escape::shell_quote;
use strongroom_kit::callers::CallerRole;
use strongroom_pki::calendar;
use strongroom_planner::impairment;
use strongroom_protocols::message_kinds::with_gateway_cure;
use strongroom_protocols::server::ServerRequest;
use strongroom_provisioner::admin::{CLOCK_SKEW_SECONDS_MAX, clock_offset};
use strongroom_provisioner::certificates::expiry;
use strongroom_provisioner::client_config;
use strongroom_provisioner::directory::{ClusterDir, OwnerDir};
use strongroom_provisioner::driver::ServerClient;
use strongroom_provisioner::driver::crashes::logged_errors;
use strongroom_provisioner::{Error, Result};
use strongroom_region::api::RegionApi;
use strongroom_region::{control, gateway};
use strongroom_wire::admin::{HsmState, StatusReply};
use strongroom_wire::cure::DeploymentMode;
use strongroom_wire::health::{Problem, ProblemKind, Severity};
use strongroom_wire::message::ClusterPhase;
use strongroom_wire::ownership::NamedCredential;
use strongroom_wire::refusal::RefusalKind;
use strongroom_wire::{advice, command};

use crate::{backups, cures};

const PROGRAM: &str = concat!("strongroom status ", env!("CARGO_PKG_VERSION"));
pub(crate) const FILE_SEAL: &str =
    "the seal is a file: anyone who can read the region's directory can read the keys";
const SERVER_FILE_SEAL: &str =
    "a server's seal is a file: anyone who can read its directory can read the keys";

/// The problems of an HSM that has reported `status`, without those of [`of_server_gateways`].
pub(crate) fn of_hsm(cluster_dir: &ClusterDir, status: &StatusReply) -> Vec<Problem> {
    let state = (status.state() != HsmState::Serving).then(|| {
        let message = format!("{} is {}", status.hsm_id, status.state().description());
        Problem::new(ProblemKind::HsmNotServing, message)
    });
    let reported = status.all_problems().filter(|it| it.kind() != ProblemKind::GatewayDown);
    let twin = (!status.twin.is_empty()).then(|| {
        let (id, twin) = (&status.hsm_id, &status.twin);
        Problem::new(
            ProblemKind::DuplicateHsm,
            format!("two HSMs run as {id}: the copy on {twin} is fenced. Stop it"),
        )
    });
    let complete = |problem: Problem| match problem.kind() {
        ProblemKind::NoLeader => vec![problem.with_message(cures::no_leader())],
        _ => cures::for_each_user(cluster_dir, status, problem),
    };
    (impairment(status).or(twin).into_iter())
        .chain(state)
        .chain(reported.flat_map(complete))
        .chain(backups::diverged_backups(cluster_dir, status))
        .chain(file_seal(cluster_dir, status))
        .collect()
}

/// What ends in lost keys or wrong answers unless somebody acts, although keys still work. It makes `status` and
/// `doctor` fail.
pub(crate) fn critical<'a>(
    statuses: impl Iterator<Item = &'a StatusReply> + Clone,
) -> Vec<Problem> {
    let mismatches = statuses.clone().flat_map(|it| it.problems_of(ProblemKind::ReplicaMismatch));
    let members = statuses.clone().map(|it| it.members.len()).max().unwrap_or(0);
    let sealed_out =
        statuses.filter(|it| it.problems_of(ProblemKind::SealFailing).next().is_some()).count();
    let power_cut = (2 * sealed_out > members).then(|| {
        let message = format!(
            "{sealed_out} of {members} HSMs would not start again, so a power cut would end the cluster: repair their \
             seals now, and stop none of them"
        );
        Problem::new(ProblemKind::SealFailing, message)
    });
    mismatches.chain(power_cut).map(|it| it.with_severity(Severity::Outage)).collect()
}

fn file_seal(cluster_dir: &ClusterDir, status: &StatusReply) -> Option<Problem> {
    (status.seal == "file").then(|| {
        let is_server = cluster_dir.deployment() == DeploymentMode::Servers;
        Problem::new(ProblemKind::FileSeal, if is_server { SERVER_FILE_SEAL } else { FILE_SEAL })
    })
}

/// The failed gateways of the server whose HSM has reported `status`.
pub(crate) fn of_server_gateways(status: &StatusReply) -> Vec<Problem> {
    let outage = |it: Problem| with_gateway_cure(it).with_severity(Severity::Outage);
    status.problems_of(ProblemKind::GatewayDown).map(outage).collect()
}

/// The kind of problem of an HSM whose status could not be fetched.
pub(crate) fn kind_of_error(error: &Error) -> ProblemKind {
    match error {
        Error::ServerUnreachable { .. } => ProblemKind::ServerUnreachable,
        Error::ServerEmpty { .. } => ProblemKind::HsmDataLost,
        Error::Server { kind: RefusalKind::Seal, .. } => ProblemKind::ApplianceLocked,
        _ => ProblemKind::HsmDown,
    }
}

/// The gateways that a server lacks, or whose password is due to change: it was down, or a command was interrupted.
pub(crate) fn of_gateway_set_up(
    cluster_dir: &ClusterDir,
    description: &ClusterDescription,
    hsm: &HsmDescription,
    status: &StatusReply,
) -> Vec<Problem> {
    let is_member = matches!(status.state(), HsmState::Serving | HsmState::CutOff);
    let is_due = is_member && hsm.leaving.is_none() && description.gateway_kinds().next().is_some();
    let server = ServerClient::of(cluster_dir, hsm).filter(|_| is_due);
    let Some(Ok(info)) = server.map(|it| it.open()?.call_for_info(&ServerRequest::Describe)) else {
        return Vec::new();
    };
    let problem = |kind: GatewayKind| {
        let (problem_kind, severity, what) =
            match info.gateways.iter().find(|gateway| gateway.kind == kind) {
                None => (ProblemKind::GatewayDown, Severity::Outage, "is not set up"),
                Some(it) if it.generation < status.generation => (
                    ProblemKind::GatewayPasswordOutdated,
                    Severity::Warning,
                    "has a password that a lost server knew",
                ),
                Some(_)
                    if status
                        .gateway_users
                        .iter()
                        .any(|it| it.name == kind.user() && it.has_old_logins) =>
                {
                    (
                        ProblemKind::GatewayPasswordOutdated,
                        Severity::Warning,
                        "has a new password, but logins with the old one go on",
                    )
                }
                Some(_) => return None,
            };
        let cause = format!("the server {}: {} {what}", hsm.whereabouts(), kind.title());
        Some(cures::by_renewal(problem_kind, cause).with_severity(severity))
    };
    description.gateway_kinds().filter_map(problem).collect()
}

/// The problems of an HSM that does not respond.
pub(crate) fn of_silent_hsm(cluster_dir: &ClusterDir, hsm: &HsmDescription) -> Vec<Problem> {
    Vec::from_iter(
        logged_errors(cluster_dir, hsm).map(|errors| Problem::new(ProblemKind::HsmDown, errors)),
    )
}

/// The problems of the KMS gateway and the control plane that belong to a cluster's directory.
pub(crate) fn of_services(cluster_dir: &ClusterDir) -> Vec<Problem> {
    let mut problems = gateway::problems(cluster_dir);
    problems.extend(control::crash(&cluster_dir.region()));
    problems.extend(control::failed_tasks(cluster_dir));
    problems.extend(strongroom_control::held_backups(&cluster_dir.region().control()));
    let operator =
        expiry::read_chain(&OwnerDir::new(cluster_dir).caller(CallerRole::Operator).certificate);
    let expiring =
        operator.iter().filter_map(|certificate| expiry::warning("operator.crt", certificate));
    problems.extend(expiring.map(|it| cures::by_renewal(ProblemKind::CertificateExpiring, it)));
    problems
}

/// The named credentials that expire within a month, or have done so in the last.
pub(crate) fn of_credentials(status: &StatusReply) -> Vec<Problem> {
    let now = calendar::now();
    let credentials =
        status.ownership.iter().flat_map(|it| &it.credentials).filter(|it| it.is_near_expiry(now));
    let describe = |it: &NamedCredential| {
        let (name, time) = (shell_quote(&it.name), calendar::extended_time(it.expires));
        let verb = if it.expires > now { "is" } else { "was" };
        let message = advice![
            format!("the credential {name} {verb} valid until {time}: run "),
            command!("credential add {} --role {} --out DIR", it.name, it.role),
            ", or revoke it",
        ];
        Problem::new(ProblemKind::CertificateExpiring, message)
    };
    credentials.map(describe).collect()
}

/// A notice if the cluster's next backup is also sealed to its region's key.
pub(crate) fn of_backup_key(cluster_dir: &ClusterDir) -> Option<Problem> {
    cluster_dir.find().ok()??.backup_key_dir?;
    // The cluster of `up` keeps its key even if the region file names none.
    if cluster_dir.deployment() == DeploymentMode::ControlPlane {
        RegionApi::of(cluster_dir).ok()??.access().ok()?.backup_key_dir()?;
    }
    let message = "the region's backup key opens this cluster's backups: anyone who can read its `fleet` directory and \
                   a backup can read the keys";
    Some(Problem::new(ProblemKind::RegionOpensBackups, message))
}

/// One HSM as a client on this machine sees it.
#[derive(Default)]
pub(crate) struct ClientView {
    /// Clients do not trust the HSM.
    pub refused: bool,
    pub(crate) problems: Vec<Problem>,
}

impl ClientView {
    /// Connects to an HSM that has just reported `status`.
    pub(crate) fn of(cluster_dir: &ClusterDir, hsm: &HsmDescription, status: &StatusReply) -> Self {
        let mut view = Self::default();
        let (id, now) = (&hsm.hsm_id, calendar::now());
        if let Some(time) =
            status.time_seconds.filter(|time| time.abs_diff(now) > CLOCK_SKEW_SECONDS_MAX)
        {
            view.problems.push(Problem::new(ProblemKind::ClockOffset, clock_offset(id, time)));
        }
        let expiring = expiry::owner_certificates(cluster_dir, status)
            .filter_map(|(name, certificate)| expiry::warning(name, &certificate));
        let kind = ProblemKind::CertificateExpiring;
        view.problems.extend(expiring.map(|it| cures::by_renewal(kind, it)));
        let admission = expiry::admission_warnings(cluster_dir, status);
        view.problems
            .extend(admission.map(|(what, cure)| Problem::new(kind, format!("{what}: {cure}"))));

        let serves = matches!(status.state(), HsmState::Serving | HsmState::CutOff)
            && matches!(status.phase(), ClusterPhase::Initialized | ClusterPhase::Active);
        if hsm.witness || !serves {
            return view;
        }
        let message = match connect(cluster_dir, hsm) {
            Ok(()) => return view,
            Err(strongroom_client::Error::Trust(why)) => {
                view.refused = true;
                format!("clients refuse {id}: {why}")
            }
            // The security group may keep this machine out on purpose.
            Err(why) => format!("a client on this machine can't use {id}: {why}"),
        };
        view.problems.push(Problem::new(ProblemKind::ClientConnection, message));
        view
    }
}

fn connect(cluster_dir: &ClusterDir, hsm: &HsmDescription) -> Result<(), strongroom_client::Error> {
    let (server, configured) = (client_config::server(hsm), cluster_dir.client_config().exists());
    let config = if configured {
        client_config::read(cluster_dir)?
    } else {
        Config::cluster(cluster_dir.customer_ca().certificate, Vec::new())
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

#[cfg(test)]
mod tests {
    use strongroom_wire::ownership::Ownership;

    use super::*;

    #[test]
    fn credential_is_reported_for_a_month_before_and_after_its_expiry() {
        let is_reported = |days: i64| {
            let expires = calendar::now().saturating_add_signed(days * 86_400);
            let credentials = vec![NamedCredential { expires, ..NamedCredential::default() }];
            let ownership = Some(Ownership { credentials, ..Ownership::default() });
            let status = StatusReply { ownership, ..StatusReply::default() };
            !of_credentials(&status).is_empty()
        };
        assert_eq!([-31, -29, 29, 31].map(is_reported), [false, true, true, false]);
    }
}
