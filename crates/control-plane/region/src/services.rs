//! Whether the API and the gateways of a region on this machine answer.

use std::net::SocketAddr;

use strongroom_description::GatewayKind;
use strongroom_provisioner::directory::ClusterDir;
use strongroom_provisioner::driver::Process;
use strongroom_provisioner::service_health::http_get;

use crate::api::RegionApi;
use crate::control;
use crate::gateway::{LocalGateway, kmip, kms};

/// A message with its cure for each service that should run and does not answer.
pub fn failures(folder: &ClusterDir) -> Vec<String> {
    let region = &folder.region();
    let start = control::how_to_start(region);
    let check = |title: &str, process: Option<Process>, address: SocketAddr, path: &str| {
        let Some(process) = process else { return Some(format!("{title} does not run: {start}")) };
        // Any answer will do: a gateway reports its own problems, and the API refuses a caller without a token.
        let error = http_get(address, path).err()?;
        Some(format!(
            "{title} does not answer on {address} ({error}): end it with `kill -9 {}`; then {start}",
            process.id()
        ))
    };
    let api = RegionApi::of(region).ok().flatten().and_then(|api| {
        check("the region's API", control::process(region), api.local_address(), "/metrics")
    });
    let description = region.find().ok().flatten();
    let gateways = GatewayKind::ALL.into_iter().filter_map(|kind| {
        let gateway =
            Some(LocalGateway { cluster_dir: region, kind }).filter(|it| it.should_run())?;
        let metrics = match kind {
            GatewayKind::Kms => kms::ports(description.as_ref()?).map(|[.., metrics]| metrics),
            GatewayKind::Kmip => kmip::ports(description.as_ref()?).map(|[.., metrics]| metrics),
        }?;
        check(kind.title(), Process::holding(&gateway.process_lock()), metrics, "/ping")
    });
    api.into_iter().chain(gateways).collect()
}
