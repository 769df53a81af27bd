//! Objects: how they are made, found, restricted, rotated and replicated.

mod attest;
pub(crate) mod compatibility;
pub(crate) mod copy;
pub(crate) mod create;
pub(crate) mod der;
pub(crate) mod extended;
pub(crate) mod finite_field;
pub(crate) mod leases;
mod lifecycle;
pub(crate) mod links;
pub(crate) mod material;
pub(crate) mod objects;
pub(crate) mod records;
pub(crate) mod replicate;
mod rescue;
pub(crate) mod rotation;
pub(crate) mod rules;
pub(crate) mod scheduled_rotation;
pub(crate) mod search;
pub(crate) mod template;
mod whole_key;
