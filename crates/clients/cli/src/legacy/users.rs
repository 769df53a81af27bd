//! Users under the names that the older tools have for roles.

use strongroom_client::Call as _;
use strongroom_wire::message::{Role, UserReply};

use crate::commands::Session;
use crate::error::{Result, usage};

/// The name of a role. The first admin is the primary officer, with the rights of any other.
pub(crate) fn type_name(user: &UserReply) -> &'static str {
    match user.role() {
        Role::UnactivatedAdmin => "PRECO",
        Role::Admin if user.id == 1 => "PCO",
        Role::Admin => "CO",
        Role::CryptoUser => "CU",
        Role::ApplianceUser => "AU",
        // The older tools have no name for an auditor.
        Role::Auditor | Role::Unspecified => "-",
    }
}

/// A flag as the user list shows it.
pub(crate) fn yes(is_so: bool) -> &'static str {
    if is_so { "YES" } else { "NO" }
}

/// The role of a name.
pub(crate) fn role(name: &str) -> Result<Role> {
    match name.to_uppercase().as_str() {
        "PRECO" => Ok(Role::UnactivatedAdmin),
        "PCO" | "CO" => Ok(Role::Admin),
        "CU" => Ok(Role::CryptoUser),
        "AU" => Ok(Role::ApplianceUser),
        _ => Err(usage!("{name} is not a user type: expected CO, PCO, PRECO, CU or AU")),
    }
}

impl Session {
    /// All users.
    pub(crate) fn users(&mut self) -> Result<Vec<UserReply>> {
        Ok(self.list_users()?.users)
    }
}
