//! Compares the acknowledged key pairs with those that the HSMs have.

use std::collections::BTreeSet;

use cryptoki_sys::{CKM_ECDSA, CKO_PRIVATE_KEY, CKO_PUBLIC_KEY};

use crate::Module;

/// The labels of P-256 pairs, by the result that their applications got.
#[derive(Default)]
pub struct AcknowledgedKeys {
    /// The pairs that were made, including those deleted later.
    pub made: BTreeSet<String>,
    /// The pairs that were deleted.
    pub deleted: BTreeSet<String>,
    /// Calls that ended in an error: done or not, but not half done.
    pub unknown: BTreeSet<String>,
}

impl AcknowledgedKeys {
    /// Compares it with all private keys whose labels are `ours`.
    ///
    /// # Panics
    /// If a pair is lost, back, there twice, half there or does not sign, or if nobody was told of it.
    pub fn compare(&self, module: &Module, ours: impl Fn(&str) -> bool) {
        let session = module.session().expect("a session");
        let mut found = BTreeSet::new();
        for private in module.find(session, CKO_PRIVATE_KEY, "").expect("a search") {
            let label = module.label(session, private).expect("a label");
            if !ours(&label) {
                continue;
            }
            if !self.unknown.contains(&label) {
                let publics = module.find(session, CKO_PUBLIC_KEY, &label).expect("a search");
                assert_eq!(publics.len(), 1, "{label} is half there");
                let mut signature = [0; 64];
                let length = module
                    .sign(session, CKM_ECDSA, private, &[7; 32], &mut signature)
                    .unwrap_or_else(|e| panic!("{label} is there and does not sign: {e}"));
                module
                    .verify(session, CKM_ECDSA, publics[0], &[7; 32], &signature[..length])
                    .unwrap_or_else(|e| panic!("{label}'s halves do not belong together: {e}"));
            }
            assert!(found.insert(label.clone()), "{label} is there twice: made twice");
        }
        let kept: BTreeSet<&String> = self.made.difference(&self.deleted).collect();
        let lost: Vec<_> =
            kept.iter().filter(|l| !found.contains(**l) && !self.unknown.contains(**l)).collect();
        assert!(lost.is_empty(), "acknowledged and lost: {lost:?}");
        let back: Vec<_> = self.deleted.intersection(&found).collect();
        assert!(back.is_empty(), "deleted and back: {back:?}");
        let never: Vec<_> =
            found.iter().filter(|l| !kept.contains(l) && !self.unknown.contains(*l)).collect();
        assert!(never.is_empty(), "nobody was told of {never:?}");
    }
}
