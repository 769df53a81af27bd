//! The secret of an access key: wiped when dropped, and never printed.

use std::sync::{Arc, Mutex, PoisonError};

use aws_lc_rs::hmac;
use serde::Deserialize;
use zeroize::Zeroizing;

/// The secret of an access key.
#[derive(Clone, Deserialize)]
#[serde(from = "String")]
pub struct SecretAccessKey {
    text: Zeroizing<String>,
    /// Deriving a signing key takes four HMACs, and its scope lasts a day.
    last: Arc<Mutex<Option<ScopedKey>>>,
}

struct ScopedKey {
    scope: String,
    key: Arc<hmac::Key>,
}

impl From<String> for SecretAccessKey {
    fn from(text: String) -> Self {
        Self { text: Zeroizing::new(text), last: Arc::default() }
    }
}

impl SecretAccessKey {
    /// The secret as bytes.
    pub fn bytes(&self) -> &[u8] {
        self.text.as_bytes()
    }

    /// The secret as text.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The key that signs in a scope: `DAY/REGION/SERVICE/aws4_request`.
    pub(super) fn signing_key(&self, scope: &str) -> Arc<hmac::Key> {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(last) = last.as_ref().filter(|last| last.scope == scope) {
            return Arc::clone(&last.key);
        }
        let first = Zeroizing::new([b"AWS4", self.bytes()].concat());
        let mut key = hmac::Key::new(hmac::HMAC_SHA256, &first);
        for part in scope.split('/') {
            key = hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&key, part.as_bytes()).as_ref());
        }
        Arc::clone(&last.insert(ScopedKey { scope: scope.to_owned(), key: key.into() }).key)
    }

    /// Copies a secret.
    pub fn of(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl std::fmt::Debug for SecretAccessKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret(…)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kept_signing_key_serves_only_its_own_scope() {
        let mac = |secret: &SecretAccessKey, scope| {
            hmac::sign(&secret.signing_key(scope), b"request").as_ref().to_vec()
        };
        let (used, today) = (SecretAccessKey::of("secret"), "20261224/here/kms/aws4_request");
        for scope in [today, today, "20261225/here/kms/aws4_request", today] {
            assert_eq!(mac(&used, scope), mac(&SecretAccessKey::of("secret"), scope));
        }
    }
}
