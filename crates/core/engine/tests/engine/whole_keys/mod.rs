//! A key is its versions, public halves and certificates.

mod links;
mod model;
mod rights;
mod rotation;
mod support;
