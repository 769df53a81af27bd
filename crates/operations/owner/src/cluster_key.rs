//! The kit signs the cluster's keys.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use strongroom_client::config::ConnectTarget;
use strongroom_description::{ClusterDescription, HsmDescription};
use strongroom_files::pem;
use strongroom_kit::RecoveryKit;
use strongroom_kit::certificates::CLUSTER_DAYS;
use strongroom_kit::csr::ClusterRequest;
use strongroom_kit::resign;
use strongroom_kit::verification::verify_cluster_certificate;
use strongroom_pki::{Certificate, ClusterClaims, calendar};
use strongroom_planner::{is_member, mismatches};
use strongroom_provisioner::admin::AdminClient;
use strongroom_provisioner::certificates::key_of;
use strongroom_provisioner::client_config;
use strongroom_provisioner::directory::ClusterDir;
use strongroom_provisioner::driver::connect_to_leader;
use strongroom_provisioner::operations::renew::report_expiry;
use strongroom_provisioner::{Error, Progress, Result, bail, driver};
use strongroom_wire::cure;

use crate::client_file::{configured_sequence, edit_pins};

/// The time for the members to make a new key after a removal.
const ROTATION_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Checks that a certificate is this cluster's under this kit, whatever its dates.
pub(crate) fn verify(kit: &RecoveryKit, der: &[u8]) -> Result<Certificate> {
    Ok(verify_cluster_certificate(der, &kit.customer_ca().certificate, kit.cluster_id())?)
}

/// Certifies a new cluster's first key.
pub(crate) fn initialise(
    kit: &RecoveryKit,
    founder: &mut AdminClient,
    progress: &Progress,
) -> Result {
    let certificate = kit.sign_cluster(&founder.cluster_request()?, 0)?;
    founder.initialize(certificate, kit.customer_ca().pem())?;
    progress.step("the cluster's key signed with the recovery kit");
    Ok(())
}

/// Gives the cluster's certificate a later end, if its end is near.
pub(crate) fn extend(kit: &RecoveryKit, leader: &mut AdminClient, progress: &Progress) -> Result {
    let status = leader.status()?;
    let old = verify(kit, &status.cluster_certificate)?;
    let mut certificate = old.clone();
    if certificate.expiry_warning(calendar::now()).is_some() {
        certificate = resign::with_lifetime(&certificate, &kit.customer_ca().key, CLUSTER_DAYS)?;
        leader
            .initialize(pem::encode("CERTIFICATE", certificate.der()), kit.customer_ca().pem())?;
    }
    report_expiry(progress, &status.cluster_id, &old, &certificate);
    progress.step(format_args!(
        "the cluster's certificate is valid until {}",
        calendar::extended_time(certificate.expires())
    ));
    Ok(())
}

/// Signs the key that the cluster has made after it lost a server or was restored, if that is not signed yet.
pub(crate) fn certify_newest_key(
    cluster_dir: &ClusterDir,
    description: &ClusterDescription,
    kit: &RecoveryKit,
    progress: &Progress,
) -> Result {
    let (mut leader, status) = connect_to_leader(cluster_dir, &description.hsms)?;
    // After a move from another owner, the present certificate is not this kit's.
    let present = verify(kit, &status.cluster_certificate).ok();
    let is_listed = |hsm: &&HsmDescription| {
        hsm.server.as_ref().is_some_and(|server| server.has_joined)
            || status.members.iter().any(|member| member.hsm_id == hsm.hsm_id)
    };
    let members: Vec<_> = description.hsms.iter().filter(is_listed).cloned().collect();
    let (key, request) = majority_request(cluster_dir, &members, status.generation)?;
    if present.as_ref().is_some_and(|present| present.public_key == key) {
        return Ok(());
    }
    let last = present
        .and_then(|present| ClusterClaims::of(&present).sequence)
        .max(configured_sequence(cluster_dir));
    let certificate = kit.sign_cluster(&request, last.unwrap_or_default())?;
    let pin = key_of(&certificate)?;
    // Before any HSM shows the key, so that running programs with this file accept it.
    edit_pins(cluster_dir, |pins| pins.push(pin))?;
    if let Err(error) = leader.initialize(certificate, kit.customer_ca().pem()) {
        // Another command may have signed the same key meanwhile.
        let present = leader.status()?.cluster_certificate;
        let present = verify(kit, &present);
        if !present.is_ok_and(|present| present.public_key == key) {
            return Err(error);
        }
    }
    progress.step("the cluster's new key signed with the recovery kit");
    if let Ok(ConnectTarget::Cluster(mut cluster)) =
        client_config::read(cluster_dir).map(|config| config.target)
    {
        // The file may still have the former kit's CA, whose clients are never shown this key.
        cluster.hsm_ca = strongroom_client::config::HsmCa::Inline(kit.customer_ca().pem());
        client_config::wait_until_shown(&pin, &cluster);
    }
    Ok(())
}

