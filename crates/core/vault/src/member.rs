//! The cluster's members and its join policy.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};

use aws_lc_rs::digest;

use crate::limits::{
    ADDRESS_CHARS_MAX, DEVICE_KEY_BYTES_MAX, HSM_ID_CHARS_MAX, MEMBER_NAME_CHARS_MAX,
    PORT_OFFSET_MAX, SEALING_KEY_BYTES_MAX, ZONE_CHARS_MAX,
};
use crate::{LogIndex, NodeId, UserId};

/// A device key's name: SHA-256 of its SubjectPublicKeyInfo. Port 2225 pins it, admins compare it.
pub type Fingerprint = [u8; 32];

/// An HSM of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// Raft's number of it, given by the vault and never used again: an HSM that rejoins has a new one. [`NodeId`] 0 if
    /// it has none yet.
    pub node: NodeId,
    /// `hsm-…`.
    pub hsm_id: String,
    /// It votes and holds no secrets: it can neither read the log nor serve clients.
    pub witness: bool,
    /// IP address, as `IpAddr` prints it.
    pub address: String,
    /// An additional IPv6 address.
    pub address_v6: Option<Ipv6Addr>,
    /// The offset of ports 2223, 2224 and 2225.
    pub port_offset: u16,
    /// Availability zone; may be empty.
    pub zone: String,
    /// The device key's SubjectPublicKeyInfo, DER.
    pub device_key: Vec<u8>,
    /// The public key that secrets are sealed to; a witness needs none.
    pub sealing_key: Vec<u8>,
    /// The newest level that its software knows ([`crate::LEVEL`]).
    pub level: u32,
    /// The DNS name or IP literal by which the owner knows its machine. Empty unless it is a server's HSM.
    pub name: String,
}

impl Member {
    /// The device key's name.
    #[must_use]
    pub fn fingerprint(&self) -> Fingerprint {
        let mut fingerprint = [0; 32];
        fingerprint.copy_from_slice(digest::digest(&digest::SHA256, &self.device_key).as_ref());
        fingerprint
    }

    /// Whether it is the same device with the same keys, at any address.
    #[must_use]
    pub fn is_device(&self, other: &Self) -> bool {
        self.hsm_id == other.hsm_id
            && self.witness == other.witness
            && self.device_key == other.device_key
            && self.sealing_key == other.sealing_key
    }

    /// The first part that is outside its range, named; `None` if all are within.
    pub(crate) fn invalid(&self) -> Option<&'static str> {
        let printable = |text: &str| text.bytes().all(|byte| byte.is_ascii_graphic());
        let within = |length: usize, max| (1..=max).contains(&length);
        if !within(self.hsm_id.len(), HSM_ID_CHARS_MAX) || !printable(&self.hsm_id) {
            Some("HSM id")
        } else if !is_address(&self.address) {
            Some("address")
        } else if self.port_offset > PORT_OFFSET_MAX {
            Some("port offset")
        } else if self.zone.len() > ZONE_CHARS_MAX || !printable(&self.zone) {
            Some("zone")
        } else if !is_name(&self.name) {
            Some("name")
        } else if !within(self.device_key.len(), DEVICE_KEY_BYTES_MAX) {
            Some("device key")
        } else if (self.sealing_key.is_empty() && !self.witness)
            || self.sealing_key.len() > SEALING_KEY_BYTES_MAX
        {
            Some("sealing key")
        } else {
            None
        }
    }
}

/// Addresses must be canonical, so that they can be compared.
fn is_address(text: &str) -> bool {
    text.len() <= ADDRESS_CHARS_MAX
        && text.parse::<IpAddr>().is_ok_and(|address| address.to_string() == text)
}

fn is_name(text: &str) -> bool {
    text.len() <= MEMBER_NAME_CHARS_MAX
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_:".contains(&byte))
}

/// How far a member has come in leaving its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Departure {
    /// The leader moves its vote to the others, and then releases it. If that would lose the majority, it cancels.
    Leaving {
        /// The entry that began it.
        since: LogIndex,
    },
    /// It may destroy its secrets. It gets no vote again, and never counts as a holder of the keys.
    Released,
}

/// The approval that an HSM needs to join.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum JoinPolicy {
    /// The provisioner alone: anyone who runs the control plane can add an HSM and so read keys.
    Automatic,
    /// The owner: the HSM's host bears a certificate under the owner's join key.
    Owner,
    /// This many admins must approve the HSM's fingerprint.
    Quorum {
        /// The number of approvals, at least 1.
        approvals: u32,
    },
}

/// The party that admits a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Endorsement {
    /// The provisioner, under policy `Automatic` and for the cluster's first member.
    Provisioner,
    /// The owner's. The member that lets the new one in has verified it; it is kept in the log.
    Owner {
        /// The owner's certificate for the HSM's host, DER.
        certificate: Vec<u8>,
    },
    /// The admins', as [`crate::Command::ApproveJoin`] left it in the state.
    Admins,
}

/// An HSM that has asked to join and waits for the admins' approval.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinRequest {
    /// The proposed member.
    pub member: Member,
    /// When it asked first, in applied time.
    pub requested_ms: u64,
    /// Admins that have approved.
    pub approvals: BTreeSet<UserId>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::members::member;

    #[test]
    fn an_address_has_one_text() {
        for right in ["127.0.1.10", "::1", "2001:db8::1"] {
            assert!(is_address(right), "{right}");
        }
        for wrong in ["", "127.0.1.10 ", "0:0:0:0:0:0:0:1", "::ffff:7f00:1", "localhost", "1.2.3"] {
            assert!(!is_address(wrong), "{wrong}");
        }
    }

    #[test]
    fn each_part_of_a_member_has_its_range() {
        let right = member(1);
        assert_eq!(right.invalid(), None);
        let wrong = [
            Member { hsm_id: String::new(), ..right.clone() },
            Member { hsm_id: "x".repeat(HSM_ID_CHARS_MAX + 1), ..right.clone() },
            Member { hsm_id: "hsm\n".to_owned(), ..right.clone() },
            Member { address: "nowhere".to_owned(), ..right.clone() },
            Member { port_offset: PORT_OFFSET_MAX + 1, ..right.clone() },
            Member { zone: "a zone".to_owned(), ..right.clone() },
            Member { name: "hsm1.example/x".to_owned(), ..right.clone() },
            Member { name: "x".repeat(MEMBER_NAME_CHARS_MAX + 1), ..right.clone() },
            Member { device_key: Vec::new(), ..right.clone() },
            Member { device_key: vec![1; DEVICE_KEY_BYTES_MAX + 1], ..right.clone() },
            Member { sealing_key: Vec::new(), ..right.clone() },
            Member { sealing_key: vec![1; SEALING_KEY_BYTES_MAX + 1], ..right.clone() },
        ];
        for member in wrong {
            assert!(member.invalid().is_some(), "{member:?}");
        }
        let witness = Member { witness: true, sealing_key: Vec::new(), ..right };
        assert_eq!(witness.invalid(), None);
    }
}
