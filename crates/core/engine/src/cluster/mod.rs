//! This HSM among the others: topology, policies, and contact with the majority.

pub(crate) mod access;
pub(crate) mod barrier;
pub(crate) mod contact;
pub(crate) mod governance;
pub(crate) mod host;
pub(crate) mod security_domain;
pub(crate) mod time;
