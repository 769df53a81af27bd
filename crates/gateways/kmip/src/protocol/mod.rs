//! KMIP's encoding and numbers. Nothing here knows of a cluster.

pub(crate) mod enums;
mod item;
pub(crate) mod tag;
pub(crate) mod ttlv;

pub(crate) use item::{Item, Value};
pub(crate) use tag::Tag;
