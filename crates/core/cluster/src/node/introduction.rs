//! Tells a sole voter that its disk is an old copy, from before its cluster grew.
//!
//! Such a node knows no peer that it could ask, and admits none. So each member introduces itself when it connects, and
//! proves that it has the cluster's secrets. Nothing is committed without a sole voter: if a member has a committed entry
//! beyond that voter's log, or joined without its knowledge, the voter has lost entries.

use std::sync::atomic::Ordering;
use std::time::Duration;

use strongroom_crypto::{constant_time, symmetric};
use strongroom_store::EpochKey;
use strongroom_wire::greeting::MemberIntroduction;
use strongroom_wire::peer::PeerMember;

use super::Node;
use crate::contacts::NewerMember;
use crate::shared::is_sole_voter;
use crate::{DeviceKeyHash, Peer, payload};

const CONTEXT: &[u8] = b"strongroom introduction 1\0";

/// TLS proves both device keys, so a proof is of no use on another connection.
fn proof(log_key: &EpochKey, from: &DeviceKeyHash, to: &DeviceKeyHash) -> Vec<u8> {
    symmetric::derive(log_key.bytes(), &[CONTEXT, from, to].concat()).as_bytes().to_vec()
}

impl Node {
    /// This node's introduction to another member; `None` from a witness, or before its log lists it.
    #[must_use]
    pub fn introduction(&self, to: &DeviceKeyHash) -> Option<MemberIntroduction> {
        let secrets = self.shared.keys.as_ref()?.secrets.cluster().ok()?;
        let own = self.listed_peer()?;
        Some(MemberIntroduction {
            member: Some(own.to_member(self.shared.node)),
            fence: self.fence(),
            committed: self.log.committed()?.index,
            // The receiver's disk may be from any epoch.
            proofs: secrets.log.iter().map(|key| proof(key, &own.device_key, to)).collect(),
        })
    }

    /// Hands a caller's introduction to the startup check, if it shows that this node has lost entries. The caller has
    /// proved the device key `from`.
    pub fn take_introduction(&self, from: &DeviceKeyHash, introduction: MemberIntroduction) {
        let committed = introduction.committed;
        let is_newer = is_sole_voter(&self.metrics(), self.shared.node)
            && self.lacks_entries_of(from, committed)
            // A recovery has given up the entries under a lower fence.
            && introduction.fence >= self.fence()
            && self.has_valid_proof(from, &introduction)
            // A removed member has the current key until the rotation is committed.
            && !self.shared.state.read().is_revoked(from);
        if is_newer
            && let Some(Ok((node, peer))) = introduction.member.map(payload::from_member)
            && peer.device_key == *from
        {
            self.shared.contacts.met_newer_member(NewerMember { node, peer, committed });
        }
    }

    /// For a sole voter: whether a member with entries up to `committed` has some that this node has lost.
    fn lacks_entries_of(&self, member: &DeviceKeyHash, committed: u64) -> bool {
        // An old copy that has served for a while may have the longer log. Once it has applied that, it knows every
        // HSM that it has ever welcomed.
        let is_unknown =
            || self.is_alone() && self.shared.state.read().member_by_key(member).is_none();
        self.shared.older_than.get().is_some()
            || self.log.last().is_some_and(|last| last.index < committed)
            || is_unknown()
    }

    /// Only the current epoch counts: a removed member may have kept the earlier keys.
    fn has_valid_proof(&self, from: &DeviceKeyHash, introduction: &MemberIntroduction) -> bool {
        let secrets = self.shared.keys.as_ref().and_then(|keys| keys.secrets.cluster().ok());
        let (Some(secrets), Some(own)) = (secrets, self.listed_peer()) else { return false };
        let expected = proof(secrets.log.current(), from, &own.device_key);
        introduction.proofs.iter().any(|proof| constant_time::equal(proof, &expected))
    }

    fn listed_peer(&self) -> Option<Peer> {
        self.metrics().membership_config.membership().get_node(&self.shared.node).cloned()
    }

    /// Gives other members `period` to introduce themselves, if this node [awaits that], and then lets it take part.
    /// Call it once they can connect.
    ///
    /// [awaits that]: crate::NodeOptions::awaits_introductions
    pub fn wait_for_introductions(&self, period: Duration) {
        if !self.shared.awaits_introductions.load(Ordering::Acquire) {
            return;
        }
        std::thread::sleep(period);
        self.shared.awaits_introductions.store(false, Ordering::Release);
        if self.may_serve() {
            // The first clients must find a leader, or the verdict on an introduction that has just come.
            let _ = self.ready(period);
        }
    }

    /// The members that this node has heard of, and that its log may not list.
    #[must_use]
    pub fn introduced(&self) -> Vec<PeerMember> {
        let members = self.shared.contacts.introduced();
        members.iter().map(|(node, peer)| peer.to_member(*node)).collect()
    }
}
