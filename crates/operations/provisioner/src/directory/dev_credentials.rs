//! The content of `dev-credentials`.

use serde::{Deserialize, Serialize};
use zeroize::{Zeroize, ZeroizeOnDrop};

/// `dev-credentials`: passwords that `up` made at random.
#[derive(Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
pub struct DevCredentials {
    /// The first admin.
    pub admin: Login,
    /// The owner of the keys.
    pub crypto_user: Login,
    /// The crypto user's PIN, as PKCS#11 wants it: `user:password`.
    pub pin: String,
}

/// A user and a password.
#[derive(Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
pub struct Login {
    /// The name.
    pub user: String,
    /// In plaintext.
    pub password: String,
}