/// Signs the cluster's key again, with a sequence above `floor` and above its present one. Returns that sequence.
pub(crate) fn raise_sequence(
    cluster_dir: &ClusterDir,
    description: &ClusterDescription,
    kit: &RecoveryKit,
    floor: u64,
) -> Result<u64> {
    let (mut leader, status) = connect_to_leader(cluster_dir, &description.hsms)?;
    let present = verify(kit, &status.cluster_certificate)?;
    let last = ClusterClaims::of(&present).sequence.max(configured_sequence(cluster_dir));
    let signed =
        kit.sign_cluster(&leader.cluster_request()?, last.unwrap_or_default().max(floor))?;
    let signed = pem::certificate(signed.as_bytes()).map_err(Error::other)?;
    let signed = Certificate::from_der(&signed).map_err(Error::other)?;
    if signed.public_key != present.public_key {
        bail!("the cluster has just made a new key: repeat this command");
    }
    // For the same key, an HSM takes only a certificate that expires later.
    let days_left = present.expires().saturating_sub(calendar::now()) / calendar::DAY_SECONDS;
    let days = u32::try_from(days_left + 1).unwrap_or(u32::MAX).max(CLUSTER_DAYS);
    let signed = resign::with_lifetime(&signed, &kit.customer_ca().key, days)?;
    leader.initialize(pem::encode("CERTIFICATE", signed.der()), kit.customer_ca().pem())?;
    Ok(ClusterClaims::of(&signed).sequence.unwrap_or_default())
}

/// The public key and the signing request that most members give for this generation. One member alone could offer a
/// key of its own.
fn majority_request(
    cluster_dir: &ClusterDir,
    members: &[HsmDescription],
    generation: u64,
) -> Result<(Vec<u8>, String)> {
    let deadline = Instant::now() + ROTATION_TIMEOUT;
    loop {
        let answers = driver::in_parallel(members, |hsm| {
            let mut admin = driver::connect(cluster_dir, hsm)?;
            let status = admin.status()?;
            let request = (status.generation >= generation).then(|| admin.cluster_request());
            Ok((status, request.transpose()?))
        });
        let (statuses, requests): (Vec<_>, Vec<_>) = answers.into_iter().flatten().unzip();
        let mut votes = BTreeMap::<Vec<u8>, usize>::new();
        for request in requests.into_iter().flatten() {
            let Ok(parsed) = ClusterRequest::from_pem(&request) else { continue };
            let key = rcgen::PublicKeyData::subject_public_key_info(&parsed.key);
            let count = votes.entry(key.clone()).or_default();
            *count += 1;
            if *count * 2 > members.len() {
                return Ok((key, request));
            }
        }
        let is_unlisted = |hsm: &&HsmDescription| {
            statuses.iter().flat_map(|it| &it.members).all(|member| member.hsm_id != hsm.hsm_id)
        };
        let departed: Vec<_> = members.iter().filter(is_unlisted).collect();
        // Too few remain to prove that, so the owner must confirm it.
        if departed.len() * 2 >= members.len() && statuses.iter().any(is_member) {
            let cures: Vec<_> = departed
                .iter()
                .map(|hsm| mismatches::unlisted_server(hsm).print(&cluster_dir.cure_context()))
                .collect();
            bail!("the cluster's key was not signed: {}", cures.join("\n"));
        }
        if Instant::now() > deadline {
            bail!(
                "the cluster's key was not signed, because no majority of its {} servers reports the same key: check {}, \
                 then run {}",
                members.len(),
                cure!(cluster_dir, "status"),
                cure!(cluster_dir, "renew")
            );
        }
        thread::sleep(POLL_INTERVAL);
    }
}
