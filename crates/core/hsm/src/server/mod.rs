//! The HSM's ports, and what each one does with a request.
//!
//! [`startup`] binds the ports and [`listener`] accepts connections. [`clients`] serves port 2223 and the local socket,
//! and counts requests in [`metrics`]. [`administration`] serves port 2224, with [`status`], [`health`], [`reports`] and
//! [`unlock`]. [`peer_requests`] serves port 2225. [`shares`] divides connections, processors and the disk among users.

mod administration;
mod appliances;
pub(crate) mod clients;
pub(crate) mod health;
pub(crate) mod listener;
mod metrics;
pub(crate) mod owner_requests;
mod peer_requests;
pub(crate) mod refusal;
mod reports;
pub(crate) mod shares;
pub(crate) mod startup;
pub(crate) mod status;
mod supervision;
mod unlock;
