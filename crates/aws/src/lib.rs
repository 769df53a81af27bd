//! AWS's protocols, as the control plane and the KMS gateway both speak them.
//!
//! In: bytes from anyone. Out: the access key that signed them, and a document of bounded size and depth. This crate
//! knows no operation of any service.

#![forbid(unsafe_code)]

pub mod cbor;
pub mod document;
pub mod encoding;
pub mod error;
pub mod http;
pub mod http_client;
pub mod input;
pub mod json;
pub mod page;
pub mod s3;
pub mod sigv4;
pub mod throttle;
pub mod tls;
pub mod xml;
