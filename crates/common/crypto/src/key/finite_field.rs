//! Keys and domain parameters of DSA (FIPS 186-4) and Diffie-Hellman (PKCS #3), for personality `softhsm2`.
//!
//! Numbers are checked for their range only. As in SoftHSM2, nothing tests whether a caller's prime is one.

use cryptoki_sys as ck;
use der::asn1::{AnyRef, BitStringRef, ObjectIdentifier, UintRef};
use der::{Decode as _, Encode as _, Sequence, Tag, Tagged as _};

use super::{Key, KeyKind, bit_length, trim};
use crate::backend::finite_field as backend;
use crate::mechanism::{PRIME_BITS_MAX, PRIME_BITS_MIN};
use crate::{Error, SecretBytes};

const DSA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10040.4.1");
const DH: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.3.1");

/// A group. Its numbers are big-endian, without leading zeros.
#[derive(Clone)]
pub struct DomainParameters {
    pub(crate) prime: Vec<u8>,
    /// Only DSA has one.
    pub(crate) subprime: Option<Vec<u8>>,
    pub(crate) base: Vec<u8>,
}

impl DomainParameters {
    /// DSA's parameters, or without a subprime Diffie-Hellman's. The prime has 512 to 10,000 bits, the subprime 160, 224
    /// or 256; others are [`Error::KeySize`].
    pub fn new(prime: &[u8], subprime: Option<&[u8]>, base: &[u8]) -> Result<Self, Error> {
        checked_bits(bit_length(prime) as u64)?;
        if subprime.is_some_and(|subprime| !matches!(bit_length(subprime), 160 | 224 | 256)) {
            return Err(Error::KeySize);
        }
        let is_odd = |number: &[u8]| number.last().is_some_and(|last| last & 1 == 1);
        if !is_odd(prime) || !subprime.is_none_or(is_odd) {
            return Err(Error::KeyInvalid);
        }
        let (prime, subprime) = (trim(prime).to_vec(), subprime.map(|q| trim(q).to_vec()));
        // The bases 1 and p - 1 generate at most two values, so anyone could sign for such a key.
        let mut prime_minus_one = prime.clone();
        prime_minus_one[prime.len() - 1] -= 1;
        match below(base, &prime_minus_one)? {
            [1] => Err(Error::KeyInvalid),
            base => Ok(Self { base: base.to_vec(), prime, subprime }),
        }
    }

    /// New parameters for `CKK_DSA` or `CKK_DH`. Diffie-Hellman's safe prime can take minutes.
    pub fn generate(key_type: u64, bits: u64) -> Result<Self, Error> {
        match key_type {
            ck::CKK_DSA => backend::generate_dsa_parameters(checked_bits(bits)?),
            ck::CKK_DH => backend::generate_dh_parameters(checked_bits(bits)?),
            _ => return Err(Error::KeyType),
        }
        .map_err(Error::backend("parameter generation"))
    }

    /// CKA_PRIME, DSA's CKA_SUBPRIME, and CKA_BASE, in the order that DER has them.
    pub fn attributes(&self) -> impl Iterator<Item = (u64, &[u8])> {
        let subprime = self.subprime.as_deref().map(|subprime| (ck::CKA_SUBPRIME, subprime));
        [(ck::CKA_PRIME, &*self.prime)]
            .into_iter()
            .chain(subprime)
            .chain([(ck::CKA_BASE, &*self.base)])
    }

    /// The prime's size.
    pub fn bits(&self) -> u32 {
        bit_length(&self.prime) as u32
    }

    /// A new private key. Unless `value_bits` is 0, it limits a Diffie-Hellman key's private value.
    pub fn generate_key(self, value_bits: u64) -> Result<Key, Error> {
        let bits = u16::try_from(value_bits).ok().filter(|bits| u32::from(*bits) <= self.bits());
        let private = backend::generate_private(&self, bits.ok_or(Error::KeySize)?);
        self.private_key(private.map_err(|_| Error::KeyInvalid)?.as_bytes())
    }

    /// The private key with this CKA_VALUE.
    pub fn private_key(self, value: &[u8]) -> Result<Key, Error> {
        let value = below(value, self.subprime.as_ref().unwrap_or(&self.prime))?;
        let public = backend::public_value(&self, value).map_err(|_| Error::KeyInvalid)?;
        self.key(&public, Some(SecretBytes::copied(value)))
    }

    /// The public key with this CKA_VALUE.
    pub fn public_key(self, value: &[u8]) -> Result<Key, Error> {
        self.key(value, None)
    }

    pub(crate) fn signature_bytes(&self) -> usize {
        2 * self.subprime.as_ref().map_or(0, Vec::len)
    }

    fn key(self, public: &[u8], private: Option<SecretBytes>) -> Result<Key, Error> {
        let public = below(public, &self.prime)?.to_vec();
        Ok(Key::FiniteField(FiniteFieldKey { domain: self, public, private }))
    }

    fn from_algorithm(algorithm: &Algorithm<'_>) -> Option<Self> {
        match (algorithm.identifier, &algorithm.numbers[..]) {
            (DSA, [p, q, g]) => Self::new(p.as_bytes(), Some(q.as_bytes()), g.as_bytes()).ok(),
            // The third number is the private value's length.
            (DH, [p, g] | [p, g, _]) => Self::new(p.as_bytes(), None, g.as_bytes()).ok(),
            _ => None,
        }
    }

