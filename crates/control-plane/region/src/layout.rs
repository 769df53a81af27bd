//! How many HSMs a region of `up` has, and at which addresses.

use std::net::{IpAddr, Ipv4Addr};

use strongroom_description::{ClusterDescription, HsmDescription};
use strongroom_hsm::new_hsm_id;
use strongroom_provisioner::directory::Region;
use strongroom_provisioner::directory::addresses::{HsmLocation, hsm_location};
use strongroom_provisioner::driver::Supervisor;
use strongroom_provisioner::{Progress, Result, bail};
use strongroom_wire::cure;

use crate::control::zone_name;

/// The number and addresses of HSMs that the user asks for. What is not set stays as it is.
#[derive(Clone, Copy, Default)]
pub struct HsmLayout {
    /// The number of HSMs with keys.
    pub count: Option<usize>,
    /// Add a voter without keys to two HSMs.
    pub witness: bool,
    /// The first HSM's address.
    pub address: Option<IpAddr>,
    /// Added to all ports.
    pub port_offset: Option<u16>,
}

/// The first HSM's default address.
pub(crate) const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 1, 10));

/// Sets the number of HSMs by adding at the end or marking the last ones to leave. Two HSMs can get a witness.
pub(crate) fn resize(
    description: &mut ClusterDescription,
    count: usize,
    layout: HsmLayout,
) -> Result {
    if layout.witness && count != 2 {
        bail!("--witness needs exactly two HSMs, not {count}: use --hsms 2 --witness");
    }
    let (first, port_offset) = match description.hsms.first() {
        Some(first) => (first.address, first.port_offset),
        None => (layout.address.unwrap_or(ADDRESS), layout.port_offset.unwrap_or_default()),
    };
    strongroom_planner::resize(description, (count, layout.witness), |description, witness| {
        let location = free_location(description, first, witness)?;
        let zone = zone_name(description, location.zone);
        Ok(HsmDescription::new(new_hsm_id()?, location.address, port_offset, &zone))
    })
}

/// The first place that no HSM has. Leaving HSMs still hold theirs. Those that have left have made room. A witness
/// gets a zone of its own, or the loss of that zone would cost two of three votes.
fn free_location(
    description: &ClusterDescription,
    first: IpAddr,
    witness: bool,
) -> Result<HsmLocation> {
    let mut number = 0;
    loop {
        let location = hsm_location(first, number)?;
        let is_in_the_way = |hsm: &HsmDescription| {
            hsm.address == location.address
                || witness && hsm.keeps_place() && hsm.zone == zone_name(description, location.zone)
        };
        if !description.hsms.iter().any(is_in_the_way) {
            return Ok(location);
        }
        number += 1;
    }
}

/// Moves the HSMs to the addresses in the options, from their next start.
pub(crate) fn readdress(
    region: &Region,
    mut description: ClusterDescription,
    layout: HsmLayout,
    progress: &Progress,
) -> Result<ClusterDescription> {
    let Some(first) = description.hsms.first().cloned() else { return Ok(description) };
    let before = description.clone();
    let address = layout.address.unwrap_or(first.address);
    let port_offset = layout.port_offset.unwrap_or(first.port_offset);
    for (number, hsm) in description.hsms.iter_mut().enumerate() {
        let location = hsm_location(address, number)?;
        if (address, port_offset) != (first.address, first.port_offset) {
            (hsm.address, hsm.port_offset) = (location.address, port_offset);
            hsm.zone = zone_name(&before, location.zone);
        } else if hsm.zone.is_empty() {
            // The region predates zones.
            location.zone.clone_into(&mut hsm.zone);
        }
    }
    if description == before {
        return Ok(description);
    }
    for (old, new) in before.hsms.iter().zip(&description.hsms) {
        let (from, to) = (old.client_address(), new.client_address());
        if from == to {
            continue;
        }
        if (Supervisor::new(region, old)).process().is_some() {
            bail!(
                "cannot move {} to {to} while it is running on {from}: run {} first",
                old.hsm_id,
                cure!(region, "down")
            );
        }
        progress.step(format_args!("{} moved from {from} to {to}", old.hsm_id));
        // Beside the first one, wherever that is.
        description.control = None;
    }
    region.save_description(&description)?;
    Ok(description)
}

