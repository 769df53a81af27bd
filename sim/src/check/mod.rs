//! Checks on the clients' histories and the HSMs' states.

pub mod linear;
pub mod models;