    fn algorithm(&self) -> der::Result<Algorithm<'_>> {
        let numbers = self.attributes().map(|(_, number)| UintRef::new(number));
        let identifier = if self.subprime.is_some() { DSA } else { DH };
        Ok(Algorithm { identifier, numbers: numbers.collect::<der::Result<_>>()? })
    }
}

/// Either half of a DSA or Diffie-Hellman pair.
pub struct FiniteFieldKey {
    domain: DomainParameters,
    pub(super) public: Vec<u8>,
    private: Option<SecretBytes>,
}

impl FiniteFieldKey {
    /// Its group.
    pub fn domain(&self) -> &DomainParameters {
        &self.domain
    }

    /// CKA_VALUE, which is secret in a private key.
    pub fn value(&self) -> &[u8] {
        self.private.as_ref().map_or(&self.public, SecretBytes::as_bytes)
    }

    /// CKA_VALUE_BITS.
    pub fn value_bits(&self) -> u64 {
        bit_length(self.value()) as u64
    }

    pub(super) fn kind(&self) -> KeyKind {
        let key_type = if self.domain.subprime.is_some() { ck::CKK_DSA } else { ck::CKK_DH };
        match self.private {
            Some(_) => KeyKind::FiniteFieldPrivate(key_type),
            None => KeyKind::FiniteFieldPublic(key_type),
        }
    }

    pub(crate) fn sign(&self, hashed: &[u8]) -> Result<Vec<u8>, Error> {
        let private = self.value_of(KeyKind::FiniteFieldPrivate(ck::CKK_DSA))?;
        backend::sign(&self.domain, &self.public, private, hashed).map_err(|_| Error::KeyInvalid)
    }

    pub(crate) fn verify(&self, hashed: &[u8], signature: &[u8]) -> Result<(), Error> {
        let public = self.value_of(KeyKind::FiniteFieldPublic(ck::CKK_DSA))?;
        if signature.len() != self.domain.signature_bytes() {
            return Err(Error::SignatureLength);
        }
        backend::verify(&self.domain, public, hashed, signature)
            .map_err(|_| Error::SignatureInvalid)
    }

    pub(crate) fn agree(&self, peer: &[u8]) -> Result<SecretBytes, Error> {
        let private = self.value_of(KeyKind::FiniteFieldPrivate(ck::CKK_DH))?;
        backend::agree(&self.domain, private, peer).map_err(|_| Error::ParameterInvalid)
    }

    fn value_of(&self, kind: KeyKind) -> Result<&[u8], Error> {
        if self.kind() == kind { Ok(self.value()) } else { Err(Error::KeyType) }
    }

    /// `None` for a public key.
    pub(super) fn to_pkcs8(&self) -> Option<SecretBytes> {
        let value = UintRef::new(self.private.as_ref()?.as_bytes()).ok()?;
        let value = SecretBytes::new(value.to_der().ok()?);
        let key = AnyRef::new(Tag::OctetString, value.as_bytes()).ok()?;
        let info = PrivateKeyInfo { version: 0, algorithm: self.domain.algorithm().ok()?, key };
        info.to_der().ok().map(SecretBytes::new)
    }

    pub(super) fn to_spki(&self) -> Option<Vec<u8>> {
        let value = UintRef::new(&self.public).ok()?.to_der().ok()?;
        let key = BitStringRef::from_bytes(&value).ok()?;
        PublicKeyInfo { algorithm: self.domain.algorithm().ok()?, key }.to_der().ok()
    }
}

pub(super) fn from_pkcs8(der: &[u8]) -> Option<Key> {
    let info = PrivateKeyInfo::from_der(der)
        .ok()
        .filter(|info| info.version == 0 && info.key.tag() == Tag::OctetString)?;
    let value = UintRef::from_der(info.key.value()).ok()?;
    DomainParameters::from_algorithm(&info.algorithm)?.private_key(value.as_bytes()).ok()
}

pub(super) fn from_spki(der: &[u8]) -> Option<Key> {
    let info = PublicKeyInfo::from_der(der).ok()?;
    let value = UintRef::from_der(info.key.as_bytes()?).ok()?;
    DomainParameters::from_algorithm(&info.algorithm)?.public_key(value.as_bytes()).ok()
}

#[derive(Sequence)]
struct Algorithm<'a> {
    identifier: ObjectIdentifier,
    numbers: Vec<UintRef<'a>>,
}

#[derive(Sequence)]
struct PrivateKeyInfo<'a> {
    version: u8,
    algorithm: Algorithm<'a>,
    key: AnyRef<'a>,
}

#[derive(Sequence)]
struct PublicKeyInfo<'a> {
    algorithm: Algorithm<'a>,
    key: BitStringRef<'a>,
}

fn checked_bits(bits: u64) -> Result<u16, Error> {
    (PRIME_BITS_MIN..=PRIME_BITS_MAX).contains(&bits).then_some(bits as u16).ok_or(Error::KeySize)
}

/// The number without leading zeros, if it is above 0 and below `limit`.
fn below<'a>(number: &'a [u8], limit: &[u8]) -> Result<&'a [u8], Error> {
    let number = trim(number);
    let fits = !number.is_empty() && (number.len(), number) < (limit.len(), limit);
    fits.then_some(number).ok_or(Error::KeyInvalid)
}
