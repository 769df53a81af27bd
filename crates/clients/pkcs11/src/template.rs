//! Attribute values between the machine's form and the wire's.
//!
//! On the wire a CK_ULONG is eight bytes, little-endian, whatever the machine is. Everything else
//! travels as it is. A number of the wrong length is passed on untouched, so that the HSM refuses
//! it with the right code.

use cryptoki_sys::*;
use strongroom_wire::message::Template;
use strongroom_wire::vendor::{
    CKA_BIP32_CHILD_DEPTH, CKA_BIP32_CHILD_INDEX, CKA_STRONGROOM_VERSION,
};

use crate::module::{narrow, wide};

/// The type of an attribute's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ValueType {
    /// Bytes, text, a CK_BBOOL, a date.
    Bytes,
    /// One CK_ULONG.
    Number,
    /// Several CK_ULONG.
    Numbers,
    /// Several CK_ATTRIBUTE.
    Template,
}

/// The form of CKA_ number `kind` (PKCS#11 2.40, section 4, and its mechanisms' chapters).
#[must_use]
pub(crate) fn form(kind: u64) -> ValueType {
    match narrow(kind) {
        CKA_CLASS
        | CKA_CERTIFICATE_TYPE
        | CKA_CERTIFICATE_CATEGORY
        | CKA_JAVA_MIDP_SECURITY_DOMAIN
        | CKA_NAME_HASH_ALGORITHM
        | CKA_KEY_TYPE
        | CKA_KEY_GEN_MECHANISM
        | CKA_MODULUS_BITS
        | CKA_VALUE_BITS
        | CKA_VALUE_LEN
        | CKA_PRIME_BITS
        | CKA_SUBPRIME_BITS
        | CKA_HW_FEATURE_TYPE
        | CKA_MECHANISM_TYPE
        | CKA_PROFILE_ID
        | CKA_PARAMETER_SET => ValueType::Number,
        _ if [CKA_STRONGROOM_VERSION, CKA_BIP32_CHILD_INDEX, CKA_BIP32_CHILD_DEPTH]
            .contains(&kind) =>
        {
            ValueType::Number
        }
        CKA_ALLOWED_MECHANISMS => ValueType::Numbers,
        CKA_WRAP_TEMPLATE | CKA_UNWRAP_TEMPLATE | CKA_DERIVE_TEMPLATE => ValueType::Template,
        _ => ValueType::Bytes,
    }
}

/// AWS's name for CKA_PARAMETER_SET, whose number it does not publish: the standard's with the
/// vendor's bit.
const CKA_CLOUDHSM_PARAMETER_SET: u64 = CKA_VENDOR_DEFINED | CKA_PARAMETER_SET;

/// The standard's number of an attribute that a vendor's header names, too.
#[must_use]
pub(crate) fn standard(kind: u64) -> u64 {
    if kind == CKA_CLOUDHSM_PARAMETER_SET { wide(CKA_PARAMETER_SET) } else { kind }
}

/// Converts a native value to wire form. `form` is not [`ValueType::Template`].
#[must_use]
pub(crate) fn to_wire(form: ValueType, value: &[u8]) -> Vec<u8> {
    const NATIVE: usize = size_of::<CK_ULONG>();
    let right_length = match form {
        ValueType::Number => value.len() == NATIVE,
        ValueType::Numbers => value.len().is_multiple_of(NATIVE),
        ValueType::Bytes | ValueType::Template => false,
    };
    if !right_length {
        return value.to_vec();
    }
    let (numbers, _) = value.as_chunks::<NATIVE>();
    numbers.iter().flat_map(|number| wide(CK_ULONG::from_ne_bytes(*number)).to_le_bytes()).collect()
}

/// Converts a wire value to native form. `form` is not [`ValueType::Template`].
#[must_use]
pub(crate) fn from_wire(form: ValueType, value: &[u8]) -> zeroize::Zeroizing<Vec<u8>> {
    let right_length = match form {
        ValueType::Number => value.len() == 8,
        ValueType::Numbers => value.len().is_multiple_of(8),
        ValueType::Bytes | ValueType::Template => false,
    };
    if !right_length {
        return value.to_vec().into();
    }
    let (numbers, _) = value.as_chunks::<8>();
    numbers
        .iter()
        .flat_map(|number| narrow(u64::from_le_bytes(*number)).to_ne_bytes())
        .collect::<Vec<u8>>()
        .into()
}

/// Whether a template makes a token object (CKA_TOKEN; the default is a session object).
#[must_use]
pub(crate) fn makes_token_object(template: &Template) -> bool {
    let token = wide(CKA_TOKEN);
    template.attributes.iter().any(|attribute| {
        attribute.kind == token && attribute.value.first().is_some_and(|&on| on != 0)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_number_travels_as_eight_bytes_little_endian() {
        let native = CKO_PRIVATE_KEY.to_ne_bytes();
        let wire = to_wire(form(wide(CKA_CLASS)), &native);
        assert_eq!(wire, 3u64.to_le_bytes());
        assert_eq!(from_wire(ValueType::Number, &wire).as_slice(), native);
    }

    #[test]
    fn a_number_of_the_wrong_length_is_left_for_the_hsm_to_refuse() {
        assert_eq!(to_wire(ValueType::Number, &[1, 2, 3]), [1, 2, 3]);
        assert_eq!(to_wire(ValueType::Number, &[]), [0u8; 0]);
    }

    proptest! {
        #[test]
        fn every_value_comes_back_as_it_went(kind in any::<u64>(), value in any::<Vec<u8>>()) {
            let form = form(kind);
            prop_assume!(form != ValueType::Template);
            let back = from_wire(form, &to_wire(form, &value));
            prop_assert_eq!(back.as_slice(), value.as_slice());
        }
    }
}
