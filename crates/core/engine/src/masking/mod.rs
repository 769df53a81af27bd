//! The contents of objects, sealed for storage and cached in the clear.

pub(crate) mod backup_check;
pub(crate) mod cache;
pub(crate) mod content;
pub(crate) mod mask;
pub(crate) mod remask;
pub(crate) mod secrets;
