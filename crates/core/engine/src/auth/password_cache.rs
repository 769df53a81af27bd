//! Remembers passwords that this HSM has verified, so that the next login needs an HMAC and not a memory-hard hash.
//!
//! The cache replaces only the hash. An attempt is charged durably before the cache is asked, and a password that is not
//! in it gets the full hash. So a guesser learns nothing sooner, and nothing for free. Nothing here reaches a disk.

use std::collections::HashMap;
use std::sync::{Mutex, OnceLock};

use strongroom_crypto::constant_time;
use strongroom_crypto::memory::LockedBytes;
use strongroom_crypto::symmetric::hmac_sha256;
use strongroom_vault::{PasswordVerifier, State, User, UserId};
use strongroom_wire::limits::LOGIN_FAILURES_MAX;
use zeroize::Zeroizing;

use crate::auth::password::PasswordMatch;
use crate::lock;

const KEY_BYTES: usize = 32;

type PasswordMac = Zeroizing<[u8; 32]>;

/// The MACs of users' verified passwords.
#[derive(Default)]
pub(crate) struct PasswordCache {
    /// Made at the first login. Without locked memory there is no cache.
    key: OnceLock<Option<LockedBytes>>,
    /// Boxed, so that a growing table leaves no copies behind.
    users: Mutex<HashMap<UserId, Box<VerifiedPasswords>>>,
}

#[derive(Default)]
struct VerifiedPasswords {
    epoch: u64,
    current: Option<PasswordMac>,
    previous: Option<PasswordMac>,
}

impl PasswordCache {
    /// Which of the user's passwords this is, if it was verified before.
    pub(crate) fn find(&self, user: &User, password: &[u8]) -> Option<PasswordMatch> {
        let users = lock(&self.users);
        let verified = users.get(&user.id)?;
        let is = |which, kept: &Option<PasswordMac>| {
            let macs = kept.as_ref().zip(self.mac(user, which, password));
            macs.is_some_and(|(kept, given)| constant_time::equal(&**kept, &*given))
                .then_some(which)
        };
        is(PasswordMatch::Current, &verified.current)
            .or_else(|| is(PasswordMatch::Previous, &verified.previous))
    }

    /// Remembers a password that the hash has found to be `which` of the user's.
    pub(crate) fn insert(&self, user: &User, which: PasswordMatch, password: &[u8]) {
        let Some(mac) = self.mac(user, which, password) else { return };
        let mut users = lock(&self.users);
        let verified = users.entry(user.id).or_default();
        if verified.epoch != user.epoch {
            **verified = VerifiedPasswords { epoch: user.epoch, ..VerifiedPasswords::default() };
        }
        match which {
            PasswordMatch::Current => verified.current = Some(mac),
            _ => verified.previous = Some(mac),
        }
    }

    /// Forgets the users who are deleted or locked, or have a new password.
    pub(crate) fn sweep(&self, state: &State, now_ms: u64) {
        lock(&self.users).retain(|id, verified| {
            state.user(*id).is_some_and(|user| {
                user.epoch == verified.epoch && user.settled_failures(now_ms) < LOGIN_FAILURES_MAX
            })
        });
    }

    pub(crate) fn len(&self) -> usize {
        lock(&self.users).len()
    }

    /// It covers the verifier, so an entry is useless from the moment that the password changes, before any sweep.
    fn mac(&self, user: &User, which: PasswordMatch, password: &[u8]) -> Option<PasswordMac> {
        let PasswordVerifier(verifier) = match which {
            PasswordMatch::Current => user.verifier.as_ref()?,
            PasswordMatch::Previous => &user.previous.as_ref()?.verifier,
            PasswordMatch::Neither => return None,
        };
        let key = self.key.get_or_init(|| {
            let mut key = LockedBytes::zeroed(KEY_BYTES).ok()?;
            strongroom_crypto::random(key.as_mut_bytes()).ok().map(|()| key)
        });
        let input =
            Zeroizing::new([&verifier.len().to_le_bytes(), &verifier[..], password].concat());
        Some(Zeroizing::new(hmac_sha256(key.as_ref()?.as_bytes(), &input)))
    }
}
