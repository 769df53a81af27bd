//! The guards against the known attacks on PKCS#11 tokens, each with a switch for its own test.
//!
//! An attack that is refused proves little: it may be written wrong. So each test runs the published
//! attack twice, against the product and against one without the guard, where it must succeed
//! (`docs/manual/reference/attacks.md`). [`without`] takes a guard away from the thread that calls it, while one
//! closure runs. Nothing that ships calls it: `cargo xtask verify` refuses a mention of it outside of
//! tests, and no message, file, argument or variable leads here.

use std::cell::Cell;

/// One guard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttackGuard {
    /// The value of a sensitive or unextractable key is not read.
    Sensitive,
    /// A key whose CKA_EXTRACTABLE is false is not wrapped.
    Extractable,
    /// A key whose CKA_WRAP_WITH_TRUSTED is true, or that is trusted itself, is wrapped by trusted keys
    /// only.
    WrapWithTrusted,
    /// An admin sets CKA_TRUSTED, and nobody else.
    TrustedByAdmin,
    /// A trusted secret key wraps and unwraps, and does nothing else.
    TrustedUse,
    /// A trusted key's usages don't change.
    TrustedSettings,
    /// CKA_SENSITIVE, CKA_EXTRACTABLE, CKA_WRAP_WITH_TRUSTED and others change in one direction.
    OneWay,
    /// A key inherits protection from a trusted unwrapping key, from a base key that only trusted keys may wrap, and in a wallet from its parent.
    Inheritance,
    /// Keys belong to their owner.
    Ownership,
    /// A wrapping mechanism that could serve to decrypt needs a key that may decrypt.
    Oracles,
    /// The quorum, policy and limits of a key bind the wallet keys that are derived from it.
    Ancestry,
    /// HKDF does not compute an unreadable seed's master key.
    SeedSecrecy,
    /// An expired token opens no login.
    TokenExpiry,
    /// A login is renewed within its binding's maximum age.
    LoginMaxAge,
    /// A login ends with its binding.
    BindingRemoval,
    /// A transfer needs the `key-management` quorum of each key that it moves.
    TransferQuorum,
    /// A wallet's account key binds its children after a transfer has parted it from the seed.
    TransferredWallets,
    /// A request runs only the operation, and with the arguments, that it was filed for.
    RequestArguments,
    /// Only its requester runs a request.
    RequestRequester,
    /// A request's statement names its cluster, and differs from every other.
    RequestIdentity,
    /// A request runs once.
    RequestSingleUse,
    /// A request's approvals are counted again when it runs.
    RequestApprovals,
    /// A named approver votes with the key that it had when it was named.
    PinnedApproverKeys,
    /// A request lists the rights and votes that it gives.
    ShownEffects,
    /// A request whose effects have changed does not run.
    ApprovedEffects,
    /// A password alone does not change a signing key.
    KeyEnrolment,
    /// Enforced requests need the `cluster` quorum too.
    WeakestQuorum,
    /// Other deletions don't displace a deleted key that has a quorum or was in use.
    ProtectedDeletions,
    /// A rescue can restore a live key's settings.
    SettingsRescue,
    /// An admin's own key ends a lock-out.
    OwnKeyUnlock,
    /// A leaver destroys its secrets only when the log has released it. The simulation tests this guard and the next.
    ReleaseBeforeDestruction,
    /// A distrusted member's receipt does not keep the cluster's key.
    DistrustedReceipt,
}

thread_local! {
    static TAKEN_AWAY: Cell<u64> = const { Cell::new(0) };
}

/// Whether a guard is active. It always is, except in its own test.
#[must_use]
pub fn is_enforced(guard: AttackGuard) -> bool {
    TAKEN_AWAY.get() & bit(guard) == 0
}

/// Runs `attack` on this thread without a guard. For tests.
pub fn without<T>(guard: AttackGuard, attack: impl FnOnce() -> T) -> T {
    struct RestoreOnDrop(u64);
    impl Drop for RestoreOnDrop {
        fn drop(&mut self) {
            TAKEN_AWAY.set(self.0);
        }
    }
    let before = TAKEN_AWAY.get();
    let _put_back = RestoreOnDrop(before);
    TAKEN_AWAY.set(before | bit(guard));
    attack()
}

const fn bit(guard: AttackGuard) -> u64 {
    1 << guard as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_guard_is_away_for_one_closure_on_one_thread() {
        let elsewhere = || std::thread::spawn(|| is_enforced(AttackGuard::OneWay)).join().unwrap();
        without(AttackGuard::OneWay, || {
            assert!(!is_enforced(AttackGuard::OneWay));
            assert!(is_enforced(AttackGuard::Sensitive));
            assert!(elsewhere());
        });
        assert!(is_enforced(AttackGuard::OneWay));
        let panics = || without(AttackGuard::OneWay, || panic!("on purpose"));
        assert!(std::panic::catch_unwind(panics).is_err());
        assert!(is_enforced(AttackGuard::OneWay));
    }
}
