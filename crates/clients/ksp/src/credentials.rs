//! Finds the crypto user in the account's stored credentials or in its environment.
//!
//! Windows keeps credentials for each account, encrypted (DPAPI): a service's are only its own account's.
//! The environment is the other way that CloudHSM has, and the only one elsewhere.

use zeroize::Zeroizing;

/// The name of the credential, and of the variable that has both as `user:password`.
pub const NAME: &str = "CLOUDHSM_PIN";

/// A crypto user with its password, which is wiped.
pub struct Credentials {
    /// The name.
    pub user: String,
    /// The password.
    pub password: Zeroizing<String>,
}

/// Finds this account's credentials.
///
/// # Errors
/// If there are none. The message says what to do.
pub fn find() -> Result<Credentials, String> {
    #[cfg(windows)]
    if let Some(stored) = crate::windows::credentials(NAME) {
        return Ok(stored);
    }
    let pin = std::env::var(NAME).map(Zeroizing::new).map_err(|_| {
        format!(
            "this account has no credentials for the HSM: run set_cloudhsm_credentials as the account \
             that uses the key, or set {NAME} to user:password"
        )
    })?;
    // The first colon separates: user names have none.
    let (user, password) =
        pin.split_once(':').ok_or_else(|| format!("{NAME} must be user:password"))?;
    Ok(Credentials { user: user.to_owned(), password: Zeroizing::new(password.to_owned()) })
}
