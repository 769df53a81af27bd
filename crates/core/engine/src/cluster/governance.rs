//! Requests about the cluster: its members, policies and warnings.

use std::collections::BTreeSet;

use strongroom_vault::{
    Action, Command, JoinPolicy, LogIndex, MajorityContact, Member, NodeId, Personality, Phase,
    State,
};
use strongroom_wire::PORT_CLIENTS;
use strongroom_wire::message::{
    self, ApproveJoin, ClusterCsrReply, ClusterInfoReply, InstallClusterCertificate,
    JoinRequestInfo, MemberInfo, MemberRole, Outcome, SetCutOffPolicy, SetJoinPolicy,
    SetRecoveryKeys, SetSecurityGroup, TopologyHsm, TopologyReply,
};

use crate::audit::reading::refused;
use crate::auth::users::user_name;
use crate::cluster::host::RaftStatus;
use crate::connection::Connection;
use crate::error::{Error, bail};
use crate::keys::rules;

impl Connection {
    /// The HSMs that serve clients.
    pub(crate) fn topology(&mut self) -> TopologyReply {
        self.read_state(|state| TopologyReply {
            version: state.topology_version().0,
            hsms: serving(state)
                .map(|member| TopologyHsm {
                    hsm_id: member.hsm_id.clone(),
                    address: member.address.clone(),
                    port: port(member),
                    zone: member.zone.clone(),
                    address_v6: member.address_v6.map(|v6| v6.to_string()).unwrap_or_default(),
                })
                .collect(),
        })
    }

    /// The newest change of the topology that is on disk here. Asks the state only if that has changed since the
    /// connection asked last: a use of a key takes no lock for it.
    pub(crate) fn topology_version(&mut self) -> u64 {
        let durable = self.durable();
        let (at, known) = self.topology;
        if at == durable {
            return known.0;
        }
        let newest = self.engine.replicator.state().read().topology_version();
        let known = if newest <= durable { newest } else { known };
        self.topology = (durable, known);
        known.0
    }

    /// Members, policies and warnings.
    pub(crate) fn cluster_info(&mut self) -> Outcome {
        let raft_statuses = self.engine.host.raft_statuses();
        let contact = self.engine.replicator.contact();
        let lost = self.engine.lost_entries();
        let reply = self.read_state(|state| ClusterInfoReply {
            members: state.members().map(|member| member_info(member, &raft_statuses)).collect(),
            join_policy: Some(wire_policy(state.join_policy())),
            waiting: state
                .join_requests()
                .map(|(fingerprint, request)| JoinRequestInfo {
                    hsm_id: request.member.hsm_id.clone(),
                    address: request.member.address.clone(),
                    fingerprint: fingerprint.to_vec(),
                    approved_by: request
                        .approvals
                        .iter()
                        .filter_map(|id| user_name(state, *id))
                        .collect(),
                })
                .collect(),
            cut_off_policy: Some(SetCutOffPolicy { seconds: state.cut_off_seconds() }),
            security_group: Some(SetSecurityGroup {
                networks: state.security_group().map(rules::shown_network).collect(),
            }),
            warnings: warnings(state, contact, &raft_statuses, lost),
            generation: state.generation(),
            keep_deleted_seconds: state.keep_deleted_seconds().unwrap_or(0),
            recovery_keys: Some({
                let (keys, threshold) = state.recovery_keys();
                SetRecoveryKeys { keys: keys.to_vec(), threshold }
            }),
            cut_off_ms: match contact {
                MajorityContact::Connected => 0,
                MajorityContact::CutOff { for_ } => {
                    u64::try_from(for_.as_millis()).unwrap_or(u64::MAX).max(1)
                }
            },
        });
        Outcome::ClusterInfo(Box::new(reply))
    }

    pub(crate) fn set_join_policy(&mut self, request: SetJoinPolicy) -> Result<(), Error> {
        let policy = match message::JoinPolicy::try_from(request.policy) {
            Ok(message::JoinPolicy::Automatic) => JoinPolicy::Automatic,
            Ok(message::JoinPolicy::Owner) => JoinPolicy::Owner,
            Ok(message::JoinPolicy::Quorum) => JoinPolicy::Quorum { approvals: request.approvals },
            Err(_) => bail!("unknown join policy {}", request.policy),
        };
        self.govern(Command::SetJoinPolicy { policy })
    }

    pub(crate) fn approve_join(&mut self, request: &ApproveJoin) -> Result<(), Error> {
        let fingerprint = request.fingerprint.as_slice().try_into();
        let fingerprint =
            fingerprint.map_err(|_| Error::arguments("the fingerprint must be 32 bytes long"))?;
        self.govern(Command::ApproveJoin { fingerprint })
    }

    pub(crate) fn set_cut_off_policy(&mut self, request: SetCutOffPolicy) -> Result<(), Error> {
        self.govern(Command::SetCutOffPolicy { seconds: request.seconds })
    }

    pub(crate) fn set_security_group(&mut self, request: &SetSecurityGroup) -> Result<(), Error> {
        let networks = request.networks.iter().map(|network| rules::network(network));
        let networks: BTreeSet<_> = networks.collect::<Result<_, _>>()?;
        let from = rules::address_of(&self.channel);
        // An admin who is locked out could not undo it.
        if !networks.is_empty()
            && !self.channel.local
            && !from.is_some_and(|from| networks.iter().any(|network| network.contains(from)))
        {
            let from = from.map_or_else(|| "unknown".to_owned(), |from| from.to_string());
            bail!(
                "you would lock yourself out: add a network that contains your own address, {from}"
            );
        }
        self.govern(Command::SetSecurityGroup { networks })
    }

