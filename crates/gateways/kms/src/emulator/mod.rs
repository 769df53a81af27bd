//! What only an emulator has: an account for tests, which believes every caller.
//!
//! `identity` says who a request acts as, and `sts` hands out sessions. `seed` reads and applies the seed file of
//! local-kms, which `yaml` parses. None of this may run for an account that is no emulator.

mod identity;
pub(crate) mod local_kms;
mod seed;
mod sts;
mod yaml;

pub(crate) use identity::{Identity, Session};
pub use seed::Seed;
pub(crate) use sts::STS;
