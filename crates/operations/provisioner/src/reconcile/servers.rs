//! The steps that differ for a cluster of servers: the recovery kit signs its keys, and `client.json` needs no other
//! file and no pin.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use strongroom_client::config::{
    ClusterFlag, ConfigDocument, ConnectTarget, ServerAddress, copy_aside,
};
use strongroom_files::pem::{self, strict_certificates};
use strongroom_pki::chain::{self, ChainProfile};
use strongroom_pki::{Certificate, ClusterClaims, calendar};
use strongroom_wire::PORT_CLIENTS;
use strongroom_wire::backup::BackupContents;
use strongroom_wire::message::Personality;

use super::{client_config, members, mismatches};
use crate::admin::AdminClient;
use crate::certificates::csr::ClusterRequest;
use crate::directory::{ClusterDescription, ClusterDir, HsmDescription, read_file};
use crate::kit::RecoveryKit;
use crate::kit::certificates::CLUSTER_DAYS;
use crate::{Error, Progress, Result, bail, certificates, driver, usage};

/// The time for the members to make a new key after a removal.
const ROTATION_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Certifies a new cluster's first key.
pub(super) fn initialise(
    kit: Option<&RecoveryKit>,
    founder: &mut AdminClient,
    progress: &Progress,
) -> Result {
    let kit = kit.ok_or_else(|| {
        usage!("this step needs the recovery kit: repeat the command that was interrupted")
    })?;
    let certificate = kit.sign_cluster(&founder.cluster_request()?, 0)?;
    founder.initialize(certificate, kit.customer_ca().pem())?;
    progress.step("the cluster's key signed with the recovery kit");
    Ok(())
}

/// After the members are as described: records who has joined, certifies a new key, and writes `client.json`.
pub(super) fn complete(
    cluster_dir: &ClusterDir,
    description: &mut ClusterDescription,
    kit: Option<&RecoveryKit>,
    progress: &Progress,
) -> Result {
    let (_, status) = members::connect_to_leader(cluster_dir, &description.hsms)?;
    description.lineage_id = Some(status.lineage_id());
    for hsm in &mut description.hsms {
        let member = status.members.iter().find(|member| member.hsm_id == hsm.hsm_id);
        if let (Some(server), Some(member)) = (&mut hsm.server, member) {
            server.has_joined = true;
            hsm.zone.clone_from(&member.zone);
        }
    }
    cluster_dir.save_description(description)?;
    if let Some(kit) = kit {
        certify_newest_key(cluster_dir, description, kit, progress)?;
    }
    write_client_config(cluster_dir, description, progress)
}

/// Checks that a certificate is this cluster's under the directory's customerCA, whatever its dates.
pub fn verify_cluster_certificate(
    cluster_dir: &ClusterDir,
    cluster_id: &str,
    der: &[u8],
) -> Result<Certificate> {
    let customer_ca = certificates::parse_certificate(&cluster_dir.customer_ca().certificate)?;
    cluster_certificate(der, &customer_ca, cluster_id).map_err(|problem| Error::Certificate {
        what: "the cluster's certificate is not its owner's",
        problem,
    })
}

/// Checks that a backup is a cluster's under `customer_ca`, and returns that cluster's certificate. Anybody can seal a
/// backup to a public key; the HSM has checked that this one holds its certificate's private key.
pub fn verify_backup(
    contents: &BackupContents,
    customer_ca: &Certificate,
    cluster_id: &str,
) -> Result<Certificate> {
    let der = |text: &str| pem::certificate(text.as_bytes()).map_err(|e| e.to_string());
    let check = || {
        let anchor =
            Certificate::from_der(&der(&contents.trust_anchor)?).map_err(|e| e.to_string())?;
        if anchor.public_key != customer_ca.public_key || contents.cluster_id != cluster_id {
            return Err("it names another owner or cluster".to_owned());
        }
        cluster_certificate(&der(&contents.cluster_certificate)?, customer_ca, cluster_id)
    };
    check().map_err(|problem| Error::Certificate {
        what: "the backup is forged, or another owner's",
        problem,
    })
}

fn cluster_certificate(
    der: &[u8],
    customer_ca: &Certificate,
    cluster_id: &str,
) -> Result<Certificate, String> {
    let certificate = Certificate::from_der(der).map_err(|e| e.to_string())?;
    chain::verify(ChainProfile::Cluster { cluster_id }, customer_ca, &[&certificate], None)
        .map_err(|e| format!("its certificate {}", e.fault))?;
    Ok(certificate)
}

