//! An HSM's status, for its provisioner: its own state, the cluster as it knows it, and what an operator must do.

use std::time::Duration;

use strongroom_cluster::{ExitReason, NodeStatus};
use strongroom_engine::{earlier_access, gateway_users};
use strongroom_vault::{Departure, JoinPolicy, LEVEL, MajorityContact, Phase, Replicator, State};
use strongroom_wire::admin::{HsmState, MemberStatus, StatusReply};
use strongroom_wire::health::ProblemKind;
use strongroom_wire::message::{
    ClusterPhase, JoinPolicy as WireJoinPolicy, JoinRequestInfo, MemberRole as WireRole,
    SetJoinPolicy,
};
use strongroom_wire::{advice, command};

use crate::backup::lineage;
use crate::certificates::client_chain::ClientAnchors;
use crate::cluster::cut_off_ms;
use crate::hsm::{Hsm, Member, MembershipState};
use crate::server::{appliances, health, unlock};
use crate::service::engine_host::role;
use crate::service::ownership;

/// A member that was not heard of for this long needs somebody's attention.
const LOST: Duration = Duration::from_secs(600);
/// An HSM that is this many entries behind its leader is catching up.
const CATCHING_UP: u64 = 1000;

// Released programs recognise these two warnings by their exact text.
const AUTOMATIC_JOIN: &str = "join policy automatic: whoever operates this cluster can add an HSM of its own, and so read keys";
const ONE_HSM: &str = "one HSM only: its keys are lost with it";

