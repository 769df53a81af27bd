//! The KMIP gateway of `up`, on the control plane's address.

use std::net::SocketAddr;

use strongroom_description::{ClusterDescription, GatewayKind};
use strongroom_protocols::server::{PORT_KMIP, PORT_KMIP_METRICS};
use strongroom_provisioner::directory::{ClusterDir, write_json};
use strongroom_provisioner::driver::GatewayListeners;
use strongroom_provisioner::{Error, Progress, Result, usage};
use strongroom_wire::cure;

use super::LocalGateway;
use crate::control;

/// Starts the gateway unless it runs, if the region has one or `names` asks for one. They are more names for its certificate, and
/// replace earlier ones unless there are none.
pub(crate) fn start(
    cluster_dir: &ClusterDir,
    description: &ClusterDescription,
    names: Option<&[String]>,
    foreground: bool,
    progress: &Progress,
) -> Result {
    let gateway = gateway(cluster_dir);
    if names.is_none() && !gateway.state_file().exists() {
        return Ok(());
    }
    let [listen, metrics] = ports(description).ok_or_else(|| {
        usage!(
            "a region with an IPv6 --address has no KMIP gateway: run `strongroom kmip` yourself"
        )
    })?;
    let start = || {
        gateway.unlock_user(progress)?;
        let mut state = gateway.ensure_user()?;
        if let Some(names) = names.filter(|names| !names.is_empty() && *names != state.names) {
            state.names = names.to_vec();
            gateway.stop()?;
        }
        if gateway.is_running() {
            return Ok(());
        }
        state.address = Some(listen.ip());
        write_json(&gateway.state_file(), &state)?;
        let own_names = [listen.ip().to_string(), "localhost".to_owned(), "127.0.0.1".to_owned()];
        let listeners = GatewayListeners {
            tls: control::bound_address(description, listen),
            metrics: control::bound_address(description, metrics),
            plain_http: None,
            names: own_names.into_iter().chain(state.names).collect(),
        };
        gateway.spawn(listeners, foreground)
    };
    start().map_err(Error::starting("the KMIP gateway"))?;
    progress.step(format_args!(
        "KMIP listens on {listen}; add a client with {}",
        cure!(cluster_dir, "kmip client add NAME --out DIR")
    ));
    Ok(())
}

/// The address of the region's gateway, if it has one, and whether it runs.
pub fn status(cluster_dir: &ClusterDir) -> Option<(SocketAddr, bool)> {
    let [listen, _] =
        ports(&cluster_dir.find().ok()??).filter(|_| gateway(cluster_dir).state_file().exists())?;
    Some((listen, gateway(cluster_dir).is_running()))
}

/// The gateway's part of `strongroom env`.
pub fn variables(cluster_dir: &ClusterDir) -> Result<Vec<(&'static str, String)>> {
    const ADDRESS: &str = "STRONGROOM_KMIP";
    if let Some(cluster) = cluster_dir.find()?.filter(|cluster| cluster.kmip.is_some()) {
        return Ok(cluster
            .hsms
            .iter()
            .find_map(|hsm| hsm.location())
            .map(|server| (ADDRESS, server.authority(PORT_KMIP)))
            .into_iter()
            .collect());
    }
    let (Some(state), Some((listen, _))) = (gateway(cluster_dir).state()?, status(cluster_dir))
    else {
        return Ok(Vec::new());
    };
    Ok(vec![
        (ADDRESS, listen.to_string()),
        (GatewayKind::Kmip.pin_variable(), state.pin().to_string()),
    ])
}

/// KMIP and metrics. They move with the control plane's port.
pub(crate) fn ports(description: &ClusterDescription) -> Option<[SocketAddr; 2]> {
    let control = description.control?;
    let moved = |port: u16| {
        Some(SocketAddr::new(
            control.ip(),
            port.checked_add(control.port().checked_sub(control::PORT)?)?,
        ))
    };
    Some([moved(PORT_KMIP)?, moved(PORT_KMIP_METRICS)?])
}

fn gateway(cluster_dir: &ClusterDir) -> LocalGateway<'_> {
    LocalGateway { cluster_dir, kind: GatewayKind::Kmip }
}
