//! The KMIP gateway: versions 1.0 to 1.4 in binary TTLV over mutual TLS, on a cluster's keys.
//!
//! In: KMIP requests. Out: requests of one crypto user to the HSMs. The gateway has no state. Clients, objects and its CA
//! are that user's records (docs/spec/kmip.md), and an HSM checks their versions with each use of a key.
//!
//! It must never encrypt or sign by itself, show an object outside its group, or keep a key's value.
//!
//! A request goes from `server` through `batch` to its row in `operations`. `protocol` has the encoding and the numbers,
//! `objects` the stored form and the attributes, `clients` who may call, `products` what each product needs,
//! and `authority` and `tls` the certificates.

#![forbid(unsafe_code)]

mod authority;
mod batch;
mod clients;
mod destroyed;
mod error;
mod objects;
mod operations;
mod products;
mod protocol;
mod server;
mod tls;

pub use clients::{ClientCertificate, ClientInfo, KmipOwner, NewClient, read_client_certificate};
pub use destroyed::{DestroyedObject, ObjectSummary};
pub use error::Error;
pub use products::{ClientProduct, ConnectionSettings, PRODUCTS};
pub use server::{BoundGateway, Config};
pub use tls::ServerIdentity;

/// How the names of the CA's, the gateways' and the clients' records begin. A copy of a cluster leaves these out.
pub const CREDENTIAL_RECORD_PREFIXES: [&str; 2] = [authority::RECORD, clients::CLIENTS];

#[doc(hidden)]
pub use batch::fuzzing;

type Cluster = strongroom_gateway::Cluster<error::KmipProtocol>;
type Attempt<'a> = strongroom_gateway::Attempt<'a, error::KmipProtocol>;

/// This machine's time, in seconds since 1970.
fn now() -> i64 {
    strongroom_pki::calendar::now().cast_signed()
}
