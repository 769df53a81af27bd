//! Health as clients see it, for `status`, `doctor` and the metrics: whether a client accepts each HSM, its clock's
//! offset, and when the certificates expire.

use strongroom_client::config::{Config, Target};
use strongroom_pki::{Certificate, calendar};
use strongroom_wire::admin::{HsmState, StatusReply};
use strongroom_wire::message::ClusterPhase;

use crate::region::{HsmDescription, Region};
use crate::{client_config, owner};

const PROGRAM: &str = concat!("strongroom status ", env!("CARGO_PKG_VERSION"));
/// A leader whose clock is off by more than this hands over.
pub(crate) const CLOCK_SECONDS_FINE: u64 = 10;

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
        Target::Cluster(cluster) if configured => {
            strongroom_client::greet(cluster, &server, PROGRAM).map(drop)
        }
        // A control plane has no client certificate, so it stops after the HSM's half of the handshake.
        Target::Cluster(cluster) => strongroom_client::identify(cluster, &server).map(drop),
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

/// Seconds until the first of customerCA's and the cluster's certificates expires; 0 afterwards.
pub(crate) fn certificate_seconds_left(region: &Region, status: &StatusReply) -> Option<u64> {
    certificates(region, status).map(|(_, one)| one.expires().saturating_sub(calendar::now())).min()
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