/// Signs the key that the cluster has made after it lost a server or was restored, if that is not signed yet.
pub fn certify_newest_key(
    cluster_dir: &ClusterDir,
    description: &ClusterDescription,
    kit: &RecoveryKit,
    progress: &Progress,
) -> Result {
    let (mut leader, status) = members::connect_to_leader(cluster_dir, &description.hsms)?;
    // After a move from another owner, the present certificate is not this kit's.
    let present = verify_cluster_certificate(
        cluster_dir,
        &description.cluster_id,
        &status.cluster_certificate,
    )
    .ok();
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
    let pin = certificates::key_of(&certificate)?;
    // Before any HSM shows the key, so that running programs with this file accept it.
    edit_pins(cluster_dir, |pins| pins.push(pin))?;
    if let Err(error) = leader.initialize(certificate, kit.customer_ca().pem()) {
        // Another command may have signed the same key meanwhile.
        let present = leader.status()?.cluster_certificate;
        let present = verify_cluster_certificate(cluster_dir, &description.cluster_id, &present);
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
pub fn raise_sequence(
    cluster_dir: &ClusterDir,
    description: &ClusterDescription,
    kit: &RecoveryKit,
    floor: u64,
) -> Result<u64> {
    let (mut leader, status) = members::connect_to_leader(cluster_dir, &description.hsms)?;
    let present = verify_cluster_certificate(
        cluster_dir,
        &description.cluster_id,
        &status.cluster_certificate,
    )?;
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
    let signed = certificates::resign::with_lifetime(&signed, &kit.customer_ca().key, days)?;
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
        if departed.len() * 2 >= members.len() && statuses.iter().any(members::is_member) {
            let cures: Vec<_> =
                departed.iter().map(|hsm| mismatches::unlisted_server(cluster_dir, hsm)).collect();
            bail!("the cluster's key was not signed: {}", cures.join("\n"));
        }
        if Instant::now() > deadline {
            bail!(
                "the cluster's key was not signed, because no majority of its {} servers reports the same key: check \
                 `strongroom status{option}`, then run `strongroom renew{option}`",
                members.len(),
                option = cluster_dir.dir_option()
            );
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Writes `client.json`, and says if clients need it. Other settings in the file stay, and so does a pin.
pub fn write_client_config(
    cluster_dir: &ClusterDir,
    description: &ClusterDescription,
    progress: &Progress,
) -> Result {
    let path = cluster_dir.client_config();
    let (_, status) = members::connect_to_leader(cluster_dir, &description.hsms)?;
    let certificate = verify_cluster_certificate(
        cluster_dir,
        &description.cluster_id,
        &status.cluster_certificate,
    )?;
    let found = match ConfigDocument::open(&path) {
        Ok(found) => found,
        Err(problem) => {
            let copy = copy_aside(&path)?;
            progress.step(format_args!(
                "client.json repaired ({problem}); the old file is {}",
                copy.display()
            ));
            ConfigDocument::new(&path)
        }
    };
    let servers: Vec<_> = description
        .serving()
        .iter()
        .filter_map(HsmDescription::location)
        .map(|server| ServerAddress::new(&server.name, server.port(PORT_CLIENTS)))
        .collect();
    let mut document = found.clone();
    document.set_personality(Some(Personality::CloudHsm));
    // A key is on a majority before its creation is acknowledged, also with one server.
    document.set_option(ClusterFlag::DisableKeyAvailabilityCheck, true);
    document.set_hsm_ca(&read_file(&cluster_dir.customer_ca().certificate, strict_certificates)?);
    document.set_servers(&servers);
    document.set_cluster_id(Some(&description.cluster_id));
    document.set_cluster_key_sequence(
        ClusterClaims::of(&certificate).sequence.max(configured_sequence(cluster_dir)),
    );
    let (old_pins, key) = (pins(&found), certificate.public_key_sha256());
    if !old_pins.is_empty() {
        document.set_cluster_keys(&[key]);
    }
    if document == found {
        return Ok(());
    }
    client_config::write(&document)?;
    let old_servers = found.servers();
    let still_named = old_servers.iter().filter(|server| servers.contains(server)).count();
    let advice = if old_servers.is_empty() {
        "copy it to each client, and set STRONGROOM_CONFIG to its path".to_owned()
    } else if status.ownership.as_ref().is_some_and(|it| it.former_identity.is_some()) {
        "all clients need it before `strongroom kit rotate --finish`".to_owned()
    } else if !old_pins.is_empty() && old_pins != [key] {
        "it pins the cluster's new key, so CLIENTS NEED IT NOW".to_owned()
    } else if still_named == old_servers.len() && still_named * 2 <= servers.len() {
        format!(
            "clients work on, but their file names only {still_named} of the {} servers. Give them this one, so that \
             they can start while a server is down",
            servers.len()
        )
    } else if still_named == old_servers.len() && !old_pins.is_empty() {
        // An earlier step of the same command may have changed the pin.
        "clients need it unless their file has the same pin already".to_owned()
    } else if still_named == old_servers.len() {
        "clients need no change".to_owned()
    } else if still_named * 2 > old_servers.len() {
        format!(
            "clients work on, since they learn the members from the {still_named} servers that their file still names. \
             Give them this one before another name changes"
        )
    } else {
        format!(
            "CLIENTS NEED IT before they next start: {still_named} of the {} servers in their file are left",
            old_servers.len()
        )
    };
    progress.step(format_args!("{} written: {advice}", path.display()));
    Ok(())
}

fn configured_sequence(cluster_dir: &ClusterDir) -> Option<u64> {
    match client_config::read(cluster_dir).ok()?.target {
        ConnectTarget::Cluster(cluster) => cluster.cluster_key_sequence,
        _ => None,
    }
}

fn pins(document: &ConfigDocument) -> Vec<[u8; 32]> {
    match document.config().map(|config| config.target) {
        Ok(ConnectTarget::Cluster(cluster)) => cluster.cluster_keys,
        _ => Vec::new(),
    }
}

/// Changes the pins of `client.json`, if it has any.
fn edit_pins(cluster_dir: &ClusterDir, edit: impl FnOnce(&mut Vec<[u8; 32]>)) -> Result {
    let Ok(mut document) = ConfigDocument::open(cluster_dir.client_config()) else { return Ok(()) };
    let mut pins = pins(&document);
    if pins.is_empty() {
        return Ok(());
    }
    edit(&mut pins);
    document.set_cluster_keys(&pins);
    client_config::write(&document)
}

/// Makes `client.json` accept only the cluster's present key, and from then on each key that the kit signs here.
pub fn pin_cluster_key(cluster_dir: &ClusterDir, description: &ClusterDescription) -> Result {
    let (_, status) = members::connect_to_leader(cluster_dir, &description.hsms)?;
    let certificate = verify_cluster_certificate(
        cluster_dir,
        &description.cluster_id,
        &status.cluster_certificate,
    )?;
    let mut document = ConfigDocument::open(cluster_dir.client_config())?;
    document.set_cluster_keys(&[certificate.public_key_sha256()]);
    client_config::write(&document)
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair};

    use super::*;
    use crate::kit::callers::{Caller, CallerRole};

    const CLUSTER: &str = "cluster-abcdefghijk";

    fn request(common_name: &str) -> String {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, common_name);
        params.serialize_request(&KeyPair::generate().unwrap()).unwrap().pem().unwrap()
    }

    fn parse(certificate: &str) -> Certificate {
        Certificate::from_der(&pem::certificate(certificate.as_bytes()).unwrap()).unwrap()
    }

    #[test]
    fn backup_needs_a_cluster_certificate_under_the_kit() {
        let [kit, stranger] =
            [(); 2].map(|()| RecoveryKit::generate(CLUSTER, Vec::new(), None).unwrap());
        let verifies = |cluster_certificate: String, owner: &RecoveryKit| {
            let (cluster_id, trust_anchor) = (CLUSTER.to_owned(), owner.customer_ca().pem());
            let contents = BackupContents {
                cluster_id,
                cluster_certificate,
                trust_anchor,
                ..BackupContents::default()
            };
            verify_backup(&contents, &kit.customer_ca().certificate, CLUSTER).is_ok()
        };
        let viewer = kit.issue_caller(&Caller::shared(CallerRole::Viewer, 0)).unwrap().certificate;
        let [own, forged] =
            [&kit, &stranger].map(|kit| kit.sign_cluster(&request(CLUSTER), 0).unwrap());
        assert!(verifies(own.clone(), &kit));
        assert!(!verifies(own, &stranger));
        assert!(!verifies(forged.clone(), &stranger));
        assert!(!verifies(forged, &kit));
        assert!(!verifies(kit.sign_server(&parse(&viewer), "hsm-1").unwrap(), &kit));
        assert!(!verifies(viewer, &kit));
    }

    #[test]
    fn signing_ignores_the_requested_name_and_raises_the_sequence() {
        let kit = RecoveryKit::generate(CLUSTER, Vec::new(), None).unwrap();
        let signed = parse(&kit.sign_cluster(&request(chain::JOIN_NAME), 1 << 40).unwrap());
        assert_eq!(signed.common_name(), Some(CLUSTER));
        assert_eq!(ClusterClaims::of(&signed).sequence, Some((1 << 40) + 1));
    }
}
