//! AWS-LC FIPS 3.1.0, unchanged, for `cargo xtask build --fips`. No other build compiles this crate.
//!
//! Current rustls needs an aws-lc-rs that asks for version 4 of the module. The releases of rustls that accept version 3
//! lack security fixes. So this crate takes version 4's place (`[patch]` in the workspace), exports version 3, and adds
//! the names that version 3 lacks. Those functions fail: this crate must never implement cryptography.

#![allow(non_snake_case)]

use std::ffi::{c_char, c_int};
use std::ptr::null_mut;

pub use validated::*;

// Version 3 gives these numbers to nothing, so it refuses such keys.
pub const EVP_PKEY_PQDSA: c_int = 993;
pub const NID_MLDSA44: c_int = 994;
pub const NID_MLDSA65: c_int = 995;
pub const NID_MLDSA87: c_int = 996;

// Version 3's bindings leave out SSH's key derivation, which nothing here uses. These are RFC 4253's letters A to F.
pub const EVP_KDF_SSHKDF_TYPE_INITIAL_IV_CLI_TO_SRV: c_int = 65;
pub const EVP_KDF_SSHKDF_TYPE_INITIAL_IV_SRV_TO_CLI: c_int = 66;
pub const EVP_KDF_SSHKDF_TYPE_ENCRYPTION_KEY_CLI_TO_SRV: c_int = 67;
pub const EVP_KDF_SSHKDF_TYPE_ENCRYPTION_KEY_SRV_TO_CLI: c_int = 68;
pub const EVP_KDF_SSHKDF_TYPE_INTEGRITY_KEY_CLI_TO_SRV: c_int = 69;
pub const EVP_KDF_SSHKDF_TYPE_INTEGRITY_KEY_SRV_TO_CLI: c_int = 70;

/// The module's major version.
pub const fn fips_version() -> u32 {
    3
}

macro_rules! absent {
    ($($name:ident($($argument:ty),*) -> $result:ty = $failure:expr;)+) => {$(
        /// Not in this module: it always fails.
        ///
        /// # Safety
        /// It reads no argument. It is `unsafe` only to match the C function.
        pub unsafe fn $name($(_: $argument),*) -> $result {
            $failure
        }
    )+};
}

absent! {
    ED25519ctx_sign(*mut u8, *const u8, usize, *const u8, *const u8, usize) -> c_int = 0;
    ED25519ctx_verify(*const u8, usize, *const u8, *const u8, *const u8, usize) -> c_int = 0;
    ED25519ph_sign_digest(*mut u8, *const u8, *const u8, *const u8, usize) -> c_int = 0;
    ED25519ph_verify_digest(*const u8, *const u8, *const u8, *const u8, usize) -> c_int = 0;
    EVP_PKEY_CTX_pqdsa_set_params(*mut EVP_PKEY_CTX, c_int) -> c_int = 0;
    EVP_PKEY_CTX_set_signature_context(*mut EVP_PKEY_CTX, *const u8, usize) -> c_int = 0;
    EVP_PKEY_get_private_seed(*const EVP_PKEY, *mut u8, *mut usize) -> c_int = 0;
    EVP_PKEY_kem_get_type(*const EVP_PKEY) -> c_int = NID_undef;
    EVP_PKEY_pqdsa_get_type(*const EVP_PKEY) -> c_int = NID_undef;
    EVP_PKEY_pqdsa_new_raw_private_key(c_int, *const u8, usize) -> *mut EVP_PKEY = null_mut();
    EVP_PKEY_pqdsa_new_raw_public_key(c_int, *const u8, usize) -> *mut EVP_PKEY = null_mut();
    FIPS_is_entropy_cpu_jitter() -> c_int = 0;
    SSHKDF(*const EVP_MD, *const u8, usize, *const u8, usize, *const u8, usize, c_char, *mut u8, usize) -> c_int = 0;
    // These two can't return a failure. Only aws-lc-rs's CFB ciphers call them, which nothing here uses.
    AES_cfb1_encrypt(*const u8, *mut u8, usize, *const AES_KEY, *mut u8, *mut c_int, c_int) -> () =
        panic!("AWS-LC FIPS 3 lacks AES_cfb1_encrypt");
    AES_cfb8_encrypt(*const u8, *mut u8, usize, *const AES_KEY, *mut u8, *mut c_int, c_int) -> () =
        panic!("AWS-LC FIPS 3 lacks AES_cfb8_encrypt");
}
