//! HSMs: made and deleted.

use std::net::{IpAddr, Ipv6Addr};

use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_aws::input::Input;

use super::{Api, CallContext, Result, backups, clusters, output};
use crate::api_error::{ApiError, ErrorCode};
use crate::ids;
use crate::placement::{self, PlacementRequest};
use crate::provisioner::PlacementError;
use crate::region_file::JoinPolicy;
use crate::state::{Cluster, ClusterState, Hsm, HsmState, Task, TaskKind};

const ZONE_PATTERN: &str = r"[a-z]{2}(-(gov))?-(east|west|north|south|central){1,2}-\d[a-z]";

/// CreateHsm.
pub(super) fn create(context: CallContext<'_>) -> Result<Document> {
    let CallContext { api, state, call, input } = context;
    let mut cluster = clusters::named(context)?;
    let zone = input.must_match("AvailabilityZone", ZONE_PATTERN, ids::is_zone)?;
    let asked = ip_address(input, "IpAddress")?;
    let hsms = Hsm::of_cluster(state, &cluster.id)?;
    may_grow(api, &cluster, &hsms)?;
    check_quotas(context, &hsms)?;
    let subnet = cluster.subnets.iter().find(|(known, _)| known == zone);
    let Some((_, subnet_id)) = subnet.cloned() else {
        bail!("The cluster {} has no subnet in the Availability Zone {zone}.", cluster.id);
    };
    let parked = cluster.parked_hsm.take();
    let request = PlacementRequest {
        cluster: &cluster,
        kept: parked.as_deref(),
        zone,
        subnet_id: &subnet_id,
    };
    let (address, address_v6) = address(context, &request, asked)?;
    let hsm = Hsm {
        // A parked HSM has the keys, and keeps its id.
        id: parked.map_or_else(|| ids::new_base32("hsm-"), Ok)?,
        cluster_id: cluster.id.clone(),
        zone: zone.to_owned(),
        subnet_id,
        eni_id: ids::new_hex("eni-")?,
        address,
        address_v6,
        state: HsmState::CreateInProgress,
        message: None,
        created_ms: call.now_ms,
    };
    hsm.insert(state)?;
    cluster.update(state)?;
    Task::add(state, &cluster.id, TaskKind::CreateHsm, Some(&hsm.id), None)?;
    Ok(DocumentBuilder::default().with("Hsm", output::hsm(&hsm, &cluster.hsm_type)).done())
}

/// AWS's pattern knows only IPv4. A subnet here may have only IPv6 addresses.
fn ip_address<'a>(input: Input<'a>, name: &str) -> Result<Option<&'a str>> {
    let pattern = r"\d{1,3}\.\d{1,3}\.\d{1,3}\.\d{1,3}";
    input.matching(name, pattern, |address| address.parse::<IpAddr>().is_ok())
}

/// Whether a cluster can have another HSM now.
fn may_grow(api: &Api, cluster: &Cluster, hsms: &[Hsm]) -> Result<()> {
    if !cluster.is_managed {
        bail!("`strongroom up` manages this cluster's HSMs; `strongroom up --hsms N` adds one.");
    }
    match cluster.state {
        ClusterState::Initialized | ClusterState::Active => Ok(()),
        ClusterState::Uninitialized
            if hsms.is_empty() || api.file.join_policy == JoinPolicy::Automatic =>
        {
            Ok(())
        }
        ClusterState::Uninitialized => {
            bail!("An uninitialized cluster can have only one HSM. Initialize the cluster first.")
        }
        state => bail!(
            "The cluster {} is {}; to create an HSM, it must be UNINITIALIZED, INITIALIZED or \
             ACTIVE.",
            cluster.id,
            state.name()
        ),
    }
}

fn check_quotas(context: CallContext<'_>, hsms: &[Hsm]) -> Result<()> {
    let quotas = context.api.file.quotas;
    if hsms.len() >= quotas.hsms_per_cluster {
        bail!("The cluster has reached its quota of HSMs: it has {}.", hsms.len());
    }
    let of_account = Hsm::count_of(context.state, context.account())?;
    if of_account >= quotas.hsms {
        bail!("The account has reached its quota of HSMs in this region: it has {of_account}.");
    }
    Ok(())
}

