//! Each HSM as a client meets it: its certificates, its clock and its version.

use strongroom_client::TrustFailure;
use strongroom_client::config::{ClusterConfig, ServerAddress};
use strongroom_client::{Error, greet, identify};
use strongroom_pki::{Certificate, calendar};
use strongroom_provisioner::admin::{CLOCK_SKEW_SECONDS_MAX, clock_offset};
use strongroom_provisioner::certificates::expiry;
use strongroom_wire::cure::Procedure;
use strongroom_wire::message::{ClusterPhase, HelloReply};

use super::PROGRAM;
use crate::doctor::report::{DoctorReport, Finding};

/// Beyond this, the region's API refuses requests.
const CLOCK_SECONDS_MAX: u64 = 300;
const SET_CLOCK: &str =
    "correct the clock that is wrong, on this machine or the HSM's: `timedatectl set-ntp true`";

/// Tries each HSM, and returns whether a login makes sense. Programs work as long as one HSM does, so the
/// failures of the others are warnings then. `one_works` says that an earlier call found one.
pub(crate) fn try_each(
    cluster: &ClusterConfig,
    servers: &[ServerAddress],
    one_works: bool,
    report: &mut DoctorReport,
) -> bool {
    let found: Vec<Vec<Finding>> = std::thread::scope(|scope| {
        let tries: Vec<_> =
            servers.iter().map(|server| scope.spawn(move || try_one(cluster, server))).collect();
        tries.into_iter().filter_map(|one| one.join().ok()).collect()
    });
    let works = one_works || found.iter().any(|findings| !findings.iter().any(Finding::has_failed));
    for finding in found.into_iter().flatten() {
        report.add(if works { finding.at_most_a_warning() } else { finding });
    }
    works
}

fn try_one(cluster: &ClusterConfig, server: &ServerAddress) -> Vec<Finding> {
    let hello = match greet(cluster, server, PROGRAM) {
        Ok(hello) => hello,
        Err(error) => return refusal(error),
    };
    let mut findings = greeting(&hello);
    let ca = cluster.hsm_ca.certificate().ok();
    let shown = identify(cluster, server)
        .ok()
        .and_then(|hsm| Certificate::from_der(&hsm.cluster_certificate).ok());
    for (name, certificate) in [(expiry::CUSTOMER_CA, ca), (expiry::CLUSTER, shown)] {
        let expiry = certificate.and_then(|certificate| expiry::warning(name, &certificate));
        findings.extend(
            expiry.map(|what| {
                Finding::warning("certificate chain", what, Procedure::RenewCertificates)
            }),
        );
    }
    for own in
        cluster.client_certificate.iter().flat_map(|own| expiry::read_chain(&own.certificate_file))
    {
        let remedy = "get a new one, and run `configure-cli --client-cert-hsm-tls-file FILE`";
        let expiry = expiry::warning("this client's mTLS certificate", &own);
        findings.extend(expiry.map(|what| Finding::warning("certificate chain", what, remedy)));
    }
    if hello.phase() != ClusterPhase::Active {
        let what = "the cluster is not active: it has no admin yet";
        findings.push(Finding::failed("login", what, "run `cloudhsm-cli cluster activate`"));
    }
    findings
}

/// The checks that one connection allows. Unlike [`try_each`], it leaves no broken handshake in the HSM's log.
pub(crate) fn greet_once(cluster: &ClusterConfig, server: &ServerAddress) -> Vec<Finding> {
    greet(cluster, server, PROGRAM).map_or_else(refusal, |hello| greeting(&hello))
}

fn greeting(hello: &HelloReply) -> Vec<Finding> {
    vec![
        Finding::good("certificate chain", format!("{} of {}", hello.hsm_id, hello.cluster_id)),
        clock(hello),
        Finding::good(
            "version",
            format!("HSM {}, this program {}", hello.release(), env!("CARGO_PKG_VERSION")),
        ),
    ]
}

fn clock(hello: &HelloReply) -> Finding {
    let time = hello.time_ms / 1000;
    let offset = clock_offset(&hello.hsm_id, time);
    match calendar::now().abs_diff(time) {
        _ if time == 0 => Finding::good("clock", "the certificates are valid now"),
        ..=CLOCK_SKEW_SECONDS_MAX => Finding::good("clock", "agrees with the HSMs"),
        CLOCK_SECONDS_MAX.. => Finding::failed("clock", offset, SET_CLOCK),
        _ => Finding::warning("clock", offset, SET_CLOCK),
    }
}

/// The part at which a connection failed.
fn refusal(error: Error) -> Vec<Finding> {
    let chain = |why: String, remedy: &str| vec![Finding::failed("certificate chain", why, remedy)];
    let signed = Finding::good("certificate chain", "signed by customerCA");
    let failure = error.trust_failure();
    match error {
        Error::Trust(why) if failure == Some(TrustFailure::ClusterExpired) => {
            vec![Finding::failed("certificate chain", why, Procedure::RenewCertificates)]
        }
        Error::Trust(why) if failure == Some(TrustFailure::Validity) => {
            vec![signed, Finding::failed("clock", why, SET_CLOCK)]
        }
        Error::Trust(why) if failure == Some(TrustFailure::KeySequence) => chain(
            why,
            "make the server's name lead to a present member, or get the cluster's current client.json",
        ),
        Error::Trust(why) | Error::Config(why) => chain(
            why,
            "check the HSM's address, and use the customerCA.crt that signed this cluster's request: \
             `configure-cli --hsm-ca-cert FILE`",
        ),
        Error::Connection(why) => chain(
            format!("no TLS 1.3 connection: {why}"),
            "check that the HSM runs and its cluster is initialised. If the cluster enforces mTLS, set \
             `client_cert_hsm_tls_file`",
        ),
        other => {
            let remedy =
                "install the HSMs' version of Strongroom on this machine, or upgrade the HSMs";
            vec![signed, Finding::failed("version", other.to_string(), remedy)]
        }
    }
}