#[cfg(test)]
mod tests {
    use strongroom_description::PendingRemoval;

    use super::*;

    const WITH_WITNESS: HsmLayout =
        HsmLayout { count: None, witness: true, address: None, port_offset: None };

    fn resized(description: &ClusterDescription, count: usize) -> ClusterDescription {
        let mut description = description.clone();
        resize(&mut description, count, HsmLayout::default()).unwrap();
        description
    }

    #[test]
    fn only_the_first_hsm_makes_a_cluster() {
        let empty = ClusterDescription {
            cluster_id: "cluster-1".to_owned(),
            ..ClusterDescription::default()
        };
        let three = resized(&empty, 3);
        let joins: Vec<bool> = three.hsms.iter().map(|hsm| hsm.joins).collect();
        assert_eq!(joins, [false, true, true]);
        let seven = resized(&three, 7);
        assert_eq!(seven.hsms[..3], three.hsms);
        let mut places: Vec<_> = seven.hsms.iter().map(HsmDescription::client_address).collect();
        places.sort_unstable();
        places.dedup();
        assert_eq!(places.len(), 7);
    }

    #[test]
    fn the_last_hsms_leave_and_stay_in_the_description_until_they_have() {
        let empty = ClusterDescription {
            cluster_id: "cluster-1".to_owned(),
            ..ClusterDescription::default()
        };
        let five = resized(&empty, 5);
        let three = resized(&five, 3);
        assert_eq!(three.hsms.len(), 5);
        assert_eq!(three.staying(), five.hsms[..3]);
        let mut gap = five.clone();
        gap.hsms.remove(1);
        let filled = resized(&gap, 5);
        assert_eq!(filled.hsms[4].address, five.hsms[1].address, "who has left has made room");
        assert_eq!(filled.hsms[4].zone, five.hsms[1].zone);
        assert_eq!(resized(&three, 3), three, "an interrupted `up` is only finished");
        // A leaving HSM does not return; new ones are made.
        let four = resized(&three, 4);
        assert_eq!(four.hsms.len(), 6);
        assert_eq!(four.staying().len(), 4);
    }

    #[test]
    fn two_hsms_may_have_a_witness_which_leaves_when_there_are_more_or_fewer() {
        let empty = ClusterDescription {
            cluster_id: "cluster-1".to_owned(),
            ..ClusterDescription::default()
        };
        let mut two = empty.clone();
        resize(&mut two, 2, WITH_WITNESS).unwrap();
        let witnesses: Vec<bool> = two.hsms.iter().map(|hsm| hsm.witness).collect();
        assert_eq!(witnesses, [false, false, true]);
        assert_eq!(two.serving().len(), 2);
        assert_eq!(resized(&two, 2), two, "it stays where nobody says otherwise");
        let mut again = two.clone();
        resize(&mut again, 2, WITH_WITNESS).unwrap();
        assert_eq!(again, two, "there is one");
        for other in [1, 3] {
            let changed = resized(&two, other);
            assert!(changed.hsms[2].witness && changed.hsms[2].leaving.is_some());
            assert_eq!(changed.serving().len(), other);
            assert!(resize(&mut two.clone(), other, WITH_WITNESS).is_err());
        }
    }

    #[test]
    fn an_hsm_that_is_replaced_counts_as_one() {
        let empty = ClusterDescription {
            cluster_id: "cluster-1".to_owned(),
            ..ClusterDescription::default()
        };
        let mut three = resized(&empty, 3);
        let successor = Some("hsm-new".to_owned());
        three.hsms[1].leaving = Some(PendingRemoval::forced(successor));
        assert_eq!(resized(&three, 3), three);
        let one = resized(&three, 1);
        assert_eq!(one.hsms[1].leaving, Some(PendingRemoval::forced(None)));
    }

    #[test]
    fn a_witness_that_replaces_the_third_hsm_gets_the_third_zone() {
        let mut region = resized(&ClusterDescription::default(), 3);
        resize(&mut region, 2, WITH_WITNESS).unwrap();
        let zones: Vec<_> = region.staying().into_iter().map(|hsm| hsm.zone).collect();
        assert_eq!(zones, strongroom_provisioner::directory::addresses::ZONES);
    }
}
