//! The value of an extractable key.
//!
//! CloudHSM never shows a private or secret key, but lets its owner wrap an extractable one under an imported key.
//! Interfaces that promise the value (ECDH in OpenSSL and Windows, Java's `getEncoded`) get it that way, under a
//! throw-away key.

use aws_lc_rs::error::Unspecified;
use aws_lc_rs::key_wrap::{AES_256, AesKek, KeyWrapPadded as _};
use aws_lc_rs::rand;
use cryptoki_sys::{CK_FALSE, CK_TRUE};
use strongroom_wire::message::{
    Attribute, CreateObject, DestroyObject, Mechanism, Template, WrapKey,
};
use strongroom_wire::wipe::Wiped;

use crate::pkcs11::*;
use crate::{Call, Client, Error, UnexpectedReply};

const AES_KEY_BYTES: usize = 32;

impl Client {
    /// A secret key's bytes, or a private key's PKCS#8, if its owner may take the key out of the HSM.
    ///
    /// # Errors
    /// Any request's errors, and CKR_KEY_UNEXTRACTABLE or CKR_KEY_NOT_WRAPPABLE if the user may not.
    pub fn key_value(&self, session: u64, handle: u64) -> Result<Wiped, Error> {
        key_value(self.session(session), handle)
    }
}

/// [`Client::key_value`] through any way to an HSM.
///
/// # Errors
/// The same.
pub fn key_value<C: Call + Copy>(session: C, handle: u64) -> Result<Wiped, C::Error> {
    let failed = |_: Unspecified| UnexpectedReply("WrapKey");
    let mut known = Wiped::from(vec![0; AES_KEY_BYTES]);
    rand::fill(&mut known).map_err(failed)?;
    let number = |kind, value: u64| Attribute { kind, value: value.to_le_bytes().to_vec() };
    let flag = |kind, value| Attribute { kind, value: vec![value] };
    let attributes = vec![
        number(CKA_CLASS, CKO_SECRET_KEY),
        number(CKA_KEY_TYPE, CKK_AES),
        flag(CKA_TOKEN, CK_FALSE),
        flag(CKA_WRAP, CK_TRUE),
        Attribute { kind: CKA_VALUE, value: known.to_vec() },
    ];
    let wrapping_handle =
        session.create_object(CreateObject { template: Some(Template { attributes }) })?;
    let wrap = WrapKey {
        wrapping_handle,
        mechanism: Some(Mechanism { kind: CKM_AES_KEY_WRAP_KWP, parameter: None }),
        handle,
    };
    let wrapped = session.wrap_key(wrap);
    session.destroy_object(DestroyObject { handle: wrapping_handle })?;
    let wrapped = wrapped?;
    let mut value = Wiped::from(vec![0; wrapped.data.len()]);
    let kek = AesKek::new(&AES_256, &known).map_err(failed)?;
    let length = kek.unwrap_with_padding(&wrapped.data, &mut value).map_err(failed)?.len();
    value.truncate(length);
    Ok(value)
}
