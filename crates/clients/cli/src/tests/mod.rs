//! Whole commands against an HSM in memory, compared with the outputs that CloudHSM documents.

mod cluster;
mod fake;
mod files;
mod golden;
mod manual;
mod people;
mod replicate;
mod rules;
mod sessions;
mod tools;

/// The smallest DER in the shape of a public key: `MAUwAAMBAA==`.
const PUBLIC_KEY: [u8; 7] = [0x30, 5, 0x30, 0, 3, 1, 0];
const CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----\nAQID\n-----END CERTIFICATE-----\n";
