//! Asymmetric mechanisms through the C ABI: against known
//! answers or another implementation, and with parameters that must be refused.

use cryptoki_sys::*;
use strongroom_tests::{attribute, bytes, code, plain, with_parameter};

use crate::abi::{hex, session};

mod agreement;
mod ecdsa;
mod edwards;
mod post_quantum;
mod rsa;

/// A template for a secret key that may be read, without its length.
fn open_secret() -> Vec<CK_ATTRIBUTE> {
    vec![
        attribute(CKA_CLASS, &CKO_SECRET_KEY),
        attribute(CKA_KEY_TYPE, &CKK_GENERIC_SECRET),
        attribute(CKA_SENSITIVE, &CK_FALSE),
        attribute(CKA_EXTRACTABLE, &CK_TRUE),
    ]
}
