//! The store as its users see it.

mod any_order;
mod audit;
mod common;
mod salvage;
mod snapshot;
mod store;
