//! Symmetric mechanisms through the C ABI: whole and in parts, against
//! known answers, and with parameters that must be refused.

use cryptoki_sys::*;
use strongroom_tests::{Called, Failed, attribute, bytes, code, plain, with_parameter};

use crate::abi::{hex, session};

mod authenticated;
mod ciphers;
mod derivation;
mod digests;
mod ivs;
mod macs;
mod messages;
mod objects;
mod wrapping;

/// Imports a key that may do everything.
fn secret(key_type: CK_KEY_TYPE, value: &[u8]) -> CK_OBJECT_HANDLE {
    let (module, session) = session();
    let template = [
        attribute(CKA_CLASS, &CKO_SECRET_KEY),
        attribute(CKA_KEY_TYPE, &key_type),
        attribute(CKA_EXTRACTABLE, &CK_TRUE),
        attribute(CKA_DERIVE, &CK_TRUE),
        bytes(CKA_VALUE, value),
    ];
    module.create(session, &template).expect("a key")
}

/// The key whose bytes count up from 0.
fn counting(key_type: CK_KEY_TYPE, length: u8) -> CK_OBJECT_HANDLE {
    secret(key_type, &(0..length).collect::<Vec<u8>>())
}

/// A mechanism whose parameter is bytes, which must outlive the call.
fn with_iv(kind: CK_MECHANISM_TYPE, iv: &[u8]) -> CK_MECHANISM {
    CK_MECHANISM {
        mechanism: kind,
        pParameter: iv.as_ptr().cast_mut().cast(),
        ulParameterLen: iv.len() as CK_ULONG,
    }
}
