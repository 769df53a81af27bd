//! Users, passwords, logins and quorums.

pub(crate) mod cut_off_logins;
pub(crate) mod idle_logins;
pub(crate) mod login;
pub(crate) mod password;
pub(crate) mod password_cache;
pub(crate) mod quorum;
mod refunds;
mod remembered_logins;
pub(crate) mod ticket;
pub(crate) mod token;
mod unlock;
pub(crate) mod users;
