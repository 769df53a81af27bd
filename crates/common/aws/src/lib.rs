//! AWS's protocols, as server (the control plane, the KMS gateway) and as client (S3, the control plane's API).
//!
//! As a server, it turns bytes from anyone into the access key that signed them and a document of bounded size and
//! depth. It knows no operation of the services that Strongroom offers.
//!
//! - Both sides: [`sigv4`] signs and verifies; [`encoding`], [`timestamp`] and [`xml`] are the text formats.
//! - Server: [`http`] and [`tls`] accept requests, and [`throttle`] limits their rate. [`json`] and [`cbor`] decode a
//!   [`document`], which [`input`] validates. [`page`] has the page tokens, and [`error`] the common errors.
//! - Client: [`http_client`] sends requests, `proxy` chooses their proxy, [`credentials`] finds their access key,
//!   [`profile`] reads the files in `~/.aws`, [`partition`] has AWS's endpoints, and [`s3`] is the client of a bucket.
//!   [`storage`] keeps files in a bucket or in a directory. [`kms`] encrypts and decrypts a seal's key.

#![forbid(unsafe_code)]

pub mod cbor;
pub mod credentials;
pub mod document;
pub mod encoding;
pub mod error;
pub mod http;
pub mod http_client;
pub mod input;
pub mod json;
pub mod kms;
#[cfg(test)]
mod mock_server;
pub mod page;
pub mod partition;
pub mod profile;
mod proxy;
pub mod s3;
pub mod sigv4;
pub mod storage;
pub mod throttle;
pub mod timestamp;
pub mod tls;
mod trusted_certificates;
pub mod xml;

/// Looks up an environment variable.
pub type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

/// This process's [`Environment`]. As in AWS's tools, an empty variable counts as unset.
pub fn env_var(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}
