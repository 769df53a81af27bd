//! Members: joining, leaving, moving, and recovery.

use std::collections::BTreeSet;

use super::cluster::check_certificate;
use super::{Reply, bad};
use crate::codec::{self, RecordKey};
use crate::level::{ALLOWS_FOR_LOST_ENTRIES, MEMBERS_HAVE_NAMES, check_knows};
use crate::limits::{HSMS_MAX, JOIN_REQUESTS_MAX, WITNESSES_MAX};
use crate::refusal::{failed, prohibited};
use crate::{
    Action, Endorsement, Fingerprint, JoinPolicy, JoinRequest, Member, NodeId, Outcome, Principal,
    Refusal, State, UserId,
};

impl State {
    pub(super) fn add_member(
        &mut self,
        who: &Principal,
        member: Member,
        endorsement: &Endorsement,
        replaces: Option<NodeId>,
    ) -> Reply {
        self.authorise(who, &Action::Maintain)?;
        self.personality().check_allows_members()?;
        self.check_member(&member)?;
        check_knows(&member, self.level())?;
        match replaces {
            Some(old) => {
                if !self.present(old)?.is_device(&member) {
                    return Err(bad(format!(
                        "cannot rejoin as member {old}: it is a different HSM"
                    )));
                }
            }
            None => {
                self.check_newcomer(&member)?;
                self.check_is_admissible(&member)?;
                self.check_has_kit_approval(endorsement)?;
                self.check_endorsement(&member, endorsement)?;
            }
        }
        self.check_place(&member, replaces)?;
        let node = self.progress.next_node;
        let next = node.0.checked_add(1).map(NodeId);
        self.progress.next_node =
            next.ok_or_else(|| prohibited("cannot add an HSM: no node ids are left"))?;
        if let Some(old) = replaces {
            // It keeps the secrets that were sealed to it while it was away.
            for (epoch, sealed) in self.forget_member(old, true) {
                self.put_sealed(epoch, node, sealed);
            }
            self.move_gateway_keys(old, node);
        }
        self.remove_waiting(&member.fingerprint());
        let first = self.members.present.is_empty();
        let level = member.level;
        self.put_member(Member { node, ..member });
        if first {
            // No older HSM has ever been in this cluster.
            self.set_level(level);
        }
        self.changed_members();
        Ok(Outcome::MemberAdded(node))
    }

    pub(super) fn request_join(&mut self, who: &Principal, member: Member) -> Reply {
        self.authorise(who, &Action::Maintain)?;
        self.check_member(&member)?;
        if !matches!(self.join_policy(), JoinPolicy::Quorum { .. }) {
            return Err(prohibited("cannot request approval: the join policy is not `quorum`"));
        }
        self.check_newcomer(&member)?;
        let fingerprint = member.fingerprint();
        let member = Member { node: NodeId(0), ..member };
        let known = self.members.waiting.get(&fingerprint).cloned();
        let request = match known {
            // Admins approved the device, at any address.
            Some(known) if known.member.is_device(&member) => JoinRequest { member, ..known },
            Some(_) => return Err(bad("a different join request already has this device key")),
            None => {
                self.make_room_to_wait()?;
                let requested_ms = self.progress.time_ms;
                JoinRequest { member, requested_ms, approvals: BTreeSet::new() }
            }
        };
        self.put_waiting(fingerprint, request);
        Ok(Outcome::Done)
    }

    /// The oldest request without an approval goes when there are too many: an HSM that still waits asks again, and
    /// nobody keeps others out by asking often.
    fn make_room_to_wait(&mut self) -> Result<(), Refusal> {
        if self.members.waiting.len() < JOIN_REQUESTS_MAX {
            return Ok(());
        }
        let unapproved = self.members.waiting.iter();
        let unapproved = unapproved.filter(|(_, request)| request.approvals.is_empty());
        let oldest = unapproved.min_by_key(|(_, request)| request.requested_ms);
        let Some(oldest) = oldest.map(|(fingerprint, _)| *fingerprint) else {
            return Err(prohibited("too many join requests: 16 HSMs already await approval"));
        };
        self.remove_waiting(&oldest);
        Ok(())
    }

    pub(super) fn approve_join(
        &mut self,
        who: &Principal,
        fingerprint: &Fingerprint,
        admins: Vec<UserId>,
    ) -> Reply {
        self.authorise(who, &Action::Govern)?;
        let request = self.members.waiting.get(fingerprint).cloned();
        let mut request =
            request.ok_or_else(|| bad("no pending join request has this fingerprint"))?;
        if admins.iter().any(|it| !request.approvals.contains(it)) {
            request.approvals.extend(admins);
            self.put_waiting(*fingerprint, request);
        }
        Ok(Outcome::Done)
    }

