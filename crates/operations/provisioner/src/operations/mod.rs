//! What an operator does to a cluster besides changing its members: one module for each command.

pub mod accept_loss;
pub mod confirm_clock;
pub mod drill;
pub mod recover;
pub mod renew;
pub mod temporary_cluster;
pub mod zeroise;
