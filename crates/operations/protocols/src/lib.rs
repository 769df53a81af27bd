//! The protocols by which a cluster's HSMs are run from another machine: that of a [`server`] on port 2226, and that of a
//! host's [`agent`].
//!
//! It has their messages and framing, for both sides, and opens no connection. [`message_kinds`] reads a released
//! version's words.

#![forbid(unsafe_code)]

pub mod agent;
pub mod appliance;
pub mod deadline_stream;
pub mod message_kinds;
pub mod server;
