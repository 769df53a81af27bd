//! PINs: a user name and a password in one secret.

use strongroom_wire::message::{Personality, Role};

use crate::{Error, pkcs11::CKR_PIN_INCORRECT};

/// The user and the password in a PIN of CloudHSM's form, `user:password`: the first colon separates
/// them, as user names have none.
#[must_use]
pub fn user_and_password(pin: &[u8]) -> Option<(&str, &[u8])> {
    let colon = pin.iter().position(|&byte| byte == b':')?;
    Some((std::str::from_utf8(&pin[..colon]).ok()?, &pin[colon + 1..]))
}

/// Refuses an impossible password without trying it, since each attempt counts.
///
/// # Errors
/// CKR_PIN_INCORRECT, with the likely cause.
pub(crate) fn check_possible(personality: Personality, password: &[u8]) -> Result<(), Error> {
    let text = std::str::from_utf8(password);
    if personality != Personality::CloudHsm
        || text.is_ok_and(|text| !text.chars().any(char::is_control))
    {
        return Ok(());
    }
    let what = if text.is_ok() {
        "contains a control character, such as a line ending from a Windows file"
    } else {
        "is not UTF-8 text"
    };
    Err(Error::caller(
        CKR_PIN_INCORRECT,
        format!("invalid password, not sent to the HSM: it {what}"),
    ))
}

/// The user names of personality `token`.
#[must_use]
pub fn token_user(role: Role) -> &'static str {
    if role == Role::Admin { "so" } else { "user" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_no_password_can_be_is_refused_with_the_cause() {
        let check = |password| check_possible(Personality::CloudHsm, password);
        assert!(check(b"password").is_ok() && check("Passwört".as_bytes()).is_ok());
        assert!(check(b"password\r").unwrap_err().to_string().contains("Windows"));
        assert!(check(b"passw\xf6rt").unwrap_err().to_string().contains("UTF-8"));
        // A token's PIN is any bytes.
        assert!(check_possible(Personality::Token, b"1234\r").is_ok());
    }

    #[test]
    fn a_pin_is_split_at_its_first_colon() {
        assert_eq!(user_and_password(b"alice:pass:word"), Some(("alice", &b"pass:word"[..])));
        assert_eq!(user_and_password(b"password"), None);
        assert_eq!(user_and_password(b"\xff:password"), None);
    }
}
