//! What a simulated server reports to the planner.

use std::net::{IpAddr, Ipv4Addr};

use prost::Message as _;
use strongroom_cluster::{MemberRole, Node};
use strongroom_description::ServerInfo;
use strongroom_planner::{ClaimedServer, HsmReport, ServerState, UnavailableReason};
use strongroom_vault::level::OWNER_RESETS_GATEWAY_USERS;
use strongroom_vault::{Departure, MajorityContact, NodeId, Phase, Replicator as _, State};
use strongroom_wire::admin::{HsmState, MemberStatus, StatusReply};
use strongroom_wire::health::ProblemKind;
use strongroom_wire::message::{self, ClusterPhase};
use strongroom_wire::ownership::Ownership;
use strongroom_wire::refusal::RefusalKind;

use super::site::{Claim, Kit, Site, hsm_id};
use crate::mutant::Mutant;
use crate::network::MachineId;

/// A server as the holder of `kit` sees it. `new_machine` is asked for an empty one, with its number of erasures.
pub(super) fn observe(
    site: &Site,
    name: &str,
    kit: Kit,
    new_machine: impl FnOnce(u32) -> MachineId,
) -> ServerState {
    let server = site.server(name);
    if server.is_off {
        return ServerState::Unreachable(UnavailableReason(format!("{name} is off")));
    }
    let Some(claim) = server.claim else {
        let machine = new_machine(server.erasures);
        return ServerState::Empty {
            is_appliance: false,
            address: address(machine),
            new_hsm_id: hsm_id(machine),
        };
    };
    if claim.kit != kit {
        return ServerState::Refusing(
            RefusalKind::OtherKit,
            UnavailableReason(format!("{name} obeys another kit")),
        );
    }
    let info = ServerInfo {
        device_certificate: claim.is_started.then(String::new),
        zeroised: claim.is_zeroised.then(Vec::new),
        gateways: claim.gateways.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        founds: claim.founds,
        ..ServerInfo::default()
    };
    let hsm = report(site, &claim, kit)
        .ok_or_else(|| UnavailableReason(format!("the HSM of {name} does not run")));
    ServerState::Claimed(
        ClaimedServer {
            hsm_id: claim.hsm_id(),
            address: address(claim.machine),
            appliance: None,
            info,
            hsm,
        }
        .into(),
    )
}

pub(super) fn address(machine: MachineId) -> IpAddr {
    Ipv4Addr::new(10, 0, 0, machine).into()
}

pub(super) fn report(site: &Site, claim: &Claim, kit: Kit) -> Option<HsmReport> {
    let level_known =
        claim.hsm.as_ref().map_or_else(|| site.lock().installed_level, |it| it.software());
    let mut status = StatusReply { hsm_id: claim.hsm_id(), level_known, ..StatusReply::default() };
    status.witness = claim.is_witness;
    match claim.node() {
        Some(node) => describe(&node, &mut status),
        None if !claim.is_started || claim.is_zeroised => return None,
        None if !claim.has_joined => status.set_state(HsmState::Waiting),
        None => claim.hsm.as_ref()?.ended().map(|_| status.set_state(HsmState::Retired))?,
    }
    if level_known < OWNER_RESETS_GATEWAY_USERS {
        status.gateway_users.clear();
    }
    if site.world.mutant() == Some(Mutant::UnreportedOldLogins) {
        status.gateway_users.iter_mut().for_each(|it| it.has_old_logins = false);
    }
    Some(HsmReport { has_kit_certificate: status.cluster_certificate == kit.bytes(), status })
}

/// The owner's settings.
pub(super) fn ownership(state: &State) -> Ownership {
    Ownership::decode(state.ownership()).unwrap_or_default()
}

/// The part of a real HSM's status that the planner reads.
fn describe(node: &Node, status: &mut StatusReply) {
    let (raft, state) = (node.status(), node.state().read());
    (status.term, status.committed, status.applied, status.changing) =
        (raft.term, raft.committed, raft.applied, raft.changing);
    status.cut_off_ms = u64::from(raft.contact != MajorityContact::Connected);
    status.set_state(match raft.contact {
        _ if !status.witness && state.cluster_id().is_empty() => HsmState::CatchingUp,
        MajorityContact::CutOff { .. } => HsmState::CutOff,
        MajorityContact::Connected if raft.is_returning() || node.replays_the_past() => {
            HsmState::CatchingUp
        }
        MajorityContact::Connected => HsmState::Serving,
    });
    status.set_phase(match state.phase() {
        Phase::Uninitialized => ClusterPhase::Uninitialized,
        Phase::Initialized => ClusterPhase::Initialized,
        Phase::Active => ClusterPhase::Active,
    });
    (status.generation, status.level) = (state.generation(), state.level());
    status.ownership = Some(ownership(&state)).filter(|it| it.version > 0);
    status.gateway_users = strongroom_engine::gateway_users(&state);
    status.cluster_certificate = state.cluster_certificate().unwrap_or_default().to_vec();
    if state.cluster_key_compromised() {
        status.warn(ProblemKind::ClusterKeyUnsigned, "the cluster's new key is not signed yet");
    }
    let member = |node: NodeId, hsm_id: &str| MemberStatus {
        hsm_id: hsm_id.to_owned(),
        address: hsm_id.replace("hsm-", "10.0.0."),
        role: message::MemberRole::Learner.into(),
        fingerprint: hsm_id.into(),
        name: state.member(node).map(|it| it.name.clone()).unwrap_or_default(),
        is_released: state.departure(node) == Some(Departure::Released),
        ..MemberStatus::default()
    };
    for listed in &raft.members {
        let mut entry = member(listed.node, &listed.peer.hsm_id);
        entry.witness = listed.peer.witness;
        entry.last_contact_ms = listed.last_contact.and_then(|it| it.as_millis().try_into().ok());
        if listed.role != MemberRole::Learner {
            entry.set_role(message::MemberRole::Voter);
        }
        if Some(listed.node) == raft.leader {
            status.leader.clone_from(&entry.hsm_id);
        }
        status.members.push(entry);
    }
    let admitted =
        state.members().filter(|it| raft.members.iter().all(|listed| listed.node != it.node));
    status.members.extend(admitted.map(|it| member(it.node, &it.hsm_id)));
}