    pub(super) fn remove_member(&mut self, who: &Principal, node: NodeId, receipt: bool) -> Reply {
        self.authorise(who, &Action::Maintain)?;
        let member = self.present(node)?;
        if !member.witness && self.members.hsms().count() == 1 {
            return Err(prohibited("the last HSM cannot be removed: the keys would be lost"));
        }
        self.check_released(node)?;
        self.expel(node, receipt);
        self.changed_members();
        Ok(Outcome::Done)
    }

    pub(super) fn update_member(
        &mut self,
        who: &Principal,
        node: NodeId,
        moved: impl FnOnce(Member) -> Member,
    ) -> Reply {
        self.authorise(who, &Action::Maintain)?;
        let member = moved(self.present(node)?.clone());
        self.check_member(&member)?;
        check_knows(&member, self.level())?;
        // Another member may still be listed there: if two swap places, one reports first.
        if self.member(node) != Some(&member) {
            self.put_member(member);
            self.changed_members();
        }
        Ok(Outcome::Done)
    }

    pub(super) fn recovered(&mut self, who: &Principal, fence: u64, members: &[NodeId]) -> Reply {
        self.authorise(who, &Action::Maintain)?;
        if fence <= self.fence() {
            return Err(bad("cannot recover: the recovery statement is out of date"));
        }
        let left: BTreeSet<NodeId> = members.iter().copied().collect();
        for &node in &left {
            self.present(node)?;
        }
        if !self.members.hsms().any(|member| left.contains(&member.node)) {
            return Err(bad("cannot recover from witnesses alone: include an HSM"));
        }
        let gone: Vec<_> = self.members.present.keys().copied().collect();
        for node in gone.into_iter().filter(|node| !left.contains(node)) {
            self.expel(node, false);
        }
        if let Some(topology) = &mut self.topology {
            if topology.level >= crate::level::RECORDS_FENCE_ENDS {
                topology
                    .fence_ends
                    .insert(topology.fence, self.progress.applied.0.saturating_sub(1));
                if topology.fence_ends.len() > crate::limits::FENCE_ENDS_MAX {
                    topology.fence_ends.pop_first();
                }
            }
            topology.fence = fence;
            // A released member may be the only survivor.
            topology.departures.clear();
        }
        self.changed_members();
        if self.level() >= ALLOWS_FOR_LOST_ENTRIES {
            self.allow_for_lost_entries();
        }
        Ok(Outcome::Done)
    }

    pub(super) fn accept_loss(&mut self, who: &Principal) -> Reply {
        self.authorise(who, &Action::Maintain)?;
        self.require_level(ALLOWS_FOR_LOST_ENTRIES)?;
        self.allow_for_lost_entries();
        Ok(Outcome::Done)
    }

    /// The lost entries may have made keys, and may have cancelled deletions.
    fn allow_for_lost_entries(&mut self) {
        self.skip_lost_handles();
        self.add_rollback_gap();
        self.restart_waiting_periods();
    }

    /// The approvals of an admin who is deleted.
    pub(super) fn withdraw_approvals(&mut self, admin: UserId) {
        let approved = self.members.waiting.iter();
        let approved = approved.filter(|(_, request)| request.approvals.contains(&admin));
        let approved: Vec<_> = approved.map(|(at, request)| (*at, request.clone())).collect();
        for (fingerprint, mut request) in approved {
            request.approvals.remove(&admin);
            self.put_waiting(fingerprint, request);
        }
    }

    /// Drops all join requests.
    pub(super) fn clear_waiting(&mut self) {
        for fingerprint in std::mem::take(&mut self.members.waiting).into_keys() {
            self.changes.delete(RecordKey::Waiting(fingerprint));
        }
    }

    fn check_member(&self, member: &Member) -> Result<(), Refusal> {
        if let Some(what) = member.invalid() {
            return Err(bad(format!("the HSM's {what} is invalid")));
        }
        // The first member brings the cluster's level with it.
        let founds = self.members.present.is_empty() && member.level >= MEMBERS_HAVE_NAMES;
        if member.name.is_empty() || founds {
            return Ok(());
        }
        self.require_level(MEMBERS_HAVE_NAMES)
    }

    /// Whether the device was never a member.
    fn check_newcomer(&self, member: &Member) -> Result<(), Refusal> {
        let fingerprint = member.fingerprint();
        if self.is_revoked(&fingerprint) {
            return Err(prohibited(
                "this HSM was removed from the cluster, and its device key is revoked: start a new HSM with an \
                 empty data directory",
            ));
        }
        if self.member_by_key(&fingerprint).is_some() {
            return Err(bad("this HSM is a member already"));
        }
        Ok(())
    }

