//! Finds out what is wrong with a region, and says how to fix it. It changes nothing.
//!
//! `health` is the one model of problems, and `cures` knows what to print their cures for.
//! [`status`], [`doctor`] and the console's [`inspector`] show it.

#![forbid(unsafe_code)]

mod appliances;
mod backups;
mod cures;
pub mod doctor;
mod health;
pub mod inspector;
mod member_cures;
mod names;
#[cfg(test)]
mod runbook_tests;
pub mod status;
mod urgency;
mod zones;
