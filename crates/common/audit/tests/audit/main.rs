//! Exported logs and their verifier.

mod vectors;
mod verify;
