//! The PKCS#11 module: `libstrongroom_pkcs11.so`, a C interface over the client.
//!
//! In: calls of PKCS#11 2.40 and 3.0 from any program, with any pointers, from any threads, before and after forks.
//! Out: requests to the HSM, and CKR_ values. It must never panic into its caller, trust a pointer that it could check,
//! hold a lock over a fork, run after C_Finalize, start a thread, or write a PIN, a key or data to its log.
//!
//! | module | what it is about |
//! |---|---|
//! | `abi` | The C functions, and all that touches the caller's memory. Nearly all `unsafe` code is here. |
//! | `module`, `hsm`, `error` | The state between C_Initialize and C_Finalize, the HSM as a trait, and CKR_ values. |
//! | `general`, `slot`, `session`, `login`, `object`, `profile` | The standard's chapters on management. |
//! | `softhsm2` | The slots of that personality, which come from SoftHSM2's token directory. |
//! | `operation`, `operation_state` | A session's active operations, and saving a digest's state. |
//! | `encrypt`, `cipher`, `message_encrypt`, `digest`, `dual`, `random` | Encryption, digests and random numbers. |
//! | `sign`, `verify`, `recover`, `message_sign` | Signatures and MACs. |
//! | `sign_batch` | Our own functions for many signatures from one thread. |
//! | `key`, `authenticated_wrap` | Generating, wrapping and deriving keys. |
//! | `mechanism`, `kdf`, `template` | Conversions from C's form to the wire's. |
//! | `return_codes` | SoftHSM2's codes, for personality `softhsm2`. |
//! | `key_info`, `attribute_cache` | Caches of keys and of search results. |
//!
//! `fork`, `lock` and `log` come from `strongroom-ffi-support`, which the client libraries share.

mod abi;
mod attribute_cache;
mod authenticated_wrap;
mod bip32;
mod cipher;
mod digest;
mod dual;
mod encrypt;
mod error;
#[cfg(test)]
mod fake;
mod general;
mod handle_map;
mod hsm;
mod kdf;
mod key;
mod key_info;
mod login;
mod mechanism;
mod message_encrypt;
mod message_sign;
mod module;
mod object;
mod operation;
mod operation_state;
mod profile;
mod random;
mod recover;
mod return_codes;
mod session;
mod sign;
mod sign_batch;
mod slot;
mod softhsm2;
mod template;
mod verify;

pub use softhsm2::select_softhsm2;
use strongroom_ffi_support::{fork, lock, log};