/// The HSM's status, with a digest of its state on request.
pub(crate) fn status(hsm: &Hsm, digest: bool) -> StatusReply {
    let seal = crate::lock(&hsm.seal).clone();
    let mut reply = StatusReply {
        hsm_id: hsm.secrets.hsm_id.clone(),
        seal_dependency: seal.dependency.clone(),
        seal: seal.kind.name().to_owned(),
        disk_protection: seal.name().to_owned(),
        process_id: u64::from(std::process::id()),
        uptime_seconds: hsm.started.elapsed().as_secs(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        module: strongroom_crypto::module::name().to_owned(),
        module_fips_mode: strongroom_crypto::module::in_fips_mode(),
        memory_bytes: memory_bytes().unwrap_or(0),
        level_known: LEVEL,
        has_cures: true,
        time_seconds: Some(strongroom_pki::calendar::now()),
        ..StatusReply::default()
    };
    if let Some(device) = &hsm.device {
        reply.zone.clone_from(&device.location.zone);
        reply.witness = device.witness;
    }
    let server = hsm.device.as_ref().map(|it| &it.location.name).filter(|name| !name.is_empty());
    let seal_problems = [
        seal.weakness(server.unwrap_or(&hsm.secrets.hsm_id)),
        server.and_then(|name| seal.former_exposure(name)),
    ];
    for problem in seal_problems.into_iter().flatten() {
        reply.warn(problem.kind(), problem.advice());
    }
    match hsm.membership_state() {
        MembershipState::Waiting(invitation) => {
            reply.set_state(HsmState::Waiting);
            let what = match invitation {
                None => "is waiting for the provisioner to assign it a cluster",
                Some(_) => "is waiting for a cluster member to admit it",
            };
            reply.warn(ProblemKind::HsmNotServing, format!("{} {what}", reply.hsm_id));
        }
        MembershipState::Retired(why) => {
            reply.set_state(HsmState::Retired);
            let message = format!("{} has stopped serving clients: {why}", reply.hsm_id);
            reply.warn(ProblemKind::HsmNotServing, message);
        }
        MembershipState::Member(member) => describe(hsm, &member, digest, &mut reply),
    }
    reply
}

fn describe(hsm: &Hsm, member: &Member, digest: bool, reply: &mut StatusReply) {
    let node = member.node.status();
    reply.node = node.node.0;
    reply.term = node.term;
    reply.last = node.last_log;
    reply.committed = node.committed;
    reply.applied = node.applied;
    reply.disk = Some(node.disk);
    reply.disk_full = member.node.disk_is_full();
    let write_time = member.node.disk_write_time();
    reply.disk_write_microseconds =
        write_time.map(|time| u64::try_from(time.as_micros()).unwrap_or(u64::MAX));
    reply.older_by = node.older_than.map(|noted| noted.last.saturating_sub(node.last_log));
    if let Some(ExitReason::Ahead { first, last }) = node.ended {
        reply.ahead_by = last - first + 1;
    }
    reply.twin = node.twin.clone().unwrap_or_default();
    reply.is_copy = node.ended == Some(ExitReason::Copy);
    reply.transactions = member.node.counters().fsyncs;
    reply.changing = node.changing;
    reply.cut_off_ms = cut_off_ms(&node);
    let leads = |other: &&strongroom_cluster::MemberStatus| Some(other.node) == node.leader;
    if let Some(leader) = node.members.iter().find(leads) {
        reply.leader.clone_from(&leader.peer.hsm_id);
    }
    if let Some(this) = node.members.iter().find(|other| other.node == node.node) {
        reply.set_role(role(this.role));
    }
    reply.connections = member.service.as_ref().map_or(0, |service| service.engine.connections());
    let behind = node.leader_committed.max(node.committed).saturating_sub(node.applied);
    let is_behind = behind > CATCHING_UP || node.is_returning() || member.node.replays_the_past();
    let audit_bytes = member.node.audit_extent().bytes;
    let shared = member.node.state();
    reply.log_index = shared.durable().0;
    let state = shared.read();
    if digest {
        reply.log_index = state.applied().0;
        reply.state_digest = state.digest().to_vec();
    }
    reply.set_state(match node.contact {
        _ if !member.membership.witness && state.cluster_id().is_empty() => HsmState::CatchingUp,
        MajorityContact::CutOff { .. } => HsmState::CutOff,
        MajorityContact::Connected if is_behind => HsmState::CatchingUp,
        MajorityContact::Connected => HsmState::Serving,
    });
    describe_state(&state, reply);
    if reply.cluster_id.is_empty() {
        reply.cluster_id.clone_from(&member.membership.cluster_id);
    }
    reply.members = members(hsm, &node, &state);
    add_warnings(hsm, &node, &state, reply);
    let comparison = member.node.comparison();
    (reply.compared_at, reply.is_contradicted) = (comparison.index, comparison.is_contradicted);
    reply.locked_admins = unlock::locked_admins(&state);
    if let Some(service) = &member.service {
        reply.problems = health::problems(hsm, service, &state, audit_bytes);
        hsm.shares.report(&service.engine, &state, reply);
        let allowed = Some(state.cut_off_seconds()).filter(|it| *it != u64::MAX);
        if let (Some(allowed), Some(age)) = (allowed, node.stale_for) {
            let left = allowed.saturating_sub(age.as_secs());
            reply.serving_seconds_left = node.contact.cut_off_for().map(|_| left);
            reply.problems.extend(health::stale_state(&hsm.secrets.hsm_id, node.contact, left));
        }
        reply.problems.extend(health::replica_mismatch(&state, node.node, &comparison));
        reply.problems.extend(appliances::problems(&state));
        reply.problems.extend(service.engine.issuer_problems(&state));
        reply.problems.extend(reply.ownership.iter().flat_map(|it| earlier_access(&state, it)));
    }
    reply.problems.extend(write_time.and_then(|time| health::slow_disk(&hsm.secrets.hsm_id, time)));
}

fn describe_state(state: &State, reply: &mut StatusReply) {
    state.cluster_id().clone_into(&mut reply.cluster_id);
    reply.set_phase(match state.phase() {
        Phase::Uninitialized => ClusterPhase::Uninitialized,
        Phase::Initialized => ClusterPhase::Initialized,
        Phase::Active => ClusterPhase::Active,
    });
    reply.objects = state.object_count() as u64;
    reply.deleted_keys = state.deleted_key_count() as u64;
    reply.displaced_keys = state.displaced_key_count();
    reply.waiting_requests = state.waiting_requests(state.time_ms()).count() as u64;
    reply.users = state.users().count() as u64;
    reply.generation = state.generation();
    reply.secrets_epoch = state.secrets_epoch();
    reply.level = state.level();
    reply.cut_off_seconds = Some(state.cut_off_seconds());
    reply.backup_position = Some(lineage::position(state));
    reply.last_change = state.last_change().0;
    reply.lineage_history = Some(lineage::history(state));
    reply.ownership = ownership::settings(state);
    if let Some(rules) = state.appliance_rules().filter(|it| !it.is_required) {
        reply.appliance_obstacles = state.appliance_obstacles(&rules);
    } else if state.security_domain().is_some() {
        reply
            .appliance_obstacles
            .push(strongroom_wire::appliance::SECURITY_DOMAIN_OBSTACLE.to_owned());
    }
    reply.gateway_users = gateway_users(state);
    reply.cluster_certificate = state.cluster_certificate().unwrap_or_default().to_vec();
    reply.security_group = state.security_group().map(ToString::to_string).collect();
    reply.trust_anchors = ClientAnchors::of(state).to_der();
    let (policy, approvals) = match state.join_policy() {
        JoinPolicy::Automatic => (WireJoinPolicy::Automatic, 0),
        JoinPolicy::Owner => (WireJoinPolicy::Owner, 0),
        JoinPolicy::Quorum { approvals } => (WireJoinPolicy::Quorum, approvals),
    };
    reply.join_policy = Some(SetJoinPolicy { policy: policy.into(), approvals });
    let admin = |id| state.user(id).map(|user| user.name.clone());
    reply.waiting = state
        .join_requests()
        .map(|(fingerprint, request)| JoinRequestInfo {
            hsm_id: request.member.hsm_id.clone(),
            address: request.member.address.clone(),
            fingerprint: fingerprint.to_vec(),
            approved_by: request.approvals.iter().filter_map(|&id| admin(id)).collect(),
        })
        .collect();
}

/// Raft's members, with details from the state and from the greetings on port 2225.
fn members(hsm: &Hsm, node: &NodeStatus, state: &State) -> Vec<MemberStatus> {
    let of_raft = node.members.iter().map(|member| {
        let record = state.member(member.node);
        let peer = &member.peer;
        let address = peer.address.parse::<std::net::SocketAddr>().ok();
        let own = member.node == node.node;
        let version = if own {
            Some(env!("CARGO_PKG_VERSION").to_owned())
        } else {
            hsm.versions.of(&peer.device_key)
        };
        MemberStatus {
            hsm_id: peer.hsm_id.clone(),
            node: member.node.0,
            address: address.map_or_else(|| peer.address.clone(), |at| at.ip().to_string()),
            port_offset: record.map_or(0, |record| record.port_offset.into()),
            zone: record.map_or_else(|| peer.zone.clone(), |record| record.zone.clone()),
            witness: peer.witness,
            role: role(member.role).into(),
            lag: member.lag,
            last_contact_ms: member
                .last_contact
                .map(|since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX)),
            version: version.unwrap_or_default(),
            fingerprint: peer.device_key.to_vec(),
            name: record.map(|record| record.name.clone()).unwrap_or_default(),
            is_released: state.departure(member.node) == Some(Departure::Released),
        }
    });
    let known = |member: &&strongroom_vault::Member| {
        !node.members.iter().any(|other| other.node == member.node)
    };
    // Members that Raft does not have yet: let in a moment ago.
    let to_come = state.members().filter(known).map(|member| MemberStatus {
        hsm_id: member.hsm_id.clone(),
        node: member.node.0,
        address: member.address.clone(),
        port_offset: member.port_offset.into(),
        zone: member.zone.clone(),
        witness: member.witness,
        role: WireRole::Learner.into(),
        fingerprint: member.fingerprint().to_vec(),
        name: member.name.clone(),
        ..MemberStatus::default()
    });
    of_raft.chain(to_come).collect()
}

