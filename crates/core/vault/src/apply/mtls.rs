//! Trust anchors of client certificates, and whether clients must have one.

use super::cluster::ADMIN;
use super::{Reply, bad};
use crate::codec::{self, RecordKey};
use crate::limits::{TRUST_ANCHOR_BYTES_MAX, TRUST_ANCHORS_MAX};
use crate::refusal::{failed, prohibited};
use crate::{Action, Outcome, Principal, State};

impl State {
    pub(super) fn register_trust_anchor(&mut self, who: &Principal, certificate: String) -> Reply {
        self.require_cloudhsm()?;
        self.authorise(who, &Action::Govern)?;
        if certificate.is_empty() || certificate.len() > TRUST_ANCHOR_BYTES_MAX {
            return Err(bad("the trust anchor with its chain must be 1 to 6,980 bytes long"));
        }
        let mut mtls = self.mtls.clone().unwrap_or_default();
        if mtls.anchors.values().any(|there| *there == certificate) {
            return Err(bad("the trust anchor is registered already"));
        }
        if mtls.anchors.len() >= TRUST_ANCHORS_MAX {
            return Err(failed("two trust anchors are registered already: deregister one first"));
        }
        let reference = mtls.next;
        mtls.next = reference
            .checked_add(1)
            .ok_or_else(|| failed("no trust anchor references are left"))?;
        mtls.anchors.insert(reference, certificate);
        self.changes.put(RecordKey::Mtls, codec::encode_mtls(&mtls));
        self.mtls = Some(mtls);
        Ok(Outcome::TrustAnchorRegistered(reference))
    }

    pub(super) fn deregister_trust_anchor(&mut self, who: &Principal, reference: u32) -> Reply {
        self.authorise(who, &Action::Govern)?;
        let mut mtls = self.mtls.clone().unwrap_or_default();
        if mtls.anchors.remove(&reference).is_none() {
            return Err(bad(format!("no trust anchor has the reference {reference:#04x}")));
        }
        // Nobody could connect any more, not even to set the level.
        if mtls.enforced && mtls.anchors.is_empty() {
            return Err(prohibited(
                "cannot deregister the last trust anchor while mTLS is enforced: set the enforcement level to \
                 none first",
            ));
        }
        self.changes.put(RecordKey::Mtls, codec::encode_mtls(&mtls));
        self.mtls = Some(mtls);
        Ok(Outcome::Done)
    }

    /// "Only by the user literally named `admin`, only over an mTLS connection". The engine checks the connection.
    pub(super) fn set_mtls_enforcement(&mut self, who: &Principal, enforced: bool) -> Reply {
        self.require_cloudhsm()?;
        self.authorise(who, &Action::Govern)?;
        if who.user() != Some(ADMIN) {
            return Err(prohibited("only the user `admin` may set the mTLS enforcement level"));
        }
        let mut mtls = self.mtls.clone().unwrap_or_default();
        if enforced && mtls.anchors.is_empty() {
            return Err(prohibited(
                "register a trust anchor first, or enforcing mTLS would lock everyone out",
            ));
        }
        mtls.enforced = enforced;
        self.changes.put(RecordKey::Mtls, codec::encode_mtls(&mtls));
        self.mtls = Some(mtls);
        Ok(Outcome::Done)
    }
}
