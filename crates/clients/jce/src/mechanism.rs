//! Mechanisms and templates, from Java's numbers and arrays to the wire's.
//!
//! Java gives a mechanism's parameter as numbers and byte arrays in the order of PKCS#11's structure. The table in
//! `strongroom-crypto` describes the mechanism, and the HSM checks the values.

use cryptoki_sys::{CKH_HEDGE_PREFERRED, CKR_MECHANISM_INVALID};
use strongroom_crypto::mechanism::{self, ChainingState, ParameterForm};
use strongroom_wire::message::{
    Attribute, CounterKdfParameter, EcdhParameter, EddsaParameter, GcmParameter, Mechanism,
    NumberField, OaepParameter, Parameter, PssParameter, RsaAesParameter, SigningContextParameter,
    Template,
};

use crate::error::NativeError;

/// A parameter as Java gives it.
#[derive(Default)]
pub(crate) struct JavaParameter {
    /// CK_ULONGs and truth values, in order.
    pub(crate) numbers: Vec<u64>,
    /// Byte strings, in order.
    pub(crate) bytes: Vec<Vec<u8>>,
}

impl JavaParameter {
    fn number(&self, at: usize) -> Result<u64, NativeError> {
        self.numbers.get(at).copied().ok_or(NativeError::argument(
            "the mechanism parameter is incomplete: a number is missing",
        ))
    }

    /// A number that travels in 32 bits; a larger one is as wrong as the largest.
    fn small(&self, at: usize) -> Result<u32, NativeError> {
        Ok(u32::try_from(self.number(at)?).unwrap_or(u32::MAX))
    }

    fn take(&mut self, at: usize) -> Result<Vec<u8>, NativeError> {
        let bytes = self.bytes.get_mut(at).map(std::mem::take);
        bytes.ok_or(NativeError::argument(
            "the mechanism parameter is incomplete: a byte array is missing",
        ))
    }

    /// A hash, its mask function, and a label.
    fn oaep(&mut self, at: usize) -> Result<OaepParameter, NativeError> {
        let (hash, mgf) = (self.number(at)?, self.number(at + 1)?);
        Ok(OaepParameter { hash, mgf, label: self.take(0)? })
    }

    fn is_empty(&self) -> bool {
        self.numbers.is_empty() && self.bytes.is_empty()
    }
}

/// The mechanism CKM_… `kind` in wire form.
///
/// # Errors
/// CKR_MECHANISM_INVALID if the provider has no use for it; CKR_ARGUMENTS_BAD.
pub(crate) fn mechanism(kind: u64, mut given: JavaParameter) -> Result<Mechanism, NativeError> {
    let unknown = NativeError::Caller {
        status: CKR_MECHANISM_INVALID,
        message: "the provider does not support this mechanism",
    };
    let Some(entry) = mechanism::find(kind) else { return Err(unknown) };
    let parameter = match entry.parameter() {
        ParameterForm::None | ParameterForm::KeyWrapIv => None,
        ParameterForm::Eddsa | ParameterForm::SigningContext | ParameterForm::Taproot
            if given.is_empty() =>
        {
            None
        }
        ParameterForm::Taproot => Some(Parameter::Taproot(given.take(0)?)),
        ParameterForm::Iv(_) | ParameterForm::Counter => Some(Parameter::Iv(given.take(0)?)),
        ParameterForm::Pss => Some(Parameter::Pss(PssParameter {
            hash: given.number(0)?,
            mgf: given.number(1)?,
            salt_length: given.number(2)?,
        })),
        ParameterForm::Oaep => Some(Parameter::Oaep(given.oaep(0)?)),
        ParameterForm::RsaAes => {
            let aes_bits = given.small(0)?;
            Some(Parameter::RsaAes(RsaAesParameter { aes_bits, oaep: Some(given.oaep(1)?) }))
        }
        ParameterForm::Gcm => Some(Parameter::Gcm(GcmParameter {
            tag_bits: given.small(0)?,
            iv: given.take(0)?,
            aad: given.take(1)?,
        })),
        ParameterForm::Ecdh => Some(Parameter::Ecdh(EcdhParameter {
            kdf: given.number(0)?,
            shared_data: given.take(0)?,
            public_data: given.take(1)?,
        })),
        ParameterForm::Eddsa => Some(Parameter::Eddsa(EddsaParameter {
            prehash: given.number(0)? != 0,
            context: given.take(0)?,
        })),
        ParameterForm::SigningContext => Some(Parameter::SigningContext(SigningContextParameter {
            hedge: CKH_HEDGE_PREFERRED,
            context: given.take(0)?,
            hash: 0,
        })),
        // The pseudorandom function, the bytes before the counter, and the counter's width in bits.
        ParameterForm::CounterKdf => Some(Parameter::CounterKdf(CounterKdfParameter {
            prf: given.number(0)?,
            counter: Some(NumberField {
                at: given.small(1)?,
                bits: given.small(2)?,
                little_endian: false,
            }),
            fixed: given.take(0)?,
            length: None,
            length_of_segments: false,
            length_first: false,
        })),
        _ => return Err(unknown),
    };
    Ok(Mechanism { kind, parameter })
}

/// The initial chaining state of a longer operation by CKM_… `kind`. All of a counter block counts.
///
/// # Errors
/// CKR_ARGUMENTS_BAD if the IV is not one of the mechanism's.
pub(crate) fn chain(kind: u64, iv: Vec<u8>) -> Result<ChainingState, NativeError> {
    mechanism::find(kind)
        .and_then(|entry| ChainingState::new(entry, iv, u128::BITS))
        .ok_or(NativeError::argument("the IV is not valid for this cipher mode: check its length"))
}

/// A template of CKA_… numbers and their values.
///
/// # Errors
/// CKR_ARGUMENTS_BAD if the counts differ.
pub(crate) fn template(kinds: Vec<u64>, values: Vec<Vec<u8>>) -> Result<Template, NativeError> {
    if kinds.len() != values.len() {
        return Err(NativeError::argument(
            "the template has different numbers of attributes and values",
        ));
    }
    let pairs = kinds.into_iter().zip(values);
    Ok(Template { attributes: pairs.map(|(kind, value)| Attribute { kind, value }).collect() })
}

#[cfg(test)]
mod tests {
    use cryptoki_sys::{CKG_MGF1_SHA256, CKM_AES_CBC, CKM_SHA256, CKM_SHA256_RSA_PKCS_PSS};

    use super::*;

    #[test]
    fn numbers_and_byte_strings_become_the_mechanisms_parameter() {
        let given =
            JavaParameter { numbers: vec![CKM_SHA256, CKG_MGF1_SHA256, 32], bytes: Vec::new() };
        let pss = mechanism(CKM_SHA256_RSA_PKCS_PSS, given).unwrap();
        let wanted = PssParameter { hash: CKM_SHA256, mgf: CKG_MGF1_SHA256, salt_length: 32 };
        assert_eq!(pss.parameter, Some(Parameter::Pss(wanted)));
    }

    #[test]
    fn what_is_missing_is_the_callers_fault_and_no_panic() {
        let missing = mechanism(CKM_AES_CBC, JavaParameter::default());
        assert!(matches!(missing, Err(NativeError::Caller { .. })));
        let unknown = mechanism(u64::MAX, JavaParameter::default());
        assert!(matches!(unknown, Err(NativeError::Caller { status: CKR_MECHANISM_INVALID, .. })));
        assert!(template(vec![1], Vec::new()).is_err());
    }
}
