//! The steps that are the same wherever the HSMs run.

use std::fmt;

use strongroom_description::HsmDescription;
use strongroom_wire::admin::RemoveHsm;

use crate::step::list;

/// An HSM of the description.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberTarget {
    /// `hsm-…`.
    pub hsm_id: String,
    /// Its server's name or its address, for messages.
    pub place: String,
}

/// One call to an HSM or to its driver.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "each variant explains its fields")]
pub enum MemberStep {
    /// Send the cluster a request through one member.
    Request { via: MemberTarget, request: ClusterRequest },
    /// Tell a member where these others have moved. An HSM announces its new address through the log, which it can't do if
    /// all have moved at once.
    UpdateAddresses { to: MemberTarget, moved: Vec<MemberTarget> },
    /// Say that these members have the cluster's state.
    ConfirmReady(Vec<MemberTarget>),
    /// Have an HSM get its release, and send its clients away.
    PrepareLeave(MemberTarget),
    /// Stop and erase an HSM that is no longer a member. A server that does not respond stays as it is.
    Erase(MemberTarget),
    /// Report the log's level, and the highest that all HSMs know.
    ReportLevel { level: u32, known: u32 },
}

/// What any member can do for the cluster.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "each variant explains its fields")]
pub enum ClusterRequest {
    /// Admit a waiting HSM. If it `is_endorsed`, the owner signs for it.
    Admit { hsm: MemberTarget, is_endorsed: bool },
    /// Tell a member that was away who the others are now.
    Reintroduce(MemberTarget),
    /// Remove a member.
    Remove { hsm: MemberTarget, receipt: ReceiptRule },
    /// Raise the log to the highest level that all HSMs have reported.
    RaiseLevel,
}

/// Whether a leaver confirms that it has destroyed its secrets. Without that, the cluster makes a new key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReceiptRule {
    /// It stays a member unless it does.
    Required,
    /// It is asked, and removed anyway.
    Optional,
    /// It is not asked.
    Rejected,
}

impl ReceiptRule {
    /// The request that removes this HSM.
    pub fn request(self, hsm_id: &str) -> RemoveHsm {
        // In every version, an HSM that is given an invalid receipt asks for no other.
        let receipt = if self == Self::Rejected { vec![0] } else { Vec::new() };
        RemoveHsm { hsm_id: hsm_id.to_owned(), force: self != Self::Required, receipt }
    }
}

impl From<&HsmDescription> for MemberTarget {
    fn from(hsm: &HsmDescription) -> Self {
        Self { hsm_id: hsm.hsm_id.clone(), place: hsm.whereabouts() }
    }
}

impl MemberTarget {
    pub(crate) fn all<'a>(hsms: impl IntoIterator<Item = &'a HsmDescription>) -> Vec<Self> {
        hsms.into_iter().map(Self::from).collect()
    }
}

impl fmt::Display for MemberTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.place)
    }
}

impl fmt::Display for MemberStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Request { request, .. } => request.fmt(f),
            Self::UpdateAddresses { to, .. } => write!(f, "tell {to} the new addresses"),
            Self::ConfirmReady(all) => write!(f, "wait for the cluster's state on {}", list(all)),
            Self::PrepareLeave(hsm) => write!(f, "have {hsm} send its clients to the others"),
            Self::Erase(hsm) => write!(f, "ERASE {hsm}, if {} still answers there", hsm.hsm_id),
            Self::ReportLevel { .. } => f.write_str("report the log's level"),
        }
    }
}

impl fmt::Display for ClusterRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Admit { hsm, .. } => write!(f, "admit {hsm}, which then gets all keys"),
            Self::Reintroduce(hsm) => write!(f, "send {hsm} the current member list"),
            Self::Remove { hsm, .. } => {
                write!(f, "REMOVE {} on {hsm} from the cluster", hsm.hsm_id)
            }
            Self::RaiseLevel => {
                f.write_str("RAISE the log to the highest level that all HSMs know")
            }
        }
    }
}