    pub(crate) fn set_recovery_keys(&mut self, request: SetRecoveryKeys) -> Result<(), Error> {
        let SetRecoveryKeys { keys, threshold } = request;
        if keys.len() > strongroom_vault::limits::RECOVERY_KEYS_MAX {
            bail!("too many recovery keys: the limit is 20");
        }
        for key in &keys {
            self.engine.host.check_recovery_key(key).map_err(Error::arguments)?;
        }
        self.govern(Command::SetRecoveryKeys { keys, threshold })
    }

    /// A request for a certificate of the cluster's newest key.
    pub(crate) fn cluster_csr(&mut self) -> Result<Outcome, Error> {
        self.may(&Action::Govern)?;
        let (csr, generation) = self.engine.host.csr().map_err(refused)?;
        Ok(Outcome::ClusterCsr(ClusterCsrReply { csr, generation }))
    }

    pub(crate) fn install_cluster_certificate(
        &mut self,
        request: &InstallClusterCertificate,
    ) -> Result<(), Error> {
        self.may(&Action::Govern)?;
        if request.signed_certificate.len() > strongroom_wire::limits::CERTIFICATE_BYTES_MAX {
            bail!("the certificate is longer than 20,000 bytes");
        }
        let (cluster_certificate, generation) =
            self.engine.host.check_certificate(&request.signed_certificate).map_err(refused)?;
        self.govern(Command::InstallClusterCertificate { generation, cluster_certificate })
    }

    /// An admin's decision for the cluster.
    pub(crate) fn govern(&mut self, command: Command) -> Result<(), Error> {
        if !self.already_done()? {
            self.may(&Action::Govern)?;
            self.change(command)?;
        }
        Ok(())
    }
}

/// The HSMs that serve clients.
fn serving(state: &State) -> impl Iterator<Item = &Member> {
    state.members().filter(|member| !member.witness)
}

fn port(member: &Member) -> u32 {
    u32::from(PORT_CLIENTS) + u32::from(member.port_offset)
}

/// The number of serving HSMs, and this one's zone. An HSM that is not yet a member counts itself.
pub(crate) fn hsms_and_zone(state: &State, hsm_id: &str) -> (u32, String) {
    let own = serving(state).find(|member| member.hsm_id == hsm_id);
    let hsms = u32::try_from(serving(state).count()).unwrap_or(u32::MAX);
    (hsms.max(1), own.map(|member| member.zone.clone()).unwrap_or_default())
}

fn member_info(member: &Member, raft_statuses: &[RaftStatus]) -> MemberInfo {
    let status = raft_statuses.iter().find(|status| status.node == member.node);
    MemberInfo {
        hsm_id: member.hsm_id.clone(),
        node: member.node.0,
        address: member.address.clone(),
        port: port(member),
        zone: member.zone.clone(),
        fingerprint: member.fingerprint().to_vec(),
        witness: member.witness,
        role: status.map_or(MemberRole::Learner, |status| status.role).into(),
        lag: status.map_or(0, |status| status.lag),
    }
}

fn wire_policy(policy: JoinPolicy) -> SetJoinPolicy {
    let (policy, approvals) = match policy {
        JoinPolicy::Automatic => (message::JoinPolicy::Automatic, 0),
        JoinPolicy::Owner => (message::JoinPolicy::Owner, 0),
        JoinPolicy::Quorum { approvals } => (message::JoinPolicy::Quorum, approvals),
    };
    SetJoinPolicy { policy: policy.into(), approvals }
}

/// Warnings for the operator.
fn warnings(
    state: &State,
    contact: MajorityContact,
    raft_statuses: &[RaftStatus],
    lost: bool,
) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut warn = |message: &str| warnings.push(message.to_owned());
    if lost {
        warn(
            "changes were lost: clients have seen a newer state than the cluster has. It was recovered or rolled \
             back",
        );
    }
    if let MajorityContact::CutOff { for_ } = contact {
        warn(&format!(
            "this HSM has been cut off from the majority for {} s: nothing can be changed here",
            for_.as_secs()
        ));
    }
    if state.cluster_key_compromised() {
        warn(
            "an HSM was removed without proof that it destroyed its secrets, so it could impersonate the cluster: \
             certify the new cluster key (`cluster csr`, `cluster install-certificate`)",
        );
    }
    if state.rotation_due() {
        warn("the secrets that a removed HSM knew are being replaced");
    }
    let of_owner = state.phase() == Phase::Active && state.personality() == Personality::CloudHsm;
    if of_owner && state.join_policy() == JoinPolicy::Automatic {
        warn(
            "the join policy is `automatic`: the operator of the control plane can add an HSM and \
             read keys",
        );
    }
    match serving(state).count() {
        1 if of_owner => warn("only one HSM: if its disk fails, the keys are lost"),
        2 if state.members().all(|member| !member.witness) => {
            warn("two HSMs and no witness: if one fails, nothing can be changed")
        }
        _ => {}
    }
    let known = |node: NodeId| raft_statuses.iter().any(|status| status.node == node);
    if !raft_statuses.is_empty() {
        for member in state.members().filter(|member| !known(member.node)) {
            warn(&format!("{} is not taking part in replication", member.hsm_id));
        }
    }
    warnings
}

/// Before a connection has asked.
pub(crate) const UNKNOWN_TOPOLOGY: (LogIndex, LogIndex) = (LogIndex(u64::MAX), LogIndex(0));
