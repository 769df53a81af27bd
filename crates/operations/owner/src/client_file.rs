//! `client.json` of a cluster of servers. It needs no other file, and no pin.

use strongroom_client::config::{
    ClusterFlag, ConfigDocument, ConnectTarget, ServerAddress, copy_aside,
};
use strongroom_description::{ClusterDescription, HsmDescription};
use strongroom_files::pem::strict_certificates;
use strongroom_kit::verification::verify_cluster_certificate;
use strongroom_pki::{Certificate, ClusterClaims};
use strongroom_provisioner::certificates::parse_certificate;
use strongroom_provisioner::client_config;
use strongroom_provisioner::directory::{ClusterDir, read_file};
use strongroom_provisioner::driver::connect_to_leader;
use strongroom_provisioner::{Progress, Result};
use strongroom_wire::PORT_CLIENTS;
use strongroom_wire::admin::StatusReply;
use strongroom_wire::message::Personality;

/// Writes `client.json`, and says if clients need it. Other settings in the file stay, and so does a pin.
/// Returns whether it has changed.
pub(crate) fn write(
    cluster_dir: &ClusterDir,
    description: &ClusterDescription,
    progress: &Progress,
) -> Result<bool> {
    let path = cluster_dir.client_config();
    let (_, status) = connect_to_leader(cluster_dir, &description.hsms)?;
    let certificate = certificate_of(cluster_dir, description, &status)?;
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
        return Ok(false);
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
    Ok(true)
}

/// The cluster's certificate, if it is under the directory's customerCA. An operator has no kit.
fn certificate_of(
    cluster_dir: &ClusterDir,
    description: &ClusterDescription,
    status: &StatusReply,
) -> Result<Certificate> {
    let customer_ca = parse_certificate(&cluster_dir.customer_ca().certificate)?;
    Ok(verify_cluster_certificate(
        &status.cluster_certificate,
        &customer_ca,
        &description.cluster_id,
    )?)
}

pub(crate) fn configured_sequence(cluster_dir: &ClusterDir) -> Option<u64> {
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
pub(crate) fn edit_pins(cluster_dir: &ClusterDir, edit: impl FnOnce(&mut Vec<[u8; 32]>)) -> Result {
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
pub(crate) fn pin_cluster_key(
    cluster_dir: &ClusterDir,
    description: &ClusterDescription,
) -> Result {
    let (_, status) = connect_to_leader(cluster_dir, &description.hsms)?;
    let certificate = certificate_of(cluster_dir, description, &status)?;
    let mut document = ConfigDocument::open(cluster_dir.client_config())?;
    document.set_cluster_keys(&[certificate.public_key_sha256()]);
    client_config::write(&document)
}
