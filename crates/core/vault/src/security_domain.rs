//! A security domain: people who together can open a cluster's backups, and nobody else can.
//!
//! Each of them has a share of the domain's key, sealed to their own; a threshold of shares rebuilds the key. The HSM
//! that makes the key forgets it once the shares are sealed.

use std::collections::BTreeSet;

use aws_lc_rs::digest::{SHA256, digest};

use crate::limits::{
    DOMAIN_HOLDERS_MAX, DOMAIN_SHARE_BYTES_MAX, HOLDER_KEY_BYTES_MAX, SEALING_KEY_BYTES_MAX,
};

/// The key holders who can open the cluster's backups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecurityDomain {
    /// The key that backups are sealed to.
    pub public_key: Vec<u8>,
    /// The number of holders needed.
    pub threshold: u32,
    /// The holders of shares.
    pub holders: Vec<ShareHolder>,
}

/// Somebody who has a share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareHolder {
    /// SubjectPublicKeyInfo, DER.
    pub public_key: Vec<u8>,
    /// The share, sealed to it.
    pub share: Vec<u8>,
}

impl SecurityDomain {
    /// The domain's id: the first half of its key's SHA-256.
    #[must_use]
    pub fn id(&self) -> [u8; 16] {
        let mut id = [0; 16];
        id.copy_from_slice(&digest(&SHA256, &self.public_key).as_ref()[..16]);
        id
    }

    /// The reason why it is invalid, if any.
    pub(crate) fn invalid(&self) -> Option<&'static str> {
        let within = |bytes: &[u8], max| !bytes.is_empty() && bytes.len() <= max;
        let sound = |holder: &ShareHolder| {
            within(&holder.public_key, HOLDER_KEY_BYTES_MAX)
                && within(&holder.share, DOMAIN_SHARE_BYTES_MAX)
        };
        let keys: BTreeSet<_> = self.holders.iter().map(|holder| &holder.public_key).collect();
        if !(2..=DOMAIN_HOLDERS_MAX).contains(&self.holders.len()) {
            Some("a security domain needs 2 to 20 key holders")
        } else if !(2..=self.holders.len()).contains(&(self.threshold as usize)) {
            Some("the threshold must be from 2 to the number of key holders")
        } else if keys.len() != self.holders.len() {
            // One holder with two shares would count as two.
            Some("the same key holder was given twice")
        } else if !within(&self.public_key, SEALING_KEY_BYTES_MAX)
            || !self.holders.iter().all(sound)
        {
            Some("a key or a share of the security domain has a wrong length")
        } else {
            None
        }
    }
}
