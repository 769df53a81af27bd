//! Clients, their connections, and session objects that outlive an HSM.

pub(crate) mod attach;
pub(crate) mod budget;
pub(crate) mod clients;
pub(crate) mod failover;
pub(crate) mod masked_objects;
pub(crate) mod objects;
