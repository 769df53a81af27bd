//! Follows hosts that come back at other addresses. The description changes first; the API's rows follow it.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::PoisonError;

use crate::ProvisionError;
use strongroom_wire::admin::StatusReply;

use super::{ProcessProvisioner, TaskResult};
use strongroom_description::{ClusterDescription, HsmDescription};
use strongroom_planner::has_moved;
use strongroom_provisioner::directory::{ClusterDir, Region, clusters};
use strongroom_provisioner::{Result, driver};

impl ProcessProvisioner {
    /// Moves all HSMs of a cluster that can be moved. The start of any other one says what is wrong.
    pub(super) fn follow_hosts(
        &self,
        cluster_dir: &ClusterDir,
        description: &mut ClusterDescription,
    ) -> TaskResult<()> {
        for hsm in description.staying() {
            // Asking a silent host would cost each task a time-out.
            if self.hosts.is_silent(hsm.host.as_deref()) {
                continue;
            }
            match self.follow_host(cluster_dir, description, &hsm.hsm_id) {
                Err(ProvisionError::HostUnreachable(_)) => {}
                other => other?,
            }
        }
        Ok(())
    }

    /// Gives an HSM a free address of its host, if the host no longer has its present one.
    ///
    /// # Errors
    /// [`ProvisionError::HostUnreachable`] if there is none: like an absent host, that is no reason to replace the HSM.
    pub(super) fn follow_host(
        &self,
        cluster_dir: &ClusterDir,
        description: &mut ClusterDescription,
        hsm_id: &str,
    ) -> TaskResult<()> {
        let Some(hsm) = description.hsms.iter_mut().find(|hsm| hsm.hsm_id == hsm_id) else {
            return Ok(());
        };
        let Some(host) = hsm.host.clone() else { return Ok(()) };
        let offered = self.hosts.addresses_now(&host);
        let Some(offered) = offered.filter(|offered| !offered.contains(&hsm.address)) else {
            return Ok(());
        };
        let _alone = self.moving.lock().unwrap_or_else(PoisonError::into_inner);
        let free = free_addresses(&self.region, &host, offered)?;
        let Some(&address) = free.iter().min_by_key(|it| it.is_ipv6() != hsm.address.is_ipv6())
        else {
            return Err(ProvisionError::HostUnreachable(format!(
                "the host {host} no longer has the address {}, and no other one is free: add one to its --addresses",
                hsm.address
            )));
        };
        // If only its agent was restarted, it still listens at the old address.
        driver::of(cluster_dir, hsm).stop()?;
        tracing::info!(host, "{hsm_id} moves from {} to {address}", hsm.address);
        hsm.address_v6 = hsm.address_v6.and_then(|old| paired_address(old, address));
        hsm.address = address;
        Ok(cluster_dir.save_description(description)?)
    }
}

/// Tells HSMs that are cut off where the others listen. They forget that when they restart.
pub(super) fn announce_addresses(
    cluster_dir: &ClusterDir,
    hsms: &[HsmDescription],
    statuses: &[Result<StatusReply>],
) {
    let is_cut_off = statuses.iter().flatten().any(|status| status.cut_off_ms > 0);
    if !is_cut_off || hsms.iter().all(|hsm| hsm.host.is_none()) {
        return;
    }
    let responding =
        hsms.iter().zip(statuses).filter_map(|(hsm, it)| Some((hsm, it.as_ref().ok()?)));
    for (to, status) in responding.clone() {
        for (moved, _) in responding.clone().filter(|(hsm, _)| has_moved(status, hsm)) {
            if let Err(e) =
                driver::connect(cluster_dir, to).and_then(|mut it| it.update_address(moved))
            {
                tracing::warn!("cannot tell the HSMs one another's addresses: {e}");
            }
        }
    }
}

/// The offered addresses that no HSM on the host has. A parked HSM has given up its address.
fn free_addresses(region: &Region, host: &str, mut offered: Vec<IpAddr>) -> Result<Vec<IpAddr>> {
    for (cluster, description) in region.api_clusters()? {
        if !clusters::parked_marker(&cluster).exists() {
            let here = || description.hsms.iter().filter(|hsm| hsm.host.as_deref() == Some(host));
            offered.retain(|address| here().all(|hsm| hsm.address != *address));
        }
    }
    Ok(offered)
}

/// The second address of a DUALSTACK HSM ends as its IPv4 address.
fn paired_address(old: Ipv6Addr, address: IpAddr) -> Option<Ipv6Addr> {
    let IpAddr::V4(address) = address else { return None };
    Some(Ipv6Addr::from_bits(
        (old.to_bits() & !u128::from(u32::MAX)) | u128::from(address.to_bits()),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_address_keeps_its_prefix_and_follows_the_first() {
        let old = "fd00:0:0:1::a00:104".parse().unwrap();
        assert_eq!(paired_address(old, [10, 0, 1, 32].into()), "fd00:0:0:1::a00:120".parse().ok());
        assert_eq!(paired_address(old, Ipv6Addr::LOCALHOST.into()), None);
    }
}