/// The address that is asked for, or one that is free in the subnet.
fn address(
    context: CallContext<'_>,
    request: &PlacementRequest<'_>,
    asked: Option<&str>,
) -> Result<(IpAddr, Option<Ipv6Addr>)> {
    let subnet_id = request.subnet_id;
    let Some((_, subnet)) = context.api.file.subnet(&request.cluster.account, subnet_id) else {
        bail!("The subnet {subnet_id} does not exist any more.");
    };
    let asked = asked.and_then(|asked| asked.parse::<IpAddr>().ok());
    if let Some(address) = asked.filter(|address| !subnet.addresses.contains(*address)) {
        bail!("The IP address {address} is not in the subnet {subnet_id}.");
    }
    let addresses = match asked {
        Some(address) => vec![address],
        None => subnet.addresses.candidates(&context.api.provisioner.host_addresses()),
    };
    let found = placement::find(context.state, &*context.api.provisioner, request, &addresses)?;
    let address = found.map_err(|why| match why {
        PlacementError::Full => {
            ApiError::new(ErrorCode::Service, "The region's hosts have no room for another HSM.")
        }
        PlacementError::Taken if asked.is_some() => ApiError::invalid("The IP address is in use."),
        PlacementError::Taken => {
            ApiError::invalid(format!("The subnet {subnet_id} has no free address."))
        }
        PlacementError::BackupKey(problem) => {
            ApiError::invalid(format!("The HSM cannot be placed: {problem}."))
        }
        PlacementError::Elsewhere(host) => ApiError::invalid(format!(
            "The cluster's keys are stored on the host {host}. Create the HSM in that host's Availability Zone."
        )),
    })?;
    Ok((address, request.cluster.address_v6(subnet, address)))
}

/// DeleteHsm.
pub(super) fn delete(context: CallContext<'_>) -> Result<Document> {
    let CallContext { api, state, call, input } = context;
    let cluster = clusters::named(context)?;
    let hsm_id =
        input.matching("HsmId", "hsm-[2-7a-zA-Z]{11,16}", |id| ids::is_base32_id(id, "hsm-"))?;
    let eni_id =
        input.matching("EniId", "eni-[0-9a-fA-F]{8,17}", |id| ids::is_hex_id(id, "eni-"))?;
    let eni_ip = ip_address(input, "EniIp")?;
    let named = [hsm_id, eni_id, eni_ip];
    if named.iter().flatten().count() != 1 {
        bail!("Specify exactly one of HsmId, EniId and EniIp.");
    }
    let hsms = Hsm::of_cluster(state, &cluster.id)?;
    let is_named = |hsm: &&Hsm| {
        hsm_id.is_none_or(|id| hsm.id == id)
            && eni_id.is_none_or(|id| hsm.eni_id == id)
            && eni_ip.is_none_or(|ip| ip.parse() == Ok(hsm.address))
    };
    let Some(mut hsm) = hsms.iter().find(is_named).cloned() else {
        let name = named.into_iter().flatten().next().unwrap_or_default();
        return Err(ApiError::not_found(format!("The requested HSM {name} does not exist.")));
    };
    if !cluster.is_managed {
        bail!(
            "`strongroom up` manages this cluster's HSMs; `strongroom leave {}` removes this one.",
            hsm.id
        );
    }
    if hsm.state != HsmState::DeleteInProgress {
        let stays = |other: &&Hsm| {
            other.id != hsm.id && matches!(other.state, HsmState::Active | HsmState::Degraded)
        };
        let staying: Vec<_> = hsms.iter().filter(stays).collect();
        if hsm.state == HsmState::Active {
            check_majority(&hsm, &staying)?;
        }
        // Back up while its keys still exist, if a backup is possible. The last HSM's task does that itself.
        if api.store.is_some()
            && !staying.is_empty()
            && cluster.state == ClusterState::Active
            && hsm.state == HsmState::Active
        {
            backups::schedule(state, &cluster, call.now_ms)?;
        }
        // Its other tasks are no longer needed, but a replacement may have started its successor.
        let successor = Task::successor_of(state, &hsm.id)?;
        Task::forget(state, &hsm.id)?;
        hsm.state = HsmState::DeleteInProgress;
        hsm.message = None;
        hsm.update(state)?;
        Task::add(state, &cluster.id, TaskKind::DeleteHsm, Some(&hsm.id), successor.as_deref())?;
    }
    Ok(DocumentBuilder::default().text("HsmId", hsm.id).done())
}

/// Refuses a deletion after which the other HSMs can't have a majority, as far as the last health check knows. The
/// cluster itself decides all other cases.
fn check_majority(hsm: &Hsm, staying: &[&Hsm]) -> Result<()> {
    // Three of four HSMs vote, and never more than five.
    let needed = match staying.len() {
        count @ 0..=2 => count,
        3 | 4 => 2,
        _ => 3,
    };
    let degraded = staying.iter().filter(|other| other.state == HsmState::Degraded);
    let degraded: Vec<_> = degraded.map(|other| other.id.as_str()).collect();
    if staying.len() - degraded.len() < needed {
        bail!(
            "Without {} the cluster would have no majority, because of the DEGRADED {}. Wait until the control plane \
             has restarted or replaced what is DEGRADED, or delete that first.",
            hsm.id,
            degraded.join(" and ")
        );
    }
    Ok(())
}
