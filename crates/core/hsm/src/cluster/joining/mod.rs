//! How an HSM comes into a cluster.
//!
//! ```text
//! provisioner ── DeviceInfo ──▶ new HSM                 who are you, under your device key
//! provisioner ── Join ────────▶ new HSM                 whose welcome to take
//! provisioner ── AddHsm ──────▶ a member                its statement, and the owner's word for it
//!                 member: checks the policy, AddMember in the log
//!                 member ── Welcome (2225) ──▶ new HSM  the cluster's secrets, sealed to it
//! ```
//! You can repeat each step, or all of them, after a crash at any point. An HSM without cluster secrets answers only
//! its provisioner and the members in its invitation.

mod admission;
mod endorsement;
mod welcome;

pub(crate) use admission::{admit, peer_member};
pub(crate) use endorsement::check_endorsement;
pub(crate) use welcome::accept_welcome;
