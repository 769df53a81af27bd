//! The agent of a host: a machine that runs HSMs for a control plane elsewhere.
//!
//! It can't administer those HSMs, because it has no key that they accept. The control plane's side of the protocol is
//! the provisioner's `driver`.
//!
//! ```text
//! DIR/agent.crt, .key   its identity
//! DIR/control.json      the fingerprint of its control plane's certificate
//! DIR/listen.json       where it listens
//! DIR/token.json        the valid enrolment token
//! DIR/hsms/hsm-…/       each HSM's data
//! DIR/supervised/hsm-…  how to start an HSM that should run
//! ```
//!
//! Read [`token`] first, then [`enrolment`] and [`server`]. `supervision` starts and stops the HSMs, and `resolve`
//! turns names into addresses.

#![forbid(unsafe_code)]

pub mod enrolment;
mod resolve;
pub mod server;
mod supervision;
pub mod token;
