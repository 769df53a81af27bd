//! The client against fake HSMs: trust, retries, logins, failover, and starting a local HSM.

mod batches;
mod fake;
mod folder;
mod key_sequence;
mod load_balancer;
mod local;
mod login;
mod pins;
mod pki;
mod proxied;
mod retry;
mod session_objects;
mod tls;
mod trust;
