//! The one health model of `status`, `doctor` and the console: the problems of each HSM and of the APIs beside them.
//! [`ClientView`] adds what takes a client's connection: whether it accepts the HSM, and when the certificates expire.

use std::path::Path;

use strongroom_client::config::{Config, ConnectTarget};
use strongroom_files::pem;
use strongroom_hsm::SETUP_WARNINGS;
use strongroom_pki::{Certificate, calendar};
use strongroom_wire::admin::{HsmState, StatusReply};
use strongroom_wire::health::{Problem, Severity};
use strongroom_wire::message::ClusterPhase;

use crate::region::{HsmDescription, Region};
use crate::{client_config, clusters, kms, members, owner, trouble};

const PROGRAM: &str = concat!("strongroom status ", env!("CARGO_PKG_VERSION"));
/// A leader whose clock is off by more than this hands over.
pub(crate) const CLOCK_SECONDS_FINE: u64 = 10;

/// The problems of an HSM that has reported `status`.
pub(crate) fn of_hsm(region: &Region, status: &StatusReply) -> Vec<Problem> {
    let warning = |message: String| match SETUP_WARNINGS.contains(&message.as_str()) {
        true => Problem::new(Severity::Notice, message),
        false => Problem::new(Severity::Warning, message),
    };
    let is_serving = status.state() == HsmState::Serving;
    let state =
        (!is_serving).then(|| format!("{} is {}", status.hsm_id, members::word(status.state())));
    let warnings = status.warnings.iter().cloned().chain(trouble::warning(region, status));
    warnings.chain(state).map(warning).chain(status.problems.iter().cloned()).collect()
}

/// The problems of the KMS gateway and the control plane that belong to a cluster's folder.
pub(crate) fn of_services(region: &Region) -> Vec<Problem> {
    let mut problems = kms::beside::problems(region);
    problems.extend(strongroom_control::held_backups(&clusters::region_of(region).control()));
    problems
}

/// One HSM as a client on this machine sees it.
#[derive(Default)]
pub(crate) struct ClientView {
    /// Clients do not trust the HSM.
    pub(crate) refused: bool,
    pub(crate) warnings: Vec<String>,
}

impl ClientView {
    /// Connects to an HSM that has just reported `status`.
    pub(crate) fn of(region: &Region, hsm: &HsmDescription, status: &StatusReply) -> Self {
        let mut view = Self::default();
        let (id, now) = (&hsm.hsm_id, calendar::now());
        if let Some(time) =
            status.time_seconds.filter(|time| time.abs_diff(now) > CLOCK_SECONDS_FINE)
        {
            view.warnings.push(clock_offset(id, time));
        }
        let expiring = certificates(region, status).filter_map(|(name, one)| expiry(name, &one));
        let cure = |what| {
            format!("{what}: run `strongroom renew --key customerCA.key{}`", region.option())
        };
        view.warnings.extend(expiring.map(cure));
        view.warnings.extend(
            admission_warnings(region, status).map(|(what, cure)| format!("{what}: {cure}")),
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

/// Describes the offset between this machine's clock and an HSM's `time`, in seconds since 1970.
pub(crate) fn clock_offset(hsm_id: &str, time: u64) -> String {
    let now = calendar::now();
    let direction = if now > time { "ahead of" } else { "behind" };
    format!("this machine's clock is {} s {direction} that of {hsm_id}", now.abs_diff(time))
}

pub(crate) const CUSTOMER_CA: &str = "customerCA's certificate";
pub(crate) const CLUSTER: &str = "the cluster's certificate";

/// A warning if the certificate expires soon, or has expired.
pub(crate) fn expiry(name: &str, certificate: &Certificate) -> Option<String> {
    certificate.expiry_warning(calendar::now()).map(|when| format!("{name} {when}"))
}

/// Warnings, each with its cure, about the certificates that admit clients and new HSMs.
pub(crate) fn admission_warnings(
    region: &Region,
    status: &StatusReply,
) -> impl Iterator<Item = (String, &'static str)> {
    admitting(region, status).filter_map(|((kind, cure), one)| {
        let name = format!("{kind} \"{}\"", one.common_name().unwrap_or_default());
        Some((expiry(&name, &one)?, cure))
    })
}

/// Seconds until the first certificate expires; 0 afterwards.
pub(crate) fn certificate_seconds_left(region: &Region, status: &StatusReply) -> Option<u64> {
    let own = certificates(region, status).map(|(_, one)| one);
    let all = own.chain(admitting(region, status).map(|(_, one)| one));
    all.map(|one| one.expires().saturating_sub(calendar::now())).min()
}

/// The certificates in a file; none if it can't be read.
pub(crate) fn chain_in(file: &Path) -> Vec<Certificate> {
    let chain = strongroom_files::read(file, |file| pem::certificates(file, usize::MAX));
    chain.iter().flatten().filter_map(|der| Certificate::from_der(der).ok()).collect()
}

/// A certificate's purpose, and how to replace it.
type Purpose = (&'static str, &'static str);
const ANCHOR: Purpose = (
    "the mTLS trust anchor",
    "register its successor with `cloudhsm-cli cluster mtls register-trust-anchor`, move the clients to it, \
     and deregister this one",
);
const JOIN: Purpose = (
    "the join certificate",
    "have the owner sign it again, and replace host.crt in the cluster's folder",
);

fn admitting(
    region: &Region,
    status: &StatusReply,
) -> impl Iterator<Item = (Purpose, Certificate)> {
    let anchors = status.trust_anchors.iter().filter_map(|der| Certificate::from_der(der).ok());
    let joining = chain_in(&region.host().certificate).into_iter();
    anchors.map(|one| (ANCHOR, one)).chain(joining.map(|one| (JOIN, one)))
}

fn certificates(
    region: &Region,
    status: &StatusReply,
) -> impl Iterator<Item = (&'static str, Certificate)> {
    let ca = owner::parse_certificate(&region.customer_ca().certificate).ok();
    let both = [(CUSTOMER_CA, ca), (CLUSTER, cluster_certificate(status))];
    both.into_iter().filter_map(|(name, certificate)| Some((name, certificate?)))
}

/// `None` before initialisation, and from an HSM of 0.1.0.
pub(crate) fn cluster_certificate(status: &StatusReply) -> Option<Certificate> {
    Certificate::from_der(&status.cluster_certificate).ok()
}
