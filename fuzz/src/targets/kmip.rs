//! KMIP's messages.

pub(super) use strongroom_kmip::fuzzing::{request, seeds};
