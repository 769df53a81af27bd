//! An HSM's periodic work, once a second.

use std::sync::Arc;
use std::time::Duration;

use strongroom_vault::{Command, LEVEL, MajorityContact, Replicator};
use strongroom_wire::PORT_PEERS;

use crate::Error;
use crate::cluster::recovery;
use crate::hsm::{Hsm, Member};
use crate::os::clock;
use crate::os::stop::PeriodicThread;
use crate::service::propose;

const PERIOD: Duration = Duration::from_secs(1);

/// Starts the housekeeping thread.
pub(crate) fn start(hsm: Arc<Hsm>) -> Result<PeriodicThread, Error> {
    PeriodicThread::spawn("housekeeping", PERIOD, move |tick| {
        while tick() {
            recovery::fence::announce(&hsm);
            if let Some(member) = hsm.member() {
                run_once(&hsm, &member);
            }
        }
        // Flush the last requests' records.
        if let Some(service) = hsm.member().as_ref().and_then(|m| m.service.as_ref()) {
            service.engine.housekeeping();
            if let Err(e) = service.audit.sign() {
                tracing::warn!("cannot sign the last records of the audit log: {e}");
            }
        }
    })
}

fn run_once(hsm: &Hsm, member: &Member) {
    // A witness's state is empty, so it has nothing to log and only clears the mark.
    if member.node.has_unlogged_loss()
        && member.node.contact() == MajorityContact::Connected
        && let Err(e) = member.node.log_loss()
    {
        tracing::warn!(
            "cannot record the accepted data loss in the cluster's log; will retry: {e}"
        );
    }
    hsm.save_position(&member.node);
    hsm.save_comparison(&member.node);
    if hsm.reserve().disk_is_full() {
        member.node.found_disk_full();
    }
    if let Some(service) = &member.service {
        hsm.shares.housekeeping(hsm, member, &service.engine);
        service.engine.housekeeping();
        service.engine.set_log_full(service.audit.is_full());
        if let Err(e) = service.audit.checkpoint_if_due(member.membership.node(), clock::now_ms()) {
            tracing::warn!(
                "cannot commit the audit log's checkpoint to the cluster; will retry: {e}"
            );
        }
        if let Err(e) = service.rotator.rotate_if_due() {
            tracing::warn!("cannot rotate the cluster's secrets; will retry: {e}");
        }
        if let Err(e) = hsm.secrets.forget_masking_before(service.engine.masked_from()) {
            tracing::warn!("cannot delete unused masking keys; will retry: {e}");
        }
        if let Err(e) = recovery::finish(hsm, member) {
            tracing::warn!("cannot commit the recovery to the cluster's log; will retry: {e}");
        }
    }
    if member.node.contact() != MajorityContact::Connected {
        return;
    }
    for changed in changed(hsm, member).into_iter().chain(witnesses_moved(hsm, member)) {
        match propose(&*member.node, changed) {
            Ok(_) => tracing::info!("committed a member's new address, zone or software level"),
            Err(e) => {
                tracing::warn!(
                    "cannot commit a member's new address, zone or software level; will retry: {e}"
                )
            }
        }
    }
    // A local HSM has no operator who could run `strongroom upgrade --raise`.
    let is_stuck = member.node.state().read().is_time_stuck(clock::now_ms());
    if is_stuck && hsm.transport.is_none() {
        match propose(&*member.node, Command::RaiseLevel { level: LEVEL }) {
            Ok(_) => tracing::warn!(
                "the token's time was ahead of the system clock; raised the log to level {LEVEL}, so it \
                 follows the clock again"
            ),
            Err(e) => tracing::warn!("the token's time is still ahead of the clock: {e}"),
        }
    }
}

/// A witness can't propose, so the leader commits its new address once the provisioner reports it.
fn witnesses_moved(hsm: &Hsm, member: &Member) -> Vec<Command> {
    let (Some(transport), true) = (&hsm.transport, member.node.leads()) else { return Vec::new() };
    let state = member.node.state().read();
    let moved = state.members().filter(|other| other.witness).filter_map(|witness| {
        let address_override = transport.address_override(&witness.fingerprint())?;
        let (address, port_offset) =
            (address_override.ip().to_string(), address_override.port().checked_sub(PORT_PEERS)?);
        let same = witness.address == address && witness.port_offset == port_offset;
        let (node, zone, name) = (witness.node, witness.zone.clone(), witness.name.clone());
        let (address_v6, level) = (witness.address_v6, witness.level);
        let update =
            Command::UpdateMember { node, address, address_v6, port_offset, zone, level, name };
        (!same).then_some(update)
    });
    moved.collect()
}

/// The command to propose if this HSM's address or software differs from its member record.
fn changed(hsm: &Hsm, member: &Member) -> Option<Command> {
    let location = &hsm.device.as_ref()?.location;
    let node = member.membership.node();
    let address = location.address.to_string();
    let state = member.node.state().read();
    let known = state.member(node)?;
    let same = known.address == address
        && known.address_v6 == location.address_v6
        && known.port_offset == location.port_offset
        && known.zone == location.zone
        && known.name == location.name
        && known.level == LEVEL;
    (!same).then(|| Command::UpdateMember {
        node,
        address,
        address_v6: location.address_v6,
        port_offset: location.port_offset,
        zone: location.zone.clone(),
        level: LEVEL,
        name: location.name.clone(),
    })
}
