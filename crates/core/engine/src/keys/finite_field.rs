//! DSA and Diffie-Hellman objects of personality `softhsm2`: from templates to keys, and back to attributes.
//!
//! An object of domain parameters has no key. It keeps its numbers as attributes.

use cryptoki_sys::*;
use strongroom_crypto::{DomainParameters, FiniteFieldKey, Key};
use strongroom_vault::attributes::{Attribute, ObjectDraft};
use strongroom_wire::message::Outcome;
use zeroize::Zeroizing;

use crate::connection::Connection;
use crate::error::Error;
use crate::keys::create::{PendingObject, object_reply};
use crate::keys::template::{require, take, ulong};

impl Connection {
    /// C_GenerateKey of domain parameters. As SoftHSM2 does, it ignores CKA_SUBPRIME_BITS.
    pub(crate) fn generate_parameters(
        &mut self,
        key_type: u64,
        draft: ObjectDraft,
    ) -> Result<Outcome, Error> {
        let bits = draft.given_number(CKA_PRIME_BITS).unwrap_or(0);
        let domain = self.run_long(|| DomainParameters::generate(key_type, bits))?;
        let numbers = domain.attributes().map(|(kind, number)| Attribute::new(kind, number));
        let attributes =
            numbers.chain([Attribute::number(CKA_PRIME_BITS, domain.bits().into())]).collect();
        object_reply(&self.make(vec![PendingObject { meta: draft.meta, key: None, attributes }])?)
    }
}

/// Adds CKA_PRIME_BITS to the domain parameters that a caller creates.
pub(crate) fn add_prime_bits(given: &mut Vec<Attribute>) {
    let prime = given.iter().find(|attribute| attribute.kind == CKA_PRIME);
    let bits = prime.map_or(0, |prime| strongroom_crypto::bit_length(&prime.value));
    given.push(Attribute::number(CKA_PRIME_BITS, bits as u64));
}

/// A pair's private key, from C_GenerateKeyPair's templates.
pub(crate) fn generate(
    public: &mut Vec<Attribute>,
    private: &mut Vec<Attribute>,
) -> Result<Key, Error> {
    let bits =
        take(private, CKA_VALUE_BITS).map_or(Ok(0), |bits| ulong(&bits, "CKA_VALUE_BITS"))?;
    Ok(take_domain(public)?.generate_key(bits)?)
}

/// The key that C_CreateObject's template gives.
pub(crate) fn imported(class: u64, given: &mut Vec<Attribute>) -> Result<Key, Error> {
    let domain = take_domain(given)?;
    let value = Zeroizing::new(require(given, CKA_VALUE, "CKA_VALUE")?);
    Ok(if class == CKO_PRIVATE_KEY {
        domain.private_key(&value)?
    } else {
        domain.public_key(&value)?
    })
}

/// One of a key's numbers.
pub(crate) fn attribute(key: &FiniteFieldKey, kind: u64) -> Option<Vec<u8>> {
    match kind {
        CKA_VALUE => Some(key.value().to_vec()),
        CKA_VALUE_BITS => Some(key.value_bits().to_le_bytes().to_vec()),
        _ => key
            .domain()
            .attributes()
            .find(|(own, _)| *own == kind)
            .map(|(_, number)| number.to_vec()),
    }
}

/// The vault has checked that DSA's templates have a subprime, and no others.
fn take_domain(given: &mut Vec<Attribute>) -> Result<DomainParameters, Error> {
    let prime = require(given, CKA_PRIME, "CKA_PRIME")?;
    let base = require(given, CKA_BASE, "CKA_BASE")?;
    Ok(DomainParameters::new(&prime, take(given, CKA_SUBPRIME).as_deref(), &base)?)
}
