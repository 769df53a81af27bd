//! Logins without a password: by a platform's token (an OIDC JWT), or by a key.
//!
//! - `jwt`, `key_set`: the parsers of tokens and of issuers' keys.
//! - `verification`: from a proof to its binding, and what a refusal costs its sender.
//! - `login`: logins, their maximum age, and KMS roles.
//! - `management`: the requests that list and change issuers and bindings.
//! - `fetches`: issuers' keys that the server fetches.
//!
//! Never: a write for a proof that is refused, a count towards a lock-out, or a token in a log.

pub(crate) mod fetches;
pub(crate) mod jwt;
pub(crate) mod key_set;
pub(crate) mod login;
pub(crate) mod management;
pub(crate) mod verification;