fn add_warnings(hsm: &Hsm, node: &NodeStatus, state: &State, reply: &mut StatusReply) {
    if node.leader.is_none() {
        reply.warn(
            ProblemKind::NoLeader,
            "the cluster has no leader: existing keys work, but changes fail",
        );
    }
    if node.leader == Some(node.node) {
        for member in node.members.iter().filter(|member| member.node != node.node) {
            let id = &member.peer.hsm_id;
            let message = match member.last_contact {
                None => format!("{id} has not responded to the current leader yet"),
                Some(since) if since > LOST => format!(
                    "{id} has not responded for {} minutes: start it, or remove it",
                    since.as_secs() / 60
                ),
                Some(_) => continue,
            };
            reply.warn(ProblemKind::MemberUnreachable, message);
        }
    }
    if let Some(warning) = ownership::warning(state, hsm.is_supervised()) {
        reply.warn(ProblemKind::ClusterKeyUnsigned, warning);
    }
    for member in state.members() {
        if state.departure(member.node) == Some(Departure::Released) {
            let id = &member.hsm_id;
            let message = advice![
                format!("the removal of {id} is not finished: run "),
                command!("leave {}", id)
            ];
            reply.warn(ProblemKind::RemovalUnfinished, message);
        }
    }
    if state.rotation_due() {
        reply.warn(
            ProblemKind::SecretsRotating,
            "the cluster's secrets are being rotated after a removal",
        );
    }
    // With appliances, every new member needs the kit.
    let is_automatic =
        state.join_policy() == JoinPolicy::Automatic && state.appliance_rules().is_none();
    if is_automatic && state.members().next().is_some() {
        reply.warn(ProblemKind::AutomaticJoin, AUTOMATIC_JOIN);
    }
    let members = state.members().filter(|member| !member.witness).count();
    if members == 1 && node.members.len() == 1 {
        reply.warn(ProblemKind::SingleHsm, ONE_HSM);
    }
}

/// Memory of this process that is in RAM.
fn memory_bytes() -> Option<u64> {
    let pages = resident_pages(&std::fs::read_to_string("/proc/self/statm").ok()?)?;
    pages.checked_mul(u64::try_from(rustix::param::page_size()).ok()?)
}

/// proc(5): the second number of statm is the resident set, in pages.
fn resident_pages(statm: &str) -> Option<u64> {
    statm.split_ascii_whitespace().nth(1)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_resident_set_is_the_second_number() {
        assert_eq!(resident_pages("5000 1234 800 1 0 900 0\n"), Some(1234));
        assert_eq!(resident_pages(""), None);
    }
}