    fn check_endorsement(&self, member: &Member, endorsement: &Endorsement) -> Result<(), Refusal> {
        if self.members.present.is_empty() {
            // The one whose secrets become the cluster's.
            return if member.witness {
                Err(bad("a witness cannot be the first member"))
            } else {
                Ok(())
            };
        }
        match (self.join_policy(), endorsement) {
            (JoinPolicy::Automatic, _) => Ok(()),
            (JoinPolicy::Owner, Endorsement::Owner { certificate }) => {
                if self.trust_anchor().is_none() {
                    return Err(prohibited("cannot add an HSM: initialize the cluster first"));
                }
                check_certificate(certificate)
            }
            (JoinPolicy::Owner, _) => Err(prohibited(
                "cannot add the HSM: the join policy `owner` requires a host certificate from the cluster's owner",
            )),
            (JoinPolicy::Quorum { approvals }, _) => {
                let request = self.members.waiting.get(&member.fingerprint());
                let request = request.filter(|request| request.member.is_device(member));
                let Some(request) = request else {
                    return Err(prohibited(
                        "cannot add the HSM: it needs the admins' approval first",
                    ));
                };
                let given = self.approvals(request);
                if given < approvals as usize {
                    return Err(prohibited(format!(
                        "cannot add the HSM yet: {given} of {approvals} admins have approved it"
                    )));
                }
                Ok(())
            }
        }
    }

    /// Whether there is room for a member, and nobody of its name or at its address.
    fn check_place(&self, member: &Member, replaces: Option<NodeId>) -> Result<(), Refusal> {
        let others = || self.members().filter(|other| Some(other.node) != replaces);
        let same_kind = others().filter(|other| other.witness == member.witness).count();
        let max = if member.witness { WITNESSES_MAX } else { HSMS_MAX };
        if same_kind >= max {
            return Err(failed(format!(
                "the cluster is full: the limit is {HSMS_MAX} HSMs and {WITNESSES_MAX} witness"
            )));
        }
        for other in others() {
            if other.hsm_id == member.hsm_id {
                return Err(bad("another HSM of the cluster already has this id"));
            }
            if other.address == member.address && other.port_offset == member.port_offset {
                return Err(bad("another HSM of the cluster already has this address"));
            }
        }
        Ok(())
    }

    pub(super) fn present(&self, node: NodeId) -> Result<&Member, Refusal> {
        self.member(node).ok_or_else(|| bad(format!("no HSM of the cluster has node id {node}")))
    }

    /// Takes a member away for ever.
    fn expel(&mut self, node: NodeId, receipt: bool) {
        let Some(member) = self.member(node).cloned() else { return };
        let is_key_safe = receipt && !self.is_last_ordinary_hsm(&member);
        let fingerprint = member.fingerprint();
        self.members.revoked.insert(fingerprint);
        self.changes.put(RecordKey::Revoked(fingerprint), codec::encode_revoked());
        let _ = self.forget_member(node, receipt);
        self.remove_bindings(|binding| binding.node == node.0);
        if let Some(topology) = &mut self.topology
            && !member.witness
        {
            topology.note_departure(is_key_safe);
        }
    }

    /// Removes a member's records, and returns its sealed secrets.
    fn forget_member(&mut self, node: NodeId, has_stopped: bool) -> Vec<(u64, Vec<u8>)> {
        if let Some(member) = self.members.present.remove(&node) {
            self.end_reports_of(&member, has_stopped);
            self.changes.delete(RecordKey::Member(node));
        }
        if let Some(topology) = &mut self.topology {
            topology.departures.remove(&node);
        }
        let sealed = self.members.sealed.extract_if(.., |(_, to), _| *to == node);
        let sealed: Vec<_> = sealed.map(|((epoch, _), sealed)| (epoch, sealed)).collect();
        for (epoch, _) in &sealed {
            self.changes.delete(RecordKey::Sealed(*epoch, node));
        }
        sealed
    }

    fn put_member(&mut self, member: Member) {
        self.changes.put(RecordKey::Member(member.node), codec::encode_member(&member));
        self.members.present.insert(member.node, member);
    }

    pub(super) fn put_sealed(&mut self, epoch: u64, node: NodeId, sealed: Vec<u8>) {
        self.changes.put(RecordKey::Sealed(epoch, node), codec::encode_sealed(&sealed));
        self.members.sealed.insert((epoch, node), sealed);
    }

    fn put_waiting(&mut self, fingerprint: Fingerprint, request: JoinRequest) {
        self.changes.put(RecordKey::Waiting(fingerprint), codec::encode_join_request(&request));
        self.members.waiting.insert(fingerprint, request);
    }

    fn remove_waiting(&mut self, fingerprint: &Fingerprint) {
        if self.members.waiting.remove(fingerprint).is_some() {
            self.changes.delete(RecordKey::Waiting(*fingerprint));
        }
    }

    /// Clients learn of it by the number of this entry.
    fn changed_members(&mut self) {
        let applied = self.applied();
        self.change_topology(|topology| topology.version = applied);
    }
}

#[cfg(test)]
mod tests;
