//! Places HSMs. The state knows the taken addresses, and the provisioner knows which host has room.

use std::net::IpAddr;

use crate::provisioner::{PlacementConstraints, PlacementError, Provisioner};
use crate::region_file::RegionFile;
use crate::state::{self, Cluster, Hsm, Transaction};

/// The HSM to place.
pub(crate) struct PlacementRequest<'a> {
    pub(crate) cluster: &'a Cluster,
    /// The HSM's id, if it is a parked one.
    pub(crate) kept: Option<&'a str>,
    pub(crate) zone: &'a str,
    pub(crate) subnet_id: &'a str,
}

/// One of these addresses that is free, on a host with room.
///
/// An address that a clone or the original has had is the last resort: clients up to version 0.3.0 may still list it,
/// and can't tell the two clusters apart.
///
/// # Errors
/// If the state fails.
pub(crate) fn find(
    state: &Transaction<'_>,
    provisioner: &dyn Provisioner,
    request: &PlacementRequest<'_>,
    addresses: &[IpAddr],
) -> state::Result<Result<IpAddr, PlacementError>> {
    let hsms = Hsm::all(state)?;
    let taken: Vec<IpAddr> = hsms.iter().map(|hsm| hsm.address).collect();
    let siblings = hsms.iter().filter(|hsm| hsm.cluster_id == request.cluster.id);
    let siblings: Vec<IpAddr> = siblings.map(|hsm| hsm.address).collect();
    let all = PlacementConstraints {
        cluster_id: &request.cluster.id,
        parked_hsm: request.kept,
        zone: request.zone,
        addresses,
        taken: &taken,
        siblings: &siblings,
    };
    let related = Hsm::addresses_of_related(state, request.cluster)?;
    let unused: Vec<IpAddr> =
        addresses.iter().copied().filter(|address| !related.contains(address)).collect();
    let preferred = provisioner.find_address(&PlacementConstraints { addresses: &unused, ..all });
    Ok(preferred.or_else(|_| provisioner.find_address(&all)))
}

/// Moves an HSM whose host is lost: within its zone if possible, else to the zone where the cluster has the fewest
/// HSMs.
///
/// # Errors
/// If the state fails.
pub(crate) fn elsewhere(
    state: &Transaction<'_>,
    provisioner: &dyn Provisioner,
    file: &RegionFile,
    cluster: &Cluster,
    hsm: &Hsm,
) -> state::Result<Option<Hsm>> {
    let hsms = Hsm::of_cluster(state, &cluster.id)?;
    let count = |zone: &str| hsms.iter().filter(|hsm| hsm.zone == zone).count();
    let mut subnets: Vec<_> = cluster.subnets.iter().collect();
    subnets.sort_by_key(|(zone, _)| (*zone != hsm.zone, count(zone)));
    for (zone, subnet_id) in subnets {
        let Some((_, subnet)) = file.subnet(&cluster.account, subnet_id) else { continue };
        let addresses = subnet.addresses.candidates(&provisioner.host_addresses());
        let request = PlacementRequest { cluster, kept: None, zone, subnet_id };
        if let Ok(address) = find(state, provisioner, &request, &addresses)? {
            let address_v6 = cluster.address_v6(subnet, address);
            let (zone, subnet_id) = (zone.clone(), subnet_id.clone());
            return Ok(Some(Hsm { zone, subnet_id, address, address_v6, ..hsm.clone() }));
        }
    }
    Ok(None)
}
