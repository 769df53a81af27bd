//! The KMS gateway of `up`, on the three ports after the control plane's. `DIR/kms/tls.crt` and `.key` are its certificate.

use std::net::{IpAddr, SocketAddr};

use strongroom_control::RegionAccess;
use strongroom_description::{ClusterDescription, GatewayKind};
use strongroom_kms::AccountOwner;
use strongroom_protocols::server::PORT_GATEWAY;
use strongroom_provisioner::client_config;
use strongroom_provisioner::directory::{ClusterDir, KeyFiles, OwnerDir, Region, write_json};
use strongroom_provisioner::driver::GatewayListeners;
use strongroom_provisioner::driver::connect_to_leader;
use strongroom_provisioner::{Error, Progress, Result, certificates, usage};
use strongroom_wire::cure;

use super::LocalGateway;
use crate::control;
use crate::identity::SeedFile;

const EXAMPLE: &str = "alias/example";

/// Starts the gateway unless it runs. The seed's keys exist before a new gateway answers.
///
/// # Errors
/// If it does not start. A cluster of version 0.1.0 has no gateway, which is no error.
pub(crate) fn start(
    region: &Region,
    description: &ClusterDescription,
    seed: Option<&SeedFile>,
    foreground: bool,
    progress: &Progress,
) -> Result {
    let Some([plain, tls, metrics]) = ports(description) else { return Ok(()) };
    let has_level_0 = || {
        connect_to_leader(region, &description.serving()).is_ok_and(|(_, status)| status.level == 0)
    };
    if !gateway(region).state_file().exists() && has_level_0() {
        progress.step(format_args!(
            "! the KMS API was not started: it needs {}, and then `up` again",
            cure!(region, "upgrade --raise")
        ));
        return Ok(());
    }
    // In a container, a published port does not reach loopback.
    let everywhere = description.hsms.first().map(|hsm| hsm.address);
    let everywhere =
        everywhere.filter(|address| description.kms_emulator && address.is_unspecified());
    let plain = SocketAddr::new(everywhere.unwrap_or(plain.ip()), plain.port());
    let bound = |address| control::bound_address(description, address);
    let apply_seed = || seed.map_or(Ok(()), |seed| seed.apply(region, progress));
    let start = || {
        set_up(region, description, tls.ip())?;
        apply_seed()?;
        let listeners = GatewayListeners {
            tls: bound(tls),
            metrics: bound(metrics),
            plain_http: Some(bound(plain)),
            names: Vec::new(),
        };
        gateway(region).spawn(listeners, foreground)
    };
    gateway(region).set_left_out(false)?;
    gateway(region).unlock_user(progress).map_err(Error::starting("the KMS API"))?;
    if gateway(region).is_running() {
        apply_seed()?;
    } else {
        start().map_err(Error::starting("the KMS API"))?;
    }
    progress.step(format_args!("the KMS API listens on http://{plain} and https://{tls}"));
    Ok(())
}

/// Records that `up` was told not to start the gateway.
pub(crate) fn leave_out(cluster_dir: &ClusterDir) -> Result {
    gateway(cluster_dir).set_left_out(true)
}

/// The address of the region's gateway, if it has one, and whether it runs.
pub fn status(cluster_dir: &ClusterDir) -> Option<(SocketAddr, bool)> {
    let [plain, ..] =
        ports(&cluster_dir.find().ok()??).filter(|_| gateway(cluster_dir).state_file().exists())?;
    Some((plain, gateway(cluster_dir).is_running()))
}

/// The gateway's part of `strongroom env`.
pub fn variables(cluster_dir: &ClusterDir) -> Result<Vec<(&'static str, String)>> {
    if let Some(cluster) = cluster_dir.find()?.filter(|cluster| cluster.kms.is_some())
        && let Some(server) = cluster.hsms.iter().find_map(|hsm| hsm.location())
    {
        return Ok(vec![
            ("AWS_ENDPOINT_URL_KMS", format!("https://{}", server.authority(PORT_GATEWAY))),
            ("STRONGROOM_KMS_TLS", server.authority(PORT_GATEWAY)),
            ("STRONGROOM_KMS_CA_FILE", OwnerDir::new(cluster_dir).kms_ca().display().to_string()),
        ]);
    }
    let state = gateway(cluster_dir).state()?.filter(|state| state.address.is_some());
    let (Some(state), Some([plain, tls, _])) =
        (state, cluster_dir.find()?.as_ref().and_then(ports))
    else {
        return Ok(Vec::new());
    };
    let mut variables = vec![
        ("AWS_ENDPOINT_URL_KMS", format!("http://{plain}")),
        ("STRONGROOM_KMS_TLS", tls.to_string()),
        ("STRONGROOM_KMS_CA_FILE", tls_files(cluster_dir).certificate.display().to_string()),
        (GatewayKind::Kms.pin_variable(), state.pin().to_string()),
    ];
    if is_emulator(cluster_dir) {
        variables.push(("AWS_ENDPOINT_URL_STS", format!("http://{plain}")));
    }
    Ok(variables)
}

/// Whether `up --kms-emulator` has made this region.
pub fn is_emulator(cluster_dir: &ClusterDir) -> bool {
    cluster_dir.find().ok().flatten().is_some_and(|it| it.kms_emulator)
}

/// Logs in as the region's KMS user.
pub(crate) fn log_in(cluster_dir: &ClusterDir) -> Result<AccountOwner> {
    gateway(cluster_dir)
        .log_in(|pin| Ok(AccountOwner::open(client_config::read(cluster_dir)?, pin)?))
}

/// Makes the user, the account and the certificate. The next `up` finishes what a killed one began.
fn set_up(region: &Region, description: &ClusterDescription, address: IpAddr) -> Result {
    let mut state = gateway(region).ensure_user()?;
    if state.address.is_none() {
        // Only here does an access key of the region file count: its operator is the owner.
        let access = RegionAccess::read(&region.region_file())?;
        let key =
            access.keys().next().ok_or_else(|| usage!("the region file has no access key"))?;
        let account = description.account.as_deref().unwrap_or(control::ACCOUNT);
        log_in(region)?
            .init_with_example(account, access.region(), description.kms_emulator, key, EXAMPLE)
            .map_err(Error::other)?;
    }
    if state.address != Some(address) {
        certificates::create_server_certificate(&tls_files(region), "Strongroom KMS", address)?;
        state.address = Some(address);
        write_json(&gateway(region).state_file(), &state)?;
    }
    Ok(())
}

/// Plain HTTP, TLS and metrics.
pub(crate) fn ports(description: &ClusterDescription) -> Option<[SocketAddr; 3]> {
    let control = description.control.filter(|control| control.port() <= u16::MAX - 3)?;
    Some([1, 2, 3].map(|step| SocketAddr::new(control.ip(), control.port() + step)))
}

fn gateway(cluster_dir: &ClusterDir) -> LocalGateway<'_> {
    LocalGateway { cluster_dir, kind: GatewayKind::Kms }
}

fn tls_files(cluster_dir: &ClusterDir) -> KeyFiles {
    gateway(cluster_dir).directory().tls_files()
}
