//! What the engine needs from its process in order to serve clients. A witness has none of it.
//!
//! [`engine_host`], [`engine_keys`] and [`failed_logins`] implement the engine's traits. [`audit`] keeps the audit log,
//! [`ownership`] handles the owner's certificates, and [`client_tls`] issues the certificate that clients see.

pub(crate) mod audit;
pub(crate) mod client_tls;
pub(crate) mod engine_host;
pub(crate) mod engine_keys;
pub(crate) mod failed_logins;
pub(crate) mod ownership;
#[cfg(test)]
pub(crate) mod testing;
