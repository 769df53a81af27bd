//! The CNG key storage provider: `strongroom_ksp.dll`, by which Windows' own programs (AD CS, IIS,
//! certreq, signtool) use keys in the HSM.
//!
//! In: calls of ncrypt.dll, through a table of functions, with any pointers and from any threads. Out: requests to the
//! HSM, and SECURITY_STATUS values. It must never panic into its caller, take a handle for an address, keep other
//! threads from their keys while it waits for the HSM, or write a password or data to its log.
//!
//! - `abi`: the table, its functions, and everything that touches the caller's memory; nearly all
//!   `unsafe` code is there.
//! - `hsm`: the HSM, reached and logged in to when a program first opens the `provider`.
//! - `key`: a key from its creation over its completion to its use; `public_key`, its public half;
//!   `padding`, from CNG's forms to mechanisms; `property`; `enumeration`; `derivation`, from what two keys have
//!   agreed on.
//! - `algorithm`: the one table of algorithms. `status`: the values that functions return.
//! - `handles`: which object a handle means.
//! - `credentials`: the user to log in as.
//!
//! Only `windows` needs Windows, so the library is built for Linux too, and tested there through the same
//! table.

mod abi;
mod algorithm;
pub mod credentials;
mod derivation;
mod enumeration;
mod handles;
mod hsm;
mod key;
mod padding;
mod property;
mod provider;
mod public_key;
mod status;
#[cfg(windows)]
pub mod windows;

/// Starts the log once, since a caller gets only a status code.
fn start_log() {
    static STARTED: std::sync::Once = std::sync::Once::new();
    STARTED.call_once(|| strongroom_ffi_support::log::start("strongroom-ksp"));
}

/// The provider's names in Windows: that of CloudHSM's Client SDK 5, and that of SDK 3.
pub const NAMES: [&str; 2] = ["CloudHSM Key Storage Provider", "Cavium Key Storage Provider"];
